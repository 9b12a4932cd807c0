// Reads and verifies all pieces of a table, bypassing the cache.

import type { TableEntry, TableFile } from '../table-entry.ts';
import { POINTER } from '../table-entry.ts';
import { areSameUses, decodePointer, UseCounter } from '../values/value-pointer.ts';
import { entriesOf } from './block.ts';
import { BlockIndex, type Extent } from './block-index.ts';
import { listIndexBlocks } from './prefix-index.ts';
import { tableCorruption } from './sstable-format.ts';
import {
  BLOCK,
  DIRECTORY,
  FILTER,
  INDEX,
  type PieceKind,
  type TablePieces,
} from './table-pieces.ts';

/** Is called with the length of each read, and may delay the next read to limit the rate. */
export type OnRead = (bytes: number) => void | Promise<void>;

const READ_BYTES = 256 * 1024;

/** Rejects with CORRUPTION or IO_ERROR. */
export async function checkPieces(
  pieces: TablePieces,
  info: TableFile,
  onRead: OnRead,
  onEntry?: (entry: TableEntry) => void,
): Promise<void> {
  const { copies, directory, filterBytes, filters, filtersOffset, prefixIndex } = pieces.outline;
  const check = new PieceCheck(pieces, onRead);
  const uses = new UseCounter();
  let entries = 0;
  await check.eachBlock(directory, (payload) => {
    for (const entry of entriesOf(payload)) {
      if (entry.kind === POINTER) uses.add(decodePointer(entry.value));
      onEntry?.(entry);
      entries += 1;
    }
  });
  if (copies !== undefined) await check.eachBlock(copies, entriesOf);
  if (prefixIndex !== undefined) await check.prefixIndex(prefixIndex);
  const partitions = Array.from({ length: filters }, (_, partition) => {
    return { offset: filtersOffset + partition * filterBytes, length: filterBytes };
  });
  await check.each(FILTER, partitions, () => undefined);
  if (entries !== info.entries) {
    const what = `found ${entries} entries, but the table's properties list ${info.entries}`;
    throw tableCorruption(info.number, 0, what);
  }
  if (!areSameUses(uses.uses(), info.values)) {
    throw tableCorruption(info.number, 0, "the value pointers do not match the table's properties");
  }
}

class PieceCheck {
  readonly #pieces: TablePieces;
  readonly #onRead: OnRead;

  constructor(pieces: TablePieces, onRead: OnRead) {
    this.#pieces = pieces;
    this.#onRead = onRead;
  }

  async eachBlock(directory: Extent, decode: (payload: Buffer) => unknown): Promise<void> {
    for (const index of await this.#listedIn(DIRECTORY, directory)) {
      await this.each(BLOCK, await this.#listedIn(INDEX, index), decode);
    }
  }

  async prefixIndex(directory: Extent): Promise<void> {
    let blocks: readonly Extent[] = [];
    await this.each(BLOCK, [directory], (payload) => {
      blocks = listIndexBlocks(payload, directory.offset);
    });
    await this.each(BLOCK, blocks, () => undefined);
  }

  /** Reads the pieces, and adjacent pieces together. */
  async each(
    kind: PieceKind,
    extents: readonly Extent[],
    decode: (payload: Buffer) => unknown,
  ): Promise<void> {
    const pieces = this.#pieces;
    const { converted, fileBytes } = pieces.outline;
    for (const group of groupAdjacent(extents)) {
      const { offset } = group[0] as Extent;
      if (converted !== undefined && offset >= fileBytes) {
        for (const extent of group) decode(await pieces.copyOf(kind, extent));
        continue;
      }
      const length = endOf(group.at(-1) as Extent) - offset;
      const stretch = await pieces.readStretch({ offset, length });
      for (const extent of group) {
        pieces.decoding(extent.offset, () => decode(pieces.pieceOf(stretch, kind, extent)));
      }
      await this.#onRead(stretch.bytes.length);
    }
  }

  async #listedIn(kind: PieceKind, extent: Extent): Promise<Extent[]> {
    const listed: Extent[] = [];
    await this.each(kind, [extent], (payload) => {
      const index = new BlockIndex().pointAt(payload);
      for (let piece = 0; piece < index.count; piece++) listed.push(index.extent(piece));
    });
    return listed;
  }
}

function groupAdjacent(extents: readonly Extent[]): Extent[][] {
  const groups: Extent[][] = [];
  for (const extent of extents) {
    const group = groups.at(-1);
    const fits =
      group !== undefined &&
      endOf(group.at(-1) as Extent) === extent.offset &&
      endOf(extent) - (group[0] as Extent).offset <= READ_BYTES;
    if (fits) group.push(extent);
    else groups.push([extent]);
  }
  return groups;
}

function endOf({ offset, length }: Extent): number {
  return offset + length;
}
