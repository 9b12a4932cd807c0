// The latest pauses of this node's own process. A wait for a peer begins again after a pause,
// because the response may be unread. The node reads its sockets between two pauses, so only a few
// of them excuse the peer. Otherwise a node that is always late would never give up on a peer.

/** A probe that is sent after the first pause has this many event-loop ticks to be answered. */
const EXCUSED_PAUSES_MAX = 3;

export class OwnPauses {
  /** The times at which the pauses ended, oldest first. */
  readonly #endsMs: number[] = new Array(EXCUSED_PAUSES_MAX + 1).fill(Number.NEGATIVE_INFINITY);

  /** Records a pause that has just ended. */
  add(nowMs: number): void {
    this.#endsMs.shift();
    this.#endsMs.push(nowMs);
  }

  /** Records that the latest pause has lasted until now. */
  extend(nowMs: number): void {
    this.#endsMs[EXCUSED_PAUSES_MAX] = nowMs;
  }

  /** Returns the time from which a wait that began at `fromMs` counts against the peer. */
  countedFromMs(fromMs: number): number {
    if (fromMs < (this.#endsMs[0] as number)) return fromMs;
    return Math.max(fromMs, this.#endsMs[EXCUSED_PAUSES_MAX] as number);
  }
}
