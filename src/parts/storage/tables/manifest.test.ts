import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { at, TestServer } from '../../../../test/support/storage/test-engine.ts';
import type { DiskFile } from '../../../base/host/host.ts';
import { hasEarlierFormat, NEVER, tableKeyOf } from '../table-entry.ts';
import { decodeManifest, EMPTY_MANIFEST, readManifest, writeManifest } from './manifest.ts';

test('a manifest of 15,000 tables is written in small parts, and read back', async (t) => {
  const tables = Array.from({ length: 15_000 }, (_, slot) => {
    const info = {
      ...{ number: slot + 1, level: 20, bytes: 2 ** 26, entries: 60_000, removals: 0, values: [] },
      ...{ firstKey: tableKeyOf(at('first', slot)), lastKey: tableKeyOf(at('last', slot)) },
      ...{ sequenceMin: 1, sequenceMax: 2 ** 30, droppedUpTo: 0, marks: 1, firstExpiryMs: NEVER },
    };
    return { info, isSuspect: false };
  });
  const valueFileSizes = new Map([[15_001, 2 ** 26]]);
  const server = new TestServer();
  const { disk } = server.machine.boot();
  const file = await server.settle(disk.create('other'));
  const appends = t.mock.method(Object.getPrototypeOf(file) as DiskFile, 'append').mock;
  const manifest = { ...EMPTY_MANIFEST, nextTable: 15_002, tables, valueFileSizes };
  await server.settle(writeManifest(disk, manifest));
  const lengths = appends.calls.map(({ arguments: [bytes] }) => bytes.length);
  ok(lengths.length >= 8 && Math.max(...lengths) < 65 * 1024, lengths.join());
  const read = await server.settle(readManifest(disk));
  deepEqual([read?.tables, read?.valueFileSizes], [tables, valueFileSizes]);
});

test('a manifest of format 4 lists tables of earlier formats, and no value files', () => {
  const hex =
    '4b564d460000000405020201010000c30103010400000761040000076301030102018980010001000000' +
    '3fff04808080808020010002070201010100010900000102ffffffffa54ea08d';
  const { drops, tables, valueFileSizes } = decodeManifest(Buffer.from(hex, 'hex'));
  deepEqual(
    tables.map(({ info }) => hasEarlierFormat(info)),
    [true],
  );
  equal(valueFileSizes?.size, 0);
  equal(drops.length, 1);
});

test('a manifest of format 6 has the dropped bytes of value files', () => {
  const hex =
    '4b564d460000000605020201010002c30103010400000761040000076301030102018980010005ac020102a5' +
    '800114010000003fff04808080808020010002070201010100010900000102ffffffffe216aff8';
  deepEqual(decodeManifest(Buffer.from(hex, 'hex')).droppedValueBytes, new Map([[2, 20]]));
});

test('a manifest of format 5 has the sizes of value files', () => {
  const hex =
    '4b564d460000000505020201010002c30103010400000761040000076301030102018980010005ac020102a5' +
    '8001010000003fff04808080808020010002070201010100010900000102ffffffff2159e14c';
  const { droppedValueBytes, valueFileSizes } = decodeManifest(Buffer.from(hex, 'hex'));
  deepEqual([valueFileSizes, droppedValueBytes], [new Map([[2, 16_421]]), new Map()]);
});

test('in a manifest of format 5, the bytes that no table refers to count as dropped', () => {
  // The value file is 128 bytes larger than its footer and its only live value.
  const hex =
    '4b564d460000000505020201010002c30103010400000761040000076301030102018980010005ac020102a5' +
    '8101010000003fff04808080808020010002070201010100010900000102ffffffff05dbb07a';
  deepEqual(decodeManifest(Buffer.from(hex, 'hex')).droppedValueBytes, new Map([[2, 128]]));
});
