// One outgoing connection of a simulated node, on one channel. After a network cut it behaves like
// TCP: unacknowledged data is retransmitted with exponential backoff, and later data queues behind
// it. A connection may therefore stay silent after a cut for as long as the cut lasted, up to two
// minutes, unless a new connection replaces it.
//
// The link (sim-link.ts) decides what happens to frames that are caught in a cut: they are either
// lost, or delivered after the cut, possibly long after their sender has given up. A frame that
// is too large for its link is retransmitted in the same way, until the link is repaired.

/** Minimum and maximum TCP retransmission timeout on Linux. */
const RESEND_MS_MIN = 200;
const RESEND_MS_MAX = 120_000;

export interface ConnectionPath {
  isCut(): boolean;
  isSenderAlive(): boolean;
  losesLargeFrames(): boolean;
  after(ms: number, label: string, run: () => void): void;
}

export class SimConnection {
  readonly #path: ConnectionPath;
  /** Time of the first frame that got through; undefined while the connection is being opened. */
  #openedMs: number | undefined;
  /**
   * Deliveries of the frames that are queued behind a retransmission; undefined if no
   * retransmission is pending.
   */
  #waiting: (() => void)[] | undefined;
  /**
   * Deliveries of the frames that were in flight when the cut began. These frames arrive before the
   * queued frames.
   */
  #inFlightAtCut: (() => void)[] = [];
  /** Whether a waiting frame was too large for the link. */
  #hasLargeFrame = false;
  /**
   * Whether the owner has abandoned the connection, because it noticed the loss or opened a new
   * connection.
   */
  isGivenUp = false;
  /** Whether the remote end is gone, so that no more frames are delivered. */
  isReset = false;

  constructor(path: ConnectionPath) {
    this.#path = path;
  }

  /** The time at which the connection was opened; Infinity if it is not open. */
  get openedMs(): number {
    return this.#openedMs ?? Number.POSITIVE_INFINITY;
  }

  /** Whether the sender has given the connection up, or its process has ended. */
  get hasEnded(): boolean {
    return this.isGivenUp || !this.#path.isSenderAlive();
  }

  /** Whether frames wait for a retransmission. */
  get isStalled(): boolean {
    return this.#waiting !== undefined && !this.isGivenUp;
  }

  /** Calls `deliver` now or after the retransmission, or never if the connection is given up. */
  transmit(nowMs: number, deliver: () => void): void {
    if (this.#waiting !== undefined) {
      this.#waiting.push(deliver);
      return;
    }
    this.#openedMs ??= nowMs;
    deliver();
  }

  /** Blocks the connection from the next frame on, which is too large for the link. */
  block(nowMs: number): void {
    this.#openedMs ??= nowMs;
    this.#hasLargeFrame = true;
    this.stall();
  }

  /** Queues a frame that was in flight during a cut for delivery after the retransmission. */
  retransmit(deliver: () => void): void {
    if (this.isStalled) this.#inFlightAtCut.push(deliver);
  }

  /**
   * Stalls the connection after a frame was lost in a network cut, and schedules the
   * retransmission.
   */
  stall(pauseMs = RESEND_MS_MIN): void {
    if (this.#openedMs === undefined || this.isGivenUp) return;
    if (pauseMs === RESEND_MS_MIN && this.#waiting !== undefined) return;
    this.#waiting ??= [];
    this.#path.after(pauseMs, 'sends again', () => {
      if (this.isGivenUp) return;
      if (this.#path.isCut() || (this.#hasLargeFrame && this.#path.losesLargeFrames())) {
        this.stall(Math.min(2 * pauseMs, RESEND_MS_MAX));
        return;
      }
      const waiting = [...this.#inFlightAtCut, ...(this.#waiting ?? [])];
      this.#inFlightAtCut = [];
      this.#waiting = undefined;
      this.#hasLargeFrame = false;
      for (const deliver of waiting) deliver();
    });
  }

  giveUp(): void {
    this.isGivenUp = true;
    this.#waiting = [];
    this.#inFlightAtCut = [];
  }
}
