// Runs a command, a script or an EXEC on the leader, for a client of this node. Nearly always that
// takes one request and no promise: the leader runs the commands
// (commands/transactions/transaction-runner.ts), and returns their reply and journal.
//
//   describe ─► [trial run] ─► submit ─► replay the journal ─► reply
//      ▲                         │
//      └─ declined, across slots ┘
//
// A transaction holds up its batch, so the leader declines a transaction that would have to wait,
// such as a slow script. The next attempt has more time, and runs beside the batches with locks.
// A leader also declines a transaction that computes a key of another replica group. This node
// then coordinates the next attempt.
//
// A command that uses the leader only for its order or atomicity, such as GET or MSET, runs on this
// node if the log fails to execute it. In an active-active keyspace, a mergeable command runs on a
// primary of this data center instead of the leader (direct-keys.ts).

import { assert } from '../../base/assert.ts';
import { hasCode, KvorumError } from '../../base/errors.ts';
import { sleep } from '../../base/host/host.ts';
import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import {
  type SubmittedOutcome,
  TRANSACTION_BYTES_MAX,
  type TransactionRequest,
  type WaitOutcome,
} from '../../dynamo/protocol/execution.ts';
import { type Keyspace, keyspaceAt } from '../../dynamo/protocol/keyspace.ts';
import type { Payload } from '../../dynamo/protocol/payload.ts';
import { type Issuer, WAITING_CLIENT } from '../../dynamo/protocol/write-guard.ts';
import { NULL_ARRAY } from '../commands/access/blocking.ts';
import type { ReplyReceiver } from '../commands/command.ts';
import { isSeparable, tracksReads } from '../commands/command-keys.ts';
import { recheckPermission } from '../commands/permissions.ts';
import {
  leaderReadFailedReply,
  readFailedReply,
  replyOf,
  writeFailedReply,
} from '../commands/replies/error-replies.ts';
import { isStreamed, type Reply } from '../commands/replies/reply.ts';
import { declaredKeys } from '../commands/run-commands.ts';
import { unsupportedCommandOf } from '../commands/scripts/eval.ts';
import { RUNS_ACROSS_GROUPS } from '../commands/scripts/script-cache.ts';
import { FLAG, type TransactionMessage } from '../commands/transactions/transaction-message.ts';
import { resultOf, type TransactionResult } from '../commands/transactions/transaction-result.ts';
import { SINGLE_SLOT_ONLY } from '../commands/transactions/transaction-runner.ts';
import { runTrial } from '../commands/transactions/trial-run.ts';
import { type ClientCall, SENT } from '../server-state/client-call.ts';
import type { OpenCommand } from '../services/pubsub/open-commands.ts';
import type { Topics } from '../services/pubsub/topics.ts';
import { recordWrite } from '../sessions/session.ts';
import { ClientCommand, SILENCE } from './client-command.ts';
import { findDirectKey } from './direct-keys.ts';
import { describeWork, extraMsOf, type LeaderWork, type SubmitWaiter } from './leader-work.ts';
import { findLocalReadKeyspace, runLocalRead } from './local-reads.ts';
import { findExpectedTopics } from './publishing-commands.ts';
import { hasListedKeys, hasOrderedEffects, type Replay, replayJournal } from './replay-journal.ts';
import { trialDependenciesOf } from './script-server-commands.ts';

/** The result of a waiter that was not served. */
export const WAITED: Reply = { kind: 'null-array' };

/** The pause after repeated declines, during which a topology can arrive. */
const DECLINE_PAUSE_MS = 100;
/**
 * Attempts made without a pause when the leader declines. The second attempt may wait on the
 * leader, and the third carries the replies of a trial run.
 */
const PROMPT_ATTEMPTS = 3;
/** Maximum retries of a blocking command's first attempt after NOT_ENOUGH_REPLICAS. */
const LATE_ATTEMPTS_MAX = 2;
/** The pause after a leader has refused slots that this node would admit. */
const TOPOLOGY_PAUSE_MS = 50;
/** The interval at which a command checks whether the commands behind it are still open. */
const OPEN_POLL_MS = 10;
/** The pause after this node has had no permit for a command that it has admitted. */
const OVERLOAD_PAUSE_MS = 10;
const STILL_MOVING = new KvorumError(
  'KEYSPACE_GATHERING',
  'the slots of the keyspace are still moving',
  'Nothing was done. Retry the request.',
);
const KEEPS_DECLINING = replyOf(
  'OVERLOADED',
  'the leader has other function libraries or databases than this node, or the script uses ' +
    'another undeclared key in each run; nothing was done',
);

/**
 * With a receiver, this may return SENT, and then calls the receiver once, later. The reply rejects
 * with the errors of Transactions.submit.
 */
export function runOnLeader(
  call: ClientCall,
  work: LeaderWork,
  receiver?: ReplyReceiver,
): MaybePromise<Reply> {
  return new LeaderCall(call, work).attempt(receiver);
}

/**
 * Runs a command on this node when the earlier commands of its client queue have finished, unless
 * the queue has dropped it.
 */
export function runInTurn(call: ClientCall, run: DirectRun): MaybePromise<Reply> {
  const start = () => (call.proposal?.isDropped ? SILENCE : run(call));
  return call.proposal?.whenFirst()?.then(start) ?? start();
}

type DirectRun = NonNullable<LeaderWork['runDirectly']>;
type FailedOutcome = Exclude<SubmittedOutcome, { kind: 'executed' | 'direct' }>;

class LeaderCall implements TransactionRequest, Replay, OpenCommand {
  readonly call: ClientCall;
  topics: Topics;
  directKey: Buffer | undefined;
  readonly #work: LeaderWork;
  #message: TransactionMessage;
  /** Stands for a message that is too large to be sent (oversized-messages.ts). */
  #reference: Buffer | undefined;
  /** Set while a request is open. */
  #receiver: ReplyReceiver | undefined;
  #isOpen = false;
  #declineCount = 0;
  #lateCount = 0;
  /** The monotonic time after which a declined or rejected transaction is not submitted again. */
  #retryEndMs: number | undefined;
  /** The keys that client tracking knew before the leader read them. */
  #trackedKeys: Set<string> | undefined;
  #directReply: Promise<Reply> | undefined;

  constructor(call: ClientCall, work: LeaderWork) {
    this.call = call;
    this.topics = findExpectedTopics(call, work);
    this.#work = work;
    this.#message = describeWork(call, work);
    const isActiveActive = keyspaceAt(call.store.keyspaces, call.keyspace)?.isActiveActive;
    const mayBeDirect = isActiveActive && this.#message.length <= TRANSACTION_BYTES_MAX;
    this.directKey = mayBeDirect ? findDirectKey(call, work) : undefined;
  }

  get keyspace(): KeyspaceNumber {
    return this.call.keyspace;
  }

  get proposal(): object | undefined {
    return this.call.proposal;
  }

  get issuer(): Issuer {
    const { issuer, unblocksAtOnce } = this.call.session;
    // A blocking command asks for newer values, as long as its connection is open.
    const isWaiting = this.#work.blocking !== undefined && unblocksAtOnce === undefined;
    return this.#isReadOnly || isWaiting ? WAITING_CLIENT : issuer;
  }

  get slot(): Slot {
    return this.#message.slot;
  }

  get transaction(): Payload {
    return this.#reference ?? this.#message;
  }

  get extraMs(): number {
    return extraMsOf(this.call, this.#work, this.#message);
  }

  get isSingleRead(): boolean {
    return this.#work.multi === undefined && this.#work.script === undefined && this.#isReadOnly;
  }

  get isFromClusterClient(): boolean {
    const { clientDetector, isClusterAware } = this.call.session;
    return isClusterAware || clientDetector.isClusterClient;
  }

  get isLeaderOptional(): boolean | undefined {
    return this.#work.isLeaderOptional;
  }

  /**
   * Whether the command may run beside adjacent such commands on other keys. It is false if the
   * command may turn out to need another replica group, where it could be overtaken.
   */
  get isOrderedByKey(): boolean {
    const { command, keyspace, store } = this.call;
    const { isPlain, multi, script } = this.#work;
    if (isPlain) return true;
    if (this.directKey !== undefined) return true;
    if ((multi ?? script ?? command.keys.find ?? this.#message.otherSlot) !== undefined)
      return false;
    return keyspaceAt(store.keyspaces, keyspace)?.order === 'key';
  }

  get otherSlots(): TransactionRequest['otherSlots'] {
    if (this.#message.has(FLAG.isAcrossGroups)) return 'refused';
    if (this.#work.script?.script.runsAcrossGroups && this.#mayCoordinate()) return 'refused';
    return this.#message.otherSlot === undefined ? undefined : 'declared';
  }

  get needsCoordination(): boolean {
    return this.#work.lockedRun !== undefined;
  }

  get computesKeys(): boolean {
    return this.#work.script !== undefined || this.#work.multi?.hasScripts === true;
  }

  get isBlocked(): boolean {
    return typeof this.#work.blocking === 'function' && this.#receiver !== undefined;
  }

  *listKeys(): Iterable<Buffer> {
    const { args, queued = [args], versions } = this.#message;
    for (const { key } of versions) yield key;
    yield* declaredKeys(this.call.server, queued);
  }

  get runDirectly(): (() => Promise<unknown>) | undefined {
    return this.#work.runDirectly === undefined ? undefined : this.#runDirectly;
  }

  get #isReadOnly(): boolean {
    const { multi, script } = this.#work;
    return (multi ?? script)?.isReadOnly ?? !this.call.command.flags.includes('write');
  }

  isMiss(result: Payload): boolean {
    return resultOf(result).journal.keyspaceMisses > 0;
  }

  attempt(receiver?: ReplyReceiver): MaybePromise<Reply> {
    if (this.#message.otherSlot === undefined) return this.#send(receiver);
    const refusal = this.#findSecondSlotRefusal();
    return refusal === undefined ? this.#send(receiver) : this.#runDirectlyOrFail(refusal);
  }

  /** Returns the error with which every leader would refuse a second slot. */
  #findSecondSlotRefusal(): KvorumError | undefined {
    const { command, keyspace, server, store } = this.call;
    if (server.isSingleSlot) return SINGLE_SLOT_ONLY;
    const isAdmitted = this.#work.isLeaderOptional && isSeparable(command);
    return isAdmitted ? undefined : store.partitioning.refusal(keyspace);
  }

  #runDirectlyOrFail(refusal: KvorumError): MaybePromise<Reply> {
    const { runDirectly } = this.#work;
    return runDirectly
      ? runInTurn(this.call, runDirectly)
      : Promise.try(() => this.#explain(refusal));
  }

  #send(receiver?: ReplyReceiver): MaybePromise<Reply> {
    return this.#message.has(FLAG.isSlotGuessed) ? this.#runTrial() : this.#submit(receiver);
  }

  #sendAgain(): MaybePromise<Reply> {
    const keptFlags = this.#message.flags & FLAG.isAcrossGroups;
    this.topics = findExpectedTopics(this.call, this.#work);
    this.#message = describeWork(this.call, this.#work);
    this.#message.flags |= keptFlags;
    if (this.#declineCount > 0) {
      this.#message.flags |= FLAG.mayWait;
      this.directKey = undefined;
    }
    return this.#send();
  }

  async #runTrial(): Promise<Reply> {
    const { call, keyspace } = this;
    const recordsReplies = this.#declineCount >= PROMPT_ATTEMPTS - 1;
    const isEarly = (call.proposal?.countEarlier() ?? 0) > 0;
    const result = await runTrial(trialDependenciesOf(call), this.#message, {
      keyspace,
      recordsReplies,
    });
    if (result === undefined) return this.#submit();
    // The run may have missed the writes of earlier commands. It has had no effect.
    if (isEarly && hasListedKeys(call, result)) return runInTurn(call, () => this.#sendAgain());
    const replay = () => replayJournal(this, result);
    return hasOrderedEffects(result) ? runInTurn(call, replay) : replay();
  }

  #submit(receiver?: ReplyReceiver): MaybePromise<Reply> {
    if (receiver === undefined) return this.#submitWithPromise();
    assert(this.#receiver === undefined, 'a transaction has one open request');
    this.#receiver = receiver;
    if (this.call.isTracked) this.#trackDeclaredKeys();
    const message = this.#message;
    const { blocking } = this.#work;
    if (typeof blocking === 'function') {
      void this.#submitWaiter(blocking);
      this.#open();
      return SENT;
    }
    const local =
      this.#declineCount === 0 ? findLocalReadKeyspace(this.call, this.#work) : undefined;
    if (local !== undefined) {
      void this.#readLocally(local, receiver);
      return SENT;
    }
    if (message.length > TRANSACTION_BYTES_MAX) {
      message.flags |= FLAG.mayWait;
      this.#reference = this.call.server.oversizedMessages.offer(message, this.call.store);
    }
    this.call.store.transactions.submit(this);
    this.#open();
    return SENT;
  }

  /** A read that is declined is sent again, to the leader. */
  async #readLocally(keyspace: Keyspace, receiver: ReplyReceiver): Promise<void> {
    const read = { keyspace, message: this.#message, keys: this.listKeys() };
    let outcome: SubmittedOutcome;
    try {
      const result = await runLocalRead(this.call, read);
      if (result.kind === 'no-answer') {
        this.#receiver = undefined;
        receiver.onReply(readFailedReply(result));
        return;
      }
      outcome = { kind: 'executed', result, receipt: undefined };
    } catch (error) {
      outcome = { kind: 'failed', error };
    }
    this.onOutcome(outcome);
  }

  /** Registers a transaction that may publish with open-commands.ts, until onPublished(). */
  #open(): void {
    // Even a read can expire the fields of a hash.
    const hasEvents = this.#message.journal.eventClasses !== '';
    this.#isOpen = this.topics.length > 0 || this.computesKeys || hasEvents;
    if (this.#isOpen) this.call.server.publisher.openCommands.open(this);
  }

  #submitWithPromise(): Promise<Reply> {
    return new Promise((onReply) => void this.#submit({ onReply }));
  }

  async #submitWaiter(submit: SubmitWaiter): Promise<void> {
    const { keyspace, slot, transaction } = this;
    const isReadOnly = this.#isReadOnly;
    const waiting = Promise.try(() => submit({ keyspace, slot, transaction, isReadOnly }));
    this.onOutcome(await waiting.catch((error) => ({ kind: 'failed', error }) as const));
  }

  #runDirectly(): Promise<unknown> {
    const { runDirectly } = this.#work;
    assert(runDirectly !== undefined, 'the command can run without a leader');
    this.#directReply = Promise.resolve(this.call).then(runDirectly);
    return this.#directReply.then(
      // A streamed array reads its keys while the client receives it.
      (reply) => isStreamed(reply) && this.call.proposal?.holdLater(),
      () => undefined,
    );
  }

  onOutcome(outcome: SubmittedOutcome | WaitOutcome): void {
    const receiver = this.#receiver;
    assert(receiver !== undefined, 'a request has one outcome');
    this.#receiver = undefined;
    if (this.#reference !== undefined) this.call.server.oversizedMessages.withdraw(this.#reference);
    this.#reference = undefined;
    if (outcome.kind !== 'executed') this.onPublished();
    if (outcome.kind === 'indeterminate') this.call.server.publisher.reportLoss(this.topics);
    let reply: MaybePromise<Reply>;
    try {
      reply = this.#replyOfOutcome(outcome);
    } catch (thrown) {
      this.onPublished();
      reply = Promise.reject(thrown);
    }
    receiver.onReply(reply);
  }

  #replyOfOutcome(outcome: SubmittedOutcome | WaitOutcome): MaybePromise<Reply> {
    switch (outcome.kind) {
      case 'executed':
        if (outcome.receipt !== undefined) recordWrite(this.call.session, outcome.receipt);
        return this.#replyOfResult(resultOf(outcome.result));
      case 'direct':
        return this.#directReply as Promise<Reply>;
      case 'waited':
        return WAITED;
      default:
        if (outcome.kind === 'not-applied' && this.#mayOutwait(outcome)) return this.#sendAgain();
        if (this.#mayAwaitPermit(outcome)) return this.#awaitPermit(outcome);
        return this.#mayFallBack(outcome) ? this.#fallBack(outcome) : this.#replyOfFailure(outcome);
    }
  }

  #replyOfFailure(outcome: FailedOutcome): Reply {
    if (outcome.kind === 'failed') return this.#explain(outcome.error);
    if (outcome.kind === 'indeterminate' && !this.#isReadOnly) {
      this.call.session.hasUndecidedWrite = true;
    }
    // A transaction that cannot write fails like a read, which clients retry.
    return this.#isReadOnly ? leaderReadFailedReply(outcome) : writeFailedReply(outcome);
  }

  /**
   * Whether to retry after OVERLOADED. Commands that have waited for their turn start in bursts,
   * which can exceed the admission permits.
   */
  #mayAwaitPermit(outcome: FailedOutcome): boolean {
    if (outcome.kind !== 'failed' || !hasCode(outcome.error, 'OVERLOADED')) return false;
    const { proposal } = this.call;
    const isSequenced = proposal instanceof ClientCommand && proposal.claim === 'sequenced';
    return (isSequenced || this.#work.isLeaderOptional === true) && !this.#isOutOfTime();
  }

  /** Pauses, then sends the command again. The later commands keep waiting behind it. */
  async #awaitPermit(outcome: FailedOutcome): Promise<Reply> {
    const { server, session } = this.call;
    await sleep(server.clock, OVERLOAD_PAUSE_MS);
    if (session.isClosed) return this.#replyOfFailure(outcome);
    return recheckPermission(this.call) ?? this.#send();
  }

  /** Whether the command has had no effect, and might succeed without the leader. */
  #mayFallBack(outcome: FailedOutcome): boolean {
    const { keyspace, store } = this.call;
    if (!this.#work.isLeaderOptional) return false;
    if (outcome.kind === 'failed') return hasCode(outcome.error, 'VALUE_TOO_LARGE');
    if (keyspaceAt(store.keyspaces, keyspace)?.isLinearizable) return false;
    return outcome.kind === 'not-applied' ? outcome.why?.code !== 'OVERLOADED' : this.#isReadOnly;
  }

  /** Runs the command on this node, unless that would break the order of its connection. */
  async #fallBack(outcome: FailedOutcome): Promise<Reply> {
    const { proposal, server, session } = this.call;
    if (proposal !== undefined) {
      await proposal.whenFirst();
      while (proposal.isOvertaken() === undefined) await sleep(server.clock, OPEN_POLL_MS);
      // The commands of a pipeline must not time out one after the other.
      const endMs = proposal.deadlineMs + server.limits.silentWaitMsMax;
      const isLate = outcome.kind !== 'failed' && server.clock.monotonicMs() > endMs;
      if (isLate || proposal.isOvertaken()) return this.#replyOfFailure(outcome);
    }
    if (session.isClosed) return this.#replyOfFailure(outcome);
    return (this.#work.runDirectly as DirectRun)(this.call);
  }

  /** Whether to retry a blocking command whose leader was too busy. Counts the retry. */
  #mayOutwait({ why }: Extract<SubmittedOutcome, { kind: 'not-applied' }>): boolean {
    if (this.#work.blocking !== 'first' || why?.code !== 'NOT_ENOUGH_REPLICAS') return false;
    return this.call.session.unblocksAtOnce === undefined && ++this.#lateCount <= LATE_ATTEMPTS_MAX;
  }

  #replyOfResult(result: TransactionResult): MaybePromise<Reply> {
    if (result.kind !== 'done' || this.#work.takeResult !== undefined) this.onPublished();
    switch (result.kind) {
      case 'done':
        return this.#work.takeResult ? this.#work.takeResult(result) : replayJournal(this, result);
      case 'changed':
        return NULL_ARRAY;
      case 'declined':
        return this.#retryDeclined();
      case 'across-slots':
        return this.#retryAcrossSlots();
    }
  }

  #retryAcrossSlots(): MaybePromise<Reply> {
    const { script } = this.#work;
    const refusal = this.#findSecondSlotRefusal();
    if (refusal !== undefined) return this.#runDirectlyOrFail(refusal);
    const isRepeated = this.#message.has(FLAG.isAcrossGroups);
    if (isRepeated || !this.#mayCoordinate()) return this.#awaitTopology();
    if (script !== undefined) script.script.runsAcrossGroups = RUNS_ACROSS_GROUPS;
    this.#message.flags |= FLAG.isAcrossGroups;
    return this.#sendAgain();
  }

  #mayCoordinate(): boolean {
    const hasSeveralGroups = this.call.store.partitioning.commitsAcrossGroups(this.keyspace);
    return hasSeveralGroups && this.#findSecondSlotRefusal() === undefined;
  }

  /** Returns a reply that helps more than the error, or throws the error. */
  #explain(error: unknown): Reply {
    const { script } = this.#message;
    const isCrossSlot = script !== undefined && hasCode(error, 'CROSS_SLOT');
    const reply = isCrossSlot ? unsupportedCommandOf(script.script) : undefined;
    if (reply === undefined) throw error;
    return reply;
  }

  async #retryDeclined(): Promise<Reply> {
    const { server, session } = this.call;
    if (++this.#declineCount >= PROMPT_ATTEMPTS) {
      if (session.isClosed || this.#isOutOfTime()) return KEEPS_DECLINING;
      await sleep(server.clock, DECLINE_PAUSE_MS);
    }
    return this.#sendAgain();
  }

  /**
   * Pauses, then sends the command again. The leader has refused slots that this node accepts, so
   * one of the two nodes is about to receive a newer topology.
   */
  async #awaitTopology(): Promise<Reply> {
    if (this.#isOutOfTime()) {
      if (this.#work.isLeaderOptional) return this.#runDirectlyOrFail(STILL_MOVING);
      throw STILL_MOVING;
    }
    const { server, session } = this.call;
    await sleep(server.clock, TOPOLOGY_PAUSE_MS);
    // The client has probably given up, or this node is stopping.
    const isAbandoned = session.isClosed || session.unblocksAtOnce !== undefined;
    if (isAbandoned) throw STILL_MOVING;
    const denial = recheckPermission(this.call) ?? this.#work.multi?.recheck();
    return denial ?? this.#sendAgain();
  }

  #isOutOfTime(): boolean {
    const { clock, limits } = this.call.server;
    this.#retryEndMs ??= clock.monotonicMs() + limits.silentWaitMsMax;
    return clock.monotonicMs() >= this.#retryEndMs;
  }

  #trackDeclaredKeys(): void {
    const { keyspace, server, session } = this.call;
    const { args, queued = [args] } = this.#message;
    this.#trackedKeys = new Set();
    for (const key of declaredKeys(server, queued, tracksReads)) {
      server.tracking.beforeRead(session, keyspace, key);
      this.#trackedKeys.add(key.toString('latin1'));
    }
  }

  onPublished(): void {
    if (this.#isOpen) this.call.server.publisher.openCommands.close(this);
    this.#isOpen = false;
  }

  wasTracked(key: Buffer): boolean {
    return this.#trackedKeys?.has(key.toString('latin1')) === true;
  }

  get onWrite(): Replay['onWrite'] {
    return this.#work.onWrite;
  }

  get onRank(): Replay['onRank'] {
    return this.#work.onRank;
  }

  get localRunner(): Replay['localRunner'] {
    return this.#work.multi?.localRunner;
  }
}
