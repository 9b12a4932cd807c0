// The semantics of a Redis set, and the operations on several sets.

import { integer64 } from '../base/integer64.ts';
import type { Collection } from './collection.ts';
import { Dictionary } from './dictionary.ts';
import { DEFAULT_ENCODING_LIMITS, type EncodingLimits } from './encoding-limits.ts';
import type { ScanStep } from './hashed-tree.ts';
import { type Entry, NO_BYTES } from './node.ts';
import type { RandomIndexes } from './random-indexes.ts';

/** An intersection takes this many members at a time, so that it can stop at its limit. */
const INTERSECTION_STEP_MIN = 256;

export class MemberSet {
  readonly #collection: Collection;
  readonly #limits: EncodingLimits;
  readonly #members: Dictionary;

  constructor(collection: Collection, limits = DEFAULT_ENCODING_LIMITS) {
    this.#collection = collection;
    this.#limits = limits;
    this.#members = new Dictionary(collection);
  }

  get size(): number {
    return this.#members.size;
  }

  has(member: Buffer): boolean {
    return this.#members.get(member) !== undefined;
  }

  hasEach(members: readonly Buffer[]): boolean[] {
    this.#members.prefetch(members);
    return members.map((member) => this.has(member));
  }

  /** Returns the number of new members. */
  addAll(members: readonly Buffer[]): number {
    this.#members.prefetch(members);
    const before = this.size;
    for (const member of members) {
      if (this.#members.set(member, NO_BYTES)) this.#adaptEncoding(member, this.size);
    }
    return this.size - before;
  }

  /** Fills an empty set with distinct members. It is faster than addAll(), and fills its pages. */
  fill(members: readonly Buffer[]): void {
    for (const [index, member] of members.entries()) this.#adaptEncoding(member, index + 1);
    this.#members.fill(members.map((key) => ({ key, value: NO_BYTES })));
  }

  /** Returns the number of members that existed. */
  deleteAll(members: readonly Buffer[]): number {
    this.#members.prefetch(members);
    return members.filter((member) => this.#members.delete(member)).length;
  }

  /** Removes up to `count` random members and returns them. */
  pop(count: number, random: RandomIndexes): Buffer[] {
    if (count < this.size) {
      const members = this.pick(random.distinct(this.size, count));
      this.deleteAll(members);
      return members;
    }
    const members = this.members();
    this.#collection.tree(0).clear();
    return members;
  }

  /** Returns all members. A small set of integers is in ascending order, as in Redis. */
  members(): Buffer[] {
    return this.#inOrder(this.slice());
  }

  /** Returns the members from index `start` to before `end`, in the stored order. */
  slice(start?: number, end?: number): Buffer[] {
    return this.#members.slice(start, end).map(keyOf);
  }

  pick(indexes: readonly number[]): Buffer[] {
    return this.#members.pick(indexes).map(keyOf);
  }

  scan(cursor: number, count: number): ScanStep<Buffer> {
    const step = this.#members.scan(cursor, count);
    return { cursor: step.cursor, elements: this.#inOrder(step.elements.map(keyOf)) };
  }

  #inOrder(members: Buffer[]): Buffer[] {
    return this.#collection.encoding === 'intset' ? members.sort(compareIntegers) : members;
  }

  /** Chooses the encoding of Redis 7.2 for a set that has reached `size` with a new member. */
  #adaptEncoding(member: Buffer, size: number): void {
    const collection = this.#collection;
    const { intsetEntries, setEntries, setValueBytes } = this.#limits;
    if (collection.encoding === 'hashtable') return;
    if (collection.encoding === 'intset' && integer64(member) !== undefined) {
      if (size <= intsetEntries) return;
      collection.encoding = size === 1 && setEntries > 0 ? 'listpack' : 'hashtable';
    } else {
      const fits = size <= setEntries && member.length <= setValueBytes;
      collection.encoding = fits ? 'listpack' : 'hashtable';
    }
  }
}

/** Returns up to `limit` members that are in all sets. Undefined stands for an empty set. */
export function intersectSets(
  sets: readonly (MemberSet | undefined)[],
  limit = Infinity,
): Buffer[] {
  if (!sets.every((set) => set !== undefined)) return [];
  const [smallest, ...others] = sets.toSorted((a, b) => a.size - b.size) as [
    MemberSet,
    ...MemberSet[],
  ];
  const inAll = (members: Buffer[]) =>
    others.reduce((kept, set) => filter(kept, set, true), members);
  if (limit >= smallest.size) return inAll(smallest.members());
  let found: Buffer[] = [];
  for (let start = 0; start < smallest.size && found.length < limit; ) {
    const end = start + Math.max(start, INTERSECTION_STEP_MIN);
    found = found.concat(inAll(smallest.slice(start, end)));
    start = end;
  }
  return found.slice(0, limit);
}

/** Returns the members that are in at least one set. */
export function uniteSets(sets: readonly (MemberSet | undefined)[]): Buffer[] {
  const united = new Map<string, Buffer>();
  for (const set of sets) {
    for (const member of set?.slice() ?? []) united.set(member.toString('latin1'), member);
  }
  const members = [...united.values()];
  const isIntset =
    members.length <= DEFAULT_ENCODING_LIMITS.intsetEntries && members.every(isInteger);
  return isIntset ? members.sort(compareIntegers) : members;
}

/** Returns the members of the first set that are in no other set. */
export function subtractSets([first, ...others]: readonly (MemberSet | undefined)[]): Buffer[] {
  const members = first?.members() ?? [];
  return others.reduce((kept, set) => (set ? filter(kept, set, false) : kept), members);
}

function filter(members: Buffer[], set: MemberSet, isMember: boolean): Buffer[] {
  const found = set.hasEach(members);
  return members.filter((_, index) => found[index] === isMember);
}

function keyOf({ key }: Entry): Buffer {
  return key;
}

function isInteger(member: Buffer): boolean {
  return integer64(member) !== undefined;
}

/** Compares two integers by their decimal digits, which have no leading zeros. */
function compareIntegers(a: Buffer, b: Buffer): number {
  const [isANegative, isBNegative] = [a[0] === 0x2d, b[0] === 0x2d];
  if (isANegative !== isBNegative) return isANegative ? -1 : 1;
  const byMagnitude = a.length - b.length || a.compare(b);
  return isANegative ? -byMagnitude : byMagnitude;
}
