// Keeps bitmaps of the long postings that queries have used. Finding the number of each entry
// misses the processor's cache, so a later query reads only the entries that were appended since.

import type { Steps } from '../../datatypes/steps.ts';
import { FOOTPRINTS } from '../footprints.ts';
import { COSTS, type WorkMeter } from '../work-meter.ts';
import { DocumentBitmap } from './document-bitmap.ts';

/** Reading so many entries takes about 0.1 ms. */
const STEP_ENTRIES = 4_096;
/** Shorter postings are smaller than the objects of a bitmap. */
const ENTRIES_MIN = 128;
/** With this share of all documents, a bitmap is smaller than its postings. */
const SHARE_MIN = 1 / 16;

interface NumberedPostings {
  readonly documents: readonly { readonly number: number }[];
}

interface KeptBitmap {
  readonly bitmap: DocumentBitmap;
  /** The number of entries that the bitmap covers. */
  readCount: number;
}

export class PostingsBitmaps {
  readonly #kept = new Map<NumberedPostings, KeptBitmap>();
  #memoryBytes = 0;

  get memoryBytes(): number {
    return this.#memoryBytes;
  }

  /**
   * Adds to `found` the members of `within` that the postings have. An open snapshot must contain
   * all members of `within`, and `found` must have room for the same numbers.
   */
  *find(
    postings: NumberedPostings,
    { within, found, meter }: { within: DocumentBitmap; found: DocumentBitmap; meter: WorkMeter },
  ): Steps<void> {
    const { documents } = postings;
    // Later entries are newer than the snapshot.
    const { length } = documents;
    const kept = this.#keep(postings, within.capacity);
    if (kept === undefined) {
      for (let from = 0; from < length; from += STEP_ENTRIES) {
        const entries = documents.slice(from, Math.min(length, from + STEP_ENTRIES));
        for (const { number } of entries) if (within.has(number)) found.add(number);
        meter.charge(COSTS.visit + entries.length * COSTS.entry);
        if (meter.isStepOver()) yield;
      }
      return;
    }
    // The last entry may be incomplete, and lack its number. So it is read each time.
    while (kept.readCount < length - 1) {
      const entries = documents.slice(
        kept.readCount,
        Math.min(length - 1, kept.readCount + STEP_ENTRIES),
      );
      this.#extend(postings, kept, entries);
      meter.charge(entries.length * COSTS.entry);
      if (meter.isStepOver()) yield;
    }
    found.addCommon(kept.bitmap, within);
    const last = documents[length - 1]?.number as number;
    if (within.has(last)) found.add(last);
    meter.charge(within.wordCount);
    if (meter.isStepOver()) yield;
  }

  /** Call it for each term of a document, before its number is used again. */
  deleteNumber(postings: NumberedPostings, number: number): void {
    this.#kept.get(postings)?.bitmap.delete(number);
  }

  /** Call it when the entries of the postings move. */
  forget(postings: NumberedPostings): void {
    const kept = this.#kept.get(postings);
    if (kept === undefined) return;
    this.#kept.delete(postings);
    this.#memoryBytes -= FOOTPRINTS.keptBitmap + kept.bitmap.byteLength;
  }

  #keep(postings: NumberedPostings, numberCount: number): KeptBitmap | undefined {
    if (postings.documents.length < Math.max(ENTRIES_MIN, SHARE_MIN * numberCount))
      return undefined;
    let kept = this.#kept.get(postings);
    if (kept === undefined) {
      kept = { bitmap: new DocumentBitmap(), readCount: 0 };
      this.#kept.set(postings, kept);
      this.#memoryBytes += FOOTPRINTS.keptBitmap;
    }
    return kept;
  }

  #extend(
    postings: NumberedPostings,
    kept: KeptBitmap,
    entries: NumberedPostings['documents'],
  ): void {
    const { bitmap } = kept;
    const bytes = bitmap.byteLength;
    for (const { number } of entries) bitmap.add(number);
    kept.readCount += entries.length;
    if (this.#kept.get(postings) === kept) this.#memoryBytes += bitmap.byteLength - bytes;
  }
}
