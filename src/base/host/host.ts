// The interfaces to the machine. Everything that a node needs from it (time, disk, network, random
// numbers, a log, background threads) goes through them; LevelDB's Env is the model. The real
// implementations are in this folder. The simulator has its own, and so runs the same nodes on
// virtual time, determined by one seed. Code outside host/ and the servers must not use Date,
// Math.random, timers, node:fs or node:net; the tidy test checks this.

import { KvorumError, messageOf } from '../errors.ts';
import type { Address } from '../ids.ts';
import type { LinkFault } from '../link-fault.ts';

export interface Host {
  readonly clock: Clock;
  readonly disk: Disk;
  readonly network: Network;
  readonly random: Random;
  readonly log: Log;
  readonly jobs: Jobs;
  /**
   * Runs user modules on a separate thread without disk access, because they may loop forever or
   * run out of memory.
   */
  readonly guests: Jobs;
}

export interface Clock {
  /**
   * Returns fractional milliseconds since an arbitrary start. It never decreases; use it for
   * durations.
   */
  monotonicMs(): number;
  /**
   * Returns the machine's Unix time in whole milliseconds. It may jump; use it for expiry and
   * versions.
   */
  wallMs(): number;
  /**
   * Returns the machine's Unix time in whole microseconds, for showing to clients. Every call
   * returns a greater time than the last call, unless the machine's clock was set back.
   */
  wallUs(): number;
  /**
   * Returns the milliseconds that this thread's event loop has been busy, since an arbitrary start.
   * The difference over a period gives the node's utilization.
   */
  busyMs(): number;
  /**
   * Returns the milliseconds of processor time that this thread has used, since an arbitrary start.
   * Unlike busy time, it leaves out the time that other processes took. A call is a system call.
   */
  cpuMs(): number;
  /**
   * Returns the milliseconds that this thread has run or waited for a processor, as under a CPU
   * quota, since an arbitrary start. Busy time misses the wait after each wake-up. It is absent or
   * constant if the system does not tell. A call is a system call.
   */
  runnableMs?(): number;
  /** Calls `run` once, after at least `ms` milliseconds, and never synchronously. */
  after(ms: number, run: () => void): Timer;
  /**
   * Like `after`, for periodic work that needs no exact time: `run` is called after half to one and
   * a half times `ms`. This lets all such work of a process share wake-ups, which cost an idle node
   * more than the work itself.
   */
  about(ms: number, run: () => void): Timer;
  /**
   * Calls `run` once at the end of the current event-loop tick, when all input of the tick has been
   * handled, and never synchronously. Use it for work that is cheaper in batches.
   */
  atTickEnd(run: () => void): void;
  /**
   * Calls `run` once when the sockets that this tick's poll has reported are read. It costs no
   * system call, and precedes the callbacks of atTickEnd(), so their work can include its work.
   */
  afterPoll(run: () => void): void;
  /** Like afterPoll(), for a poll that begins after this call. That poll does not block. */
  afterNextPoll(run: () => void): void;
  /**
   * Calls `run` once when no promise job is left, before any further timer or input is handled. Use
   * it to measure asynchronous code.
   */
  afterPromiseJobs(run: () => void): void;
}

/** Resolves after at least `ms` milliseconds of `clock`. */
export function sleep(clock: Pick<Clock, 'after'>, ms: number): Promise<void> {
  return new Promise((resolve) => void clock.after(ms, resolve));
}

/**
 * Starts the work and returns its result, or undefined if it has none after `ms` milliseconds of
 * `clock`. Work that is late keeps running.
 */
export async function waitAtMost<T>(
  clock: Pick<Clock, 'after'>,
  ms: number,
  work: () => T | Promise<T>,
): Promise<T | undefined> {
  const timeout = Promise.withResolvers<undefined>();
  const timer = clock.after(ms, () => timeout.resolve(undefined));
  try {
    return await Promise.race([work(), timeout.promise]);
  } finally {
    timer.cancel();
  }
}

export interface Timer {
  /** Prevents the call of `run`. Idempotent. */
  cancel(): void;
}

/**
 * A data directory without subdirectories; file names have no `/`. The bytes of a file are durable
 * after its `sync()`. A new file, a rename and a deletion are durable after `syncDirectory()`.
 * Every method may reject with DISK_FULL or IO_ERROR.
 */
export interface Disk {
  /** Creates an empty file; rejects with IO_ERROR if the file exists. */
  create(name: string): Promise<DiskFile>;
  /** Opens a file for reading and writing; rejects with IO_ERROR if it does not exist. */
  open(name: string): Promise<DiskFile>;
  /** Returns the names of all files, sorted. */
  list(): Promise<string[]>;
  /** Renames a file, replacing `to` if it exists. */
  rename(from: string, to: string): Promise<void>;
  remove(name: string): Promise<void>;
  syncDirectory(): Promise<void>;
  /** Returns the free and total space of the directory's file system. */
  space(): Promise<DiskSpace>;
  /**
   * Whether reads of readLater() are waiting, although the device has not taken `limitMs` for any
   * of them: they only queue for a healthy disk. A disk without a queue lacks this method.
   */
  isKeepingUp?(limitMs: number): boolean;
  /**
   * Locks the directory until `release()` or the end of this process. Rejects with DIRECTORY_LOCKED
   * if another process has the lock.
   */
  lock(): Promise<DiskLock>;
}

export interface DiskSpace {
  /** Space that this process may still use. */
  readonly freeBytes: number;
  /** Size of the whole disk, used space included. */
  readonly totalBytes: number;
  /** How many more files may be created; absent if the file system has no such limit. */
  readonly freeInodes?: number;
  /** The same for all directories that share this space, and for no disk of another machine. */
  readonly fileSystemId?: string;
}

export interface DiskLock extends AsyncDisposable {
  release(): Promise<void>;
}

/** Receives the bytes of a read, which are valid only during the call, or its error. */
export type ReadListener = (result: Buffer | Error) => void;

export interface DiskFile {
  readonly name: string;
  /** Returns the size in bytes, including appended bytes that are not synced yet. */
  size(): number;
  /** Appends the bytes. The buffer must not change until the promise settles. */
  append(bytes: Buffer): Promise<void>;
  /**
   * Reads `length` bytes from `offset`; fewer only at the end of the file. The result is new
   * memory, or may be a view of `room` if the bytes fit there.
   */
  read(offset: number, length: number, room?: Buffer): Promise<Buffer>;
  /**
   * Reads synchronously into `into` if the bytes are probably in memory. Returns the number of
   * bytes read, which is less than requested only at the end of the file, or undefined if the disk
   * may be needed: use read() or readLater() then. Throws the errors with which read() rejects.
   */
  readNow(into: Buffer, offset: number): number | undefined;
  /** Like readNow(), but waits for the disk if it must. Only for bytes that were just written. */
  readBlocking(into: Buffer, offset: number): number;
  /**
   * Like read(), for many small reads at once. They need no promise, and only a bounded number of
   * them is in flight. Calls `listener` once, and never synchronously.
   */
  readLater(offset: number, length: number, listener: ReadListener): void;
  /**
   * Makes all appended bytes durable (fdatasync). After a rejection some bytes may never become
   * durable, and a later successful sync proves nothing: do not retry.
   */
  sync(): Promise<void>;
  /**
   * Writes bytes at `offset`, over existing ones or at the end, and resolves when they are durable:
   * append() and sync() in one call, for these bytes only. It is fastest over existing bytes. Call
   * it only when all appended bytes are synced. After a refusal (no space, no descriptor, or a
   * read-only file) some of the bytes may be written, and writing all of them again is correct;
   * after other errors see sync(). The buffer must not change until the promise settles.
   */
  writeThrough(bytes: Buffer, offset: number): Promise<void>;
  truncate(length: number): Promise<void>;
  close(): Promise<void>;
}

/**
 * Sends frames between nodes. A frame arrives unaltered or not at all; frames may be lost,
 * duplicated or reordered. (TCP guarantees more, but not across a reconnect.)
 */
export interface Network {
  /**
   * Listens for other nodes. They connect to `address`; `bind` is the local address to listen on,
   * if address translation makes it a different one. Rejects with PORT_IN_USE.
   */
  open(address: Address, receiver: Receiver, bind?: Address): Promise<Endpoint>;
}

export interface Receiver {
  /**
   * Called for each frame. `frame` is a view that is valid only during the call: copy what you
   * keep.
   */
  onFrame(frame: Buffer, from: Sender): void;
  /**
   * Called when the connection to `peer` broke or could not be opened. Frames sent there may be
   * lost. `fault` has the cause, if that is known.
   */
  onLost(peer: Address, fault?: LinkFault): void;
  /**
   * Called when a connection that `peer` has opened ends, in the tick that reads its end. Frames
   * from there may be lost.
   */
  onHangUp?(peer: Address): void;
}

/** The other end of a connection, for log lines. */
export interface Sender {
  /** The address at which the sender claims to accept connections. */
  readonly address: Address;
  /** IP address from which the connection came. */
  readonly machine: string;
}

export interface Endpoint {
  /** The address that other nodes connect to. Port 0 is replaced by the assigned port. */
  readonly address: Address;
  /**
   * Sends a frame, copying it before returning. Each call costs a system call, so put many messages
   * into one frame.
   */
  send(to: Address, frame: Uint8Array, channel?: Channel): void;
  /** Opens the connection unless it is open, so that a later frame needs no handshake. */
  connect(to: Address, channel: Channel): void;
  /**
   * Called repeatedly while `peer` does not respond on `channel`. Closes the connection if it has
   * been open for `forMs` milliseconds, and drops the frames on it; the next frame opens a new
   * connection and resolves the peer's name again. Also closes connections from this peer on which
   * nothing has arrived for a minute. Does not call onLost. Returns whether the connection was
   * closed.
   */
  reconnect(peer: Address, channel: Channel, forMs: number): boolean;
  close(): Promise<void>;
}

/**
 * Each channel has its own connection, so its frames do not wait for those of other channels.
 * The default is `data`. `probe` is used only to test a doubted link. `revocation` is idle until a
 * lease ends, so TCP does not hold its frame back behind unacknowledged frames. These two channels
 * never cause onLost.
 */
export type Channel = 'data' | 'gossip' | 'probe' | 'revocation';

/** Maximum frame size in bytes. Sending a larger frame is a bug. */
export const FRAME_BYTES_MAX = 24 * 1024 * 1024;

export interface Random {
  /** Returns a uniformly distributed integer with 0 <= x < 2^32. */
  u32(): number;
  bytes(count: number): Buffer;
}

/** Returns a random number of 52 bits, which can name an operation on all members. */
export function drawId(random: Random): number {
  return random.u32() * 2 ** 20 + (random.u32() >>> 12);
}

/**
 * The node's log. Callers need not limit repeated lines, because the log counts repeats instead of
 * writing them (node-log.ts).
 */
export interface Log {
  error(event: string, fields?: LogFields): void;
  warn(event: string, fields?: LogFields): void;
  info(event: string, fields?: LogFields): void;
  /** Logs a line for troubleshooting, which is written only at the log level `debug`. */
  debug(event: string, fields?: LogFields): void;
}

/**
 * For a `catch` that turns every failure into the same outcome. An expected failure is a
 * KvorumError, so anything else is a bug, which the outcome alone would hide.
 */
export function logIfBug(log: Log, event: string, error: unknown): void {
  if (error instanceof KvorumError) return;
  const stack = error instanceof Error ? error.stack : undefined;
  log.error(event, { why: messageOf(error), stack });
}

/**
 * The log itself adds `node`, the node that writes the line. Fields for other nodes are `member`
 * and `peer`. No field may have the name of a key that the log adds.
 */
export type LogFields = Readonly<Record<string, string | number | boolean | undefined>> & {
  readonly [key in 'node' | 'level' | 'time' | 'event']?: undefined;
};

/**
 * Runs long computations on other threads, so that requests do not wait. A job uses only the data
 * directory of the node. Job requests and results are plain data and are copied (structuredClone; a
 * Buffer arrives as a Uint8Array). Only a SharedArrayBuffer is shared. Until the job is done, the
 * caller must not change it, nor read the part to which the job writes.
 */
export interface Jobs {
  /**
   * Runs the job body `name`. Jobs with the same name run one after the other, jobs with different
   * names concurrently.
   */
  start(name: string, request: unknown): Job;
  /**
   * Soon frees the shared memory that no thread uses. The garbage collectors do not count such
   * memory, so they might keep it indefinitely. A host without threads lacks this method.
   */
  releaseSharedMemory?(): void;
  /**
   * Closes without waiting for running jobs, which reject with CLOSED and may leave files behind.
   */
  close(): Promise<void>;
}

export interface Job {
  /**
   * Resolves with the result of the body. Rejects as the body does, or with JOB_FAILED if its
   * thread died.
   */
  readonly done: Promise<unknown>;
  /**
   * Limits the job to this many bytes per second. The initial limit is Infinity; 0 pauses the job.
   */
  setPace(bytesPerSecond: number): void;
  /** Asks the body to clean up and return; the body decides how `done` settles. Idempotent. */
  cancel(): void;
  /**
   * Terminates the thread of the job, whatever the body does. All jobs on the thread reject with
   * JOB_FAILED, and the next job gets a new thread. A job that has not started is removed from the
   * queue; for a finished one nothing happens.
   */
  abort(): void;
}

/** The body of a job, which its module exports as `runJob`. */
export type JobBody = (disk: Disk, request: unknown, pace: JobPace) => Promise<unknown>;

export interface JobPace {
  /** Resolves when the rate limit allows the next bytes. Await it after every few hundred KiB. */
  spend(bytes: number): Promise<void>;
  /**
   * Whether the job is cancelled. Check it after each spend(), which resolves immediately in that
   * case.
   */
  readonly isCancelled: boolean;
}
