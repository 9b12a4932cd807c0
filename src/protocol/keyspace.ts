// A keyspace is a named part of the store with its own replication, consistency, conflict rule,
// durability and limits. Presets name the usual choices of N, R and W (DeCandia et al.: "Dynamo"
// (SOSP 2007), section 4.5).

import { KvorumError } from '../base/errors.ts';
import type { KeyspaceNumber } from '../base/ids.ts';
import { keepLatest } from '../causality/siblings.ts';
import type { StoredObject } from '../causality/stored-object.ts';
import type { MergeRule } from '../merge/merge-function.ts';
import { type ConsistencyLevel, majority } from './consistency-level.ts';
import type { SizeLimit } from './size-limit.ts';

/**
 * What happens to concurrent values. `siblings`: all are kept. `latest`: the one with the latest
 * hybrid time is kept. `merge`: all are kept, and a read returns what a merge function makes of
 * them.
 */
export type ConflictRule = 'latest' | 'siblings' | 'merge';

/**
 * What each of the W copies of a write must have reached. `fsync`: the disk. `interval`: the memory
 * of the node, which syncs its log at intervals. The write is lost if all nodes that hold it crash
 * within that interval.
 */
export type Durability = 'fsync' | 'interval';

/** Number of copies, at least 1, by name of the data center. */
export type Copies = Readonly<Record<string, number>>;

/** The numbers above are reserved for the storage engine, for example for hints. */
export const KEYSPACE_NUMBER_MAX = 253;

/** Sets of replicas are the bits of a 32-bit integer. No cluster needs more copies. */
export const COPIES_MAX = 31;

export interface Keyspace {
  readonly number: KeyspaceNumber;
  readonly name: string;
  /** Number of copies of each key, each on a host of its own; 1 … COPIES_MAX. */
  readonly n: number;
  /** Number of copies in each data center, n in total. Undefined: in any data center. */
  readonly copies?: Copies | undefined;
  /** Number of answers that a read waits for. */
  readonly r: ConsistencyLevel;
  /** Number of copies that a write waits for, each as durable as `durability` says. */
  readonly w: ConsistencyLevel;
  readonly conflictRule: ConflictRule;
  /** Defined if and only if the conflict rule is `merge`. */
  readonly merge?: MergeRule | undefined;
  /**
   * Whether each read and write happens at one moment for everybody (leader/linear-keys.ts).
   * Then the rule is `latest`, and R and W are more than half of all copies.
   */
  readonly isLinearizable: boolean;
  /** Whether fallbacks replace absent primaries; if not, enough primaries must be alive. */
  readonly isSloppy: boolean;
  readonly durability: Durability;
  /** Default time to live in milliseconds; 0: values do not expire. */
  readonly ttlMs: number;
  readonly limits: ObjectLimits;
  /** A size limit of its own; see also sharesSizeLimit(). */
  readonly sizeLimit?: SizeLimit | undefined;
}

/**
 * Limits of one object. They apply to writes of clients. Merge, read repair and hinted handoff may
 * exceed them, so that replicas can always converge.
 */
export interface ObjectLimits {
  /** An object with more siblings is logged and counted. */
  readonly siblingsWarned: number;
  /** A write that would add a sibling beyond this number is refused. */
  readonly siblingsMax: number;
  /** The same limit for the encoded object with all its siblings, in bytes. */
  readonly objectBytesMax: number;
}

/**
 * The numbers of siblings are Riak's: clients that write with the context of their reads cause only
 * a handful. The size leaves room for the largest value that the servers accept, and its context.
 */
export const DEFAULT_LIMITS: ObjectLimits = {
  siblingsWarned: 25,
  siblingsMax: 100,
  objectBytesMax: 20 * 1024 * 1024,
};

/** Number of Redis databases. Each is a keyspace, whether it is configured or not. */
export const DATABASES = 16;

/**
 * Whether the keyspace is a Redis database without a configuration: its name is then its number,
 * which no other keyspace can have as its name. Most of these stay empty and must cost nothing.
 * Nodes of earlier versions do not know them.
 */
export function isPlainDatabase({ number, name }: Pick<Keyspace, 'number' | 'name'>): boolean {
  return name === String(number);
}

/**
 * Whether `maxmemory` counts and evicts the keys of the keyspace: it does for the databases that
 * every cluster has. A keyspace that an operator has added is never evicted by surprise.
 */
export function sharesSizeLimit(keyspace: Keyspace): boolean {
  const { number, name, isLinearizable, sizeLimit } = keyspace;
  if (isLinearizable || sizeLimit !== undefined) return false;
  const isSiblings = number === SIBLINGS_KEYSPACE.number && name === SIBLINGS_KEYSPACE.name;
  return number === 0 || isSiblings || isPlainDatabase(keyspace);
}

export const PRESETS = {
  quorum: (n: number) => ({ n, r: majority(n), w: majority(n) }),
  'fast-write': (n: number) => ({ n, r: n, w: 1 }),
  'fast-read': (n: number) => ({ n, r: 1, w: n }),
  eventual: (n: number) => ({ n, r: 1, w: 1 }),
  'local-quorum': (n: number) => ({ n, r: 'local-quorum', w: 'local-quorum' }),
  'each-quorum': (n: number) => ({ n, r: 'local-quorum', w: 'each-quorum' }),
} as const satisfies Record<string, (n: number) => Pick<Keyspace, 'n' | 'r' | 'w'>>;

export type Preset = keyof typeof PRESETS;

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
  // Three coordinators may each fill an object before they hear of each other, and the merged
  // object must fit into one frame between nodes.
  limits: { ...DEFAULT_LIMITS, objectBytesMax: 7 * 1024 * 1024 },
};

/**
 * Applies the conflict rule of the keyspace to the siblings of an object. Every write, merge and
 * read uses this function.
 */
export function resolved({ conflictRule }: Keyspace, object: StoredObject): StoredObject {
  return conflictRule === 'latest' ? keepLatest(object) : object;
}

/**
 * The keyspace with N, R and W capped to a topology with `hosts` hosts. With a single data center,
 * all copies are in it. Copies that were configured per data center are not capped: placement
 * refuses them if they are impossible.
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
 * The R of a read that misses no acknowledged write. No read of a linearizable keyspace does, and
 * it takes no levels.
 */
export function sureLevel({ isLinearizable }: Keyspace): 'quorum' | undefined {
  return isLinearizable ? undefined : 'quorum';
}

/** Finds a keyspace by its name, or by its number in digits. Throws NO_SUCH_KEYSPACE. */
export function keyspaceCalled(keyspaces: readonly Keyspace[], called: string): Keyspace {
  for (const keyspace of keyspaces) {
    if (keyspace.name === called || String(keyspace.number) === called) return keyspace;
  }
  throw noSuchKeyspace(keyspaces, called);
}

/** Throws NO_SUCH_KEYSPACE. */
export function keyspaceNumbered(keyspaces: readonly Keyspace[], number: KeyspaceNumber): Keyspace {
  for (const keyspace of keyspaces) if (keyspace.number === number) return keyspace;
  throw noSuchKeyspace(keyspaces, String(number));
}

function noSuchKeyspace(keyspaces: readonly Keyspace[], called: string): KvorumError {
  const message = `there is no keyspace "${called}"`;
  return new KvorumError('NO_SUCH_KEYSPACE', message, `There are: ${namesOf(keyspaces)}.`);
}

/** For example `default (0), siblings (1), and the databases up to 15`. */
export function namesOf(keyspaces: readonly Keyspace[]): string {
  const named = keyspaces.filter((each) => !isPlainDatabase(each));
  const names = named.map(({ number, name }) => `${name} (${number})`).join(', ');
  const hasPlain = named.length < keyspaces.length;
  return hasPlain ? `${names}, and the databases up to ${DATABASES - 1}` : names;
}

/** Reserved: no configuration can use this number. */
export const PURGE_KEYSPACE = 255 as KeyspaceNumber;
