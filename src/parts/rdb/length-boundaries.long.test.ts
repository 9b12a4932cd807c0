// Real servers make values whose lengths, counts and integers lie on both sides of every boundary
// at which an RDB encoding changes its form. The values are read from files and DUMP payloads, and
// are written back with RESTORE.

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { requires } from '../../../test/support/tools.ts';
import {
  describeOnServer,
  describeParts,
} from '../../../test/support/transfer/test-collection-lines.ts';
import { piecesOf, readRedisPieces } from '../../../test/support/transfer/test-found.ts';
import { SOURCE_TOOLS, TestSource } from '../../../test/support/transfer/test-source-server.ts';
import { isInteger64 } from '../../base/integer64.ts';
import { ReplyError } from '../../tools/client/reply-parser.ts';
import type { CollectionPart } from '../datatypes/collection-part.ts';
import { finish } from '../datatypes/steps.ts';
import {
  collectionTypeOfDump,
  dumpOf,
  dumpOfCollection,
  parseDumpedCollection,
  parseDumpedValue,
  withFooter,
} from './dump.ts';
import { decodeIntset, decodeListpack, decodeZiplist, encodeListpack } from './packed-lists.ts';
import { encodeString } from './rdb-string.ts';

const BYTES_MAX = 16 * 1024 * 1024;
const around = (...centers: number[]) => centers.flatMap((each) => [each - 1, each, each + 1]);
const range = (count: number) => Array.from({ length: count }, (_, index) => index);

/** With its five bytes of encoding, such a string has a back-length that has two forms. */
const TWO_FORMS = [2 ** 14 - 6, 2 ** 21 - 6] as const;
const LENGTHS = around(1, 20, 63, 125, 251, 4_095, TWO_FORMS[0], 2 ** 14 - 1);
const INTEGERS = [0, 7, 12, 15, 23, 31, 32, 63]
  .flatMap((bits) => [-1n, 0n, 1n].map((offset) => 2n ** BigInt(bits) + offset))
  .flatMap((each) => [each, -each]);
/** These limits make a server pack every collection, and check every byte of a payload. */
const FLAGS = [
  ...['hash', 'zset'].flatMap((type) => [`--${type}-max-listpack-value`, '4000000']),
  ...['--stream-node-max-entries', '0', '--stream-node-max-bytes', '0'],
  ...['--list-max-listpack-size', '-5', '--sanitize-dump-payload', 'yes'],
];

/** Returns text that has no repetition for LZF to find. */
function noise(length: number): string {
  return createHash('shake128', { outputLength: length }).digest('base64').slice(0, length);
}

/** Returns commands that each create one key. A short item follows each item under test. */
function boundaryCommands(): (string | number)[][] {
  const inEveryType = (name: string | number, items: readonly string[]) => [
    ['RPUSH', `list:${name}`, ...items],
    ['SADD', `set:${name}`, ...items],
    ['HSET', `hash:${name}`, ...items.flatMap((item, at) => [`f${at}`, item])],
    ['ZADD', `zset:${name}`, ...items.flatMap((item, at) => [at, item])],
    ['XADD', `stream:${name}`, '1-1', ...items.flatMap((item, at) => [`f${at}`, item])],
  ];
  const integers = INTEGERS.filter(isInteger64);
  // An LZF literal has up to 32 bytes. A reference has up to 8 or 264, from up to 8,192 bytes back.
  const compressible = [
    ...around(9, 265, 529).map((length) => `${'a'.repeat(40)}${noise(length).repeat(2)}`),
    ...around(32, 256, 8_192).map((distance) => noise(distance).repeat(3)),
  ];
  return [
    ...LENGTHS.flatMap((length) => inEveryType(length, ['v'.repeat(length), 'y'])),
    ...around(TWO_FORMS[1]).map((n) => ['XADD', `stream:${n}`, '1-1', 'v'.repeat(n), 'y']),
    ...inEveryType('integers', INTEGERS.map(String)),
    ...integers.map((each) => ['SADD', `intset:${each}`, String(each), 5]),
    ...integers.map((each) => ['ZADD', `score:${each}`, String(each), 'a', 0.1, 'b']),
    ...INTEGERS.filter((each) => each > 0n).map((id) => ['XADD', `id:${id}`, `${id}-${id}`, 1, 2]),
    ...around(64).map((count) => ['SADD', `count:${count}`, 'x'.repeat(70), ...range(count - 1)]),
    ...[16_383, 16_384].map((count) => ['SADD', `count:${count}`, ...range(count)]),
    ...[...LENGTHS.map(noise), ...compressible, ...INTEGERS.map(String)].map((text, at) => {
      return ['SET', `string:${at}`, text];
    }),
  ];
}

function parse(dump: Buffer) {
  const parts: CollectionPart[] = [];
  const fault = finish(parseDumpedCollection(dump, BYTES_MAX, (part) => parts.push(part)));
  assert.equal(fault, undefined);
  return { type: collectionTypeOfDump(dump)!, parts };
}

/** Builds a ziplist of strings, which none of the servers writes but all of them read. */
function ziplistOf(lengths: readonly number[]): Buffer {
  const entries: Buffer[] = [];
  for (const length of lengths) {
    const previous = entries.at(-1)?.length ?? 0;
    const link = previous < 254 ? [previous] : [254, previous & 0xff, previous >> 8, 0, 0];
    const [high, low] = [length >> 8, length & 0xff];
    const size = length < 64 ? [low] : length < 16_384 ? [64 | high, low] : [128, 0, 0, high, low];
    entries.push(Buffer.concat([Buffer.from([...link, ...size]), Buffer.alloc(length, 'v')]));
  }
  const bytes = Buffer.concat([Buffer.alloc(10), ...entries, Buffer.of(0xff)]);
  bytes.writeUInt32LE(bytes.length);
  bytes.writeUInt32LE(bytes.length - 1 - entries.at(-1)!.length, 4);
  bytes.writeUInt16LE(entries.length, 8);
  return bytes;
}

for (const tool of SOURCE_TOOLS) {
  test(`values at the boundaries travel from and to ${tool}`, requires(tool), async (t) => {
    const source = await TestSource.start(tool, ...FLAGS);
    t.after(() => source.stop());
    if (tool !== 'redis7') await source.run('CONFIG', 'SET', 'set-max-listpack-value', 100_000);
    const commands = boundaryCommands();
    await Promise.all(commands.map((words) => source.run(...words)));
    // This node has 65,540 items, and the header of a listpack counts only up to 65,534.
    await source.run('EVAL', "for n = 1, 13107 do redis.call('XADD', 'items', n, 1, n) end", 0);
    const expected = await source.list();
    const assertKey = (key: string, found: string | undefined) => {
      assert.ok(found === expected[`0:${key}`], `${key} differs`);
    };
    const keys = [...new Set(commands.map(([, key]) => String(key))), 'items'];

    await source.run('SAVE');
    const file = await readFile(join(source.directory, 'dump.rdb'));
    const { listing } = readRedisPieces(piecesOf(file, 16_384));
    for (const key of keys) assertKey(key, listing[`0:${key}`]);

    await source.run('CONFIG', 'SET', 'rdbcompression', 'no');
    const refused: string[] = [];
    const exchange = async (key: string) => {
      const dump = (await source.run('DUMP', key)) as Buffer;
      let written: Buffer;
      if (key.startsWith('string')) written = dumpOf(parseDumpedValue(dump, BYTES_MAX) as Buffer);
      else {
        const { type, parts } = parse(dump);
        assertKey(key, `${describeParts(type, parts)}@0`);
        written = finish(dumpOfCollection(type, parts));
      }
      const reply = await source.connection.send('RESTORE', key, 0, written, 'REPLACE');
      if (reply instanceof ReplyError) refused.push(key);
    };
    await Promise.all(keys.map(exchange));
    const restored = await source.list();
    for (const key of keys) assertKey(key, restored[`0:${key}`]);
    // No back-length of these two strings suits all servers; DUMP writes that of Redis 7.
    const unportable = tool === 'redis7' ? [] : TWO_FORMS.map((length) => `stream:${length}`);
    assert.deepEqual(refused, unportable);

    const ziplist = ziplistOf(LENGTHS.flatMap((length) => [length, 1]));
    const old = withFooter(Buffer.concat([Buffer.of(10), ...encodeString(ziplist)]));
    await source.run('RESTORE', 'ziplist', 0, old);
    const onServer = await describeOnServer(source.connection, Buffer.from('ziplist'), 'list');
    assert.ok(describeParts('list', parse(old).parts) === onServer, 'the ziplist differs');
  });
}

test('a packed list whose redundant lengths disagree is rejected', () => {
  const assertRejected = (decode: typeof decodeListpack, bytes: Buffer, at: number) => {
    assert.ok([...decode(bytes)].length > 0);
    const damaged = Buffer.from(bytes);
    damaged[at]! ^= 2;
    assert.throws(() => [...decode(damaged)], { code: 'BAD_BYTES' }, `byte ${at}`);
  };
  for (const length of LENGTHS) {
    const listpack = encodeListpack([Buffer.alloc(length, 'v')]);
    assertRejected(decodeListpack, listpack, listpack.length - 2);
    const ziplist = ziplistOf([length, 0]);
    assertRejected(decodeZiplist, ziplist, ziplist.length - 3);
    assertRejected(decodeZiplist, ziplist, 4);
  }
  assertRejected(decodeIntset, Buffer.from('020000000200000001000200', 'hex'), 10);
});
