import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants, readOrExpectedError } from '../../../../test/support/inputs/test-fuzz.ts';
import { ByteSpan, ByteWriter } from '../../../base/bytes.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { KeySpan } from '../../../parts/storage/engine.ts';
import { FastPathValue } from '../request.ts';
import { BatchItems, ItemReader } from './batch-items.ts';
import {
  addGetItem,
  addPutItem,
  decodeOutcomes,
  readOperation,
  readPutItem,
} from './forwarded-items.ts';
import { EntryReader, writeEntry } from './read-items.ts';

const FUZZ = { numRuns: 1_000, seed: 1 };
const receipt = { nodes: [], fallbacks: [], durability: 'fsync', epoch: 3 } as const;
/**
 * Four encoded results: not executed, missing, found ("v", expiring at 9), and written. All
 * contexts are empty.
 */
const RESULTS = Buffer.from('00' + '010000' + '020000090102050176' + '0300000102', 'hex');

function decode(results: Buffer, corrected: number[] = []) {
  const corrections = corrected.map(() => undefined);
  const reply = { receipts: [receipt], results, corrected, corrections };
  return decodeOutcomes({ kind: 'coordinated-many', ...reply });
}

function readRequests(items: Buffer): string[] {
  const reader = new ItemReader(0 as KeyspaceNumber, items);
  const requests: string[] = [];
  while (reader.next()) {
    const operation = readOperation(reader.value);
    const put = operation === 'put' ? readPutItem(reader.value, new FastPathValue()) : undefined;
    requests.push([operation, reader.key.view(), put?.view(), put?.expiresAt].join());
  }
  return requests;
}

function readEntries(entries: Buffer): string[] {
  const reader = new EntryReader(entries);
  const found: string[] = [];
  while (reader.next()) {
    ok(reader.versionLength <= reader.content.length);
    found.push([reader.index, reader.versionLength, reader.content.view()].join());
  }
  return found;
}

test('forwarded requests round-trip, and malformed bytes are rejected', async () => {
  const [items, key, value] = [new BatchItems(), new KeySpan(), new FastPathValue()];
  key.pointAt(Buffer.from('k'));
  addGetItem(items, key);
  addPutItem(items, key, value);
  value.pointAt(Buffer.from('v'));
  value.expiresAt = 2 ** 45;
  addPutItem(items, key, value);
  deepEqual(readRequests(items.view()), ['get,k,,', 'put,k,,0', `put,k,v,${2 ** 45}`]);
  const read = (bytes: Buffer) =>
    void readOrExpectedError(() => readRequests(bytes), ['BAD_BYTES']);
  await fc.assert(fc.property(mutants([items.view()]), read), FUZZ);
});

test('results decode to outcomes unless corrected, and malformed bytes are rejected', async () => {
  const kinds = (corrected: number[]) => decode(RESULTS, corrected).map((each) => each?.kind);
  deepEqual(kinds([]), [undefined, 'missing', 'found', 'ok']);
  deepEqual(kinds([2]), [undefined, 'missing', undefined, 'ok']);
  equal(
    readOrExpectedError(() => kinds([4]), ['BAD_BYTES']),
    undefined,
  );
  const read = (bytes: Buffer) => void readOrExpectedError(() => decode(bytes), ['BAD_BYTES']);
  await fc.assert(fc.property(mutants([RESULTS]), read), FUZZ);
});

test('remote-read entries round-trip, and malformed bytes are rejected', async () => {
  const [w, content] = [new ByteWriter(), new ByteSpan()];
  writeEntry(w, 300, 0, content);
  content.pointAt(Buffer.from('object'));
  writeEntry(w, 0, 3, content);
  deepEqual(readEntries(w.view()), ['300,0,', '0,3,object']);
  const read = (bytes: Buffer) => void readOrExpectedError(() => readEntries(bytes), ['BAD_BYTES']);
  await fc.assert(fc.property(mutants([w.copy()]), read), FUZZ);
});
