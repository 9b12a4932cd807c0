// Keeps the leadership of one group from flapping. A transfer is due only when the policy has
// chosen the same successor for a while. That wait doubles whenever the same transfer is soon
// needed again: it has failed, two nodes disagree, or a node is slow only while it leads.

/** Outlasts the effect of a single pause, and lets a node that has restarted warm up. */
export const WAIT_MS_MIN = 8_000;
const WAIT_MS_MAX = 64 * WAIT_MS_MIN;
/** A transfer has had a lasting effect if it is not needed again within this many waits. */
const LASTING_WAITS = 4;

interface Transfer {
  readonly successor: string;
  readonly sinceMs: number;
  readonly waitMs: number;
}

export class TransferDamper {
  #wanted: Transfer | undefined;
  /** The latest attempt, with the wait that its repetition needs. */
  #attempted: Transfer | undefined;

  /** Records the choice of a review, which is undefined if the leader should stay. */
  noteChoice(successor: string | undefined, nowMs: number): void {
    if (successor === undefined) this.#wanted = undefined;
    else if (successor !== this.#wanted?.successor) {
      const last = this.#attempted;
      const isRepeated =
        last?.successor === successor && nowMs - last.sinceMs < LASTING_WAITS * last.waitMs;
      this.#wanted = { successor, sinceMs: nowMs, waitMs: isRepeated ? last.waitMs : WAIT_MS_MIN };
    }
  }

  /** Returns whether the transfer is due. If so, it counts as attempted. */
  takeDueTransfer(nowMs: number): boolean {
    const wanted = this.#wanted;
    if (wanted === undefined || nowMs - wanted.sinceMs < wanted.waitMs) return false;
    const waitMs = Math.min(2 * wanted.waitMs, WAIT_MS_MAX);
    this.#attempted = { successor: wanted.successor, sinceMs: nowMs, waitMs };
    this.#wanted = undefined;
    return true;
  }
}
