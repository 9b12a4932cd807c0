// Runs the transactions that reach this node as the leader of their slot (protocol/execution.ts): a
// single command, a script or an EXEC. The leader may repeat or discard a run, so a run changes
// nothing but its keys and its journal. A run makes no promise unless one of its steps must wait.
//
//   admit the slots ─► load and compare keys ─► run the commands ─► check the reply ─► result
//
// A trial run (trial-run.ts) is a run without a leader, which is declined at its first key.

import { assert } from '../../../base/assert.ts';
import { ByteReader } from '../../../base/bytes.ts';
import { hasCode, KvorumError } from '../../../base/errors.ts';
import { inBatches, TimeSlices } from '../../../base/host/time-slices.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import type { Execution } from '../../../dynamo/protocol/execution.ts';
import { encodePayload, type Payload } from '../../../dynamo/protocol/payload.ts';
import type { GetRequest, WriteRequest } from '../../../dynamo/protocol/request.ts';
import { readStrings } from '../../../dynamo/protocol/string-values.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import { PAGE_NOT_LOADED } from '../../../parts/datatypes/tree/pages.ts';
import {
  type Call,
  type Caller,
  DECLINED,
  type Environment,
  type Permissions,
  type Transaction,
  type TransactionKeys,
} from '../call.ts';
import {
  hasIndependentWrites,
  isMessage,
  isScript,
  isSeparable,
  keysOf,
  tracksReads,
} from '../command-keys.ts';
import type { CommandSpec } from '../command-spec.ts';
import { toKeyId, toSlotId } from '../key-rank.ts';
import { publishFieldExpiry } from '../keyspace-events.ts';
import type { PermissionCodec } from '../permissions.ts';
import { abortedReply, hasErrorCode, replyOfFailure } from '../replies/error-replies.ts';
import type { Reply } from '../replies/reply.ts';
import { readReply } from '../replies/reply-codec.ts';
import { ReplySize } from '../replies/reply-size.ts';
import { TransactionAborted } from '../replies/transaction-aborted.ts';
import {
  callsFunction,
  commandOf,
  declaredKeys,
  QueuedCommands,
  runHandler,
} from '../run-commands.ts';
import { runInTransaction } from '../scripts/eval.ts';
import { RUNS_ACROSS_GROUPS } from '../scripts/script-cache.ts';
import { Journal, mayPublish } from './journal.ts';
import { isUntouched } from './key-version.ts';
import { Probe } from './probe.ts';
import { decodeMessage, FLAG, MESSAGE_KIND, TransactionMessage } from './transaction-message.ts';
import { TransactionResult } from './transaction-result.ts';
import { waiterRuleOf } from './waiter-rules.ts';

export interface RunnerDependencies {
  readonly environment: Environment;
  readonly permissions: PermissionCodec;
  readonly runServerCommand: Transaction['runServerCommand'];
}

/** A transaction with more words loads its keys first, because repeating it would be slow. */
const REPEATED_WORDS_MAX = 1_000;
/** An EXEC with more words runs as a large transaction, because it is too slow for a batch. */
const BATCHED_WORDS_MAX = 10_000;
/** Number of keys that are loaded between two checks of the time slice. */
const LOAD_BATCH_SIZE = 1_000;
/** With a lower threshold, the slow log takes the whole duration of every command. */
const RECORDED_MS_MIN = 1;
/** Thrown to end a run whose watched keys have changed. */
const CHANGED = new Error('a watched key has changed');

/** The error for a second slot if the server imitates Redis Cluster. */
export const SINGLE_SLOT_ONLY = new KvorumError(
  'CROSS_SLOT',
  'with redirect = "moved", a transaction or script must stay in one slot',
  'Nothing was done. Give the keys a common hash tag, as in {user1}:a.',
);

/** Implements TransactionRunner. */
export function runTransaction(
  dependencies: RunnerDependencies,
  payload: Payload,
  execution: Execution,
): MaybePromise<TransactionResult> {
  const { clock, work } = dependencies.environment;
  const run = new TransactionRun(dependencies, messageOf(payload), execution);
  return run.isUninterruptible ? run.run() : work.run(clock, run);
}

/** Returns the transaction that a payload describes. Throws BAD_BYTES. */
export function messageOf(payload: Payload): TransactionMessage {
  if (payload instanceof TransactionMessage) return payload;
  const bytes = encodePayload(payload);
  return bytes[0] === MESSAGE_KIND.probe ? new Probe(bytes) : decodeMessage(bytes);
}

/** Returns the name of the only command of a transaction, or else EXEC. Throws BAD_BYTES. */
export function nameTransaction(payload: Payload): string {
  if (payload instanceof Uint8Array && payload[0] === MESSAGE_KIND.oversized) return 'EXEC';
  return messageOf(payload).args[0]?.toString('latin1').toUpperCase() ?? 'EXEC';
}

export class TransactionRun implements Transaction, TransactionKeys, Caller {
  readonly journal: Journal;
  readonly replySize = new ReplySize();
  readonly account: Permissions;
  seed: number;
  /** The first slot that a script has asked for, or that a trial run has used. */
  firstSlot: Slot | undefined;
  readonly #dependencies: RunnerDependencies;
  readonly #message: TransactionMessage;
  readonly #keyspace: KeyspaceNumber;
  /** The transaction's access to the keys on the leader; undefined in a trial run. */
  readonly #execution: Execution | undefined;
  /** See Execution.write(). */
  #isAlone = false;
  #startedMs = 0;
  #recordedReplies: ByteReader | undefined;

  /** For a trial run, `keys` is the number of the keyspace instead of an execution. */
  constructor(
    dependencies: RunnerDependencies,
    message: TransactionMessage,
    keys: Execution | KeyspaceNumber,
  ) {
    this.journal = new Journal(message.journal);
    this.account = dependencies.permissions.decode(message.rights);
    this.seed = message.seed;
    this.#dependencies = dependencies;
    this.#message = message;
    this.#keyspace = typeof keys === 'number' ? keys : keys.keyspace.number;
    this.#execution = typeof keys === 'number' ? undefined : keys;
    this.#recordedReplies = message.recordedReplies && new ByteReader(message.recordedReplies);
  }

  /** Runs the commands of the transaction. Throws or rejects only with a KvorumError. */
  run(): MaybePromise<TransactionResult> {
    this.#startedMs = this.environment.clock.monotonicMs();
    try {
      // The run may have waited for its share of a tick.
      this.checkActive();
      this.#admit();
      const { versions, wordCount } = this.#message;
      const readsFirst = versions.length > 0 || wordCount > REPEATED_WORDS_MAX;
      const reply = readsFirst ? this.#readKeysAndRun() : this.#runCommands();
      const mustWait = reply instanceof Promise || this.journal.finishFlush !== undefined;
      return mustWait ? this.#finishLater(reply) : this.#finish(reply as Reply);
    } catch (thrown) {
      return this.#fail(thrown);
    }
  }

  #admit(): void {
    const execution = this.#execution;
    if (execution === undefined) return;
    const { otherSlot, queued, wordCount } = this.#message;
    if (otherSlot !== undefined) execution.isAdmitted = this.#isSeparable;
    const refusal = otherSlot === undefined ? undefined : execution.refusalOf(otherSlot);
    if (refusal !== undefined) throw refusal;
    const isLong = queued !== undefined && wordCount > BATCHED_WORDS_MAX;
    if (this.mayWait || isLong) execution.requireLargeTransaction();
  }

  #readKeysAndRun(): MaybePromise<Reply> {
    const execution = this.#execution;
    if (execution === undefined) return this.#runCommands();
    const { environment } = this;
    const message = this.#message;
    const { args, queued = [args], versions, wordCount } = message;
    const slices = new TimeSlices(environment.clock, this);
    let loading: MaybePromise<void> | undefined;
    if (wordCount > REPEATED_WORDS_MAX) {
      const keys = [versions.map(({ key }) => key), declaredKeys(environment, queued)];
      loading = slices.forEach(inBatches(keys, LOAD_BATCH_SIZE), (batch) => execution.load(batch));
    }
    let hasChanged = false;
    // All keys are read, so that one repetition finds all of them in memory.
    const comparing = thenOrNow(loading, () => {
      return slices.forEach(versions, (version) => {
        if (!isUntouched(execution.keyspace, version, execution.get(version.key)))
          hasChanged = true;
      });
    });
    return thenOrNow(comparing, () => {
      if (hasChanged) throw CHANGED;
      return this.#runCommands();
    });
  }

  #runCommands(): MaybePromise<Reply> {
    const message = this.#message;
    const { args, queued, script } = message;
    if (this.journal.isOn) this.#recordFieldExpiries();
    if (this.journal.options.recordsWrites) this.#recordOverwrites();
    if (queued !== undefined) {
      this.#compareLibraries();
      return new QueuedCommands(this, queued).run();
    }
    // The client's node has already checked and recorded this call.
    const command = message.command ?? commandOf(this.environment, args);
    this.#isAlone = message.lockedRun === undefined && hasIndependentWrites(command, args);
    if (script === undefined && isScript(command)) this.#compareLibraries();
    const call = this.callOf(command, args);
    if (script?.script.runsAcrossGroups && !this.isIncomplete) script.script.runsAcrossGroups--;
    if (message instanceof Probe) {
      this.beginCommand(call);
      return message.run(call);
    }
    if (message.lockedRun !== undefined) {
      this.beginCommand(call);
      return message.lockedRun(call);
    }
    if (script !== undefined) return runInTransaction(call, script);
    return this.replySize.collect(runHandler(call));
  }

  #recordFieldExpiries(): void {
    if (this.#execution === undefined) return;
    this.#execution.onFieldExpiry = (at, expiry) => publishFieldExpiry(this.journal, at, expiry);
  }

  #recordOverwrites(): void {
    if (this.#execution === undefined) return;
    this.#execution.onOverwrite = (key) => this.journal.add(['overwritten', key]);
  }

  /** Declines a call of a function if either node has not yet learned of a FUNCTION LOAD. */
  #compareLibraries(): void {
    const { environment } = this;
    const { args, libraries, queued } = this.#message;
    if (libraries === environment.scripts.libraries.checksumOf(environment.node.libraries)) return;
    if (callsFunction(environment, queued ?? [args])) throw DECLINED;
  }

  async #finishLater(pending: MaybePromise<Reply>): Promise<TransactionResult> {
    try {
      const reply = await pending;
      if (this.journal.finishFlush !== undefined && !this.isIncomplete) {
        const flushed = await this.journal.finishFlush();
        if (hasErrorCode(flushed)) throw new TransactionAborted(flushed);
      }
      return this.#finish(reply);
    } catch (thrown) {
      return this.#fail(thrown);
    }
  }

  #finish(reply: Reply): TransactionResult {
    if (this.#message.queued === undefined) this.replySize.check(reply);
    // The replies to a pipeline are in memory together, unless its commands are sent one by one.
    const laterCommandCount = this.#execution?.laterCommandCount ?? 0;
    const fits = this.replySize.fitsTimes(1 + laterCommandCount);
    if (!fits && !this.mayWait && this.blocking !== 'waiting') throw DECLINED;
    this.#recordDuration();
    if (this.journal.entries.some(mayPublish)) this.#recordRanks();
    return this.#declineAcrossSlots() ?? new TransactionResult('done', reply, this.journal);
  }

  #recordRanks(): void {
    const recorded = new Set<number>();
    this.#execution?.visitRanks?.((slot, key, { isRead, originNode, originTime, time }) => {
      const keyId = toKeyId(toSlotId(this.#keyspace, slot), key);
      if (recorded.has(keyId)) return;
      recorded.add(keyId);
      this.journal.add(['rank', keyId, originTime, originNode, time, isRead ? 1 : 0]);
    });
  }

  /**
   * Records the duration of the run, so that the slow log can tell a slow command from the commands
   * that only waited for it.
   */
  #recordDuration(): void {
    const tookMs = this.environment.clock.monotonicMs() - this.#startedMs;
    if (tookMs < RECORDED_MS_MIN) return;
    const name = Buffer.from(nameTransaction(this.#message));
    this.journal.add(['slow', [name], Math.round(tookMs * 1_000)]);
  }

  #fail(thrown: unknown): TransactionResult {
    if (thrown === CHANGED) return new TransactionResult('changed');
    if (thrown === DECLINED || this.#mustFailAlone(thrown)) {
      // An incomplete run has seen wrong values, and its repetition may succeed.
      if (!this.isIncomplete) this.#execution?.decline();
      return new TransactionResult('declined');
    }
    const acrossSlots = this.#declineAcrossSlots();
    if (acrossSlots !== undefined) return acrossSlots;
    if (thrown instanceof KvorumError) throw thrown;
    this.#execution?.undo();
    this.journal.undoTo(0);
    if (thrown instanceof TransactionAborted) {
      const reply = this.#message.queued === undefined ? thrown.reply : abortedReply(thrown.reply);
      return new TransactionResult('done', reply, this.journal);
    }
    // A bug fails the transaction, not the whole group.
    const name = nameTransaction(this.#message).toLowerCase();
    const reply = replyOfFailure(thrown, { name }, this.environment.scripts.log);
    return new TransactionResult('done', reply);
  }

  /**
   * Whether a command that is too large must fail separately from the later commands. It then runs
   * key by key, and they must wait for it.
   */
  #mustFailAlone(thrown: unknown): boolean {
    const isFollowed = (this.#execution?.laterCommandCount ?? 0) > 0;
    return isFollowed && hasCode(thrown, 'VALUE_TOO_LARGE') && this.#isSeparable;
  }

  get #isSeparable(): boolean {
    const { args, command, queued } = this.#message;
    return queued === undefined && isSeparable(command ?? commandOf(this.environment, args));
  }

  refusalOf(slot: Slot): KvorumError | undefined {
    const message = this.#message;
    this.firstSlot ??= slot;
    const execution = this.onLeader();
    // The script has chosen another first key than in its trial run, which is no second slot.
    if (message.has(FLAG.isSlotGuessed) && this.firstSlot !== message.slot) throw DECLINED;
    if (message.has(FLAG.isSingleSlot) && slot !== message.slot) return SINGLE_SLOT_ONLY;
    const script = message.script?.script;
    if (script?.runsAcrossGroups && slot !== message.slot)
      script.runsAcrossGroups = RUNS_ACROSS_GROUPS;
    return execution.refusalOf(slot);
  }

  /**
   * Declines the transaction if a slot was refused, so that its node can coordinate it. The
   * refusal may have become an error reply or an exception, or a script may have caught it.
   */
  #declineAcrossSlots(): TransactionResult | undefined {
    const execution = this.#execution;
    if (!this.#message.has(FLAG.retriesAcrossSlots) || !execution?.hasRefusedSlot) return undefined;
    // An incomplete run has seen wrong values, from which it may have computed wrong keys.
    if (execution.isIncomplete) return undefined;
    execution.decline();
    return new TransactionResult('across-slots');
  }

  /** Builds the call of a command, with its fields in the same order as in withCommand(). */
  callOf(command: CommandSpec, args: readonly Buffer[]): Call {
    return {
      command,
      args,
      keyspace: this.#keyspace,
      keys: this,
      effects: this.journal,
      caller: this,
      environment: this.environment,
      isTracked: this.#message.has(FLAG.isTracked) && tracksReads(command),
      transaction: this,
      script: undefined,
    };
  }

  beginCommand(call: Call): void {
    if (this.#execution === undefined) return;
    this.#execution.waiterRule = waiterRuleOf(call);
    this.#execution.onlyAdds = call.command.traits.onlyAdds;
    this.#execution.noteCommand?.();
  }

  runServerCommand(call: Call): MaybePromise<Reply> {
    const recorded = this.#recordedReplies;
    if (recorded !== undefined && recorded.left > 0 && !isMessage(call.command)) {
      if (recorded.text() === call.command.name) return readReply(recorded);
      this.#recordedReplies = undefined;
    }
    return this.#dependencies.runServerCommand(call);
  }

  checkActive(): void {
    this.#execution?.checkActive?.();
  }

  onLeader(): Execution {
    if (this.#execution === undefined) throw DECLINED;
    return this.#execution;
  }

  view(): Execution {
    return this.onLeader();
  }

  nowMs(): number {
    return this.#execution?.nowMs ?? this.environment.node.wallMs();
  }

  get(request: GetRequest) {
    return this.mayWait ? this.#loadAndGet(request) : this.#getLoaded(request);
  }

  write(request: WriteRequest) {
    assert(request.keyspace === this.#keyspace, 'a transaction has one keyspace');
    return this.mayWait
      ? this.#loadAndWrite(request)
      : this.onLeader().write(request, this.#isAlone);
  }

  prepare({ args, command }: Call): Promise<void> | undefined {
    return this.mayWait ? this.#execution?.load(keysOf(command, args)) : undefined;
  }

  #loadAndGet(request: GetRequest) {
    return thenOrNow(this.#load(request.key), () => this.#getLoaded(request));
  }

  #getLoaded(request: GetRequest) {
    const execution = this.onLeader();
    const outcome = execution.get(request.key);
    try {
      return readStrings(outcome, request, execution);
    } catch (error) {
      if (error !== PAGE_NOT_LOADED || !execution.isIncomplete) throw error;
      // Like a key on disk, the string stands as missing, so that this run starts the other loads.
      return { kind: 'missing', context: outcome.context, receipt: outcome.receipt } as const;
    }
  }

  #loadAndWrite(request: WriteRequest) {
    return thenOrNow(this.#load(request.key), () => this.onLeader().write(request, this.#isAlone));
  }

  /** Loads a key from disk, for a transaction that waits because repeating it would be slow. */
  #load(key: Buffer): Promise<void> | undefined {
    this.firstSlot ??= slotOf(key);
    return this.onLeader().load([key]);
  }

  savepoint() {
    return this.#execution?.savepoint?.(this.mayWait);
  }

  get isIncomplete(): boolean {
    return this.#execution?.isIncomplete === true;
  }

  get isUninterruptible(): boolean {
    return this.#execution?.isDirect === true;
  }

  get keys(): TransactionKeys {
    return this;
  }

  get environment(): Environment {
    return this.#dependencies.environment;
  }

  get slot(): Slot | undefined {
    return this.#execution === undefined ? undefined : this.#message.slot;
  }

  get database(): number {
    return this.#message.database ?? this.#keyspace;
  }

  /** Whether the run may wait for the disk. A trial run always may: it delays no other command. */
  get mayWait(): boolean {
    return this.#execution === undefined || this.#message.has(FLAG.mayWait);
  }

  get isOutOfMemory(): boolean {
    return this.#message.has(FLAG.isOutOfMemory);
  }

  get blocking(): Transaction['blocking'] {
    if (this.#message.has(FLAG.isWaiting)) return 'waiting';
    return this.#message.has(FLAG.mayBlock) ? 'first' : undefined;
  }

  get protocol(): 2 | 3 {
    return this.#message.has(FLAG.isResp3) ? 3 : 2;
  }

  get isHttp(): boolean {
    return this.#message.has(FLAG.isHttp);
  }

  get isNoTouch(): boolean {
    return this.#message.has(FLAG.isNoTouch);
  }
}
