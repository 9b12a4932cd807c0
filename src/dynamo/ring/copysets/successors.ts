// Chooses the successors of each owner. They come from the cycle, which balances equal members.
// If capacities or racks are unequal, a member with too few replicas is then substituted for a
// member with too many, in a whole copyset or in a part that is split off:
//
//   A B C  3000 slots    ──►    A B C  2000 slots        C held 1000 slots too many,
//                               A B E  1000 slots        and E too few
//
// A split usually balances one of the two members, so the copysets grow linearly with the members.
// Replication factors are balanced in ascending order, and each keeps the choices of the smaller.

import { sumOf } from '../../../base/lists/sums.ts';
import { walkCopyset } from '../cycle.ts';
import { selectList } from '../preference-list.ts';
import type { Replication } from '../replica-rule.ts';
import type { Member } from '../ring.ts';
import { type Candidate, membersOf, type Substitution, substitute } from './candidate.ts';
import { PathBalancer } from './path-balancer.ts';
import { ReplicaLoads } from './replica-loads.ts';

/** Ends the search if the rules for hosts and racks permit no balance. */
const SUBSTITUTIONS_PER_MEMBER_MAX = 8;

/** A copyset, which begins with its owner, and the number of its slots. */
export interface SizedCopyset {
  readonly members: readonly number[];
  readonly size: number;
}

export interface SuccessorOptions {
  readonly members: readonly Member[];
  readonly cycle: readonly number[];
  /** The replication factors in ascending order. */
  readonly replications: readonly Replication[];
  /** Whether whole copysets are balanced first (path-balancer.ts), which copies more. */
  readonly avoidsSplits: boolean;
}

/** Completes and balances copysets. Each owner keeps its number of slots. */
export function chooseSuccessors(
  copysets: readonly SizedCopyset[],
  { members, cycle, replications, avoidsSplits }: SuccessorOptions,
): SizedCopyset[] {
  let candidates = copysets.map(({ members: preferred, size }): Candidate => {
    return { fixed: preferred.slice(0, 1), added: [], preferred, size };
  });
  for (const replication of replications) {
    const loads = new ReplicaLoads(members, cycle, replication);
    candidates = candidates.map((candidate) => {
      const fixed = membersOf(candidate);
      const walk = walkCopyset([...fixed, ...candidate.preferred], cycle);
      const { primaries } = selectList(walk, loads.rule);
      loads.add(primaries, candidate.size);
      return { ...candidate, fixed, added: primaries.filter((member) => !fixed.includes(member)) };
    });
    if (avoidsSplits) new PathBalancer(candidates, loads, cycle).balance();
    new Balancer(candidates, loads, cycle).balance();
  }
  return [...Map.groupBy(candidates, nameCandidate).values()].map((equal) => {
    const size = sumOf(equal, (candidate) => candidate.size);
    return { members: membersOf(equal[0] as Candidate), size };
  });
}

/** Returns a string that is equal for candidates with the same owner and replica groups. */
function nameCandidate({ fixed, added }: Candidate): string {
  return `${fixed}|${added.toSorted((a, b) => a - b)}`;
}

/** Balances the loads of one replication factor by changing a list of candidates in place. */
class Balancer {
  readonly #candidates: Candidate[];
  readonly #loads: ReplicaLoads;
  readonly #cycle: readonly number[];

  constructor(candidates: Candidate[], loads: ReplicaLoads, cycle: readonly number[]) {
    this.#candidates = candidates;
    this.#loads = loads;
    this.#cycle = cycle;
  }

  balance(): void {
    for (let step = 0; step < SUBSTITUTIONS_PER_MEMBER_MAX * this.#cycle.length; step++) {
      const substitution = this.#findSubstitution();
      if (substitution === undefined) return;
      const { candidate, from, to, slots } = substitution;
      this.#candidates.push(substitute(substitution));
      candidate.size -= slots;
      if (candidate.size === 0) this.#candidates.splice(this.#candidates.indexOf(candidate), 1);
      this.#loads.add([from], -slots);
      this.#loads.add([to], slots);
    }
  }

  /**
   * If no partner of an unbalanced member has room, they share the deviation, which the partner
   * then passes on to its own partners.
   */
  #findSubstitution(): Substitution | undefined {
    for (const member of this.#loads.findUnbalanced()) {
      const best = this.#findBest(member, 'within-room') ?? this.#findBest(member, 'shared');
      if (best !== undefined) return best;
    }
    return undefined;
  }

  /** Returns the substitution for a member that reduces the squared deviations most. */
  #findBest(member: number, amount: 'within-room' | 'shared'): Substitution | undefined {
    const loads = this.#loads;
    let best: Substitution | undefined;
    let bestGain = 0;
    for (const option of this.#listOptions(member)) {
      const { candidate, from, to } = option;
      const gap =
        loads.excessOf(from) / loads.idealOf(from) - loads.excessOf(to) / loads.idealOf(to);
      const gapPerSlot = 1 / loads.idealOf(from) + 1 / loads.idealOf(to);
      const wanted = amount === 'shared' ? gap / gapPerSlot : this.#measureRoom(option);
      const slots = Math.min(candidate.size, Math.floor(wanted));
      const gain = slots * (2 * gap - slots * gapPerSlot);
      if (slots > 0 && gain > bestGain && this.#isAllowed({ ...option, slots })) {
        best = { ...option, slots };
        bestGain = gain;
      }
    }
    return best;
  }

  /** Lists the substitutions in whole candidates that improve a member's load. */
  *#listOptions(member: number): Generator<Substitution> {
    const isOverloaded = this.#loads.excessOf(member) > 0;
    const receivers = isOverloaded
      ? this.#cycle.filter((to) => this.#loads.idealOf(to) > 0)
      : [member];
    for (const candidate of this.#candidates) {
      for (const from of candidate.added) {
        if (isOverloaded && from !== member) continue;
        for (const to of receivers) yield { candidate, from, to, slots: candidate.size };
      }
    }
  }

  /**
   * Returns how many slots can move without unbalancing either member in the other direction. A
   * split uses only half of the tolerance, so that the next change need not split again.
   */
  #measureRoom({ candidate, from, to }: Substitution): number {
    const loads = this.#loads;
    const surplus = loads.excessOf(from);
    const deficit = -loads.excessOf(to);
    const roomWith = (part: number) =>
      Math.min(surplus + part * loads.toleranceOf(from), deficit + part * loads.toleranceOf(to));
    if (candidate.size <= roomWith(1)) return candidate.size;
    return Math.min(roomWith(1 / 2), Math.max(surplus, deficit));
  }

  /** Whether the changed candidate satisfies the rules for hosts, racks and data centers. */
  #isAllowed(substitution: Substitution): boolean {
    const { rule } = this.#loads;
    return selectList(membersOf(substitute(substitution)), rule).primaries.length === rule.n;
  }
}
