// Fuzzes the parser of every file format with mutated data that passes the checksums. Each parser
// must return a result or throw one of its documented error codes, within bounded memory.
// directory-fuzz.long.test.ts mutates whole files, which invalidates their checksums.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import {
  mutants,
  readOrExpectedError,
  refuseLargeAllocations,
  withFixedChecksum,
} from '../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../test/support/inputs/test-repeats.ts';
import {
  encodeEarlierFilter,
  encodeEarlierIndex,
  encodeEarlierProperties,
} from '../../../test/support/storage/earlier-table.ts';
import { EVERYTHING, OWNER, put, removal } from '../../../test/support/storage/test-engine.ts';
import {
  entriesUpTo,
  entry,
  removal as removed,
  spanOf,
} from '../../../test/support/storage/test-table.ts';
import { ByteWriter } from '../../base/bytes.ts';
import { crc32 } from '../../base/checksum.ts';
import type { ErrorCode } from '../../base/errors.ts';
import { asAddress, SLOT_COUNT, type Slot, uuidFromBytes } from '../../base/ids.ts';
import { compress, compressedBytesMax, decompress } from '../../base/lz4.ts';
import { ChangeView } from './change-view.ts';
import type { SlotRange } from './engine.ts';
import { SharedValue } from './engine-key.ts';
import { decodeAddressRecord, encodeAddressRecord } from './files/address-file.ts';
import { decodeClusterRecord, encodeClusterRecord } from './files/cluster-file.ts';
import { decodeIdentity, encodeIdentity } from './files/identity-file.ts';
import { BATCH_HEADER_BYTES, LogBatch, replayBatch } from './log/log-format.ts';
import { Summary } from './slot-summary.ts';
import { BlockWriter, entriesOf, findInBlock } from './sstable/block.ts';
import { BlockIndex, checkIndex, DirectoryWriter } from './sstable/block-index.ts';
import { convertIndex, splitFilter } from './sstable/earlier-table.ts';
import { checkPartition, FilterWriter, hashOfTableKey, mayContain } from './sstable/filter.ts';
import { findSlots, listIndexBlocks } from './sstable/prefix-index.ts';
import { decodeProperties, encodeProperties } from './sstable/sstable-format.ts';
import type { TableEntry } from './table-entry.ts';
import { decodeManifest, encodeManifest } from './tables/manifest.ts';
import {
  decodeFooter as decodeValueFooter,
  encodeFooter as encodeValueFooter,
} from './values/value-file.ts';
import { decodePointer, encodePointer } from './values/value-pointer.ts';

refuseLargeAllocations(16 * 1024 * 1024);

const FEW = [entry('\0\0\x07a', '1', 5), entry('\0\0\x07ab', 'x'.repeat(90)), removed('\0\0\x08z')];
const MANY = entriesUpTo(60, 12);
/** Total size of all blocks of an index. */
const BLOCKS_BYTES = 6_000;
const FORMATS: readonly ErrorCode[] = ['CORRUPTION', 'NEWER_FORMAT', 'OLDER_FORMAT'];

interface Parser {
  readonly name: string;
  readonly samples: readonly Buffer[];
  readonly codes: readonly ErrorCode[];
  /** Parses all of the bytes, or throws one of `codes`. */
  readonly read: (bytes: Buffer) => unknown;
}

function manifestOf(tables: number): Buffer {
  const infos = Array.from({ length: tables }, (_, n) => {
    const keys = { firstKey: Buffer.from(`\0\0\x07${n}`), lastKey: Buffer.from(`\0\0\x08${n}`) };
    const counts = {
      bytes: 1000 + n,
      entries: 9,
      removals: 2,
      sequenceMin: n + 1,
      sequenceMax: 300,
      droppedUpTo: n,
      values: Array.from({ length: n }, (_, file) => ({ file: 9 * file, values: 3, bytes: 1e6 })),
    };
    return { number: n + 1, level: n % 3, ...keys, ...counts };
  });
  const list = infos.map((info) => ({ info, isSuspect: info.number === 2 }));
  const summary = new Summary();
  for (let n = 0; n < 3 * tables; n++) summary.apply(new ChangeView().of(put('k', '', 5 * n, 1)));
  summary.noteTime(2 ** 52);
  const head = { flushedSequence: 300, firstSegment: 4, nextTable: 99 };
  const drops = infos.map(({ number }) => ({ ...EVERYTHING, sequence: 300 - number }));
  return encodeManifest({ ...head, tables: list, drops, summary: summary.sealed() });
}

function batchOf(writes: number): Buffer {
  const batch = new LogBatch(7, new ByteWriter(), false);
  for (let n = 0; n < writes; n++) {
    batch.add([put(`k${n}`, 'v'.repeat(n * 20)), removal(`gone ${n}`)], 2 ** 52);
    const shared = new SharedValue();
    batch.add([{ ...put('source', '<keyvalue>'), shared }], 0);
    batch.add([{ ...put('key', 'value'), excerpt: { source: shared, offset: 1 } }], 0);
    if (n % 2 === 1) batch.addDrop(EVERYTHING);
  }
  return Buffer.from(batch.sealedFor(3, 16).subarray(BATCH_HEADER_BYTES));
}

function blockOf(entries: readonly TableEntry[]): Buffer {
  const writer = new BlockWriter();
  let last = Buffer.alloc(0);
  for (const each of entries) {
    let shared = 0;
    while (shared < last.length && last[shared] === each.key[shared]) shared += 1;
    writer.add(spanOf(each), shared);
    last = Buffer.from(each.key);
  }
  return Buffer.from(writer.finish());
}

function indexOf(entries: readonly TableEntry[]): Buffer {
  const length = BLOCKS_BYTES / entries.length;
  const stored: Buffer[] = [];
  const writer = new DirectoryWriter((payload) => ({ offset: stored.push(payload), length: 1 }));
  for (const [at, { key }] of entries.entries()) {
    writer.addBlock(key, { offset: at * length, length }, { marks: at, sequenceMax: at });
  }
  writer.endIndex();
  return stored[0] as Buffer;
}

function earlierIndexOf(entries: readonly TableEntry[]): Buffer {
  return encodeEarlierIndex(
    entries.map(({ key }) => ({ key, length: BLOCKS_BYTES / entries.length })),
  );
}

function searchIndex(bytes: Buffer): void {
  const index = new BlockIndex().pointAt(bytes);
  for (const { key } of MANY) {
    const { offset, length } = index.extent(index.find(key));
    ok(index.find(key) < index.count && offset + length <= BLOCKS_BYTES);
  }
}

function searchFilter(bytes: Buffer): void {
  for (const { key } of MANY) equal(typeof mayContain(bytes, 0, hashOfTableKey(key)), 'boolean');
}

function filterOf(entries: readonly TableEntry[]): Buffer {
  const writer = new FilterWriter(entries.length);
  for (const { key } of entries) writer.add(hashOfTableKey(key));
  return Buffer.concat([...writer.finish()]);
}

function lz4Of(bytes: Buffer): Buffer {
  const to = Buffer.alloc(compressedBytesMax(bytes.length));
  return to.subarray(0, compress(bytes, to));
}

const PROPERTIES = {
  ...{ entries: 60, removals: 3, sequenceMin: 1, sequenceMax: 300, rawBytes: 4_000 },
  ...{ firstKey: Buffer.from('\0\0\x07a'), lastKey: Buffer.from('\0\0\x08z') },
  values: [5, 700].map((file) => ({ file, values: 3, bytes: 2 ** 30 })),
  // Two sample points; the second has an expiry.
  sample: Buffer.from('02' + '04000007618002' + '00' + '040000087a8002' + '7f' + 'a08d06', 'hex'),
  ...{ marks: 5, firstExpiryMs: 100_000, filters: 1, copiesBytes: 40, prefixIndexBytes: 30 },
};
const POINTER = { file: 700, offset: 2 ** 30, pieceBytes: 9_005, valueBytes: 20_000 };
const IDENTITY = { ...OWNER, incarnation: 28_000_000, closedAt: 2 ** 41 };
const BLOCKS = [blockOf(FEW), blockOf(MANY)];
const TEXT = Buffer.from('the same words, and the same words again '.repeat(20));

const PARSERS: readonly Parser[] = [
  {
    name: 'identity',
    samples: [
      encodeIdentity(IDENTITY),
      encodeIdentity({ ...IDENTITY, closedAt: undefined }),
      encodeIdentity({ ...IDENTITY, topology: Buffer.from('{}') }),
    ],
    codes: FORMATS,
    read(bytes) {
      const identity = decodeIdentity(withFixedChecksum(bytes));
      deepEqual(decodeIdentity(encodeIdentity(identity)), identity);
    },
  },
  {
    name: 'cluster',
    samples: [
      encodeClusterRecord({ uuid: uuidFromBytes(Buffer.alloc(16, 0x7a)) }),
      encodeClusterRecord({ uuid: undefined, rejoin: { folder: 'set-aside-1', topology: TEXT } }),
    ],
    codes: FORMATS,
    read(bytes) {
      const record = decodeClusterRecord(withFixedChecksum(bytes));
      deepEqual(decodeClusterRecord(encodeClusterRecord(record)), record);
    },
  },
  {
    name: 'address',
    samples: [
      encodeAddressRecord({
        peerAddress: asAddress('a:9001'),
        configured: [asAddress('b:9001')],
        uuid: uuidFromBytes(Buffer.alloc(16, 0x7a)),
        refusal: 'its original runs',
      }),
    ],
    codes: FORMATS,
    read(bytes) {
      const record = decodeAddressRecord(withFixedChecksum(bytes));
      deepEqual(decodeAddressRecord(encodeAddressRecord(record)), record);
    },
  },
  {
    name: 'manifest',
    samples: [manifestOf(0), manifestOf(1), manifestOf(7)],
    codes: FORMATS,
    read(bytes) {
      const manifest = decodeManifest(withFixedChecksum(bytes));
      deepEqual(decodeManifest(encodeManifest(manifest)), manifest);
    },
  },
  {
    name: 'log batch',
    samples: [batchOf(0), batchOf(1), batchOf(5)],
    codes: ['BAD_BYTES'],
    read(bytes) {
      let changes = 0;
      const apply = ({ key, value }: ChangeView) => {
        changes += 1;
        ok(key.slot < SLOT_COUNT);
        for (const span of [key, value]) ok(span.from + span.length <= span.bytes.length);
      };
      const drop = ({ fromSlot, toSlot }: SlotRange) => {
        changes += 1;
        ok(fromSlot <= toSlot && toSlot < SLOT_COUNT);
      };
      replayBatch(bytes, 0, { apply, drop, noteTime: (time) => ok(time >= 0) });
      ok(changes * 5 <= bytes.length);
    },
  },
  {
    name: 'block: all entries',
    samples: BLOCKS,
    codes: ['BAD_BYTES'],
    read: (bytes) => ok(entriesOf(bytes).length * 4 <= bytes.length),
  },
  {
    name: 'block: one entry',
    samples: BLOCKS,
    codes: ['BAD_BYTES'],
    read: (bytes) => [...FEW, ...MANY].map(({ key }) => findInBlock(bytes, key)),
  },
  {
    name: 'index',
    samples: [indexOf(FEW), indexOf(MANY)],
    codes: ['BAD_BYTES'],
    read(bytes) {
      checkIndex(bytes, BLOCKS_BYTES);
      searchIndex(bytes);
    },
  },
  {
    name: 'filter',
    samples: [filterOf(FEW), filterOf(MANY)],
    codes: ['BAD_BYTES'],
    read(bytes) {
      checkPartition(bytes);
      searchFilter(bytes);
    },
  },
  {
    name: 'index of an earlier format',
    samples: [earlierIndexOf(FEW), earlierIndexOf(MANY)],
    codes: ['BAD_BYTES'],
    read(bytes) {
      const stored: Buffer[] = [];
      convertIndex(bytes, BLOCKS_BYTES, (piece) => ({ offset: stored.push(piece), length: 1 }));
      for (const piece of stored) searchIndex(piece);
    },
  },
  {
    name: 'filter of an earlier format',
    samples: [encodeEarlierFilter(FEW), encodeEarlierFilter(MANY)],
    codes: ['BAD_BYTES'],
    read: (bytes) => splitFilter(bytes).map(searchFilter),
  },
  {
    name: 'properties of an earlier format',
    samples: [encodeEarlierProperties(FEW, 3), encodeEarlierProperties(MANY, 5)],
    codes: ['BAD_BYTES'],
    read: (bytes) => equal(decodeProperties(bytes, 5).marks, undefined),
  },
  {
    name: 'properties',
    samples: [encodeProperties(PROPERTIES)],
    codes: ['BAD_BYTES'],
    read(bytes) {
      const properties = decodeProperties(bytes);
      deepEqual(decodeProperties(encodeProperties(properties)), properties);
    },
  },
  {
    name: 'directory of a prefix index',
    // The first section has two blocks, and the second has none.
    samples: [
      Buffer.from(
        '00 0007 0109 09 002001 61 2010 02 6262 01 0000 0000 00'.replaceAll(' ', ''),
        'hex',
      ),
    ],
    codes: ['BAD_BYTES'],
    read(bytes) {
      for (const { offset, length } of listIndexBlocks(bytes, 100)) ok(offset + length <= 100);
    },
  },
  {
    name: 'block of a prefix index',
    // The entries are `user:1` in slot 9 and `user:2` in slot 300.
    samples: [Buffer.from('ff0006757365723a310002' + '11320125', 'hex')],
    codes: ['BAD_BYTES'],
    read(bytes) {
      const section = { fromSlot: 7 as Slot, toSlot: 300 as Slot };
      for (const slot of findSlots(bytes, section, Buffer.from('user:')))
        ok(slot >= 7 && slot <= 300);
    },
  },
  {
    name: 'pointer to a large value',
    samples: [encodePointer(POINTER)],
    codes: ['BAD_BYTES'],
    read(bytes) {
      const pointer = decodePointer(bytes);
      deepEqual(decodePointer(encodePointer(pointer)), pointer);
    },
  },
  {
    name: 'footer of a value file',
    samples: [encodeValueFooter({ recordsBytes: 66, records: 2 }, 2)],
    codes: FORMATS,
    read(bytes) {
      const footer = Buffer.concat([bytes, Buffer.alloc(28)]).subarray(0, 28);
      footer.writeUInt32BE(crc32(footer.subarray(0, 20)), 20);
      deepEqual(decodeValueFooter(footer, 2, 66 + 28).recordsBytes, 66);
    },
  },
  {
    name: 'LZ4 block',
    samples: [lz4Of(TEXT), lz4Of(BLOCKS[1] as Buffer)],
    codes: ['BAD_BYTES'],
    // In a table the length is stored before the block, and may have any value.
    read: (bytes) => {
      const length = bytes.length < 4 ? TEXT.length : bytes.readUInt32BE(0);
      for (const each of [TEXT.length, length])
        readOrExpectedError(() => decompress(bytes, each), ['BAD_BYTES']);
    },
  },
];

for (const { name, samples, codes, read } of PARSERS) {
  test(`${name}: valid input is parsed`, () => {
    for (const sample of samples) read(sample);
  });

  test(`${name}: mutated input is parsed or rejected`, async () => {
    await fc.assert(
      fc.property(mutants(samples), (bytes) => {
        readOrExpectedError(() => read(bytes), codes);
      }),
      casesOf(3_000),
    );
  });
}
