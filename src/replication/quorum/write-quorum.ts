// A write is sent to all N primaries, but succeeds as soon as W copies are durable, so a slow or
// failed replica does not delay it. This class counts the responses. With N = 3 and W = 2:
//
//   n1       n2       n3                     state()
//   stored   …        …                      waiting
//   stored   stored   …                      reached
//   stored   failed   stored by a fallback   reached: a sloppy quorum
//   stored   failed   failed                 impossible
//
// What a write needs is a list of shares (quorum-requirement.ts). A share is a number of copies
// among certain replicas. Usually there is one share, "W of all primaries". A write may instead
// need a share in each data center, or among both the old and the new primaries of a migrating
// slot. The members of a preference list are on distinct hosts, so counting members counts hosts.
//
// Source: DeCandia et al.: "Dynamo" (SOSP 2007), sections 4.5 and 4.6.
//
// Invariant: at least one of the copies that meet the requirement is on a primary, unless the
// coordinator itself is a fallback. All primaries of a key together therefore know every
// acknowledged write that a primary coordinated, whatever hints are still to be delivered. Purge
// watermarks and closed incarnations (causality/pruning.ts) depend on this.

import { countBits } from '../../base/bit-count.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import {
  countsTowardShare,
  type MemberLocations,
  type Progress,
  type QuorumRequirement,
  type Share,
} from '../../protocol/quorum-requirement.ts';

const NO_MEMBERS: readonly MemberIndex[] = [];

export class WriteQuorum {
  readonly #need: QuorumRequirement;
  readonly #primaries: readonly MemberIndex[];
  readonly #locations: MemberLocations;
  /** Whether copies on fallbacks alone are not enough; see the invariant above. */
  readonly #needsPrimary: boolean;
  /** A bitmask with the bits of all primaries set. */
  readonly #allBits: number;
  /**
   * Bitmasks over the indexes of #primaries. #held: the primary, or a fallback for it, has a
   * durable copy. #failed: neither will have a copy in time.
   */
  #held = 0;
  #failed = 0;
  /** Bitmask of the primaries that have a durable copy themselves; a subset of #held. */
  #acked = 0;
  /** Bitmask of the primaries that did not store the write themselves, and never will. */
  #absent = 0;
  /**
   * The fallback of each primary, by index. Allocated on first use, because few writes need
   * fallbacks.
   */
  #fallbacks: (MemberIndex | undefined)[] | undefined;

  constructor(
    need: QuorumRequirement,
    primaries: readonly MemberIndex[],
    locations: MemberLocations,
    needsPrimary: boolean,
  ) {
    this.#need = need;
    this.#primaries = primaries;
    this.#locations = locations;
    this.#needsPrimary = needsPrimary;
    this.#allBits = -1 >>> (32 - primaries.length);
  }

  /**
   * `reached`: every share is met, and a primary has a copy if one must. `impossible`: a share can
   * no longer be met.
   */
  state(): 'waiting' | 'reached' | 'impossible' {
    let isReached = this.#acked !== 0 || !this.#needsPrimary;
    let isImpossible = this.isComplete();
    for (const share of this.#need) {
      const mask = this.#bitsOf(share);
      // During a slot migration, both the old and the new primaries must include a node with a
      // copy.
      if (share.among !== undefined && this.#needsPrimary) isReached &&= (this.#acked & mask) !== 0;
      isReached &&= countBits(this.#held & mask) >= share.needed;
      isImpossible ||= countBits(mask & ~this.#failed) < share.needed;
    }
    return isReached ? 'reached' : isImpossible ? 'impossible' : 'waiting';
  }

  /**
   * Records that a primary has a durable copy. For each primary, call exactly one of addAck(),
   * addFallback() and addFailure().
   */
  addAck(member: MemberIndex): void {
    const bit = this.#bitOf(member);
    this.#acked |= bit;
    this.#held |= bit;
  }

  /** Records that `fallback` has a durable copy, with a hint for `primary`. */
  addFallback(primary: MemberIndex, fallback: MemberIndex): void {
    this.#fallbacks ??= [];
    this.#fallbacks[this.#primaries.indexOf(primary)] = fallback;
    this.#held |= this.#bitOf(primary);
  }

  /** Records that neither the primary nor a fallback for it will have a copy in time. */
  addFailure(member: MemberIndex): void {
    this.#failed |= this.#bitOf(member);
  }

  /** Records that the primary did not store the write. A fallback may still store it instead. */
  recordAbsent(primary: MemberIndex): void {
    this.#absent |= this.#bitOf(primary);
  }

  /**
   * Whether some share of the quorum has too few copies on primaries, but could get enough from the
   * outstanding responses.
   */
  canSucceedWithoutFallbacks(): boolean {
    if (this.#fallbacks === undefined) return false;
    const possible = this.#acked | ~(this.#held | this.#failed | this.#absent);
    return this.#need.some((share) => {
      const mask = this.#bitsOf(share);
      const { needed } = share;
      return countBits(this.#acked & mask) < needed && countBits(possible & mask) >= needed;
    });
  }

  /** Members with a durable copy: primaries in order of preference, then fallbacks. */
  get acked(): readonly MemberIndex[] {
    const held = this.#primaries.filter((_, index) => (this.#acked & (1 << index)) !== 0);
    return this.#fallbacks === undefined ? held : [...held, ...this.fallbacks];
  }

  get fallbacks(): readonly MemberIndex[] {
    return this.#fallbacks?.filter((member) => member !== undefined) ?? NO_MEMBERS;
  }

  /** Whether every primary itself has a durable copy. */
  isEverywhere(): boolean {
    return this.#acked === this.#allBits;
  }

  /** Returns the received and required acknowledgement counts of the first unmet quorum share. */
  progress(): Progress {
    const counts = this.#need.map((share) => {
      return { ...share, got: countBits(this.#held & this.#bitsOf(share)) };
    });
    return counts.find(({ needed, got }) => got < needed) ?? (counts[0] as Progress);
  }

  /** Whether the response for `primary` is the only response outstanding. */
  waitsOnlyFor(primary: MemberIndex): boolean {
    return (this.#allBits & ~(this.#held | this.#failed)) === this.#bitOf(primary);
  }

  /** Whether every primary has an outcome, either success or failure. */
  isComplete(): boolean {
    return (this.#held | this.#failed) === this.#allBits;
  }

  #bitOf(member: MemberIndex): number {
    return 1 << this.#primaries.indexOf(member);
  }

  /** Returns the bitmask of the primaries that count toward the share. */
  #bitsOf(share: Share): number {
    if (share.dataCenter === undefined && share.among === undefined) return this.#allBits;
    let mask = 0;
    for (const member of this.#primaries) {
      if (countsTowardShare(share, this.#locations, member)) mask |= this.#bitOf(member);
    }
    return mask;
  }
}
