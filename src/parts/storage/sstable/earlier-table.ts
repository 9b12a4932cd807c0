// Reads the filter and the index of a table of format 3, 4 or 5. Each of them is one piece with one
// checksum, so it cannot be read in parts. Both are converted to the pieces of the current format,
// which stay in memory until compaction has replaced the table.
//
//   table    block* · filter · index · properties · footer
//   filter   number of partitions u16 · partition*                             (filter.ts)
//   index    number of blocks u32 · (shared varint · suffix bytes · length varint)*
//            A separator shares a prefix with the one before. The first block is at offset 0.
//
// The properties end with the sample. Format 4 has no prefixes in pointers. Format 3 also has no
// expiry there, and no sample.

import { ByteReader, badBytes, copyUnpooled } from '../../../base/bytes.ts';
import { ALL_MARKS } from '../table-entry.ts';
import { DirectoryWriter, type Extent, type StorePiece } from './block-index.ts';
import { skipPartition } from './filter.ts';

/** Returns views of the partitions of a filter. Throws BAD_BYTES. */
export function splitFilter(payload: Buffer): Buffer[] {
  const reader = new ByteReader(payload);
  const partitions: Buffer[] = [];
  for (let left = reader.u16(); left > 0; left--) {
    const from = reader.at;
    skipPartition(reader);
    partitions.push(payload.subarray(from, reader.at));
  }
  reader.end();
  if (partitions.length === 0) throw badBytes('a filter has no partitions');
  return partitions;
}

const UNKNOWN_ENTRIES = { marks: ALL_MARKS, sequenceMax: Number.POSITIVE_INFINITY };

/** Stores the converted indexes, and returns the place of their directory. Throws BAD_BYTES. */
export function convertIndex(payload: Buffer, blocksBytes: number, store: StorePiece): Extent {
  const reader = new ByteReader(payload);
  const writer = new DirectoryWriter((piece) => store(copyUnpooled(piece), false));
  let separator = Buffer.alloc(64);
  let length = 0;
  let offset = 0;
  for (let left = reader.u32(); left > 0; left--) {
    const shared = reader.varint();
    if (shared > length) throw badBytes('invalid shared prefix length of a separator');
    const suffix = reader.bytes();
    length = shared + suffix.length;
    if (length > separator.length) separator = Buffer.concat([separator], 2 * length);
    separator.set(suffix, shared);
    const block = { offset, length: reader.varint() };
    offset += block.length;
    if (offset > blocksBytes) throw badBytes('a block extends past the end of the blocks');
    writer.addBlock(separator.subarray(0, length), block, UNKNOWN_ENTRIES);
  }
  reader.end();
  writer.endIndex();
  const directory = writer.finish();
  if (directory === undefined || offset !== blocksBytes) {
    throw badBytes('the block lengths do not add up');
  }
  return directory;
}
