// Tracks the responses to one read. It keeps the version of each replica that responded, decides
// when the quorum is reached, and finds stale replicas. Replicas first send versions without
// values; values are fetched only from replicas whose versions add something to the local copy. A
// rebuilding replica reports what it has, but counts only if no other replica is left that could
// have newer data.

import { isBehind, mergeObjects, type ObjectVersion, subsumes } from '../../causality/siblings.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import { descends, EMPTY_VECTOR, type VersionVector } from '../../causality/version-vector.ts';
import { mergeStored } from '../../crdt/active-merge.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import {
  type Clause,
  countsTowardClause,
  isMet,
  type MemberLocations,
  type Progress,
  type QuorumRequirement,
  totalOf,
} from '../../protocol/quorum-requirement.ts';
import type { NoResponse } from '../../protocol/request.ts';
import { countsFallback, type FallbackCopy } from '../register/split-rules.ts';

const EMPTY_VERSION: ObjectVersion = { context: EMPTY_VECTOR, siblings: [] };
const NO_MEMBERS: readonly MemberIndex[] = [];

export class ReadQuorum {
  readonly need: QuorumRequirement;
  readonly #locations: MemberLocations;
  readonly #after: VersionVector;
  /** The members that responded, in order. #versions holds their versions at the same indexes. */
  readonly #members: MemberIndex[];
  readonly #versions: ObjectVersion[];
  #responseCount = 0;
  /** The responding members that are being rebuilt and do not count toward the quorum. */
  #rebuilding: readonly MemberIndex[] = NO_MEMBERS;
  /** The responding members that count toward the quorum although they are being rebuilt. */
  #trusted: readonly MemberIndex[] = NO_MEMBERS;
  /** The responding fallbacks. Allocated on first use, because few reads need fallbacks. */
  #fallbacks: Map<MemberIndex, FallbackCopy> | undefined;

  /**
   * `after` is a context that the merged responses must cover, however many responses that takes.
   */
  constructor(need: QuorumRequirement, locations: MemberLocations, after = EMPTY_VECTOR) {
    const [{ needed }] = need as [Clause];
    this.need = need;
    this.#locations = locations;
    this.#after = after;
    this.#members = new Array<MemberIndex>(needed);
    this.#versions = new Array<ObjectVersion>(needed);
  }

  get got(): number {
    return this.#responseCount;
  }

  get answered(): readonly MemberIndex[] {
    return this.#members.slice(0, this.#responseCount);
  }

  /** Records a member's version. `undefined` means that the member has no copy of the key. */
  addVersion(member: MemberIndex, version: ObjectVersion | undefined): void {
    this.#members[this.#responseCount] = member;
    this.#versions[this.#responseCount] = version ?? EMPTY_VERSION;
    this.#responseCount += 1;
  }

  /** Adds the version of a member that is being rebuilt. */
  addRebuilding(member: MemberIndex, version: ObjectVersion | undefined): void {
    this.addVersion(member, version);
    this.#rebuilding = [...this.#rebuilding, member];
  }

  /** Adds the version of a fallback, unless it has no copy. A purge watermark is no copy. */
  addFallback(member: MemberIndex, version: ObjectVersion | undefined, copy: FallbackCopy): void {
    if (version === undefined || version.siblings.length === 0) return;
    this.addVersion(member, version);
    this.#fallbacks ??= new Map();
    this.#fallbacks.set(member, copy);
  }

  get rebuilding(): number {
    return this.#rebuilding.length;
  }

  /** Whether a rebuilding member has responded, even if it counts toward the quorum. */
  get hasRebuilding(): boolean {
    return this.#rebuilding.length + this.#trusted.length > 0;
  }

  /** Lets rebuilding members count toward the quorum, until addFailure() withdraws a response. */
  countRebuilding(): void {
    this.#trusted = [...this.#trusted, ...this.#rebuilding];
    this.#rebuilding = NO_MEMBERS;
  }

  /** Records that a member has failed, and withdraws any earlier response from it. */
  addFailure(member: MemberIndex): void {
    const index = this.#members.indexOf(member);
    if (index < 0) return;
    this.#rebuilding = [...this.#rebuilding, ...this.#trusted].filter((each) => each !== member);
    this.#trusted = NO_MEMBERS;
    this.#fallbacks?.delete(member);
    this.#members.splice(index, 1);
    this.#versions.splice(index, 1);
    this.#responseCount -= 1;
  }

  /**
   * Whether every clause of the quorum requirement is met and the merged responses cover the
   * context `after`.
   */
  isDecided(): boolean {
    return this.isFull() && !this.isBehind();
  }

  /** Returns the number of responses that one clause of the quorum requirement still needs. */
  missingResponses(clause: Clause): number {
    const mayBeReplaced = clause.orMajority !== undefined;
    if (mayBeReplaced && isMet(clause, (each) => this.#responseCountOf(each))) return 0;
    return Math.max(0, clause.needed - this.#responseCountOf(clause));
  }

  isFull(): boolean {
    for (const clause of this.need) if (this.missingResponses(clause) > 0) return false;
    return true;
  }

  /** Whether the merged responses fail to cover the required context `after`. */
  isBehind(): boolean {
    if (this.#after.length === 0) return false;
    return !descends(this.merged().context, this.#after);
  }

  /** Returns the outcome of a read that did not reach its quorum, with the reason. */
  noResponse(): NoResponse {
    const progress = this.#progress();
    if (this.isFull()) return { kind: 'no-answer', ...progress, isBehind: true };
    if (this.rebuilding === 0) return { kind: 'no-answer', ...progress };
    return { kind: 'no-answer', ...progress, isRebuilding: true };
  }

  /** Returns the merged version of all responses, without values. */
  merged(): ObjectVersion {
    let merged = EMPTY_VERSION;
    for (let i = 0; i < this.#responseCount; i++) merged = mergeObjects(merged, this.#versionAt(i));
    return merged;
  }

  /**
   * Merges the versions that have no siblings into `have`, because they need no values to be
   * fetched.
   */
  withAbsences(have: StoredObject): StoredObject {
    let object = have;
    for (let i = 0; i < this.#responseCount; i++) {
      const version = this.#versionAt(i);
      if (version.siblings.length > 0 || version === EMPTY_VERSION) continue;
      object = mergeStored(object, { ...version, siblings: [] });
    }
    return object;
  }

  /** Whether the object is at least as new as the version that the member reported. */
  coversReportedVersion(member: MemberIndex, object: ObjectVersion): boolean {
    const index = this.#members.indexOf(member);
    return index >= 0 && !isBehind(object, this.#versionAt(index));
  }

  /**
   * Returns the fewest members whose copies must be fetched to bring `have` up to the merged
   * version.
   */
  sources(have: ObjectVersion): readonly MemberIndex[] {
    let sources: MemberIndex[] | undefined;
    let known = have;
    for (let i = 0; i < this.#responseCount; i++) {
      const version = this.#versionAt(i);
      if (subsumes(known, version)) continue;
      sources ??= [];
      sources.push(this.#members[i] as MemberIndex);
      known = mergeObjects(known, version);
    }
    return sources ?? NO_MEMBERS;
  }

  /** Returns the members whose versions are behind `newest`. Read repair updates them. */
  stale(newest: ObjectVersion): readonly MemberIndex[] {
    let stale: MemberIndex[] | undefined;
    for (let i = 0; i < this.#responseCount; i++) {
      if (!isBehind(this.#versionAt(i), newest)) continue;
      stale ??= [];
      stale.push(this.#members[i] as MemberIndex);
    }
    return stale ?? NO_MEMBERS;
  }

  #versionAt(index: number): ObjectVersion {
    return this.#versions[index] as ObjectVersion;
  }

  #progress(): Progress {
    const missingResponses = this.need.find((clause) => this.missingResponses(clause) > 0);
    const clause = missingResponses ?? (this.need[0] as Clause);
    return { ...clause, got: this.#responseCountOf(clause) };
  }

  #responseCountOf(clause: Clause): number {
    const areAllAlike = clause.dataCenter === undefined && this.#fallbacks === undefined;
    if (areAllAlike) return this.#responseCount - this.#rebuilding.length;
    let got = 0;
    for (let i = 0; i < this.#responseCount; i++) {
      const member = this.#members[i] as MemberIndex;
      if (countsTowardClause(clause, this.#locations, member) && this.#counts(member)) got += 1;
    }
    return got;
  }

  #counts(member: MemberIndex): boolean {
    const copy = this.#fallbacks?.get(member);
    if (!this.#fallbacks || !copy) return !this.#rebuilding.includes(member);
    const primaries = this.#responseCount - this.#rebuilding.length - this.#fallbacks.size;
    return countsFallback(copy, { needed: totalOf(this.need), primaries });
  }
}
