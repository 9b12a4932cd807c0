// The spans of one slot in which live keys may be. A span is a single key, or a range in which most
// keys were live when it was read. The slot begins as one range, which is then divided:
//
//   keys     · · · ● · · · · · · ● ● ● · ● ● ● ● ● ● · · · · · · ● · ·      ● live   · dead
//   spans          ▲             ├─────────────────┤             ▲
//
// A write outside the ranges adds or removes a single key. A range is divided again when it has had
// as many writes as it has entries, or when half of its keys have expired. So the reading takes
// constant time for each write.
//
// Invariant: every live key of the slot is in a span. A span may also contain dead keys.

import { assert } from '../../../../base/assert.ts';
import { type Bounds, type CountedSpan, SpanList } from './span-list.ts';

export interface Span extends CountedSpan {
  writeCount: number;
  /** The wall-clock time at which its key dies, or half of its keys have died. */
  dueMs: number;
}

export interface KeyLife {
  readonly key: string;
  /** See deadFrom() in purge-watermarks.ts. */
  readonly deadFromMs: number;
}

/** The first keys of a range, as the engine has returned them. */
export interface RangePortion {
  readonly keys: readonly KeyLife[];
  /** The first key that the portion does not cover; undefined at the end of the slot. */
  readonly next: string | undefined;
}

export interface IndexState {
  /** Keys that die by this wall-clock time are left out. */
  readonly nowMs: number;
  readonly isFull: boolean;
}

/** Sorts after every latin1 string. */
const END_OF_SLOT = '\u0100';
/** Fewer consecutive dead keys are cheaper to read than to skip. */
export const GAP_KEYS_MIN = 8;
/** Fewer live keys are cheaper to look up than to scan. */
const RANGE_KEYS_MIN = 8;

export function isSingleKey({ first, last }: Bounds): boolean {
  return first === last;
}

/** Returns an upper bound for the number of entries in the span. */
export function estimateEntries({ entryCount, writeCount }: Span): number {
  return entryCount === 0 ? Number.POSITIVE_INFINITY : entryCount + writeCount;
}

export class LiveSpans {
  readonly list = new SpanList<Span>();
  /** The net number of single keys that writes have added. */
  #addedCount = 0;
  /** The writes since beginDivision(), which the portion may have missed. */
  #concurrent: KeyLife[] | undefined;

  constructor({ isEmpty }: { readonly isEmpty: boolean }) {
    if (!isEmpty) this.list.add(createUnreadRange({ first: '', last: END_OF_SLOT }));
  }

  /** Whether most spans are keys that were added singly, and that ranges might hold instead. */
  get isFragmented(): boolean {
    return this.#addedCount > Math.max(RANGE_KEYS_MIN, this.list.length / 2);
  }

  noteWrite(write: KeyLife, { nowMs, isFull }: IndexState): void {
    this.#concurrent?.push(write);
    const { key, deadFromMs } = write;
    const span = this.list.findFrom(key);
    if (span === undefined || key < span.first) {
      if (deadFromMs <= nowMs) return;
      if (isFull) this.#extend(span, key);
      else this.#addKey(write);
    } else if (!isSingleKey(span)) span.writeCount += 1;
    else if (deadFromMs > nowMs) span.dueMs = deadFromMs;
    else this.#removeKey(key);
  }

  #addKey(life: KeyLife): void {
    this.list.add(createSingleKey(life));
    this.#addedCount += 1;
  }

  #removeKey(key: string): void {
    this.list.remove(key);
    this.#addedCount -= 1;
  }

  /** Makes the next span begin at the key, which takes no further memory. */
  #extend(next: Span | undefined, key: string): void {
    if (next !== undefined) this.list.remove(next.last);
    this.list.add(createUnreadRange({ first: key, last: next?.last ?? END_OF_SLOT }));
  }

  removeExpiredKeys(nowMs: number): void {
    const expired = this.list.filter((span) => span.dueMs <= nowMs && isSingleKey(span));
    for (const { last } of expired) this.#removeKey(last);
  }

  listDueRanges(nowMs: number): Span[] {
    return this.list.filter((span) => {
      return (span.dueMs <= nowMs || span.writeCount >= span.entryCount) && !isSingleKey(span);
    });
  }

  /** Returns the current range that ends with `last`. Must precede the read of its portion. */
  beginDivision(last: string): Span {
    const range = this.list.findFrom(last);
    assert(range?.last === last, 'only a division removes a range');
    this.#concurrent = [];
    return range;
  }

  /**
   * Replaces the start of the range by the spans of the portion. Returns whether a range is left.
   */
  endDivision({ first, last }: Bounds, { keys, next }: RangePortion, state: IndexState): boolean {
    const concurrent = this.#concurrent;
    assert(concurrent !== undefined, 'writes are recorded while a portion is read');
    this.#concurrent = undefined;
    this.list.remove(last);
    const inRange = keys.filter(({ key }) => key >= first && key <= last);
    for (const span of findSpans(inRange, state.nowMs)) this.list.add(span);
    const hasRest = next !== undefined && next < last;
    if (hasRest) this.list.add(createUnreadRange({ first: next > first ? next : first, last }));
    else if (next === last) this.list.add(createSingleKey({ key: last, deadFromMs: Infinity }));
    for (const write of concurrent) this.noteWrite(write, state);
    return hasRest;
  }
}

function findSpans(keys: readonly KeyLife[], nowMs: number): Span[] {
  const runs: { live: KeyLife[]; from: number; to: number }[] = [];
  for (const [index, life] of keys.entries()) {
    if (life.deadFromMs <= nowMs) continue;
    const run = runs.at(-1);
    if (run !== undefined && index - run.to <= GAP_KEYS_MIN) {
      run.live.push(life);
      run.to = index;
    } else runs.push({ live: [life], from: index, to: index });
  }
  return runs.flatMap(({ live, from, to }) => {
    if (live.length < RANGE_KEYS_MIN) return live.map(createSingleKey);
    const deaths = Float64Array.from(live, ({ deadFromMs }) => deadFromMs).sort();
    return {
      first: keys[from]!.key,
      last: keys[to]!.key,
      entryCount: to - from + 1,
      writeCount: 0,
      dueMs: deaths[deaths.length >> 1] as number,
    };
  });
}

function createSingleKey({ key, deadFromMs }: KeyLife): Span {
  return { first: key, last: key, entryCount: 1, writeCount: 0, dueMs: deadFromMs };
}

function createUnreadRange({ first, last }: Bounds): Span {
  return { first, last, entryCount: 0, writeCount: 0, dueMs: 0 };
}
