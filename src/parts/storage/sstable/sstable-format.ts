// The on-disk format of an SSTable. A table is one immutable file sorted by key, for example
// table-0000000001.kvtable.
//
//   table       (block | index | block of the prefix index)* · directory of the prefix index ·
//               filter* · directory · directory of copies? · properties · footer
//   piece       flag u8 · payload · crc32 u32      Everything but the footer is a piece (piece.ts).
//
//   block       number of restarts u16 · length of the keys u32 · restart* · keyed* · record*
//   restart     u16 · u16: offsets of a keyed and its record, for entries 0, 16, 32 …
//   keyed       shared varint · suffix length varint · length of the record varint · key suffix
//               shared: length of the common prefix with the key before; 0 at a restart
//   record      sequence × 4 + kind varint · value
//               kind 0: a value; 1: a removal, without value; 2: a pointer (value-pointer.ts)
//
//   index       count u32 · (offset u40 · length u32 · marks u8 · greatest sequence u48 ·
//               end of the separator u32)* · separator*                       (block-index.ts)
//   directory   an index of indexes. The marks of an index are the union of those that it lists.
//   filter      one partition; all have the same length                       (filter.ts)
//   properties  entries varint · removals among them varint · sequence min, max varint ·
//               first key bytes · last key bytes · bytes of keys and values varint ·
//               uses of value files (values/value-pointer.ts) · sample bytes (table-sample.ts) ·
//               marks u8 · first expiry varint, 0 for none · number of filters varint ·
//               length of the directory of copies varint, 0 for none ·
//               length of the directory of the prefix index varint           (prefix-index.ts)
//   footer      length before the filters u64 · filters u32 · directories u32 · properties u32 ·
//               table number u32 · format u32 · crc32 u32 · magic u32                  36 bytes
//
// A scan for marked entries (ScanLimits.marks) reads only the blocks whose record has the mark. If
// such entries are a small part of a block, its record has no marks. The entries are then repeated
// in the blocks that the directory of copies leads to.
//
// Format 6 lacks the prefix index and its length in the properties.
// earlier-table.ts describes the formats before 6. Every later format must keep the length of the
// footer and the meaning of its last 16 bytes, so that a damaged format number is not mistaken for
// a newer format. The checksum of the footer covers the 28 bytes before it.
//
// storage/formats.test.ts has an example.

import { assert } from '../../../base/assert.ts';
import { ByteReader, ByteWriter, badBytes, copyUnpooled } from '../../../base/bytes.ts';
import { crc32 } from '../../../base/checksum.ts';
import { checkFormat, corruptionAt } from '../storage-errors.ts';
import { NEVER, type TableFile, tableName } from '../table-entry.ts';
import { decodeUses, encodeUses } from '../values/value-pointer.ts';
import { decodeSample } from './table-sample.ts';

export const TABLE_FORMAT = 7;
/** The format that releases 0.5.0 and 0.6.0 have written. */
export const FORMAT_WITHOUT_PREFIX_INDEX = 6;
const EARLIER_FORMATS = [3, 4, 5, FORMAT_WITHOUT_PREFIX_INDEX];
export const FOOTER_BYTES = 36;
/** The magic number: "KVTB" in ASCII. */
const MAGIC = 0x4b565442;

/** The byte lengths of the sections of a table, including the flag and checksum of each piece. */
export interface Layout {
  readonly blocksBytes: number;
  readonly filterBytes: number;
  readonly indexBytes: number;
  readonly propertiesBytes: number;
}

export function tableCorruption(number: number, offset: number, what: string): Error {
  return corruptionAt(tableName(number), offset, what);
}

export function encodeFooter(layout: Layout, number: number): Buffer {
  const footer = Buffer.alloc(FOOTER_BYTES);
  footer.writeUIntBE(layout.blocksBytes, 2, 6);
  footer.writeUInt32BE(layout.filterBytes, 8);
  footer.writeUInt32BE(layout.indexBytes, 12);
  footer.writeUInt32BE(layout.propertiesBytes, 16);
  footer.writeUInt32BE(number, 20);
  footer.writeUInt32BE(TABLE_FORMAT, 24);
  footer.writeUInt32BE(crc32(footer.subarray(0, 28)), 28);
  footer.writeUInt32BE(MAGIC, 32);
  return footer;
}

/** Checks and decodes the footer of a file of `fileBytes`. */
export function decodeFooter(
  footer: Buffer,
  number: number,
  fileBytes: number,
): Layout & { readonly format: number } {
  const offset = fileBytes - FOOTER_BYTES;
  if (offset < 0 || footer.length !== FOOTER_BYTES) {
    throw tableCorruption(number, 0, `the file has only ${fileBytes} bytes, too few for a table`);
  }
  if (footer.readUInt32BE(32) !== MAGIC)
    throw tableCorruption(number, offset, 'the footer has the wrong magic number');
  if (footer.readUInt32BE(28) !== crc32(footer.subarray(0, 28))) {
    throw tableCorruption(number, offset, 'the checksum of the footer is wrong');
  }
  const format = footer.readUInt32BE(24);
  if (!EARLIER_FORMATS.includes(format)) checkFormat(tableName(number), format, TABLE_FORMAT);
  const found = footer.readUInt32BE(20);
  if (found !== number)
    throw tableCorruption(number, offset, `the footer belongs to table ${found}`);
  const layout = {
    blocksBytes: footer.readUIntBE(2, 6),
    filterBytes: footer.readUInt32BE(8),
    indexBytes: footer.readUInt32BE(12),
    propertiesBytes: footer.readUInt32BE(16),
  };
  const { blocksBytes, filterBytes, indexBytes, propertiesBytes } = layout;
  if (blocksBytes + filterBytes + indexBytes + propertiesBytes !== offset) {
    throw tableCorruption(number, offset, 'the lengths in the footer do not match the file size');
  }
  return { ...layout, format };
}

/** The properties that a table stores about itself. */
export interface TableProperties extends Omit<TableFile, 'number' | 'bytes'> {
  /** Total length of keys, values and pointers before prefix compression and LZ4. */
  readonly rawBytes: number;
  /** The encoded sample; undefined in a table of format 3. */
  readonly sample: Buffer | undefined;
  /** Number of partitions of the filter; 0 in a table of a format before 6. */
  readonly filters: number;
  /** Length of the directory of copies; 0 if there is none. */
  readonly copiesBytes: number;
  /** Length of the directory of the prefix index; 0 in a table of a format before 7. */
  readonly prefixIndexBytes: number;
}

export function encodeProperties(properties: TableProperties): Buffer {
  const writer = new ByteWriter(128);
  writer.varint(properties.entries);
  writer.varint(properties.removals);
  writer.varint(properties.sequenceMin);
  writer.varint(properties.sequenceMax);
  writer.bytes(properties.firstKey);
  writer.bytes(properties.lastKey);
  writer.varint(properties.rawBytes);
  encodeUses(writer, properties.values);
  assert(properties.sample !== undefined, 'a new table has a sample');
  writer.bytes(properties.sample);
  writeFacts(writer, properties);
  writer.varint(properties.filters);
  writer.varint(properties.copiesBytes);
  if (properties.prefixIndexBytes > 0) writer.varint(properties.prefixIndexBytes);
  return writer.view();
}

type Facts = Pick<TableFile, 'marks' | 'firstExpiryMs'>;

/** Writes the marks and the first expiry, which earlier formats lack. The manifest repeats them. */
export function writeFacts(writer: ByteWriter, { marks, firstExpiryMs }: Facts): void {
  assert(marks !== undefined && firstExpiryMs !== undefined, 'the table has the current format');
  writer.u8(marks);
  writer.varint(firstExpiryMs === NEVER ? 0 : firstExpiryMs);
}

export function readFacts(reader: ByteReader): Facts {
  return { marks: reader.u8(), firstExpiryMs: reader.varint() || NEVER };
}

/** Decodes the properties section. Throws BAD_BYTES. */
export function decodeProperties(payload: Buffer, format = TABLE_FORMAT): TableProperties {
  const reader = new ByteReader(payload);
  const properties = {
    entries: reader.varint(),
    removals: reader.varint(),
    sequenceMin: reader.varint(),
    sequenceMax: reader.varint(),
    firstKey: copyUnpooled(reader.bytes()),
    lastKey: copyUnpooled(reader.bytes()),
    rawBytes: reader.varint(),
    values: decodeUses(reader),
    sample: reader.left === 0 ? undefined : reader.bytes(),
    ...(format >= FORMAT_WITHOUT_PREFIX_INDEX
      ? { ...readFacts(reader), filters: reader.varint(), copiesBytes: reader.varint() }
      : { filters: 0, copiesBytes: 0 }),
    prefixIndexBytes: format === TABLE_FORMAT && reader.left > 0 ? reader.varint() : 0,
  };
  reader.end();
  if (properties.sample !== undefined) decodeSample(properties.sample);
  if (properties.firstKey.compare(properties.lastKey) > 0)
    throw badBytes('the first key is greater than the last key');
  return properties;
}
