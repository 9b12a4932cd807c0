// What a check (check.ts) needs beyond a majority, and which plain writes it is then sure to find.

import type { Slot } from '../../base/ids.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import {
  defaultRequirement,
  fromAny,
  intersects,
  type QuorumRequirement,
} from '../../protocol/quorum-requirement.ts';
import { countAlive } from '../../replication/quorum/located-key.ts';
import { coverageOf } from '../../replication/quorum/read-coverage.ts';
import type { ReadCoverage } from '../../replication/replica/change.ts';
import type { Proposal } from '../proposals/proposal.ts';
import type { LeaderState } from './leader-state.ts';

/**
 * Returns the responses that find every acknowledged plain write, as far as the live members allow:
 * with `local-quorum`, for example, a quorum near each client.
 */
export function requirementOfCheck(
  { context, group }: LeaderState,
  keyspace: Keyspace,
  proposals: readonly Proposal[],
): QuorumRequirement {
  const homes: string[] = [];
  const shares: QuorumRequirement[number][] = [];
  for (const { home } of proposals) {
    if (homes.includes(home)) continue;
    homes.push(home);
    const r = defaultRequirement(keyspace, 'R', home) ?? [];
    const w = defaultRequirement(keyspace, 'W', home) ?? [];
    for (const share of intersects(r, w, keyspace) ? r : w) {
      const alive = countAlive(context.view, group.id.members, share);
      shares.push(alive < share.needed ? { ...share, needed: alive } : share);
    }
  }
  return shares;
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
