// The connection of one client: bytes go to the parser, commands to the pipeline, replies back to
// the socket. Most of this file limits how much may wait at each stage:
//
//   socket ──pause──▶ inbox ──▶ parser ──▶ pipeline (≤ inFlightMax) ──▶ writer ──▶ socket
//
// Fast-path reads and writes bypass the pipeline (plain-commands.ts).
//
// - Backpressure: parsing stops while too many commands are in flight or too many reply bytes are
//   unsent, so a client that does not read its replies cannot make the node produce more. Parsing
//   resumes when half of the commands are done or the socket has drained. Reading from the socket
//   stops while the inbox is full or the client does not read.
// - Admission control: parsing also stops while the node cannot admit the next command
//   (admission-queue.ts). If that takes too long, the command is rejected, with everything that
//   arrived in the same chunk.
// - While the disk is behind with flushes, a connection runs one write at a time.
// - Fairness: parsing also stops after a few milliseconds of work, until the end of the event-loop
//   tick. Otherwise a pipeline of commands that reply immediately would starve other clients.
// - Memory: all connections share one budget for unfinished and large commands (limits.ts). Beyond
//   the budget, a command is read without being stored, and rejected.
// - A client that reads no reply bytes for halfCommandMs is disconnected, as is a client that must
//   log in but does not within loginMs. Before logging in, it may send only short commands.
//
// Arguments are views of the received chunks. Node.js allocates a new buffer for each chunk, so the
// views stay valid for the lifetime of the command.
//
// Replies are sent in one write: at the end of the chunk if all of them were ready immediately,
// otherwise at the end of the event-loop tick, together with all other replies finished in that
// tick.

import type { Socket } from 'node:net';
import { joinAddress } from '../../../base/ids.ts';
import { errorText } from '../../../commands/replies/error-replies.ts';
import type { Reply } from '../../../commands/replies/reply.ts';
import { type Output, RespWriter } from '../../../commands/replies/resp-writer.ts';
import { SLICE_MS } from '../../../commands/time-slices.ts';
import { writeAtOnce, writeTogether } from '../../../host/cheap-sockets.ts';
import type { Clock } from '../../../host/host.ts';
import type { SharedBudget } from '../protocol/limits.ts';
import { type CommandNameCache, RespParser } from '../protocol/resp-parser.ts';
import { newSession, type Session, stopBlocking } from '../session/session.ts';
import type { AdmissionQueue, Waiter } from './admission-queue.ts';
import type { ReceiptEncoder } from './kv-replies.ts';
import { Pipeline, type PipelineDependencies } from './pipeline.ts';
import { PlainCommands, type TakeResult } from './plain-commands.ts';

export interface ConnectionDependencies
  extends Pick<
    PipelineDependencies,
    'store' | 'server' | 'commands' | 'log' | 'isReady' | 'hashSeed' | 'foundByName'
  > {
  readonly clock: Clock;
  readonly names: CommandNameCache;
  readonly receipts: ReceiptEncoder;
  readonly drops: Drops;
  readonly admissionQueue: AdmissionQueue;
  /** Whether eligible reads and writes use the fast path (Store.plain). */
  readonly takesPlain: boolean;
  /** Shared by all connections: memory for commands that are arriving, or large and in flight. */
  readonly commandMemory: SharedBudget;
  /** Shared by all connections: memory for large replies that are not sent yet. */
  readonly replyMemory: SharedBudget;
  /** Shared by all connections: memory that pipelines of large values are expected to use. */
  readonly pipelineMemory: SharedBudget;
  /** Calls the connection's flush() at the end of the current event-loop tick. */
  flushLater(connection: Connection): void;
  onClosed(connection: Connection): void;
  /** Hands a socket to the HTTP server, for KV.HTTP. */
  readonly acceptHttp?: ((socket: Socket) => void) | undefined;
}

/** Number of connections that this node closed, by reason. */
export interface Drops {
  protocolErrors: number;
  halfCommands: number;
  slowReaders: number;
  withoutLogin: number;
}

/** Number of replies that may queue behind earlier replies, per command allowed in flight. */
const REPLIES_PER_COMMAND = 16;
/** Replies are sent before the end of the chunk when they reach this size. */
const SEND_EARLY_BYTES = 64 * 1024;
/** Commands smaller than this do not count towards the memory budget once fully received. */
const LARGE_COMMAND_BYTES = 64 * 1024;
/** Minimum transfer rate. A command that arrives at least this fast never times out. */
const SLOWEST_BYTES_PER_MS = 64;
/** Unsent output smaller than this does not count towards the shared budget. */
const COUNTED_OUTPUT_BYTES = 64 * 1024;
/** Up to this size, earlier replies wait for the reply to EXEC. */
const HELD_FOR_EXEC_BYTES_MAX = 1024;
/** A pipeline expected to use less memory than this is not counted and never waits for others. */
const LARGE_PIPELINE_BYTES = 128 * 1024;
/** Interval at which a waiting connection checks whether other connections have freed memory. */
const BUDGET_POLL_MS = 20;
/**
 * Minimum gap in the input that counts as a pause. The chunks of one pipeline arrive closer
 * together.
 */
const PAUSE_MS = 2;
const WORK_DEBT_MS_MAX = 5 * SLICE_MS;
const NO_BYTES = Buffer.alloc(0);

export class Connection implements Waiter {
  readonly session: Session;
  readonly #socket: Socket;
  readonly #output: Output;
  readonly #dependencies: ConnectionDependencies;
  readonly #inbox = new Inbox();
  readonly #parser: RespParser;
  readonly #writer = new RespWriter();
  readonly #pipeline: Pipeline;
  readonly #fastPath: PlainCommands;
  readonly #backlogBytesMax: number;
  /** The parsed command that waits for admission. */
  #nextCommand: readonly Buffer[] | undefined;
  #admissionClass: 'read' | 'write' = 'write';
  /** When the chunk that is being parsed arrived. */
  #receivedMs = 0;
  /**
   * Whether the commands of this chunk may have waited too long. If so, they are rejected whenever
   * the node is overloaded, and writes are rejected if the node process was suspended.
   */
  #isRejecting = false;
  /**
   * Whether the next command is the first after a pause, and so may be used to send a MOVED
   * redirect.
   */
  #isFirstAfterPause = false;
  /** Whether the last regular command was a write that started while flushes were behind. */
  #isWriteThrottled = false;
  #isQueued = false;
  #isFlushRequested = false;
  /**
   * Time spent parsing and starting commands outside the fast path. Each flush() subtracts a slice.
   */
  #workedMs = 0;
  /** Whether starting further commands is suspended. */
  #isPaused = false;
  #isReading = true;
  #isBacklogged = false;
  /** Whether the client has closed its side of the connection. */
  #hasClientEnded = false;
  /**
   * Whether parsing has ended. The connection closes once all earlier commands have their replies.
   */
  #isEnding = false;
  #isClosed = false;
  /** Receives the socket, instead of it being closed, when the connection ends. */
  #successor: ((socket: Socket) => void) | undefined;
  /**
   * The session's command count when a sweep first saw the current unfinished command; -1 if none.
   */
  #unfinishedAfter = -1;
  #unfinishedSinceMs = 0;
  #unfinishedSinceBytes = 0;
  /**
   * Bytes reserved in the shared budget for the command that is unfinished or awaiting admission.
   */
  #reservedBytes = 0;
  /** Unsent bytes, as counted by the shared budget. */
  #unsentBytes = 0;
  /** Bytes that this connection has added to `pipelineMemory`. */
  #pipelineBytes = 0;
  /** Resumes the reply that waits until the client has read more. */
  #onDrained: (() => void) | undefined;

  constructor(id: number, socket: Socket, dependencies: ConnectionDependencies) {
    this.#socket = socket;
    this.#output = {
      writeAtOnce: (bytes, length) => writeAtOnce(socket, bytes, length),
      write: (parts) => writeTogether(socket, parts),
    };
    this.#dependencies = dependencies;
    const { access, limits } = dependencies.server;
    const isAuthenticated = () => this.session.account.user !== undefined;
    this.#parser = new RespParser(limits, dependencies.names, isAuthenticated);
    this.session = newSession({
      id,
      remoteAddress: joinAddress(socket.remoteAddress ?? '?', socket.remotePort ?? 0),
      localAddress: joinAddress(socket.localAddress ?? '?', socket.localPort ?? 0),
      connectedAtMs: dependencies.clock.monotonicMs(),
      account: access.initialAccount,
    });
    this.session.push = (message) => this.#push(message);
    this.session.afterReplies = (run) => this.#pipeline.afterReplies(run);
    this.session.onBlocked = () => this.#pipeline.releaseMessages();
    if (dependencies.acceptHttp !== undefined) {
      this.session.switchToHttp = () => {
        this.#successor = dependencies.acceptHttp;
        this.session.isQuitting = true;
      };
    }
    this.#fastPath = new PlainCommands({
      ...dependencies,
      session: this.session,
      writer: this.#writer,
      allowsFastPath: (key) => this.#pipeline.allowsFastPath(key),
      onProgress: () => this.#requestFlush(),
    });
    this.#pipeline = new Pipeline({
      ...dependencies,
      fastPath: this.#fastPath,
      session: this.session,
      writer: this.#writer,
      onProgress: () => this.#requestFlush(),
      roomToWrite: () => this.#flushAndAwaitDrain(),
      abort: () => this.destroy(),
    });
    const part = limits.outputBytesMax / 16;
    // A socket reports that it has drained only if it was above its high-water mark.
    this.#backlogBytesMax = Math.max(part, socket.writableHighWaterMark);
    this.#listen();
    if (!isAuthenticated()) this.#awaitLogin();
  }

  get admissionClass(): 'read' | 'write' {
    return this.#admissionClass;
  }

  /**
   * Whether the queued command has waited too long. A client that has stopped sending is waiting
   * for its replies and cannot overload the node, so it may wait longer.
   */
  isOverdue(nowMs: number): boolean {
    const { waitMsMax, silentWaitMsMax } = this.#dependencies.server.limits;
    const { writePause, resumedMs = this.#receivedMs } = this.#dependencies.store.gate;
    if (writePause !== undefined) return false;
    const sinceMs = Math.max(this.#receivedMs, resumedMs);
    const isSilent = this.#inbox.newestMs - sinceMs < waitMsMax;
    return nowMs - sinceMs >= (isSilent ? silentWaitMsMax : waitMsMax);
  }

  /**
   * Resumes the connection when the node may admit the waiting command, or when the command has
   * waited too long.
   */
  resume(): void {
    this.#isQueued = false;
    this.#pump();
  }

  /** Sends finished replies and continues with waiting commands. */
  flush(): void {
    this.#isFlushRequested = false;
    // After a command that took several time slices, the connection skips a few ticks.
    this.#workedMs = Math.max(0, Math.min(this.#workedMs, WORK_DEBT_MS_MAX) - SLICE_MS);
    if (this.#isClosed) return;
    const hadFastPathCommands = this.#fastPath.count > 0;
    this.#pipeline.advance();
    // If a command was waiting for these replies, delay sending so that its reply can share the
    // write. Large replies are sent at once, because only unsent bytes of the socket stop parsing.
    const mayDelay = hadFastPathCommands && this.#fastPath.count === 0;
    if (!mayDelay || this.#writer.length >= SEND_EARLY_BYTES) this.#send();
    this.#pump();
  }

  /** Finishes the in-flight commands, then closes. Further input is dropped. */
  end(): void {
    this.#isEnding = true;
    stopBlocking(this.session, 'disconnect');
    this.#requestFlush();
  }

  destroy(): void {
    this.#socket.destroy();
  }

  /** Sends an unsolicited reply. A client that does not read such replies is disconnected. */
  sendUnsolicited(reply: Reply): void {
    const unreadBytes = this.#pipeline.push(reply) + this.#socket.writableLength;
    if (unreadBytes > this.#dependencies.server.limits.outputBytesMax) this.destroy();
    else this.#requestFlush();
  }

  /** Closes the connection if the same command has been unfinished for too long. */
  sweep(nowMs: number): void {
    const { halfCommandMs } = this.#dependencies.server.limits;
    const isAnswered = this.#fastPath.count === 0;
    if (this.#isEnding || this.#isPaused || !isAnswered || !this.#parser.hasPartialCommand) {
      this.#unfinishedAfter = -1;
    } else if (this.#unfinishedAfter !== this.session.commandCount) {
      this.#unfinishedAfter = this.session.commandCount;
      this.#unfinishedSinceMs = nowMs;
      this.#unfinishedSinceBytes = this.session.bytesIn;
    } else if (nowMs - this.#unfinishedSinceMs >= halfCommandMs + this.#arrivalMs()) {
      this.#dependencies.drops.halfCommands++;
      this.#endWithError(
        `ERR Protocol error: unfinished command (not completed within ${halfCommandMs} ms)`,
      );
      this.flush();
    }
  }

  /** Returns the time that the slowest allowed link needs for the received part of the command. */
  #arrivalMs(): number {
    return (this.session.bytesIn - this.#unfinishedSinceBytes) / SLOWEST_BYTES_PER_MS;
  }

  #awaitLogin(): void {
    const { clock, drops, server } = this.#dependencies;
    const timer = clock.after(server.limits.loginMs, () => {
      const { account, isLoginOptional } = this.session;
      if (account.user !== undefined || isLoginOptional || this.#isClosed) return;
      if (this.session.isLoggingIn) {
        this.#awaitLogin();
        return;
      }
      drops.withoutLogin++;
      this.#endWithError('NOAUTH Authentication required.');
      this.flush();
    });
    this.#socket.once('close', () => timer.cancel());
  }

  #listen(): void {
    const socket = this.#socket;
    socket.on('data', (chunk: Buffer) => this.#receive(chunk));
    socket.on('end', () => {
      this.#hasClientEnded = true;
      // The client has probably gone, and an element that was popped for it would be lost.
      stopBlocking(this.session, 'timeout');
      this.#requestFlush();
    });
    socket.on('drain', () => {
      this.#isBacklogged = false;
      socket.setTimeout(0);
      this.#countUnsent(0);
      this.#onDrained?.();
      this.#pump();
    });
    socket.on('timeout', () => this.#dropSlowReader());
    // A socket error needs no further handling, because 'close' follows.
    socket.on('error', () => socket.destroy());
    socket.on('close', () => {
      this.#isClosed = true;
      this.#isBacklogged = false;
      this.#dependencies.admissionQueue.leave(this);
      this.#reserve(0);
      this.#countUnsent(0);
      this.#countPipeline(0);
      this.#pipeline.close();
      this.#onDrained?.();
      this.#dependencies.onClosed(this);
    });
  }

  #receive(chunk: Buffer): void {
    if (this.#isEnding) return;
    this.session.bytesIn += chunk.length;
    this.#dependencies.server.counters.bytesIn += chunk.length;
    const nowMs = this.#dependencies.clock.monotonicMs();
    this.session.lastActiveMs = nowMs;
    if (this.session.clientDetector.mayBeOutdated) {
      const isIdle = this.#fastPath.count + this.#pipeline.inFlight === 0 && !this.#parser.hasMore;
      this.#isFirstAfterPause = isIdle && nowMs - this.#inbox.newestMs >= PAUSE_MS;
    }
    this.#inbox.push(chunk, nowMs);
    this.#pump();
  }

  /** Executes received commands as far as the limits allow, then sends finished replies. */
  #pump(): void {
    if (this.#isClosed) return;
    if (this.#isPaused && this.#mayResume()) this.#isPaused = false;
    if (!this.#isPaused) this.#execute();
    this.#countPipeline(this.#expectedBytes);
    // Stop reading while backlogged, because any input would restart the slow-reader timeout.
    this.#setReading(!this.#isBacklogged && (!this.#isPaused || !this.#inbox.isFull));
    if (this.#fastPath.count > 0) return;
    if (this.#pipeline.inFlight > 0) {
      const { length } = this.#writer;
      // The replies to MULTI and the queued commands share a write with the reply to EXEC.
      const isHeld = length <= HELD_FOR_EXEC_BYTES_MAX && this.#pipeline.isAwaitingExec;
      if (length > 0 && !isHeld) this.#requestFlush();
      return;
    }
    this.#send();
    if (this.#isEnding) this.#close();
  }

  #execute(): void {
    const { inFlightMax } = this.#dependencies.server.limits;
    const pipeline = this.#pipeline;
    const { clock, store } = this.#dependencies;
    /** The start time of the current regular command. Fast-path commands do not read the clock. */
    let sinceMs: number | undefined;
    while (!this.#isEnding) {
      if (sinceMs !== undefined) {
        this.#workedMs += clock.monotonicMs() - sinceMs;
        sinceMs = undefined;
      }
      if (this.#workedMs >= SLICE_MS) this.#requestFlush();
      if (this.#workedMs >= SLICE_MS || this.#isBacklogged || this.#isFull(inFlightMax)) {
        this.#isPaused = true;
        return;
      }
      const plain = this.#tryFastPath();
      if (plain === 'taken') continue;
      if (plain === 'loading') {
        this.#isPaused = true;
        return;
      }
      if (plain === 'other' && (this.#parser.hasMore || this.#nextCommand !== undefined)) {
        sinceMs = clock.monotonicMs();
      }
      const args = plain === 'other' ? (this.#nextCommand ?? this.#parser.next()) : undefined;
      if (args === undefined) {
        if (this.#parser.error === undefined && this.#parseMore()) continue;
        if (sinceMs !== undefined) this.#workedMs += clock.monotonicMs() - sinceMs;
        this.#reserveForUnfinished();
        break;
      }
      if (this.#nextCommand === undefined && !this.#reserveForComplete(args)) continue;
      if (this.#mustQueue(args)) {
        this.#queue(args);
        return;
      }
      this.#nextCommand = undefined;
      this.session.isAlone = this.#isFirstAfterPause && !this.#parser.hasMore;
      this.#isFirstAfterPause = false;
      pipeline.execute(args, this.#isRejecting, this.#reservedBytes);
      this.session.isAlone = false;
      this.#isWriteThrottled =
        store.gate.isBacklogged && pipeline.admissionClassOf(args) === 'write';
      this.#reservedBytes = 0;
      if (this.session.isQuitting) this.#isEnding = true;
      if (this.session.isLoggingIn) {
        this.#isPaused = true;
        return;
      }
      if (this.#writer.length >= SEND_EARLY_BYTES) this.#send();
    }
    if (this.#parser.error !== undefined && !this.#isEnding) {
      this.#dependencies.drops.protocolErrors++;
      this.#endWithError(this.#parser.error);
    }
    if (this.#hasClientEnded || this.session.isQuitting) this.#isEnding = true;
  }

  /** Starts the next command on the fast path if possible. The store applies admission control. */
  #tryFastPath(): TakeResult {
    if (!this.#dependencies.takesPlain || this.#isFirstAfterPause) return 'other';
    if (this.#nextCommand !== undefined || this.#isRejecting) return 'other';
    if (this.session.listening !== undefined || this.session.tracking !== undefined) return 'other';
    const found = this.#fastPath.take(this.#parser);
    if (found === 'taken') {
      if (this.#reservedBytes > 0) this.#reserve(0);
      // The store may acknowledge the command at the end of this tick.
      this.#requestFlush();
    }
    return found;
  }

  /**
   * Reserves memory for a complete command. Returns false if the command was rejected for its size.
   */
  #reserveForComplete(args: readonly Buffer[]): boolean {
    const bytes = this.#parser.bytesOf(args);
    if (args.length === 0) this.#pipeline.refuse(this.#parser.takeRefusal());
    else if (bytes < LARGE_COMMAND_BYTES && this.#reservedBytes === 0) return true;
    else if (this.#reserve(bytes < LARGE_COMMAND_BYTES ? 0 : bytes)) return true;
    else this.#pipeline.refuse(this.#memoryRefusal);
    this.#reserve(0);
    return false;
  }

  /**
   * Reserves memory for an unfinished command. If the budget is exhausted, the rest of the command
   * is read but not stored.
   */
  #reserveForUnfinished(): void {
    if (this.#reserve(this.#parser.memoryBytes)) return;
    this.#parser.refuse(this.#memoryRefusal);
    this.#parser.next();
    this.#reserve(0);
  }

  /**
   * Changes the reservation to `bytes`. Returns false if the shared budget does not have enough
   * left.
   */
  #reserve(bytes: number): boolean {
    const more = bytes - this.#reservedBytes;
    if (more !== 0 && !this.#dependencies.commandMemory.take(more)) return false;
    this.#reservedBytes = bytes;
    return true;
  }

  get #memoryRefusal(): string {
    const { bytes, bytesMax } = this.#dependencies.commandMemory;
    const what = `incoming commands use ${bytes} of the ${bytesMax} bytes allowed on this node`;
    return errorText(
      'OVERLOADED',
      `${what}; nothing was executed: retry, or send smaller commands`,
    );
  }

  #parseMore(): boolean {
    const chunk = this.#inbox.shift();
    if (chunk === undefined) return false;
    this.#receivedMs = chunk.receivedMs;
    this.#isRejecting = this.#dependencies.store.gate.afterStop !== undefined;
    this.#parser.push(chunk.bytes);
    return true;
  }

  #mustQueue(args: readonly Buffer[]): boolean {
    const { gate } = this.#dependencies.store;
    if (this.#isRejecting || !(gate.isFull('read') || gate.isFull('write'))) return false;
    const kind = this.#pipeline.admissionClassOf(args);
    if (kind === undefined || !gate.isFull(kind)) return false;
    this.#admissionClass = kind;
    this.#isRejecting = this.isOverdue(this.#dependencies.clock.monotonicMs());
    return !this.#isRejecting;
  }

  #queue(args: readonly Buffer[]): void {
    this.#nextCommand = args;
    this.#isPaused = true;
    this.#isQueued = true;
    this.#dependencies.admissionQueue.join(this);
  }

  #setReading(isWanted: boolean): void {
    if (isWanted === this.#isReading) return;
    this.#isReading = isWanted;
    if (isWanted) {
      this.#socket.resume();
    } else {
      this.#socket.pause();
      this.#inbox.pauseReading(this.#dependencies.clock.monotonicMs());
    }
  }

  #mayResume(): boolean {
    if (this.#isQueued || this.session.isLoggingIn || this.#fastPath.isLoading) return false;
    const { inFlightMax } = this.#dependencies.server.limits;
    return !this.#isBacklogged && !this.#isFull(inFlightMax / 2);
  }

  /**
   * Whether no further command may start. Rejected commands that wait for earlier replies cost
   * almost nothing, so many more of them are allowed than executing commands.
   */
  #isFull(inFlightMax: number): boolean {
    const { inFlight, unfinished, window } = this.#pipeline;
    const plain = this.#fastPath;
    if (plain.count >= inFlightMax || plain.bytes >= this.#backlogBytesMax) return true;
    if (plain.awaitedBytes >= this.#dependencies.server.limits.outputBytesMax) return true;
    if (unfinished + plain.count > 0 && this.#isShortOfMemory()) return true;
    const isWriting = plain.hasOpenWrite || (this.#isWriteThrottled && unfinished > 0);
    if (isWriting && this.#dependencies.store.gate.isBacklogged) return true;
    if (unfinished >= Math.min(window, inFlightMax)) return true;
    return inFlight >= REPLIES_PER_COMMAND * inFlightMax;
  }

  /** Whether the connection must finish its commands before it starts another command. */
  #isShortOfMemory(): boolean {
    const { pipelineMemory, replyMemory } = this.#dependencies;
    this.#countPipeline(this.#expectedBytes);
    return replyMemory.isSpent || (this.#pipelineBytes > 0 && pipelineMemory.isSpent);
  }

  get #expectedBytes(): number {
    // A batch has a copy of each value, besides the received bytes.
    const batchedBytes = 2 * this.#fastPath.largeValueBytes;
    return this.#pipeline.expectedBytes + this.#fastPath.bytes + batchedBytes;
  }

  #countPipeline(expectedBytes: number): void {
    const bytes = expectedBytes < LARGE_PIPELINE_BYTES ? 0 : expectedBytes;
    if (bytes === this.#pipelineBytes) return;
    this.#dependencies.pipelineMemory.add(bytes - this.#pipelineBytes);
    this.#pipelineBytes = bytes;
  }

  /** Sends a final error reply and closes the connection. */
  #endWithError(why: string): void {
    this.#pipeline.refuse(why);
    this.#isEnding = true;
  }

  #requestFlush(): void {
    if (this.#isFlushRequested || this.#isClosed) return;
    this.#isFlushRequested = true;
    this.#dependencies.flushLater(this);
  }

  #send(): void {
    const { limits, counters } = this.#dependencies.server;
    const { length } = this.#writer;
    if (length === 0 || this.#isClosed) return;
    const socket = this.#socket;
    this.session.bytesOut += length;
    counters.bytesOut += length;
    this.#writer.sendTo(this.#output);
    const unsent = socket.writableLength;
    if (unsent > COUNTED_OUTPUT_BYTES || this.#unsentBytes > 0) this.#countUnsent(unsent);
    if (this.#isBacklogged || unsent <= this.#backlogBytesMax) return;
    this.#isBacklogged = true;
    socket.setTimeout(limits.halfCommandMs);
  }

  /**
   * Sends a pub/sub message. Publishers cannot be slowed down, so a subscriber that does not read
   * is disconnected before its messages fill the memory.
   */
  #push(message: readonly Reply[]): void {
    if (this.#isClosed || this.#isEnding) return;
    const heldBytes = this.#pipeline.push({ kind: 'pushes', messages: [message] });
    const waitingBytes = heldBytes + this.#writer.length + this.#socket.writableLength;
    const { replyMemory, server } = this.#dependencies;
    const isFull = waitingBytes > server.limits.outputBytesMax;
    if (isFull || (replyMemory.isSpent && waitingBytes > this.#backlogBytesMax)) {
      this.#dropSlowReader();
    } else this.#requestFlush();
  }

  #countUnsent(bytes: number): void {
    this.#dependencies.replyMemory.add(bytes - this.#unsentBytes);
    this.#unsentBytes = bytes;
  }

  /** Flushes buffered replies. Returns a promise if the caller must wait for output to drain. */
  #flushAndAwaitDrain(): Promise<void> | undefined {
    this.#send();
    const { clock, replyMemory } = this.#dependencies;
    if (this.#isClosed || (!this.#isBacklogged && !replyMemory.isSpent)) return undefined;
    return new Promise((resolve) => {
      if (this.#isBacklogged) this.#onDrained = resolve;
      else clock.after(BUDGET_POLL_MS, resolve);
    });
  }

  #dropSlowReader(): void {
    this.#dependencies.drops.slowReaders++;
    const { id, remoteAddress } = this.session;
    const waitingBytes = this.#socket.writableLength;
    this.#dependencies.log.warn('slow-reader-closed', { client: id, remoteAddress, waitingBytes });
    this.#isClosed = true;
    this.#pipeline.close();
    this.#socket.destroy();
  }

  #close(): void {
    this.#isClosed = true;
    const socket = this.#socket;
    if (this.#successor === undefined || this.#hasClientEnded) {
      closeGracefully(socket, NO_BYTES, this.#dependencies.clock);
      return;
    }
    // The connection keeps counting towards the limit of this server until the socket closes.
    for (const event of ['data', 'drain', 'timeout']) socket.removeAllListeners(event);
    this.#successor(socket);
    socket.resume();
  }
}

/** Reading pauses when the inbox has this size. */
export const INBOX_BYTES_MAX = 128 * 1024;
/** The size of one socket read. After a full read there is usually more data in the socket. */
const READ_BYTES = 64 * 1024;

interface Chunk {
  readonly bytes: Buffer;
  readonly receivedMs: number;
}

/**
 * The chunks of a connection that have been read but not parsed, with their arrival times. Reading
 * continues while commands wait for admission, because only then is it known how long requests have
 * waited and whether the client is still sending. While the inbox is full the socket is paused, and
 * the next data read may have waited in the kernel since the pause.
 */
export class Inbox {
  #chunks: Chunk[] = [];
  #bytes = 0;
  #newestMs = 0;
  /**
   * The time since which the next chunk may have waited in the socket; undefined if it has not
   * waited.
   */
  #unreadSinceMs: number | undefined;

  get isFull(): boolean {
    return this.#bytes >= INBOX_BYTES_MAX;
  }

  /** When the last chunk arrived, parsed or not. */
  get newestMs(): number {
    return this.#newestMs;
  }

  push(bytes: Buffer, nowMs: number): void {
    this.#newestMs = this.#unreadSinceMs ?? nowMs;
    this.#chunks.push({ bytes, receivedMs: this.#newestMs });
    this.#bytes += bytes.length;
    if (bytes.length < READ_BYTES) this.#unreadSinceMs = undefined;
  }

  /** Removes the oldest chunk. */
  shift(): Chunk | undefined {
    const chunk = this.#chunks.shift();
    this.#bytes -= chunk?.bytes.length ?? 0;
    return chunk;
  }

  /** Records that reading from the socket has been paused. */
  pauseReading(nowMs: number): void {
    this.#unreadSinceMs ??= nowMs;
  }
}

/** How long to wait for the client to close after everything has been sent. */
const LINGER_MS = 1_000;
/** How long to wait for a client that does not read the remaining output. */
const SEND_MS_MAX = 30_000;

/**
 * Sends `lastOutput` and closes the connection so that the client can still read it. Closing a
 * socket with unread input causes a reset, which may discard our last reply. So we end our side and
 * keep reading, dropping the input, until the client closes or a second has passed. Listeners on
 * the socket must ignore that input.
 */
export function closeGracefully(socket: Socket, lastOutput: string | Buffer, clock: Clock): void {
  let timer = clock.after(SEND_MS_MAX, () => socket.destroy());
  socket.once('finish', () => {
    timer.cancel();
    timer = clock.after(LINGER_MS, () => socket.destroy());
  });
  socket.once('close', () => timer.cancel());
  socket.end(lastOutput);
  socket.resume();
}
