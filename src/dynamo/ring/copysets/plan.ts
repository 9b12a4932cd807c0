// Plans where the slots live after a change of the members. A copyset is an owner with its
// successors in the cycle, so equal members form one replica group each, whatever their history:
//
//   cycle A B C D      ABC  BCD  CDA  DAB
//   X joins            ABC  BCD  CDX  DXA  XAB        XAB takes slots from all other copysets
//
// With N replicas, a join changes one member in N - 1 copysets and fills a new copyset. That copies
// at most 2N - 1 shares, where N shares are necessary. A leave is the reverse.
//
// A plan decides how many slots each member owns (quota.ts), then the copysets and their sizes
// (successors.ts), and then which slots each copyset gets (slot-allocation.ts).
//
// Source: Cidon et al.: "Copysets" (USENIX ATC 2013).

import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { sum } from '../../../base/lists/sums.ts';
import { uniformSpans } from '../../../base/slot-set.ts';
import { arrangeCycle } from '../cycle.ts';
import { type PreferenceTable, selectList } from '../preference-list.ts';
import { nextQuotas } from '../quota.ts';
import { countHosts, type Replication, totalOf } from '../replica-rule.ts';
import {
  type Copysets,
  listKeysOf,
  type Member,
  nameRack,
  ownersIn,
  type Ring,
  type SlotAssignment,
  slotsOwned,
} from '../ring.ts';
import { checkMembers } from '../ring-checks.ts';
import { ReplicaLoads } from './replica-loads.ts';
import { allocateSlots, type PricedRange } from './slot-allocation.ts';
import { chooseSuccessors, type SizedCopyset } from './successors.ts';

/** A plan may copy this multiple of the necessary replicas in return for fewer replica groups. */
const COPY_FACTOR_MAX = 1.8;
/** Limits on the copysets that each owner keeps. A plan that keeps more of them copies less. */
const KEPT_COPYSETS = [1, 2, 4];
/** The costs of a slot. A change of its owner moves no data, and only breaks ties. */
const COPY_COST = 2;
const NEW_OWNER_COST = 1;

export interface PlanRequest {
  /** The current ring. Its members include those that join, and have their next capacities. */
  readonly ring: Ring;
  /** The members that own slots afterwards. */
  readonly staying: readonly number[];
  readonly factors: readonly ReplicationFactor[];
  /** Slots that keep their owners, if these stay. */
  readonly pinnedSlots?: readonly number[];
}

/** A replication factor that keyspaces have afterwards, and where their replicas are at present. */
export interface ReplicationFactor {
  readonly replication: Replication;
  readonly current: PreferenceTable;
}

export interface Plan {
  readonly assignment: SlotAssignment;
  /** The number of slot replicas that members gain, summed over the replication factors. */
  readonly copies: number;
}

export class CopysetPlanner {
  /** The number of slot replicas that any plan must copy. It is 0 if the loads are balanced. */
  readonly necessaryCopies: number;
  readonly #request: PlanRequest;
  readonly #factors: readonly (ReplicationFactor & { readonly loads: ReplicaLoads })[];
  /** Maps leaving members to the joining members that take their places. */
  readonly #replacements: ReadonlyMap<number, number>;
  readonly #order: readonly number[];
  /** The number of slots for each member of `#order`. */
  readonly #quotas: readonly number[];

  /** Throws PLACEMENT_IMPOSSIBLE. */
  constructor(request: PlanRequest) {
    const { ring, staying, factors } = request;
    this.#request = request;
    checkMembers(this.#membersAt(staying));
    const earlier = ring.copysets?.order ?? [...ownersIn(ring.owners)].sort((a, b) => a - b);
    this.#replacements = pairReplacements(request, earlier);
    this.#order = [...new Set([...this.#withoutLeaving(earlier), ...staying])];
    const owned = slotsOwned(ring);
    for (const [leaving, joining] of this.#replacements) owned[joining] = owned[leaving] as number;
    this.#quotas = nextQuotas(
      this.#membersAt(this.#order),
      this.#order.map((member) => owned[member] as number),
    );
    this.#factors = factors
      .map((factor) => ({ ...factor, loads: measureLoads(request, factor) }))
      .sort((a, b) => totalOf(a.replication) - totalOf(b.replication));
    this.necessaryCopies = sum(this.#factors.map(({ loads }) => loads.countNecessaryCopies()));
  }

  /** Plans the copysets that a new cluster of these members has, however much must be copied. */
  planAsNew(): Plan {
    return this.#complete(this.#keepCopysets(0));
  }

  /**
   * Plans few replica groups at an affordable cost. Among unequal members, a small change may
   * alter many copysets of a new cluster, so the plan may start from the current copysets instead.
   *
   * If a new cluster has one copyset for each owner, so has the plan, even at a higher cost. Data
   * is copied once, whereas a split copyset makes its owner's pipelines span groups for good.
   */
  planChange(): Plan {
    let best = this.planAsNew();
    if (areInterchangeable(this.#membersAt(this.#order))) return best;
    if (hasOneCopysetPerOwner(best) && !this.isAffordable(best)) {
      const plan = this.#complete(this.#keepCopysets(1), { avoidsSplits: true });
      if (plan.copies >= best.copies) return best;
      if (hasOneCopysetPerOwner(plan)) return plan;
    }
    for (const count of KEPT_COPYSETS) {
      if (this.isAffordable(best)) break;
      const plan = this.#complete(this.#keepCopysets(count));
      if (plan.copies < best.copies) best = plan;
    }
    return best;
  }

  isAffordable({ copies }: Plan): boolean {
    return copies <= COPY_FACTOR_MAX * this.necessaryCopies;
  }

  /** Divides each owner's quota among its `count` largest copysets, or gives it a new copyset. */
  #keepCopysets(count: number): SizedCopyset[] {
    const { copysets } = this.#request.ring;
    const current = copysets === undefined ? [] : measureCopysets(copysets);
    const byOwner = Map.groupBy(
      current.sort((a, b) => b.size - a.size),
      ({ members }) => this.#replace(members[0] as number),
    );
    return this.#order.flatMap((owner, at) => {
      const quota = this.#quotas[at] as number;
      const kept = (byOwner.get(owner) ?? []).slice(0, count).map(({ members, size }) => {
        return { members: this.#withoutLeaving(members), size };
      });
      return kept.length === 0 ? [{ members: [owner], size: quota }] : scaleTo(kept, quota);
    });
  }

  #complete(candidates: readonly SizedCopyset[], { avoidsSplits = false } = {}): Plan {
    const { members } = this.#request.ring;
    const order = this.#order;
    const cycle = arrangeCycle(order, members);
    const replications = this.#factors.map(({ replication }) => replication);
    const copysets = chooseSuccessors(candidates, { members, cycle, replications, avoidsSplits });
    const lists = copysets.map((copyset) => copyset.members);
    const ranges = this.#priceRanges(lists);
    const listOf = allocateSlots(
      ranges,
      copysets.map(({ size }) => size),
    );
    let copies = 0;
    for (const { start, end, copyCounts } of ranges) {
      for (let slot = start; slot < end; slot++)
        copies += copyCounts[listOf[slot] as number] as number;
    }
    const owners = listOf.map((index) => lists[index]?.[0] as number);
    return { assignment: { owners, copysets: { order, lists, listOf } }, copies };
  }

  /** Returns the current ranges, with the replicas that each copyset would copy of their slots. */
  #priceRanges(lists: Copysets['lists']): (PricedRange & Prices)[] {
    const { ring, pinnedSlots = [] } = this.#request;
    const pins = new Uint8Array(SLOT_COUNT);
    for (const slot of pinnedSlots) pins[slot] = 1;
    const targets = lists.map((list) => {
      const groups = this.#factors.map(({ loads }) => selectList(list, loads.rule).primaries);
      return { owner: list[0] as number, groups };
    });
    const known = new Map<string, Prices>();
    return uniformSpans(listKeysOf(ring), pins).map(({ fromSlot, toSlot }) => {
      const source = this.#locate(fromSlot);
      const isPinned = pins[fromSlot] === 1;
      const name = `${source.owner} ${source.groups.join(' ')} ${isPinned}`;
      const prices = known.getOrInsertComputed(name, () => priceMoves(source, targets, isPinned));
      return { start: fromSlot, end: toSlot + 1, ...prices };
    });
  }

  #locate(slot: Slot): Location {
    const owner = this.#replace(this.#request.ring.owners[slot] as number);
    return { owner, groups: this.#factors.map(({ current }) => current.primaries(slot)) };
  }

  #replace(member: number): number {
    return this.#replacements.get(member) ?? member;
  }

  #withoutLeaving(members: readonly number[]): number[] {
    const { staying } = this.#request;
    return members.map((each) => this.#replace(each)).filter((each) => staying.includes(each));
  }

  #membersAt(indices: readonly number[]): Member[] {
    return indices.map((index) => this.#request.ring.members[index] as Member);
  }
}

/** The owner of a slot, and its primaries for each replication factor. */
interface Location {
  readonly owner: number;
  readonly groups: readonly (readonly number[])[];
}

/** For each copyset, the replicas that it would copy of a slot, and the resulting cost. */
interface Prices {
  readonly copyCounts: readonly number[];
  readonly costs: readonly number[];
}

function priceMoves(source: Location, targets: readonly Location[], isPinned: boolean): Prices {
  const copyCounts = targets.map(({ groups }) => {
    let count = 0;
    for (const [factor, group] of groups.entries()) {
      for (const member of group) if (!source.groups[factor]?.includes(member)) count++;
    }
    return count;
  });
  const costs = copyCounts.map((count, index) => {
    if (targets[index]?.owner !== source.owner) return COPY_COST * count + NEW_OWNER_COST;
    // A negative cost places a pinned slot with its owner before any other slot is placed.
    return COPY_COST * count - (isPinned ? SLOT_COUNT : 0);
  });
  return { copyCounts, costs };
}

/** Pairs leaving owners with joining members of the same rack. */
function pairReplacements(
  { ring, staying }: PlanRequest,
  owners: readonly number[],
): Map<number, number> {
  const rackAt = (index: number) => nameRack(ring.members[index] as Member);
  const joining = Map.groupBy(
    staying.filter((member) => !owners.includes(member)),
    rackAt,
  );
  const replacements = new Map<number, number>();
  for (const leaving of owners.filter((member) => !staying.includes(member))) {
    const replacement = joining.get(rackAt(leaving))?.shift();
    if (replacement !== undefined) replacements.set(leaving, replacement);
  }
  return replacements;
}

function measureLoads(
  { ring, staying }: PlanRequest,
  { replication, current }: ReplicationFactor,
): ReplicaLoads {
  const loads = new ReplicaLoads(ring.members, staying, replication);
  for (const { fromSlot, toSlot } of uniformSpans(listKeysOf(ring))) {
    loads.add(current.primaries(fromSlot), toSlot + 1 - fromSlot);
  }
  return loads;
}

function measureCopysets({ lists, listOf }: Copysets): SizedCopyset[] {
  const sizes = new Uint32Array(lists.length);
  for (const index of listOf) (sizes[index] as number) += 1;
  return lists.map((members, index) => ({ members, size: sizes[index] as number }));
}

/** Scales the sizes so that they sum to `total`, and omits copysets that become empty. */
function scaleTo(copysets: readonly SizedCopyset[], total: number): SizedCopyset[] {
  let weightLeft = sum(copysets.map(({ size }) => size));
  let slotsLeft = total;
  return copysets.flatMap(({ members, size: weight }) => {
    const size = Math.round((slotsLeft * weight) / weightLeft);
    weightLeft -= weight;
    slotsLeft -= size;
    return size > 0 ? [{ members, size }] : [];
  });
}

function hasOneCopysetPerOwner({ assignment }: Plan): boolean {
  const { lists, order } = assignment.copysets as Copysets;
  return lists.length === order.length;
}

/** Whether the members have the same capacity and rack, and each has its own host. */
function areInterchangeable(members: readonly Member[]): boolean {
  const kinds = new Set(members.map((member) => `${member.capacity} ${nameRack(member)}`));
  return kinds.size === 1 && countHosts(members) === members.length;
}
