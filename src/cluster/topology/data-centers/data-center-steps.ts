// Pure functions that compute the topology in which a data center is added or removed. Each changes
// the members and the keyspaces in one epoch, so that a single slot migration follows, and an
// interrupted command has changed either everything or nothing.
//
// Copies that are given as a total may lie in any data center. So before a data center comes into
// use, each total becomes a count for the data center that has those copies.

import { KvorumError } from '../../../base/errors.ts';
import { countMachines } from '../../../base/process-names.ts';
import {
  cappedTo,
  databaseOf,
  haveSameQuorums,
  isPlainDatabase,
  type Keyspace,
  quorumsOf,
} from '../../../dynamo/protocol/keyspace.ts';
import { countHosts } from '../../../dynamo/ring/replica-rule.ts';
import { applyRecords, findRecord } from '../keyspace-records.ts';
import { withRecord } from '../keyspace-steps.ts';
import type { PlacedTopology } from '../placed-topology.ts';
import { withChangedMember, withNextEpoch } from '../steps.ts';
import { type AgreedTopology, type ClusterMember, isStandby, isStaying } from '../topology.ts';
import { hasStandbyMembers, listDataCentersInUse } from './standby-members.ts';

/**
 * Returns the next topology, in which the members of the data center take part, and the keyspaces
 * have the quorums of `definitions`. Returns `topology` itself if that is the case.
 */
export function withAddedDataCenter(
  topology: PlacedTopology,
  name: string,
  definitions: readonly Keyspace[],
): AgreedTopology {
  const changed = listChanges(topology.configured, definitions);
  if (changed.length === 0 && !hasStandbyMembers(topology.members, name)) return topology;
  return withMembersIn(withChanges(withNextEpoch(topology), changed), [name]);
}

/**
 * Returns the next topology, in which the members of the data center leave, and the keyspaces have
 * the quorums of `definitions`. Returns `topology` itself if that is the case. Throws BAD_OPTION.
 */
export function withRemovedDataCenter(
  topology: PlacedTopology,
  name: string,
  definitions: readonly Keyspace[],
): AgreedTopology {
  const changed = listChanges(topology.configured, definitions);
  const leavers = topology.members.filter((member) => {
    return member.dataCenter === name && (isStaying(member) || isStandby(member));
  });
  if (changed.length === 0 && leavers.length === 0) return topology;
  let next = withChanges(withNextEpoch(topology), changed);
  for (const { id } of leavers) next = withChangedMember(next, id, { membership: 'leaving' });
  return { ...next, epoch: topology.epoch + 1 };
}

/**
 * Completes the change of a keyspace from `topology` to `next`. If the keyspace gets copies on
 * standby members, those take part, and all other keyspaces stay where they are. Throws like
 * confineKeyspace().
 */
export function withNamedDataCenters(
  topology: PlacedTopology,
  next: AgreedTopology,
): AgreedTopology {
  const keyspaces = applyRecords(topology.local, next.definitions);
  const names = topology.members
    .filter(isStandby)
    .map(({ dataCenter }) => dataCenter)
    .filter((name) => keyspaces.some(({ copies }) => copies?.[name] !== undefined));
  if (names.length === 0) return next;
  const confined = keyspaces
    .filter((keyspace) => !isPlainDatabase(keyspace))
    .map((keyspace) => confineKeyspace(keyspace, topology.members));
  return withMembersIn(withChanges(next, listChanges(keyspaces, confined)), names);
}

/**
 * Returns the keyspace with a count for the data center in which these members keep its copies.
 * Throws PLACEMENT_IMPOSSIBLE if it has a total and they are in several data centers, because its
 * counts then differ from slot to slot.
 */
export function confineKeyspace(keyspace: Keyspace, members: readonly ClusterMember[]): Keyspace {
  const inUse = listDataCentersInUse(members);
  const confined = cappedTo(keyspace, countHosts(members.filter(isStaying)), inUse);
  if (confined.copies !== undefined) return confined;
  const { n, name } = keyspace;
  const why =
    `keyspace "${name}" has ${n} copies anywhere in ${inUse.join(', ')}, so a further data ` +
    'center would take some of them';
  const fix =
    `Nothing was changed. First give it counts: kvorum keyspace alter ${name} --copies ` +
    `${inUse.map((each) => `${each}=N`).join(',')}. To let its copies spread, run ` +
    'kvorum data-center add with only the name of the data center.';
  throw new KvorumError('PLACEMENT_IMPOSSIBLE', why, fix);
}

interface Change {
  readonly before: Keyspace;
  readonly after: Keyspace;
}

/** The unnamed databases follow the quorums of database 0. */
function listChanges(keyspaces: readonly Keyspace[], definitions: readonly Keyspace[]): Change[] {
  const first = definitions.find((keyspace) => databaseOf(keyspace) === 0);
  return keyspaces.flatMap((before) => {
    const after =
      first !== undefined && isPlainDatabase(before)
        ? { ...before, ...quorumsOf(first) }
        : definitions.find(({ number }) => number === before.number);
    return after === undefined || haveSameQuorums(before, after) ? [] : { before, after };
  });
}

function withChanges(topology: AgreedTopology, changes: readonly Change[]): AgreedTopology {
  return changes.reduce((next, { before, after }) => {
    const record = { since: 0, ...findRecord(next.definitions, after.number), keyspace: after };
    return withRecord(next, record, before);
  }, topology);
}

/** Autoscaling keeps the members that an operator has added. */
function withMembersIn(topology: AgreedTopology, names: readonly string[]): AgreedTopology {
  const members = topology.members.map((member): ClusterMember => {
    const isAdded = isStandby(member) && names.includes(member.dataCenter);
    return isAdded ? { ...member, membership: 'in' } : member;
  });
  const wanted =
    topology.wanted && Math.max(topology.wanted, countMachines(members.filter(isStaying)));
  return { ...topology, members, wanted };
}
