// The connection of one client: bytes go to the parser, commands to the pipeline, replies back to
// the socket. Most of this file limits how much may wait at each stage:
//
//   socket ──pause──▶ spool ──▶ inbox ──▶ parser ──▶ pipeline (≤ inFlightMax) ──▶ writer ──▶ socket
//
// Fast-path reads and writes bypass the pipeline (plain-commands.ts).
//
// - Backpressure: parsing stops while too many commands are in flight or too many reply bytes are
//   unsent, so a client that does not read its replies cannot make the node produce more. Parsing
//   resumes when half of the commands are done or the socket has drained. Reading from the socket
//   stops while the inbox is full or the client does not read.
// - Reading ahead: a client may write its whole pipeline before it reads a reply, or before it ends
//   a blocking command or a pause on another connection. Such input goes to a spool
//   (read-ahead/read-ahead.ts).
// - Admission control: parsing also stops while the node cannot admit the next command
//   (admission-queue.ts). If that takes too long, the command is rejected, with everything that
//   arrived in the same chunk.
// - While the disk is behind with flushes, a connection runs one write at a time.
// - Fairness: parsing also stops after a few milliseconds of work, until the end of the event-loop
//   tick. Otherwise a pipeline of commands that reply immediately would starve other clients.
// - Memory: all connections share one budget for unfinished and large commands (limits.ts). Beyond
//   the budget, a command is read without being stored, and rejected.
// - A client that neither reads its replies nor extends its pipeline for halfCommandMs is
//   disconnected, as is a client that must log in but does not within loginMs. Before logging in,
//   it may send only short commands.
//
// Arguments are views of the received chunks. Node.js allocates a new buffer for each chunk, so the
// views stay valid for the lifetime of the command.
//
// Replies are sent in one write: at the end of the chunk if all of them were ready immediately,
// otherwise at the end of the event-loop tick, together with all other replies finished in that
// tick.

import type { Socket } from 'node:net';
import { joinAddress } from '../../../base/ids.ts';
import type { SharedBudget } from '../../../base/shared-budget.ts';
import { errorText } from '../../../commands/replies/error-replies.ts';
import type { Reply } from '../../../commands/replies/reply.ts';
import { type Output, RespWriter } from '../../../commands/replies/resp-writer.ts';
import { SLICE_MS } from '../../../commands/time-slices.ts';
import type { Clock } from '../../../host/host.ts';
import { writeAtOnce, writeTogether } from '../../../host/network/cheap-sockets.ts';
import type { AdmissionQueue, Waiter } from '../../../server-state/admission-queue.ts';
import { newSession, type Session, stopBlocking } from '../../../sessions/session.ts';
import { ReadAhead } from '../../read-ahead/read-ahead.ts';
import type { SpoolSpace } from '../../read-ahead/spool-space.ts';
import { type CommandNameCache, RespParser } from '../protocol/resp-parser.ts';
import { closeGracefully } from './close-gracefully.ts';
import { type Chunk, Inbox } from './inbox.ts';
import type { ReceiptEncoder } from './kv-replies.ts';
import { Pipeline, type PipelineDependencies } from './pipeline.ts';
import { PlainCommands, type TakeResult } from './plain-commands.ts';
import { RedirectGate } from './redirect-gate.ts';
import { Redirects } from './redirects.ts';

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
  readonly spools: SpoolSpace;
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
  longPipelines: number;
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
/** Beyond this share of the budget for unsent replies, connections produce few replies ahead. */
const SCARCE_REPLY_MEMORY_SHARE = 1 / 8;
/** The memory that the commands of one connection may then be expected to use. */
const SCARCE_PIPELINE_BYTES_MAX = 32 * 1024;
/** A client that sends less in halfCommandMs is not writing a pipeline. */
const PIPELINE_GROWTH_BYTES_MIN = 1024;
/** Interval at which a waiting connection checks whether other connections have freed memory. */
const BUDGET_POLL_MS = 20;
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
  readonly #redirects: Redirects;
  readonly #redirectGate: RedirectGate;
  readonly #backlogBytesMax: number;
  /** Created when reading first stops. Its spool has the input that follows the inbox. */
  #readAhead: ReadAhead | undefined;
  /** When a backlogged client was last seen to extend its pipeline, and its input until then. */
  #lastGrowth: { readonly atMs: number; readonly bytesIn: number } | undefined;
  /** Whether a backlogged client has sent almost nothing for halfCommandMs. */
  #hasStoppedWriting = false;
  /** The input that has arrived since parsing ended. */
  #droppedBytes = 0;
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
    const { clock, commands, isReady, server, store } = dependencies;
    const { session } = this;
    const redirects = new Redirects({ isReady, server, session, store });
    this.#redirects = redirects;
    const onOpen = () => this.#pump();
    this.#redirectGate = new RedirectGate({ clock, commands, onOpen, redirects, server, session });
    this.#fastPath = new PlainCommands({
      ...dependencies,
      redirects,
      session: this.session,
      writer: this.#writer,
      allowsFastPath: (key, name) => this.#pipeline.allowsFastPath(key, name),
      onProgress: () => this.#requestFlush(),
    });
    this.#pipeline = new Pipeline({
      ...dependencies,
      redirects,
      fastPath: this.#fastPath.replies,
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
    if (this.#isBacklogged && !this.#isClosed) this.#checkPipelineGrowth(nowMs);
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

  /** Stops reading a trickle of input, because any input restarts the slow-reader timeout. */
  #checkPipelineGrowth(nowMs: number): void {
    const bytesIn = this.session.bytesIn + this.#droppedBytes;
    const last = this.#lastGrowth;
    if (last === undefined || bytesIn - last.bytesIn >= PIPELINE_GROWTH_BYTES_MIN) {
      this.#lastGrowth = { atMs: nowMs, bytesIn };
    } else if (nowMs - last.atMs >= this.#dependencies.server.limits.halfCommandMs) {
      this.#hasStoppedWriting = true;
      this.#setReading(false);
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
      this.#lastGrowth = undefined;
      this.#hasStoppedWriting = false;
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
      this.#readAhead?.close();
      this.#reserve(0);
      this.#countUnsent(0);
      this.#countPipeline(0);
      this.#pipeline.close();
      this.#onDrained?.();
      this.#dependencies.onClosed(this);
    });
  }

  #receive(chunk: Buffer): void {
    if (this.#isEnding) {
      this.#droppedBytes += chunk.length;
      if (this.#droppedBytes > this.#dependencies.server.limits.readAheadBytesMax) this.destroy();
      return;
    }
    this.session.bytesIn += chunk.length;
    this.#dependencies.server.counters.bytesIn += chunk.length;
    const nowMs = this.#dependencies.clock.monotonicMs();
    this.session.lastActiveMs = nowMs;
    this.#redirectGate.release();
    if (this.#redirects.isActive) {
      this.#redirectGate.inspect(chunk, nowMs - this.#inbox.newestMs, this.#isIdle);
    }
    const readAhead = this.#readAhead;
    if (readAhead?.isActive || readAhead?.spool.isEmpty === false) readAhead.spool.push(chunk);
    else this.#inbox.push(chunk, nowMs);
    this.#pump();
  }

  /** Whether all input so far has been answered. */
  get #isIdle(): boolean {
    if (this.#isPaused || !this.#inbox.isEmpty || this.#hasSpooledInput) return false;
    if (this.#parser.hasMore || this.#parser.hasPartialCommand) return false;
    const unsentBytes = this.#writer.length + this.#socket.writableLength;
    return unsentBytes === 0 && this.#fastPath.count + this.#pipeline.inFlight === 0;
  }

  /** Executes received commands as far as the limits allow, then sends finished replies. */
  #pump(): void {
    if (this.#isClosed) return;
    if (this.#readAhead?.hasWaited && !this.#isWaitingForClient()) this.#endWaitForClient();
    if (this.#isPaused && this.#mayResume()) this.#isPaused = false;
    if (!this.#isPaused && !this.#redirectGate.isHolding) this.#execute();
    this.#countPipeline(this.#expectedBytes);
    this.#setReading(this.#shouldRead());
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
      // The end of a regular command also serves as the start of the next.
      let endMs: number | undefined;
      if (sinceMs !== undefined) {
        endMs = clock.monotonicMs();
        this.#workedMs += endMs - sinceMs;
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
        sinceMs = endMs ?? clock.monotonicMs();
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
      pipeline.execute(args, this.#isRejecting, this.#reservedBytes);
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
    const isInputDone = this.#hasClientEnded && !this.#hasSpooledInput;
    if (isInputDone || this.session.isQuitting) this.#isEnding = true;
  }

  /** Starts the next command on the fast path if possible. The store applies admission control. */
  #tryFastPath(): TakeResult {
    if (!this.#dependencies.takesPlain) return 'other';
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
    const chunk = this.#inbox.shift() ?? this.#takeSpooledChunk();
    if (chunk === undefined) return false;
    this.#receivedMs = chunk.receivedMs;
    this.#isRejecting = this.#dependencies.store.gate.afterStop !== undefined;
    this.#parser.push(chunk.bytes);
    return true;
  }

  #takeSpooledChunk(): Chunk | undefined {
    const bytes = this.#readAhead?.spool.shift();
    if (bytes === undefined) return undefined;
    const receivedMs = this.#dependencies.clock.monotonicMs();
    this.#inbox.restartWaits(receivedMs);
    return { bytes, receivedMs };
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

  #shouldRead(): boolean {
    if (this.#hasStoppedWriting) return false;
    // The input is dropped, so that the client gets to read the last replies.
    if (this.#isEnding) return true;
    const isInboxFull = this.#isPaused && this.#inbox.isFull;
    if (!this.#isBacklogged && !isInboxFull && !this.#hasSpooledInput) return true;
    if (this.session.account.user === undefined) return false;
    this.#readAhead ??= new ReadAhead(this.#dependencies.spools, this.#dependencies.clock, {
      isWaitingForClient: () => this.#isWaitingForClient(),
      onChange: () => this.#requestFlush(),
      onFailure: (reason) => this.#endLongPipeline(reason),
    });
    return this.#readAhead.shouldRead();
  }

  get #hasSpooledInput(): boolean {
    return this.#readAhead?.spool.isEmpty === false;
  }

  #isWaitingForClient(): boolean {
    if (this.#isBacklogged || this.session.unblock !== undefined) return true;
    return this.#dependencies.server.diagnostics.isPaused(this.session);
  }

  #endWaitForClient(): void {
    this.#readAhead?.stop();
    this.#receivedMs = this.#dependencies.clock.monotonicMs();
    this.#inbox.restartWaits(this.#receivedMs);
  }

  #endLongPipeline(reason: string): void {
    if (this.#isEnding) return;
    const { drops, log } = this.#dependencies;
    const { id, remoteAddress } = this.session;
    drops.longPipelines++;
    log.warn('long-pipeline-closed', { client: id, remoteAddress, why: reason });
    this.#endWithError(
      `ERR the node cannot hold the rest of this pipeline (${reason}); this command and all ` +
        'later commands were not executed: read the replies sooner, or send shorter pipelines',
    );
    stopBlocking(this.session, 'timeout');
    this.#requestFlush();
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
    const { depth, inFlight, unfinished, window } = this.#pipeline;
    const plain = this.#fastPath;
    if (plain.count >= inFlightMax || plain.replies.bytes >= this.#backlogBytesMax) return true;
    if (plain.awaitedBytes >= this.#dependencies.server.limits.outputBytesMax) return true;
    if (unfinished + plain.count > 0 && this.#isShortOfMemory()) return true;
    const isWriting = plain.hasOpenWrite || (this.#isWriteThrottled && unfinished > 0);
    if (isWriting && this.#dependencies.store.gate.isBacklogged) return true;
    if (unfinished >= Math.min(window, depth * inFlightMax)) return true;
    return inFlight >= REPLIES_PER_COMMAND * inFlightMax;
  }

  /** Whether the connection must finish its commands before it starts another command. */
  #isShortOfMemory(): boolean {
    const { pipelineMemory, replyMemory } = this.#dependencies;
    this.#countPipeline(this.#expectedBytes);
    if (replyMemory.isSpent) return true;
    if (this.#isReplyMemoryScarce) return this.#expectedBytes >= SCARCE_PIPELINE_BYTES_MAX;
    return this.#pipelineBytes > 0 && pipelineMemory.isSpent;
  }

  get #isReplyMemoryScarce(): boolean {
    const { bytes, bytesMax } = this.#dependencies.replyMemory;
    return bytes > SCARCE_REPLY_MEMORY_SHARE * bytesMax;
  }

  get #expectedBytes(): number {
    // A batch has a copy of each value, besides the received bytes.
    const batchedBytes = 2 * this.#fastPath.largeValueBytes;
    return this.#pipeline.expectedBytes + this.#fastPath.replies.bytes + batchedBytes;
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
    if (this.#isBacklogged || unsent <= socket.writableHighWaterMark) return;
    if (unsent <= this.#backlogBytesMax && !this.#isReplyMemoryScarce) return;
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
    this.#readAhead?.close();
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
