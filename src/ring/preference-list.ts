// The preference list of every slot: its primaries, and the fallbacks that replace unreachable
// ones. The lists are computed once for each epoch and replication setting, so a request only needs
// an array look-up.
//
// The list results from a clockwise walk along the runs, beginning with the owner of the slot,
// during which ReplicaRule selects the replicas. All slots of a run have the same list, and equal
// lists share one array.
//
// Source: DeCandia et al.: "Dynamo" (SOSP 2007), 4.3 and 4.6. Invariant: the primaries and
// fallbacks of a slot are on distinct hosts.

import { SLOT_COUNT, type Slot } from '../base/ids.ts';
import { ReplicaRule, type Replication } from './replica-rule.ts';
import { checkRing, ownersIn, type Ring } from './ring.ts';
import { RunList } from './run-list.ts';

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
   * Returns the table in which every slot has the primaries of `home`. Their order still differs
   * between slots, so that clients which contact the first primary use all of them. A slot that has
   * these primaries anyway keeps its list.
   */
  gatheredAt(home: Slot): PreferenceTable {
    const { primaries, fallbacks } = this.#list(home);
    const rotations = primaries.map((_, by) => {
      return { primaries: [...primaries.slice(by), ...primaries.slice(0, by)], fallbacks };
    });
    const replacements = this.lists.map((list, index) => {
      const isKept = haveSameMembers(list.primaries, primaries);
      return isKept ? list : (rotations[index % rotations.length] as PreferenceList);
    });
    const lists = [...new Set(replacements)];
    const indices = replacements.map((list) => lists.indexOf(list));
    const listOf = this.#listOf.map((index) => indices[index] as number);
    return new PreferenceTable(this.n, lists, listOf);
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

  #list(slot: Slot): PreferenceList {
    return this.lists[this.#listOf[slot] as number] as PreferenceList;
  }
}

export function haveSameMembers(one: readonly number[], other: readonly number[]): boolean {
  return one.length === other.length && one.every((member) => other.includes(member));
}

/**
 * Computes the preference lists of a ring. Throws PLACEMENT_IMPOSSIBLE if the ring is invalid or a
 * data center has too few hosts.
 */
export function preferenceLists(ring: Ring, replication: Replication): PreferenceTable {
  checkRing(ring);
  const owning = ownersIn(ring.owners);
  const rule = new ReplicaRule(ring.members, replication, (index) => owning.has(index));
  const runs = new RunList(ring.owners);
  const lists: PreferenceList[] = [];
  const known = new Map<string, number>();
  const listOf = new Uint16Array(SLOT_COUNT);
  for (const first of runs.firsts()) {
    const list = walk(runs, first, rule);
    const name = `${list.primaries}|${list.fallbacks}`;
    const index = known.get(name) ?? lists.push(list) - 1;
    known.set(name, index);
    listOf.fill(index, first, first + runs.length(first));
  }
  return new PreferenceTable(rule.n, lists, listOf);
}

function walk(runs: RunList, first: number, rule: ReplicaRule): PreferenceList {
  const primaries: number[] = [];
  const fallbacks: number[] = [];
  const fallbacksMax = Math.min(FALLBACKS_MAX, rule.hostCount - rule.n);
  rule.begin();
  let at = first;
  do {
    const member = runs.owner[at] as number;
    const part = rule.meet(member);
    if (part === 'primary') primaries.push(member);
    if (part === 'fallback') fallbacks.push(member);
    at = runs.next[at] as number;
  } while (at !== first && !(rule.isComplete && fallbacks.length >= fallbacksMax));
  if (fallbacks.length > fallbacksMax) fallbacks.length = fallbacksMax;
  return { primaries, fallbacks };
}
