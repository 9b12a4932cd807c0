// Holds the input of a connection back while this node relies on a lease. The pause of a virtual
// machine stops both its clocks, so only the grantors' revocations show that the lease has ended
// (register/lease-rules.ts). They were sent before any command that must not use the lease, so a
// command may start after a poll of the sockets that began when the command had arrived.
//
// The poll that reports a socket is such a poll for the first command that is read from it. The
// machine may have been paused between the poll and the read, so any further command waits for the
// next poll. Thus a client that sends one command at a time causes no additional system call, and
// all pipelines of a tick share one.

import type { Clock } from '../../../../base/host/host.ts';
import { INBOX_BYTES_MAX } from './inbox.ts';

/** Stands for the end of the client's input. */
export const END = Buffer.alloc(0);

export class HeldInput {
  readonly #clock: Clock;
  readonly #receive: (chunk: Buffer) => void;
  readonly #chunks: Buffer[] = [];
  #bytes = 0;

  constructor(clock: Clock, receive: (chunk: Buffer) => void) {
    this.#clock = clock;
    this.#receive = receive;
  }

  get isEmpty(): boolean {
    return this.#chunks.length === 0;
  }

  get isFull(): boolean {
    return this.#bytes > 2 * INBOX_BYTES_MAX;
  }

  /** Passes the chunk on after the poll that it needs, and after all earlier chunks. */
  hold(chunk: Buffer, isOneCommand: boolean): void {
    if (isOneCommand && this.isEmpty) this.#clock.afterPoll(this.#releaseOldest);
    else this.#clock.afterNextPoll(this.#releaseOldest);
    this.#chunks.push(chunk);
    this.#bytes += chunk.length;
  }

  /** Passes all chunks on at once. Call this only if the client can get no more replies. */
  releaseAll(): void {
    while (!this.isEmpty) this.#releaseOldest();
  }

  readonly #releaseOldest = (): void => {
    const chunk = this.#chunks.shift();
    if (chunk === undefined) return;
    this.#bytes -= chunk.length;
    this.#receive(chunk);
  };
}
