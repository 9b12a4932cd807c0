// A keyspace is a named part of the store with its own replication, consistency, conflict rule,
// durability and limits. Presets name the usual choices of N, R and W (DeCandia et al.: "Dynamo"
// (SOSP 2007), section 4.5).

import { KvorumError } from '../../base/errors.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import { mergeLinearizable } from '../causality/linearizable-merge.ts';
import { keepLatest } from '../causality/siblings.ts';
import type { StoredObject } from '../causality/stored-object.ts';
import { mergeStored } from '../crdt/active-merge.ts';
import type { MergeRule } from '../merge/merge-function.ts';
import { type ConsistencyLevel, majority } from './consistency-level.ts';
import type { SizeLimit } from './size-limit.ts';

/**
 * How concurrent values are handled. `siblings`: all are kept. `latest`: the value with the latest
 * hybrid time is kept. `merge`: all are kept, and a read returns the result of a merge function.
 */
export type ConflictRule = 'latest' | 'siblings' | 'merge';

/**
 * When a replica acknowledges a write. With `fsync`, the write must be on disk. With `interval`, it
 * must be in the memory of the node, which syncs its log at intervals. The write is lost if all
 * nodes that hold it crash within that interval.
 */
export type Durability = 'fsync' | 'interval';

/**
 * Whether the slots of a keyspace are spread over the cluster (`slots`) or all stay on the same N
 * nodes (`none`). With `auto`, requests and operators decide; see topology/partitions.ts.
 */
export const PARTITION_SETTINGS = ['auto', 'slots', 'none'] as const;

export type PartitionSetting = (typeof PARTITION_SETTINGS)[number];

/**
 * With `connection`, the commands of a connection take effect in their order, and commands such as
 * MSET are atomic. With `key`, both keep only the order of each key.
 */
export const ORDER_SETTINGS = ['connection', 'key'] as const;

export type OrderSetting = (typeof ORDER_SETTINGS)[number];

/** Maps a data center name to its number of copies, at least 1. */
export type Copies = Readonly<Record<string, number>>;

/**
 * The highest user keyspace number. Higher numbers are reserved for the storage engine, for example
 * for hints.
 */
export const KEYSPACE_NUMBER_MAX = 253;

/**
 * Maximum replication factor, because replica sets are stored as the bits of a 32-bit integer. No
 * cluster needs more copies. A migrating slot can have twice as many replicas.
 */
export const COPIES_MAX = 31;

export interface Keyspace {
  /** The number under which the keys are stored. Clients see databaseOf() instead. */
  readonly number: KeyspaceNumber;
  /** The database number, if SWAPDB has made it differ from `number`. */
  readonly database?: number | undefined;
  readonly name: string;
  /** Number of copies of each key, each on a distinct host; 1 … COPIES_MAX. */
  readonly n: number;
  /**
   * Number of copies in each data center, n in total. If undefined, copies may be in any data
   * center.
   */
  readonly copies?: Copies | undefined;
  /** Number of responses that a read waits for. */
  readonly r: ConsistencyLevel;
  /** Number of copies that a write waits for, each as durable as `durability` requires. */
  readonly w: ConsistencyLevel;
  readonly conflictRule: ConflictRule;
  /** The merge rule. It is defined if and only if the conflict rule is `merge`. */
  readonly merge?: MergeRule | undefined;
  /**
   * Whether each read and write happens at one moment for everybody (leader/).
   * Then the rule is `latest`, and R and W are more than half of all copies.
   */
  readonly isLinearizable: boolean;
  /**
   * Whether each data center serves the mergeable commands by itself, without the log. Then R and W
   * are `local-quorum`, the rule is `latest`, and the order is `key`. Absent in other keyspaces.
   */
  readonly isActiveActive?: boolean | undefined;
  /** Whether fallbacks replace absent primaries; if not, enough primaries must be alive. */
  readonly isSloppy: boolean;
  readonly durability: Durability;
  /** The configured setting; `auto` by default. The topology has the mode that is in effect. */
  readonly partition?: PartitionSetting | undefined;
  /** `connection` by default. */
  readonly order?: OrderSetting | undefined;
  /** Default time to live in milliseconds; 0: values do not expire. */
  readonly ttlMs: number;
  readonly limits: ObjectLimits;
  /** The keyspace's own size limit; see also sharesSizeLimit(). */
  readonly sizeLimit?: SizeLimit | undefined;
  /**
   * Whether clients cannot use the keyspace. Background work may still refer to its number, so it
   * stays in the topology, as an unnamed database.
   */
  readonly isDropped?: boolean | undefined;
}

/** The settings that decide which replicas a request reaches. */
export type Quorums = Pick<Keyspace, 'n' | 'copies' | 'r' | 'w'>;

export function spansDataCenters({ copies }: Pick<Keyspace, 'copies'>): boolean {
  return copies !== undefined && Object.keys(copies).length > 1;
}

export function quorumsOf({ n, copies, r, w }: Quorums): Quorums {
  return { n, copies, r, w };
}

export function haveSameQuorums(one: Quorums, other: Quorums): boolean {
  const [a, b] = [one, other].map(({ copies = {} }) => String(Object.entries(copies).sort()));
  return one.n === other.n && a === b && haveSameLevels(one, other);
}

export function haveSameLevels(one: Quorums, other: Quorums): boolean {
  return one.r === other.r && one.w === other.w;
}

/**
 * Limits of one object. They apply to client writes. Merge, read repair and hinted handoff may
 * exceed them, so that replicas can always converge.
 */
export interface ObjectLimits {
  /** An object with more siblings than this threshold is logged and counted. */
  readonly siblingsWarned: number;
  /** A write that would add a sibling beyond this number is rejected. */
  readonly siblingsMax: number;
  /** Maximum size of the encoded object with all its siblings, in bytes. */
  readonly objectBytesMax: number;
}

/**
 * The sibling limits are the same as Riak's: clients that write with the context of their reads
 * cause only a handful of siblings. The size limit leaves room for the largest value that the
 * servers accept, plus its context.
 */
export const DEFAULT_LIMITS: ObjectLimits = {
  siblingsWarned: 25,
  siblingsMax: 100,
  objectBytesMax: 20 * 1024 * 1024,
};

/**
 * Limit for N times the size of an object. N coordinators may each add siblings up to the object
 * limit at the same time, and the merged object must fit into a frame of 24 MiB. With the rule
 * `latest` only one value remains.
 */
export const OBJECT_BYTES_OF_ALL_COPIES = 21 * 1024 * 1024;

/** Number of Redis databases. Each is a keyspace, whether it is configured or not. */
export const DATABASES = 16;

type Numbered = Pick<Keyspace, 'number' | 'database'>;

/** Returns the number by which clients, access rules and operators know the keyspace. */
export function databaseOf({ number, database = number }: Numbered): number {
  return database;
}

/** Returns the database number of the keyspace with this stored number. */
export function databaseAt(keyspaces: readonly Keyspace[], number: number): number {
  for (const keyspace of keyspaces) if (keyspace.number === number) return databaseOf(keyspace);
  return number;
}

/** Returns the same database with the keys that are stored under `number`. */
export function storedAs<Each extends Numbered>(keyspace: Each, number: number): Each {
  const { database = keyspace.number, ...rest } = keyspace;
  return { ...rest, number, ...(database !== number && { database }) } as Each;
}

/** Returns the keyspace as clients see it, with its database number as its only number. */
export function asDatabase<Each extends Numbered>(keyspace: Each): Each {
  return storedAs(keyspace, databaseOf(keyspace));
}

/**
 * Whether the keyspace is an unconfigured Redis database. Its name is then its number, which no
 * other keyspace can use as a name. Most such databases stay empty and must cost nothing.
 */
export function isPlainDatabase(keyspace: Numbered & Pick<Keyspace, 'name'>): boolean {
  return keyspace.name === String(databaseOf(keyspace));
}

/** Whether the keyspace is database 1 under the name that it has in every new cluster. */
export function isBuiltInSiblings(keyspace: Keyspace): boolean {
  const { name, number } = SIBLINGS_KEYSPACE;
  return databaseOf(keyspace) === number && keyspace.name === name;
}

/**
 * Whether `maxmemory` counts and evicts the keys of the keyspace. It does so for the databases that
 * every cluster has. A keyspace that an operator has added is never evicted implicitly.
 */
export function sharesSizeLimit(keyspace: Keyspace): boolean {
  const { isLinearizable, sizeLimit } = keyspace;
  if (isLinearizable || sizeLimit !== undefined || keyspace.isDropped) return false;
  return databaseOf(keyspace) === 0 || isBuiltInSiblings(keyspace) || isPlainDatabase(keyspace);
}

export const PRESETS = {
  quorum: (n: number) => ({ n, r: majority(n), w: majority(n) }),
  'fast-write': (n: number) => ({ n, r: n, w: 1 }),
  'fast-read': (n: number) => ({ n, r: 1, w: n }),
  eventual: (n: number) => ({ n, r: 1, w: 1 }),
  'local-quorum': (n: number) => ({ n, r: 'local-quorum', w: 'local-quorum' }),
  'each-quorum': (n: number) => ({ n, r: 'local-quorum', w: 'each-quorum' }),
  'active-active': (n: number) => ({ n, r: 'local-quorum', w: 'local-quorum' }),
} as const satisfies Record<string, (n: number) => Pick<Keyspace, 'n' | 'r' | 'w'>>;

export type Preset = keyof typeof PRESETS;

/** Everything that the preset `active-active` implies. */
export const ACTIVE_ACTIVE = {
  r: 'local-quorum',
  w: 'local-quorum',
  conflictRule: 'latest',
  order: 'key',
  isActiveActive: true,
} as const satisfies Partial<Keyspace>;

/** Whether R and W are part of the keyspace's guarantees, so that no other change may set them. */
export function hasFixedLevels({ isActiveActive = false, isLinearizable }: Keyspace): boolean {
  return isLinearizable || isActiveActive;
}

/** Whether two definitions agree on being linearizable and on being active-active. */
export function haveSameConsistency(one: Keyspace, other: Keyspace): boolean {
  return one.isLinearizable === other.isLinearizable && one.isActiveActive === other.isActiveActive;
}

export const DEFAULT_KEYSPACE: Keyspace = {
  number: 0 as KeyspaceNumber,
  name: 'default',
  ...PRESETS.quorum(3),
  conflictRule: 'latest',
  isLinearizable: false,
  isSloppy: true,
  durability: 'fsync',
  ttlMs: 0,
  limits: DEFAULT_LIMITS,
};

export const SIBLINGS_KEYSPACE: Keyspace = {
  ...DEFAULT_KEYSPACE,
  number: 1 as KeyspaceNumber,
  name: 'siblings',
  conflictRule: 'siblings',
  limits: { ...DEFAULT_LIMITS, objectBytesMax: OBJECT_BYTES_OF_ALL_COPIES / 3 },
};

/**
 * Returns the size limit of an object that an exclusive write leaves (causality/siblings.ts). Such
 * values do not add up, so they get the limit of the rule `latest`, unless `object-max` is lowered.
 */
export function exclusiveBytesMaxOf({ conflictRule, limits, n }: Keyspace): number {
  const { objectBytesMax } = limits;
  // A keyspace keeps its limit when a small cluster or another keyspace changes its N.
  const defaults = [3, n].map((copies) => Math.floor(OBJECT_BYTES_OF_ALL_COPIES / copies));
  if (conflictRule !== 'siblings' || !defaults.includes(objectBytesMax)) return objectBytesMax;
  return Math.max(objectBytesMax, DEFAULT_LIMITS.objectBytesMax);
}

/**
 * Applies the conflict rule of the keyspace to the siblings of an object. Every write, merge and
 * read uses this function.
 */
export function applyConflictRule({ conflictRule }: Keyspace, object: StoredObject): StoredObject {
  return conflictRule === 'latest' ? keepLatest(object) : object;
}

/** Merges two copies of a key, and applies the conflict rule of the keyspace. */
export function mergeCopies(keyspace: Keyspace, a: StoredObject, b: StoredObject): StoredObject {
  const merged = keyspace.isLinearizable ? mergeLinearizable(a, b) : mergeStored(a, b);
  return applyConflictRule(keyspace, merged);
}

/**
 * Returns the keyspace with N, R and W capped to a topology with `hosts` hosts. With a single data
 * center, all copies are placed in it. Copies that were configured per data center are not capped,
 * because placement rejects them if they are impossible.
 */
export function cappedTo(
  keyspace: Keyspace,
  hosts: number,
  dataCenters: readonly string[],
): Keyspace {
  if (keyspace.copies !== undefined) return keyspace;
  const n = Math.min(keyspace.n, hosts);
  const capped = (level: ConsistencyLevel) =>
    typeof level === 'number' ? Math.min(level, n) : level;
  const copies = dataCenters.length === 1 ? { [dataCenters[0] as string]: n } : undefined;
  return { ...keyspace, n, copies, r: capped(keyspace.r), w: capped(keyspace.w) };
}

/**
 * Returns the R with which a read sees every acknowledged write. Returns undefined for a
 * linearizable keyspace, where every read does so and consistency levels are not accepted.
 */
export function consistentReadLevel({ isLinearizable }: Keyspace): 'quorum' | undefined {
  return isLinearizable ? undefined : 'quorum';
}

/** Whether the text is the name of the keyspace, or its database number in digits. */
export function isCalled(keyspace: Keyspace, nameOrNumber: string): boolean {
  return keyspace.name === nameOrNumber || String(databaseOf(keyspace)) === nameOrNumber;
}

/** Finds a keyspace by its name, or by its database number. Throws NO_SUCH_KEYSPACE. */
export function findKeyspace(keyspaces: readonly Keyspace[], nameOrNumber: string): Keyspace {
  for (const keyspace of keyspaces) if (isCalled(keyspace, nameOrNumber)) return keyspace;
  throw noSuchKeyspace(keyspaces, nameOrNumber);
}

/** Finds a keyspace by its stored number. Throws NO_SUCH_KEYSPACE. */
export function findKeyspaceByNumber(
  keyspaces: readonly Keyspace[],
  number: KeyspaceNumber,
): Keyspace {
  for (const keyspace of keyspaces) if (keyspace.number === number) return keyspace;
  throw noSuchKeyspace(keyspaces, String(number));
}

/** Like findKeyspaceByNumber(), but returns undefined for a keyspace that has been dropped. */
export function keyspaceAt(keyspaces: readonly Keyspace[], number: number): Keyspace | undefined {
  for (const keyspace of keyspaces) if (keyspace.number === number) return keyspace;
  return undefined;
}

/** Throws NO_SUCH_KEYSPACE for a connection that has selected a keyspace before its drop. */
export function refuseDropped(keyspace: Keyspace): void {
  if (!keyspace.isDropped) return;
  const number = databaseOf(keyspace);
  const fix = 'Nothing was done. Select another keyspace; kvorum keyspace list shows them.';
  throw new KvorumError('NO_SUCH_KEYSPACE', `keyspace ${number} has been dropped`, fix);
}

function noSuchKeyspace(keyspaces: readonly Keyspace[], nameOrNumber: string): KvorumError {
  const message = `there is no keyspace "${nameOrNumber}"`;
  const fix = `There are: ${formatKeyspaceNames(keyspaces)}. Add one with kvorum keyspace create.`;
  return new KvorumError('NO_SUCH_KEYSPACE', message, fix);
}

/**
 * Formats the keyspaces for a message, for example `default (0), siblings (1), and the databases up
 * to 15`.
 */
export function formatKeyspaceNames(keyspaces: readonly Keyspace[]): string {
  const named = keyspaces.filter((each) => !isPlainDatabase(each));
  const names = named.map((each) => `${each.name} (${databaseOf(each)})`).join(', ');
  const hasPlain = named.length < keyspaces.length;
  return hasPlain ? `${names}, and the databases up to ${DATABASES - 1}` : names;
}

/** A keyspace with records of the node itself, and without keys of clients. */
export type RecordKeyspace = KeyspaceNumber & { readonly hasRecords: true };

/** The reserved keyspace that stores hints. No configured keyspace can use this number. */
export const HINTS_KEYSPACE = 254 as RecordKeyspace;
/** The internal keyspace for purge watermarks and other metadata. No configuration can use it. */
export const PURGE_KEYSPACE = 255 as RecordKeyspace;
