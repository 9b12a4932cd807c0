// The manifest lists the live tables and records where the unflushed part of the log begins. It is
// the only authority on what belongs to a data directory: a table file that it does not list is
// unfinished or obsolete.
//
//   file     magic "KVMF" u32 · format u32 · flushed sequence varint · first segment varint ·
//            next table varint · number of tables varint · table* ·
//            number of value files varint · value file* ·
//            number of drops varint · drop* · summary · crc32 u32 of everything before
//   table    number varint · level varint · flags u8 · bytes varint · entries varint ·
//            removals varint · first key bytes · last key bytes · lowest sequence varint ·
//            highest sequence varint · uses of value files (values/value-pointer.ts) ·
//            drops applied up to sequence varint · (marks u8 · first expiry varint)?
//   flags    1: suspect, a part of the table could not be read (table-set.ts)
//            2: the table has format 6 or later, and the last two fields are present
//   value file  number varint · bytes varint · bytes of dropped values varint
//   drop     keyspace u8 · first slot u16 · last slot u16 · sequence varint   (drop-map.ts)
//   summary  newest time varint · counts · digests                            (slot-summary.ts)
//            A count is a varint, and a digest a u64.
//
// Format 7 has the fields of format 6. Its number stops an earlier release, which would take the
// tables of format 7 for damaged files.
// Format 5 lacks the bytes of dropped values, and format 4 also the value files and the flag 2.
// Every future format must keep the checksum at the end. The file is replaced as a whole after each
// flush and compaction. It takes about 80 bytes for each table, plus up to 192 KB for the counts
// and digests of each keyspace.
//
// These invariants make a crash at any time harmless:
//
// - The tables that the manifest names, and their directory entries, were durable before it was.
// - All writes with a sequence up to `flushedSequence` are in the tables, and all later ones in the
//   log from `firstSegment` on. Older segments are removed only after the manifest is durable.
// - The summary covers exactly the writes with a sequence up to `flushedSequence`.
// - Inputs of a compaction are removed only after the manifest that names its outputs is durable.

import { type ByteReader, type ByteWriter, badBytes } from '../../../base/bytes.ts';
import type { Disk } from '../../../base/host/host.ts';
import { type Drop, readSlotRange, writeSlotRange } from '../drop-map.ts';
import { decodeFramed, encodeFramedParts, readWhole, replaceWhole } from '../files/whole-file.ts';
import { type SealedSummary, Summary } from '../slot-summary.ts';
import { readFacts, writeFacts } from '../sstable/sstable-format.ts';
import { hasEarlierFormat, type TableInfo } from '../table-entry.ts';
import { FOOTER_BYTES } from '../values/value-file.ts';
import { decodeUses, encodeUses, sumBytesByFile } from '../values/value-pointer.ts';

export const MANIFEST_NAME = 'manifest';
const FRAME = { name: MANIFEST_NAME, magic: 'KVMF', format: 7, earlierFormats: [4, 5, 6] };
const SUSPECT = 1;
const HAS_FACTS = 2;
/** The file is encoded and written in parts of this size, which take about a millisecond. */
const PART_BYTES = 64 * 1024;
/**
 * Maximum valid level, so that loops over levels terminate even if the manifest is corrupt. Real
 * levels are far lower.
 */
const LEVEL_MAX = 255;
/** A table key has at least a keyspace and a slot. */
const KEY_BYTES_MIN = 3;

export interface Manifest {
  readonly flushedSequence: number;
  readonly firstSegment: number;
  /** The next file number, which is greater than every table number used so far. */
  readonly nextTable: number;
  /** The live tables, in no particular order. */
  readonly tables: readonly ManifestTable[];
  /** The sizes of value files, by number. A start opens the files that are missing here. */
  readonly valueFileSizes?: ReadonlyMap<number, number>;
  /** For each value file, the bytes that tables have stopped referring to because of drops. */
  readonly droppedValueBytes?: ReadonlyMap<number, number>;
  /**
   * The slot-range drops up to `flushedSequence` that still apply to some table. They do not
   * overlap.
   */
  readonly drops: readonly Drop[];
  /** Summary of all writes up to `flushedSequence`. */
  readonly summary: SealedSummary;
}

export interface ManifestTable {
  readonly info: TableInfo;
  readonly isSuspect: boolean;
}

export const EMPTY_MANIFEST: Manifest = {
  flushedSequence: 0,
  firstSegment: 1,
  nextTable: 1,
  tables: [],
  drops: [],
  summary: new Summary().sealed(),
};

/**
 * Reads the manifest. Resolves with undefined if the directory has none. Rejects with CORRUPTION,
 * NEWER_FORMAT or OLDER_FORMAT.
 */
export async function readManifest(disk: Disk): Promise<Manifest | undefined> {
  const bytes = await readWhole(disk, MANIFEST_NAME);
  return bytes === undefined ? undefined : decodeManifest(bytes);
}

/** Resolves when the manifest is durable. See replaceWhole() for the state after a failure. */
export function writeManifest(disk: Disk, manifest: Manifest): Promise<void> {
  return replaceWhole(disk, MANIFEST_NAME, partsOf(manifest));
}

export function encodeManifest(manifest: Manifest): Buffer {
  return Buffer.concat(Array.from(partsOf(manifest), (part) => Buffer.from(part)));
}

function partsOf(manifest: Manifest): Generator<Buffer, void> {
  return encodeFramedParts(FRAME, (writer) => encodeBody(writer, manifest));
}

function* encodeBody(writer: ByteWriter, manifest: Manifest): Generator<void, void> {
  writer.varint(manifest.flushedSequence);
  writer.varint(manifest.firstSegment);
  writer.varint(manifest.nextTable);
  writer.varint(manifest.tables.length);
  for (const table of manifest.tables) {
    encodeTable(writer, table);
    if (writer.length >= PART_BYTES) yield;
  }
  writer.varint(manifest.valueFileSizes?.size ?? 0);
  for (const [number, bytes] of manifest.valueFileSizes ?? []) {
    writer.varint(number);
    writer.varint(bytes);
    writer.varint(manifest.droppedValueBytes?.get(number) ?? 0);
    if (writer.length >= PART_BYTES) yield;
  }
  writer.varint(manifest.drops.length);
  for (const drop of manifest.drops) {
    writeSlotRange(writer, drop);
    writer.varint(drop.sequence);
  }
  writer.raw(manifest.summary.bytes);
}

function encodeTable(writer: ByteWriter, { info, isSuspect }: ManifestTable): void {
  const hasFacts = !hasEarlierFormat(info);
  writer.varint(info.number);
  writer.varint(info.level);
  writer.u8((isSuspect ? SUSPECT : 0) | (hasFacts ? HAS_FACTS : 0));
  writer.varint(info.bytes);
  writer.varint(info.entries);
  writer.varint(info.removals);
  writer.bytes(info.firstKey);
  writer.bytes(info.lastKey);
  writer.varint(info.sequenceMin);
  writer.varint(info.sequenceMax);
  encodeUses(writer, info.values);
  writer.varint(info.droppedUpTo);
  if (hasFacts) writeFacts(writer, info);
}

/** Decodes the contents of a manifest file. Throws CORRUPTION, NEWER_FORMAT or OLDER_FORMAT. */
export function decodeManifest(bytes: Buffer): Manifest {
  return decodeFramed(FRAME, bytes, decodeBody);
}

function decodeBody(reader: ByteReader, format: number): Manifest {
  const flushedSequence = reader.varint();
  const firstSegment = reader.varint();
  const nextTable = reader.varint();
  const tables: ManifestTable[] = [];
  const numbers = new Set<number>();
  for (let left = reader.varint(); left > 0; left--) {
    const table = decodeTable(reader);
    const { number } = table.info;
    if (number >= nextTable || numbers.has(number))
      throw badBytes(`duplicate or out-of-range table number ${number}`);
    numbers.add(number);
    tables.push(table);
  }
  const valueFileSizes = new Map<number, number>();
  const droppedValueBytes = new Map<number, number>();
  // Format 5 does not say why a value is unused, so all unused bytes count as dropped.
  const usedBytes = sumBytesByFile(format === 5 ? tables.flatMap(({ info }) => info.values) : []);
  for (let left = format >= 5 ? reader.varint() : 0; left > 0; left--) {
    const number = reader.varint();
    const bytes = reader.varint();
    if (bytes < FOOTER_BYTES) throw badBytes(`value file ${number} has an invalid size`);
    valueFileSizes.set(number, bytes);
    const droppedBytes =
      format === 5 ? bytes - FOOTER_BYTES - (usedBytes.get(number) ?? 0) : reader.varint();
    if (droppedBytes > 0) droppedValueBytes.set(number, droppedBytes);
  }
  const drops: Drop[] = [];
  for (let left = reader.varint(); left > 0; left--) {
    drops.push(decodeDrop(reader, flushedSequence));
  }
  const summary = Summary.readFrom(reader).sealed();
  const files = { nextTable, tables, valueFileSizes, droppedValueBytes };
  return { flushedSequence, firstSegment, ...files, drops, summary };
}

function decodeTable(reader: ByteReader): ManifestTable {
  const number = reader.varint();
  const level = reader.varint();
  const flags = reader.u8();
  const info: TableInfo = {
    number,
    level,
    bytes: reader.varint(),
    entries: reader.varint(),
    removals: reader.varint(),
    firstKey: Buffer.from(reader.bytes()),
    lastKey: Buffer.from(reader.bytes()),
    sequenceMin: reader.varint(),
    sequenceMax: reader.varint(),
    values: decodeUses(reader),
    droppedUpTo: reader.varint(),
    ...((flags & HAS_FACTS) === 0 ? undefined : readFacts(reader)),
  };
  checkTable(info);
  return { info, isSuspect: (flags & SUSPECT) !== 0 };
}

/**
 * Throws BAD_BYTES for table metadata that no writer produces and that compaction planning could
 * not handle.
 */
function checkTable({ number, level, entries, firstKey, lastKey, ...rest }: TableInfo): void {
  const isSound =
    level <= LEVEL_MAX &&
    entries > 0 &&
    rest.removals <= entries &&
    rest.sequenceMin <= rest.sequenceMax &&
    firstKey.length >= KEY_BYTES_MIN &&
    firstKey.compare(lastKey) <= 0;
  if (!isSound) throw badBytes(`table ${number} has invalid metadata`);
}

/** Throws BAD_BYTES for a drop that would hide writes which are not in the tables. */
function decodeDrop(reader: ByteReader, flushedSequence: number): Drop {
  const drop = { ...readSlotRange(reader), sequence: reader.varint() };
  if (drop.sequence > flushedSequence)
    throw badBytes(`a drop has the unflushed sequence number ${drop.sequence}`);
  return drop;
}
