// What a data command gets: its arguments, the keys, and a place for its other effects. The same
// handler runs in two surroundings, and cannot tell which node it is on:
//
//                           keys                           effects
//   outside a transaction   quorum reads and writes        happen at once
//   in a transaction        the leader's view              are recorded in a journal
//
// A transaction is an EXEC, a script, or a single command on the leader, such as INCR or HSET.

import type { ByteSpan } from '../../base/bytes.ts';
import type { KvorumError } from '../../base/errors.ts';
import type { Clock, Random } from '../../base/host/host.ts';
import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { Dot } from '../../dynamo/causality/dot.ts';
import type { Rank } from '../../dynamo/causality/rank.ts';
import type { Execution, KeyView, Rewind } from '../../dynamo/protocol/execution.ts';
import type { Keyspace } from '../../dynamo/protocol/keyspace.ts';
import type { KeyAccesses } from '../../dynamo/protocol/messages/usage-messages.ts';
import type {
  GetOutcome,
  GetRequest,
  KeyList,
  KeyRequests,
  WriteOutcome,
  WriteRequest,
} from '../../dynamo/protocol/request.ts';
import type { SizeLimit } from '../../dynamo/protocol/size-limit.ts';
import type { Rights } from '../../parts/access/rights.ts';
import type { User } from '../../parts/access/user.ts';
import type { EncodingLimits } from '../../parts/datatypes/encoding-limits.ts';
import type { CommandLookup } from './command-index.ts';
import type { CommandSpec } from './command-spec.ts';
import type { Effects } from './effects.ts';
import type { LastDocument } from './json/last-document.ts';
import type { Reply } from './replies/reply.ts';
import type { ReplySize } from './replies/reply-size.ts';
import type { Scripts } from './scripts/scripts.ts';
import type { SharedWork } from './shared-work.ts';
import type { Journal } from './transactions/journal.ts';

export interface Call {
  readonly command: CommandSpec;
  /** Views of the received bytes, valid until the reply is written. */
  readonly args: readonly Buffer[];
  readonly keyspace: KeyspaceNumber;
  readonly keys: Keys;
  readonly effects: Effects;
  readonly caller: Caller;
  readonly environment: Environment;
  /** Whether the caller caches what it reads and must be notified of changes (CLIENT TRACKING). */
  readonly isTracked: boolean;
  /** Set if the command runs in a transaction, whose keys and journal are `keys` and `effects`. */
  readonly transaction: Transaction | undefined;
  /** Set if a script has called the command. */
  readonly script: ScriptState | undefined;
}

export interface Keys {
  /** Returns cluster time in milliseconds since 1970, against which keys expire. */
  nowMs(): number;
  get(request: GetRequest): MaybePromise<GetOutcome>;
  write(request: WriteRequest): MaybePromise<WriteOutcome>;
  /**
   * Returns the means to send requests for `keys` in batches with the requests of other clients, or
   * undefined if they must go to the leader. Absent in a transaction.
   */
  batch?(keyspace: KeyspaceNumber, keys: KeyList): KeyRequests | undefined;
  /** Whether client tracking needs the dots of the batched requests. */
  readonly isTracking?: boolean;
  /**
   * Whether a request that was rejected with OVERLOADED may be sent again. Absent in a transaction,
   * which was admitted as a whole.
   */
  readonly mayRetry?: boolean;
  /**
   * Runs a command as a transaction of its own. With `otherwise`, no keyspace is gathered for it:
   * that function runs instead, as it does without a majority. Absent in a transaction.
   */
  runAtomically?(call: Call, otherwise?: () => Promise<Reply>): Promise<Reply>;
  /** Like runAtomically(), and also identifies the version that the command has written. */
  runWrite?(call: Call): Promise<VersionedReply>;
  /**
   * Runs a function instead of the command's handler, as a transaction on this node. The leaders
   * lock the keys that it uses, so it may wait for other requests. Absent in a transaction.
   */
  runWithLocks?(call: Call, run: LockedRun): Promise<Reply>;
  /**
   * Runs a function that writes a key, and publishes an event of that write only after further
   * steps. The events of later writes wait for it. Absent in a transaction.
   */
  runWithLateEvent?(at: KeyInKeyspace, run: () => Promise<Reply>): Promise<Reply>;
}

export type KeyInKeyspace = Pick<WriteRequest, 'keyspace' | 'key'>;

/** One run of a transaction, which may be repeated. `call` gives access to its keys. */
export type LockedRun = (call: Call) => Promise<Reply>;

export interface VersionedReply {
  readonly reply: Reply;
  /** The dot of the command's last write; undefined if it has written nothing. */
  readonly dot: Dot | undefined;
  /** The rank of its key; undefined if the command has published no event. */
  readonly rank: Rank | undefined;
}

/** The properties of a client that affect the results of its commands. */
export interface Caller {
  readonly protocol: 2 | 3;
  readonly account: Permissions;
  /** Whether the reply is converted to JSON, so that no part of it may be encoded as RESP. */
  readonly isHttp: boolean;
  /** Whether the caller's commands leave the access times of keys unchanged (CLIENT NO-TOUCH). */
  readonly isNoTouch: boolean;
}

export interface Permissions {
  /** Undefined if the client has not logged in or the user has been deleted. */
  readonly user: User | undefined;
  readonly rights: Rights;
  /** Copy of `rights.mayAll`. For most users it is the only check made per command. */
  readonly mayAll: boolean;
}

/** The settings and caches that all commands of a node share. */
export interface Environment {
  readonly clock: Clock;
  readonly random: Random;
  readonly commands: CommandLookup<CommandSpec>;
  readonly scripts: Scripts;
  readonly work: SharedWork;
  readonly lastDocument: LastDocument;
  readonly settings: { readonly encodingLimits: EncodingLimits };
  /** Whether the keys of a command must be in one slot, as in Redis Cluster. */
  readonly isSingleSlot: boolean;
  /**
   * Converts a client's Unix time to cluster time if it is added. It is 0 unless the clocks were
   * set far back (node/time/cluster-time.ts).
   */
  readonly timeLeadMs: number;
  readonly limits: {
    readonly keyBytesMax: number;
    readonly valueBytesMax: number;
    /** Maximum number of concurrent requests of a command with many keys. */
    readonly inFlightMax: number;
    /** Maximum time for which a command repeats a request, in milliseconds. */
    readonly silentWaitMsMax: number;
  };
  readonly node: {
    readonly keyspaces: readonly Keyspace[];
    /** The source code of the function libraries. */
    readonly libraries: readonly string[];
    readonly limits: AccessStatistics;
    readonly servers: { hasRelease(release: number): boolean };
    /** Returns cluster time in milliseconds since 1970. */
    wallMs(): number;
  };
}

/** The access times and frequencies by which keys are evicted. */
export interface AccessStatistics {
  /** Whether any keyspace has a limit, or a policy for which accesses are recorded. */
  readonly isOn: boolean;
  limitOf(keyspace: KeyspaceNumber): SizeLimit;
  touch(keyspace: KeyspaceNumber, key: Pick<ByteSpan, 'bytes' | 'from' | 'length'>): void;
  accessesOf(keyspace: KeyspaceNumber, key: Buffer, ageMs: number): Promise<KeyAccesses>;
}

export interface ScriptState {
  /** The protocol that the script has chosen for the replies to its commands. */
  protocol: 2 | 3;
}

export interface Transaction {
  /** The slot that has selected the leader; undefined in a trial run. */
  readonly slot: Slot | undefined;
  /** The number by which the client knows the keyspace. The leader may have missed a SWAPDB. */
  readonly database: number;
  readonly keys: TransactionKeys;
  readonly journal: Journal;
  readonly replySize: ReplySize;
  /**
   * Whether a command may use a worker thread or other nodes. If not, it throws DECLINED instead,
   * because it would hold up its batch meanwhile.
   */
  readonly mayWait: boolean;
  /** Whether `maxmemory` was reached when the client's node received the transaction. */
  readonly isOutOfMemory: boolean;
  /**
   * The 48-bit seed of the next script or random command. It is the same in each run of a
   * transaction, so that a repeated run uses the keys that were loaded for it.
   */
  seed: number;
  /** For a single blocking command: whether it runs for the first time, or as a waiter. */
  readonly blocking: 'first' | 'waiting' | undefined;
  /** Throws if the run has been given up. Call it after each pause; see Execution.checkActive(). */
  checkActive(): void;
  /** Announces the data command that uses the keys from here on. */
  beginCommand(call: Call): void;
  /** Runs a command that is not a data command, such as INFO or PUBLISH for a script. */
  runServerCommand(call: Call): MaybePromise<Reply>;
}

/** The keys of one keyspace, with the writes that the transaction has made so far. */
export interface TransactionKeys extends Keys {
  /** Whether the run will be repeated; see Execution.isIncomplete. */
  readonly isIncomplete: boolean;
  /** Returns the reason why the transaction cannot use the slot, if any. May throw DECLINED. */
  refusalOf(slot: Slot): KvorumError | undefined;
  /** See Execution.savepoint(). */
  savepoint(): Rewind | undefined;
  /** Returns the leader's view of the keys. In a trial run it throws DECLINED. */
  onLeader(): Execution;
  /** Like onLeader(), for reading. It also works without the leader (read-only-run.ts). */
  view(): KeyView;
  /** Loads the keys of a command before it uses onLeader(), if a repetition would be slow. */
  prepare(call: Call): Promise<void> | undefined;
}

/**
 * Returns the call of another command in the same surroundings. All copies have the same fields in
 * the same order, so that V8 compiles each handler for a single shape.
 */
export function withCommand(
  call: Omit<Call, 'command' | 'args'>,
  command: CommandSpec,
  args: readonly Buffer[],
): { -readonly [Field in keyof Call]: Call[Field] } {
  const { keyspace, keys, effects, caller, environment, isTracked, transaction, script } = call;
  return {
    command,
    args,
    keyspace,
    keys,
    effects,
    caller,
    environment,
    isTracked,
    transaction,
    script,
  };
}

/** Returns the protocol of the reply: the client's, or the protocol that a script has chosen. */
export function protocolOf({ caller, script }: Call): 2 | 3 {
  return (script ?? caller).protocol;
}

/** The distance between the seeds of one transaction: 2^48 / φ, made odd. */
const SEED_STEP = 0x9e37_79b9_7f4b;

/** Returns the transaction's next seed. */
export function takeSeed(transaction: Transaction): number {
  const { seed } = transaction;
  transaction.seed = (seed + SEED_STEP) % 2 ** 48;
  return seed;
}

/** Thrown to abandon a run of a transaction that the client's node must submit in another form. */
export const DECLINED = new Error('the transaction must be submitted again');

/** Throws DECLINED if the command is about to wait while it holds up the leader. */
export function declineUnlessMayWait({ transaction }: Call): void {
  if (transaction?.mayWait === false) throw DECLINED;
}
