// The keys of the latest writes, in the order of their sequences. Memtables and tables are ordered
// by key, so without the tail a reader that is up to date would examine a whole memtable to find a
// few changes.
//
// A keyspace is recorded from its first read on, and until half of the tail is overwritten without
// another read. So a reader that has gone away costs writes nothing.

import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import type { ScanRange } from './engine.ts';
import type { EngineKey, KeySpan } from './engine-key.ts';

/** About 40,000 short keys. */
const BYTES_MAX = 4 * 1024 * 1024;
const OVERHEAD_BYTES = 88;

interface TailEntry {
  readonly sequence: number;
  readonly keyspace: KeyspaceNumber;
  readonly slot: Slot;
  /** One character for each byte, so that strings compare like the keys. */
  readonly key: string;
}

interface Recording {
  /** The tail has all writes to the keyspace after this sequence. */
  since: number;
  wasRead: boolean;
}

export class ChangeTail {
  readonly #recordings = new Map<KeyspaceNumber, Recording>();
  #entries: TailEntry[] = [];
  #bytes = 0;

  note(span: KeySpan, sequence: number): void {
    if (this.#recordings.size === 0 || !this.#recordings.has(span.keyspace)) return;
    const key = span.bytes.toString('latin1', span.from, span.from + span.length);
    this.#entries.push({ sequence, keyspace: span.keyspace, slot: span.slot, key });
    this.#bytes += OVERHEAD_BYTES + key.length;
    if (this.#bytes > BYTES_MAX) this.#trim();
  }

  /** Starts or continues to record the keyspace. `lastSequence` is that of the engine. */
  record(keyspace: KeyspaceNumber, lastSequence: number): void {
    const since = this.#recordings.get(keyspace)?.since ?? lastSequence;
    this.#recordings.set(keyspace, { since, wasRead: true });
  }

  /** Records that the keyspace has changes up to `sequence` that were not noted. */
  noteGap(keyspace: KeyspaceNumber, sequence: number): void {
    const recording = this.#recordings.get(keyspace);
    if (recording !== undefined) recording.since = sequence;
  }

  /** See Engine.recentKeys(). */
  list(
    range: ScanRange,
    since: number,
    isWanted?: (key: string) => boolean,
  ): Iterable<EngineKey> | undefined {
    const recording = this.#recordings.get(range.keyspace);
    if (recording === undefined || since < recording.since) return undefined;
    const after = range.after?.toString('latin1');
    const first = this.#entries.findLastIndex(({ sequence }) => sequence <= since) + 1;
    const found = this.#entries.slice(first).filter(({ keyspace, slot, key }) => {
      if (keyspace !== range.keyspace || slot < range.fromSlot || slot > range.toSlot) return false;
      if (isWanted?.(key) === false) return false;
      return slot > range.fromSlot || after === undefined || key > after;
    });
    return distinctKeysOf(found.sort(compareKeys));
  }

  #trim(): void {
    const half = this.#entries.length >> 1;
    for (const { keyspace, sequence } of this.#entries.slice(0, half)) {
      const recording = this.#recordings.get(keyspace) as Recording;
      recording.since = Math.max(recording.since, sequence);
    }
    for (const [keyspace, recording] of this.#recordings) {
      if (!recording.wasRead) this.#recordings.delete(keyspace);
      recording.wasRead = false;
    }
    this.#entries = this.#entries.slice(half).filter((each) => this.#recordings.has(each.keyspace));
    this.#bytes = this.#entries.reduce((sum, { key }) => sum + OVERHEAD_BYTES + key.length, 0);
  }
}

function compareKeys(a: TailEntry, b: TailEntry): number {
  if (a.slot !== b.slot) return a.slot - b.slot;
  return a.key < b.key ? -1 : Number(a.key > b.key);
}

function* distinctKeysOf(sorted: readonly TailEntry[]): Generator<EngineKey> {
  let previous: TailEntry | undefined;
  for (const entry of sorted) {
    if (previous !== undefined && compareKeys(previous, entry) === 0) continue;
    previous = entry;
    yield { keyspace: entry.keyspace, slot: entry.slot, key: Buffer.from(entry.key, 'latin1') };
  }
}
