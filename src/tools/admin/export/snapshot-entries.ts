// Turns the stored objects of a snapshot into the entries of an export. The pages of a collection
// arrive before its head, so they are kept until its last chunk: in memory, or in a temporary file
// if the collection has several chunks.

import { assert } from '../../../base/assert.ts';
import { hasCode } from '../../../base/errors.ts';
import { readContents } from '../../../cluster/keyspace/slot-reads/part-contents.ts';
import type { Chunk } from '../../../dynamo/protocol/messages/collection-chunks.ts';
import { decodeEnvelope, NO_PAGES } from '../../../parts/datatypes/envelope.ts';
import type { PageNumber, Pages } from '../../../parts/datatypes/tree/pages.ts';
import { decodeCollection } from '../../../server/export-format/entries.ts';
import type { ClusterKeyspace } from '../backup/cluster-copies.ts';
import type { ClusterSnapshot } from '../backup/cluster-snapshot.ts';
import type { CollectionPiece, Entry } from '../entries/entry.ts';
import { StagingArea } from '../entries/staging-area.ts';

type Value = NonNullable<Chunk['value']>;
type Entries = Generator<Entry | CollectionPiece, void>;

/**
 * Yields the entries of a keyspace in batches. Each batch must be consumed before the next. A key
 * that lacks a page is left out, and passed to `onDamaged`.
 */
export async function* readSnapshotEntries(
  snapshot: ClusterSnapshot,
  keyspace: ClusterKeyspace,
  onDamaged: (key: Buffer) => void,
): AsyncGenerator<Iterable<Entry | CollectionPiece>> {
  const reader = snapshot.open(keyspace);
  const slots = await reader.listChangedSlots(() => 0n);
  const decoder = new EntryDecoder(keyspace, snapshot.takenAtMs, onDamaged);
  try {
    for await (const parts of reader.read(slots, { merged: true, onDamaged }))
      yield decoder.decode(parts);
    yield decoder.finish();
  } finally {
    decoder.dropPages();
  }
}

class EntryDecoder {
  readonly #keyspace: ClusterKeyspace;
  readonly #nowMs: number;
  readonly #onDamaged: (key: Buffer) => void;
  /**
   * The last chunks whose value needs no pages, because it is concurrent with a collection. The
   * part of the slot usually has the key too, with all its siblings, and is preferred.
   */
  readonly #inlineChunks = new Map<string, { readonly key: Buffer; readonly value: Value }>();
  #staging: StagingArea | undefined;
  #pages = createMemoryPages();

  constructor(keyspace: ClusterKeyspace, nowMs: number, onDamaged: (key: Buffer) => void) {
    this.#onDamaged = onDamaged;
    this.#keyspace = keyspace;
    this.#nowMs = nowMs;
  }

  *decode(parts: Buffer): Entries {
    for (const found of readContents(this.#keyspace.number, parts, this.#nowMs)) {
      if ('values' in found) {
        if (this.#inlineChunks.size > 0) this.#inlineChunks.delete(found.key.toString('latin1'));
        yield* this.#decodeKey(found.key, found.values);
      } else yield* this.#decodeChunk(found);
    }
  }

  *finish(): Entries {
    for (const { key, value } of this.#inlineChunks.values()) yield* this.#decodeKey(key, [value]);
  }

  dropPages(): void {
    this.#staging?.close();
    this.#staging = undefined;
    this.#pages = createMemoryPages();
  }

  *#decodeChunk({ isFirst, isLast, key, pages, value }: Chunk): Entries {
    // A damaged collection has left its first pages behind.
    if (isFirst) this.dropPages();
    if (isFirst && !isLast) {
      this.#staging = new StagingArea();
      this.#pages = this.#staging.pagesOf(NO_PAGES);
    }
    for (const [number, bytes] of pages) this.#pages.write(number, bytes);
    if (!isLast) return;
    const hasPages = value?.isCollection && decodeEnvelope(value.value).id !== NO_PAGES;
    if (hasPages) yield* this.#decodeCollection(key, value);
    else if (value !== undefined) this.#inlineChunks.set(key.toString('latin1'), { key, value });
    this.dropPages();
  }

  *#decodeKey(key: Buffer, values: readonly Value[]): Entries {
    const { conflictRule, name: keyspace } = this.#keyspace;
    const newest = values[0] as Value;
    if (newest.isCollection) yield* this.#decodeCollection(key, newest);
    else if (conflictRule === 'latest') yield { keyspace, key, values: [newest] };
    else yield { keyspace, key, values: values.filter(({ isCollection }) => !isCollection) };
  }

  *#decodeCollection(key: Buffer, { expiresAt, value }: Value): Entries {
    const stored = { keyspace: this.#keyspace.name, key, value, expiresAt };
    try {
      yield* decodeCollection(stored, this.#pages, this.#nowMs);
    } catch (error) {
      // A large string has a page of another revision than its head.
      if (!hasCode(error, 'CORRUPTION')) throw error;
      this.#onDamaged(key);
    }
  }
}

function createMemoryPages(): Pages {
  const pages = new Map<PageNumber, Buffer>();
  return {
    read(number) {
      const page = pages.get(number);
      assert(page !== undefined, 'the chunks of a collection have all its pages');
      return page;
    },
    prefetch: () => true,
    write: (number, page) => pages.set(number, page),
    free: (number) => pages.delete(number),
    detach: (number) => pages.delete(number),
  };
}
