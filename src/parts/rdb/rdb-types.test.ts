// Exchanges collections with real servers through DUMP and RESTORE, in every encoding.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants } from '../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../test/support/inputs/test-repeats.ts';
import { requires } from '../../../test/support/tools.ts';
import {
  describeOnServer,
  describeParts,
} from '../../../test/support/transfer/test-collection-lines.ts';
import {
  fillWithEveryType,
  SOURCE_TOOLS,
  TestSource,
} from '../../../test/support/transfer/test-source-server.ts';
import { type CollectionPart, expiryOf } from '../datatypes/collection-part.ts';
import { finish } from '../datatypes/steps.ts';
import {
  collectionTypeOfDump,
  dumpOfCollection,
  parseDumpedCollection,
  withFooter,
} from './dump.ts';
import { decodeListpack, encodeListpack } from './packed-lists.ts';

const BYTES_MAX = 1024 * 1024;

function parse(dump: Buffer) {
  const parts: CollectionPart[] = [];
  const fault = finish(parseDumpedCollection(dump, BYTES_MAX, (part) => parts.push(part)));
  return { type: collectionTypeOfDump(dump), parts, fault };
}

for (const tool of SOURCE_TOOLS) {
  test(
    `collections travel from and to ${tool}, and corrupt ones are rejected`,
    requires(tool),
    async (t) => {
      const source = await TestSource.start(tool, '--sanitize-dump-payload', 'yes');
      t.after(() => source.stop());
      await fillWithEveryType(source, tool);
      const contents: Buffer[] = [];
      for (const key of (await source.run('KEYS', '*')) as Buffer[]) {
        const dump = (await source.run('DUMP', key)) as Buffer;
        const { type, parts, fault } = parse(dump);
        if (type === undefined) continue;
        const expected = await describeOnServer(source.connection, key, type);
        assert.equal(fault, undefined, String(key));
        assert.equal(describeParts(type, parts), expected);
        // Valkey has its own encoding of expiring fields, and does not read that of Redis.
        if (tool === 'valkey9' && parts.some(expiryOf)) continue;
        await source.run('RESTORE', key, 0, finish(dumpOfCollection(type, parts)), 'REPLACE');
        assert.equal(await describeOnServer(source.connection, key, type), expected);
        if (dump.length < 5_000) contents.push(dump.subarray(0, -10));
      }
      assert.ok(contents.length >= 6);
      await fc.assert(
        fc.property(mutants(contents), (bytes) => void parse(withFooter(bytes))),
        casesOf(300),
      );
    },
  );
}

const hex = (text: string) => Buffer.from(text.replaceAll(' ', ''), 'hex');

/** Builds a ziplist from encoded items, which must have fewer than 254 bytes. */
function ziplist(...items: string[]): Buffer {
  const encoded = items.map(hex);
  const entries = encoded.map((item, at) =>
    Buffer.concat([Buffer.of(at === 0 ? 0 : encoded[at - 1]!.length + 1), item]),
  );
  const bytes = Buffer.concat([Buffer.alloc(10), ...entries, Buffer.of(0xff)]);
  bytes.writeUInt32LE(bytes.length);
  bytes.writeUInt32LE(bytes.length - 1 - entries.at(-1)!.length, 4);
  bytes.writeUInt16LE(items.length, 8);
  return Buffer.concat([Buffer.of(bytes.length), bytes]);
}

test(
  'the encodings of servers before Redis 7 are read as Redis 7 reads them',
  requires('redis7'),
  async (t) => {
    const source = await TestSource.start('redis7');
    t.after(() => source.stop());
    const integers = [
      'f1',
      'fd',
      'fe 85',
      'c0 0080',
      'f0 010080',
      'd0 ffffff7f',
      'e0 0000000000000080',
    ];
    const listpack = encodeListpack([1n, 0n, 1n, Buffer.from('f'), 0n, 2n, 0n, 0n, 7n, 4n]);
    const [id, time] = [hex('0000000000000005 0000000000000001'), hex('e803000000000000')];
    const encodings = [
      [hex('03 03 0161 03312e35 0162 fe 0163 ff')],
      [hex('09 0e 02 0161 0102 62 0000 0163 0100 64 ff')],
      [hex('0a'), ziplist('02 6162', '4001 63', '80 00000001 64', ...integers)],
      [hex('0c'), ziplist('01 61', '04 2d696e66', '01 62', 'f3', '01 63', '03 322e35')],
      [hex('0d'), ziplist('01 61', 'fe 85', 'f2', '00')],
      [hex('0e 02'), ziplist('01 61'), ziplist('01 62', 'f5')],
      [
        hex('0f 01 10'),
        id,
        Buffer.of(listpack.length),
        listpack,
        hex('01 0501 01 0167 0501 01'),
        id,
        time,
        hex('03 01 0163'),
        time,
        hex('01'),
        id,
      ],
    ];
    for (const pieces of encodings) {
      const dump = withFooter(Buffer.concat(pieces));
      await source.run('RESTORE', 'k', 0, dump, 'REPLACE');
      const { type = '', parts, fault } = parse(dump);
      assert.equal(fault, undefined);
      assert.equal(
        describeParts(type, parts),
        await describeOnServer(source.connection, Buffer.from('k'), type),
      );
    }
    const contents = encodings.map((pieces) => Buffer.concat(pieces));
    await fc.assert(
      fc.property(mutants(contents), (bytes) => void parse(withFooter(bytes))),
      casesOf(500),
    );
  },
);

test('a back-length of 16,383 is read with and without its padding', () => {
  const items = [Buffer.alloc(16_378, 'v'), Buffer.from('y')];
  const padded = encodeListpack(items);
  const at = padded.indexOf(hex('00 ff ff'));
  const short = Buffer.concat([padded.subarray(0, at), hex('7f ff'), padded.subarray(at + 3)]);
  short.writeUInt32LE(short.length);
  for (const listpack of [padded, short]) assert.deepEqual([...decodeListpack(listpack)], items);
});

test('a listpack reads back what was written', async () => {
  const length = fc.constantFrom(0, 63, 64, 125, 126, 4_095, 4_096, 16_377, 16_378, 16_379);
  const integer = fc
    .tuple(fc.bigInt(-3n, 3n), fc.nat(63))
    .map(([offset, bits]) => offset + 2n ** BigInt(bits));
  const item = fc.oneof(
    length.map((bytes) => Buffer.alloc(bytes, 0xff)),
    integer,
    integer.map((each) => -each),
  );
  const property = fc.property(fc.array(item), (written) => {
    const items = written.map((each) =>
      typeof each === 'bigint' ? BigInt.asIntN(64, each) : each,
    );
    assert.deepEqual([...decodeListpack(encodeListpack(items))], items);
  });
  await fc.assert(property, casesOf(100));
});
