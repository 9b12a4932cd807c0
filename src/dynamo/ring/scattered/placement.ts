// Computes the scattered ring from which a cluster with a member list starts. That ring is not
// stored, and all releases must derive it alike, so the results of this file must never change.
//
// Each member gets its exact quota, in about 16 runs of equal length. The runs are interleaved so
// that each member's runs are followed by every other member about equally often:
//
//   A B C D  B D A C  D C B A  …        each letter is a run; four equal members, n = 3
//
// If all runs are equally long and any `n` neighbouring runs are on distinct hosts, the replica
// load of a member is exactly n times its quota. Larger members therefore get more runs, not longer
// ones. Remaining differences are reduced by polish.ts.

import { SLOT_COUNT } from '../../../base/ids.ts';
import { createSeededRng, exactQuotas, RUNS_PER_MEMBER, type SeededRng } from '../quota.ts';
import { type Replication, totalOf } from '../replica-rule.ts';
import { type Member, nameRack, type Ring } from '../ring.ts';
import { checkMembers } from '../ring-checks.ts';
import { CandidateRing } from './candidate-ring.ts';
import { polish } from './polish.ts';

const POLISH_ATTEMPTS_PER_RUN = 4;

export interface PlacementOptions {
  /** The replication factor to balance for, taken from the most important keyspace. */
  readonly n: Replication;
  /** Equal seeds produce equal rings. */
  readonly seed?: number;
}

/** Creates a ring of epoch 1. Throws PLACEMENT_IMPOSSIBLE, see checkMembers. */
export function placeTokens(members: readonly Member[], { n, seed = 1 }: PlacementOptions): Ring {
  checkMembers(members);
  const rng = createSeededRng(seed);
  const quotas = exactQuotas(members);
  const order = interleave(dueRuns(quotas, rng), members, totalOf(n), rng);
  const owners = assignSlots(order, quotas);
  const candidate = new CandidateRing({ members, stayingCount: members.length, owners, n });
  polish(candidate, { rng, attempts: POLISH_ATTEMPTS_PER_RUN * order.length });
  return { epoch: 1, members, owners: candidate.runs.toOwners() };
}

/**
 * Returns the owner of each run, in a preliminary order. The runs of a member are spread evenly
 * over the ring, with small random deviations.
 */
function dueRuns(quotas: Int32Array, rng: SeededRng): number[] {
  const length = Math.max(1, SLOT_COUNT / (RUNS_PER_MEMBER * quotas.length));
  const due: { readonly at: number; readonly member: number }[] = [];
  for (const [member, quota] of quotas.entries()) {
    const runs = Math.max(1, Math.round(quota / length));
    for (let run = 0; run < runs; run++) due.push({ at: (run + rng(1000) / 1000) / runs, member });
  }
  return due.sort((a, b) => a.at - b.at || a.member - b.member).map(({ member }) => member);
}

/** Assigns slots to runs in the given order, dividing the quota of each member equally. */
function assignSlots(order: readonly number[], quotas: Int32Array): Uint16Array {
  const owners = new Uint16Array(SLOT_COUNT);
  const runsLeft = new Int32Array(quotas.length);
  const slotsLeft = Int32Array.from(quotas);
  for (const member of order) runsLeft[member] = (runsLeft[member] as number) + 1;
  let slot = 0;
  for (const member of order) {
    const length = Math.round((slotsLeft[member] as number) / (runsLeft[member] as number));
    owners.fill(member, slot, slot + length);
    slotsLeft[member] = (slotsLeft[member] as number) - length;
    runsLeft[member] = (runsLeft[member] as number) - 1;
    slot += length;
  }
  return owners;
}

// The order of the runs is chosen greedily, clockwise. Each step selects one of the next due runs.
// It avoids hosts and racks of the last few runs, and prefers a pair of neighbours that is rare so
// far, so that all other members share the load of a failed member.
//
// Near the end, the runs at the start of the ring count as neighbours too.

/** Number of due runs from which the next one is chosen. */
const LOOKAHEAD = 24;
const HOST_CLASH_COST = 100;
const RACK_CLASH_COST = 20;
/** Cost for each earlier occurrence of the same pair of neighbours. */
const PAIR_COST = 2;

/** Reorders `due`, whose entries are indices in `members`. */
export function interleave(
  due: readonly number[],
  members: readonly Member[],
  n: number,
  rng: SeededRng,
): number[] {
  const neighbourhood = new Neighbourhood(due.length, members, n);
  const waiting = [...due];
  while (waiting.length > 0) {
    let best = 0;
    let bestCost = Number.POSITIVE_INFINITY;
    for (let i = 0; i < Math.min(LOOKAHEAD, waiting.length); i++) {
      const late = i / LOOKAHEAD + rng(100) / 1000;
      const cost = late + neighbourhood.costOf(waiting[i] as number);
      if (cost < bestCost) {
        best = i;
        bestCost = cost;
      }
    }
    neighbourhood.add(waiting.splice(best, 1)[0] as number);
  }
  return neighbourhood.order;
}

class Neighbourhood {
  readonly order: number[] = [];
  readonly #size: number;
  readonly #hosts: readonly string[];
  readonly #racks: readonly string[];
  /**
   * Two runs of the same host, or of the same rack, clash if their distance is at most this gap.
   */
  readonly #hostGap: number;
  readonly #rackGap: number;
  /** Counts how often each member directly follows each other member. */
  readonly #pairs = new Map<number, number>();

  constructor(size: number, members: readonly Member[], n: number) {
    this.#size = size;
    this.#hosts = members.map(({ host }) => host);
    this.#racks = members.map(nameRack);
    const hosts = new Set(this.#hosts).size;
    const racks = new Set(this.#racks).size;
    // With at most n hosts, all of them replicate every slot, so only the pairs matter.
    this.#hostGap = hosts > n ? Math.min(hosts - 1, n) : 1;
    this.#rackGap = Math.min(racks - 1, n - 1);
  }

  add(member: number): void {
    const pair = this.#pairWith(member);
    if (pair !== undefined) this.#pairs.set(pair, (this.#pairs.get(pair) ?? 0) + 1);
    this.order.push(member);
  }

  costOf(member: number): number {
    const pair = this.#pairWith(member);
    let cost = pair === undefined ? 0 : PAIR_COST * (this.#pairs.get(pair) ?? 0);
    const position = this.order.length;
    for (let gap = 1; gap <= Math.max(this.#hostGap, this.#rackGap); gap++) {
      cost += this.#clash(member, this.order[position - gap], gap);
      const ahead = position + gap - this.#size;
      if (ahead >= 0) cost += this.#clash(member, this.order[ahead], gap);
    }
    return cost;
  }

  #clash(member: number, other: number | undefined, gap: number): number {
    if (other === undefined) return 0;
    let cost = 0;
    if (gap <= this.#hostGap && this.#hosts[member] === this.#hosts[other]) {
      cost += HOST_CLASH_COST * (this.#hostGap + 1 - gap);
    }
    if (gap <= this.#rackGap && this.#racks[member] === this.#racks[other]) {
      cost += RACK_CLASH_COST;
    }
    return cost;
  }

  #pairWith(member: number): number | undefined {
    const last = this.order.at(-1);
    return last === undefined ? undefined : last * this.#hosts.length + member;
  }
}
