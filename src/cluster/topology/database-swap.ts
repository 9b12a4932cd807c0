// Pure functions that compute the topologies of SWAPDB. No key moves: two keyspaces exchange their
// definitions, with their names and database numbers, and keep only their stored numbers.
//
//   close    no node starts a command in the two keyspaces
//   swap     once every member has stored the closing and finished its earlier commands
//   reopen   instead of the swap, if that takes too long
//
// So at no time do two nodes serve one database from different keyspaces.

import { KvorumError } from '../../base/errors.ts';
import {
  databaseOf,
  findKeyspace,
  findKeyspaceByNumber,
  haveSameConsistency,
  haveSameQuorums,
  isBuiltInSiblings,
  type Keyspace,
  storedAs,
} from '../../dynamo/protocol/keyspace.ts';
import { listDatabases } from './keyspace-records.ts';
import { withRecord } from './keyspace-steps.ts';
import type { PlacedTopology } from './placed-topology.ts';
import { withNextEpoch } from './steps.ts';
import type { AgreedTopology, Closing } from './topology.ts';

/** Returns the keyspaces of two databases. Throws NO_SUCH_KEYSPACE or BAD_OPTION. */
export function findSwappable(
  { configured }: PlacedTopology,
  databases: readonly number[],
): readonly [Keyspace, Keyspace] {
  const usable = listDatabases(configured);
  const [a, b] = databases.map((each) => findKeyspace(usable, `${each}`)) as [Keyspace, Keyspace];
  // Every cluster has database 1 with siblings, and Redis clients see only the newest sibling.
  const ruleOf = (each: Keyspace) =>
    isBuiltInSiblings(each) && each.merge === undefined ? 'latest' : each.conflictRule;
  const [option] =
    Object.entries({
      consistency: !haveSameConsistency(a, b),
      'N, R or W': !haveSameQuorums(a, b),
      'conflict rule': ruleOf(a) !== ruleOf(b) || a.merge?.name !== b.merge?.name,
      quorum: a.isSloppy !== b.isSloppy,
      durability: a.durability !== b.durability,
      ttl: a.ttlMs !== b.ttlMs,
      'partition setting': (a.partition ?? 'auto') !== (b.partition ?? 'auto'),
    }).find(([, differs]) => differs) ?? [];
  if (option === undefined) return [a, b];
  const why = `databases ${databaseOf(a)} and ${databaseOf(b)} differ in their ${option}`;
  const fix =
    'Nothing was swapped. Give both the same options with kvorum keyspace alter, or with ' +
    'kvorum keyspace create NAME --number N.';
  throw new KvorumError('BAD_OPTION', why, fix);
}

/** Returns the next topology, in which two databases are closed. Throws like findSwappable(). */
export function withClosing(
  topology: PlacedTopology,
  databases: readonly number[],
  id: number,
): AgreedTopology {
  const keyspaces = findSwappable(topology, databases).map(({ number }) => number);
  return { ...withNextEpoch(topology), closing: { keyspaces, id, since: topology.epoch + 1 } };
}

export function withoutClosing(topology: AgreedTopology): AgreedTopology {
  const { closing: _, ...next } = withNextEpoch(topology);
  return next;
}

/**
 * Returns the next topology, in which the closed databases are swapped and open. Both records get
 * the epoch of the closing, so a node that has lost its disk cannot use the earlier numbers. Throws
 * like findSwappable().
 */
export function withSwap(topology: PlacedTopology, { keyspaces, since }: Closing): AgreedTopology {
  const closed = keyspaces.map((number) => findKeyspaceByNumber(topology.configured, number));
  const [a, b] = findSwappable(topology, closed.map(databaseOf));
  const half = withRecord(withoutClosing(topology), { keyspace: storedAs(b, a.number), since }, a);
  return withRecord(half, { keyspace: storedAs(a, b.number), since }, b);
}
