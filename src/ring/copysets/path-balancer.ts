// Balances copysets of about equal size without splitting them, so that each owner keeps a single
// replica group of its own. If the rules for hosts and racks forbid a direct substitution, the load
// passes through other members, as along an augmenting path of a bipartite matching:
//
//   A B C  ──►  A B D        C was in one copyset too many, and X in one too few.
//   E F D  ──►  E F X        X shares a rack with A, so D takes the place of C.

import { nameGroup, selectList } from '../preference-list.ts';
import { type Draft, membersOf, type Substitution, substitute } from './draft.ts';
import type { ReplicaLoads } from './replica-loads.ts';

/** Balances the loads of one replication factor by changing a list of drafts in place. */
export class PathBalancer {
  readonly #drafts: Draft[];
  readonly #loads: ReplicaLoads;
  readonly #cycle: readonly number[];
  /** The name of each draft's replica group. */
  readonly #groups: string[];

  constructor(drafts: Draft[], loads: ReplicaLoads, cycle: readonly number[]) {
    this.#drafts = drafts;
    this.#loads = loads;
    this.#cycle = cycle;
    this.#groups = drafts.map((draft) => nameGroup(this.#selectPrimaries(draft)));
  }

  balance(): void {
    for (const [at, group] of this.#groups.entries()) {
      if (this.#groups.indexOf(group) < at) this.#separate(this.#drafts[at] as Draft);
    }
    // Each path corrects one replica of a copyset. The limit matters only if the sizes differ.
    for (let step = 0; step < this.#drafts.length * this.#loads.rule.n; step++) {
      const path = this.#findShortestPath();
      if (path === undefined) return;
      for (const substitution of path) this.#apply(substitution);
    }
  }

  /** Changes a draft that shares its group, because only one of the group's owners could lead. */
  #separate(draft: Draft): void {
    const gainOf = ({ from, to }: Substitution) =>
      this.#loads.excessOf(from) - this.#loads.excessOf(to);
    const best = draft.added
      .flatMap((from) => this.#listOptions(draft, from))
      .sort((a, b) => gainOf(b) - gainOf(a))
      .find((option) => this.#isAllowed(option));
    if (best !== undefined) this.#apply(best);
  }

  /** Searches breadth-first from the members with a copyset too many to a member with too few. */
  #findShortestPath(): Substitution[] | undefined {
    const loads = this.#loads;
    const halfSize = Math.max(...this.#drafts.map(({ size }) => size)) / 2;
    const overloaded = this.#cycle.filter((member) => loads.excessOf(member) > halfSize);
    const paths = new Map<number, Substitution[]>(overloaded.map((member) => [member, []]));
    for (const [from, path] of paths) {
      const options = this.#drafts
        .filter((draft) => draft.added.includes(from) && path.every((each) => each.draft !== draft))
        .flatMap((draft) => this.#listOptions(draft, from));
      for (const option of options) {
        if (paths.has(option.to) || !this.#isAllowed(option)) continue;
        if (loads.excessOf(option.to) < -halfSize) return [...path, option];
        paths.set(option.to, [...path, option]);
      }
    }
    return undefined;
  }

  #listOptions(draft: Draft, from: number): Substitution[] {
    return this.#cycle.map((to) => ({ draft, from, to, slots: draft.size }));
  }

  /** Whether the changed draft satisfies the placement rules, and forms a new group. */
  #isAllowed(substitution: Substitution): boolean {
    const primaries = this.#selectPrimaries(substitute(substitution));
    return primaries.length === this.#loads.rule.n && !this.#groups.includes(nameGroup(primaries));
  }

  #apply(substitution: Substitution): void {
    const { draft, from, to, slots } = substitution;
    const at = this.#drafts.indexOf(draft);
    const changed = substitute(substitution);
    this.#drafts[at] = changed;
    this.#groups[at] = nameGroup(this.#selectPrimaries(changed));
    this.#loads.add([from], -slots);
    this.#loads.add([to], slots);
  }

  #selectPrimaries(draft: Draft): readonly number[] {
    return selectList(membersOf(draft), this.#loads.rule).primaries;
  }
}
