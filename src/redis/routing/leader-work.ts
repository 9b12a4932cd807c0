// Describes a command, a script or an EXEC for its leader: the message, and the time that it gets.

import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { Dot } from '../../dynamo/causality/dot.ts';
import type { Rank } from '../../dynamo/causality/rank.ts';
import type { WaitOutcome, WaitRequest } from '../../dynamo/protocol/execution.ts';
import { databaseAt } from '../../dynamo/protocol/keyspace.ts';
import { slotOf } from '../../dynamo/ring/slot.ts';
import type { LockedRun } from '../commands/call.ts';
import { isOnOneString, keysOf, onlyKeyOf } from '../commands/command-keys.ts';
import type { CommandList } from '../commands/command-list.ts';
import type { CommandSpec } from '../commands/command-spec.ts';
import type { Reply } from '../commands/replies/reply.ts';
import type { ScriptCall } from '../commands/scripts/script-cache.ts';
import { type JournalOptions, NO_EFFECTS } from '../commands/transactions/journal.ts';
import type { KeyVersion } from '../commands/transactions/key-version.ts';
import { FLAG, TransactionMessage } from '../commands/transactions/transaction-message.ts';
import type { TransactionResult } from '../commands/transactions/transaction-result.ts';
import type { ClientCall } from '../server-state/client-call.ts';
import type { QueuedCommand } from '../sessions/open-transaction.ts';

/** What a transaction needs besides its call. A single command needs none of it. */
export interface LeaderWork {
  readonly script?: ScriptCall;
  readonly multi?: QueuedWork;
  readonly isOutOfMemory?: boolean;
  /** For a blocking command: `first`, or the function that submits it as a waiter. */
  readonly blocking?: 'first' | SubmitWaiter;
  /**
   * Runs the command on this node if there is no majority, or if it may not span slots.
   */
  readonly runDirectly?: ((call: ClientCall) => MaybePromise<Reply>) | undefined;
  /** Whether runDirectly() also takes over if the command is too large, or no leader runs it. */
  readonly isLeaderOptional?: boolean;
  /** Whether the command may run beside the adjacent plain commands of other replica groups. */
  readonly isPlain?: boolean;
  /** See Keys.runWithLocks(). */
  readonly lockedRun?: LockedRun;
  /** Called with the dot of each write, after the commit. */
  readonly onWrite?: (dot: Dot) => void;
  /** Called with the rank of each key, if the transaction publishes. */
  readonly onRank?: (rank: Rank) => void;
  /** Replaces the replay of the journal, and returns the reply. */
  readonly takeResult?: (result: TransactionResult) => Reply;
}

export interface QueuedWork {
  readonly commands: CommandList;
  readonly watched: readonly KeyVersion[];
  /** The distinct commands, with and without keys. */
  readonly usedCommands: readonly CommandSpec[];
  readonly isReadOnly: boolean;
  /** The commands for which `commands` has only placeholders, such as PUBLISH. */
  readonly localCommands: readonly QueuedCommand[];
  readonly hasScripts: boolean;
  /** Whether the commands list or flush their whole keyspace. */
  readonly hasListing: boolean;
  /** Whether the settings of keyspace events or of the slow log may change between commands. */
  readonly setsParameters: boolean;
  /** Returns the error if the user has lost a permission that the leader does not check. */
  recheck(): Reply | undefined;
  readonly localRunner: LocalRunner | undefined;
}

/** Runs the commands of a transaction for which the leader gets only placeholders. */
export interface LocalRunner {
  /** Resolves when the next command has had its effects. Its reply may follow later. */
  runNext(onReply: (reply: Reply) => void): MaybePromise<void>;
  /** Called after the last effect of the transaction. Resolves when all replies have arrived. */
  finish(): MaybePromise<void>;
}

export type SubmitWaiter = (
  request: Pick<WaitRequest, 'keyspace' | 'slot' | 'transaction' | 'isReadOnly'>,
) => Promise<WaitOutcome>;

/** The time that a transaction gets for each word, about ten times what an idle machine needs. */
const MS_PER_WORD = 0.2;
/**
 * The time that a transaction gets for each command that its connection has pipelined before it.
 * That is how long a script may run without a pause.
 */
const MS_PER_EARLIER_COMMAND = 30;
/** The additional time for a listing, or for a @slow command, which may use whole collections. */
const SLOW_COMMAND_MS = 30_000;
/** The time to copy the largest value, for a command that can write it with a few bytes. */
const GROWING_MS = 8_000;
const ALL_EVENTS = 'AnKEm';

/** Returns the message for one attempt, with the rights and settings of this moment. */
export function describeWork(call: ClientCall, work: LeaderWork): TransactionMessage {
  const { args, command, keyspace, server, session, store } = call;
  const { multi, script } = work;
  const message = new TransactionMessage();
  message.flags = flagsOf(call, work);
  message.journal = journalOptionsOf(call, work);
  message.seed = (server.random.u32() >>> 16) * 2 ** 32 + server.random.u32();
  // A keyspace that has been dropped is refused when the message is submitted.
  const database = databaseAt(store.keyspaces, keyspace);
  message.database = database === keyspace ? undefined : database;
  if (multi === undefined) {
    message.args = args;
    message.command = command;
    message.script = script;
    message.lockedRun = work.lockedRun;
    message.wordCount = args.length;
    const key = onlyKeyOf(command, args);
    if (key === undefined) declareKeys(message, keysOf(command, args));
    else message.slot = slotOf(key);
  } else {
    const { commands, watched } = multi;
    message.queued = commands.content;
    message.versions = watched;
    message.wordCount = commands.wordCount + watched.length;
    message.otherSlot = commands.otherSlot;
    if (commands.slot === undefined) message.flags |= FLAG.isSlotGuessed;
    else message.slot = commands.slot;
  }
  // SORT finds further keys while it runs, and needs the user's rights for them.
  const findsKeys = multi !== undefined || script !== undefined || command.keys.find !== undefined;
  if (findsKeys) {
    message.rights = server.permissions.encode(session.account);
    message.libraries = server.scripts.libraries.checksumOf(store.libraries);
  }
  const maySpanSlots = (findsKeys || message.otherSlot !== undefined) && !server.isSingleSlot;
  if (maySpanSlots && !message.has(FLAG.isWaiting)) {
    const hasRemedy =
      work.runDirectly !== undefined || store.partitioning.refusal(keyspace) === undefined;
    if (hasRemedy) message.flags |= FLAG.retriesAcrossSlots;
  }
  return message;
}

function declareKeys(message: TransactionMessage, keys: readonly Buffer[]): void {
  if (keys.length === 0) message.flags |= FLAG.isSlotGuessed;
  else message.slot = slotOf(keys[0] as Buffer);
  for (let at = 1; at < keys.length && message.otherSlot === undefined; at++) {
    const slot = slotOf(keys[at] as Buffer);
    if (slot !== message.slot) message.otherSlot = slot;
  }
}

function flagsOf({ isTracked, server, session }: ClientCall, work: LeaderWork): number {
  let flags = 0;
  if (work.isOutOfMemory) flags |= FLAG.isOutOfMemory;
  if (work.lockedRun !== undefined) flags |= FLAG.mayWait;
  if (work.blocking !== undefined) flags |= FLAG.mayBlock;
  if (typeof work.blocking === 'function') flags |= FLAG.isWaiting;
  if (server.isSingleSlot) flags |= FLAG.isSingleSlot;
  if (isTracked) flags |= FLAG.isTracked;
  if (session.isNoTouch) flags |= FLAG.isNoTouch;
  if (session.isHttp) flags |= FLAG.isHttp;
  if (session.protocol === 3) flags |= FLAG.isResp3;
  return flags;
}

function journalOptionsOf(
  { server, session }: ClientCall,
  { multi, onWrite, script }: LeaderWork,
): JournalOptions {
  const { diagnostics, events } = server;
  const recordsWrites = session.tracking?.isNoLoop === true || onWrite !== undefined;
  // This node itself shows a single command to MONITOR and to the slow log.
  if (multi === undefined && script === undefined && !events.isOn && !recordsWrites) {
    return NO_EFFECTS;
  }
  // The replay drops what the settings at that position of the transaction exclude.
  const recordsAll = multi?.setsParameters === true;
  return {
    eventClasses: recordsAll ? ALL_EVENTS : events.isOn ? events.classes : '',
    monitoredAddress: diagnostics.hasMonitors ? session.remoteAddress : '',
    slowerThanUs: recordsAll ? 0 : diagnostics.slowLog.slowerThanUs,
    recordsWrites,
  };
}

/** Returns the time that a transaction gets in addition to the request timeout. */
export function extraMsOf(call: ClientCall, work: LeaderWork, message: TransactionMessage): number {
  const { args, command, server } = call;
  // A script may wait for a thread as long as it may then run.
  const waitingMs = message.has(FLAG.mayWait) ? 2 * server.scripts.slow.limitMs : 0;
  const ownMs = Math.floor(message.wordCount * MS_PER_WORD) + waitingMs;
  if (isOnOneString(command, args) && work.runDirectly !== undefined) {
    return ownMs + (command.traits.growsValue ? GROWING_MS : 0);
  }
  const earlierCount = Math.min(call.proposal?.countEarlier() ?? 0, server.limits.inFlightMax);
  return ownMs + earlierCount * MS_PER_EARLIER_COMMAND + (isSlow(call, work) ? SLOW_COMMAND_MS : 0);
}

function isSlow({ command: { categories } }: ClientCall, work: LeaderWork): boolean {
  if (work.multi !== undefined) return work.multi.hasListing;
  if (work.script !== undefined || work.blocking !== undefined) return false;
  return categories.includes('@slow') && !categories.includes('@string');
}
