import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { at, EVERYTHING, OWNER, put, removal } from '../../../test/support/storage/test-engine.ts';
import {
  entry,
  examplePointerEntry,
  TestTables,
  removal as tableRemoval,
} from '../../../test/support/storage/test-table.ts';
import { TestValues } from '../../../test/support/storage/test-values.ts';
import { ByteWriter } from '../../base/bytes.ts';
import { ChangeView } from './change-view.ts';
import { SharedValue } from './engine-key.ts';
import { decodeIdentity, encodeIdentity } from './files/identity-file.ts';
import { encodeSegmentHeader, LogBatch, SEGMENT_HEADER_BYTES } from './log/log-format.ts';
import { encodeScrubProgress } from './scrub/scrub-job.ts';
import { Summary } from './slot-summary.ts';
import { tableKeyOf } from './table-entry.ts';
import { encodeManifest } from './tables/manifest.ts';

/** Removes the labels and the white space of an example. */
function toHex(example: string): string {
  return example.replaceAll(/^ +[a-z]{5,} /gm, '').replaceAll(/\s/g, '');
}

test('the identity file has the bytes of its example', () => {
  const counters = { incarnation: 28_000_000, closedAt: 902 };
  const identity = encodeIdentity({ ...OWNER, ...counters });
  // The directory of node a0a0… in cluster c1c1… was closed cleanly after write 902.
  const expected = `
    4b564944 00000006 c1c1c1c1c1c1c1c1c1c1c1c1c1c1c1c1 a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0
    01ab3f00 01 8607 2cdc3c61`;
  equal(identity.toString('hex'), toHex(expected));
});

test('an identity of 0.3.0 is rewritten in a format that 0.3.0 refuses', () => {
  const fields = `${OWNER.clusterId} ${OWNER.nodeId} 01ab3f00 01 8607`;
  const rewrite = (example: string) => {
    return encodeIdentity(decodeIdentity(Buffer.from(toHex(example), 'hex'))).toString('hex');
  };
  equal(
    rewrite(`4b564944 00000003 ${fields} ae54e58b`),
    toHex(`4b564944 00000006 ${fields} 2cdc3c61`),
  );
  // This directory has the topology `{}`.
  equal(
    rewrite(`4b564944 00000004 ${fields} 027b7d 79cbf031`),
    toHex(`4b564944 00000005 ${fields} 027b7d 10b2fb54`),
  );
});

test('the commit log has the bytes of its example', () => {
  const batch = new LogBatch(5, new ByteWriter(), false);
  batch.add([{ ...put('e', 'value of e', 7, 1), digest: { high: 0x0102, low: -1 } }], 2 ** 40);
  batch.add([removal('e', 7, -1)], 0);
  batch.addDrop(EVERYTHING);
  const written = [encodeSegmentHeader(3), batch.sealedFor(3, SEGMENT_HEADER_BYTES)];
  // Segment 3 has a batch with sequence 5, time 2^40 and three writes. The first puts the new key
  // `e` = `value of e` in slot 7 of keyspace 0, with the digest 00000102ffffffff. The second
  // removes the key, and the third drops all slots of the keyspace.
  const expected = `
    header  4b564c47 00000003 00000003 4af3607c
    batch   f54b5642 2551e54b 00000035
            05  00000003  0000010000000000  01  14 00 0007 00000102ffffffff 01 65 0a
            76616c7565206f662065
            01  09 00 0007 01 65
            01  02 00 0000 3fff`;
  equal(Buffer.concat(written).toString('hex'), toHex(expected));
});

test('a reference has the bytes of its example', () => {
  const batch = new LogBatch(5, new ByteWriter(), false);
  const start = batch.bytes.length;
  const shared = new SharedValue();
  batch.add([{ ...put('s', '<evalue>'), shared }], 0);
  batch.add([{ ...put('e', 'value'), excerpt: { source: shared, offset: 1 } }], 0);
  // The first write puts the shared value `s` = `<evalue>`. The second puts `e` = `value`, by the
  // distance 0, the offset 1 and the lengths 1 and 5.
  const expected = `
    01  20 00 0007 01 73 08 3c6576616c75653e
    01  03 00 0007 00 01 01 05`;
  equal(batch.bytes.view(start).toString('hex'), toHex(expected));
});

test('the manifest has the bytes of its example', () => {
  const info = {
    ...{ number: 1, level: 0, bytes: 195, entries: 3, removals: 1 },
    ...{ firstKey: tableKeyOf(at('a')), lastKey: tableKeyOf(at('c')) },
    ...{ sequenceMin: 1, sequenceMax: 3, droppedUpTo: 0, marks: 5, firstExpiryMs: 300 },
    ...{ values: [{ file: 2, values: 1, bytes: 16_393 }] },
  };
  const tables = [{ info, isSuspect: false }];
  const summary = new Summary();
  summary.noteTime(2 ** 40);
  const digest = { high: 0x0102, low: -1 };
  for (const key of ['a', 'b']) summary.apply(new ChangeView().of(put(key, '', 7, 1)));
  summary.apply(new ChangeView().of({ ...put('d', '', 9, 1), digest }));
  const drops = [{ ...EVERYTHING, sequence: 4 }];
  const reach = { flushedSequence: 5, firstSegment: 2, summary: summary.sealed() };
  const valueFileSizes = new Map([[2, 16_421]]);
  const values = { valueFileSizes, droppedValueBytes: new Map([[2, 20]]) };
  const manifest = encodeManifest({ ...reach, nextTable: 2, tables, ...values, drops });
  // One table at level 0 has 195 bytes and 3 entries, `a` to `c` of slot 7, from writes 1 to 3. One
  // entry is a removal, and one points into value file 2. Sequence 4 dropped all slots of keyspace
  // 0. Since then, slot 7 has two live keys, and slot 9 has one key and a digest. The newest time
  // is 2^40, and the log continues in segment 2 with write 6. The table has the marks 5 and the
  // first expiry 300, and the value file has 16,421 bytes, of which 20 were dropped.
  const expected = `
    4b564d46 00000007  05 02 02 01
                       01 00 02 c301 03 01  04 00000761  04 00000763  01 03  01 02 01 898001  00
                       05 ac02
                       01  02 a58001 14
                       01  00 0000 3fff 04
                       808080808020  01  00 02  07 02  01 01  01  00 01  09 00000102ffffffff
                       4c1dfc6c`;
  equal(manifest.toString('hex'), toHex(expected));
});

test('the scrub progress file has the bytes of its example', () => {
  const pass = { beganMs: 2 ** 40 + 5, next: 41, end: 300 };
  const progress = encodeScrubProgress({ pass, checkedAsOfMs: 2 ** 40 });
  // The last complete pass started at 2^40. The current pass started 5 ms later, has reached file
  // 41, and stops before file 300.
  const expected = `
    4b565343 00000001 858080808020 29 ac02 808080808020 01c66ed0`;
  equal(progress.toString('hex'), toHex(expected));
});

test('a table of format 6 has the bytes of its example', async () => {
  const tests = new TestTables();
  const entries = [
    entry('\0*\x07user:1', 'ada', 9),
    entry('\0*\x07user:17', 'alan', 300),
    tableRemoval('\0*\x07user:2', 8),
    examplePointerEntry(),
  ];
  await tests.run(() => tests.writeFormat6(1, entries));
  // Table 1 has `user:1` = `ada` (sequence 9), `user:17` = `alan` (300), a removal of `user:2` (8)
  // and `user:3` = the first value of value file 2 (7), all in slot 0x2a07.
  const expected = `
    block       00 0001 00000018 0000 0000  00 09 04 002a07757365723a31  09 01 06 37  08 01 01 32
                08 01 06 33
                24 616461  b009 616c616e  21  1e 02 04 12 0d 00  0bd1b5f9
    index       00 00000001  0000000000 00000038 ff 00000000012c 00000001  00  c4317351
    filter      00 514e28b7 01 0000000a 000000f100008600002b000000d40000 da6bd490
    directory   00 00000001  0000000038 0000001e ff 00000000012c 00000001  00  092815ba
    properties  00 04 01 07 ac02 09 002a07757365723a31 09 002a07757365723a33 31  01 02 01 16  01
                00  ff 00 01 00  a05ff7b1
    footer      0000000000000056 0000001e 0000001e 00000029 00000001 00000006 2b8d5ece 4b565442`;
  equal(tests.bytesOf(1).toString('hex'), toHex(expected));
});

test('a table with a prefix index has the bytes of its example', async () => {
  const tests = new TestTables();
  const keys = ['\0\0\x04user:23', '\0\0\x06{q}a', '\0\0\x06{q}b', '\0\0\x09user:17'];
  await tests.run(() =>
    tests.write(
      1,
      keys.map((key) => entry(key, 'v')),
    ),
  );
  // The prefix index has one section, for slots 4 to 9. Its block has `user:1` in slot 9, `user:2`
  // in slot 4, and `{` in slot 6.
  const expected = `
    block       00 0001 00000024 0000 0000  00 0a 02 000004757365723a3233  02 05 02 067b717d61
                06 01 02 62  02 08 02 09757365723a3137  0476 0476 0476 0476  6698bc27
    index       00 00000001  0000000000 0000003b ff 000000000001 00000001  00  d72a2f00
    prefixes    00 ff 00 06 757365723a31 05  11 32 00  61 7b 02  8a1cbadf
    sections    00 00 0004 0009 09  59 15 06 757365723a31  13c6a9df
    filter      00 514e28b7 01 0000000a 0000000000003e004900004e002f0000 26d86a9c
    directory   00 00000001  000000003b 0000001e ff 000000000001 00000001  00  4457680c
    properties  00 04 00 01 01 0a 000004757365723a3233 0a 000009757365723a3137 26  00  01 00
                ff 00 01 00 14  67d12861
    footer      0000000000000082 0000001e 0000001e 00000028 00000001 00000007 d4bebc1e 4b565442`;
  equal(tests.bytesOf(1).toString('hex'), toHex(expected));
});

test('a value file has the bytes of its example', async () => {
  const tests = new TestValues();
  const values = ['a large value', 'another'].map((text) => Buffer.from(text));
  const [pointer] = await tests.run(() => tests.writeValues(2, values));
  deepEqual(pointer, { file: 2, offset: 4, pieceBytes: 18, valueBytes: 13 });
  // Value file 2 has two records.
  const expected = `
    record    00000012  00 61206c617267652076616c7565 66b53086
    record    0000000c  00 616e6f74686572 e24228e3
    footer    0000000000000026 00000002 00000002 00000001 3f7f44d5 4b565646`;
  equal(tests.valueBytesOf(2).toString('hex'), toHex(expected));
});
