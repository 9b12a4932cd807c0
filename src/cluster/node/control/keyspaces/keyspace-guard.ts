// Decides which changes of a keyspace are safe, and describes what an operator should know first.
//
//   copies, R, W                               safe through a migration; fewer copies are confirmed
//   consistency, conflict rule to `latest`     only while the keyspace has no keys
//   to or from active-active                   likewise
//   everything else                            safe at once, because it applies to later requests

import { KvorumError } from '../../../../base/errors.ts';
import {
  databaseOf,
  isPlainDatabase,
  type Keyspace,
} from '../../../../dynamo/protocol/keyspace.ts';
import { countHosts } from '../../../../dynamo/ring/replica-rule.ts';
import { hasStandbyMembers } from '../../../topology/data-centers/standby-members.ts';
import type { PlacedTopology } from '../../../topology/placed-topology.ts';
import { isStaying } from '../../../topology/topology.ts';

/** Returns why a change is unsafe if the keyspace has keys, and what to do instead. */
export function describeUnsafeChange(
  before: Keyspace,
  after: Keyspace,
): { readonly why: string; readonly fix: string } | undefined {
  const fix = (how: string) =>
    isPlainDatabase(before)
      ? 'Choose another number, or leave it out.'
      : `Delete its keys first (FLUSHDB), or ${how}`;
  if (before.isLinearizable !== after.isLinearizable) {
    const why = after.isLinearizable
      ? 'it cannot become linearizable: a read could miss an earlier write that only a minority has'
      : 'it must stay linearizable: a lock that is held could get a second owner';
    return {
      why,
      fix: fix('create another keyspace and copy them: kvorum export, kvorum import.'),
    };
  }
  if (before.isActiveActive !== after.isActiveActive) {
    const change = after.isActiveActive ? 'cannot become' : 'must stay';
    return {
      why: `it ${change} active-active: such a keyspace stores its collections in another form`,
      fix: fix('create another keyspace and copy them: kvorum export, kvorum import.'),
    };
  }
  if (after.conflictRule !== 'latest' || before.conflictRule === 'latest') return undefined;
  return {
    why: 'its conflict rule cannot become latest: that would discard concurrent values',
    fix: fix('back it up, drop and create it, and run kvorum restore --drop-siblings.'),
  };
}

/**
 * Throws PLACEMENT_IMPOSSIBLE if copies are raised beyond the hosts. That would add no copy, but
 * would raise R and W, so that no node could fail.
 */
export function refuseTooFewHosts(
  { members }: PlacedTopology,
  before: Keyspace,
  { copies, n, name }: Keyspace,
): void {
  // The placement checks counts for each data center, and may use standby members for them.
  if (Object.keys(copies ?? {}).some((each) => hasStandbyMembers(members, each))) return;
  const hosts = countHosts(members.filter(isStaying));
  if (n <= Math.max(hosts, before.n)) return;
  const why = `${n} copies of "${name}" need ${n} hosts, and the cluster has ${hosts}`;
  const fix = 'Nothing was changed. Add nodes first (kvorum start --join), each on its own host.';
  throw new KvorumError('PLACEMENT_IMPOSSIBLE', why, fix);
}

interface Circumstances {
  /** Number of keys in the unnamed database that becomes the keyspace. */
  readonly keys: number;
  /** Whether a keyspace that was removed from the configuration has left data under the number. */
  readonly hasLeftovers: boolean;
  /** The other keyspaces whose quorums change too. */
  readonly dependents: readonly Keyspace[];
  readonly copiesBefore: number;
}

export function describeRisks(
  before: Keyspace | undefined,
  after: Keyspace,
  { copiesBefore, dependents, hasLeftovers, keys }: Circumstances,
): { readonly warnings: string[]; readonly copyLoss: string[] } {
  const { n, name } = after;
  const number = databaseOf(after);
  const isNew = before === undefined || isPlainDatabase(before);
  const named = dependents.filter((each) => !isPlainDatabase(each)).map((each) => `${each.name}, `);
  const risks = {
    [`database ${number} has keys (${keys}), which become keys of "${name}"`]: keys > 0,
    [`an earlier keyspace with the number ${number} has left keys, which return`]: hasLeftovers,
    [`the new N, R and W also apply to ${named.join('')}the unnamed databases`]:
      dependents.length > 0,
    'R + W is at most N, so a read can miss an acknowledged write':
      mayMissWrites(after) && (isNew || !mayMissWrites(before)),
    'a crash of W nodes can lose acknowledged writes':
      after.durability === 'interval' && before?.durability !== 'interval',
    'the ttl applies to later writes; existing keys keep their expiry':
      !isNew && before.ttlMs !== after.ttlMs,
  };
  const losesCopies = n < copiesBefore && (!isNew || keys > 0);
  return {
    warnings: Object.keys(risks).filter((text) => risks[text]),
    copyLoss: losesCopies ? [`keys of ${name} would keep ${n} of ${copiesBefore} copies`] : [],
  };
}

function mayMissWrites({ n, r, w }: Keyspace): boolean {
  return typeof r === 'number' && typeof w === 'number' && r + w <= n;
}
