// Shared by the tests of this folder: tables on the disk of a simulated machine.

import { mock } from 'node:test';
import { SimWorld } from '../../../sim/world/sim-host.ts';
import { crc32 } from '../../../src/base/checksum.ts';
import type { Disk } from '../../../src/base/host/host.ts';
import { EntrySpan } from '../../../src/parts/storage/entry-span.ts';
import type { MergeSource } from '../../../src/parts/storage/merge/entry-merge.ts';
import { BlockCache } from '../../../src/parts/storage/sstable/block-cache.ts';
import { hashOfTableKey } from '../../../src/parts/storage/sstable/filter.ts';
import { PrefixIndexWriter } from '../../../src/parts/storage/sstable/prefix-index-writer.ts';
import { FOOTER_BYTES } from '../../../src/parts/storage/sstable/sstable-format.ts';
import {
  openTable,
  type Table,
  type TableCursor,
} from '../../../src/parts/storage/sstable/table-reader.ts';
import {
  TableWriter,
  type TableWriterOptions,
} from '../../../src/parts/storage/sstable/table-writer.ts';
import {
  NEVER,
  REMOVAL,
  type TableEntry,
  type TableFile,
  type TableKey,
  tableName,
  VALUE,
} from '../../../src/parts/storage/table-entry.ts';
import {
  toPointerEntry,
  type ValuePointer,
} from '../../../src/parts/storage/values/value-pointer.ts';

export const START: TableKey = Buffer.alloc(0);

export class TestTables {
  readonly world = new SimWorld(1);
  readonly machine = this.world.node('n1');
  readonly disk: Disk = this.machine.boot().disk;

  /** Runs asynchronous disk operations to completion in the simulator. */
  run<T>(script: () => Promise<T>): Promise<T> {
    return this.world.settle(script());
  }

  async write(
    number: number,
    entries: readonly TableEntry[],
    options: Partial<TableWriterOptions> = {},
  ): Promise<TableFile> {
    const { compression = false, expectedEntries = entries.length } = options;
    const file = await this.disk.create(tableName(number));
    const writer = new TableWriter(file, number, { ...options, compression, expectedEntries });
    for (const entry of entries) await writer.add(spanOf(entry));
    const info = await writer.finish();
    await file.close();
    await this.disk.syncDirectory();
    return info;
  }

  /** Writes a table of format 6, as release 0.6.0 did: without a prefix index. */
  async writeFormat6(number: number, entries: readonly TableEntry[]): Promise<TableFile> {
    const omissions = [
      mock.method(PrefixIndexWriter.prototype, 'add', () => undefined),
      mock.method(PrefixIndexWriter.prototype, 'finish', () => 0),
    ];
    const info = await this.write(number, entries).finally(() => {
      for (const omission of omissions) omission.mock.restore();
    });
    const bytes = Buffer.from(this.bytesOf(number));
    const footer = bytes.subarray(-FOOTER_BYTES);
    footer.writeUInt32BE(6, 24);
    footer.writeUInt32BE(crc32(footer.subarray(0, 28)), 28);
    await this.replace(tableName(number), bytes);
    return info;
  }

  open(number: number, cache = new BlockCache(1e9)): Promise<Table> {
    return openTable(this.disk, number, cache);
  }

  /** Replaces the contents of a file with `bytes`. */
  async replace(name: string, bytes: Buffer): Promise<void> {
    if ((await this.disk.list()).includes(name)) await this.disk.remove(name);
    const file = await this.disk.create(name);
    await file.append(bytes);
    await file.sync();
    await file.close();
    await this.disk.syncDirectory();
  }

  bytesOf(number: number): Buffer {
    const bytes = this.machine.directory.bytesOf(tableName(number));
    if (bytes === undefined) throw new Error(`there is no table ${number}`);
    return bytes;
  }
}

export function entry(key: string, value: string | Buffer, sequence = 1): TableEntry {
  const bytes = typeof value === 'string' ? Buffer.from(value, 'latin1') : value;
  return { key: Buffer.from(key, 'latin1'), kind: VALUE, sequence, value: bytes };
}

export function spanOf(entry: TableEntry): EntrySpan {
  return new EntrySpan().of(entry);
}

export function copyOf({ key, kind, sequence, value }: EntrySpan): TableEntry {
  return { key: Buffer.from(key), kind, sequence, value: Buffer.from(value.view()) };
}

export async function drainSource(source: MergeSource): Promise<TableEntry[]> {
  const entries: TableEntry[] = [];
  while (await source.next()) entries.push(copyOf(source.entry));
  return entries;
}

export function removal(key: string, sequence = 1): TableEntry {
  return { ...entry(key, '', sequence), kind: REMOVAL };
}

export function pointerEntry(key: string, pointer: ValuePointer, sequence = 1): TableEntry {
  return toPointerEntry(entry(key, '', sequence), pointer);
}

/** Returns the pointer of the example in storage/formats.test.ts, which lacks a prefix. */
export function examplePointerEntry(): TableEntry {
  const pointer = { file: 2, offset: 4, pieceBytes: 18, valueBytes: 13 };
  const metadata = { expiresAt: NEVER, prefix: undefined };
  return toPointerEntry(entry('\0*\x07user:3', '', 7), pointer, metadata);
}

/** Returns entries with the keys k00000, k00001 … and distinct values of `valueBytes` bytes. */
export function entriesUpTo(count: number, valueBytes: number): TableEntry[] {
  return Array.from({ length: count }, (_, index) => {
    const value = Buffer.alloc(valueBytes, `${index},`);
    return entry(`k${String(index).padStart(5, '0')}`, value, index + 1);
  });
}

export function lookUp(table: Table, key: TableKey) {
  return table.get(key, hashOfTableKey(key));
}

export async function drain(cursor: TableCursor): Promise<TableEntry[]> {
  const entries: TableEntry[] = [];
  for (let next = await cursor.nextBlock(); next !== undefined; next = await cursor.nextBlock()) {
    entries.push(...next);
  }
  return entries;
}

/** Formats entries as short strings, for comparisons in tests. */
export function lines(entries: readonly TableEntry[]): string[] {
  return entries.map(({ key, kind, sequence, value }) => {
    if (kind === REMOVAL) return `${key.toString('latin1')}@${sequence} removed`;
    const text = value.length > 40 ? `${value.length} bytes` : value.toString('latin1');
    return `${key.toString('latin1')}@${sequence}=${text}`;
  });
}
