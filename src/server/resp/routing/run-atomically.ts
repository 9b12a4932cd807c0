// Runs a transaction, a script or MSETNX for a client of this node. Nearly always that takes one
// request: the leader runs the commands (commands/transactions/executor.ts) and returns their reply
// and journal.
//
// A transaction holds up its keys while the leader runs it, so the leader declines a transaction
// that would have to wait, such as a slow script. This node then runs the commands itself, on
// private copies of the keys, and the leader commits the writes if those keys are unchanged. After
// repeated conflicts the leader is told to wait after all, so that a slow script on a busy key
// cannot starve. So it is for a script with many undeclared keys, each of which would cost this
// node a round trip, and for a script that uses collections.
//
//   leader ──declined──► this node ──► commit ──conflict──► leader … ──► leader, which may wait
//
// A transaction across slots waits on this node while its keyspace is gathered
// (protocol/partitioning.ts). If only its run shows that it spans slots, that run is undone first.

import { assert } from '../../../base/assert.ts';
import { hasCode, KvorumError } from '../../../base/errors.ts';
import type { Slot } from '../../../base/ids.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { DECLINED, type Transaction } from '../../../commands/call.ts';
import { keysOf, tracksReads } from '../../../commands/command-keys.ts';
import { recheckPermission } from '../../../commands/permissions.ts';
import {
  leaderReadFailedReply,
  readFailedReply,
  replyOf,
  writeFailedReply,
} from '../../../commands/replies/error-replies.ts';
import type { Reply } from '../../../commands/replies/reply.ts';
import { ReplySize } from '../../../commands/replies/reply-size.ts';
import type { FailedWrite } from '../../../commands/replies/write-failure.ts';
import type { Script } from '../../../commands/scripts/script-cache.ts';
import { TimeSlices } from '../../../commands/time-slices.ts';
import { CommandList } from '../../../commands/transactions/command-list.ts';
import { inBatches, SINGLE_SLOT_ONLY } from '../../../commands/transactions/executor.ts';
import { Journal, type JournalOptions } from '../../../commands/transactions/journal.ts';
import { isUntouched, type KeyVersion } from '../../../commands/transactions/key-version.ts';
import {
  declaredKeys,
  runCommands,
  type TransactionScope,
} from '../../../commands/transactions/run-commands.ts';
import {
  type CommandsMessage,
  type CommitMessage,
  decodeResult,
  encodeTransaction,
  type TransactionMessage,
  type TransactionResult,
} from '../../../commands/transactions/transaction-codec.ts';
import { sleep } from '../../../host/host.ts';
import {
  findKeyspaceByNumber,
  type Keyspace,
  type SubmittedOutcome,
  TRANSACTION_BYTES_MAX,
  type WaitOutcome,
  type WaitRequest,
  type WriteReceipt,
} from '../../../node/store.ts';
import type { ClientCall, ServerCommand } from '../session/client-call.ts';
import { recordWrite } from '../session/session.ts';
import { replayJournal } from './replay-journal.ts';
import { runForScript } from './script-server-commands.ts';
import { StagedKeys } from './staged-keys.ts';

export interface AtomicWork {
  readonly commands: CommandList;
  readonly isReadOnly: boolean;
  readonly isOutOfMemory: boolean;
  /** Time that the commands may take in addition to the time for their words. */
  readonly extraMs?: number;
  /** Whether a script may call PUBLISH, whose reply counts the subscribers of this node. */
  readonly mayPublish?: boolean;
  /** What this node has learned from earlier calls of the script. */
  readonly script?: Pick<Script, 'isSlow' | 'needsLeader'>;
  /** For a blocking command: `first`, or the function that submits it as a waiter. */
  readonly blocking?: 'first' | SubmitWaiter | undefined;
  /** Set for an EXEC. */
  readonly multi?: {
    readonly watched: readonly KeyVersion[];
    /** Whether the settings of keyspace events or of the slow log may change between commands. */
    readonly setsParameters: boolean;
    /** Returns the error if the user has lost a permission that the leader does not check. */
    recheck(): Reply | undefined;
    /** Runs the next command that `commands` has only a placeholder for. */
    runLocal(): MaybePromise<Reply>;
  };
}

type SubmitWaiter = (
  request: Pick<WaitRequest, 'keyspace' | 'slot' | 'transaction' | 'isReadOnly'>,
) => Promise<WaitOutcome>;

/** The result of a waiter that was not served. */
export const WAITED: Reply = { kind: 'null-array' };

type Attempt =
  | TransactionResult
  /** A key that the commands have read on this node changed before the commit. */
  | { readonly kind: 'conflict' }
  | { readonly kind: 'failed'; readonly reply: Reply };

/** Number of conflicts after which the leader runs a slow transaction itself. */
const CONFLICTS_MAX = 2;
/** The pause after a leader that may wait has declined, during which a topology can arrive. */
const DECLINE_PAUSE_MS = 100;
/** Interval at which a transaction checks whether its keyspace has been gathered. */
const GATHER_POLL_MS = 50;
/** Number of undeclared keys beyond which a slow script runs on the leader. */
const UNDECLARED_KEYS_MAX = 256;
/**
 * Number of keys that are read concurrently before the commands run on this node. Admission control
 * may reject reads when a few hundred are in flight.
 */
const READ_BATCH_SIZE = 128;
/** The time that a transaction gets for each word, about ten times what an idle machine needs. */
const MS_PER_WORD = 0.2;
/**
 * The time that a transaction gets for each command that its connection has pipelined before it.
 * That is how long a script may run without a pause.
 */
const MS_PER_EARLIER_COMMAND = 30;
/** The additional time for a command of the category @slow, which may use whole collections. */
const SLOW_COMMAND_MS = 30_000;
/** The reply to EXEC if a watched key has changed. */
const CHANGED: Reply = { kind: 'null-array' };
const ALL_EVENTS = 'AnKEm';
const NO_VERSIONS: readonly KeyVersion[] = [];
const TOO_BUSY = replyOf('OVERLOADED', 'other clients keep writing these keys; nothing was done');
const KEEPS_DECLINING = replyOf(
  'OVERLOADED',
  'the leader has other function libraries than this node, or the script uses another ' +
    'undeclared key in each run; nothing was done',
);
const STILL_MOVING = new KvorumError(
  'KEYSPACE_GATHERING',
  'the slots of the keyspace are still moving',
  'Nothing was done. Retry the request.',
);

/** Runs `work` atomically. Rejects with the errors of Transactions.submit and Store.get. */
export function runAtomically(call: ClientCall, work: AtomicWork): Promise<Reply> {
  return new AtomicRun(call, work).run();
}

/** Runs the single command of `call` on the leader. Rejects like runAtomically(). */
export function runOnLeader(call: ClientCall, blocking?: AtomicWork['blocking']): Promise<Reply> {
  const { command } = call;
  const commands = listOfCall(call, keysOf(command, call.args));
  const isReadOnly = !command.flags.includes('write');
  const extraMs = blocking ? 0 : extraMsOfCommand(command);
  return runAtomically(call, {
    commands,
    isReadOnly,
    isOutOfMemory: false,
    extraMs,
    blocking,
  });
}

/** Returns the time that a command gets in addition to the request timeout. */
export function extraMsOfCommand({ categories }: ServerCommand): number {
  return categories.includes('@slow') && !categories.includes('@string') ? SLOW_COMMAND_MS : 0;
}

/** Returns the time that a command gets for the commands that are pipelined before it. */
export function extraMsOfPipeline({ server, proposal }: ClientCall): number {
  return (
    Math.min(proposal?.countEarlier() ?? 0, server.limits.inFlightMax) * MS_PER_EARLIER_COMMAND
  );
}

/** Returns the list that consists of the command of `call`. */
export function listOfCall({ args }: ClientCall, keys: readonly Buffer[]): CommandList {
  const commands = new CommandList();
  commands.add(args, keys);
  return commands;
}

class AtomicRun {
  readonly #call: ClientCall;
  readonly #work: AtomicWork;
  readonly #keyspace: Keyspace;
  /** The slot that selects the leader; undefined until a script without keys has used a key. */
  #slot: Slot | undefined;
  readonly #seed: number;
  #conflictCount = 0;
  /** Whether the commands use a collection, so that this node cannot run them. */
  #needsLeader: boolean;
  #receipt: WriteReceipt | undefined;
  /** The keys that tracking knew before the leader read them; undefined if it knew all keys. */
  #trackedKeys: Set<string> | undefined;

  constructor(call: ClientCall, work: AtomicWork) {
    this.#call = call;
    this.#work = work;
    this.#keyspace = findKeyspaceByNumber(call.store.keyspaces, call.keyspace);
    this.#slot = work.commands.slot;
    this.#needsLeader = work.script?.needsLeader ?? false;
    const { random } = call.server;
    this.#seed = (random.u32() >>> 16) * 2 ** 32 + random.u32();
  }

  async run(): Promise<Reply> {
    const { server, session } = this.#call;
    const isRefused = () => this.#crossSlotRefusal() !== undefined;
    let mustGather = this.#work.commands.otherSlot !== undefined && isRefused();
    let endMs = server.clock.monotonicMs() + server.limits.silentWaitMsMax;
    for (;;) {
      if (mustGather) {
        const denial = await this.#awaitGathering();
        if (denial !== undefined) return denial;
        mustGather = false;
        endMs = server.clock.monotonicMs() + server.limits.silentWaitMsMax;
      }
      let attempt = this.#slot === undefined ? await this.#runHere() : undefined;
      if (attempt === undefined || attempt.kind === 'declined') attempt = await this.#runOnLeader();
      // Commands without declared keys must find their slot here, even if they need the leader.
      const isOfUse = !this.#needsLeader || this.#work.commands.slot === undefined;
      if (attempt.kind === 'declined' && isOfUse) attempt = await this.#runHereAlone();
      if (attempt.kind === 'done') return await this.#finish(attempt);
      if (attempt.kind === 'changed') return CHANGED;
      if (attempt.kind === 'failed') return attempt.reply;
      if (attempt.kind === 'across-slots') {
        // Unless this node refuses the slots too, one of the two nodes is about to get a topology.
        mustGather = isRefused();
        if (mustGather) continue;
        const denial = await this.#pause(DECLINE_PAUSE_MS);
        if (denial !== undefined) return denial;
        if (server.clock.monotonicMs() >= endMs) throw STILL_MOVING;
        continue;
      }
      const isDeclined = attempt.kind === 'declined';
      // The attempt in which the leader may wait is always made.
      const hasWaited = this.#conflictCount >= CONFLICTS_MAX;
      if (session.isClosed || (hasWaited && server.clock.monotonicMs() >= endMs)) {
        return isDeclined ? KEEPS_DECLINING : TOO_BUSY;
      }
      this.#conflictCount = isDeclined ? CONFLICTS_MAX : this.#conflictCount + 1;
      if (isDeclined && hasWaited) await sleep(server.clock, DECLINE_PAUSE_MS);
    }
  }

  #crossSlotRefusal(): KvorumError | undefined {
    const { server, store } = this.#call;
    if (server.isSingleSlot) return SINGLE_SLOT_ONLY;
    return store.partitioning.refusal(this.#keyspace.number);
  }

  /** Whether the client has probably given up, or this node is stopping. */
  get #isAbandoned(): boolean {
    const { session } = this.#call;
    return session.isClosed || session.unblocksAtOnce !== undefined;
  }

  /** Whether an attempt that is refused a slot ends as `across-slots`, and not with an error. */
  get #awaitsGathering(): boolean {
    const { server, store } = this.#call;
    if (server.isSingleSlot || typeof this.#work.blocking === 'function') return false;
    return store.partitioning.mayWait(this.#keyspace.number);
  }

  /**
   * Waits until the keyspace has been gathered. Resolves with the error reply if the user has lost
   * a permission meanwhile. Rejects with the errors of Partitioning.gather.
   */
  async #awaitGathering(): Promise<Reply | undefined> {
    const { server, store } = this.#call;
    if (server.isSingleSlot) throw SINGLE_SLOT_ONLY;
    for (;;) {
      const state = store.partitioning.gather(this.#keyspace.number);
      if (state === undefined) return undefined;
      if (state !== 'waiting') throw state;
      const denial = await this.#pause(GATHER_POLL_MS);
      if (denial !== undefined) return denial;
    }
  }

  /** Waits while slots move. Resolves with the error reply if the user has lost a permission. */
  async #pause(ms: number): Promise<Reply | undefined> {
    await sleep(this.#call.server.clock, ms);
    if (this.#isAbandoned) throw STILL_MOVING;
    return recheckPermission(this.#call) ?? this.#work.multi?.recheck();
  }

  /** Whether the leader should be asked to run the commands. */
  get #suitsLeader(): boolean {
    if (this.#needsLeader || this.#conflictCount >= CONFLICTS_MAX) return true;
    return this.#work.script?.isSlow !== true;
  }

  #runOnLeader(): MaybePromise<Attempt> {
    if (!this.#suitsLeader) return { kind: 'declined' };
    const message = this.#toMessage();
    const bytes = encodeTransaction(message);
    // The writes of a transaction may be much smaller than its commands.
    if (bytes.length > TRANSACTION_BYTES_MAX && !this.#needsLeader) return { kind: 'declined' };
    if (this.#call.isTracked) this.#trackDeclaredKeys();
    return this.#submit(message, bytes);
  }

  #toMessage(): CommandsMessage {
    const { isTracked, server, session, store } = this.#call;
    const { commands, isOutOfMemory, multi } = this.#work;
    const journal = this.#journalOptions();
    const versions = multi?.watched ?? NO_VERSIONS;
    return {
      kind: 'commands',
      slot: this.#slot as Slot,
      otherSlot: commands.otherSlot,
      wordCount: commands.wordCount + versions.length,
      versions,
      flags: {
        isMulti: multi !== undefined,
        mayWait: this.#conflictCount >= CONFLICTS_MAX,
        isOutOfMemory,
        isSingleSlot: server.isSingleSlot,
        isSlotGuessed: commands.slot === undefined,
        isTracked,
        isNoLoop: journal.isNoLoop,
        isNoTouch: session.isNoTouch,
        isHttp: session.isHttp,
        isResp3: session.protocol === 3,
        mayBlock: this.#work.blocking !== undefined,
        isWaiting: typeof this.#work.blocking === 'function',
        awaitsGathering: this.#awaitsGathering,
      },
      rights: server.permissions.encode(session.account),
      libraries: server.scripts.libraries.checksumOf(store.libraries),
      journal,
      seed: this.#seed,
      subscriptions: this.#work.mayPublish ? server.channels.summary() : undefined,
      database: this.#keyspace.database,
      commands: commands.bytes,
    };
  }

  #journalOptions(): JournalOptions {
    const { server, session } = this.#call;
    const { diagnostics, events } = server;
    // The replay drops what the settings at that position of the transaction exclude.
    const recordsAll = this.#work.multi?.setsParameters === true;
    return {
      eventClasses: recordsAll ? ALL_EVENTS : events.isOn ? events.classes : '',
      monitoredAddress: diagnostics.hasMonitors ? session.remoteAddress : '',
      slowerThanUs: recordsAll ? 0 : diagnostics.slowLog.slowerThanUs,
      isNoLoop: session.tracking?.isNoLoop === true,
    };
  }

  #trackDeclaredKeys(): void {
    const { server, session } = this.#call;
    this.#trackedKeys = new Set();
    for (const key of declaredKeys(this.#call.server, this.#work.commands.bytes, tracksReads)) {
      server.tracking.beforeRead(session, this.#call.keyspace, key);
      this.#trackedKeys.add(key.toString('latin1'));
    }
  }

  async #submit(message: TransactionMessage, bytes: Buffer): Promise<Attempt> {
    const { store } = this.#call;
    const mayWait = message.kind === 'commands' && message.flags.mayWait;
    // A script may wait for a thread as long as it may then run.
    const extraMs =
      Math.floor(message.wordCount * MS_PER_WORD) +
      extraMsOfPipeline(this.#call) +
      (mayWait ? 2 * this.#call.server.scripts.slow.limitMs : 0) +
      (this.#work.extraMs ?? 0);
    const keyspace = this.#keyspace.number;
    const { slot } = message;
    const { blocking, isReadOnly, script, multi } = this.#work;
    const isSingleRead = isReadOnly && script === undefined && multi === undefined;
    const proposal = message.kind === 'commit' ? undefined : this.#call.proposal;
    const request = { keyspace, slot, transaction: bytes, extraMs, proposal, isSingleRead };
    const outcome = await (typeof blocking === 'function'
      ? blocking({ keyspace, slot, transaction: bytes, isReadOnly })
      : new Promise<SubmittedOutcome>((onOutcome) =>
          store.transactions.submit({ ...request, onOutcome }),
        ));
    if (outcome.kind === 'failed') throw outcome.error;
    assert(outcome.kind !== 'direct', 'a transaction needs the log');
    if (outcome.kind === 'waited') return { kind: 'failed', reply: WAITED };
    if (outcome.kind !== 'executed') return { kind: 'failed', reply: this.#failureReply(outcome) };
    this.#receipt = outcome.receipt;
    const result = decodeResult(outcome.result);
    // The later commands of the connection must be held back at once.
    if (result.kind === 'declined' || result.kind === 'across-slots') await proposal?.whenFirst();
    return result;
  }

  /** A transaction that cannot write fails like a read, which clients retry. */
  #failureReply(outcome: FailedWrite): Reply {
    if (!this.#work.isReadOnly) return writeFailedReply(outcome);
    return leaderReadFailedReply(outcome);
  }

  /**
   * The transactions of one slot run one after the other here, so they conflict only with other
   * nodes.
   */
  async #runHereAlone(): Promise<Attempt> {
    const { server, proposal } = this.#call;
    await proposal?.whenFirst();
    const queue = `${this.#keyspace.number}:${this.#slot}`;
    return await server.work.enqueue(queue, () => this.#runHere(true));
  }

  /**
   * Runs the commands on this node and commits their writes. Unless `isFinal`, this is a trial run
   * of commands without declared keys, which is declined as soon as it has found its slot.
   */
  async #runHere(isFinal = false): Promise<Attempt> {
    const { server, store, proposal } = this.#call;
    const { commands, script, multi } = this.#work;
    let isAcrossSlots = false;
    const keys = new StagedKeys({
      store,
      keyspace: this.#keyspace,
      slot: commands.slot,
      crossSlotRefusal: () => {
        const refusal = this.#crossSlotRefusal();
        isAcrossSlots ||= refusal !== undefined && this.#awaitsGathering;
        return refusal;
      },
      onFirstSlot: (slot) => {
        this.#slot = slot;
        if (!isFinal && this.#suitsLeader) throw DECLINED;
        return proposal?.whenFirst();
      },
    });
    this.#trackedKeys = undefined;
    if (this.#call.isTracked) this.#trackDeclaredKeys();
    const early = await this.#readDeclaredKeys(keys);
    if (early !== undefined) return early;
    if (this.#conflictCount < CONFLICTS_MAX) keys.limitNewKeys(UNDECLARED_KEYS_MAX);
    const scope = this.#scopeOf(keys);
    const { journal } = scope.transaction;
    const list = { commands: commands.bytes, isMulti: multi !== undefined };
    let reply: Reply;
    try {
      reply = await server.work.run(server.clock, () => runCommands(scope, list));
    } catch (thrown) {
      if (thrown !== DECLINED) throw thrown;
      this.#needsLeader ||= keys.needsLeader;
      // Only a complete run could show that the script is fast again, and none will follow here.
      if (script && this.#needsLeader) Object.assign(script, { needsLeader: true, isSlow: false });
      return { kind: 'declined' };
    }
    if (isAcrossSlots) return { kind: 'across-slots' };
    if (keys.unread !== undefined) return { kind: 'failed', reply: readFailedReply(keys.unread) };
    // On this node, the commands register each key with client tracking before they read it.
    this.#trackedKeys = undefined;
    const commit = keys.toCommit();
    const committed = commit && (await this.#commit(commit));
    if (committed?.kind === 'changed') return { kind: 'conflict' };
    if (committed?.kind === 'failed' || committed?.kind === 'across-slots') return committed;
    return { kind: 'done', reply, journal };
  }

  /** A commit runs alone on its connection, so the leader may simply reject its slots. */
  async #commit(message: CommitMessage): Promise<Attempt> {
    try {
      return await this.#submit(message, encodeTransaction(message));
    } catch (thrown) {
      const isRefused = hasCode(thrown, 'KEYSPACE_GATHERING') || hasCode(thrown, 'CROSS_SLOT');
      if (isRefused && this.#awaitsGathering) return { kind: 'across-slots' };
      throw thrown;
    }
  }

  #scopeOf(keys: StagedKeys): TransactionScope {
    const call = this.#call;
    const { caller, environment, isTracked, keyspace } = call;
    const journal = new Journal(this.#journalOptions(), (read, key) =>
      call.effects.beforeRead(read, key),
    );
    const transaction: Transaction = {
      keys,
      journal,
      replySize: new ReplySize(),
      mayWait: true,
      isOutOfMemory: this.#work.isOutOfMemory,
      seed: this.#seed,
      subscriptions: undefined,
      blocking: undefined,
      runServerCommand: (inner) => runForScript(inner, call),
    };
    return {
      keyspace,
      keys,
      effects: journal,
      caller,
      environment,
      isTracked,
      transaction,
      script: undefined,
    };
  }

  /** Returns the end of the attempt if a key could not be read or a watched key has changed. */
  async #readDeclaredKeys(keys: StagedKeys): Promise<Attempt | undefined> {
    const watched = this.#work.multi?.watched ?? NO_VERSIONS;
    const sources = [
      watched.map(({ key }) => key),
      declaredKeys(this.#call.server, this.#work.commands.bytes),
    ];
    const slices = new TimeSlices(this.#call.server.clock);
    for (const batch of inBatches(sources, READ_BATCH_SIZE)) {
      const reads = await Promise.all(batch.map(async (key) => await keys.read(key)));
      const unread = reads.find((read) => read.kind === 'no-answer');
      if (unread !== undefined) return { kind: 'failed', reply: readFailedReply(unread) };
      await slices.next();
    }
    for (const version of watched) {
      const read = await keys.read(version.key);
      const isSame = read.kind !== 'no-answer' && isUntouched(this.#keyspace, version, read);
      if (!isSame) return { kind: 'changed' };
      await slices.next();
    }
    return undefined;
  }

  async #finish({ reply, journal }: Extract<Attempt, { kind: 'done' }>): Promise<Reply> {
    const call = this.#call;
    // The messages of a connection are published in the order of its commands.
    const earlier = call.proposal?.whenFirst();
    if (earlier !== undefined) await earlier;
    if (this.#receipt !== undefined) recordWrite(call.session, this.#receipt);
    const replaying = replayJournal(call, journal, {
      wasTracked: (key) => this.#trackedKeys?.has(key.toString('latin1')) ?? true,
      runLocal: (index) => {
        return thenOrNow(this.#work.multi?.runLocal() ?? null, (local) => {
          (reply as Reply[])[index] = local;
        });
      },
    });
    if (replaying !== undefined) await replaying;
    return reply;
  }
}
