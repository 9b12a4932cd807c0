// Pure functions that compute the topology in which a keyspace is created, altered or dropped
// (keyspace-records.ts).
//
// A dropped keyspace stays in the topology, unnamed and unserved. Each node erases its copies. Once
// all members are up, a flush makes every earlier write obsolete, wherever a late message, a hint
// or a log entry may still carry it. Only then is the number free again.

import { KvorumError } from '../../base/errors.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import { majority } from '../../dynamo/protocol/consistency-level.ts';
import {
  DATABASES,
  DEFAULT_KEYSPACE,
  databaseAt,
  databaseOf,
  findKeyspace,
  findKeyspaceByNumber,
  hasFixedLevels,
  haveSameConsistency,
  haveSameQuorums,
  isBuiltInSiblings,
  isPlainDatabase,
  KEYSPACE_NUMBER_MAX,
  type Keyspace,
  type Quorums,
  quorumsOf,
  storedAs,
} from '../../dynamo/protocol/keyspace.ts';
import { isReader } from './consumer-records.ts';
import {
  applyPins,
  asDropped,
  findRecord,
  type KeyspaceRecord,
  withPin,
} from './keyspace-records.ts';
import type { PlacedTopology } from './placed-topology.ts';
import { withNextEpoch } from './steps.ts';
import type { AgreedTopology, Placement } from './topology.ts';

/**
 * Returns the stored number for a new keyspace: that of the database `wanted`, or else the first
 * number above the Redis databases that was never used, or else the first free number. `hasData`
 * tells whether a keyspace that was removed from the configuration has left data under a number.
 * Throws KEYSPACE_EXISTS.
 */
export function chooseNumber(
  topology: PlacedTopology,
  wanted: number | undefined,
  hasData: (number: KeyspaceNumber) => boolean,
): KeyspaceNumber {
  if (wanted !== undefined) {
    const { number = wanted } =
      topology.configured.find((each) => databaseOf(each) === wanted) ?? {};
    const why = whyTaken(topology, number);
    if (why === undefined) return number as KeyspaceNumber;
    throw new KvorumError('KEYSPACE_EXISTS', why, 'Choose another number, or leave it out.');
  }
  const length = KEYSPACE_NUMBER_MAX + 1 - DATABASES;
  const numbers = Array.from({ length }, (_, index) => (DATABASES + index) as KeyspaceNumber);
  const free = numbers.filter((number) => whyTaken(topology, number) === undefined);
  const isRecorded = (number: number) => findRecord(topology.definitions, number) !== undefined;
  const found =
    free.find((number) => !isRecorded(number) && !hasData(number)) ?? free.find(isRecorded);
  if (found !== undefined) return found;
  const why = `all keyspace numbers from ${DATABASES} to ${KEYSPACE_NUMBER_MAX} are in use`;
  const fix = 'Drop a keyspace, or give the number of an unused Redis database with --number.';
  throw new KvorumError('KEYSPACE_EXISTS', why, fix);
}

function whyTaken({ configured, definitions }: PlacedTopology, number: number): string | undefined {
  const { erasing } = findRecord(definitions, number) ?? {};
  const database = databaseAt(configured, number);
  if (erasing !== undefined) {
    return `number ${database} is not free until all nodes are up and have erased "${erasing}"`;
  }
  const known = configured.find((each) => each.number === number);
  if (known === undefined || isPlainDatabase(known)) return undefined;
  return `number ${database} belongs to the keyspace "${known.name}"`;
}

/**
 * Returns the next topology, in which the keyspace of this number has this definition. The unnamed
 * databases follow the quorums of keyspace 0, and so does `siblings` while it has the same quorums.
 */
export function withKeyspace(topology: PlacedTopology, keyspace: Keyspace): AgreedTopology {
  const { configured, definitions, epoch } = topology;
  const known = configured.find(({ number }) => number === keyspace.number);
  const isSame = known?.name === keyspace.name && haveSameConsistency(known, keyspace);
  const since = isSame ? (findRecord(definitions, keyspace.number)?.since ?? 0) : epoch + 1;
  let next = withRecord(withNextEpoch(topology), { keyspace, since }, known);
  for (const each of findDependents(configured, keyspace)) {
    const record = { since: 0, ...findRecord(definitions, each.number) };
    next = withRecord(next, { ...record, keyspace: { ...each, ...quorumsOf(keyspace) } }, each);
  }
  return next;
}

/** Returns the other keyspaces whose quorums change if `keyspace` gets this definition. */
export function findDependents(configured: readonly Keyspace[], keyspace: Keyspace): Keyspace[] {
  const first = findKeyspace(configured, '0');
  if (keyspace.number !== first.number || haveSameQuorums(first, keyspace)) return [];
  return configured.filter((each) => {
    const isBuiltIn = isBuiltInSiblings(each) && !hasFixedLevels(each);
    return isPlainDatabase(each) || (isBuiltIn && haveSameQuorums(each, first));
  });
}

/**
 * Returns the next topology, in which the keyspace is dropped. It gets the replicas of keyspace 0
 * at once, so that it puts no constraint on the members.
 */
export function withoutKeyspace(topology: PlacedTopology, known: Keyspace): AgreedTopology {
  const keyspace = asDropped(asPlainDatabase(topology, known));
  const record = { keyspace, since: topology.epoch + 1, erasing: known.name };
  return withRecord(withoutReaders(topology, databaseOf(known)), record, undefined);
}

/** Returns the next topology, without the search indexes and feed consumers of a database. */
function withoutReaders(topology: AgreedTopology, database: number): AgreedTopology {
  const indexes = topology.indexes?.filter((each) => each.database !== database);
  const consumers = topology.consumers?.filter((each) => {
    return !isReader(each) || each.database !== database;
  });
  return {
    ...withNextEpoch(topology),
    ...(indexes && { indexes }),
    ...(consumers && { consumers }),
  };
}

/**
 * Returns the next topology, in which the number of an erased keyspace is free. A Redis database is
 * served again, empty.
 */
export function withErasedKeyspace(
  topology: PlacedTopology,
  number: KeyspaceNumber,
): AgreedTopology {
  const known = findKeyspaceByNumber(topology.configured, number);
  const { isDropped: _, ...database } = known;
  const record = { keyspace: number < DATABASES ? database : known, since: topology.epoch + 1 };
  const partitions = topology.partitions?.filter(({ keyspace }) => keyspace !== number);
  // A node that had not learned of the drop may have added an index or a consumer since.
  return withRecord({ ...withoutReaders(topology, databaseOf(known)), partitions }, record, known);
}

function asPlainDatabase({ configured }: PlacedTopology, known: Keyspace): Keyspace {
  const quorums = quorumsOf(findKeyspace(configured, '0'));
  const number = databaseOf(known) as KeyspaceNumber;
  return storedAs({ ...DEFAULT_KEYSPACE, ...quorums, number, name: String(number) }, known.number);
}

/**
 * Stores a record. Each layout goes on serving the quorums that it has served for `known`, the
 * previous definition. Without `known`, there is no data that quorums would have to protect.
 */
export function withRecord(
  topology: AgreedTopology,
  record: KeyspaceRecord,
  known: Keyspace | undefined,
): AgreedTopology {
  const { keyspace } = record;
  const { number } = keyspace;
  const pin = <Side extends Omit<Placement, 'moving'>>(side: Side): Side => {
    const served = known && servedQuorums(applyPins(known, side.quorums), keyspace);
    const isPinned = served !== undefined && !haveSameQuorums(served, keyspace);
    return { ...side, quorums: withPin(side.quorums, number, isPinned ? served : undefined) };
  };
  const { moving } = topology.placement;
  const placement = { ...pin(topology.placement), ...(moving && { moving: pin(moving) }) };
  const others = topology.definitions?.filter((each) => each.keyspace.number !== number) ?? [];
  const definitions = [...others, record].sort((a, b) => a.keyspace.number - b.keyspace.number);
  return { ...topology, placement, definitions };
}

/** Only an empty keyspace becomes linearizable, so it can switch to majorities at once. */
function servedQuorums(served: Keyspace, { isLinearizable }: Keyspace): Quorums {
  if (!isLinearizable || served.isLinearizable) return served;
  return { ...served, r: majority(served.n), w: majority(served.n) };
}
