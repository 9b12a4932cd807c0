// The limits for Redis clients, and their defaults.
//
// A command that exceeds one of the first four limits is rejected, but its connection stays open:
// the parser reads past it without storing it. docs/reference/limits.md lists all limits.

import { getHeapStatistics } from 'node:v8';

export interface RespLimits {
  /** Maximum number of arguments of one command, including its name. */
  readonly argumentsMax: number;
  /** Maximum size of one argument, in bytes. */
  readonly bulkBytesMax: number;
  /** Maximum size of one inline command, in bytes. */
  readonly inlineBytesMax: number;
  /** Maximum total size of the arguments of one command, in bytes. */
  readonly commandBytesMax: number;
  /** Memory budget of all connections for commands that are arriving, or large and in flight. */
  readonly receivedBytesMax: number;
  readonly keyBytesMax: number;
  readonly valueBytesMax: number;
  readonly connectionsMax: number;
  /** Maximum number of in-flight commands per connection; beyond it the connection is not read. */
  readonly inFlightMax: number;
  /** Maximum wait for admission, in milliseconds, if the client keeps sending. */
  readonly waitMsMax: number;
  /** Maximum wait for admission if the client sends nothing more until it has its replies. */
  readonly silentWaitMsMax: number;
  /** Maximum reply bytes that one connection produces at a time; a single reply may be larger. */
  readonly outputBytesMax: number;
  /**
   * Maximum unsent bytes of all connections; beyond it each connection produces one reply at a
   * time.
   */
  readonly repliesBytesMax: number;
  /**
   * Maximum bytes of large commands and replies in flight on all connections; beyond it each
   * connection with large values runs one command at a time.
   */
  readonly pipelinedBytesMax: number;
  /** Maximum size of the requests that wait while a connection waits for its client. */
  readonly readAheadBytesMax: number;
  /** Maximum disk space for such requests of all connections. */
  readonly spoolsBytesMax: number;
  /** Maximum time for which a command may stay partially received, in milliseconds. */
  readonly halfCommandMs: number;
  /** Time within which a client must log in if a login is required, in milliseconds. */
  readonly loginMs: number;
}

const KIB = 1024;
const MIB = 1024 * KIB;

export const DEFAULT_RESP_LIMITS: RespLimits = {
  // The default argument limit is that of Redis: enough for a DEL of a million keys or an MSET of
  // half a million pairs. The arguments take at most 150 MB.
  argumentsMax: 1_048_576,
  // The default maximum argument size equals valueBytesMax.
  bulkBytesMax: 16 * MIB,
  // The default inline command limit is Redis' PROTO_INLINE_MAX_SIZE.
  inlineBytesMax: 64 * KIB,
  // The default command size limit is enough for a million keys of 60 bytes.
  commandBytesMax: 64 * MIB,
  // The default receive budget is enough for one command of the maximum size, or sixteen values of
  // the maximum size.
  receivedBytesMax: 256 * MIB,
  keyBytesMax: 16 * KIB,
  // The default value size limit is enough for rendered pages, images and results of jobs. A larger
  // value would delay all other clients of the event loop, and would not fit into a frame between
  // nodes.
  valueBytesMax: 16 * MIB,
  // The default connection limit is Redis' default for maxclients.
  connectionsMax: 10_000,
  // The default in-flight limit allows eight pipelines of 16 commands. A larger limit would only
  // move the queue from the kernel into the heap.
  inFlightMax: 128,
  // For a reply within half a second, the default admission wait leaves 300 ms for the network and
  // the work.
  waitMsMax: 200,
  // The default admission wait of a silent client equals the request timeout.
  silentWaitMsMax: 3_000,
  outputBytesMax: 32 * MIB,
  repliesBytesMax: 256 * MIB,
  // A 10 Gbit/s link carries the default pipeline budget in 13 ms, which is enough to keep network
  // and disk busy.
  pipelinedBytesMax: 8 * MIB,
  // The default read-ahead limit is Redis' default for client-query-buffer-limit.
  readAheadBytesMax: 1024 * MIB,
  spoolsBytesMax: 8 * 1024 * MIB,
  // The largest value arrives in this time at 560 KB/s. A slower link gets more time: see
  // unfinished-command.ts.
  halfCommandMs: 30_000,
  // The default login timeout can be short, because clients log in with their first command.
  loginMs: 10_000,
};

/** Caps a budget for heap objects at a quarter of the JavaScript heap (96 MB on a small node). */
export function fitToHeap(bytes: number): number {
  return Math.min(bytes, getHeapStatistics().heap_size_limit / 4);
}
