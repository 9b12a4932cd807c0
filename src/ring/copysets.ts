// Places the slots so that they form few replica groups. The ring repeats one cycle of the members:
//
//   A B C D E F  A B C D E F  …        each letter is a run; the groups are ABC, BCD, … FAB
//
// With n = 3, a member then is in three groups and shares keys with four peers, however large the
// cluster is. Its batches stay as large as on a small cluster, and few combinations of failed
// members lose a key. In return, only these peers can supply its data, and its successor in the
// cycle takes over all its slots while it is down.
//
// Source: Cidon et al.: "Copysets" (USENIX ATC 2013).

import { CandidateRing } from './candidate-ring.ts';
import { assignSlots, type PlacementOptions, placeTokens } from './placement.ts';
import { preferenceLists } from './preference-list.ts';
import { exactQuotas, RUNS_PER_MEMBER } from './quota.ts';
import type { Replication } from './replica-rule.ts';
import type { Member, Ring } from './ring.ts';

/** The smallest member has up to this many runs in a cycle. More runs follow capacities better. */
const CYCLE_RUNS_MAX = 4;
/** A replica load may deviate this much from its ideal, which is also where polish.ts stops. */
const ERROR_ACCEPTED = 0.02;
const FAILURE_DOMAINS = ['dataCenter', 'rack', 'host', 'id'] as const;

/**
 * Returns a cyclic ring that is as well balanced as the ring of placeTokens(), and has fewer
 * replica groups. Returns undefined if the members are too few or too unequal for that. Throws
 * PLACEMENT_IMPOSSIBLE, see checkMembers.
 */
export function placeInCopysets(
  members: readonly Member[],
  { n }: PlacementOptions,
): Ring | undefined {
  const errorOf = ({ owners }: Ring) => {
    return new CandidateRing({ members, stayingCount: members.length, owners, n }).worst.error;
  };
  const scattered = placeTokens(members, { n });
  const errorMax = Math.max(ERROR_ACCEPTED, errorOf(scattered));
  const quotas = exactQuotas(members);
  const leastCapacity = Math.min(...members.map(({ capacity }) => capacity));
  for (let leastRuns = 1; leastRuns <= CYCLE_RUNS_MAX; leastRuns++) {
    const runs = members.flatMap(({ capacity }, index) => {
      return new Array<number>(Math.round((leastRuns * capacity) / leastCapacity)).fill(index);
    });
    const cycles = Math.floor((RUNS_PER_MEMBER * members.length) / runs.length);
    if (cycles === 0) break;
    const cycle = alternate(runs, members, FAILURE_DOMAINS);
    const order = Array.from({ length: cycles }, () => cycle).flat();
    const ring = { epoch: 1, members, owners: assignSlots(order, quotas) };
    if (errorOf(ring) > errorMax) continue;
    return countGroups(ring, n) < countGroups(scattered, n) ? ring : undefined;
  }
  return undefined;
}

/** Returns the number of distinct sets of primaries. */
export function countGroups(ring: Ring, n: Replication): number {
  const { lists } = preferenceLists(ring, n);
  return new Set(lists.map(({ primaries }) => String(primaries.toSorted((a, b) => a - b)))).size;
}

/** Orders runs, given by their owners, so that each failure domain recurs at even distances. */
function alternate(
  runs: readonly number[],
  members: readonly Member[],
  [domain, ...smallerDomains]: readonly (typeof FAILURE_DOMAINS)[number][],
): readonly number[] {
  if (domain === undefined) return runs;
  const parts = [...Map.groupBy(runs, (owner) => (members[owner] as Member)[domain]).values()];
  const positioned = parts.flatMap((part, index) => {
    const offset = (index + 0.5) / parts.length;
    return alternate(part, members, smallerDomains).map((owner, at) => {
      return { owner, position: (at + offset) / part.length };
    });
  });
  return positioned.sort((a, b) => a.position - b.position).map(({ owner }) => owner);
}
