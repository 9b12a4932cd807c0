// Counts the answers of one read. It keeps the version of each replica that answered, decides when
// they are sufficient, and finds the replicas that are behind. Replicas send versions without
// values first; values are fetched only from replicas whose versions add something to the local
// copy. A replica that is being rebuilt reports what it has, but counts only if no other replica is
// left that could know more.

import { isBehind, mergeObjects, type ObjectVersion, subsumes } from '../../causality/siblings.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import { descends, EMPTY_VECTOR, type VersionVector } from '../../causality/version-vector.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import {
  counts,
  type MemberPlaces,
  type Progress,
  type QuorumRequirement,
  type Share,
} from '../../protocol/quorum-requirement.ts';
import type { NoAnswer } from '../../protocol/request.ts';

const NOTHING: ObjectVersion = { context: EMPTY_VECTOR, siblings: [] };
const NOBODY: readonly MemberIndex[] = [];

export class ReadQuorum {
  readonly need: QuorumRequirement;
  readonly #places: MemberPlaces;
  readonly #after: VersionVector;
  /** The members that answered, in order; #versions has their versions at the same indexes. */
  readonly #members: MemberIndex[];
  readonly #versions: ObjectVersion[];
  #got = 0;
  /** Members of #members that are being rebuilt and do not count. */
  #rebuilding: readonly MemberIndex[] = NOBODY;
  /** Those that count although they are being rebuilt. */
  #trusted: readonly MemberIndex[] = NOBODY;

  /** `after`: a context that the answers must cover together, however many there are. */
  constructor(need: QuorumRequirement, places: MemberPlaces, after = EMPTY_VECTOR) {
    const [{ needed }] = need as [Share];
    this.need = need;
    this.#places = places;
    this.#after = after;
    this.#members = new Array<MemberIndex>(needed);
    this.#versions = new Array<ObjectVersion>(needed);
  }

  get got(): number {
    return this.#got;
  }

  get answered(): readonly MemberIndex[] {
    return this.#members.slice(0, this.#got);
  }

  /** `undefined`: the member knows nothing of the key. */
  addVersion(member: MemberIndex, version: ObjectVersion | undefined): void {
    this.#members[this.#got] = member;
    this.#versions[this.#got] = version ?? NOTHING;
    this.#got += 1;
  }

  /** Adds the version of a member that is being rebuilt. */
  addRebuilding(member: MemberIndex, version: ObjectVersion | undefined): void {
    this.addVersion(member, version);
    this.#rebuilding = [...this.#rebuilding, member];
  }

  get rebuilding(): number {
    return this.#rebuilding.length;
  }

  /** Lets members that are being rebuilt count as well, until an answer is taken back. */
  countRebuilding(): void {
    this.#trusted = [...this.#trusted, ...this.#rebuilding];
    this.#rebuilding = NOBODY;
  }

  /** The member cannot answer, or can no longer: an earlier answer of it does not count. */
  addFailure(member: MemberIndex): void {
    const place = this.#members.indexOf(member);
    if (place < 0) return;
    this.#rebuilding = [...this.#rebuilding, ...this.#trusted].filter((each) => each !== member);
    this.#trusted = NOBODY;
    this.#members.splice(place, 1);
    this.#versions.splice(place, 1);
    this.#got -= 1;
  }

  /** Whether every share is met and the answers cover `after`. */
  isDecided(): boolean {
    return this.isFull() && !this.isBehind();
  }

  /** Number of answers that the share still lacks. */
  lacking(share: Share): number {
    return Math.max(0, share.needed - this.#gotOf(share));
  }

  isFull(): boolean {
    for (const share of this.need) if (this.lacking(share) > 0) return false;
    return true;
  }

  /** Whether the answers together do not cover `after`. */
  isBehind(): boolean {
    if (this.#after.length === 0) return false;
    return !descends(this.merged().context, this.#after);
  }

  /** The outcome of a read that is not decided, with the reason. */
  noAnswer(): NoAnswer {
    const progress = this.#progress();
    const isFull = progress.got >= progress.needed;
    if (isFull) return { kind: 'no-answer', ...progress, isBehind: true };
    if (this.rebuilding === 0) return { kind: 'no-answer', ...progress };
    return { kind: 'no-answer', ...progress, isRebuilding: true };
  }

  /** The merged version of all answers, without values. */
  merged(): ObjectVersion {
    let merged = NOTHING;
    for (let i = 0; i < this.#got; i++) merged = mergeObjects(merged, this.#versionAt(i));
    return merged;
  }

  /** Applies the versions without siblings to `have`: no values have to be fetched for them. */
  withAbsences(have: StoredObject): StoredObject {
    let object = have;
    for (let i = 0; i < this.#got; i++) {
      const version = this.#versionAt(i);
      if (version.siblings.length > 0 || version === NOTHING) continue;
      object = mergeObjects(object, { ...version, siblings: [] });
    }
    return object;
  }

  /** Whether the object has all that the member said it had. */
  isAsTold(member: MemberIndex, object: ObjectVersion): boolean {
    const place = this.#members.indexOf(member);
    return place >= 0 && !isBehind(object, this.#versionAt(place));
  }

  /** The fewest members whose copies complete `have` to the merged version. */
  sources(have: ObjectVersion): readonly MemberIndex[] {
    let sources: MemberIndex[] | undefined;
    let known = have;
    for (let i = 0; i < this.#got; i++) {
      const version = this.#versionAt(i);
      if (subsumes(known, version)) continue;
      sources ??= [];
      sources.push(this.#members[i] as MemberIndex);
      known = mergeObjects(known, version);
    }
    return sources ?? NOBODY;
  }

  /** Members whose versions are behind `newest`. Read repair updates them. */
  stale(newest: ObjectVersion): readonly MemberIndex[] {
    let stale: MemberIndex[] | undefined;
    for (let i = 0; i < this.#got; i++) {
      if (!isBehind(this.#versionAt(i), newest)) continue;
      stale ??= [];
      stale.push(this.#members[i] as MemberIndex);
    }
    return stale ?? NOBODY;
  }

  #versionAt(place: number): ObjectVersion {
    return this.#versions[place] as ObjectVersion;
  }

  #progress(): Progress {
    const lacking = this.need.find((share) => this.lacking(share) > 0);
    const share = lacking ?? (this.need[0] as Share);
    return { ...share, got: this.#gotOf(share) };
  }

  #gotOf(share: Share): number {
    if (share.dataCenter === undefined) return this.#got - this.#rebuilding.length;
    let got = 0;
    for (let i = 0; i < this.#got; i++) {
      const member = this.#members[i] as MemberIndex;
      if (counts(share, this.#places, member) && !this.#rebuilding.includes(member)) got += 1;
    }
    return got;
  }
}
