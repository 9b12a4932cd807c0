// The semantics of a Redis set, and the operations on several sets.
//
// A small set has the order of its encoding in Redis: an intset is ascending, and a listpack has
// the order of insertion. An intset is stored in any order and sorted when it is read. It is stored
// in ascending order when it becomes a listpack.

import { NO_BYTES } from '../../base/bytes.ts';
import { integer64 } from '../../base/integer64.ts';
import type { Collection } from './collection.ts';
import { checkHeld } from './command-memory.ts';
import { Dictionary } from './dictionary.ts';
import { DEFAULT_ENCODING_LIMITS, type EncodingLimits } from './encoding-limits.ts';
import type { RandomIndexes } from './random-indexes.ts';
import { filterByOperands, forEachOperandRange, mergeSubtrahends } from './set-operands.ts';
import { collectRanges, forEachRange, type Steps, sumOverBatches } from './steps.ts';
import type { ScanStep } from './tree/hashed-tree.ts';
import type { Entry } from './tree/node.ts';
import { keyAt } from './tree/tree.ts';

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
    return this.#members.has(member);
  }

  hasEach(members: readonly Buffer[]): boolean[] {
    this.#members.prefetch(members);
    return members.map((member) => this.has(member));
  }

  get #isIntset(): boolean {
    return this.#collection.encoding === 'intset';
  }

  /** Returns the number of new members. */
  addAll(members: readonly Buffer[]): number {
    const before = this.size;
    this.#recordWrites(members);
    let at = 0;
    while (at < members.length && !this.#members.takesBatch(members.length - at)) {
      this.#add(members[at++]!);
    }
    if (at < members.length) this.#members.setAll(members.slice(at).map(entryOf));
    return this.size - before;
  }

  /** A present member is written too, so that it survives a concurrent removal. */
  #recordWrites(members: readonly Buffer[]): void {
    const { edits } = this.#collection;
    if (edits !== undefined) for (const member of members) edits.record('written', member);
  }

  #add(member: Buffer): void {
    if (!this.#members.set(member, NO_BYTES)) return;
    const wasIntset = this.#isIntset;
    this.#adaptEncoding(member, this.size);
    if (!wasIntset || this.#collection.encoding !== 'listpack' || this.size === 1) return;
    const integers = this.slice().filter((other) => !other.equals(member));
    this.#members.reorder([...integers.sort(compareIntegers), member].map(entryOf));
  }

  /** Like addAll(), but the members keep their order, unless the set has only integers. */
  restoreAll(members: readonly Buffer[]): void {
    if (this.size === 0 && !members.every(isInteger)) this.#collection.encoding = 'listpack';
    this.addAll(members);
  }

  /** Fills an empty set with distinct members. It is faster than addAll(), and fills its pages. */
  *fill(members: readonly Buffer[]): Steps<void> {
    for (const [index, member] of members.entries()) this.#adaptEncoding(member, index + 1);
    this.#recordWrites(members);
    yield* this.#members.fill(members.map(entryOf));
  }

  /** Returns the number of members that existed. */
  deleteAll(members: readonly Buffer[]): number {
    this.#members.prefetch(members);
    const before = this.size;
    for (const member of members) {
      if (this.#members.delete(member)) this.#collection.edits?.record('removed', member);
    }
    return before - this.size;
  }

  /** Removes up to `count` random members and returns them. */
  *pop(count: number, random: RandomIndexes): Steps<Buffer[]> {
    if (count >= this.size) {
      const members = yield* collectRanges(this.size, (start, end) => this.slice(start, end));
      for (const member of members) this.#collection.edits?.record('removed', member);
      this.#collection.tree(0).clear();
      return members;
    }
    const indexes = random.distinct(this.size, count);
    const members = yield* collectRanges(count, (start, end) =>
      this.pick(indexes.slice(start, end)),
    );
    yield* sumOverBatches(members, (batch) => this.deleteAll(batch));
    return members;
  }

  /**
   * Returns the members from index `start` to before `end`; by default all. Those of a small set of
   * integers are in ascending order, as in Redis.
   */
  slice(start = 0, end = this.size): Buffer[] {
    // A larger intset is not sorted as a whole, because commands read it in many slices.
    if (this.#isIntset && this.size <= DEFAULT_ENCODING_LIMITS.intsetEntries) {
      return this.#inOrder(this.#members.map(0, this.size, keyAt)).slice(start, end);
    }
    return this.#inOrder(this.#members.map(start, end, keyAt));
  }

  pick(indexes: readonly number[]): Buffer[] {
    if (indexes.length < this.size) return this.#members.pick(indexes).map(keyOf);
    const members = this.slice();
    return indexes.map((index) => members[index] as Buffer);
  }

  scan(cursor: number, count: number): ScanStep<Buffer> {
    const step = this.#members.scan(cursor, count);
    return { cursor: step.cursor, elements: this.#inOrder(step.elements.map(keyOf)) };
  }

  #inOrder(members: Buffer[]): Buffer[] {
    return this.#isIntset ? members.sort(compareIntegers) : members;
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

/** Undefined stands for an empty set. */
type Sets = readonly (MemberSet | undefined)[];

export function intersectSets(sets: Sets): Steps<Buffer[]> {
  const [smallest, ...others] = smallestFirst(sets);
  return collectRanges(sizeOf(smallest), (start, end) => {
    return filter(sliceOf(smallest, start, end), others, true);
  });
}

/** Returns the size of the intersection, but at most `limit`. */
export function* countCommonMembers(sets: Sets, limit: number): Steps<number> {
  const [smallest, ...others] = smallestFirst(sets);
  let count = 0;
  yield* forEachRange(sizeOf(smallest), function* (start, end) {
    count += (yield* filter(sliceOf(smallest, start, end), others, true)).length;
    return count >= limit && 'stop';
  });
  return Math.min(count, limit);
}

export function* uniteSets(sets: Sets): Steps<Buffer[]> {
  const united = new Map<string, Buffer>();
  yield* forEachOperandRange(sets, sizeOf, (set, start, end) => {
    for (const member of sliceOf(set, start, end)) united.set(member.toString('latin1'), member);
    checkHeld(united.size);
  });
  return sortLeadingIntegers([...united.values()]);
}

/** Returns the order that distinct members have after they were added to an empty set. */
function sortLeadingIntegers(members: Buffer[]): Buffer[] {
  if (members.length > DEFAULT_ENCODING_LIMITS.intsetEntries) return members;
  const end = members.findIndex((member) => !isInteger(member));
  const integers = members.splice(0, end < 0 ? members.length : end);
  return [...integers.sort(compareIntegers), ...members];
}

/** Returns the members of the first set that are in no other set. */
export function* subtractSets(sets: Sets): Steps<Buffer[]> {
  const [first] = sets;
  const { isExcluded, remaining } = yield* mergeSubtrahends(sets, sliceOf);
  return yield* collectRanges(sizeOf(first), (start, end) => {
    const members = sliceOf(first, start, end).filter((member) => !isExcluded(member));
    return filter(members, remaining, false);
  });
}

/**
 * Like subtractSets(), in the order in which Redis stores the result. Redis adds the remaining
 * members to an empty set, unless it estimates that it is faster to add all and then remove some.
 */
export function* subtractSetsForStoring(sets: Sets): Steps<Buffer[]> {
  const [first, ...others] = sets;
  const sizes = sets.flatMap((set) => set?.size ?? []);
  const total = sizes.reduce((sum, size) => sum + size, 0);
  const isSmall = first !== undefined && first.size <= DEFAULT_ENCODING_LIMITS.setEntries;
  return isSmall && Math.floor((first.size * sizes.length) / 2) > total
    ? yield* filter(sortLeadingIntegers(first.slice()), others, false)
    : sortLeadingIntegers(yield* subtractSets(sets));
}

function smallestFirst(sets: Sets): Sets {
  return sets.toSorted((a, b) => sizeOf(a) - sizeOf(b));
}

function sizeOf(set: MemberSet | undefined): number {
  return set?.size ?? 0;
}

function sliceOf(set: MemberSet | undefined, start: number, end: number): Buffer[] {
  return set?.slice(start, end) ?? [];
}

/** Keeps the members that are in all of the sets, or in none of them. */
function filter(members: Buffer[], sets: Sets, isMember: boolean): Steps<Buffer[]> {
  return filterByOperands(members, sets, (kept, set) => {
    const found = set?.hasEach(kept);
    return kept.filter((_, index) => (found?.[index] ?? false) === isMember);
  });
}

function entryOf(member: Buffer): Entry {
  return { key: member, value: NO_BYTES };
}

function keyOf({ key }: Entry): Buffer {
  return key;
}

function isInteger(member: Buffer): boolean {
  return integer64(member) !== undefined;
}

/** Compares two integers by their decimal digits, which have no leading zeros. */
function compareIntegers(a: Buffer, b: Buffer): number {
  const isANegative = a[0] === 0x2d;
  const isBNegative = b[0] === 0x2d;
  if (isANegative !== isBNegative) return isANegative ? -1 : 1;
  const byMagnitude = a.length - b.length || a.compare(b);
  return isANegative ? -byMagnitude : byMagnitude;
}
