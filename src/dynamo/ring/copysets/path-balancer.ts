// Balances copysets of about equal size without splitting them, so that each owner keeps a single
// replica group of its own. If the rules for hosts and racks forbid a direct substitution, the load
// passes through other members, as along an augmenting path of a bipartite matching:
//
//   A B C  ──►  A B D        C was in one copyset too many, and X in one too few.
//   E F D  ──►  E F X        X shares a rack with A, so D takes the place of C.

import { nameGroup, selectList } from '../preference-list.ts';
import { type Candidate, membersOf, type Substitution, substitute } from './candidate.ts';
import type { ReplicaLoads } from './replica-loads.ts';

/** Balances the loads of one replication factor by changing a list of candidates in place. */
export class PathBalancer {
  readonly #candidates: Candidate[];
  readonly #loads: ReplicaLoads;
  readonly #cycle: readonly number[];
  /** The name of each candidate's replica group. */
  readonly #groups: string[];

  constructor(candidates: Candidate[], loads: ReplicaLoads, cycle: readonly number[]) {
    this.#candidates = candidates;
    this.#loads = loads;
    this.#cycle = cycle;
    this.#groups = candidates.map((candidate) => nameGroup(this.#selectPrimaries(candidate)));
  }

  balance(): void {
    for (const [at, group] of this.#groups.entries()) {
      if (this.#groups.indexOf(group) < at) this.#separate(this.#candidates[at] as Candidate);
    }
    // Each path corrects one replica of a copyset. The limit matters only if the sizes differ.
    for (let step = 0; step < this.#candidates.length * this.#loads.rule.n; step++) {
      const path = this.#findShortestPath();
      if (path === undefined) return;
      for (const substitution of path) this.#apply(substitution);
    }
  }

  /** Changes a candidate that shares its group, because only one of its owners could lead. */
  #separate(candidate: Candidate): void {
    const gainOf = ({ from, to }: Substitution) =>
      this.#loads.excessOf(from) - this.#loads.excessOf(to);
    const best = candidate.added
      .flatMap((from) => this.#listOptions(candidate, from))
      .sort((a, b) => gainOf(b) - gainOf(a))
      .find((option) => this.#isAllowed(option));
    if (best !== undefined) this.#apply(best);
  }

  /** Searches breadth-first from the members with a copyset too many to a member with too few. */
  #findShortestPath(): Substitution[] | undefined {
    const loads = this.#loads;
    const halfSize = Math.max(...this.#candidates.map(({ size }) => size)) / 2;
    const overloaded = this.#cycle.filter((member) => loads.excessOf(member) > halfSize);
    const paths = new Map<number, Substitution[]>(overloaded.map((member) => [member, []]));
    for (const [from, path] of paths) {
      const options = this.#candidates
        .filter(
          (candidate) =>
            candidate.added.includes(from) && path.every((each) => each.candidate !== candidate),
        )
        .flatMap((candidate) => this.#listOptions(candidate, from));
      for (const option of options) {
        if (paths.has(option.to) || !this.#isAllowed(option)) continue;
        if (loads.excessOf(option.to) < -halfSize) return [...path, option];
        paths.set(option.to, [...path, option]);
      }
    }
    return undefined;
  }

  #listOptions(candidate: Candidate, from: number): Substitution[] {
    return this.#cycle.map((to) => ({ candidate, from, to, slots: candidate.size }));
  }

  /** Whether the changed candidate satisfies the placement rules, and forms a new group. */
  #isAllowed(substitution: Substitution): boolean {
    const primaries = this.#selectPrimaries(substitute(substitution));
    return primaries.length === this.#loads.rule.n && !this.#groups.includes(nameGroup(primaries));
  }

  #apply(substitution: Substitution): void {
    const { candidate, from, to, slots } = substitution;
    const at = this.#candidates.indexOf(candidate);
    const changed = substitute(substitution);
    this.#candidates[at] = changed;
    this.#groups[at] = nameGroup(this.#selectPrimaries(changed));
    this.#loads.add([from], -slots);
    this.#loads.add([to], slots);
  }

  #selectPrimaries(candidate: Candidate): readonly number[] {
    return selectList(membersOf(candidate), this.#loads.rule).primaries;
  }
}
