import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { TestRedisServer } from '../../../test/differential/test-redis-server.ts';
import { mutants } from '../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../test/support/inputs/test-repeats.ts';
import { requires } from '../../../test/support/tools.ts';
import { dumpOf, parseDumpedLibraries, parseDumpedValue, withFooter } from './dump.ts';

const VALUES = [
  ...['', 'x', '0', '-1', '127', '-128', '128', '32768', '-32769', '2147483647', '-2147483648'],
  ...['2147483648', '007', '1.5', 'a'.repeat(63), 'ab'.repeat(32), 'ab'.repeat(8_192)],
  ...['some words, some words, and once more some words'.repeat(2_000), '\xff\x00\r\n'],
].map((text) => Buffer.from(text, 'latin1'));

const BYTES_MAX = 1024 * 1024;

for (const tool of ['redis7', 'redis8', 'valkey9'] as const) {
  test(`${tool} restores what DUMP returns here, and vice versa`, requires(tool), async (t) => {
    const redis = await TestRedisServer.start(undefined, [], tool);
    t.after(() => redis.stop());
    const send = (...words: (string | Buffer)[]) =>
      redis.send(words.map((word) => Buffer.from(word)));
    const bulk = async (...words: string[]) => {
      const reply = await send(...words);
      return reply.subarray(reply.indexOf('\r\n') + 2, -2);
    };
    for (const value of VALUES) {
      assert.equal(String(await send('RESTORE', 'k', '0', dumpOf(value), 'REPLACE')), '+OK\r\n');
      assert.deepEqual(await bulk('GET', 'k'), value);
      await send('SET', 'k', value);
      assert.deepEqual(parseDumpedValue(await bulk('DUMP', 'k'), BYTES_MAX), value);
    }
    await send('RPUSH', 'list', 'a');
    assert.equal(parseDumpedValue(await bulk('DUMP', 'list'), BYTES_MAX), 'content');
    const library = "#!lua name=f\nredis.register_function('f', function() end)";
    await send('FUNCTION', 'LOAD', library);
    const libraries = await bulk('FUNCTION', 'DUMP');
    assert.deepEqual(parseDumpedLibraries(libraries, BYTES_MAX), [Buffer.from(library)]);
    assert.equal(parseDumpedLibraries(libraries, library.length - 1), 'size');

    // The limit applies to the decompressed value, which may be 88 times as long as its dump.
    await send('SET', 'k', Buffer.alloc(BYTES_MAX + 1));
    const compressed = await bulk('DUMP', 'k');
    assert.ok(compressed.length < BYTES_MAX / 10);
    assert.equal(parseDumpedValue(compressed, BYTES_MAX), 'size');
  });
}

test('module metadata before the value is skipped', () => {
  const metadata = Buffer.from([243, 1, ...Buffer.from('meta'), 2, 7, 5, 1, 0x78, 0]);
  const dump = withFooter(Buffer.concat([metadata, Buffer.from([0, 2, 0x68, 0x69])]));
  assert.deepEqual(parseDumpedValue(dump, BYTES_MAX), Buffer.from('hi'));
});

test('a corrupt dump is rejected', async () => {
  for (const value of VALUES) {
    const dump = dumpOf(value);
    assert.deepEqual(parseDumpedValue(dump, BYTES_MAX), value);
  }
  const every = mutants(VALUES.map(dumpOf));
  await fc.assert(
    fc.property(every, (dump) => {
      const value = parseDumpedValue(dump, BYTES_MAX);
      if (typeof value !== 'string') assert.ok(VALUES.some((each) => each.equals(value)));
    }),
    casesOf(500),
  );
});

test('arbitrary bytes with a valid checksum are parsed or rejected cleanly', async () => {
  const anything = fc.uint8Array({ maxLength: 30 }).map((bytes) => Buffer.from(bytes));
  await fc.assert(
    fc.property(anything, (bytes) => {
      const value = parseDumpedValue(withFooter(Buffer.concat([Buffer.of(0), bytes])), BYTES_MAX);
      assert.ok(value === 'content' || value === 'size' || Buffer.isBuffer(value));
    }),
    casesOf(500),
  );
});
