// Runs the commands of one connection. They start in the order that command-order.ts allows, and
// run concurrently. ordered-replies.ts writes their replies.
//
// Fast-path requests (plain-commands.ts) run concurrently with these commands. A keyed command
// waits while an earlier fast-path request on one of its keys is in flight; any other command waits
// until all earlier fast-path replies are written, unless it is deferred (deferred-commands.ts).
//
// Large replies do not accumulate: the larger they are, the fewer commands run concurrently, and a
// streamed array is produced as fast as the client reads it.
//
// The session state (protocol, CLIENT REPLY) is read when a command starts. That is correct because
// a command that changes the session starts after all earlier commands and before all later ones.

import type { ByteSpan } from '../../../base/bytes.ts';
import { type Clock, type Log, sleep } from '../../../base/host/host.ts';
import { SLICE_MS } from '../../../base/host/time-slices.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { SharedBudget } from '../../../base/shared-budget.ts';
import type { Store } from '../../../cluster/node/store.ts';
import { type Keyspace, keyspaceAt, spansDataCenters } from '../../../dynamo/protocol/keyspace.ts';
import type { Found } from '../../../redis/commands/command-index.ts';
import { isMessage, keysOf, usesKeys } from '../../../redis/commands/command-keys.ts';
import {
  isUnserved,
  replyOf,
  replyOfFailure,
  replyOfRefusal,
} from '../../../redis/commands/replies/error-replies.ts';
import { bytesOf, error, isStreamed, type Reply } from '../../../redis/commands/replies/reply.ts';
import { resolveTrait } from '../../../redis/commands/traits.ts';
import { callsOf } from '../../../redis/diagnostics/counters.ts';
import {
  type Claim,
  ClientCommand,
  NO_WORDS,
  SILENCE,
} from '../../../redis/routing/client-command.ts';
import type { ReceivedCommand } from '../../../redis/routing/client-keys.ts';
import { findReadId } from '../../../redis/routing/collection-reads.ts';
import {
  claimOnKeys,
  findKeylessClaim,
  isTooLargeToSequence,
} from '../../../redis/routing/command-ordering.ts';
import { isInstantRead } from '../../../redis/routing/instant-reads.ts';
import { readsElements } from '../../../redis/routing/local-reads.ts';
import { pauseOf } from '../../../redis/routing/paused-writes.ts';
import { recordReply } from '../../../redis/routing/recorded-call.ts';
import { routeCommand } from '../../../redis/routing/route-command.ts';
import {
  type ClientCall,
  SENT,
  type ServerCommand,
} from '../../../redis/server-state/client-call.ts';
import { forgetTransaction, recordRejection } from '../../../redis/sessions/open-transaction.ts';
import { stopBlocking } from '../../../redis/sessions/session.ts';
import { CommandOrder, isKeyed } from './command-order.ts';
import { DeferredCommands } from './deferred-commands.ts';
import { type FastPathReplies, NO_FAST_PATH } from './fast-path-replies.ts';
import { OrderedReplies, type ReplyDependencies } from './ordered-replies.ts';
import type { Redirects } from './redirects.ts';
import {
  admissionClassOf,
  findRejection,
  findStandaloneRejection,
  LOADING,
  mayWait,
} from './refusal.ts';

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

export interface PipelineDependencies extends ReplyDependencies {
  readonly fastPath?: FastPathReplies;
  /** Absent for an HTTP session, which cannot be redirected. */
  readonly redirects?: Redirects;
  readonly store: Store;
  readonly commands: CommandSet;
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
  /** Closes the connection. */
  abort(): void;
}

/**
 * A command with more keys than this waits for all earlier fast-path requests instead of comparing
 * keys.
 */
const COMPARED_KEYS_MAX = 8;
/**
 * A client is disconnected when this many invalidations wait behind a command that does not finish.
 * The largest possible DEL causes fewer.
 */
const WAITING_MAX = 1_100_000;
const TOO_LATE = replyOf(
  'OVERLOADED',
  `the command waited for more than ${QUEUED_MS_MAX} ms behind commands that failed; nothing ` +
    'was done',
);
/** Number of commands that may run concurrently while the size of their replies is unknown. */
const INITIAL_WINDOW = 4;
/** The factor by which each reply widens that window, and the factor if the leader may be far. */
const WINDOW_GROWTH = { near: 2, far: 8 };
/**
 * A commit across replica groups costs about as much as this many commits within a group. So does
 * a commit across data centers, at least.
 */
const COORDINATED_DEPTH = 16;

export class Pipeline {
  readonly #dependencies: PipelineDependencies;
  readonly #order: CommandOrder;
  readonly #replies: OrderedReplies;
  readonly #fastPath: FastPathReplies;
  readonly #deferred: DeferredCommands;
  /** The commands that wait for fast-path requests, in order of arrival. */
  #behindFastPath: ClientCommand[] = [];
  #unfinished = 0;
  #isClosed = false;
  /** Whether the commands that arrive now follow a MULTI. */
  #isQueueing = false;
  /** Whether the transaction has a command that may change the session, such as HELLO. */
  #mayChangeSession = false;
  /** The last unfinished command that may select another keyspace. */
  #selecting: ClientCommand | undefined;
  #window = INITIAL_WINDOW;
  /** Whether the reply to the latest command is sure to be short. */
  #hasShortReply = false;
  /** Sizes of the latest command (if it was large) and of the latest asynchronous reply. */
  #commandBytes = 0;
  #replyBytes = 0;
  /** The largest value that a command has read since the window was last adjusted. */
  readonly #usage = { valueBytes: 0 };
  /** Set while commands wait for the node to be ready. They resume in their original order. */
  #starting: Promise<void> | undefined;
  /** The commands that the order allows to start, while the connection pauses; see #startAll(). */
  #paused: ClientCommand[] | undefined;
  /** The commands that still run after close(). SWAPDB must wait for them too. */
  #abandoned: Set<ClientCommand> | undefined;

  constructor(dependencies: PipelineDependencies) {
    this.#dependencies = dependencies;
    this.#order = new CommandOrder(dependencies.hashSeed);
    this.#fastPath = dependencies.fastPath ?? NO_FAST_PATH;
    this.#replies = new OrderedReplies(dependencies, this.#fastPath);
    this.#deferred = new DeferredCommands({
      clock: dependencies.clock,
      fastPath: this.#fastPath,
      run: (command) => this.#runDeferred(command),
      onProgress: () => this.#startHeld(),
    });
    dependencies.server.databases.add(dependencies.session, {
      isBusy: () => this.#usesClosedDatabase(),
      list: () => this.#abandoned ?? this.#replies.list(),
    });
  }

  /** Number of commands whose replies are not written yet. */
  get inFlight(): number {
    return this.#replies.length;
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
    return this.#replies.first?.spec?.traits.transactionStep === 'commit';
  }

  /** Estimated memory of the in-flight commands, if they resemble the latest command and reply. */
  get expectedBytes(): number {
    return this.inFlight * (this.#commandBytes + this.#replyBytes);
  }

  /** Maximum number of unfinished commands that keeps their replies below outputBytesMax. */
  get window(): number {
    const isOpen = this.#hasShortReply && this.#mayHaveFarLeader;
    const window = isOpen ? Number.POSITIVE_INFINITY : this.#window;
    // The claim of the next command depends on its keyspace.
    return this.#selecting === undefined ? window : 1;
  }

  /** The factor by which the unfinished commands may exceed inFlightMax. */
  get depth(): number {
    const isSlow = this.#order.isCoordinated || this.#mayHaveFarLeader;
    return isSlow && this.#dependencies.store.gate.hasSparePermits ? COORDINATED_DEPTH : 1;
  }

  /** Whether all unfinished commands go to a leader, which may need a long round trip for them. */
  get #mayHaveFarLeader(): boolean {
    return this.#unfinished > 0 && this.#order.isOnlyForLeader && this.#spansDataCenters;
  }

  get #spansDataCenters(): boolean {
    const keyspace = this.#keyspace;
    return keyspace !== undefined && spansDataCenters(keyspace);
  }

  /** Whether a fast-path request for `key` may start before the unfinished commands end. */
  allowsFastPath(key: ByteSpan, command: ServerCommand): boolean {
    if (!this.#keepsOrderOnFastPath(command)) return false;
    if (this.#order.isIdle) return true;
    return this.#paused === undefined && this.#order.isKeyFree(key.view());
  }

  /** The fast path orders requests on different keys only within a linearizable replica group. */
  #keepsOrderOnFastPath({ traits }: ServerCommand): boolean {
    const keyspace = this.#keyspace;
    if (keyspace === undefined || keyspace.order === 'key') return true;
    if (!keyspace.isLinearizable) return traits.fastPath !== 'delete';
    const { partitioning } = this.#dependencies.store;
    // A command such as KV.GET could not keep its order by going to the leader either.
    return traits.path === 'node' || !partitioning.commitsAcrossGroups(keyspace.number);
  }

  get #keyspace(): Keyspace | undefined {
    const { session, store } = this.#dependencies;
    return keyspaceAt(store.keyspaces, session.keyspace);
  }

  /** Writes the fast-path replies that are due, and starts the commands that waited for them. */
  advance(): void {
    this.#deferred.runDue();
    this.#replies.writeFinished();
    while (this.#behindFastPath.length > 0) {
      const waiting = this.#behindFastPath;
      const { count, nextNumber } = this.#fastPath;
      const firstOpen = this.#fastPath.firstOpenNumber();
      const firstWaiting = waiting.findIndex(({ claim, fastPathEnd }) => {
        return fastPathEnd > (isKeyed(claim) ? firstOpen : nextNumber - count);
      });
      if (firstWaiting === 0) return;
      const freed = waiting.splice(0, firstWaiting < 0 ? waiting.length : firstWaiting);
      const ready = freed.flatMap((command) => this.#order.noteFastPathEnd(command));
      this.#startAll(ready, null);
      this.#deferred.runDue();
      this.#replies.writeFinished();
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
    const { session, server, store } = this.#dependencies;
    server.counters.commands++;
    session.commandCount++;
    if (session.isKvorumClient) store.servers.kvorumClientCommands++;
    this.#commandBytes = reservedBytes;
    const found = this.#find(args);
    const spec = found.kind === 'command' ? found.command : undefined;
    if (spec !== undefined) session.lastCommand = spec.name;
    const rejection =
      findStandaloneRejection(found, args, this.#dependencies) ??
      findRejection(found, args, this.#dependencies.isReady() || mayWait(spec)) ??
      (spec && this.#dependencies.redirects?.check(spec, args)) ??
      (isOverdue ? this.#overloadReply(spec) : undefined);
    if (spec === undefined || rejection !== undefined) {
      if (spec !== undefined) callsOf(server.counters, spec).rejected += 1;
      if (reservedBytes > 0) this.#dependencies.commandMemory.take(-reservedBytes);
      this.#reject(rejection as Reply);
      return;
    }
    this.#trackTransaction(spec);
    this.#hasShortReply = spec.traits.hasShortReply;
    const command = new ClientCommand(this, spec, args);
    command.arrival = session.commandCount;
    command.reservedBytes = reservedBytes;
    command.claim = this.#classify(command, spec);
    if (command.claim === 'barrier' && spec.traits.maySelect) this.#selecting = command;
    if (isKeyed(command.claim)) command.keys = keysOf(spec, args);
    this.#enter(command);
  }

  /** Takes the reply of a command whose start has returned SENT. */
  onReply(command: ClientCommand, reply: MaybePromise<Reply>): void {
    recordReply(command.call as ClientCall, command.sinceMs, reply);
    if (reply instanceof Promise) this.#awaitReply(command, reply);
    else this.#takeReply(command, reply);
  }

  /** Lets the later commands publish their messages and events. */
  onEffects(command: ClientCommand): void {
    this.#order.releasePlace(command);
    this.#deferred.noteEffects(command);
    this.#deferred.runDue();
  }

  /** See OrderedReplies.push(). */
  push(message: Reply): number {
    return this.#replies.push(message);
  }

  /** Implements Session.expectMessage(). */
  expectMessage(): (() => void) | undefined {
    if (!this.#replies.beginMessageWait()) return undefined;
    return () => {
      if (this.#isClosed) return;
      this.#replies.endMessageWait();
      this.#dependencies.onProgress();
    };
  }

  /** See OrderedReplies.releaseMessages(). */
  releaseMessages(): void {
    this.#replies.releaseMessages();
    this.#dependencies.onProgress();
  }

  /** Calls `run` after the replies to all commands so far, or at once if the client is blocked. */
  afterReplies(run: () => void): void {
    if (this.#replies.isAllWritten || this.#dependencies.session.unblock !== undefined) run();
    else if (this.inFlight >= WAITING_MAX) this.#dependencies.abort();
    else this.#replies.appendCallback(run);
  }

  /** Sends an error for input that is not a command, after all earlier replies. */
  refuse(text: string): void {
    this.#reject(error(text));
  }

  /**
   * Closes the pipeline when its connection has closed. Commands that have not started never will.
   */
  close(): void {
    const { session } = this.#dependencies;
    this.#isClosed = true;
    session.isClosed = true;
    this.#order.close();
    this.#abandoned ??= new Set();
    for (const command of this.#replies.list()) {
      if (command.stage === 'arrived' || (command.isReserved && command.isDropped)) {
        this.#deferred.noteDropped(command);
      }
      if (command.stage === 'running') this.#abandoned.add(command);
      else {
        this.#releaseMemory(command);
        this.#order.releasePlace(command);
        this.#deferred.noteEffects(command);
      }
    }
    this.#deferred.drain();
    this.#leaveGateIfIdle();
    forgetTransaction(session);
    stopBlocking(session, 'disconnect');
    this.#replies.clear();
    this.#behindFastPath = [];
    this.#unfinished = 0;
  }

  /**
   * Returns the error for an overdue command if the node is overloaded. The command is rejected
   * before it enters the command order.
   */
  #overloadReply(command: ServerCommand | undefined): Reply | undefined {
    const { gate } = this.#dependencies.store;
    const kind = command && admissionClassOf(command);
    const why = kind && gate.refusal(kind);
    return why && replyOfRefusal(why);
  }

  /**
   * Queues a rejection. It bypasses the command order unless a barrier or a free command is
   * waiting.
   */
  #reject(reply: Reply): void {
    const command = new ClientCommand(this, undefined, NO_WORDS);
    command.reply = reply;
    if (this.#order.isHolding || this.#paused !== undefined) {
      this.#enter(command);
      return;
    }
    this.#start(command);
    command.markFinished();
    this.#replies.appendRejected(command);
  }

  #enter(command: ClientCommand): void {
    const isNextReply = this.#replies.isAllWritten;
    this.#replies.append(command);
    this.#deferred.add(command);
    this.#unfinished += 1;
    command.isBehindFastPath = this.#mustWaitForFastPath(command);
    if (command.isBehindFastPath) this.#behindFastPath.push(command);
    if (!this.#order.arrive(command)) command.sinceMs = this.#dependencies.clock.monotonicMs();
    else if (this.#paused !== undefined || this.#pauseBefore(command))
      this.#startAll([command], null);
    else if (this.#start(command)) {
      // No command waits for the command that has arrived last.
      this.#finish(command);
      if (isNextReply) this.#replies.writeFinished();
    }
  }

  /** Returns the claim of a command, and sets the properties of a sequenced command. */
  #classify(command: ClientCommand, spec: ServerCommand): Claim {
    const { args } = command;
    const { traits } = spec;
    if (this.#isQueueing && traits.transactionStep !== 'begin') return 'queued';
    const keyspace = this.#keyspace;
    if (keyspace?.isActiveActive && readsElements(spec)) return claimOnKeys(spec, args);
    const readId = findReadId(spec, args);
    if (keyspace !== undefined && readId !== undefined && this.#mayReadReplica(keyspace, readId)) {
      command.isInstantRead = true;
      command.readId = readId;
      return keyspace.order === 'key' ? 'ordered' : 'sequenced';
    }
    const order = resolveTrait(traits.order, args);
    // The commands behind a blocking command wait for as long as it blocks. A command that waits
    // for the node to be ready would not start in order.
    const mayFollow = !traits.mayBlock?.(args) && this.#dependencies.isReady();
    if (order === 'transaction') {
      const changesSession = traits.transactionStep === 'commit' && this.#mayChangeSession;
      return mayFollow && !changesSession ? 'transaction' : 'barrier';
    }
    const claim = findKeylessClaim(order, mayFollow);
    if (claim !== undefined) return claim;
    if (keyspace === undefined || keyspace.order === 'key') {
      const usesLeader =
        order === 'leader' || (order === 'plain' && this.#order.isBehindLeader(args[1] as Buffer));
      return mayFollow && usesLeader ? 'ordered' : claimOnKeys(spec, args);
    }
    if (order === 'unsequenced' || order === 'conditional') {
      const mayOverlap = order === 'unsequenced' && !keyspace.isLinearizable;
      const { isKvorumClient } = this.#dependencies.session;
      return mayOverlap || isKvorumClient ? claimOnKeys(spec, args) : 'barrier';
    }
    const isPlain = (order === 'plain' || order === 'plain-subcommand') && !keyspace.isLinearizable;
    if (isPlain && !this.#order.isSequencing) return claimOnKeys(spec, args);
    if (order === 'exclusive' || !mayFollow) return 'barrier';
    if (order === 'sequenced' && isTooLargeToSequence(args)) return 'barrier';
    command.isPlain = isPlain;
    command.isInstantRead = !keyspace.isLinearizable && isInstantRead(spec, args);
    return 'sequenced';
  }

  #mayReadReplica({ number }: Keyspace, readId: number): boolean {
    const { isReady, store } = this.#dependencies;
    return isReady() && store.replicaReads?.mayTry(number, readId) === true;
  }

  /**
   * Returns a promise if a command must wait for SWAPDB, or must keep its position and wait for
   * the end of CLIENT PAUSE. It waits before its start, because a MULTI behind it would queue it.
   */
  #pauseBefore({ args, claim, isReserved, spec }: ClientCommand): Promise<void> | undefined {
    if (spec === undefined) return undefined;
    const { server, session, store } = this.#dependencies;
    const swapEnd = server.databases.pauseOf(spec, session);
    if (swapEnd !== undefined || !server.diagnostics.hasPause) return swapEnd;
    // A command that resumed out of order could use up the CLIENT CACHING of another command.
    const keepsPosition = isReserved || claim === 'deferred' || session.tracking !== undefined;
    return keepsPosition ? pauseOf(spec, { args, server, session, store }) : undefined;
  }

  #usesClosedDatabase(): boolean {
    const { server, session } = this.#dependencies;
    if (this.#fastPath.firstOpenNumber() < this.#fastPath.nextNumber) return true;
    return (this.#abandoned ?? this.#replies.list()).values().some(({ spec, stage }) => {
      const isActive = stage === 'running' || stage === 'answered';
      return isActive && spec !== undefined && server.databases.affects(spec, session);
    });
  }

  #leaveGateIfIdle(): void {
    const { server, session } = this.#dependencies;
    if (this.#abandoned?.size === 0) server.databases.remove(session);
  }

  #mustWaitForFastPath({ claim, keys }: ClientCommand): boolean {
    const fastPath = this.#fastPath;
    if (fastPath.count === 0 || claim === 'deferred') return false;
    // A command that waits for all fast-path replies holds the later commands.
    const earlier = this.#behindFastPath.at(-1);
    if (earlier !== undefined && !isKeyed(earlier.claim)) return false;
    if (!isKeyed(claim) || keys.length > COMPARED_KEYS_MAX) return true;
    for (const key of keys) if (fastPath.conflictsWith(key, claim)) return true;
    return false;
  }

  #trackTransaction(command: ServerCommand): void {
    const { account } = this.#dependencies.session;
    const step = command.traits.transactionStep;
    if (step === 'commit' || step === 'abort') this.#isQueueing = false;
    else if (this.#isQueueing) {
      this.#mayChangeSession ||= !usesKeys(command) && !isMessage(command);
    } else if (step === 'begin') {
      this.#mayChangeSession = false;
      // If the user may not run MULTI, the following commands execute immediately.
      this.#isQueueing = account.rights.allows(command.name);
    }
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

  /** Runs a command, and returns whether it has been answered at once. */
  #start(command: ClientCommand): boolean {
    const { session } = this.#dependencies;
    const modeBefore = session.replyMode;
    if (modeBefore === 'skip-next') session.replyMode = 'skipping';
    this.#replies.noteStarted(command);
    command.markRunning();
    const reply = this.#run(command);
    // CLIENT REPLY ON gets a reply even though replies were off before it.
    command.isSilent = modeBefore !== 'on' && session.replyMode !== 'on';
    if (session.replyMode === 'skipping') session.replyMode = 'on';
    command.protocol = session.protocol;
    if (reply instanceof Promise) this.#awaitReply(command, reply);
    else if (reply !== SENT) this.#answer(command, reply);
    return command.stage === 'answered';
  }

  #run(record: ClientCommand): MaybePromise<Reply> {
    const { spec: command, args } = record;
    const { session, store, server, commands } = this.#dependencies;
    // The command was parsed while a QUIT before it was waiting.
    if (session.isQuitting && command !== undefined) return SILENCE;
    const { reply } = record;
    if (command === undefined || reply === TOO_LATE) {
      if (command !== undefined) callsOf(server.counters, command).rejected += 1;
      recordRejection(session, reply);
      return reply;
    }
    const isQueued = this.#starting !== undefined && session.transaction !== undefined;
    if (isQueued || (mayWait(command) && !this.#dependencies.isReady())) {
      return this.#whenReady(command, record);
    }
    try {
      return commands.run({ command, args, session, store, server, record, usage: this.#usage });
    } catch (thrown) {
      return this.#replyOfThrown(thrown, record);
    }
  }

  #runDeferred(command: ClientCommand): MaybePromise<Reply> {
    const call = command.call as ClientCall;
    command.sinceMs = this.#dependencies.clock.monotonicMs();
    this.#replies.noteStarted(command);
    try {
      return routeCommand(call);
    } catch (thrown) {
      return this.#replyOfThrown(thrown, command);
    }
  }

  /** Starts the commands that have waited for the handlers of deferred commands. */
  #startHeld(): void {
    if (this.#isClosed || !this.#order.isHolding) return;
    this.#startAll(this.#order.admitHeld(), null);
    this.#replies.writeFinished();
    this.#dependencies.onProgress();
  }

  /**
   * Runs a command once the node is ready. Otherwise a client that connected before learning that
   * the node is starting would report an error, although the node needs only a moment.
   */
  async #whenReady(command: ServerCommand, { args, sinceMs }: ClientCommand): Promise<Reply> {
    const { commands, isReady, server, session, store } = this.#dependencies;
    this.#starting ??= this.#untilReady(sinceMs).finally(() => {
      this.#starting = undefined;
    });
    await this.#starting;
    if (isReady() && !session.isClosed)
      return commands.run({ command, args, session, store, server });
    callsOf(server.counters, command).rejected += 1;
    recordRejection(session);
    return LOADING;
  }

  /** `sinceMs` is 0, unless the command has already waited for earlier commands. */
  async #untilReady(sinceMs: number): Promise<void> {
    const { clock, isReady, session } = this.#dependencies;
    const endMs = (sinceMs || clock.monotonicMs()) + START_MS_MAX;
    while (!isReady() && !session.isClosed && clock.monotonicMs() <= endMs) {
      await sleep(clock, READY_POLL_MS);
    }
  }

  #awaitReply(command: ClientCommand, reply: Promise<Reply>): void {
    reply.then(
      (each) => this.#takeReply(command, each),
      (thrown) => this.#takeReply(command, this.#replyOfThrown(thrown, command)),
    );
  }

  #answer(command: ClientCommand, reply: Reply): void {
    command.markAnswered(reply);
    this.#releaseMemory(command);
    if (!this.#abandoned?.delete(command)) return;
    this.onEffects(command);
    this.#leaveGateIfIdle();
  }

  #releaseMemory(command: ClientCommand): void {
    const { commandMemory, store } = this.#dependencies;
    const { call, reservedBytes, roomBytes } = command;
    command.reservedBytes = 0;
    command.roomBytes = 0;
    if (this.#isClosed) command.releaseResults();
    if (reservedBytes > 0) commandMemory.take(-reservedBytes);
    if (roomBytes > 0) store.limits.release((call as ClientCall).keyspace, roomBytes);
  }

  /** Takes a reply that was not ready at the start of its command. */
  #takeReply(command: ClientCommand, reply: Reply): void {
    this.#answer(command, reply);
    if (this.#isClosed) return;
    const { server, session } = this.#dependencies;
    // HELLO replies in the protocol that it requests, which takes effect only after its login.
    if (command.spec?.traits.setsProtocol) command.protocol = session.protocol;
    if (isStreamed(reply)) {
      this.#proceedWhenRead(command);
      return;
    }
    const { inFlightMax, outputBytesMax } = server.limits;
    // STRLEN has a short reply, but it needs the whole value in memory.
    const replyBytes = bytesOf(reply);
    const bytes = Math.max(replyBytes, this.#usage.valueBytes);
    this.#usage.valueBytes = 0;
    this.#replyBytes = bytes;
    const fitting = Math.ceil(outputBytesMax / (bytes + 1));
    const growth = this.#spansDataCenters ? WINDOW_GROWTH.far : WINDOW_GROWTH.near;
    this.#window = Math.min(fitting, growth * this.#window, COORDINATED_DEPTH * inFlightMax);
    const isLong = this.#unfinished > 1 && replyBytes * inFlightMax > outputBytesMax;
    if (isLong) this.#proceedWhenRead(command);
    else this.#proceed(command);
  }

  /** Keeps later commands waiting until the client has read a long reply. */
  #proceedWhenRead(command: ClientCommand): void {
    const abort = (thrown: unknown) => {
      // Part of the reply is already sent, so the connection must be closed.
      this.#replyOfThrown(thrown, command);
      this.#dependencies.abort();
    };
    command.writeLong = () => {
      this.#replies.writeLong(command).then(() => this.#proceed(command), abort);
    };
    this.#replies.writeFinished();
  }

  /** Finishes an answered command, and continues with what has waited for it. */
  #proceed(command: ClientCommand): void {
    if (this.#isClosed) return;
    this.#startAll(this.#finish(command), command.reply);
    this.#deferred.runDue();
    this.#replies.writeFinished();
    this.#dependencies.onProgress();
  }

  /** Returns the commands that may start. */
  #finish(command: ClientCommand): readonly ClientCommand[] {
    command.markFinished();
    this.#deferred.noteEffects(command);
    this.#unfinished -= 1;
    if (command === this.#selecting) this.#selecting = undefined;
    return this.#order.finish(command);
  }

  /**
   * Starts these commands, and any that become ready when they finish. It uses a loop because a
   * thousand may finish at once. `previousReply` is the reply to the command that they waited for.
   * After one time slice the connection pauses until the end of the tick.
   */
  #startAll(ready: readonly ClientCommand[], previousReply: Reply): void {
    if (ready.length === 0) return;
    if (this.#paused !== undefined) {
      this.#paused.push(...ready);
      return;
    }
    const { clock, store } = this.#dependencies;
    const isAfterFailure = isUnserved(previousReply);
    const queue = [...ready];
    const sinceMs = clock.monotonicMs();
    const { resumption } = store.gate;
    for (let i = 0; i < queue.length && !this.#isClosed; i++) {
      const command = queue[i] as ClientCommand;
      const pauseEnd = resumption ?? this.#pauseBefore(command);
      if (pauseEnd !== undefined || (i > 1 && clock.monotonicMs() - sinceMs >= SLICE_MS)) {
        this.#pause(queue.slice(i), previousReply, pauseEnd);
        return;
      }
      if (isAfterFailure && this.#isTooLate(command)) command.reply = TOO_LATE;
      if (this.#start(command)) queue.push(...this.#finish(command));
    }
  }

  /** Starts the commands when `until` resolves, by default at the end of the tick. */
  #pause(commands: ClientCommand[], previousReply: Reply, until: Promise<void> | undefined): void {
    this.#paused = commands;
    const resume = () => {
      this.#paused = undefined;
      if (this.#isClosed) return;
      this.#startAll(commands, previousReply);
      this.#deferred.runDue();
      this.#replies.writeFinished();
      this.#dependencies.onProgress();
    };
    if (until === undefined) this.#dependencies.clock.atTickEnd(resume);
    else void until.then(resume);
  }

  /**
   * Whether a command has waited too long. Commands without keys never time out, because dropping a
   * SELECT or MULTI would change the meaning of later commands.
   */
  #isTooLate({ sinceMs, spec }: ClientCommand): boolean {
    if (spec === undefined || admissionClassOf(spec) === undefined) return false;
    return this.#dependencies.clock.monotonicMs() - sinceMs > QUEUED_MS_MAX;
  }

  #replyOfThrown(thrown: unknown, { spec }: ClientCommand): Reply {
    return replyOfFailure(thrown, spec, this.#dependencies.log);
  }
}
