// Manages the commands of one connection between the parser and the writer. Commands start in the
// order that command-order.ts allows and run concurrently, but replies are written strictly in
// order of arrival.
//
// If a command completes synchronously while nothing else is in flight, its reply is written
// immediately, without a promise. All other commands wait in `#pending` until the earlier replies
// are written.
//
// Fast-path requests (plain-commands.ts) have their own queue and run concurrently with these
// commands. Each entry of `#pending` records how many fast-path replies precede it, which merges
// the two queues. A command is blocked while an earlier fast-path request on one of its keys is in
// flight; a command without keys is blocked until all earlier fast-path replies are written.
//
// Commands that go to a leader start without waiting for each other. Each takes a ticket in the
// connection's sequence when it arrives, which keeps their order (command-ordering.ts).
//
// Large replies do not accumulate: the larger they are, the fewer commands run concurrently, and a
// streamed array is produced as fast as the client reads it.
//
// As in Redis, a subscriber gets the messages that its own command causes after the reply. So a
// message waits for the replies to all commands that have started, unless the client is blocked.
//
// The session state (protocol, CLIENT REPLY) is read when a command starts. That is correct because
// a command that changes the session starts after all earlier commands and before all later ones.

import type { ByteSpan } from '../../../base/bytes.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { Found } from '../../../commands/command-index.ts';
import { usesKeys } from '../../../commands/command-keys.ts';
import {
  isUnserved,
  replyOf,
  replyOfFailure,
  replyOfRefusal,
} from '../../../commands/replies/error-replies.ts';
import {
  bytesOf,
  error,
  isError,
  isPushes,
  isStreamed,
  type Reply,
  type StreamedArray,
} from '../../../commands/replies/reply.ts';
import type { RespWriter } from '../../../commands/replies/resp-writer.ts';
import { SLICE_MS } from '../../../commands/time-slices.ts';
import { type Clock, type Log, sleep } from '../../../host/host.ts';
import type { Store } from '../../../node/store.ts';
import type { SharedBudget } from '../protocol/limits.ts';
import type { ReceivedCommand } from '../routing/client-keys.ts';
import type { ServerCommand } from '../session/client-call.ts';
import { CommandSequence } from '../session/command-sequence.ts';
import { callsOf, countError } from '../session/counters.ts';
import { forgetTransaction, recordRejection } from '../session/open-transaction.ts';
import { countsAsWrite } from '../session/paused-writes.ts';
import type { RespServerInfo } from '../session/server-state.ts';
import { type Session, stopBlocking } from '../session/session.ts';
import { claimOf } from './command-claims.ts';
import { type Claim, CommandOrder, type ScheduledCommand } from './command-order.ts';
import { orderingOf } from './command-ordering.ts';
import { type FastPathReplies, NO_FAST_PATH } from './fast-path-replies.ts';
import { canJoin, isRunning, type Pending, pendingOf, SENT } from './pending-command.ts';
import { admissionClassOf, findRejection, LOADING, mayWait } from './refusal.ts';

/** Finds and runs commands: see command-table.ts and run-command.ts. */
export interface CommandSet {
  find(args: readonly Buffer[]): Found<ServerCommand>;
  run(received: ReceivedCommand): Reply | Promise<Reply>;
}

/**
 * A command is rejected if it has waited longer than this behind a command that then could not be
 * served. Otherwise each of a hundred commands on an unreachable key would use up its own deadline.
 * Behind successful commands it waits indefinitely, so a slow pipeline has no gaps.
 */
const QUEUED_MS_MAX = 5_000;
/**
 * Maximum wait for the node to become ready. A node with its data waits no longer for its peers.
 */
const START_MS_MAX = 8_000;
const READY_POLL_MS = 20;

/** The destination of replies, which are written in command order. */
export type ReplySink = Pick<RespWriter, 'protocol' | 'write' | 'arrayOf'>;

export interface PipelineDependencies {
  readonly fastPath?: FastPathReplies;
  readonly session: Session;
  readonly store: Store;
  readonly server: RespServerInfo;
  readonly commands: CommandSet;
  readonly writer: ReplySink;
  /** The shared budget for large commands. */
  readonly commandMemory: SharedBudget;
  readonly clock: Clock;
  readonly log: Log;
  /** A hash seed that clients cannot guess; see key-groups.ts. */
  readonly hashSeed: number;
  /** Cache of command lookups, keyed by the Buffer of the name; see CommandNameCache. */
  readonly foundByName: WeakMap<Buffer, Found<ServerCommand>>;
  isReady(): boolean;
  /**
   * Called when a command has finished asynchronously, so there may be output and room for more.
   */
  onProgress(): void;
  /** Flushes buffered replies. Returns a promise if the caller must wait for output to drain. */
  roomToWrite(): Promise<void> | undefined;
  /** Closes the connection. */
  abort(): void;
}

/**
 * A command with more keys than this waits for all earlier fast-path requests instead of comparing
 * keys.
 */
const COMPARED_KEYS_MAX = 8;
const ENDS_TRANSACTION = ['exec', 'discard', 'reset'];
/**
 * Entries whose replies are written are removed from the front of the queue in batches of this
 * size.
 */
const WRITTEN_ENTRIES_MAX = 256;
/** Memory overhead of a message that waits for a reply. */
const HELD_MESSAGE_BYTES = 200;
/**
 * A client is disconnected when this many invalidations wait behind a command that does not finish.
 * The largest possible DEL causes fewer.
 */
const WAITING_MAX = 1_100_000;
const NO_ARGS: readonly Buffer[] = [];
const TOO_LATE = replyOf(
  'OVERLOADED',
  `the command waited for more than ${QUEUED_MS_MAX} ms behind commands that failed; nothing ` +
    'was done',
);
const SILENCE: Reply = { kind: 'silence' };
/** Number of commands that may run concurrently while the size of their replies is unknown. */
const INITIAL_WINDOW = 4;

export class Pipeline {
  readonly #dependencies: PipelineDependencies;
  readonly #order: CommandOrder<Pending>;
  readonly #fastPath: FastPathReplies;
  readonly #sequence = new CommandSequence();
  /** The commands that wait for fast-path requests, in order of arrival. */
  #blocked: ScheduledCommand<Pending>[] = [];
  /** The commands in order of arrival. Entries before `#first` have had their replies written. */
  #pending: Pending[] = [];
  #first = 0;
  #unfinished = 0;
  #isClosed = false;
  #isWriting = false;
  /** Whether a streamed reply is partly written. */
  #isStreaming = false;
  /** The last command in order of arrival that has started, until its reply is written. */
  #lastStarted: Pending | undefined;
  /** The total size of the messages that wait for a reply. */
  #heldBytes = 0;
  /** Whether the commands that arrive now follow a MULTI. */
  #isQueueing = false;
  /** Whether the transaction has a command that may change the session, such as HELLO. */
  #mayChangeSession = false;
  #window = INITIAL_WINDOW;
  /** Sizes of the latest command (if it was large) and of the latest asynchronous reply. */
  #commandBytes = 0;
  #replyBytes = 0;
  /** The largest value that a command has read since the window was last adjusted. */
  readonly #usage = { valueBytes: 0 };
  /**
   * Whether a command is starting that is not in `#pending` yet, and the callbacks that must run
   * after its reply.
   */
  #isStartingCommand = false;
  readonly #afterStartCallbacks: (() => void)[] = [];
  /** Set while commands wait for the node to be ready. They resume in their original order. */
  #starting: Promise<void> | undefined;
  /** Commands that may start but are deferred to the end of the tick, in order; see #startAll(). */
  #deferred: ScheduledCommand<Pending>[] | undefined;
  /** The commands that still run after close(). SWAPDB must wait for them too. */
  #abandoned: Set<Pending> | undefined;

  constructor(dependencies: PipelineDependencies) {
    this.#dependencies = dependencies;
    this.#order = new CommandOrder(dependencies.hashSeed);
    this.#fastPath = dependencies.fastPath ?? NO_FAST_PATH;
    dependencies.server.databases.add(dependencies.session, {
      isBusy: () => this.#usesClosedDatabase(),
      list: () => this.#abandoned ?? this.#pending,
    });
  }

  /** Number of commands whose replies are not written yet. */
  get inFlight(): number {
    return this.#pending.length - this.#first;
  }

  /**
   * Number of commands that are executing or waiting to start. The other in-flight commands only
   * wait for earlier replies.
   */
  get unfinished(): number {
    return this.#unfinished;
  }

  /** Whether the next reply to be written is that of EXEC. */
  get isAwaitingExec(): boolean {
    return this.#pending[this.#first]?.command?.name === 'exec';
  }

  /** Estimated memory of the in-flight commands, if they resemble the latest command and reply. */
  get expectedBytes(): number {
    return this.inFlight * (this.#commandBytes + this.#replyBytes);
  }

  /** Maximum number of unfinished commands that keeps their replies below outputBytesMax. */
  get window(): number {
    return this.#window;
  }

  /** Whether a fast-path request for `key` may start before the unfinished commands end. */
  allowsFastPath(key: ByteSpan): boolean {
    if (this.#order.isIdle) return true;
    return this.#deferred === undefined && this.#order.isKeyFree(key.view());
  }

  /** Writes the fast-path replies that are due, and starts the commands that waited for them. */
  advance(): void {
    this.#writeDone();
    while (this.#blocked.length > 0) {
      const { count, nextNumber } = this.#fastPath;
      const firstOpen = this.#fastPath.firstOpenNumber();
      const stillBlocked = this.#blocked.findIndex(({ claim, item }) => {
        return item.fastPathEnd > (claim.kind === 'keyed' ? firstOpen : nextNumber - count);
      });
      if (stillBlocked === 0) return;
      const freed = this.#blocked.splice(0, stillBlocked < 0 ? this.#blocked.length : stillBlocked);
      const ready = freed.flatMap((scheduled) => this.#order.unblock(scheduled));
      this.#startAll(ready, null);
      this.#writeDone();
    }
  }

  /** Returns the admission class of the command, or undefined if it bypasses admission control. */
  admissionClassOf(args: readonly Buffer[]): 'read' | 'write' | undefined {
    const found = this.#find(args);
    return found.kind === 'command' ? admissionClassOf(found.command) : undefined;
  }

  /**
   * Starts or queues a command. `args` must not change until the reply is written. If `isOverdue`,
   * the command is rejected whenever the node is overloaded. `reservedBytes` are released to the
   * shared budget when the command finishes.
   */
  execute(args: readonly Buffer[], isOverdue: boolean, reservedBytes: number): void {
    const { session, server } = this.#dependencies;
    server.counters.commands++;
    session.commandCount++;
    this.#commandBytes = reservedBytes;
    const found = this.#find(args);
    const command = found.kind === 'command' ? found.command : undefined;
    if (command !== undefined) session.lastCommand = command.name;
    const refused =
      findRejection(found, args, this.#dependencies.isReady() || mayWait(command)) ??
      (isOverdue ? this.#overloadReply(command) : undefined);
    if (refused === undefined) {
      this.#enter(command, args, null, reservedBytes);
      return;
    }
    if (command !== undefined) callsOf(server.counters, command).rejected += 1;
    if (reservedBytes > 0) this.#dependencies.commandMemory.take(-reservedBytes);
    this.#refuse(refused);
  }

  /**
   * Writes an unsolicited message, such as a pub/sub message, between two replies. Returns the
   * number of bytes that are held back behind replies.
   */
  push(message: Reply): number {
    // Write finished replies first, because one of them may confirm the message's subscription.
    if (!this.#isStreaming) this.#writeDone();
    const { server, session, writer } = this.#dependencies;
    const isWaiting = session.unblock !== undefined || server.diagnostics.isPaused(session);
    const mayBeOwn = session.listening !== undefined && !isWaiting;
    const last = this.#lastStarted;
    if (last !== undefined && (mayBeOwn || this.#isStreaming || this.#heldBytes > 0)) {
      last.messages ??= [];
      last.messages.push(message);
      this.#heldBytes += bytesOf(message) + HELD_MESSAGE_BYTES;
      return this.#heldBytes;
    }
    writer.protocol = session.protocol;
    writer.write(message);
    return 0;
  }

  /** Sends the messages and invalidations that wait for the reply to a command that has blocked. */
  releaseMessages(): void {
    if (this.#lastStarted !== undefined) this.#writeMessages(this.#lastStarted);
    for (const pending of this.#pending.slice(this.#first)) {
      const { run } = pending;
      pending.run = undefined;
      run?.();
    }
    this.#dependencies.onProgress();
  }

  /** Calls `run` after the replies to all commands so far, or at once if the client is blocked. */
  afterReplies(run: () => void): void {
    if (this.#isStartingCommand) this.#afterStartCallbacks.push(run);
    else if (this.#isAllWritten || this.#dependencies.session.unblock !== undefined) run();
    else if (this.inFlight >= WAITING_MAX) this.#dependencies.abort();
    else this.#append({ ...pendingOf(undefined, NO_ARGS, SILENCE), isDone: true, run });
  }

  /** Sends an error for input that is not a command, after all earlier replies. */
  refuse(text: string): void {
    this.#refuse(error(text));
  }

  /**
   * Closes the pipeline when its connection has closed. Commands that have not started never will.
   */
  close(): void {
    this.#isClosed = true;
    this.#dependencies.session.isClosed = true;
    this.#abandoned ??= new Set(this.#pending.filter(isRunning));
    this.#leaveGateIfIdle();
    forgetTransaction(this.#dependencies.session);
    stopBlocking(this.#dependencies.session, 'disconnect');
    this.#sequence.close();
    for (const { reservedBytes } of this.#pending)
      this.#dependencies.commandMemory.take(-reservedBytes);
    this.#pending = [];
    this.#blocked = [];
    this.#lastStarted = undefined;
    this.#first = 0;
    this.#unfinished = 0;
  }

  /**
   * Returns the error for an overdue command if the node is overloaded. The command is rejected
   * before it enters the command order.
   */
  #overloadReply(command: ServerCommand | undefined): Reply | undefined {
    const kind = command && admissionClassOf(command);
    const why = kind && this.#dependencies.store.gate.refusal(kind);
    return why && replyOfRefusal(why);
  }

  /**
   * Queues a rejection. It bypasses the command order unless a barrier or a free command is
   * waiting.
   */
  #refuse(reply: Reply): void {
    if (this.#order.isHolding || this.#deferred !== undefined) {
      this.#enter(undefined, NO_ARGS, reply, 0);
      return;
    }
    const pending = pendingOf(undefined, NO_ARGS, reply);
    this.#start(pending);
    const last = this.#pending.at(-1);
    if (last?.fastPathEnd === this.#fastPath.nextNumber && canJoin(last, pending)) last.count += 1;
    else this.#writeOrAppend(pending);
  }

  get #isAllWritten(): boolean {
    return this.inFlight === 0 && this.#fastPath.count === 0;
  }

  /** Writes the reply of a finished command, or queues it behind earlier replies. */
  #writeOrAppend(pending: Pending): void {
    if (this.#isAllWritten) this.#write(pending);
    else this.#append(pending);
  }

  #append(pending: Pending): void {
    pending.fastPathEnd = this.#fastPath.nextNumber;
    this.#pending.push(pending);
  }

  #enter(
    command: ServerCommand | undefined,
    args: readonly Buffer[],
    reply: Reply,
    reservedBytes: number,
  ): void {
    const pending = pendingOf(command, args, reply);
    pending.reservedBytes = reservedBytes;
    if (command !== undefined) {
      pending.number = this.#dependencies.session.commandCount;
      this.#trackTransaction(command);
      pending.ordering = orderingOf(command, args);
      if (this.#takesTicket(command, pending)) pending.ticket = this.#sequence.takeTicket();
    }
    if (this.#order.isIdle && this.#fastPath.count === 0 && !this.#pauseBefore(pending)) {
      this.#isStartingCommand = true;
      this.#start(pending);
      this.#isStartingCommand = false;
      if (pending.isDone) this.#writeOrAppend(pending);
      else {
        this.#push(pending);
        pending.scheduled = this.#order.arrive(pending, claimOf(pending, this.#isQueueing));
      }
      if (this.#afterStartCallbacks.length > 0) {
        for (const run of this.#afterStartCallbacks.splice(0)) this.afterReplies(run);
      }
      return;
    }
    this.#push(pending);
    const claim = claimOf(pending, this.#isQueueing);
    const isBlocked = this.#mustWaitForFastPath(claim);
    const scheduled = this.#order.arrive(pending, claim, isBlocked);
    pending.scheduled = scheduled;
    if (isBlocked) this.#blocked.push(scheduled);
    if (scheduled.mayStart) this.#startAll([scheduled], null);
    else pending.queuedSinceMs = this.#dependencies.clock.monotonicMs();
  }

  #takesTicket(command: ServerCommand, { args, ordering }: Pending): boolean {
    const { name } = command;
    if (this.#isQueueing && name !== 'multi') return false;
    // Without a ticket it is a barrier, so the commands behind it wait for as long as it blocks.
    if (command.run?.mayBlock?.(args)) return false;
    // A command that waits for the node to be ready would not start in order.
    if (ordering === undefined || !this.#dependencies.isReady()) return false;
    if (ordering === 'optional') return this.#order.isBehindLeader(args[1] as Buffer);
    return name !== 'exec' || !this.#mayChangeSession;
  }

  /**
   * Returns a promise if a command must wait for SWAPDB, or has a ticket and must wait for the end
   * of CLIENT PAUSE. It waits before its start, because a MULTI that follows it would queue it.
   */
  #pauseBefore({ args, command, ticket }: Pending): Promise<void> | undefined {
    if (command === undefined) return undefined;
    const { server, session, store } = this.#dependencies;
    const swapEnd = server.databases.pauseOf(command, session);
    if (swapEnd !== undefined || ticket === undefined) return swapEnd;
    return server.diagnostics.pauseOf(command, session, () => {
      return countsAsWrite(command, { args, server, session, store });
    });
  }

  #usesClosedDatabase(): boolean {
    const { server, session } = this.#dependencies;
    if (this.#fastPath.firstOpenNumber() < this.#fastPath.nextNumber) return true;
    return (this.#abandoned ?? this.#pending).values().some(({ command, isDone, isStarted }) => {
      return isStarted && !isDone && command && server.databases.affects(command, session);
    });
  }

  #leaveGateIfIdle(): void {
    const { server, session } = this.#dependencies;
    if (this.#abandoned?.size === 0) server.databases.remove(session);
  }

  #mustWaitForFastPath(claim: Claim): boolean {
    const fastPath = this.#fastPath;
    // While commands are held, an earlier command already waits for all fast-path replies.
    if (fastPath.count === 0 || this.#order.isHolding) return false;
    if (claim.kind !== 'keyed' || claim.keys.length > COMPARED_KEYS_MAX) return true;
    return claim.keys.some((key) => fastPath.conflictsWith(key, claim.effect));
  }

  #trackTransaction(command: ServerCommand): void {
    const { account } = this.#dependencies.session;
    if (ENDS_TRANSACTION.includes(command.name)) this.#isQueueing = false;
    else if (this.#isQueueing) {
      this.#mayChangeSession ||= !usesKeys(command) && !command.name.endsWith('publish');
    } else if (command.name === 'multi') {
      this.#mayChangeSession = false;
      // If the user may not run MULTI, the following commands execute immediately.
      this.#isQueueing = account.rights.allows('multi');
    }
  }

  #push(pending: Pending): void {
    this.#append(pending);
    this.#unfinished += 1;
  }

  /** Finds a command, and caches the result if the name alone identifies the command. */
  #find(args: readonly Buffer[]): Found<ServerCommand> {
    const known = this.#dependencies.foundByName.get(args[0] as Buffer);
    if (known !== undefined) return known;
    const found = this.#dependencies.commands.find(args);
    if (found.kind === 'command' && found.command.subcommands === undefined) {
      if (!found.command.name.includes('|'))
        this.#dependencies.foundByName.set(args[0] as Buffer, found);
    }
    return found;
  }

  /** Runs a command. Unless it is done afterwards, it must be given its place in the order. */
  #start(pending: Pending): void {
    const { session } = this.#dependencies;
    const modeBefore = session.replyMode;
    if (modeBefore === 'skip-next') session.replyMode = 'skipping';
    if (pending.number > (this.#lastStarted?.number ?? 0)) this.#lastStarted = pending;
    pending.isStarted = true;
    const result = this.#runCommand(pending);
    if (pending.reservedBytes > 0) this.#releaseMemory(pending, result);
    // CLIENT REPLY ON gets a reply even though replies were off before it.
    pending.isSilent = modeBefore !== 'on' && session.replyMode !== 'on';
    if (session.replyMode === 'skipping') session.replyMode = 'on';
    pending.protocol = session.protocol;
    if (result instanceof Promise) this.#takeReply(pending, result);
    else if (result !== SENT) {
      pending.ticket?.end();
      pending.reply = result;
      pending.isDone = true;
      this.#markSettled(pending);
    }
  }

  #markSettled(pending: Pending): void {
    pending.isSettled = true;
    if (this.#abandoned?.delete(pending)) this.#leaveGateIfIdle();
  }

  /** Releases the memory of a large command when it ends, even if its client has disconnected. */
  #releaseMemory(pending: Pending, result: Reply | Promise<Reply>): void {
    const { commandMemory } = this.#dependencies;
    const { reservedBytes } = pending;
    pending.reservedBytes = 0;
    const release = () => void commandMemory.take(-reservedBytes);
    if (result instanceof Promise) result.then(release, release);
    else release();
  }

  #runCommand(pending: Pending): Reply | Promise<Reply> {
    const { command, args, reply, ticket } = pending;
    const { session, store, server, commands } = this.#dependencies;
    // The command was parsed while a QUIT before it was waiting.
    if (session.isQuitting && command !== undefined) return SILENCE;
    if (command === undefined || reply === TOO_LATE) {
      if (command !== undefined) callsOf(server.counters, command).rejected += 1;
      recordRejection(session, reply);
      return reply;
    }
    const isQueued = this.#starting !== undefined && session.transaction !== undefined;
    if (isQueued || (mayWait(command) && !this.#dependencies.isReady())) {
      return this.#whenReady(command, args);
    }
    const isForLeader = pending.ordering === 'leader' || command.run?.isOnLeader === true;
    const onReply =
      isForLeader && pending.reservedBytes === 0
        ? (each: MaybePromise<Reply>) => this.#takeReply(pending, each)
        : undefined;
    const usage = this.#usage;
    try {
      return commands.run({ command, args, session, store, server, ticket, usage, onReply });
    } catch (thrown) {
      return this.#replyOfThrown(thrown, command);
    }
  }

  /**
   * Runs a command once the node is ready. Otherwise a client that connected before learning that
   * the node is starting would report an error, although the node needs only a moment.
   */
  async #whenReady(command: ServerCommand, args: readonly Buffer[]): Promise<Reply> {
    const { commands, isReady, server, session, store } = this.#dependencies;
    this.#starting ??= this.#untilReady().finally(() => {
      this.#starting = undefined;
    });
    await this.#starting;
    if (isReady() && !session.isClosed)
      return commands.run({ command, args, session, store, server });
    callsOf(server.counters, command).rejected += 1;
    recordRejection(session);
    return LOADING;
  }

  async #untilReady(): Promise<void> {
    const { clock, isReady, session } = this.#dependencies;
    const endMs = clock.monotonicMs() + START_MS_MAX;
    while (!isReady() && !session.isClosed && clock.monotonicMs() <= endMs) {
      await sleep(clock, READY_POLL_MS);
    }
  }

  #takeReply(pending: Pending, reply: MaybePromise<Reply>): void {
    if (!(reply instanceof Promise)) {
      this.#settle(pending, reply);
      return;
    }
    reply.then(
      (each) => this.#settle(pending, each),
      (thrown) => this.#settle(pending, this.#replyOfThrown(thrown, pending.command)),
    );
  }

  #settle(pending: Pending, reply: Reply): void {
    this.#markSettled(pending);
    if (this.#isClosed) return;
    const scheduled = pending.scheduled as ScheduledCommand<Pending>;
    if (isStreamed(reply)) {
      scheduled.item.streamReply = () => this.#streamReply(scheduled, reply);
      this.#writeDone();
      return;
    }
    const { inFlightMax, outputBytesMax } = this.#dependencies.server.limits;
    // STRLEN has a short reply, but it needs the whole value in memory.
    const replyBytes = bytesOf(reply);
    const bytes = Math.max(replyBytes, this.#usage.valueBytes);
    this.#usage.valueBytes = 0;
    this.#replyBytes = bytes;
    const fitting = Math.ceil(outputBytesMax / (bytes + 1));
    this.#window = Math.min(fitting, 2 * this.#window, inFlightMax);
    if (this.#unfinished > 1 && replyBytes * inFlightMax > outputBytesMax) {
      scheduled.item.streamReply = () => this.#writeLargeReply(scheduled, reply);
      this.#writeDone();
    } else this.#finish(scheduled, reply);
  }

  /** Finishes the command when the client has read its reply, since others may wait for its end. */
  async #writeLargeReply(scheduled: ScheduledCommand<Pending>, reply: Reply): Promise<void> {
    const { roomToWrite } = this.#dependencies;
    this.#writeReply({ ...scheduled.item, reply });
    for (let wait = roomToWrite(); wait !== undefined; wait = roomToWrite()) await wait;
    if (!this.#isClosed) this.#finish(scheduled, SILENCE);
  }

  #finish(scheduled: ScheduledCommand<Pending>, reply: Reply): void {
    const { item } = scheduled;
    const { session } = this.#dependencies;
    // HELLO replies in the protocol that it requests, which takes effect only after its login.
    if (item.command?.name === 'hello') item.protocol = session.protocol;
    item.ticket?.end();
    item.reply = reply;
    item.isDone = true;
    item.args = NO_ARGS;
    this.#unfinished -= 1;
    this.#startAll(this.#order.finish(scheduled), reply);
    this.#writeDone();
    this.#dependencies.onProgress();
  }

  /**
   * Streams a reply. Only one part is in memory at a time, and no part is read for a client that
   * has disconnected.
   */
  async #streamReply(
    scheduled: ScheduledCommand<Pending>,
    { count, next }: StreamedArray,
  ): Promise<void> {
    const { writer, roomToWrite } = this.#dependencies;
    const { isSilent, protocol } = scheduled.item;
    this.#isStreaming = true;
    if (!isSilent) writer.arrayOf(count);
    while (!isSilent && !this.#isClosed) {
      const items = await next();
      if (items === undefined) break;
      writer.protocol = protocol;
      for (const item of items) writer.write(item);
      for (let wait = roomToWrite(); wait !== undefined; wait = roomToWrite()) await wait;
    }
    this.#isStreaming = false;
    if (!this.#isClosed) this.#finish(scheduled, SILENCE);
  }

  /**
   * Starts these commands, and any that become ready when they finish. It uses a loop because a
   * thousand may finish at once. `previousReply` is the reply to the command that they waited for.
   * After one time slice the rest are deferred, as are all commands that become ready until the
   * deferred commands have started.
   */
  #startAll(ready: readonly ScheduledCommand<Pending>[], previousReply: Reply): void {
    if (ready.length === 0) return;
    if (this.#deferred !== undefined) {
      this.#deferred.push(...ready);
      return;
    }
    const { clock } = this.#dependencies;
    const isAfterFailure = isUnserved(previousReply);
    const queue = [...ready];
    let sinceMs = 0;
    for (let i = 0; i < queue.length; i++) {
      // The clock is read only from the second command on, so that a single command avoids that
      // cost.
      if (i === 1) sinceMs = clock.monotonicMs();
      else if (i > 1 && clock.monotonicMs() - sinceMs >= SLICE_MS) {
        this.#defer(queue.slice(i), previousReply);
        return;
      }
      const scheduled = queue[i] as ScheduledCommand<Pending>;
      const pauseEnd = this.#pauseBefore(scheduled.item);
      if (pauseEnd !== undefined) {
        this.#defer(queue.slice(i), previousReply, pauseEnd);
        return;
      }
      if (isAfterFailure && this.#isTooLate(scheduled.item)) scheduled.item.reply = TOO_LATE;
      this.#start(scheduled.item);
      if (!scheduled.item.isDone) continue;
      this.#unfinished -= 1;
      queue.push(...this.#order.finish(scheduled));
    }
  }

  /** Starts the commands when `until` resolves, by default at the end of the tick. */
  #defer(deferred: ScheduledCommand<Pending>[], previousReply: Reply, until?: Promise<void>): void {
    this.#deferred = deferred;
    const resume = () => {
      this.#deferred = undefined;
      if (this.#isClosed) return;
      this.#startAll(deferred, previousReply);
      this.#writeDone();
      this.#dependencies.onProgress();
    };
    if (until === undefined) this.#dependencies.clock.atTickEnd(resume);
    else void until.then(resume);
  }

  /**
   * Whether a command has waited too long. Commands without keys never time out, because dropping a
   * SELECT or MULTI would change the meaning of later commands.
   */
  #isTooLate({ command, queuedSinceMs }: Pending): boolean {
    if (command === undefined || admissionClassOf(command) === undefined) return false;
    return this.#dependencies.clock.monotonicMs() - queuedSinceMs > QUEUED_MS_MAX;
  }

  #writeDone(): void {
    // Guard against reentry, because writing an entry can run a callback that pushes a message.
    if (this.#isWriting) return;
    this.#isWriting = true;
    while (this.#first < this.#pending.length) {
      const pending = this.#pending[this.#first] as Pending;
      if (!this.#fastPath.releaseBefore(pending.fastPathEnd)) break;
      // A suppressed streamed reply finishes immediately, so `isDone` is checked again.
      if (!pending.isDone) this.#beginStreaming(pending);
      if (!pending.isDone) break;
      this.#first++;
      this.#write(pending);
      pending.reply = null;
    }
    if (this.inFlight === 0) this.#fastPath.releaseBefore(this.#fastPath.nextNumber);
    this.#isWriting = false;
    this.#removeWritten();
  }

  #beginStreaming(pending: Pending): void {
    const { streamReply } = pending;
    pending.streamReply = undefined;
    streamReply?.().catch((thrown) => {
      // Part of the reply is already sent, so the connection must be closed.
      this.#replyOfThrown(thrown, pending.command);
      this.#dependencies.abort();
    });
  }

  #removeWritten(): void {
    if (this.#first === this.#pending.length) this.#pending.length = 0;
    else if (this.#first >= WRITTEN_ENTRIES_MAX) this.#pending.splice(0, this.#first);
    else return;
    this.#first = 0;
  }

  #write(pending: Pending): void {
    this.#writeReply(pending);
    if (pending === this.#lastStarted) this.#lastStarted = undefined;
    if (pending.messages !== undefined) this.#writeMessages(pending);
  }

  #writeMessages({ messages, protocol }: Pending): void {
    const { writer } = this.#dependencies;
    writer.protocol = protocol;
    for (const message of messages?.splice(0) ?? []) {
      this.#heldBytes -= bytesOf(message) + HELD_MESSAGE_BYTES;
      writer.write(message);
    }
  }

  #writeReply({ reply, count, isSilent, protocol, run }: Pending): void {
    const { writer, server } = this.#dependencies;
    if (run !== undefined) {
      run();
      return;
    }
    if (isError(reply) && !reply.isCounted) countError(server.counters, reply.text, count);
    // As in Redis, CLIENT REPLY does not suppress messages or subscription confirmations.
    if (isSilent && !isPushes(reply)) return;
    writer.protocol = protocol;
    for (let i = 0; i < count; i++) writer.write(reply);
  }

  #replyOfThrown(thrown: unknown, command: ServerCommand | undefined): Reply {
    return replyOfFailure(thrown, command, this.#dependencies.log);
  }
}
