// The traits of a command: all that the server must know about it, besides what COMMAND reports.
// Code outside the table asks for a trait, never for a name. A row must state the essential traits,
// usually by picking a family from trait-families.ts.

type Words = readonly Buffer[];

/** A trait that may depend on the words of a call, whose arity has been checked. */
type ByArguments<Value> = Value | ((args: Words) => Value);

/** Where the handler can run. routing/command-path.ts chooses the path of a call from this. */
type Path =
  /** On the client's node, with quorum requests if it has keys. */
  | 'node'
  /** With quorum requests, or on the leader if its order or a transaction requires that. */
  | 'either'
  /** On the leader if it has several keys, and key by key where that is impossible. */
  | 'separable'
  /** Only on the leader's view of the keys. The handler is made with onLeader(). */
  | 'leader'
  /** On the leader, after the client's node has found the script. */
  | 'script';

/**
 * How a command with keys keeps its order in a pipeline. Under `order = "key"`, a command that does
 * not go to the leader waits only for the commands on its keys.
 */
export type KeyedOrder =
  /** It runs beside other plain commands, or follows earlier commands to the leader. */
  | 'plain'
  /** Like `plain`, for a read whose key follows a subcommand. */
  | 'plain-subcommand'
  /** It has one key, and goes to the leader without waiting for earlier replies. */
  | 'leader'
  /** It may follow earlier commands to the leader, and otherwise runs in its turn. */
  | 'sequenced'
  /** It cannot follow earlier commands to the leader, so it runs only beside plain commands. */
  | 'unsequenced'
  /** Like `unsequenced` for Kvorum's own client. For any other client it runs alone. */
  | 'conditional'
  /** It runs alone. */
  | 'exclusive';

/** The orders that ignore keys. command-order.ts explains the claims with the same names. */
export type KeylessOrder =
  | 'barrier'
  | 'query'
  | 'free'
  | 'observer'
  | 'deferred'
  /** Deferred, and never ahead of an earlier write. */
  | 'message'
  /** It modifies the reply to the next command, or the tracking of its keys. */
  | 'reply-modifier'
  | 'tracking-modifier';

/** A `transaction` may use any keys, and goes to the leader without waiting for earlier replies. */
export type Order = KeyedOrder | KeylessOrder | 'transaction';

/** What happens to a command after MULTI. routing/local-commands.ts has the rule for each value. */
export type InTransaction =
  /** It has keys, and the leader runs it. Its handler must need no more than a Call. */
  | 'atomic'
  /** It runs at once instead of being queued. */
  | 'immediate'
  | 'refused'
  /** It neither depends on later commands with keys nor affects them. */
  | 'independent'
  /** It lists or deletes all keys, and can do so in the atomic part. */
  | 'listing'
  | 'flush'
  /** It reads keys that it does not declare, and cannot do so in the atomic part. */
  | 'inspection'
  | 'message'
  /** It changes how the later commands run. */
  | 'selection'
  | 'login'
  | 'touch-mode'
  | 'settings'
  /** It uses the script cache. */
  | 'script-load'
  | 'script-look-up'
  | 'script-flush';

type InScript =
  | 'allowed'
  /** Allowed, but it may ask other nodes, so the script must run where it can wait. */
  | 'waiting'
  /** Redis forbids it too. */
  | 'forbidden'
  /** Redis allows it, and Kvorum does not. */
  | 'unsupported';

/** What a write does to the elements for which blocked clients wait (waiter-rules.ts). */
export type WaiterEffect = 'any' | 'adds' | 'takes' | 'none';

/** The reply of a read that routing/instant-reads.ts can serve. */
export type InstantReply = 'value' | 'values' | 'count';

/** The request to the store for a call on the fast path. A versioned request has a context. */
export type FastPath = 'read' | 'write' | 'delete' | 'versioned-read' | 'versioned-write';

/** The traits that every command must state, because no default is safe for them. */
interface EssentialTraits {
  readonly path: Path;
  readonly order: ByArguments<Order>;
  /**
   * Whether it updates the access time of its keys; with `always`, even under CLIENT NO-TOUCH. As
   * in Redis, inspecting a key does not count as using it. A new value has its own timestamp.
   */
  readonly touchesKeys: boolean | 'always';
  readonly inTransaction: InTransaction | ((args: Words) => 'independent' | 'inspection');
  readonly inScript: ByArguments<InScript>;
}

/** Most commands have none of these traits. */
interface SpecialTraits {
  /** Set if its simplest calls bypass the handler. resp-parser.ts must recognize these calls. */
  readonly fastPath: FastPath | undefined;

  /** It is refused until all members of the cluster run this release (release-gate.ts). */
  readonly release: number | undefined;

  // Size (command-size.ts)
  /** Maximum number of arguments, not counting the name. */
  readonly argumentsMax: number;
  /** It has no keys, but its arguments are client data instead of names and options. */
  readonly carriesData: boolean;

  // Reads
  readonly instantRead: InstantReply | undefined;
  /** Equal reads of different clients must not share a reply. */
  readonly hasPrivateReply: boolean;
  /** Its reply can be long, and depends only on the version of the collection. */
  readonly hasCacheableReply: boolean;
  /** It lists or counts keys without naming them. */
  readonly listsKeys: boolean;
  /** One node answers for the whole cluster, unless nodes behave as in Redis Cluster. */
  readonly isClusterWide: boolean;

  // Writes
  /** It adds to a collection or a counter, so it runs even if its client may have given up. */
  readonly onlyAdds: boolean;
  /** Its reply is a number, an id or a status, whatever its key holds. Default: `onlyAdds`. */
  readonly hasShortReply: boolean;
  /**
   * Whether concurrent calls in different data centers have a meaningful merge, so that an
   * active-active keyspace runs them without the log (routing/direct-keys.ts).
   */
  readonly isMergeable: boolean | ((args: Words) => boolean);
  /** It reads collections of any type, locally if they are mergeable (routing/local-reads.ts). */
  readonly readsAnyCollection: boolean;
  /** It can write the largest value with a few bytes. */
  readonly growsValue: boolean;
  /** It may write in several steps, which a snapshot must not separate. */
  readonly writesInSteps: boolean;
  /** Whether a call of a separable command also reads the key that it writes. */
  readonly readsDestination: ((args: Words) => boolean) | undefined;
  /** CLIENT PAUSE WRITE delays it, although it lacks the flag `write`. */
  readonly pausesAsWrite: boolean;

  // Blocking
  /** Whether a call may wait for a key (access/blocking.ts). */
  readonly mayBlock: ((args: Words) => boolean) | undefined;
  readonly unblocksOnDelete: boolean;
  readonly waiterEffect: ByArguments<WaiterEffect>;

  // Transactions and scripts
  readonly transactionStep: 'begin' | 'commit' | 'abort' | undefined;
  /** How its first argument identifies the script that it runs. */
  readonly scriptSource: 'text' | 'sha' | 'function' | undefined;
  /** The settings that affect it, besides the encoding limits of its own data type. */
  readonly dependsOn: 'eviction-policy' | 'all-encodings' | undefined;

  // Keyspaces and channels
  /** The keyspaces that it uses although it names no key. */
  readonly wholeKeyspaces: 'selected' | 'all' | undefined;
  /** Returns the arguments that name databases. */
  readonly namedDatabases: ((args: Words) => Words) | undefined;
  /** It may use keys outside the selected keyspace, so it waits for every SWAPDB. */
  readonly crossesKeyspaces: boolean;
  readonly publishesTo: 'channels' | 'shardChannels' | undefined;
  readonly subscribesTo: 'channels' | 'shardChannels' | 'patterns' | undefined;

  // Connections
  /** It may change the selected keyspace. */
  readonly maySelect: boolean;
  readonly setsProtocol: boolean;
  /** It is never paused, so that CLIENT UNPAUSE gets through, and uses up no CLIENT CACHING. */
  readonly managesClients: boolean;
  /** It changes what a connection receives besides replies, so an HTTP request cannot use it. */
  readonly needsConnection: boolean;
  /** A RESP2 connection may send it while it has subscriptions. */
  readonly isForSubscribers: boolean;
  /** The Sentinel port serves it, possibly without a login (sentinel-port.ts). */
  readonly isOnSentinelPort: boolean;
  /** What it reveals about the client (redirects.ts). */
  readonly redirectHint: 'follows-ask' | 'lists-commands' | 'lists-keys' | undefined;

  // Permissions and logs
  /** The Redis command that gives the same access. An ACL rule that denies it denies both. */
  readonly redisEquivalent: string | undefined;
  /** It shows keys or values of every keyspace, so an ACL rule `db=` denies it. */
  readonly showsAllKeyspaces: boolean;
  /** ACL LOG does not record that it was denied. */
  readonly hidesDenial: boolean;
  /** Whether MONITOR and the slow log must hide the word at this index. */
  readonly isSecret: ((args: Words, at: number) => boolean) | undefined;
  /** The slow log and the latency monitor ignore it. */
  readonly isSlowByRequest: boolean;
}

export interface Traits extends EssentialTraits, SpecialTraits {}
export interface RowTraits extends EssentialTraits, Partial<SpecialTraits> {}

const DEFAULT_ARGUMENTS_MAX = 10_000;

/** Adds the omitted traits. All results have the same shape, so reading a trait is monomorphic. */
export function completeTraits(row: RowTraits): Traits {
  return {
    path: row.path,
    order: row.order,
    touchesKeys: row.touchesKeys,
    inTransaction: row.inTransaction,
    inScript: row.inScript,
    fastPath: row.fastPath,
    release: row.release,
    argumentsMax: row.argumentsMax ?? DEFAULT_ARGUMENTS_MAX,
    carriesData: row.carriesData ?? false,
    instantRead: row.instantRead,
    hasPrivateReply: row.hasPrivateReply ?? false,
    hasCacheableReply: row.hasCacheableReply ?? false,
    listsKeys: row.listsKeys ?? false,
    isClusterWide: row.isClusterWide ?? false,
    onlyAdds: row.onlyAdds ?? false,
    hasShortReply: row.hasShortReply ?? row.onlyAdds ?? false,
    isMergeable: row.isMergeable ?? false,
    readsAnyCollection: row.readsAnyCollection ?? false,
    growsValue: row.growsValue ?? false,
    writesInSteps: row.writesInSteps ?? false,
    readsDestination: row.readsDestination,
    pausesAsWrite: row.pausesAsWrite ?? false,
    mayBlock: row.mayBlock,
    unblocksOnDelete: row.unblocksOnDelete ?? false,
    waiterEffect: row.waiterEffect ?? 'any',
    transactionStep: row.transactionStep,
    scriptSource: row.scriptSource,
    dependsOn: row.dependsOn,
    wholeKeyspaces: row.wholeKeyspaces,
    namedDatabases: row.namedDatabases,
    crossesKeyspaces: row.crossesKeyspaces ?? false,
    publishesTo: row.publishesTo,
    subscribesTo: row.subscribesTo,
    maySelect: row.maySelect ?? false,
    setsProtocol: row.setsProtocol ?? false,
    managesClients: row.managesClients ?? false,
    needsConnection: row.needsConnection ?? false,
    isForSubscribers: row.isForSubscribers ?? false,
    isOnSentinelPort: row.isOnSentinelPort ?? false,
    redirectHint: row.redirectHint,
    redisEquivalent: row.redisEquivalent,
    showsAllKeyspaces: row.showsAllKeyspaces ?? false,
    hidesDenial: row.hidesDenial ?? false,
    isSecret: row.isSecret,
    isSlowByRequest: row.isSlowByRequest ?? false,
  };
}

/** Returns the value that a trait has for the words of a call. */
export function resolveTrait<Value extends string>(trait: ByArguments<Value>, args: Words): Value {
  return typeof trait === 'string' ? trait : trait(args);
}
