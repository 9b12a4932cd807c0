// The semantics of a Redis sorted set.
//
//   tree 0, the order   key: u64 score in sortable form │ member       value: empty
//   tree 1, the index   a hashed tree from the member to its score in the same form
//
// The order alone defines the content. While it fits into the head it is searched linearly, and
// there is no index.
//
// Removing a long range would rewrite the whole index, because its members are scattered there. So
// their index entries are left behind as stale entries. While the index has more entries than the
// order, each look-up is confirmed in the order, and each write removes some stale entries. The
// metadata is the u32 scan cursor of that cleaning, or empty.

import { NO_BYTES } from '../../../base/bytes.ts';
import { bisect } from '../../../base/lists/bisect.ts';
import type { Collection } from '../collection.ts';
import { DEFAULT_ENCODING_LIMITS, type EncodingLimits } from '../encoding-limits.ts';
import { collectRanges, finish, type Steps } from '../steps.ts';
import { HashedTree, PREFETCHED_NAMES_MIN, type ScanStep } from '../tree/hashed-tree.ts';
import { type Cell, type Entry, storeBytes } from '../tree/node.ts';
import { keyAt, type Tree } from '../tree/tree.ts';

export interface Scored {
  readonly member: Buffer;
  readonly score: number;
}

/** The ranks from `start` to before `end`, counted from the lowest score. */
export interface RankRange {
  readonly start: number;
  readonly end: number;
}

export interface Bound<Value> {
  readonly value: Value;
  readonly isExclusive: boolean;
}

/** A bound on members. `-` and `+` are below and above all members. */
export type MemberBound = Bound<Buffer> | '-' | '+';

/** The options of ZADD. */
export interface AddOptions {
  readonly only?: 'new' | 'existing' | undefined;
  /** An existing member is updated only if its score changes in this direction. */
  readonly direction?: 'greater' | 'less' | undefined;
  readonly isIncrement?: boolean;
}

export type AddOutcome =
  | { readonly kind: 'added' | 'updated' | 'unchanged'; readonly score: number }
  | { readonly kind: 'skipped' | 'not-a-number' };

const SCORE_BYTES = 8;
/** One command removes or rebuilds this many index entries at most, which logs about 4 MiB. */
const INDEX_EDITS_MAX = 4096;
/** Each write checks this many index entries while some are stale. */
const CLEANED_PER_WRITE = 8;

export class SortedSet {
  readonly #collection: Collection;
  readonly #limits: EncodingLimits;
  readonly #order: Tree;
  readonly #index: HashedTree;

  constructor(collection: Collection, limits = DEFAULT_ENCODING_LIMITS) {
    this.#collection = collection;
    this.#limits = limits;
    this.#order = collection.tree(0);
    this.#index = new HashedTree(collection, 1);
  }

  get size(): number {
    return this.#order.count;
  }

  scoreOf(member: Buffer): number | undefined {
    if (!this.#hasIndex) {
      const cell = this.#order.find(member, SCORE_BYTES);
      return cell && readScore(cell.node, cell.keyFrom);
    }
    const key = this.#index.keyOf(member);
    return this.#indexedScore(this.#index.tree.seek(key), key, member);
  }

  scoresOf(members: readonly Buffer[]): (number | undefined)[] {
    this.#prefetch(members, this.#hasStaleEntries);
    return members.map((member) => this.scoreOf(member));
  }

  rankOf(member: Buffer): number | undefined {
    const score = this.scoreOf(member);
    return score === undefined ? undefined : this.#order.rank(orderKey(score, member));
  }

  addAll(elements: readonly Scored[], options: AddOptions = {}): AddOutcome[] {
    const isBatch = elements.length >= PREFETCHED_NAMES_MIN && this.#hasIndex;
    let outcomes = isBatch ? this.#addDistinct(elements, options) : undefined;
    if (outcomes === undefined) {
      outcomes = new Array<AddOutcome>(elements.length);
      for (let at = 0; at < elements.length; at++) outcomes[at] = this.#add(elements[at]!, options);
    }
    if (outcomes.some(isWritten)) this.#cleanIndex();
    if (this.#collection.edits !== undefined) this.#recordAdditions(elements, outcomes, options);
    return outcomes;
  }

  /** An unchanged score is written too, so that its member survives a concurrent removal. */
  #recordAdditions(elements: readonly Scored[], outcomes: AddOutcome[], options: AddOptions): void {
    const kind = options.isIncrement ? 'incremented' : 'written';
    for (const [at, outcome] of outcomes.entries()) {
      if ('score' in outcome) this.#collection.edits?.record(kind, elements[at]!.member);
    }
  }

  /** Fills an empty set with distinct members in ascending order, faster than addAll(). */
  *fill(elements: readonly Scored[]): Steps<void> {
    const indexEntries = yield* collectRanges(elements.length, (start, end) => {
      const batch = elements.slice(start, end);
      const keys = batch.map(({ member, score }) => orderKey(score, member));
      this.#order.append(keys.map((key) => ({ key, value: NO_BYTES })));
      for (const { member } of batch) {
        this.#adaptEncoding(member);
        this.#collection.edits?.record('written', member);
      }
      return keys.map(indexEntryOf);
    });
    if (!this.#order.isInline) yield* this.#index.fill(indexEntries);
  }

  /** Returns the number of members that existed. */
  deleteAll(members: readonly Buffer[]): number {
    this.#prefetch(members, true);
    const before = this.size;
    for (const member of members) {
      const score = this.scoreOf(member);
      if (score === undefined) continue;
      this.#order.delete(orderKey(score, member));
      if (this.#hasIndex) this.#index.delete(member);
      this.#collection.edits?.record('removed', member);
    }
    if (this.size < before) this.#cleanIndex();
    return before - this.size;
  }

  /** Removes a range that lies within the set. Its cost is bounded, however long the range is. */
  removeRange({ start, end }: RankRange): void {
    if (start >= end) return;
    const { edits } = this.#collection;
    if (edits !== undefined) {
      for (const { member } of this.slice(start, end)) edits.record('removed', member);
    }
    if (this.#hasIndex && end - start <= INDEX_EDITS_MAX) {
      const members = this.#order.map(start, end, keyAt, SCORE_BYTES);
      this.#prefetch(members, false);
      for (const member of members) this.#index.delete(member);
    }
    this.#order.removeRange(start, end);
    this.#cleanIndex();
  }

  /** Returns the elements from rank `start` to before `end`; by default all. */
  slice(start = 0, end = this.size): Scored[] {
    return this.#order.map(start, end, scoredAt);
  }

  pick(ranks: readonly number[]): Scored[] {
    return this.#order.pick(ranks).map(scoredOf);
  }

  rangeOfScores(min: Bound<number>, max: Bound<number>): RankRange {
    const start = this.#countBelowScore(min.value, min.isExclusive);
    return { start, end: Math.max(start, this.#countBelowScore(max.value, !max.isExclusive)) };
  }

  /** As in Redis, the result is defined only if the members ascend with their ranks. */
  rangeOfMembers(min: MemberBound, max: MemberBound): RankRange {
    const start = this.#rankOfBound(min, true);
    return { start, end: Math.max(start, this.#rankOfBound(max, false)) };
  }

  scan(cursor: number, count: number): ScanStep<Scored> {
    if (!this.#hasIndex || this.#collection.encoding === 'listpack') {
      return { cursor: 0, elements: this.slice() };
    }
    const step = this.#index.scan(cursor, count);
    const stale = new Set(this.#hasStaleEntries ? this.#staleAmong(step.elements) : []);
    const elements = step.elements
      .filter((entry) => !stale.has(entry))
      .map(({ key, value }) => ({ member: key, score: readScore(value) }));
    return { cursor: step.cursor, elements };
  }

  get #hasIndex(): boolean {
    return this.#index.tree.count > 0;
  }

  get #hasStaleEntries(): boolean {
    return this.#index.tree.count > this.size;
  }

  /** Returns the score of a member, given its key in the index and the result of seeking that. */
  #indexedScore(cell: Cell, key: Buffer, member: Buffer): number | undefined {
    if (!cell.hasKey(key)) return undefined;
    const score = readScore(cell.node, cell.valueFrom);
    return this.#hasStaleEntries ? this.#confirm(member, score) : score;
  }

  /** Returns the score of an index entry, unless that entry is stale. */
  #confirm(member: Buffer, score: number): number | undefined {
    return this.#order.get(orderKey(score, member)) === undefined ? undefined : score;
  }

  #add(element: Scored, options: AddOptions): AddOutcome {
    const { member } = element;
    let newScore = options.isIncrement ? undefined : element.score;
    try {
      // One descent of the index serves both the look-up and the update.
      const key = this.#hasIndex ? this.#index.keyOf(member) : undefined;
      const cell = key && this.#index.tree.seek(key);
      const old = cell ? this.#indexedScore(cell, key, member) : this.scoreOf(member);
      const outcome = decideAddition(old, element.score, options);
      if (!isWritten(outcome)) return outcome;
      newScore = outcome.score;
      if (old !== undefined) this.#order.delete(orderKey(old, member));
      this.#order.set(orderKey(newScore, member), NO_BYTES);
      if (cell) this.#index.tree.put(cell, { key, value: sortableForm(newScore) });
      else if (!this.#order.isInline) this.#rebuildIndex();
      if (old === undefined) this.#adaptEncoding(member);
      return outcome;
    } catch (error) {
      // A page is not in memory, so the path to the member's new place is loaded along with it.
      if (newScore !== undefined) this.#order.prefetchKey(orderKey(newScore, member));
      throw error;
    }
  }

  /**
   * Like #add() for each element, but visits each tree in one pass. Returns undefined, and changes
   * nothing, unless the members are distinct.
   */
  #addDistinct(elements: readonly Scored[], options: AddOptions): AddOutcome[] | undefined {
    const outcomes = new Array<AddOutcome>(elements.length);
    const written: (Scored & Entry)[] = [];
    const mayBeStale = this.#hasStaleEntries;
    const update = (at: number, indexed: Buffer | undefined) => {
      const { member, score } = elements[at]!;
      let old = indexed && readScore(indexed);
      if (old !== undefined && mayBeStale) old = this.#confirm(member, old);
      const outcome = decideAddition(old, score, options);
      outcomes[at] = outcome;
      if (!isWritten(outcome)) return undefined;
      if (old !== undefined) this.#order.delete(orderKey(old, member));
      const key = orderKey(outcome.score, member);
      written.push({ member, score: outcome.score, key, value: NO_BYTES });
      return key.subarray(0, SCORE_BYTES);
    };
    try {
      if (!this.#index.updateAll(elements.map(memberOf), update)) return undefined;
      this.#order.setAll(written.sort(compareScored));
      for (const [at, { kind }] of outcomes.entries()) {
        if (kind === 'added') this.#adaptEncoding(elements[at]!.member);
      }
      return outcomes;
    } catch (error) {
      // A page is not in memory, so the pages of all other members are loaded along with it.
      this.#prefetch(elements.map(memberOf), true);
      for (const { member, score } of elements) this.#order.prefetchKey(orderKey(score, member));
      throw error;
    }
  }

  #adaptEncoding(newMember: Buffer): void {
    const { sortedSetEntries, sortedSetValueBytes } = this.#limits;
    if (this.size > sortedSetEntries || newMember.length > sortedSetValueBytes) {
      this.#collection.encoding = 'skiplist';
    }
  }

  /** Returns the number of members with a lower score, or with `orEqual` no higher score. */
  #countBelowScore(score: number, orEqual: boolean): number {
    if (score === (orEqual ? Infinity : -Infinity)) return orEqual ? this.size : 0;
    const key = orderKey(score, NO_BYTES);
    // The next score in sortable form is greater by one.
    for (let at = SCORE_BYTES - 1, carry = orEqual; carry; at--) carry = ++key[at]! > 0xff;
    return this.#order.rank(key);
  }

  #rankOfBound(bound: MemberBound, isMin: boolean): number {
    if (bound === '-' || this.size === 0) return 0;
    if (bound === '+') return this.size;
    // The lowest member above another one is that member followed by a zero byte.
    const isAbove = bound.isExclusive === isMin;
    const lowest = isAbove ? Buffer.concat([bound.value, Buffer.alloc(1)]) : bound.value;
    const [first, last] = this.pick([0, this.size - 1]) as [Scored, Scored];
    if (first.score === last.score) return this.#order.rank(orderKey(first.score, lowest));
    return bisect(this.size, (rank) => scoredOf(this.#order.at(rank)!).member.compare(lowest) < 0);
  }

  /** Starts to load the index entries of many members, and optionally their places in the order. */
  #prefetch(members: readonly Buffer[], withOrder: boolean): void {
    if (members.length < PREFETCHED_NAMES_MIN || !this.#hasIndex) return;
    for (const member of members) {
      const score = this.#index.prefetch(member) && withOrder ? this.#index.get(member) : undefined;
      if (score !== undefined) this.#order.prefetchKey(joinKey(score, member));
    }
  }

  /** Makes the index from the order, or removes it if it is not needed. */
  #rebuildIndex(): void {
    const entries = this.#order.isInline ? [] : this.#order.slice();
    finish(this.#index.fill(entries.map(({ key }) => indexEntryOf(key))));
    this.#collection.metadata = NO_BYTES;
  }

  #cleanIndex(): void {
    if (!this.#hasIndex) return;
    if (this.#order.isInline || (this.#hasStaleEntries && this.size <= INDEX_EDITS_MAX)) {
      this.#rebuildIndex();
    } else if (this.#hasStaleEntries) {
      const { metadata } = this.#collection;
      const cursor = metadata.length === 0 ? 0 : metadata.readUInt32BE();
      const step = this.#index.scan(cursor, CLEANED_PER_WRITE);
      for (const { key } of this.#staleAmong(step.elements)) this.#index.delete(key);
      this.#collection.metadata = Buffer.alloc(4);
      this.#collection.metadata.writeUInt32BE(step.cursor);
    }
  }

  #staleAmong(indexEntries: readonly Entry[]): Entry[] {
    const keys = indexEntries.map(({ key, value }) => joinKey(value, key));
    for (const key of keys) this.#order.prefetchKey(key);
    return indexEntries.filter((_, at) => this.#order.get(keys[at]!) === undefined);
  }
}

/** Returns what ZADD does with a member whose score is `old`. */
function decideAddition(old: number | undefined, given: number, options: AddOptions): AddOutcome {
  const { only, direction, isIncrement } = options;
  if (only === (old === undefined ? 'existing' : 'new')) return { kind: 'skipped' };
  if (old === undefined) return { kind: 'added', score: given };
  const score = isIncrement ? given + old : given;
  if (Number.isNaN(score)) return { kind: 'not-a-number' };
  if (direction === 'greater' ? score <= old : direction === 'less' && score >= old) {
    return { kind: 'skipped' };
  }
  return { kind: score === old ? 'unchanged' : 'updated', score };
}

function isWritten(outcome: AddOutcome): outcome is AddOutcome & { kind: 'added' | 'updated' } {
  return outcome.kind === 'added' || outcome.kind === 'updated';
}

function indexEntryOf(key: Buffer): Entry {
  return { key: key.subarray(SCORE_BYTES), value: key.subarray(0, SCORE_BYTES) };
}

/** The order of a sorted set: by score, and then by member. */
export function compareScored(a: Scored, b: Scored): number {
  if (a.score === b.score) return a.member.compare(b.member);
  return a.score < b.score ? -1 : 1;
}

export function memberOf({ member }: Scored): Buffer {
  return member;
}

function scoredOf({ key }: Entry): Scored {
  return { member: key.subarray(SCORE_BYTES), score: readScore(key) };
}

function scoredAt(cell: Cell): Scored {
  return { member: cell.key(SCORE_BYTES), score: readScore(cell.node, cell.keyFrom) };
}

const scoreView = new DataView(new ArrayBuffer(SCORE_BYTES));
const scoreBytes = Buffer.from(scoreView.buffer);

/**
 * The sortable form of a score is its IEEE 754 form with the sign bit inverted, or with all bits
 * inverted if it is negative. A negative zero is stored as zero. The result is valid until the next
 * conversion of a score.
 */
function sortableForm(score: number): Buffer {
  scoreView.setFloat64(0, score === 0 ? 0 : score);
  invertScore(score < 0);
  return scoreBytes;
}

function readScore(bytes: Buffer, from = 0): number {
  for (let at = 0; at < SCORE_BYTES; at++) scoreBytes[at] = bytes[from + at]!;
  invertScore(bytes[from]! < 0x80);
  return scoreView.getFloat64(0);
}

function invertScore(isNegative: boolean): void {
  if (isNegative) for (let at = 0; at < SCORE_BYTES; at++) scoreBytes[at]! ^= 0xff;
  else scoreBytes[0]! ^= 0x80;
}

function orderKey(score: number, member: Buffer): Buffer {
  return joinKey(sortableForm(score), member);
}

function joinKey(score: Buffer, member: Buffer): Buffer {
  const key = Buffer.allocUnsafe(SCORE_BYTES + member.length);
  storeBytes(key, storeBytes(key, 0, score), member);
  return key;
}
