// Turns the saved slots of a keyspace into the bodies of restore requests
// (keyspace/restore/restorer.ts).

import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import type { Glob } from '../../../base/glob.ts';
import type { Slot } from '../../../base/ids.ts';
import { type SlotPart, writePart } from '../../../cluster/keyspace/slot-reads/slot-part.ts';
import {
  filterItems,
  hasPages,
  isPage,
  NO_DIGEST,
  prepareForRestore,
  readChunk,
} from '../../../cluster/node/backup-format.ts';
import { type Manifest, type SavedKeyspace, timeOf } from '../backup/backup-directory.ts';
import type { BackupStore } from '../backup/backup-store.ts';
import { LayerReader, sortSlots } from '../backup/layer-reader.ts';
import type { SavedSlots, SlotLayers } from '../backup/saved-slots.ts';

/** A portion takes no further part once it has this size. */
const PORTION_BYTES = 1024 * 1024;
/** Limits the work of a request that deletes the keys of slots which the backup has few keys in. */
const SLOTS_PER_PORTION = 256;

/** The keys that a restore reads. */
export interface SelectedKeys {
  readonly request: { readonly store: BackupStore; readonly manifest: Manifest };
  readonly slots: SavedSlots;
  readonly glob: Glob | undefined;
}

export interface SavedContents {
  readonly store: BackupStore;
  readonly layers: ReadonlyMap<Slot, SlotLayers>;
  /** Keys that do not match may be left out. The request must then have the same pattern. */
  readonly match?: Glob | undefined;
  /** See SavedSlot for this field and the next two. */
  readonly savedAtMs: number;
  readonly flushed: number;
  onDamaged(key: Buffer): void;
}

export interface RestorePortion {
  readonly parts: Buffer;
  /** Whether the portion continues a collection, so that it must wait for the earlier portions. */
  readonly isContinuation: boolean;
  /** Number of slots that end in the portion. */
  readonly slotCount: number;
}

export function selectContents(
  { glob, request, slots }: SelectedKeys,
  { flushed = 0, number }: SavedKeyspace,
  onDamaged: SavedContents['onDamaged'],
): SavedContents {
  const { manifest, store } = request;
  const layers = slots.of(number);
  return { store, layers, savedAtMs: timeOf(manifest), flushed, match: glob, onDamaged };
}

/** Yields the parts that a restore would send. They may also have keys that do not match. */
export async function* readSelectedParts(
  selected: SelectedKeys,
  saved: SavedKeyspace,
): AsyncGenerator<SlotPart> {
  // The restore itself reports the damage.
  const contents = selectContents(selected, saved, () => undefined);
  const reader = new LayerReader(contents.store, contents.layers);
  for (const [slot] of sortSlots(contents.layers)) yield* readSlot(contents, reader, slot);
}

/** Yields the portions for these ascending slots. A slot that the backup lacks is sent as empty. */
export async function* readRestorePortions(
  contents: SavedContents,
  slots: Iterable<Slot>,
): AsyncGenerator<RestorePortion> {
  const reader = new LayerReader(contents.store, contents.layers);
  const w = new ByteWriter();
  let isContinuation = false;
  let slotCount = 0;
  for (const slot of slots) {
    for await (const part of readSlot(contents, reader, slot)) {
      writePart(w, part);
      if (part.isChunk) isContinuation ||= !readChunk(new ByteReader(part.items)).isFirst;
      if (part.isLast) slotCount += 1;
      if (w.length < PORTION_BYTES && slotCount < SLOTS_PER_PORTION) continue;
      yield { parts: w.copy(), isContinuation, slotCount };
      w.clear();
      isContinuation = false;
      slotCount = 0;
    }
  }
  if (w.length > 0) yield { parts: w.view(), isContinuation, slotCount };
}

/** Yields the parts of a slot as a node restores them, with the pages of collections in chunks. */
export async function* readSlot(
  contents: SavedContents,
  reader: LayerReader,
  slot: Slot,
): AsyncGenerator<SlotPart> {
  const layers = contents.layers.get(slot) ?? [];
  const { match } = contents;
  const [first] = layers;
  if (first === undefined) {
    yield {
      slot,
      after: undefined,
      isLast: true,
      keys: 0,
      digest: NO_DIGEST,
      items: Buffer.alloc(0),
    };
  } else if (first.kind === 'chunked') {
    for (const part of layers) yield await reader.readPart(part);
  } else if (match !== undefined) {
    const read = () => {
      return filterItems(
        reader.readItems(layers),
        (item) => isPage(item) || match.matches(item.key),
      );
    };
    yield* prepareForRestore({ ...contents, slot, read });
  } else {
    const only = layers.length === 1 ? await reader.readPart(first) : undefined;
    if (only !== undefined && !hasPages(only.items)) yield only;
    else yield* prepareForRestore({ ...contents, slot, read: () => reader.readItems(layers) });
  }
}
