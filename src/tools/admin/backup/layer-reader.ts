// Reads the saved slots of one keyspace, in ascending order, and applies their deltas. Each file is
// read sequentially through a buffer, because a request to object storage is expensive.

import { ByteReader } from '../../../base/bytes.ts';
import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { readPart, type SlotPart } from '../../../cluster/keyspace/slot-reads/slot-part.ts';
import {
  decodeItems,
  filterItems,
  type ItemStream,
  mergeItems,
} from '../../../cluster/node/backup-format.ts';
import type { BackupStore } from './backup-store.ts';
import type { SlotLayers } from './saved-slots.ts';
import type { StoredPart } from './slot-file.ts';

/** The files that are read side by side share this memory. */
const BUFFERS_BYTES = 16 * 1024 * 1024;
const BUFFER_BYTES_MAX = 4 * 1024 * 1024;

/** The range of a file that has the slots. */
interface Extent {
  fromSlot: number;
  toSlot: number;
  end: number;
}

/** The reads reject with CORRUPTION or BAD_BYTES. */
export class LayerReader {
  readonly #store: BackupStore;
  readonly #extents = new Map<string, Extent>();
  readonly #buffers = new Map<string, { readonly offset: number; readonly bytes: Buffer }>();
  readonly #bufferBytes: number;

  constructor(store: BackupStore, slots: ReadonlyMap<Slot, SlotLayers>) {
    this.#store = store;
    for (const { file, slot, offset, length } of [...slots.values()].flat()) {
      const extent = this.#extents.getOrInsert(file, { fromSlot: slot, toSlot: slot, end: 0 });
      extent.fromSlot = Math.min(extent.fromSlot, slot);
      extent.toSlot = Math.max(extent.toSlot, slot);
      extent.end = Math.max(extent.end, offset + length);
    }
    const fileCounts = new Uint32Array(SLOT_COUNT);
    for (const { fromSlot, toSlot } of this.#extents.values()) {
      for (let slot = fromSlot; slot <= toSlot; slot++) fileCounts[slot]! += 1;
    }
    const share = Math.floor(BUFFERS_BYTES / Math.max(...fileCounts));
    this.#bufferBytes = Math.min(BUFFER_BYTES_MAX, share);
  }

  async readPart({ file, slot, offset, length }: StoredPart): Promise<SlotPart> {
    let buffer = this.#buffers.get(file);
    if (
      !buffer ||
      offset < buffer.offset ||
      offset + length > buffer.offset + buffer.bytes.length
    ) {
      for (const name of this.#buffers.keys()) {
        if ((this.#extents.get(name) as Extent).toSlot < slot) this.#buffers.delete(name);
      }
      const { end } = this.#extents.get(file) as Extent;
      const wanted = Math.max(length, Math.min(this.#bufferBytes, end - offset));
      buffer = { offset, bytes: await this.#store.read(file, offset, wanted) };
      this.#buffers.set(file, buffer);
    }
    return readPart(new ByteReader(buffer.bytes, offset - buffer.offset));
  }

  /** Merges the layers of a slot. If they are all deltas, the result is a delta too. */
  readItems(layers: SlotLayers): ItemStream {
    const byFile = Map.groupBy(layers, ({ file }) => file);
    const merged = mergeItems(Array.from(byFile.values(), (parts) => this.#readLayer(parts)));
    if (layers[0]?.kind === 'delta') return merged;
    return filterItems(merged, ({ object }) => object.length > 0);
  }

  async *#readLayer(parts: readonly StoredPart[]): ItemStream {
    for (const stored of parts) {
      const { isChunk, items } = await this.readPart(stored);
      if (!isChunk) yield decodeItems(items);
    }
  }
}

export function sortSlots(slots: ReadonlyMap<Slot, SlotLayers>): [Slot, SlotLayers][] {
  return [...slots].sort(([a], [b]) => a - b);
}
