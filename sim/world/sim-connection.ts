// One outgoing connection of a simulated node, on one lane. It behaves like TCP after a cut of the
// network: unacknowledged data is sent again after pauses that double, and later data waits behind
// it. So a connection may stay silent after a cut for as long as the cut lasted, up to two minutes,
// unless it is replaced by a new one.
//
// What becomes of the frames that a cut swallows is a matter of the link (sim-link.ts): they are
// lost, or arrive after the cut, when their sender may long have given up.

/** Shortest and longest retransmission timeout of Linux. */
const RESEND_MS_MIN = 200;
const RESEND_MS_MAX = 120_000;

export interface Way {
  isCut(): boolean;
  after(ms: number, label: string, run: () => void): void;
}

export class SimConnection {
  readonly #way: Way;
  /** Time of the first frame that got through; undefined while the connection is being opened. */
  #openedMs: number | undefined;
  /** Frames that wait for the retransmission; undefined if there is none. */
  #waiting: (() => void)[] | undefined;
  /** Frames that were on their way when the cut began. They arrive before those that wait. */
  #swallowed: (() => void)[] = [];
  /** Whether its owner knows that it is lost, or has opened another one. */
  isGivenUp = false;
  /** Whether its other end is gone, so that nothing arrives there any more. */
  isReset = false;

  constructor(way: Way) {
    this.#way = way;
  }

  /** Time since which the connection is open; Infinity if it is not. */
  get openedMs(): number {
    return this.#openedMs ?? Number.POSITIVE_INFINITY;
  }

  /** Whether frames wait for a retransmission. */
  get isStalled(): boolean {
    return this.#waiting !== undefined && !this.isGivenUp;
  }

  /** Calls `deliver` now or after the retransmission, or never if the connection is given up. */
  carry(nowMs: number, deliver: () => void): void {
    if (this.#waiting !== undefined) {
      this.#waiting.push(deliver);
      return;
    }
    this.#openedMs ??= nowMs;
    deliver();
  }

  /** The same for a frame that a cut has swallowed on its way. */
  carryAgain(deliver: () => void): void {
    if (this.isStalled) this.#swallowed.push(deliver);
  }

  /** A frame was lost in a cut of the network. */
  stall(pauseMs = RESEND_MS_MIN): void {
    if (this.#openedMs === undefined || this.isGivenUp) return;
    if (pauseMs === RESEND_MS_MIN && this.#waiting !== undefined) return;
    this.#waiting ??= [];
    this.#way.after(pauseMs, 'sends again', () => {
      if (this.isGivenUp) return;
      if (this.#way.isCut()) {
        this.stall(Math.min(2 * pauseMs, RESEND_MS_MAX));
        return;
      }
      const waiting = [...this.#swallowed, ...(this.#waiting ?? [])];
      this.#swallowed = [];
      this.#waiting = undefined;
      for (const deliver of waiting) deliver();
    });
  }

  giveUp(): void {
    this.isGivenUp = true;
    this.#waiting = [];
    this.#swallowed = [];
  }
}
