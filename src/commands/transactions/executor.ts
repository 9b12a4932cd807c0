// Executes the transactions that reach this node as the leader of their slot
// (protocol/execution.ts). The leader may repeat or discard a run, so a run changes nothing but its
// keys and its journal.

import { assert } from '../../base/assert.ts';
import { KvorumError } from '../../base/errors.ts';
import type { Slot } from '../../base/ids.ts';
import { type MaybePromise, thenOrNow } from '../../base/maybe-promise.ts';
import type { Log } from '../../host/host.ts';
import type { Execution, TransactionRunner } from '../../protocol/execution.ts';
import { databaseAt } from '../../protocol/keyspace.ts';
import { encodePayload } from '../../protocol/payload.ts';
import type { GetRequest, WriteRequest } from '../../protocol/request.ts';
import {
  type Call,
  DECLINED,
  type Environment,
  type Transaction,
  type TransactionKeys,
} from '../call.ts';
import { keysOf } from '../command-keys.ts';
import { publishFieldExpiry } from '../keyspace-events.ts';
import type { PermissionCodec } from '../permissions.ts';
import { replyOfFailure } from '../replies/error-replies.ts';
import type { Reply } from '../replies/reply.ts';
import { ReplySize } from '../replies/reply-size.ts';
import { TimeSlices } from '../time-slices.ts';
import { Journal, type JournalContent } from './journal.ts';
import { hasSameValues, isUntouched } from './key-version.ts';
import {
  callsFunction,
  declaredKeys,
  declineLargePipeline,
  runCommands,
  type TransactionScope,
} from './run-commands.ts';
import { isSingleCommand, SingleCommands } from './single-command.ts';
import {
  type CommandsMessage,
  type CommitMessage,
  decodeTransaction,
  encodeResult,
  type TransactionMessage,
  type TransactionResult,
} from './transaction-codec.ts';

export interface ExecutorDependencies {
  readonly environment: Environment;
  readonly permissions: PermissionCodec;
  readonly runServerCommand: Transaction['runServerCommand'];
  readonly log: Log;
}

/** A larger transaction loads its keys first, because it would take too long to repeat. */
const REPEATED_WORDS_MAX = 1_000;
/** Number of keys that are loaded between two checks of the time slice. */
const LOAD_BATCH_SIZE = 1_000;
const EMPTY_JOURNAL: JournalContent = { entries: [], keyspaceHits: 0, keyspaceMisses: 0 };

/** The error for a second slot if the server imitates Redis Cluster. */
export const SINGLE_SLOT_ONLY = new KvorumError(
  'CROSS_SLOT',
  'with redirect = "moved", a transaction or script must stay in one slot',
  'Nothing was done. Give the keys a common hash tag, as in {user1}:a.',
);

export function transactionExecutor(dependencies: ExecutorDependencies): TransactionRunner {
  const { environment, log, permissions } = dependencies;
  const singles = new SingleCommands(environment, permissions.decode(''));
  const run = (bytes: Buffer, execution: Execution): MaybePromise<Buffer> => {
    const undo = execution.checkpoint();
    try {
      const result = isSingleCommand(bytes)
        ? singles.run(bytes, execution)
        : new LeaderRun(dependencies, bytes, execution).run();
      if (!(result instanceof Promise)) return result;
      return result.catch((thrown) => resultOfThrown(thrown, { execution, log, undo }));
    } catch (thrown) {
      return resultOfThrown(thrown, { execution, log, undo });
    }
  };
  return (bytes, execution) =>
    environment.work.run(environment.clock, () => run(encodePayload(bytes), execution));
}

/**
 * Returns the result of a run that has thrown. A bug fails the transaction, not the whole group.
 */
function resultOfThrown(
  thrown: unknown,
  { execution, log, undo }: { execution: Execution; log: Log; undo: () => void },
): Buffer {
  if (thrown instanceof KvorumError) throw thrown;
  if (thrown === DECLINED) {
    // An incomplete run has seen wrong values, and its repetition may succeed.
    if (!execution.isIncomplete) execution.decline();
    return encodeResult({ kind: 'declined' });
  }
  undo();
  const reply = replyOfFailure(thrown, { name: 'exec' }, log);
  return encodeResult({ kind: 'done', reply, journal: EMPTY_JOURNAL });
}

class LeaderRun implements TransactionKeys {
  readonly #dependencies: ExecutorDependencies;
  readonly #message: TransactionMessage;
  readonly #execution: Execution;
  #hasUsedSlot = false;

  constructor(dependencies: ExecutorDependencies, bytes: Buffer, execution: Execution) {
    this.#dependencies = dependencies;
    this.#message = decodeTransaction(bytes);
    this.#execution = execution;
  }

  run(): MaybePromise<Buffer> {
    const { flags } = this.#message as Partial<CommandsMessage>;
    if (!flags?.awaitsGathering) return this.#run();
    // A refused slot may end the run with an error reply or an exception, or a script may catch it.
    const onResult = (result: Buffer) => this.#declineAcrossSlots() ?? result;
    const onThrown = (thrown: unknown) => {
      const result = thrown instanceof KvorumError ? this.#declineAcrossSlots() : undefined;
      if (result === undefined) throw thrown;
      return result;
    };
    try {
      const result = this.#run();
      return result instanceof Promise ? result.then(onResult, onThrown) : onResult(result);
    } catch (thrown) {
      return onThrown(thrown);
    }
  }

  /**
   * Declines the transaction if a slot was refused. Its writes are undone, and the later commands
   * of its connection are skipped, so that they do not overtake it while it waits.
   */
  #declineAcrossSlots(): Buffer | undefined {
    const execution = this.#execution;
    // An incomplete run has seen wrong values, from which it may have computed wrong keys.
    if (!execution.hasRefusedSlot || execution.isIncomplete) return undefined;
    execution.decline();
    return encodeResult({ kind: 'across-slots' });
  }

  #run(): MaybePromise<Buffer> {
    const { otherSlot, wordCount } = this.#message;
    const refusal = otherSlot === undefined ? undefined : this.#execution.refusalOf(otherSlot);
    if (refusal !== undefined) throw refusal;
    if ((this.#message as Partial<CommandsMessage>).flags?.mayWait) this.#execution.runApart();
    const loading = wordCount > REPEATED_WORDS_MAX ? this.#loadDeclaredKeys() : undefined;
    return thenOrNow(
      thenOrNow(loading, () => this.#runIfUnchanged()),
      encodeResult,
    );
  }

  #loadDeclaredKeys(): MaybePromise<void> {
    const { environment } = this.#dependencies;
    const message = this.#message;
    const keys = message.versions.map(({ key }) => key);
    const declared = message.kind === 'commands' ? declaredKeys(environment, message.commands) : [];
    const batches = inBatches([keys, declared], LOAD_BATCH_SIZE);
    return new TimeSlices(environment.clock).forEach(batches, (batch) =>
      this.#execution.load(batch),
    );
  }

  #runIfUnchanged(): MaybePromise<TransactionResult> {
    const message = this.#message;
    const execution = this.#execution;
    const isCurrent = message.kind === 'commit' ? hasSameValues : isUntouched;
    let hasChanged = false;
    const checking =
      message.versions.length === 0
        ? undefined
        : new TimeSlices(this.#dependencies.environment.clock).forEach(
            message.versions,
            (version) => {
              // All keys are read, so that one repetition finds all of them in memory.
              if (!isCurrent(execution.keyspace, version, execution.get(version.key)))
                hasChanged = true;
            },
          );
    return thenOrNow(checking, () => {
      if (hasChanged) return { kind: 'changed' };
      return message.kind === 'commit' ? this.#commit(message) : this.#runCommands(message);
    });
  }

  #commit({ versions, changes }: CommitMessage): MaybePromise<TransactionResult> {
    const { merge, number: keyspace } = this.#execution.keyspace;
    const slices = new TimeSlices(this.#dependencies.environment.clock);
    const writing = slices.forEach(versions.entries(), ([at, { key, context }]) => {
      const change = changes[at];
      if (change === undefined) return;
      // A merged value may include siblings that this replica is missing, and must replace them.
      this.#execution.write({ keyspace, key, change, ...(merge && { context }) });
    });
    return thenOrNow(writing, () => ({ kind: 'done', reply: null, journal: EMPTY_JOURNAL }));
  }

  #runCommands(message: CommandsMessage): MaybePromise<TransactionResult> {
    const { environment, permissions, runServerCommand } = this.#dependencies;
    const { commands, flags, seed, subscriptions } = message;
    const { isHttp, isMulti, isNoLoop, isNoTouch, isOutOfMemory, isTracked, mayWait } = flags;
    const libraries = environment.scripts.libraries.checksumOf(environment.node.libraries);
    // One of the two nodes has not yet learned of a FUNCTION LOAD.
    if (message.libraries !== libraries && callsFunction(environment, commands)) throw DECLINED;
    const keyspace = this.#execution.keyspace.number;
    const database = databaseAt(environment.node.keyspaces, keyspace);
    // This node has not yet learned of a SWAPDB, and would check the rights to another database.
    if (database !== (message.database ?? keyspace)) throw DECLINED;
    const { eventClasses, monitoredAddress, slowerThanUs } = message.journal;
    const journal = new Journal({ eventClasses, monitoredAddress, slowerThanUs, isNoLoop });
    this.#execution.onFieldExpiry = (at, expiry) => publishFieldExpiry(journal, at, expiry);
    const replySize = new ReplySize();
    const blocking = flags.isWaiting ? 'waiting' : flags.mayBlock ? 'first' : undefined;
    const account = permissions.decode(message.rights);
    const scope: TransactionScope = {
      keyspace,
      keys: this,
      effects: journal,
      caller: { protocol: flags.isResp3 ? 3 : 2, account, isHttp, isNoTouch },
      environment,
      isTracked,
      transaction: {
        keys: this,
        journal,
        replySize,
        mayWait,
        isOutOfMemory,
        seed,
        subscriptions,
        blocking,
        runServerCommand,
      },
      script: undefined,
    };
    return thenOrNow(runCommands(scope, { commands, isMulti }), (reply: Reply) => {
      if (!flags.isWaiting) declineLargePipeline(replySize, this.#execution);
      return { kind: 'done', reply, journal };
    });
  }

  get isIncomplete(): boolean {
    return this.#execution.isIncomplete;
  }

  nowMs(): number {
    return this.#execution.nowMs;
  }

  get({ key }: GetRequest) {
    return thenOrNow(this.#loadIfSlow(key), () => this.#execution.get(key));
  }

  hadKey(key: Buffer): boolean {
    return this.#execution.hadKey(key);
  }

  write(request: WriteRequest) {
    assert(request.keyspace === this.#execution.keyspace.number, 'a transaction has one keyspace');
    return thenOrNow(this.#loadIfSlow(request.key), () => this.#execution.write(request));
  }

  onLeader(): Execution {
    return this.#execution;
  }

  prepare({ args, command }: Call): Promise<void> | undefined {
    if (!(this.#message as CommandsMessage).flags.mayWait) return undefined;
    return this.#execution.load(keysOf(command, args));
  }

  /** A slow script waits for the disk, because it would take too long to repeat. */
  #loadIfSlow(key: Buffer): Promise<void> | undefined {
    const message = this.#message as CommandsMessage;
    return message.flags.mayWait ? this.#execution.load([key]) : undefined;
  }

  refusalOf(slot: Slot): KvorumError | undefined {
    const { flags, slot: firstSlot } = this.#message as CommandsMessage;
    const isFirst = !this.#hasUsedSlot;
    this.#hasUsedSlot = true;
    if (slot === firstSlot) return undefined;
    // The script has chosen another first key than in its trial run, which is no second slot.
    if (isFirst && flags.isSlotGuessed) throw DECLINED;
    return flags.isSingleSlot ? SINGLE_SLOT_ONLY : this.#execution.refusalOf(slot);
  }

  checkpoint(): () => void {
    return this.#execution.checkpoint();
  }

  savepoint() {
    return this.#execution.savepoint?.((this.#message as CommandsMessage).flags.mayWait);
  }
}

/** Yields the items of all sources in arrays of up to `size` items. */
export function* inBatches<Item>(sources: readonly Iterable<Item>[], size: number) {
  let batch: Item[] = [];
  for (const source of sources) {
    for (const item of source) {
      if (batch.push(item) < size) continue;
      yield batch;
      batch = [];
    }
  }
  if (batch.length > 0) yield batch;
}
