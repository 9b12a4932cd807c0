// A sorted list of disjoint spans of keys. It consists of short chunks, so that an insertion or a
// removal moves few elements however long the list is.

import { assert } from '../../../../base/assert.ts';
import { bisect } from '../../../../base/lists/bisect.ts';

/** The bounds are inclusive. They are latin1 strings, which sort like the bytes of the keys. */
export interface Bounds {
  readonly first: string;
  readonly last: string;
}

export interface CountedSpan extends Bounds {
  /** Number of entries that the span had when it was read; 0 if it has not been read. */
  readonly entryCount: number;
}

/** A span that has not been read may hold nearly all keys of its slot. */
const UNREAD_WEIGHT = 2 ** 30;
const CHUNK_SPANS_MAX = 256;
/** The heap size of a span without the characters of its bounds. */
const SPAN_BYTES = 112;

export class SpanList<Span extends CountedSpan> {
  length = 0;
  bytes = 0;
  /** The estimated number of entries in all spans. */
  weight = 0;
  /** No chunk is empty. */
  readonly #chunks: Span[][] = [];

  /** Returns the span that contains the key, or else the next span. */
  findFrom(key: string): Span | undefined {
    const chunk = this.#chunks[this.#findChunkIndex(key)];
    return chunk?.[findSpanIndex(chunk, key)];
  }

  /** Returns the span that follows this share of the weight. */
  findAtShare(share: number): Span | undefined {
    let left = share * this.weight;
    for (const chunk of this.#chunks) {
      for (const span of chunk) {
        left -= weightOf(span);
        if (left < 0) return span;
      }
    }
    return undefined;
  }

  add(span: Span): void {
    const index = this.#findChunkIndex(span.last);
    const chunk = (this.#chunks[index] ??= []);
    chunk.splice(findSpanIndex(chunk, span.last), 0, span);
    if (chunk.length > CHUNK_SPANS_MAX) {
      this.#chunks.splice(index + 1, 0, chunk.splice(CHUNK_SPANS_MAX / 2));
    }
    this.length += 1;
    this.bytes += sizeOf(span);
    this.weight += weightOf(span);
  }

  /** Removes the span that ends with this key. */
  remove(last: string): void {
    const index = this.#findChunkIndex(last);
    const chunk = this.#chunks[index] ?? [];
    const [span] = chunk.splice(findSpanIndex(chunk, last), 1);
    assert(span?.last === last, 'only a span of the list is removed');
    if (chunk.length === 0) this.#chunks.splice(index, 1);
    this.length -= 1;
    this.bytes -= sizeOf(span);
    this.weight -= weightOf(span);
  }

  filter(isWanted: (span: Span) => boolean): Span[] {
    const found: Span[] = [];
    for (const chunk of this.#chunks)
      for (const span of chunk) if (isWanted(span)) found.push(span);
    return found;
  }

  /** The last chunk also takes the keys that follow all spans. */
  #findChunkIndex(key: string): number {
    const chunks = this.#chunks;
    return bisect(chunks.length - 1, (index) => chunks[index]!.at(-1)!.last < key);
  }
}

function findSpanIndex(chunk: readonly Bounds[], key: string): number {
  return bisect(chunk.length, (index) => chunk[index]!.last < key);
}

function weightOf({ entryCount }: CountedSpan): number {
  return entryCount || UNREAD_WEIGHT;
}

function sizeOf({ first, last }: Bounds): number {
  return SPAN_BYTES + first.length + (first === last ? 0 : last.length);
}
