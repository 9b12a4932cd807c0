// A write is sent to all N primaries, but succeeds as soon as W copies are durable, so a slow or
// failed replica does not delay it. This class counts the responses. With N = 3 and W = 2:
//
//   n1       n2       n3                     state()
//   stored   …        …                      waiting
//   stored   stored   …                      reached
//   stored   failed   stored by a fallback   reached: a sloppy quorum
//   stored   failed   failed                 impossible
//
// What a write needs is a list of clauses (quorum-requirement.ts). A clause is a number of copies
// among certain replicas. Usually there is one clause, "W of all primaries". A write may instead
// need a clause in each data center, or among both the old and the new primaries of a migrating
// slot. The members of a preference list are on distinct hosts, so counting members counts hosts.
//
// Source: DeCandia et al.: "Dynamo" (SOSP 2007), sections 4.5 and 4.6.
//
// Invariant: at least one of the copies that meet the requirement is on a primary, unless the
// coordinator itself is a fallback. All primaries of a key together therefore know every
// acknowledged write that a primary coordinated, whatever the fallbacks have yet to pass on. The
// removal of deleted keys and of old metadata (causality/pruning.ts) depends on this.

import type { MemberIndex } from '../../protocol/addressing.ts';
import {
  type Clause,
  countsTowardClause,
  isMet,
  type MemberLocations,
  type Progress,
  type QuorumRequirement,
} from '../../protocol/quorum-requirement.ts';

const NO_MEMBERS: readonly MemberIndex[] = [];

/**
 * What is known about the copy for one primary. `absent`: the primary has not stored the write, but
 * a fallback still may. `hinted`: a fallback has stored it. `failed`: neither will do so in time.
 */
type CopyState = 'awaited' | 'absent' | 'stored' | 'hinted' | 'failed';

const isStored = (copy: CopyState) => copy === 'stored';
const isDurable = (copy: CopyState) => copy === 'stored' || copy === 'hinted';
const isUndecided = (copy: CopyState) => copy === 'awaited' || copy === 'absent';
const mayBeStored = (copy: CopyState) => copy === 'stored' || copy === 'awaited';
const mayBeDurable = (copy: CopyState) => copy !== 'failed';

export class WriteQuorum {
  readonly #need: QuorumRequirement;
  readonly #primaries: readonly MemberIndex[];
  readonly #locations: MemberLocations;
  /** Whether copies on fallbacks alone are not enough; see the invariant above. */
  readonly #needsPrimary: boolean;
  /** The state of the copy for each of #primaries. */
  readonly #copies: CopyState[];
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
    this.#copies = primaries.map(() => 'awaited');
  }

  /**
   * `reached`: every clause is met, and a primary has a copy if one must. `impossible`: a clause
   * cannot be met, or all responses have arrived without success. A _stored_ copy is on a
   * primary, and a _durable_ copy on a primary or a fallback.
   */
  state(): 'waiting' | 'reached' | 'impossible' {
    let isReached = this.#copies.some(isStored) || !this.#needsPrimary;
    let isImpossible = this.isComplete();
    for (const clause of this.#need) {
      // During a slot migration, both the old and the new primaries must include a node with a
      // copy.
      if (clause.among !== undefined && this.#needsPrimary) {
        isReached &&= this.#count(clause, isStored) > 0;
      }
      isReached &&= this.#isMet(clause, isDurable);
      isImpossible ||= !this.#isMet(clause, mayBeDurable);
    }
    return isReached ? 'reached' : isImpossible ? 'impossible' : 'waiting';
  }

  /**
   * Records that a primary has a durable copy. For each primary, call exactly one of addAck(),
   * addFallback() and addFailure().
   */
  addAck(member: MemberIndex): void {
    this.#record(member, 'stored');
  }

  /** Records that `fallback` has a durable copy, with a hint for `primary`. */
  addFallback(primary: MemberIndex, fallback: MemberIndex): void {
    this.#fallbacks ??= [];
    this.#fallbacks[this.#primaries.indexOf(primary)] = fallback;
    this.#record(primary, 'hinted');
  }

  /** Records that neither the primary nor a fallback for it will have a copy in time. */
  addFailure(member: MemberIndex): void {
    this.#record(member, 'failed');
  }

  /** Records that the primary did not store the write. A fallback may still store it instead. */
  recordAbsent(primary: MemberIndex): void {
    this.#record(primary, 'absent');
  }

  /**
   * Whether some clause of the quorum has too few copies on primaries, but could get enough from
   * the outstanding responses.
   */
  canSucceedWithoutFallbacks(): boolean {
    if (this.#fallbacks === undefined) return false;
    return this.#need.some((clause) => {
      const { needed } = clause;
      return !this.#isMet(clause, isStored) && this.#count(clause, mayBeStored) >= needed;
    });
  }

  /** Whether some clause has too few copies on primaries. */
  get needsFallbacks(): boolean {
    if (this.#fallbacks === undefined) return false;
    return this.#need.some((clause) => !this.#isMet(clause, isStored));
  }

  /** Members with a durable copy: primaries in order of preference, then fallbacks. */
  get acked(): readonly MemberIndex[] {
    const held = this.#primaries.filter((_, index) => this.#copies[index] === 'stored');
    return this.#fallbacks === undefined ? held : [...held, ...this.fallbacks];
  }

  get fallbacks(): readonly MemberIndex[] {
    return this.#fallbacks?.filter((member) => member !== undefined) ?? NO_MEMBERS;
  }

  /** Whether every primary itself has a durable copy. */
  isEverywhere(): boolean {
    return this.#copies.every(isStored);
  }

  /** Returns the received and required acknowledgement counts of the first unmet quorum clause. */
  progress(): Progress {
    const counts = this.#need.map((clause) => {
      return { ...clause, got: this.#count(clause, isDurable) };
    });
    return counts.find(({ needed, got }) => got < needed) ?? (counts[0] as Progress);
  }

  /** Whether the response for `primary` is the only response outstanding. */
  waitsOnlyFor(primary: MemberIndex): boolean {
    const first = this.#copies.findIndex(isUndecided);
    const last = this.#copies.findLastIndex(isUndecided);
    return first === last && this.#primaries[first] === primary;
  }

  /** Whether every primary has an outcome, either success or failure. */
  isComplete(): boolean {
    return !this.#copies.some(isUndecided);
  }

  #record(primary: MemberIndex, copy: CopyState): void {
    this.#copies[this.#primaries.indexOf(primary)] = copy;
  }

  #isMet(clause: Clause, test: (copy: CopyState) => boolean): boolean {
    if (clause.orMajority === undefined) return this.#count(clause, test) >= clause.needed;
    return isMet(clause, (each) => this.#count(each, test));
  }

  /** Counts the primaries of the clause whose copies pass the test. */
  #count(clause: Clause, test: (copy: CopyState) => boolean): number {
    let count = 0;
    for (let index = 0; index < this.#primaries.length; index++) {
      const primary = this.#primaries[index] as MemberIndex;
      const copy = this.#copies[index] as CopyState;
      if (test(copy) && countsTowardClause(clause, this.#locations, primary)) count += 1;
    }
    return count;
  }
}
