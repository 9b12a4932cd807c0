// Counts the copies of one write. The write is always sent to N replicas, or to those of both sides
// while its slot moves; the quorum requirement only says which answers to wait for (Dynamo, section
// 4.5; quorum-requirement.ts). The preference list has members on distinct hosts only, so the count
// of members is a count of hosts. A fallback counts in place of the primary that it replaces.
//
// Invariant: at least one of the copies that meet the requirement is on a primary, unless the
// coordinator itself is a fallback. All primaries of a key together therefore know every
// acknowledged write that a primary coordinated, whatever hints are still to be delivered. Purge
// watermarks and closed incarnations (causality/pruning.ts) depend on this.

import type { MemberIndex } from '../../protocol/addressing.ts';
import {
  counts,
  type MemberPlaces,
  type Progress,
  type QuorumRequirement,
  type Share,
} from '../../protocol/quorum-requirement.ts';

const NOBODY: readonly MemberIndex[] = [];

export class WriteQuorum {
  readonly #need: QuorumRequirement;
  readonly #primaries: readonly MemberIndex[];
  readonly #places: MemberPlaces;
  readonly #needsPrimary: boolean;
  /** The bits of all primaries. */
  readonly #allBits: number;
  /**
   * One bit for each index in #primaries. #held: the primary, or a fallback for it, has a durable
   * copy. #failed: neither will have one in time.
   */
  #held = 0;
  #failed = 0;
  /** Those of #held that have the copy themselves. */
  #acked = 0;
  /** Those that did not store the write themselves, and never will. */
  #absent = 0;
  /** By index of the primary. Allocated on first use, because few writes need fallbacks. */
  #fallbacks: (MemberIndex | undefined)[] | undefined;

  constructor(
    need: QuorumRequirement,
    primaries: readonly MemberIndex[],
    places: MemberPlaces,
    needsPrimary: boolean,
  ) {
    this.#need = need;
    this.#primaries = primaries;
    this.#places = places;
    this.#needsPrimary = needsPrimary;
    this.#allBits = -1 >>> (32 - primaries.length);
  }

  /** Members with a durable copy: primaries in order of preference, then fallbacks. */
  get acked(): readonly MemberIndex[] {
    const held = this.#primaries.filter((_, place) => (this.#acked & (1 << place)) !== 0);
    return this.#fallbacks === undefined ? held : [...held, ...this.fallbacks];
  }

  get fallbacks(): readonly MemberIndex[] {
    return this.#fallbacks?.filter((member) => member !== undefined) ?? NOBODY;
  }

  /** Whether every primary itself has a durable copy. */
  isEverywhere(): boolean {
    return this.#acked === this.#allBits;
  }

  /** Call exactly one of these three methods for each primary. */
  addAck(member: MemberIndex): void {
    const bit = this.#bitOf(member);
    this.#acked |= bit;
    this.#held |= bit;
  }

  /** `fallback` has a durable copy, with a hint for `primary`. */
  addFallback(primary: MemberIndex, fallback: MemberIndex): void {
    this.#fallbacks ??= [];
    this.#fallbacks[this.#primaries.indexOf(primary)] = fallback;
    this.#held |= this.#bitOf(primary);
  }

  addFailure(member: MemberIndex): void {
    this.#failed |= this.#bitOf(member);
  }

  /** The primary did not store the write. A fallback may still do so in its place. */
  noteAbsent(primary: MemberIndex): void {
    this.#absent |= this.#bitOf(primary);
  }

  /** Whether a share lacks copies on primaries, and would have them with the answers to come. */
  mayDoWithoutFallbacks(): boolean {
    if (this.#fallbacks === undefined) return false;
    const possible = this.#acked | ~(this.#held | this.#failed | this.#absent);
    return this.#need.some((share) => {
      const places = this.#bitsOf(share);
      const { needed } = share;
      return bitCount(this.#acked & places) < needed && bitCount(possible & places) >= needed;
    });
  }

  /**
   * `reached`: every share is met, and a primary has a copy if one must. `impossible`: a share can
   * no longer be met.
   */
  state(): 'waiting' | 'reached' | 'impossible' {
    let isReached = this.#acked !== 0 || !this.#needsPrimary;
    let isHopeless = this.isComplete();
    for (const share of this.#need) {
      const places = this.#bitsOf(share);
      // While the slot moves, this holds for the primaries of each side.
      if (share.among !== undefined && this.#needsPrimary)
        isReached &&= (this.#acked & places) !== 0;
      isReached &&= bitCount(this.#held & places) >= share.needed;
      isHopeless ||= bitCount(places & ~this.#failed) < share.needed;
    }
    return isReached ? 'reached' : isHopeless ? 'impossible' : 'waiting';
  }

  /** The counts of the first unmet share. */
  progress(): Progress {
    const counts = this.#need.map((share) => {
      return { ...share, got: bitCount(this.#held & this.#bitsOf(share)) };
    });
    return counts.find(({ needed, got }) => got < needed) ?? (counts[0] as Progress);
  }

  /** Whether the answer for `primary` is the only one missing. */
  waitsOnlyFor(primary: MemberIndex): boolean {
    return (this.#allBits & ~(this.#held | this.#failed)) === this.#bitOf(primary);
  }

  /** Whether there is an answer for every primary, good or bad. */
  isComplete(): boolean {
    return (this.#held | this.#failed) === this.#allBits;
  }

  #bitOf(member: MemberIndex): number {
    return 1 << this.#primaries.indexOf(member);
  }

  /** The bits of the primaries that count for the share. */
  #bitsOf(share: Share): number {
    if (share.dataCenter === undefined && share.among === undefined) return this.#allBits;
    let places = 0;
    for (const member of this.#primaries) {
      if (counts(share, this.#places, member)) places |= this.#bitOf(member);
    }
    return places;
  }
}

/** Number of set bits (Warren: "Hacker's Delight", 2nd ed., 2012, section 5-1). */
export function bitCount(bits: number): number {
  let x = bits - ((bits >>> 1) & 0x5555_5555);
  x = (x & 0x3333_3333) + ((x >>> 2) & 0x3333_3333);
  return Math.imul((x + (x >>> 4)) & 0x0f0f_0f0f, 0x0101_0101) >>> 24;
}
