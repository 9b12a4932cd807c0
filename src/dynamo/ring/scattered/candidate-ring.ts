// A ring that is being planned, with a cost function. The planner transfers some slots to another
// member, compares the costs, and keeps or reverts the change. The cost is the sum of:
//
//   replica loads far from ideal      members would be overloaded
//   owned slots far from the share    clients would load their members unevenly
//   runs of unequal length            a member replicates the runs before its own, so their lengths
//                                     determine its load
//   more than 16 rows for a member    clients would have to read them
//   neighbouring runs on one host     they do not add to the spread
//
// A change affects only the preference lists of the transferred slots and of the preceding runs
// whose walk reaches them. Only these lists are recomputed, so a trial takes microseconds
// regardless of the ring size.

import { SLOT_COUNT } from '../../../base/ids.ts';
import { idealLoads } from '../ideal-loads.ts';
import { NO_QUOTA, type Quota, quotaRanges, RUNS_PER_MEMBER } from '../quota.ts';
import { ReplicaRule, type Replication } from '../replica-rule.ts';
import type { Member } from '../ring.ts';
import { RunList } from './run-list.ts';

/** The deviation of a replica load that costs 1. It is well below the target of 5 %. */
const LOAD_TOLERANCE = 0.02;
/** The deviation of a member's owned slots that costs 1. */
const SHARE_TOLERANCE = 0.04;
/** Cost of unequal runs. With a lower cost, the runs of the first members would stay too long. */
const UNEVENNESS_COST = 4;
/** Cost of CLUSTER SLOTS rows beyond RUNS_PER_MEMBER. It grows with each additional row. */
const ROW_COST = 4;
/** Cost of two neighbouring runs on one host. */
const CLASH_COST = 0.5;
/**
 * Maximum number of runs that a walk visits. Longer walks occur only if a rack is tiny, and then
 * the planner cannot influence the load of that rack anyway.
 */
const REACH_MAX = 32;

/** A transfer of `length` slots from `first` on, all within one run, to another member. */
export interface Transfer {
  readonly first: number;
  readonly length: number;
  readonly from: number;
  readonly to: number;
}

export interface CandidateRingOptions {
  /** All members, with the leaving members last. */
  readonly members: readonly Member[];
  readonly stayingCount: number;
  readonly owners: ArrayLike<number>;
  /** Number of replicas to balance for. A plain number is capped at the number of hosts. */
  readonly n: Replication;
}

export class CandidateRing {
  readonly runs: RunList;
  readonly quotas: readonly Quota[];
  /** Number of slots owned by each member. */
  readonly owned: Int32Array;
  /** Number of slots replicated by each member. */
  readonly #loads: Float64Array;
  readonly #ideals: Float64Array;
  readonly #members: readonly Member[];
  readonly #rule: ReplicaRule;
  /** Contribution of each member to the cost. */
  readonly #costs: Float64Array;
  /** The replicas found by the last walk, followed by -1. */
  readonly #replicas: Int32Array;
  readonly #rowsTarget: number;
  #memberCost = 0;
  #rows = 0;
  #clashes = 0;

  constructor({ members, stayingCount, owners, n }: CandidateRingOptions) {
    const staying = members.slice(0, stayingCount);
    const ranges = quotaRanges(staying);
    this.#members = members;
    this.quotas = members.map((_, i) => ranges[i] ?? NO_QUOTA);
    this.#rule = new ReplicaRule(members, n, (i) => i < stayingCount);
    this.#ideals = new Float64Array(members.length);
    this.#ideals.set(idealLoads(staying, typeof n === 'number' ? this.#rule.n : n));
    this.#rowsTarget = RUNS_PER_MEMBER * stayingCount;
    this.runs = new RunList(owners);
    this.owned = new Int32Array(members.length);
    this.#loads = new Float64Array(members.length);
    this.#costs = new Float64Array(members.length);
    this.#replicas = new Int32Array(this.#rule.n);
    for (const first of this.runs.firsts()) {
      const length = this.runs.length(first);
      this.#own(this.runs.owner[first] as number, length);
      this.#walk(first);
      this.#addLoad(length);
      this.#countBorder(first, 1);
    }
    for (let member = 0; member < members.length; member++) this.#updateCost(member);
  }

  /** The value that the planner minimizes. */
  get cost(): number {
    const target = this.#rowsTarget;
    const excess = Math.max(0, this.#rows / target - 0.9);
    const rows = ROW_COST * target * excess * excess;
    const unevenness = (UNEVENNESS_COST * this.runs.squares) / (SLOT_COUNT / target) ** 2;
    return this.#memberCost + rows + unevenness + this.#clashes * CLASH_COST;
  }

  /** Whether the ring has clearly more rows than RUNS_PER_MEMBER for each member. */
  get hasManyRows(): boolean {
    return this.#rows > 1.1 * this.#rowsTarget;
  }

  /** The member whose replica load deviates most from its ideal, and the relative deviation. */
  get worst(): { readonly member: number; readonly error: number } {
    let worst = { member: 0, error: 0 };
    for (let member = 0; member < this.#loads.length; member++) {
      const ideal = this.#ideals[member] as number;
      const error = ideal > 0 ? Math.abs((this.#loads[member] as number) / ideal - 1) : 0;
      if (error > worst.error) worst = { member, error };
    }
    return worst;
  }

  costWith(transfer: Transfer): number {
    this.apply(transfer);
    const cost = this.cost;
    this.undo(transfer);
    return cost;
  }

  undo({ first, length, from, to }: Transfer): void {
    this.apply({ first, length, from: to, to: from });
  }

  apply({ first, length, from, to }: Transfer): void {
    const { runs } = this;
    const end = first + length;
    runs.split(first);
    runs.split(end);
    const reaching = this.#reaching(first);
    this.#shiftLoads(reaching, -1);
    this.#countBorder(first, -1);
    this.#countBorder(end % SLOT_COUNT, -1);
    runs.owner[first] = to;
    this.#countBorder(first, 1);
    this.#countBorder(end % SLOT_COUNT, 1);
    this.#shiftLoads(reaching, 1);
    this.#own(from, -length);
    this.#own(to, length);
    runs.merge(end);
    runs.merge(first);
  }

  /** Returns the run at `first` and the preceding runs whose walks reach it. */
  #reaching(first: number): number[] {
    const reaching = [first];
    let at = this.runs.previous[first] as number;
    while (at !== first && this.#walk(at, first)) {
      reaching.push(at);
      at = this.runs.previous[at] as number;
    }
    return reaching;
  }

  #shiftLoads(firsts: readonly number[], sign: 1 | -1): void {
    for (const first of firsts) {
      this.#walk(first);
      this.#addLoad(sign * this.runs.length(first));
    }
  }

  /**
   * Finds the replicas of the run at `first`. Returns whether the walk visited the run at `goal`.
   */
  #walk(first: number, goal = -1): boolean {
    const { next, owner } = this.runs;
    let at = first;
    let met = 0;
    let reached = false;
    this.#rule.begin();
    for (let steps = 0; steps < REACH_MAX && met < this.#replicas.length; steps++) {
      if (at === goal) reached = true;
      const member = owner[at] as number;
      if (this.#rule.meet(member) === 'primary') this.#replicas[met++] = member;
      at = next[at] as number;
      if (at === first) break;
    }
    this.#replicas.fill(-1, met);
    return reached;
  }

  #addLoad(slots: number): void {
    for (const member of this.#replicas) {
      if (member < 0) return;
      this.#loads[member] = (this.#loads[member] as number) + slots;
      this.#updateCost(member);
    }
  }

  #own(member: number, slots: number): void {
    this.owned[member] = (this.owned[member] as number) + slots;
    this.#updateCost(member);
  }

  /**
   * Recomputes a member's cost. If the member is far outside its quota, its ideal load is scaled by
   * the fraction of its share that it owns. Otherwise a new member's first slots would look
   * worthless.
   */
  #updateCost(member: number): void {
    const { share, low, high } = this.quotas[member] as Quota;
    const owned = this.owned[member] as number;
    let cost = 0;
    if (share > 0) {
      const ideal = this.#ideals[member] as number;
      const due = owned < low || owned > high ? (ideal * owned) / share : ideal;
      const load = this.#loads[member] as number;
      // A data center without replicas has an ideal load of 0, and thus no error.
      const error = ideal > 0 ? (load - due) / (ideal * LOAD_TOLERANCE) : 0;
      // The fourth power emphasizes the worst member, while the square accounts for all members.
      cost = error ** 2 + error ** 4 / 4;
      if (owned >= low) cost += ((owned - share) / (share * SHARE_TOLERANCE)) ** 2;
    }
    this.#memberCost += cost - (this.#costs[member] as number);
    this.#costs[member] = cost;
  }

  /**
   * Counts the border before the run at `first`: a CLUSTER SLOTS row, and possibly a host clash.
   */
  #countBorder(first: number, sign: 1 | -1): void {
    const { owner, previous } = this.runs;
    const here = owner[first] as number;
    const before = owner[previous[first] as number] as number;
    if (here === before) return;
    this.#rows += sign;
    if (this.#members[here]?.host === this.#members[before]?.host) this.#clashes += sign;
  }
}
