// The entries that a leader keeps in memory for followers that are behind. All groups of a node
// share a limit. A follower that needs older entries skips them (raft/log-state.ts).

import { Slabs } from '../../../base/slabs.ts';
import type { CommitRecord } from '../../../dynamo/protocol/messages/commit-messages.ts';
import type { LogEntry } from '../../../dynamo/protocol/messages/log-messages.ts';
import type { MemoryBudget } from '../../../parts/storage/engine.ts';
import { bytesOf, bytesOfEntry, entriesAfter, type LogState } from '../../raft/log-state.ts';
import type { Backlog } from '../../raft/state.ts';

const MIB = 1024 * 1024;
const MEMORY_SHARE = 1 / 8;
/** The lower limit lets a follower that lags for a moment keep up with bulk writes. */
const BYTES = { min: 8 * MIB, max: 64 * MIB };
/** The budget learns of changes in steps of this size. */
const REPORTED_STEP_BYTES = MIB;
/** Maximum number of entries that one leader keeps. */
const ENTRIES_MAX = 16_384;
/** More entries than this are copied, since each may keep blocks of the buffer pool alive. */
const UNCOPIED_MAX = 32;

type Budget = Pick<MemoryBudget, 'totalBytes' | 'setUsage'>;

export class Retention {
  readonly #memory: Budget;
  readonly #bytesMax: number;
  /** The size of the entries of each leadership that has any. */
  readonly #usage = new Map<object, number>();
  #totalBytes = 0;
  #reportedBytes = 0;

  constructor(memory: Budget) {
    this.#memory = memory;
    this.#bytesMax = Math.min(Math.max(memory.totalBytes * MEMORY_SHARE, BYTES.min), BYTES.max);
  }

  /** Whether the owner may keep this much. When memory is short, all owners get equal shares. */
  allows(owner: object, bytes: number): boolean {
    const own = this.#usage.get(owner);
    if (this.#totalBytes - (own ?? 0) + bytes <= this.#bytesMax) return true;
    return bytes <= this.#bytesMax / (this.#usage.size + Number(own === undefined));
  }

  setUsage(owner: object, bytes: number): void {
    this.#totalBytes += bytes - (this.#usage.get(owner) ?? 0);
    if (bytes === 0) this.#usage.delete(owner);
    else this.#usage.set(owner, bytes);
    // The block cache gives way, but not to each entry in flight, which would keep emptying it.
    const kept = Math.min(this.#totalBytes, this.#bytesMax);
    const reported = kept - (kept % REPORTED_STEP_BYTES);
    if (reported !== this.#reportedBytes) this.#memory.setUsage('log', reported);
    this.#reportedBytes = reported;
  }
}

/** The end of one leader's log, which may reach further back than the stored log. */
export class RetainedEntries {
  readonly #retention: Retention;
  readonly #entries: LogEntry[];
  /** The position that precedes the entries. */
  #base: number;
  #bytes: number;
  /** The entries up to this position have been copied into slabs. */
  #compacted = 0;
  readonly #slabs = new Slabs();

  constructor(retention: Retention, { base, entries }: LogState) {
    this.#retention = retention;
    this.#entries = [...entries];
    this.#base = base;
    this.#bytes = bytesOf(entries);
  }

  close(): void {
    this.#retention.setUsage(this, 0);
  }

  add(entry: LogEntry): void {
    this.#entries.push(entry);
    this.#bytes += bytesOfEntry(entry);
  }

  /** Returns the first entries after `position`, or undefined if there are none. */
  after(position: number): Backlog | undefined {
    const previous = Math.max(position, this.#base);
    const entries = entriesAfter(this.#entries, previous);
    return entries.length === 0 ? undefined : { previous, entries };
  }

  /**
   * Forgets entries up to `settled`: those up to `matched`, which all followers have, and those
   * that exceed the limits.
   */
  release({ matched, settled }: { readonly matched: number; readonly settled: number }): void {
    const entries = this.#entries;
    for (let entry = entries[0]; entry && entry.position <= settled; entry = entries[0]) {
      const isKept = entry.position > matched && entries.length <= ENTRIES_MAX;
      if (isKept && this.#retention.allows(this, this.#bytes)) break;
      entries.shift();
      this.#base = entry.position;
      this.#bytes -= bytesOfEntry(entry);
    }
    this.#retention.setUsage(this, this.#bytes);
    if (entries.length > UNCOPIED_MAX) this.#compact(settled);
  }

  /** Copies the settled entries, which the log itself does not need. */
  #compact(settled: number): void {
    const entries = this.#entries;
    const from = entries.findLastIndex(({ position }) => position <= this.#compacted) + 1;
    for (let at = from; at < entries.length; at++) {
      const entry = entries[at] as LogEntry;
      if (entry.position > settled) return;
      const items = this.#slabs.keep(entry.items);
      const replies = entry.replies && this.#slabs.keep(entry.replies);
      const records = entry.records?.map((record) => this.#copyRecord(record));
      entries[at] = { ...entry, items, replies, records };
      this.#compacted = entry.position;
    }
  }

  #copyRecord(record: CommitRecord): CommitRecord {
    if (record.kind !== 'intent') return record;
    const keys = record.keys.map(({ slot, key }) => ({ slot, key: this.#slabs.keep(key) }));
    return { ...record, keys, writes: this.#slabs.keep(record.writes) };
  }
}
