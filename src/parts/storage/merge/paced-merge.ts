// The merge that flushes, compactions and transfers share. It passes the newest entry of each key
// to an output, unless a drop hides it, and yields to the pace of its job.
//
//   memtable-source.ts ─┐                      ┌─ single-table.ts: flushes, transfers, loads
//   table-source.ts ────┴─► entry-merge.ts ─► ─┴─ compaction/output-tables.ts
//
// No step makes an object or a promise for an entry (entry-span.ts). The loop over the entries is
// a synchronous function, which returns a promise when it must wait: V8 optimizes a long loop in an
// asynchronous function anew for every job.

import type { JobPace } from '../../../base/host/host.ts';
import { type Drop, type DropMap, NO_DROPS } from '../drop-map.ts';
import type { EntrySpan } from '../entry-span.ts';
import { BYTES_PER_PACE_CHECK } from '../paced-job.ts';
import { EntryMerge, type MergeSource } from './entry-merge.ts';

export interface MergeOutput {
  /** If this returns a promise, the entry stays valid, and no other follows, until it resolves. */
  add(entry: EntrySpan): void | Promise<void>;
  /** Receives the newest entry of a key if a drop hides it. */
  discard?(entry: EntrySpan): void;
  /** Bytes of large values that the output has read so far, which count towards the pace. */
  readonly valueBytesRead?: number;
  /** Ends the merge early. */
  readonly isFull?: boolean;
}

export interface MergeRequest {
  readonly sources: readonly MergeSource[];
  /** See EntryMerge. */
  readonly masks?: readonly MergeSource[];
  readonly drops: readonly Drop[];
  readonly output: MergeOutput;
}

/**
 * Merges until the sources end, the output is full or the job is cancelled. Resolves with the
 * number of entries that newer entries have replaced. Rejects if a source or the output fails.
 */
export async function runMerge(request: MergeRequest, pace: JobPace): Promise<number> {
  const merge = new PacedMerge(request, pace);
  for (let waiting = merge.resume(); waiting !== undefined; waiting = merge.resume()) await waiting;
  return merge.entries.replaced;
}

class PacedMerge {
  readonly entries: EntryMerge;
  readonly #drops: DropMap;
  readonly #output: MergeOutput;
  readonly #pace: JobPace;
  /** Bytes of keys and values since the last call of the pace. */
  #unpacedBytes = 0;
  #pacedValueBytes = 0;
  #hasEnded = false;

  constructor({ sources, masks, drops, output }: MergeRequest, pace: JobPace) {
    this.entries = new EntryMerge(sources, masks);
    this.#drops = NO_DROPS.with(drops);
    this.#output = output;
    this.#pace = pace;
  }

  /** Passes entries until it must wait for the returned promise. Returns undefined at the end. */
  resume(): Promise<void> | undefined {
    const output = this.#output;
    if (this.#hasEnded || this.#pace.isCancelled) return undefined;
    // Reading a value takes a promise, so this count does not change within the loop.
    const { valueBytesRead = 0 } = output;
    this.#unpacedBytes += valueBytesRead - this.#pacedValueBytes;
    this.#pacedValueBytes = valueBytesRead;
    while (output.isFull !== true) {
      if (this.#unpacedBytes >= BYTES_PER_PACE_CHECK) return this.#spend();
      const hasEntry = this.entries.next();
      if (hasEntry === false) break;
      const waiting = hasEntry === true ? this.#pass() : this.#passLater(hasEntry);
      if (waiting !== undefined) return waiting;
    }
    return undefined;
  }

  #pass(): void | Promise<void> {
    const { entry } = this.entries;
    this.#unpacedBytes += entry.key.length + entry.value.length;
    if (!this.#drops.hides(entry.key, entry.sequence)) return this.#output.add(entry);
    this.#output.discard?.(entry);
  }

  async #passLater(reading: Promise<boolean>): Promise<void> {
    if (await reading) await this.#pass();
    else this.#hasEnded = true;
  }

  #spend(): Promise<void> {
    const bytes = this.#unpacedBytes;
    this.#unpacedBytes = 0;
    return this.#pace.spend(bytes);
  }
}
