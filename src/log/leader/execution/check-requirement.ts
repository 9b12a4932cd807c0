// What a check (check.ts) needs beyond a majority, and which plain writes it is then sure to find.

import type { Slot } from '../../../base/ids.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import {
  defaultRequirement,
  fromAny,
  intersects,
  type QuorumRequirement,
} from '../../../dynamo/protocol/quorum-requirement.ts';
import { countAlive } from '../../../dynamo/replication/quorum/located-key.ts';
import { coverageOf } from '../../../dynamo/replication/quorum/read-coverage.ts';
import type { ReadCoverage } from '../../../dynamo/replication/replica/change.ts';
import type { Proposal } from '../proposals/proposal.ts';
import type { LeaderState } from './leader-state.ts';

/**
 * Returns the responses that find every acknowledged plain write, as far as the live members allow:
 * with `local-quorum`, for example, a quorum near each client.
 */
export function requirementOfCheck(
  leader: LeaderState,
  keyspace: Keyspace,
  proposals: readonly Proposal[],
): QuorumRequirement {
  if (proposals.length === 0) return [];
  const homes = [proposals[0]!.home];
  let need = requirementForHome(leader, keyspace, homes[0]!);
  for (const { home } of proposals) {
    if (homes.includes(home)) continue;
    homes.push(home);
    need = need.concat(requirementForHome(leader, keyspace, home));
  }
  return need;
}

function requirementForHome(
  { context, group }: LeaderState,
  keyspace: Keyspace,
  home: string,
): QuorumRequirement {
  const r = defaultRequirement(keyspace, 'R', home) ?? [];
  const w = defaultRequirement(keyspace, 'W', home) ?? [];
  let need = intersects(r, w, keyspace) ? r : w;
  for (let at = 0; at < need.length; at++) {
    const clause = need[at]!;
    const alive = countAlive(context.view, group.id.members, clause);
    if (alive < clause.needed) need = need.with(at, { ...clause, needed: alive });
  }
  return need;
}

export function coverageOfCheck(
  { context, group }: LeaderState,
  { keyspace, slot, need }: { keyspace: Keyspace; slot: Slot; need: QuorumRequirement },
): ReadCoverage {
  if (keyspace.isLinearizable) return 'all';
  const place = { keyspace, at: { keyspace: keyspace.number, slot } };
  const coverage = coverageOf(context.view, place, fromAny(group.majority));
  if (coverage !== 'some' || need.length !== 1) return coverage;
  return coverageOf(context.view, place, need);
}
