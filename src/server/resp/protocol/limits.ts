// The limits for Redis clients, and their defaults.
//
// A command that exceeds one of the first four limits is refused, but its connection stays open:
// the parser reads past it without storing it. docs/limits.md lists all limits.

import { getHeapStatistics } from 'node:v8';

export interface RespLimits {
  /** Arguments of one command, its name included. */
  readonly argumentsMax: number;
  /** Bytes of one argument. */
  readonly bulkBytesMax: number;
  /** Bytes of one inline command. */
  readonly inlineBytesMax: number;
  /** Bytes of all arguments of one command. */
  readonly commandBytesMax: number;
  /** Bytes for commands of all connections that are arriving, or large and in flight. */
  readonly receivedBytesMax: number;
  readonly keyBytesMax: number;
  readonly valueBytesMax: number;
  readonly connectionsMax: number;
  /** Commands of one connection in flight; beyond it the connection is not read. */
  readonly inFlightMax: number;
  /** Milliseconds that a command waits for admission if its client keeps sending. */
  readonly waitMsMax: number;
  /** The same if the client sends nothing more until it has its replies. */
  readonly silentWaitMsMax: number;
  /**
   * Bytes of replies that one connection produces at the same time; a single reply may be larger.
   */
  readonly outputBytesMax: number;
  /** Unsent bytes of all connections; beyond it each connection produces one reply at a time. */
  readonly repliesBytesMax: number;
  /**
   * Bytes of large commands and replies in flight on all connections; beyond it each connection
   * with large values runs one command at a time.
   */
  readonly pipelinedBytesMax: number;
  /** Milliseconds that a command may stay unfinished. */
  readonly halfCommandMs: number;
  /** Milliseconds for the login of a client that needs one. */
  readonly loginMs: number;
}

const KIB = 1024;
const MIB = 1024 * KIB;

export const DEFAULT_RESP_LIMITS: RespLimits = {
  // As in Redis: enough for a DEL of a million keys or an MSET of half a million pairs. The
  // arguments take at most 150 MB.
  argumentsMax: 1_048_576,
  // The same as valueBytesMax.
  bulkBytesMax: 16 * MIB,
  // Redis' PROTO_INLINE_MAX_SIZE.
  inlineBytesMax: 64 * KIB,
  // A million keys of 60 bytes.
  commandBytesMax: 64 * MIB,
  // One of the largest commands, or sixteen of the largest values.
  receivedBytesMax: 256 * MIB,
  keyBytesMax: 16 * KIB,
  // Enough for rendered pages, images and results of jobs. A larger value would delay all other
  // clients of the event loop, and would not fit into a frame between nodes.
  valueBytesMax: 16 * MIB,
  // Redis' default for maxclients.
  connectionsMax: 10_000,
  // Eight pipelines of 16 commands. A larger limit would only move the queue from the kernel into
  // the heap.
  inFlightMax: 128,
  // A reply within half a second leaves 300 ms for the network and the work.
  waitMsMax: 200,
  // The deadline of a request.
  silentWaitMsMax: 3_000,
  outputBytesMax: 32 * MIB,
  repliesBytesMax: 256 * MIB,
  // What a link of 10 Gbit/s carries in 13 ms, so it keeps network and disk busy.
  pipelinedBytesMax: 16 * MIB,
  // The largest value arrives in this time at 560 KB/s. A slower link gets more time: see
  // connection.ts.
  halfCommandMs: 30_000,
  // Clients log in with their first command.
  loginMs: 10_000,
};

/**
 * Lowers a budget for objects to a quarter of the JavaScript heap, which has 96 MB on a small node.
 */
export function fitToHeap(bytes: number): number {
  return Math.min(bytes, getHeapStatistics().heap_size_limit / 4);
}

/**
 * A budget of bytes that all connections share for one purpose. Each connection has limits of its
 * own, but there may be ten thousand connections, so the sum needs a limit too.
 */
export class SharedBudget {
  readonly bytesMax: number;
  #bytes = 0;

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
  }

  /** Bytes in use. */
  get bytes(): number {
    return this.#bytes;
  }

  get isSpent(): boolean {
    return this.#bytes >= this.bytesMax;
  }

  /** Counts bytes that exist already, beyond the limit too; a negative number releases them. */
  add(bytes: number): void {
    this.#bytes += bytes;
  }

  /** Reserves bytes; false if so many are not left. A negative number releases them. */
  take(bytes: number): boolean {
    if (bytes > 0 && this.#bytes + bytes > this.bytesMax) return false;
    this.#bytes += bytes;
    return true;
  }
}
