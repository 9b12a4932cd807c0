// Measures how long a client takes to complete a command that it has begun to send. A periodic
// sweep of the connections calls it, so a command needs no timer.

import type { Session } from '../../../../redis/sessions/session.ts';

/** Minimum transfer rate. A command that arrives at least this fast never times out. */
const SLOWEST_BYTES_PER_MS = 64;

export class UnfinishedCommand {
  /** The session's command count when a sweep first saw the command, or -1 without a command. */
  #commandCount = -1;
  #sinceMs = 0;
  #sinceBytes = 0;

  /** Returns how much longer the command has taken so far than on the slowest allowed link. */
  measureDelayMs({ bytesIn, commandCount }: Session, nowMs: number): number {
    if (this.#commandCount !== commandCount) {
      this.#commandCount = commandCount;
      this.#sinceMs = nowMs;
      this.#sinceBytes = bytesIn;
    }
    return nowMs - this.#sinceMs - (bytesIn - this.#sinceBytes) / SLOWEST_BYTES_PER_MS;
  }

  /** Records that the connection is not waiting for the rest of a command. */
  forget(): void {
    this.#commandCount = -1;
  }
}
