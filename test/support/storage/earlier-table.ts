// Encodes tables as the releases before 0.5.0 did (storage/sstable/earlier-table.ts).

import { ByteWriter } from '../../../src/base/bytes.ts';
import { crc32 } from '../../../src/base/checksum.ts';
import { writePiece } from '../../../src/parts/storage/files/piece.ts';
import { BlockWriter } from '../../../src/parts/storage/sstable/block.ts';
import { FilterWriter, hashOfTableKey } from '../../../src/parts/storage/sstable/filter.ts';
import { encodeFooter } from '../../../src/parts/storage/sstable/sstable-format.ts';
import { REMOVAL, type TableEntry } from '../../../src/parts/storage/table-entry.ts';
import { spanOf } from './test-table.ts';

export function encodeEarlierFilter(entries: readonly TableEntry[]): Buffer {
  const filter = new FilterWriter(entries.length);
  for (const { key } of entries) filter.add(hashOfTableKey(key));
  const partitions = [...filter.finish()];
  return Buffer.concat([Buffer.of(0, partitions.length), ...partitions]);
}

export function encodeEarlierIndex(blocks: readonly { key: Buffer; length: number }[]): Buffer {
  const index = new ByteWriter();
  index.u32(blocks.length);
  for (const [at, { key, length }] of blocks.entries()) {
    const shared = countShared(key, blocks[at - 1]?.key);
    index.varint(shared);
    index.bytes(key.subarray(shared));
    index.varint(length);
  }
  return index.copy();
}

/** The entries must not be pointers. From format 4 on, the table has an empty sample. */
export function encodeEarlierTable(
  entries: readonly TableEntry[],
  number: number,
  format: 3 | 4 | 5,
): Buffer {
  const file = new ByteWriter();
  const append = (payload: Buffer) => {
    const offset = file.length;
    writePiece(file, payload, { number, offset }, false);
    return file.length - offset;
  };
  const block = new BlockWriter();
  const blocks: { key: Buffer; length: number }[] = [];
  let firstKey: Buffer | undefined;
  for (const [at, entry] of entries.entries()) {
    firstKey ??= entry.key;
    block.add(spanOf(entry), countShared(entry.key, entries[at - 1]?.key));
    if (!block.isFull && at < entries.length - 1) continue;
    blocks.push({ key: firstKey, length: append(block.finish()) });
    firstKey = undefined;
  }
  const layout = {
    blocksBytes: file.length,
    filterBytes: append(encodeEarlierFilter(entries)),
    indexBytes: append(encodeEarlierIndex(blocks)),
    propertiesBytes: append(encodeEarlierProperties(entries, format)),
  };
  const footer = encodeFooter(layout, number);
  footer.writeUInt32BE(format, 24);
  footer.writeUInt32BE(crc32(footer.subarray(0, 28)), 28);
  return Buffer.concat([file.view(), footer]);
}

export function encodeEarlierProperties(entries: readonly TableEntry[], format: number): Buffer {
  const sequences = entries.map(({ sequence }) => sequence);
  const properties = new ByteWriter();
  properties.varint(entries.length);
  properties.varint(entries.filter(({ kind }) => kind === REMOVAL).length);
  properties.varint(Math.min(...sequences));
  properties.varint(Math.max(...sequences));
  properties.bytes((entries[0] as TableEntry).key);
  properties.bytes((entries.at(-1) as TableEntry).key);
  properties.varint(entries.reduce((sum, { key, value }) => sum + key.length + value.length, 0));
  properties.varint(0);
  if (format > 3) properties.bytes(Buffer.of(0));
  return properties.copy();
}

function countShared(key: Buffer, before: Buffer = Buffer.alloc(0)): number {
  let shared = 0;
  while (shared < before.length && before[shared] === key[shared]) shared += 1;
  return shared;
}
