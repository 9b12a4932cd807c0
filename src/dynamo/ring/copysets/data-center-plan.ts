// Plans the addition or removal of whole data centers, so that no replica moves within the others.
// The ordinary plan (plan.ts) would move some, in return for one copyset for each owner.
//
// Each slot keeps the walk over its remaining members, and is paired with a copyset of the new
// members. Then each member takes its quota among the slots whose replicas stay the same if it
// comes first:
//
//   before         A B C ················ B C D ················
//   new members    X Y ·········· Y Z ·········· Z X ···········
//   after          A B C X Y | X A B C Y | A B C Y Z | …

import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import { uniformSpans } from '../../../base/slot-set.ts';
import { arrangeCycle, walkCopyset } from '../cycle.ts';
import { computePreferenceLists, haveSameMembers, selectList } from '../preference-list.ts';
import { exactQuotas, quotaRanges } from '../quota.ts';
import { ReplicaRule, type Replication, totalOf } from '../replica-rule.ts';
import { type Copysets, listKeysOf, type Member, slotsOwned } from '../ring.ts';
import { type Claim, matchOwners } from './owner-matching.ts';
import type { Plan, PlanRequest } from './plan.ts';
import { chooseSuccessors, type SizedCopyset } from './successors.ts';

/** Slots that have the same replicas before the plan, and also after it. */
interface SlotClass {
  /** The primaries of all replication factors, in the order of the walk. */
  readonly replicas: readonly number[];
  readonly slots: readonly number[];
  /** The members that should own the slots, if they can. */
  readonly preferred: readonly number[];
}

/** Returns undefined unless the request only adds and removes data centers. */
export function planDataCenters(request: PlanRequest): Plan | undefined {
  const { factors, ring, staying } = request;
  const { copysets, members } = ring;
  if (copysets === undefined || !changesOnlyDataCenters(request, copysets)) return undefined;
  const isStaying = (member: number) => staying.includes(member);
  const order = [...new Set([...copysets.order.filter(isStaying), ...staying])];
  const rules = factors.map(({ replication }) => new ReplicaRule(members, replication, isStaying));
  const classes = listClasses(request, copysets, rules);
  const claims = classes.map(({ preferred, replicas, slots }): Claim => {
    const candidates = [...new Set([...preferred, ...replicas, ...order])].filter((owner) => {
      return isStaying(owner) && rules.every((rule) => keepsPrimaries(owner, replicas, rule));
    });
    return { size: slots.length, candidates };
  });
  const quotas = exactQuotas(order.map((member) => members[member] as Member));
  const shares = matchOwners(
    claims,
    new Map(order.map((each, at) => [each, quotas[at] as number])),
  );
  const lists: number[][] = [];
  const listOf = new Uint16Array(SLOT_COUNT);
  for (const [at, { replicas, slots }] of classes.entries()) {
    let from = 0;
    for (const [owner, count] of shares[at] ?? []) {
      for (const slot of slots.slice(from, from + count)) listOf[slot] = lists.length;
      lists.push([...new Set([owner, ...replicas])]);
      from += count;
    }
  }
  const owners = listOf.map((index) => lists[index]?.[0] as number);
  const assignment = { owners, copysets: { order, lists, listOf } };
  return { assignment, copies: countCopies(request, assignment) };
}

function changesOnlyDataCenters({ factors, ring, staying }: PlanRequest, { order }: Copysets) {
  if (factors.some(({ replication }) => typeof replication === 'number')) return false;
  const memberAt = (index: number) => ring.members[index] as Member;
  const kept = order.filter((member) => staying.includes(member));
  const changed = [...new Set([...order, ...staying])].filter((member) => !kept.includes(member));
  const keptDataCenters = new Set(kept.map((member) => memberAt(member).dataCenter));
  if (kept.length === 0 || changed.length === 0) return false;
  if (changed.some((member) => keptDataCenters.has(memberAt(member).dataCenter))) return false;
  // A new capacity calls for other replicas. Either quota may be at the end of its range.
  const owned = slotsOwned(ring);
  const total = sumOf(kept, (member) => owned[member] as number);
  return quotaRanges(kept.map(memberAt)).every(({ high, low, share }, at) => {
    const scaled = ((owned[kept[at] as number] as number) * SLOT_COUNT) / total;
    return Math.abs(scaled - share) <= high - low;
  });
}

function listClasses(
  request: PlanRequest,
  { listOf, lists, order }: Copysets,
  rules: readonly ReplicaRule[],
): SlotClass[] {
  const { ring, staying } = request;
  const cycle = arrangeCycle(order, ring.members);
  const newcomers = staying.filter((member) => !order.includes(member));
  const partners = planNewcomers(request, newcomers).flatMap(({ members, size }) => {
    return Array.from({ length: size }, () => members);
  });
  const byList = Map.groupBy(listOf.keys(), (slot) => lists[listOf[slot] as number] as number[]);
  let paired = 0;
  return [...byList].flatMap(([list, all]) => {
    const kept = [...walkCopyset(list, cycle)].filter((member) => staying.includes(member));
    return [...Map.groupBy(all, () => partners[paired++])].map(([partner = [], slots]) => {
      const walk = [...new Set([...kept, ...partner, ...newcomers])];
      const primaries = rules.flatMap((rule) => selectList(walk, rule).primaries);
      const replicas = walk.filter((member) => primaries.includes(member));
      return { replicas, slots, preferred: [...list.slice(0, 1), ...partner.slice(0, 1)] };
    });
  });
}

/** Returns the copysets that the new members would have as a cluster of their own. */
function planNewcomers(
  { factors, ring: { members } }: PlanRequest,
  newcomers: readonly number[],
): SizedCopyset[] {
  if (newcomers.length === 0) return [];
  const described = newcomers.map((member) => members[member] as Member);
  const names = new Set(described.map(({ dataCenter }) => dataCenter));
  const replications = factors
    .map(({ replication }): Replication => {
      return Object.fromEntries(Object.entries(replication).filter(([name]) => names.has(name)));
    })
    .filter((replication) => totalOf(replication) > 0)
    .sort((a, b) => totalOf(a) - totalOf(b));
  const quotas = exactQuotas(described);
  const owners = newcomers.map((owner, at) => ({ members: [owner], size: quotas[at] as number }));
  const cycle = arrangeCycle(newcomers, members);
  return chooseSuccessors(owners, { members, cycle, replications, avoidsSplits: false });
}

function keepsPrimaries(owner: number, replicas: readonly number[], rule: ReplicaRule): boolean {
  const { primaries } = selectList(replicas, rule);
  return haveSameMembers(primaries, selectList([owner, ...replicas], rule).primaries);
}

function countCopies({ factors, ring }: PlanRequest, assignment: Plan['assignment']): number {
  const spans = uniformSpans(listKeysOf(ring), listKeysOf(assignment));
  let copies = 0;
  for (const { current, replication } of factors) {
    const next = computePreferenceLists({ ...ring, ...assignment }, replication);
    const countGained = (slot: Slot) => {
      return next.primaries(slot).filter((each) => !current.primaries(slot).includes(each)).length;
    };
    for (const { fromSlot, toSlot } of spans) {
      copies += countGained(fromSlot) * (toSlot + 1 - fromSlot);
    }
  }
  return copies;
}
