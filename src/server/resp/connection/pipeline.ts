// The commands of one connection between the parser and the writer. They start in the order that
// command-order.ts allows, run concurrently, and are answered strictly in the order of arrival.
//
// If a command is answered synchronously while nothing else is in flight, its reply is written at
// once, without a promise. All other commands wait in `#pending` until the replies before them are
// written.
//
// Fast-path requests (plain-commands.ts) have a queue of their own, and run beside these commands.
// Each entry of `#pending` records how many fast-path replies precede it, which merges the two
// queues. A command is blocked while an earlier fast-path request on one of its keys is open; a
// command without keys is blocked until all earlier fast-path replies are written.
//
// Large replies do not accumulate: the larger they are, the fewer commands run concurrently, and a
// streamed array is produced as fast as the client reads it.
//
// The session (protocol, CLIENT REPLY) is read when a command starts. That is correct because a
// command that changes the session starts after all commands before it and before all after it.

import type { ByteSpan } from '../../../base/bytes.ts';
import { messageOf } from '../../../base/errors.ts';
import type { Clock, Log } from '../../../host/host.ts';
import type { Store } from '../../../node/store.ts';
import { isUnserved, replyOf, replyOfRefusal, replyOfThrown } from '../protocol/error-replies.ts';
import type { SharedBudget } from '../protocol/limits.ts';
import { missingHint } from '../protocol/missing-commands.ts';
import {
  bytesOf,
  error,
  errorWithBytes,
  isError,
  isPushes,
  type Reply,
  type StreamedArray,
} from '../protocol/reply.ts';
import type { RespWriter } from '../protocol/resp-writer.ts';
import type { Call, Command } from '../session/command.ts';
import { isBarrier, keysOf } from '../session/command-keys.ts';
import { checkCommandSize } from '../session/command-size.ts';
import { callsOf } from '../session/counters.ts';
import { forgetTransaction, noteRefusal } from '../session/open-transaction.ts';
import { countError } from '../session/recorded-call.ts';
import type { RespServerInfo } from '../session/server-state.ts';
import type { Session } from '../session/session.ts';
import { SLICE_MS } from '../session/time-slices.ts';
import { type Claim, CommandOrder, type Effect, type ScheduledCommand } from './command-order.ts';

/** Finds and runs commands: see command-table.ts and run-command.ts. */
export interface CommandSet {
  find(args: readonly Buffer[]): Found;
  run(command: Command, call: Call): Reply | Promise<Reply>;
}

/**
 * A command that has waited longer, for one that then was not served, is refused: otherwise each of
 * a hundred commands on a key that cannot be reached would use up a deadline of its own. Behind
 * commands that are served it waits however long they take, so a slow pipeline has no gaps.
 */
const QUEUED_MS_MAX = 5_000;
/** A node that has its data waits no longer for the others. */
const START_MS_MAX = 8_000;
const READY_POLL_MS = 20;

/** Where replies go, in the order of the commands. */
export type ReplySink = Pick<RespWriter, 'protocol' | 'write' | 'arrayOf'>;

/** The replies to the fast-path requests of the connection, numbered in order of arrival. */
export interface FastPathReplies {
  /** Number of replies that are not written yet. */
  readonly count: number;
  /** The number that the next request will get. */
  readonly nextNumber: number;
  /** The number of the first reply that is not final; `nextNumber` if all are final. */
  firstOpenNumber(): number;
  /** Whether a command with this effect on `key` must wait for an open request. */
  conflictsWith(key: Buffer, effect: Effect): boolean;
  /** Writes the leading final replies with numbers below `end`. Returns whether none is left. */
  releaseBefore(end: number): boolean;
}

const NO_FAST_PATH: FastPathReplies = {
  count: 0,
  nextNumber: 0,
  firstOpenNumber: () => 0,
  conflictsWith: () => false,
  releaseBefore: () => true,
};

export interface PipelineParts {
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
  /** A number that clients cannot guess; see command-keys.ts. */
  readonly hashSeed: number;
  /** Commands that were found before, by the Buffer of their name; see CommandNameCache. */
  readonly foundByName: WeakMap<Buffer, Found>;
  isReady(): boolean;
  /**
   * Called when a command has ended asynchronously: there may be output, and room for more
   * commands.
   */
  onProgress(): void;
  /** Sends what is written; a promise if more should wait until clients have read that. */
  roomToWrite(): Promise<void> | undefined;
  /** Ends the connection. */
  abort(): void;
}

interface Pending {
  /** Undefined if the command was refused with `reply`. */
  readonly command: Command | undefined;
  args: readonly Buffer[];
  reply: Reply;
  /** The fast-path replies with lower numbers precede this reply. */
  fastPathEnd: number;
  /** Bytes of the shared budget that are released if the command never starts. */
  reservedBytes: number;
  /** Monotonic time since when the command has waited for its start; 0 if it did not have to. */
  queuedSinceMs: number;
  /** Writes a streamed reply when its turn has come. */
  streamReply: (() => Promise<void>) | undefined;
  /** Number of consecutive commands with this reply; more than 1 only for refused ones. */
  count: number;
  isDone: boolean;
  isSilent: boolean;
  protocol: 2 | 3;
  /** Undefined unless it is no command but waits for the replies before it. */
  run: (() => void) | undefined;
}

/**
 * A command with more arguments waits for all commands before it; checking each of its keys would
 * cost too much.
 */
const MANY_ARGUMENTS = 4_096;
/** A command with more keys waits for all earlier fast-path requests, for the same reason. */
const COMPARED_KEYS_MAX = 8;
const ENDS_TRANSACTION = ['exec', 'discard', 'reset'];
const FREE: Claim = { kind: 'free' };
const BARRIER: Claim = { kind: 'barrier' };
/** Answered entries at the front of the queue are removed in groups of this size. */
const ANSWERED_MAX = 256;
/** The memory of a message that waits for the end of a streamed reply, beside its bytes. */
const HELD_MESSAGE_BYTES = 200;
/**
 * A client is disconnected when so many invalidations wait behind a command that does not end. The
 * largest DEL causes fewer.
 */
const WAITING_MAX = 1_100_000;
const NO_ARGS: readonly Buffer[] = [];
const TOO_LATE = replyOf(
  'OVERLOADED',
  `it waited for more than ${QUEUED_MS_MAX} ms behind commands that failed; nothing was done`,
);
const INTERNAL_ERROR = error('ERR internal error');
const SILENCE: Reply = { kind: 'silence' };
/** Number of commands that may run concurrently while the size of their replies is unknown. */
const FIRST_WINDOW = 4;

export class Pipeline {
  readonly #parts: PipelineParts;
  readonly #order: CommandOrder<Pending>;
  readonly #fastPath: FastPathReplies;
  /** The commands that wait for fast-path requests, in order of arrival. */
  #blocked: ScheduledCommand<Pending>[] = [];
  /** In order of arrival; entries before `#first` are answered. */
  #pending: Pending[] = [];
  #first = 0;
  #unfinished = 0;
  #isClosed = false;
  #isWriting = false;
  /** Part of a reply is written. */
  #isStreaming = false;
  /** Messages that came while a reply was streamed, and their size. */
  #held: Reply[] = [];
  #heldBytes = 0;
  /** Whether the commands that arrive now follow a MULTI. */
  #isQueueing = false;
  #window = FIRST_WINDOW;
  /** Size of the latest command if it was large, and of the latest reply that was waited for. */
  #commandBytes = 0;
  #replyBytes = 0;
  /** The largest value that a command has read since the window was last adjusted. */
  readonly #usage = { valueBytes: 0 };
  /** A command begins that is not among `#pending` yet; and what waits for the reply to it. */
  #isBeginning = false;
  readonly #afterBeginning: (() => void)[] = [];
  /** Set while commands wait for the node to be ready. They go on in their order. */
  #starting: Promise<void> | undefined;
  /** Commands that may start, in order, but wait for the end of the turn; see #startAll(). */
  #deferred: ScheduledCommand<Pending>[] | undefined;

  constructor(parts: PipelineParts) {
    this.#parts = parts;
    this.#order = new CommandOrder(parts.hashSeed);
    this.#fastPath = parts.fastPath ?? NO_FAST_PATH;
  }

  /** Number of commands that are not answered yet. */
  get inFlight(): number {
    return this.#pending.length - this.#first;
  }

  /**
   * Number of commands that are still being executed or wait for their start; the others only wait
   * for earlier replies.
   */
  get unfinished(): number {
    return this.#unfinished;
  }

  /** The memory of the unanswered commands, if they resemble the latest command and reply. */
  get expectedBytes(): number {
    return this.inFlight * (this.#commandBytes + this.#replyBytes);
  }

  /** How many commands may be unfinished so that their replies stay below outputBytesMax. */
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

  /** Admission class of the command; undefined if it bypasses admission control. */
  admissionClassOf(args: readonly Buffer[]): 'read' | 'write' | undefined {
    const found = this.#find(args);
    return found.kind === 'command' ? admissionClassOf(found.command) : undefined;
  }

  /**
   * Starts or queues a command. `args` must not change until the reply is written. If `isOverdue`,
   * the command is refused wherever the node is overloaded. `reservedBytes` are released to the
   * shared budget when the command ends.
   */
  execute(args: readonly Buffer[], isOverdue: boolean, reservedBytes: number): void {
    const { session, server } = this.#parts;
    server.counters.commands++;
    session.commandCount++;
    this.#commandBytes = reservedBytes;
    const found = this.#find(args);
    const command = found.kind === 'command' ? found.command : undefined;
    if (command !== undefined) session.lastCommand = command.name;
    const refused =
      refusal(found, args, this.#parts.isReady() || mayWait(command)) ??
      (isOverdue ? this.#refusalOf(command) : undefined);
    if (refused === undefined) {
      this.#enter(command, args, null, reservedBytes);
      return;
    }
    if (command !== undefined) callsOf(server.counters, command).rejected += 1;
    if (reservedBytes > 0) this.#parts.commandMemory.take(-reservedBytes);
    this.#refuse(refused);
  }

  /**
   * Writes something that the client has not asked for, such as a message of a channel, between two
   * replies. Answers the bytes that have to wait.
   */
  push(message: Reply): number {
    if (this.#isStreaming) {
      this.#held.push(message);
      this.#heldBytes += bytesOf(message) + HELD_MESSAGE_BYTES;
      return this.#heldBytes;
    }
    // One of them may say that the message will come.
    this.#writeDone();
    const { session, writer } = this.#parts;
    writer.protocol = session.protocol;
    writer.write(message);
    return 0;
  }

  /** Calls `run` between two replies, after those to all commands that have come so far. */
  afterReplies(run: () => void): void {
    if (this.#isBeginning) this.#afterBeginning.push(run);
    else if (this.#isAllAnswered) run();
    else if (this.inFlight >= WAITING_MAX) this.#parts.abort();
    else this.#append({ ...pendingOf(undefined, NO_ARGS, SILENCE), isDone: true, run });
  }

  /** Answers an error for input that is not a command, after all earlier replies. */
  refuse(text: string): void {
    this.#refuse(error(text));
  }

  /** Called when the connection is closed: commands that have not started never will. */
  close(): void {
    this.#isClosed = true;
    this.#parts.session.isOver = true;
    forgetTransaction(this.#parts.session);
    for (const { reservedBytes } of this.#pending) this.#parts.commandMemory.take(-reservedBytes);
    this.#pending = [];
    this.#blocked = [];
    this.#first = 0;
    this.#unfinished = 0;
  }

  /**
   * The error for an overdue command if the node is overloaded. It is refused before it gets its
   * place in the order of commands.
   */
  #refusalOf(command: Command | undefined): Reply | undefined {
    const kind = command && admissionClassOf(command);
    const why = kind && this.#parts.store.gate.refusal(kind);
    return why && replyOfRefusal(why);
  }

  /**
   * Queues a refusal. It bypasses the order of commands unless a barrier or a free command is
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

  get #isAllAnswered(): boolean {
    return this.inFlight === 0 && this.#fastPath.count === 0;
  }

  /** For a command that is done. */
  #writeOrAppend(pending: Pending): void {
    if (this.#isAllAnswered) this.#write(pending);
    else this.#append(pending);
  }

  #append(pending: Pending): void {
    pending.fastPathEnd = this.#fastPath.nextNumber;
    this.#pending.push(pending);
  }

  #enter(
    command: Command | undefined,
    args: readonly Buffer[],
    reply: Reply,
    reservedBytes: number,
  ): void {
    const pending = pendingOf(command, args, reply);
    pending.reservedBytes = reservedBytes;
    if (command !== undefined) this.#noteTransaction(command);
    if (this.#order.isIdle && this.#fastPath.count === 0) {
      this.#isBeginning = true;
      const promise = this.#start(pending);
      this.#isBeginning = false;
      if (promise === undefined) this.#writeOrAppend(pending);
      else {
        this.#push(pending);
        const scheduled = this.#order.arrive(pending, this.#claimOf(command, args));
        this.#await(promise, scheduled);
      }
      if (this.#afterBeginning.length > 0) {
        for (const run of this.#afterBeginning.splice(0)) this.afterReplies(run);
      }
      return;
    }
    this.#push(pending);
    const claim = this.#claimOf(command, args);
    const isBlocked = this.#mustWaitForFastPath(command, claim);
    const scheduled = this.#order.arrive(pending, claim, isBlocked);
    if (isBlocked) this.#blocked.push(scheduled);
    if (scheduled.mayStart) this.#startAll([scheduled], null);
    else pending.queuedSinceMs = this.#parts.clock.monotonicMs();
  }

  #mustWaitForFastPath(command: Command | undefined, claim: Claim): boolean {
    const fastPath = this.#fastPath;
    // A command that is held already waits for all fast-path replies.
    if (fastPath.count === 0 || this.#order.isHolding) return false;
    if (claim.kind !== 'keyed' || claim.keys.length > COMPARED_KEYS_MAX) return true;
    // A script, which counts its keys, may use more keys than it names.
    if (command?.keys.countAt !== undefined) return true;
    return claim.keys.some((key) => fastPath.conflictsWith(key, claim.effect));
  }

  #noteTransaction(command: Command): void {
    const { account } = this.#parts.session;
    if (ENDS_TRANSACTION.includes(command.name)) this.#isQueueing = false;
    else if (command.name === 'multi') {
      // Who may not begin one has the commands after it carried out at once.
      this.#isQueueing = account.rights.allows('multi');
    }
  }

  #push(pending: Pending): void {
    this.#append(pending);
    this.#unfinished += 1;
  }

  /** Finds a command, and remembers it if its name alone identifies it. */
  #find(args: readonly Buffer[]): Found {
    const known = this.#parts.foundByName.get(args[0] as Buffer);
    if (known !== undefined) return known;
    const found = this.#parts.commands.find(args);
    if (found.kind === 'command' && found.command.subcommands === undefined) {
      if (!found.command.name.includes('|')) this.#parts.foundByName.set(args[0] as Buffer, found);
    }
    return found;
  }

  /** Runs a command; undefined if it was answered synchronously. */
  #start(pending: Pending): Promise<Reply> | undefined {
    const { session } = this.#parts;
    const modeBefore = session.replyMode;
    if (modeBefore === 'skip-next') session.replyMode = 'skipping';
    const answer = this.#answer(pending);
    if (pending.reservedBytes > 0) this.#releaseMemory(pending, answer);
    // CLIENT REPLY ON is answered even though replies were off before it.
    pending.isSilent = modeBefore !== 'on' && session.replyMode !== 'on';
    if (session.replyMode === 'skipping') session.replyMode = 'on';
    pending.protocol = session.protocol;
    if (answer instanceof Promise) return answer;
    pending.reply = answer;
    pending.isDone = true;
    return undefined;
  }

  /** Releases the memory of a large command when it ends, even if its client has disconnected. */
  #releaseMemory(pending: Pending, answer: Reply | Promise<Reply>): void {
    const { commandMemory } = this.#parts;
    const { reservedBytes } = pending;
    pending.reservedBytes = 0;
    const release = () => void commandMemory.take(-reservedBytes);
    if (answer instanceof Promise) answer.then(release, release);
    else release();
  }

  #answer({ command, args, reply }: Pending): Reply | Promise<Reply> {
    const { session, store, server, commands } = this.#parts;
    // The command was parsed while a QUIT before it was waiting.
    if (session.isQuitting && command !== undefined) return SILENCE;
    if (command === undefined || reply === TOO_LATE) {
      if (command !== undefined) callsOf(server.counters, command).rejected += 1;
      noteRefusal(session, reply);
      return reply;
    }
    const isQueued = this.#starting !== undefined && session.transaction !== undefined;
    if (isQueued || (mayWait(command) && !this.#parts.isReady())) {
      return this.#whenReady(command, args);
    }
    try {
      return commands.run(command, { args, session, store, server, usage: this.#usage });
    } catch (thrown) {
      return this.#replyOfThrown(thrown, command);
    }
  }

  /**
   * A client whose connection was open before it heard that the node starts would report an error,
   * although the node needs only a moment.
   */
  async #whenReady(command: Command, args: readonly Buffer[]): Promise<Reply> {
    const { commands, isReady, server, session, store } = this.#parts;
    this.#starting ??= this.#untilReady().finally(() => {
      this.#starting = undefined;
    });
    await this.#starting;
    if (isReady() && !session.isOver)
      return commands.run(command, { args, session, store, server });
    callsOf(server.counters, command).rejected += 1;
    noteRefusal(session);
    return LOADING;
  }

  async #untilReady(): Promise<void> {
    const { clock, isReady, session } = this.#parts;
    const endMs = clock.monotonicMs() + START_MS_MAX;
    while (!isReady() && !session.isOver && clock.monotonicMs() <= endMs) {
      await new Promise<void>((resolve) => clock.after(READY_POLL_MS, resolve));
    }
  }

  #await(promise: Promise<Reply>, scheduled: ScheduledCommand<Pending>): void {
    promise.then(
      (reply) => this.#settle(scheduled, reply),
      (thrown) => this.#settle(scheduled, this.#replyOfThrown(thrown, scheduled.item.command)),
    );
  }

  #settle(scheduled: ScheduledCommand<Pending>, reply: Reply): void {
    if (this.#isClosed) return;
    if (isStreamed(reply)) {
      scheduled.item.streamReply = () => this.#streamReply(scheduled, reply);
      this.#writeDone();
      return;
    }
    const { inFlightMax, outputBytesMax } = this.#parts.server.limits;
    // STRLEN has a short reply, but it needs the whole value in memory.
    const bytes = Math.max(bytesOf(reply), this.#usage.valueBytes);
    this.#usage.valueBytes = 0;
    this.#replyBytes = bytes;
    const fitting = Math.ceil(outputBytesMax / (bytes + 1));
    this.#window = Math.min(fitting, 2 * this.#window, inFlightMax);
    this.#finish(scheduled, reply);
  }

  #finish(scheduled: ScheduledCommand<Pending>, reply: Reply): void {
    const { item } = scheduled;
    const { session } = this.#parts;
    // It is answered in the protocol that it asks for, which it gets with its login.
    if (item.command?.name === 'hello') item.protocol = session.protocol;
    item.reply = reply;
    item.isDone = true;
    item.args = NO_ARGS;
    this.#unfinished -= 1;
    this.#startAll(this.#order.finish(scheduled), reply);
    this.#writeDone();
    this.#parts.onProgress();
  }

  /**
   * Only one part of the reply is in memory at a time, and no part is read for a client that has
   * disconnected.
   */
  async #streamReply(
    scheduled: ScheduledCommand<Pending>,
    { count, next }: StreamedArray,
  ): Promise<void> {
    const { writer, roomToWrite } = this.#parts;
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
    this.#heldBytes = 0;
    for (const message of this.#held.splice(0)) this.push(message);
    if (!this.#isClosed) this.#finish(scheduled, SILENCE);
  }

  /**
   * Starts these commands and those that may start when they end. It is a loop because a thousand
   * may end at once. `before` is the reply to the command that they have waited for. After a time
   * slice the rest are deferred, and so are all commands that become ready until they have started.
   */
  #startAll(ready: readonly ScheduledCommand<Pending>[], before: Reply): void {
    if (ready.length === 0) return;
    if (this.#deferred !== undefined) {
      this.#deferred.push(...ready);
      return;
    }
    const { clock } = this.#parts;
    const isAfterFailure = isUnserved(before);
    const queue = [...ready];
    let sinceMs = 0;
    for (let i = 0; i < queue.length; i++) {
      // A single command does not pay for reading the clock.
      if (i === 1) sinceMs = clock.monotonicMs();
      else if (i > 1 && clock.monotonicMs() - sinceMs >= SLICE_MS) {
        this.#defer(queue.slice(i), before);
        return;
      }
      const scheduled = queue[i] as ScheduledCommand<Pending>;
      if (isAfterFailure && this.#isTooLate(scheduled.item)) scheduled.item.reply = TOO_LATE;
      const promise = this.#start(scheduled.item);
      if (promise === undefined) {
        this.#unfinished -= 1;
        queue.push(...this.#order.finish(scheduled));
      } else {
        this.#await(promise, scheduled);
      }
    }
  }

  #defer(deferred: ScheduledCommand<Pending>[], before: Reply): void {
    this.#deferred = deferred;
    this.#parts.clock.atTurnEnd(() => {
      this.#deferred = undefined;
      if (this.#isClosed) return;
      this.#startAll(deferred, before);
      this.#writeDone();
      this.#parts.onProgress();
    });
  }

  /** Commands without keys never are: without SELECT or MULTI the next ones mean something else. */
  #isTooLate({ command, queuedSinceMs }: Pending): boolean {
    if (command === undefined || admissionClassOf(command) === undefined) return false;
    return this.#parts.clock.monotonicMs() - queuedSinceMs > QUEUED_MS_MAX;
  }

  #writeDone(): void {
    // What is written may have something to say by itself.
    if (this.#isWriting) return;
    this.#isWriting = true;
    while (this.#first < this.#pending.length) {
      const pending = this.#pending[this.#first] as Pending;
      if (!this.#fastPath.releaseBefore(pending.fastPathEnd)) break;
      // One that nobody wants is over at once.
      if (!pending.isDone) this.#beginStreaming(pending);
      if (!pending.isDone) break;
      this.#first++;
      this.#write(pending);
      pending.reply = null;
    }
    if (this.inFlight === 0) this.#fastPath.releaseBefore(this.#fastPath.nextNumber);
    this.#isWriting = false;
    this.#forgetAnswered();
  }

  #beginStreaming(pending: Pending): void {
    const { streamReply } = pending;
    pending.streamReply = undefined;
    streamReply?.().catch((thrown) => {
      // Part of the reply is already sent, so the connection must be closed.
      this.#replyOfThrown(thrown, pending.command);
      this.#parts.abort();
    });
  }

  #forgetAnswered(): void {
    if (this.#first === this.#pending.length) this.#pending.length = 0;
    else if (this.#first >= ANSWERED_MAX) this.#pending.splice(0, this.#first);
    else return;
    this.#first = 0;
  }

  #write({ reply, count, isSilent, protocol, run }: Pending): void {
    const { writer, server } = this.#parts;
    if (run !== undefined) {
      run();
      return;
    }
    if (isError(reply)) countError(server.counters, reply.text, count);
    // As in Redis, CLIENT REPLY hides no messages, nor that somebody listens or has stopped.
    if (isSilent && !isPushes(reply)) return;
    writer.protocol = protocol;
    for (let i = 0; i < count; i++) writer.write(reply);
  }

  /** Commands after MULTI are only queued, in the order in which they arrived. */
  #claimOf(command: Command | undefined, args: readonly Buffer[]): Claim {
    if (command === undefined || (this.#isQueueing && command.name !== 'multi')) return FREE;
    if (isBarrier(command)) return BARRIER;
    // A sharded channel has the place of a key, and messages need not wait for each other.
    if (command.keys.first === 0 || command.docs.group === 'pubsub') return FREE;
    if (args.length > MANY_ARGUMENTS) return BARRIER;
    const keys = keysOf(command, args);
    // A script may use keys that it does not name.
    if (keys.length === 0) return BARRIER;
    const effect = command.flags.includes('readonly') ? 'read' : 'write';
    return { kind: 'keyed', effect, keys };
  }

  #replyOfThrown(thrown: unknown, command: Command | undefined): Reply {
    return replyOfFailure(thrown, command, this.#parts.log);
  }
}

/** The reply for a command that has thrown. A bug is logged. */
export function replyOfFailure(
  thrown: unknown,
  command: Pick<Command, 'name'> | undefined,
  log: Log,
): Reply {
  const reply = replyOfThrown(thrown);
  if (reply !== undefined) return reply;
  const stack = thrown instanceof Error ? thrown.stack : undefined;
  log.error('command-failed', { command: command?.name, reason: messageOf(thrown), stack });
  return INTERNAL_ERROR;
}

/** Whether a command waits while the node starts: other nodes can answer those without keys. */
function mayWait(command: Command | undefined): boolean {
  return command !== undefined && command.keys.first > 0;
}

function admissionClassOf({ keys, flags }: Command): 'read' | 'write' | undefined {
  if (keys.first === 0 || flags.includes('pubsub')) return undefined;
  return flags.includes('readonly') ? 'read' : 'write';
}

function pendingOf(command: Command | undefined, args: readonly Buffer[], reply: Reply): Pending {
  return {
    command,
    args,
    reply,
    fastPathEnd: 0,
    reservedBytes: 0,
    queuedSinceMs: 0,
    streamReply: undefined,
    count: 1,
    isDone: false,
    isSilent: false,
    protocol: 2,
    run: undefined,
  };
}

/**
 * Whether `next` can be counted in the entry of `before` because both are refused in the same way.
 */
function canJoin(before: Pending, next: Pending): boolean {
  const { reply, isSilent, protocol } = next;
  if (!before.isDone || before.reply !== reply) return false;
  return before.isSilent === isSilent && before.protocol === protocol;
}

export function isStreamed(reply: Reply): reply is StreamedArray {
  return (
    typeof reply === 'object' &&
    reply !== null &&
    'kind' in reply &&
    reply.kind === 'streamed-array'
  );
}

/** The result of a look-up; command-table.ts has the implementation. */
export type Found =
  | { readonly kind: 'command'; readonly command: Command }
  | { readonly kind: 'unknown-command' }
  | { readonly kind: 'unknown-subcommand'; readonly parent: Command };
const LOADING = error('LOADING Kvorum is starting');
/** Redis repeats at most this much of an unknown name, and of all arguments together. */
const ECHOED_BYTES_MAX = 128;

/**
 * The error for a command that cannot be started; undefined if it can. Clients and their test
 * suites match these texts, so they are exactly those of Redis 7.0.
 */
export function refusal(
  found: Found,
  args: readonly Buffer[],
  isReady: boolean,
): Reply | undefined {
  if (found.kind === 'unknown-command') return unknownCommand(args);
  if (found.kind === 'unknown-subcommand') {
    const sub = echo(args[1] as Buffer, ECHOED_BYTES_MAX);
    return errorWithBytes(
      `ERR unknown subcommand '${sub}'. Try ${found.parent.name.toUpperCase()} HELP.`,
    );
  }
  const { name, arity, run } = found.command;
  const isWrongCount = arity < 0 ? args.length < -arity : args.length !== arity;
  if (isWrongCount || run === undefined) {
    return error(`ERR wrong number of arguments for '${name}' command`);
  }
  // As in Redis, only commands with the flag `loading` run while the node starts. CLUSTER does not
  // have it: this node would show a cluster of itself alone, so clients must ask another node.
  if (!isReady && !found.command.flags.includes('loading')) return LOADING;
  return checkCommandSize(found.command, args);
}

function unknownCommand(args: readonly Buffer[]): Reply {
  const name = echo(args[0] as Buffer, ECHOED_BYTES_MAX);
  let rest = '';
  for (let i = 1; i < args.length && rest.length < ECHOED_BYTES_MAX; i++) {
    rest += `'${echo(args[i] as Buffer, ECHOED_BYTES_MAX - rest.length)}' `;
  }
  return errorWithBytes(
    `ERR unknown command '${name}', with args beginning with: ${rest}${missingHint(name)}`,
  );
}

function echo(word: Buffer, bytesMax: number): string {
  return word.toString('latin1', 0, bytesMax);
}
