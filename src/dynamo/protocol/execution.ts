// The interface between the servers and the replicated log (leader/). A server submits
// a transaction, such as a command or a script, as an opaque payload. The leader of the
// transaction's slot passes it to the runner that its own server has registered, and logs the
// writes.
//
// A transaction may run several times before it is logged, for example because a key was not in
// memory or a follower had a newer version. Only the writes and the result of the last run count,
// so a runner must have no other effects.

import type { KvorumError } from '../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { CollectionId } from '../../parts/datatypes/envelope.ts';
import type { HeadCache } from '../../parts/datatypes/head-cache.ts';
import type { ByteRange, StringValue } from '../../parts/datatypes/strings/excerpt.ts';
import type { PagedString } from '../../parts/datatypes/strings/paged-string.ts';
import type { Pages } from '../../parts/datatypes/tree/pages.ts';
import type { Rank } from '../causality/rank.ts';
import type { KeyAt } from './addressing.ts';
import type { Keyspace } from './keyspace.ts';
import type { Payload } from './payload.ts';
import type {
  CommandStream,
  Failure,
  GetOutcome,
  LiveValue,
  NoResponse,
  NotApplied,
  WriteOutcome,
  WriteReceipt,
  WriteRequest,
} from './request.ts';
import type { Issuer } from './write-guard.ts';

/** Maximum size of a transaction, and of the encoded objects that one transaction writes. */
export const TRANSACTION_BYTES_MAX = 21 * 1024 * 1024;

export interface Transactions {
  /** Runs a transaction atomically on the leader of its slot, and reports to the request. */
  submit(request: TransactionRequest): void;
  /**
   * Runs a transaction now and after each write to one of the given keys, until it does not
   * decline. Transactions that wait for the same key run in the order in which they were blocked.
   */
  wait(request: WaitRequest): RunningWait;
  /** Registers the function that runs transactions when this node is the leader. */
  setRunner(runner: TransactionRunner): void;
  /**
   * Counts the nodes that have an acknowledged write. Waits for the members that are about to apply
   * it, until there are enough.
   */
  countCopies(request: CopyCountRequest): Promise<number>;
}

export interface CopyCountRequest {
  readonly receipt: WriteReceipt;
  readonly needed: number;
  /** By default the request timeout. */
  readonly timeoutMs: number | undefined;
  readonly isCancelled: () => boolean;
}

/** How a command of any kind travels to its leader. */
export interface ProposalRequest {
  readonly keyspace: KeyspaceNumber;
  /** Time that the command may take in addition to the request timeout. */
  readonly extraMs?: number | undefined;
  /** The command's Proposal, if it has a place in a client queue. Otherwise the log makes one. */
  readonly proposal?: object | undefined;
  readonly stream?: CommandStream | undefined;
  /** Absent if the command is no write or transaction. */
  readonly issuer?: Issuer | undefined;
  /**
   * The only key of a mergeable command in an active-active keyspace. A primary in this data
   * center then runs the command instead of the leader (leader/direct/). The key is valid until the
   * outcome.
   */
  readonly directKey?: Buffer | undefined;
  /** Whether the transaction is one command that only reads. */
  readonly isSingleRead?: boolean | undefined;
  /** Whether the command needs no order towards the adjacent such commands on other keys. */
  readonly isOrderedByKey?: boolean | undefined;
  /**
   * Whether the submitter may run the command itself after the log has failed to. The later
   * commands of its client queue then wait, as after a decline.
   */
  readonly isLeaderOptional?: boolean | undefined;
  /**
   * `declared`: listKeys() has keys of several slots. `refused`: a leader has declined the
   * transaction because it has used a slot of another replica group.
   */
  readonly otherSlots?: 'declared' | 'refused' | undefined;
  /** Whether this node must run the transaction itself, even if its keys have one leader. */
  readonly needsCoordination?: boolean | undefined;
  /** Yields the keys that a transaction declares or watches. They are valid until the outcome. */
  listKeys?(): Iterable<Buffer>;
  /**
   * This method runs the command without the log, if there is no majority when its turn comes. It
   * never rejects. Undefined if the command must fail then.
   */
  readonly runDirectly?: (() => Promise<unknown>) | undefined;
}

/** A request must not change until its outcome is known. */
export interface TransactionRequest extends ProposalRequest {
  /** The slot of the first key, which selects the leader. */
  readonly slot: Slot;
  readonly transaction: Payload;
  readonly issuer: Issuer;
  /** Whether its connection is known to follow the slot map. */
  readonly isFromClusterClient?: boolean | undefined;
  /** Called once, and never before submit() has returned. */
  onOutcome(outcome: SubmittedOutcome): void;
  /** Tells the metrics whether the read of a string has found no key. */
  isMiss?(result: Payload): boolean;
}

/**
 * `direct`: runDirectly() has finished. `failed`: nothing was written, because of OVERLOADED,
 * NO_SUCH_KEYSPACE, VALUE_TOO_LARGE, or a KvorumError that the runner has thrown.
 */
export type SubmittedOutcome = TransactionOutcome | Failure | { readonly kind: 'direct' };

export interface WaitRequest extends Pick<TransactionRequest, 'keyspace' | 'slot' | 'transaction'> {
  readonly keys: readonly WaitedKey[];
  /** The cluster time at which the leader first found nothing for the command. */
  readonly blockedAtMs: number;
  /** Infinity for no timeout. */
  readonly timeoutMs: number;
  readonly isReadOnly: boolean;
  /** Set if the transaction has keys of several slots. */
  readonly acrossSlots?: WaitAcrossSlots | undefined;
}

/** What a wait needs if no leader has all its keys (leader/blocking/key-watchers.ts). */
export interface WaitAcrossSlots {
  /** The keys that the transaction waits for, and its other keys. */
  readonly allKeys: readonly Buffer[];
  /** Whether the mere passing of time may have given the transaction something to take. */
  readonly dependsOnTime: boolean;
  /** Returns a transaction that changes nothing, and declines while the need is not met. */
  createProbe(waited: WaitedKey): Payload;
  /** Returns how many waiters the key could serve, given the result of a probe. */
  countServable(result: Payload): number;
}

export interface WaitedKey {
  readonly key: Buffer;
  /**
   * If a transaction declines, the key has nothing for the other transactions with this need
   * either.
   */
  readonly need: string;
}

/** How a command is ordered with the blocked commands of its keys. */
export interface WaiterRule {
  /**
   * When the command waits for a key that is reserved for blocked commands. A reserved key is
   * _congested_ if another command has waited long for it.
   */
  readonly yields: 'always' | 'if-congested' | 'never';
  /** Whether its writes can end the wait of a blocked command. */
  readonly wakes: boolean;
}

export const DEFAULT_WAITER_RULE: WaiterRule = { yields: 'always', wakes: true };

/** The state of a key that has blocked commands. Unless they are idle, the key is reserved. */
export type WaitersState = 'idle' | 'unserved' | 'congested';

export function mustYield({ yields }: WaiterRule, state: WaitersState | undefined): boolean {
  return state === 'congested' ? yields !== 'never' : state === 'unserved' && yields === 'always';
}

export interface RunningWait {
  /** Rejects with the errors of a SubmittedOutcome. */
  readonly outcome: Promise<WaitOutcome>;
  /** Ends the wait early. The outcome is still `executed` if the leader was faster. */
  cancel(): void;
}

/** `waited`: the time is up or the wait was cancelled, and the transaction has had no effect. */
export type WaitOutcome = TransactionOutcome | { readonly kind: 'waited' };

export type TransactionOutcome =
  | {
      readonly kind: 'executed';
      readonly result: Payload;
      /** Undefined if the transaction wrote nothing. */
      readonly receipt: WriteReceipt | undefined;
    }
  | NotApplied
  | Extract<WriteOutcome, { kind: 'indeterminate' }>;

/**
 * Runs a transaction and returns its result, which may have any size. If it throws or rejects with
 * a KvorumError, its writes are undone. A run whose promise is pending for long is abandoned (see
 * Execution.checkActive), and the transaction begins again beside the other commands, with locks.
 */
export type TransactionRunner = (
  transaction: Payload,
  execution: Execution,
) => MaybePromise<Payload>;

/**
 * What the leader has done about the expiring fields of a hash. `freed`: it has only removed fields
 * that had expired earlier. `deleted`: no field is left.
 */
export type FieldExpiry = 'unchanged' | 'freed' | 'expired' | 'deleted';
export type FieldExpiryListener = (at: KeyAt, expiry: FieldExpiry, rank: Rank) => void;

/** The pages of one collection. Their changes are undone and logged like the writes of keys. */
export interface StoredPages extends Pages {
  /** NO_PAGES until the first page is written. */
  readonly id: CollectionId;
  /** Gives the pages to another key. Returns false if they must be copied instead. */
  moveTo(key: Buffer): boolean;
  /** Like PagedString.read() on these pages, but faster. */
  readString?(string: PagedString, ranges: readonly ByteRange[] | undefined): StringValue;
}

/**
 * If a command has made the run incomplete, undoes its writes and returns a promise, after which
 * the command must run again.
 */
export type Rewind = () => Promise<void> | undefined;

/** What a command needs to read collections, on the leader or without it (replica-reads.ts). */
export interface KeyView {
  /** A view that only reads need not know it. */
  readonly keyspace?: Keyspace;
  /** Cluster time in milliseconds since 1970. It does not advance during the run. */
  readonly nowMs: number;
  readonly heads: Pick<HeadCache, 'get' | 'set'>;
  /** Returns the newest value of a key. Throws like Execution.get(). */
  peek(key: Buffer): LiveValue | undefined;
  /** Returns the pages of the key's collection, or with NO_PAGES those of a new collection. */
  pagesOf(key: Buffer, id: CollectionId): StoredPages;
}

/**
 * The keyspace as one run of a transaction sees it: with all earlier commands and its own writes.
 */
export interface Execution extends KeyView {
  readonly keyspace: Keyspace;
  /** Whether the run has one key and no leader (objects/direct-execution.ts). It cannot pause. */
  readonly isDirect?: boolean;
  /**
   * Whether a key had to be read from disk and was reported as missing instead. The run is then
   * discarded, and repeated when all such keys are loaded, so the runner may return early.
   */
  readonly isIncomplete: boolean;
  /** The number of commands that follow the transaction in its stream, and may run with it. */
  readonly laterCommandCount: number;
  /** Shared by all runs of a batch. */
  readonly heads: HeadCache;
  /** The runner may set this to report expired fields itself. Otherwise the leader does. */
  onFieldExpiry?: FieldExpiryListener | undefined;
  /**
   * The runner sets this for a command such as MSET. It may then span slots whatever the keyspace's
   * `partition` setting is, and does not make the keyspace unpartitioned.
   */
  isAdmitted?: boolean;
  /** The runner sets this before each command. */
  waiterRule?: WaiterRule;
  /** The runner sets this before each command that overwrites nothing, such as a push. */
  onlyAdds?: boolean;
  /** The runner may set this to learn of each use of a key. The key is valid during the call. */
  onKey?: ((key: Buffer) => void) | undefined;
  /**
   * Called before the write of a key that another client may have written in the same batch. The
   * replicas get only the last write, so they never report the earlier write.
   */
  onOverwrite?: ((key: Buffer) => void) | undefined;
  /** Reads a key, and first expires the due fields of a hash. Throws the error of refusalOf(). */
  get(key: Buffer): Exclude<GetOutcome, NoResponse>;
  /** Whether the key existed before the writes that are not logged yet. Throws like get(). */
  hadKey(key: Buffer): boolean;
  /**
   * Writes a key, and copies what it keeps of the request. Each write gets its own dot. Throws
   * VALUE_TOO_LARGE, TOO_MANY_SIBLINGS and the error of refusalOf(), and has then changed nothing.
   * `isAlone` means that the write depends on no earlier read of its key, as in a single SET.
   */
  write(
    request: WriteRequest,
    isAlone?: boolean,
  ): Extract<WriteOutcome, { kind: 'ok' | 'condition-failed' }>;
  /** Calls `visit` with the current rank of each key that the transaction has used. */
  visitRanks?(visit: (slot: Slot, key: Buffer, rank: Rank) => void): void;
  /** Returns the reason why the transaction cannot use keys of the slot, or undefined if it can. */
  refusalOf(slot: Slot): KvorumError | undefined;
  /** Whether this run has tried to use a slot for which refusalOf() returns an error. */
  readonly hasRefusedSlot: boolean;
  /**
   * Loads keys so that reading them does not make the run incomplete. Returns undefined if they are
   * in memory. Only a run that is too long to repeat needs this.
   */
  load(keys: Iterable<Buffer>): Promise<void> | undefined;
  /**
   * Throws a KvorumError if the run has been given up, as every use of a key then does. A runner
   * calls this after each pause, so that it also stops if it uses no key or catches the errors.
   */
  checkActive?(): void;
  /** Called before each command with keys, for which the run gets more time. */
  noteCommand?(): void;
  /**
   * Announces a long run. Unless the transaction already runs beside the other commands, this
   * throws a KvorumError, and the transaction begins again there.
   */
  requireLargeTransaction(): void;
  /**
   * Like requireLargeTransaction(), and resolves when the running commands are logged or undone.
   * They may have read keys before this transaction locked them.
   */
  awaitRunningCommands(): Promise<void>;
  /** Undoes the writes of the transaction. */
  undo(): void;
  /**
   * Returns undefined unless the run should wait for the disk command by command, because it is too
   * slow to repeat, as `isSlow` may state. Call it before a command, and its result after it.
   */
  savepoint?(isSlow: boolean): Rewind | undefined;
  /**
   * Undoes the transaction's writes, and marks it as one that the submitter will send again in
   * another form. Its result is delivered. The later commands of its client queue are refused.
   */
  decline(): void;
}
