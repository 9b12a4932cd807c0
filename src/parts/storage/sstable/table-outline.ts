// Reads the end of a table, which says where its filter and its directories are. These few numbers
// are all that stays in memory of a table of the current format.

import { hasCode } from '../../../base/errors.ts';
import type { DiskFile } from '../../../base/host/host.ts';
import type { ImmutableFile } from '../files/open-files.ts';
import { openPiece } from '../files/piece.ts';
import { corruption, decodingAt } from '../storage-errors.ts';
import { hasEarlierFormat, type TableFile, tableName } from '../table-entry.ts';
import { areSameUses } from '../values/value-pointer.ts';
import type { Extent } from './block-index.ts';
import { convertIndex, splitFilter } from './earlier-table.ts';
import {
  decodeFooter,
  decodeProperties,
  FOOTER_BYTES,
  FORMAT_WITHOUT_PREFIX_INDEX,
  type Layout,
  TABLE_FORMAT,
  tableCorruption,
} from './sstable-format.ts';

export interface TableOutline {
  readonly fileBytes: number;
  /** Partition p of the filter is at `filtersOffset` + p × `filterBytes`. */
  readonly filtersOffset: number;
  readonly filterBytes: number;
  readonly filters: number;
  readonly directory: Extent;
  readonly copies: Extent | undefined;
  /** The directory of the prefix index, which tables before format 7 lack. */
  readonly prefixIndex: Extent | undefined;
  readonly properties: Extent;
  /**
   * The converted pieces of a table of an earlier format. Element i has the offset `fileBytes` + i
   * and the length 1.
   */
  readonly converted: readonly Buffer[] | undefined;
}

export interface TableEnd {
  readonly info: TableFile;
  readonly outline: TableOutline;
}

/** Rejects with CORRUPTION, NEWER_FORMAT, OLDER_FORMAT or IO_ERROR. */
export async function readTableEnd(file: DiskFile, number: number): Promise<TableEnd> {
  const fileBytes = file.size();
  const footer = await file.read(Math.max(0, fileBytes - FOOTER_BYTES), FOOTER_BYTES);
  const layout = decodeFooter(footer, number, fileBytes);
  const { blocksBytes, filterBytes, format, indexBytes, propertiesBytes } = layout;
  const indexOffset = blocksBytes + filterBytes;
  const properties = { offset: indexOffset + indexBytes, length: propertiesBytes };
  const { rawBytes, sample, filters, copiesBytes, prefixIndexBytes, ...about } = await readPiece(
    { file, number, extent: properties },
    (payload) => decodeProperties(payload, format),
  );
  const info = { number, bytes: fileBytes, ...about };
  if (format < FORMAT_WITHOUT_PREFIX_INDEX) {
    return { info, outline: await convert(file, number, layout, properties) };
  }
  const hasPrefixIndex = prefixIndexBytes > 0 && prefixIndexBytes < blocksBytes;
  const matchesFormat = hasPrefixIndex === (format === TABLE_FORMAT);
  if (filterBytes % filters !== 0 || copiesBytes >= indexBytes || !matchesFormat) {
    throw tableCorruption(number, properties.offset, 'the properties do not match the footer');
  }
  const copies = { offset: properties.offset - copiesBytes, length: copiesBytes };
  const prefixIndex = { offset: blocksBytes - prefixIndexBytes, length: prefixIndexBytes };
  const outline = {
    fileBytes,
    filtersOffset: blocksBytes,
    filterBytes: filterBytes / filters,
    filters,
    directory: { offset: indexOffset, length: indexBytes - copiesBytes },
    copies: copiesBytes === 0 ? undefined : copies,
    prefixIndex: hasPrefixIndex ? prefixIndex : undefined,
    properties,
    converted: undefined,
  };
  return { info, outline };
}

/** Like readTableEnd(), and checks that the file is the table that the manifest names. */
export async function readOutline(file: ImmutableFile, named: TableFile): Promise<TableOutline> {
  const { info, outline } = await file
    .use((each) => readTableEnd(each, named.number))
    .catch((error) => {
      const hasOtherFormat = hasCode(error, 'NEWER_FORMAT') || hasCode(error, 'OLDER_FORMAT');
      throw hasOtherFormat && !hasEarlierFormat(named) ? otherTable(named) : error;
    });
  if (isSameTable(info, named)) return outline;
  throw otherTable(named);
}

function otherTable({ number }: TableFile): Error {
  return corruption(tableName(number), 'it is not the table that the manifest names');
}

function isSameTable(found: TableFile, named: TableFile): boolean {
  return (
    found.bytes === named.bytes &&
    found.entries === named.entries &&
    found.removals === named.removals &&
    (hasEarlierFormat(named) || found.marks === named.marks) &&
    areSameUses(found.values, named.values) &&
    found.sequenceMin === named.sequenceMin &&
    found.sequenceMax === named.sequenceMax &&
    found.firstKey.equals(named.firstKey) &&
    found.lastKey.equals(named.lastKey)
  );
}

async function convert(
  file: DiskFile,
  number: number,
  { blocksBytes, filterBytes, indexBytes }: Layout,
  properties: Extent,
): Promise<TableOutline> {
  const fileBytes = file.size();
  const filter = { offset: blocksBytes, length: filterBytes };
  const index = { offset: blocksBytes + filterBytes, length: indexBytes };
  const converted = await readPiece({ file, number, extent: filter }, splitFilter);
  const filters = converted.length;
  const store = (piece: Buffer) => ({ offset: fileBytes + converted.push(piece) - 1, length: 1 });
  const directory = await readPiece({ file, number, extent: index }, (payload) => {
    return convertIndex(payload, blocksBytes, store);
  });
  return {
    fileBytes,
    filtersOffset: fileBytes,
    filterBytes: 1,
    filters,
    directory,
    copies: undefined,
    prefixIndex: undefined,
    properties,
    converted,
  };
}

interface PieceInFile {
  readonly file: DiskFile;
  readonly number: number;
  readonly extent: Extent;
}

async function readPiece<T>(
  { file, number, extent: { offset, length } }: PieceInFile,
  decode: (payload: Buffer) => T,
): Promise<T> {
  const payload = openPiece(await file.read(offset, length), file.name, { number, offset });
  return decodingAt(file.name, offset, () => decode(payload));
}
