// The number of slots that each member replicates under one replication factor, compared with the
// number that its capacity calls for.

import { idealLoads } from '../ideal-loads.ts';
import { RUNS_PER_MEMBER } from '../quota.ts';
import { ReplicaRule, type Replication } from '../replica-rule.ts';
import type { Member } from '../ring.ts';

export class ReplicaLoads {
  readonly rule: ReplicaRule;
  readonly #ideals: Float64Array;
  readonly #loads: Float64Array;

  /** All loads start at 0. Members that are not in `staying` should hold nothing. */
  constructor(members: readonly Member[], staying: readonly number[], replication: Replication) {
    this.rule = new ReplicaRule(members, replication, (index) => staying.includes(index));
    this.#loads = new Float64Array(members.length);
    this.#ideals = new Float64Array(members.length);
    const ideals = idealLoads(
      staying.map((index) => members[index] as Member),
      typeof replication === 'number' ? this.rule.n : replication,
    );
    for (const [at, member] of staying.entries()) this.#ideals[member] = ideals[at] as number;
  }

  add(members: readonly number[], slots: number): void {
    for (const member of members) (this.#loads[member] as number) += slots;
  }

  idealOf(member: number): number {
    return this.#ideals[member] as number;
  }

  /** Returns the slots that a member holds beyond its ideal; negative if it holds too few. */
  excessOf(member: number): number {
    return (this.#loads[member] as number) - this.idealOf(member);
  }

  /**
   * Returns the accepted deviation in slots. It covers the deviations of the owners' quotas and
   * their rounding, so a cycle of equal members is always balanced.
   */
  toleranceOf(member: number): number {
    return this.idealOf(member) / (2 * RUNS_PER_MEMBER) + this.rule.n;
  }

  /** Returns the members whose loads are not accepted, beginning with the worst. */
  findUnbalanced(): number[] {
    const errorOf = (member: number) => Math.abs(this.excessOf(member)) / this.toleranceOf(member);
    const unbalanced = [...this.#loads.keys()].filter((member) => errorOf(member) > 1);
    return unbalanced.sort((a, b) => errorOf(b) - errorOf(a));
  }

  /** Returns how many replicas any plan must copy to give the unbalanced members their ideals. */
  countNecessaryCopies(): number {
    let surplus = 0;
    let deficit = 0;
    for (const member of this.findUnbalanced()) {
      surplus += Math.max(0, this.excessOf(member));
      deficit += Math.max(0, -this.excessOf(member));
    }
    return Math.max(surplus, deficit);
  }
}
