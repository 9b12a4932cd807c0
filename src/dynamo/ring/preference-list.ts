// The preference list of a slot names the members that store its keys. The first N members are the
// primaries. The others are fallbacks, which accept writes in place of unreachable primaries.
//
// A list results from a walk over the members that begins at the slot's owner. The walk skips a
// member that would fail together with an earlier member (replica-rule.ts). With N = 3:
//
//   walk   n1        n2        n3        n4        n5
//   host   a         b         b         c         d
//   role   primary   primary   skipped   primary   fallback
//
// The walk first visits the slot's _copyset_, a small group of members that store the same slots,
// and then all members in a fixed circular order (cycle.ts). In a ring without copysets, it visits
// the owners of the following slots, as Dynamo does. The lists are computed once for each ring, so
// a request needs only an array look-up.
//
// Source: DeCandia et al.: "Dynamo" (SOSP 2007), sections 4.3 and 4.6.
//
// Invariant: the primaries and fallbacks of a slot are on distinct hosts.

import { assert } from '../../base/assert.ts';
import { SLOT_COUNT, type Slot } from '../../base/ids.ts';
import { uniformSpans } from '../../base/slot-set.ts';
import { arrangeCycle, walkCopyset, walkFrom } from './cycle.ts';
import { ReplicaRule, type Replication } from './replica-rule.ts';
import { listKeysOf, ownersIn, type Ring, type SlotAssignment } from './ring.ts';
import { checkRing } from './ring-checks.ts';

/**
 * Maximum number of fallbacks per slot. A write finds no fallback only if all their hosts are down
 * too.
 */
export const FALLBACKS_MAX = 8;

/** The members of a list as indices in `ring.members`, in the order of the walk. */
export interface PreferenceList {
  readonly primaries: readonly number[];
  readonly fallbacks: readonly number[];
}

/** Returns the primaries and fallbacks that the rule selects during a walk. */
export function selectList(walk: Iterable<number>, rule: ReplicaRule): PreferenceList {
  const primaries: number[] = [];
  const fallbacks: number[] = [];
  const fallbacksMax = Math.min(FALLBACKS_MAX, rule.hostCount - rule.n);
  rule.begin();
  for (const member of walk) {
    const role = rule.meet(member);
    if (role === 'primary') primaries.push(member);
    if (role === 'fallback' && fallbacks.length < fallbacksMax) fallbacks.push(member);
    if (rule.isComplete && fallbacks.length === fallbacksMax) break;
  }
  return { primaries, fallbacks };
}

/**
 * Computes the preference lists of a ring. Throws PLACEMENT_IMPOSSIBLE if the ring is invalid or a
 * data center has too few hosts.
 */
export function computePreferenceLists(ring: Ring, replication: Replication): PreferenceTable {
  checkRing(ring);
  const owning = ownersIn(ring.owners);
  const rule = new ReplicaRule(ring.members, replication, (index) => owning.has(index));
  const { copysets, members, owners } = ring;
  const spans = uniformSpans(listKeysOf(ring));
  const runOwners = spans.map(({ fromSlot }) => owners[fromSlot] as number);
  const cycle = arrangeCycle(copysets?.order ?? [], members);
  const byCopyset = copysets?.lists.map((list) => selectList(walkCopyset(list, cycle), rule)) ?? [];
  const lists: PreferenceList[] = [];
  const known = new Map<string, number>();
  const listOf = new Uint16Array(SLOT_COUNT);
  for (const [run, { fromSlot, toSlot }] of spans.entries()) {
    const list =
      copysets === undefined
        ? selectList(walkFrom(runOwners, run), rule)
        : (byCopyset[copysets.listOf[fromSlot] as number] as PreferenceList);
    const name = `${list.primaries}|${list.fallbacks}`;
    const index = known.getOrInsertComputed(name, () => lists.push(list) - 1);
    listOf.fill(index, fromSlot, toSlot + 1);
  }
  for (const list of lists) assert(areOnDistinctHosts(list, ring), 'replicas share no host');
  return new PreferenceTable(rule.n, lists, listOf);
}

function areOnDistinctHosts({ primaries, fallbacks }: PreferenceList, { members }: Ring): boolean {
  const hosts = [...primaries, ...fallbacks].map((member) => members[member]?.host);
  return new Set(hosts).size === hosts.length;
}

/** The preference lists of all slots. Slots with equal lists share one object. */
export class PreferenceTable {
  /** Number of primaries of every slot: the requested number, capped at the number of hosts. */
  readonly n: number;
  /** The distinct lists of all slots. */
  readonly lists: readonly PreferenceList[];
  /** The primaries of all slots in ascending order; undefined if the slots have different sets. */
  readonly commonPrimaries: readonly number[] | undefined;
  /** Maps each slot to the index of its list in `lists`. */
  readonly #listOf: Uint16Array;

  constructor(n: number, lists: readonly PreferenceList[], listOf: Uint16Array) {
    this.n = n;
    this.lists = lists;
    this.#listOf = listOf;
    const first = this.primaries(0 as Slot);
    const areSame = lists.every(({ primaries }) => haveSameMembers(primaries, first));
    this.commonPrimaries = areSame ? first.toSorted((a, b) => a - b) : undefined;
  }

  /**
   * Returns the primaries of a slot. The first is the slot's owner, unless its data center holds no
   * replicas.
   */
  primaries(slot: Slot): readonly number[] {
    return this.#list(slot).primaries;
  }

  /**
   * Returns up to FALLBACKS_MAX nodes that replace unreachable primaries, in order of preference.
   */
  fallbacks(slot: Slot): readonly number[] {
    return this.#list(slot).fallbacks;
  }

  /**
   * Returns the table in which every slot has the primaries of `home`. Their order still differs
   * between slots, so that clients which contact the first primary use all of them. A slot that has
   * these primaries anyway keeps its list.
   */
  gatheredAt(home: Slot, { copysets }: SlotAssignment): PreferenceTable {
    const { primaries, fallbacks } = this.#list(home);
    const rotations = primaries.map((_, by) => {
      return { primaries: [...primaries.slice(by), ...primaries.slice(0, by)], fallbacks };
    });
    const slotCounts = primaries.map(() => 0);
    const lists: PreferenceList[] = [];
    const listOf = new Uint16Array(SLOT_COUNT);
    for (const { fromSlot, toSlot } of uniformSpans(this.#listOf)) {
      // A scattered ring must have the rotations that release 0.2.0 computes.
      const rotation =
        copysets === undefined
          ? (this.#listOf[fromSlot] as number) % rotations.length
          : slotCounts.indexOf(Math.min(...slotCounts));
      const own = this.#list(fromSlot);
      const list = haveSameMembers(own.primaries, primaries)
        ? own
        : (rotations[rotation] as PreferenceList);
      if (!lists.includes(list)) lists.push(list);
      listOf.fill(lists.indexOf(list), fromSlot, toSlot + 1);
      (slotCounts[primaries.indexOf(list.primaries[0] as number)] as number) +=
        toSlot + 1 - fromSlot;
    }
    return new PreferenceTable(this.n, lists, listOf);
  }

  /** Returns the number of replica groups, which are the distinct sets of primaries. */
  countGroups(): number {
    return new Set(this.lists.map(({ primaries }) => nameGroup(primaries))).size;
  }

  #list(slot: Slot): PreferenceList {
    return this.lists[this.#listOf[slot] as number] as PreferenceList;
  }
}

/** Returns a string that is equal for lists with the same members. */
export function nameGroup(members: readonly number[]): string {
  return String(members.toSorted((a, b) => a - b));
}

export function haveSameMembers(one: readonly number[], other: readonly number[]): boolean {
  if (one.length !== other.length) return false;
  for (const member of one) if (!other.includes(member)) return false;
  return true;
}
