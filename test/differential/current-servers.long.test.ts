// Compares what has changed since Redis 7.0 with Redis 8 and Valkey 9, byte for byte: the text of
// doubles, digests, the order of small sets, and the syntax of cursors.

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import * as fc from 'fast-check';
import { RespWriter } from '../../src/redis/commands/replies/resp-writer.ts';
import { TestConnection } from '../support/server/test-connection.ts';
import { NodeStore } from '../support/server/test-node-store.ts';
import { requires } from '../support/tools.ts';
import { TestRedisServer } from './test-redis-server.ts';

const range = (count: number) => Array.from({ length: count }, (_, index) => index);
const sample = <Value>(values: fc.Arbitrary<Value>, numRuns: number) =>
  fc.sample(values, { numRuns, seed: 1 });

const decimal = fc.tuple(fc.nat(99_999_999), fc.integer({ min: -22, max: 22 }));
const DOUBLES = [
  ...[19.99, 0.1 + 0.2, 1e17, 1e23, 5.21e-8, 2 ** 50 + 0.25, 2 ** 62 + 1_024, Infinity],
  ...range(2_098).map((index) => 2 ** (index - 1_074)),
  ...(await sample(fc.double({ noNaN: true }), 1_000)),
  ...(await sample(decimal, 2_000)).map(([digits, power]) => Number(`${digits}e${power}`)),
  ...range(2_000).map((index) => -(index + 1) / 7),
].filter((each) => each !== 0);
const CONVERT_ALL = `
  local texts = {}
  for _, word in ipairs(ARGV) do
    local number = tonumber(word)
    texts[#texts + 1] = {redis.call('ECHO', number), {double = number}, tostring(number)}
  end
  return texts`;
const OTHER_CONVERSIONS = [
  "{redis.call('ECHO', tonumber('-0')), {double = tonumber('-0')}, {double = 0/0}}",
  "redis.call('INCRBY', 'counter', 1e17)",
  '{19.99, -0.5, 1e17, 2^53 + 2, -2^63}',
  'cjson.encode{19.99, 0.1 + 0.2, 1e17, 2^53, 1e-7}',
  'cmsgpack.pack(19.99, 0.5, 1e17, -2^40)',
  "{redis.sha1hex(0.1 + 0.2), 1e17 .. '', string.format('%s %d %g', 19.99, 1e17, 1e17)}",
];

const CURSORS = [
  ...['', ' ', '-', '+', '-1', '-0', '+0', '00', '-007', ' 0', '\t0', '0 ', ' -1', '0x0', '0.0'],
  ...['\0', '0\0x', '-9223372036854775808', '-9223372036854775809', '18446744073709551615'],
  ...['18446744073709551616', '-18446744073709551616'],
];
const COUNTS = ['', '0', '-1', '+1', '01', ' 1', '1.0', `${2n ** 63n - 1n}`, `${2n ** 63n}`];

const members = fc.array(fc.constantFrom(...'3 1 2 -5 10 7 44 9 8 z y 01'.split(' ')), {
  minLength: 1,
  maxLength: 10,
});

for (const tool of ['redis8', 'valkey9'] as const) {
  describe(`as in ${tool}`, requires(tool), () => {
    let redis: TestRedisServer;
    let client: TestConnection;
    before(async () => {
      redis = await TestRedisServer.start(undefined, [], tool);
      client = new TestConnection(new NodeStore());
    });
    after(() => redis.stop());

    async function assertSame(...words: readonly (string | number)[]): Promise<void> {
      const command = words.map((word) => Buffer.from(String(word), 'latin1'));
      const writer = new RespWriter();
      writer.write(await client.runWords(command));
      const replies = [writer.take(), await redis.send(command)];
      const [ours = [], theirs = []] = replies.map((each) => each.toString('latin1').split('\r\n'));
      const at = theirs.findIndex((line, index) => line !== ours[index]);
      const excerpt = (lines: string[]) => lines.slice(at, at + 8).join(' ');
      const sent = JSON.stringify(words.slice(0, 8));
      assert.ok(at < 0, `${sent}\n  ours:   ${excerpt(ours)}\n  theirs: ${excerpt(theirs)}`);
    }

    async function assertLines(...lines: readonly string[]): Promise<void> {
      for (const line of lines) await assertSame(...line.split(' '));
    }

    it('a double has the same text as an argument of a script, a reply and a score', async () => {
      for (let at = 0; at < DOUBLES.length; at += 500) {
        const doubles = DOUBLES.slice(at, at + 500);
        await assertSame('EVAL', CONVERT_ALL, 0, ...doubles);
        await assertSame('ZADD', 'scores', ...doubles.flatMap((score, index) => [score, index]));
        await assertSame('ZMSCORE', 'scores', ...doubles.keys());
      }
      for (const value of OTHER_CONVERSIONS) await assertSame('EVAL', `return ${value}`, 0);
    });

    if (tool === 'valkey9') {
      it('SCRIPT SHOW returns the text of a cached script', async () => {
        await assertSame('SCRIPT', 'LOAD', 'return 1');
        await assertLines('SCRIPT SHOW E0E1F9FABFC9D4800C877A703B823AC0578FF8DB', 'SCRIPT SHOW x');
      });
    } else {
      it('DIGEST is the same at each length at which XXH3 changes its formula', async () => {
        const lengths = [...range(260), 1_023, 1_024, 1_025, 1_088, 1_089, 2_048, 2_049, 70_000];
        for (const length of lengths) {
          const bytes = Buffer.from(range(length).map((at) => (at * at + 201 * length + at) % 251));
          await assertSame('SET', 'digested', bytes.toString('latin1'));
          await assertSame('DIGEST', 'digested');
        }
      });
    }

    it('a small set has the same order', async () => {
      await assertLines('SADD s 3 1 2 -5 01', 'SMEMBERS s', 'SSCAN s 0', 'SORT s BY nosort');
      await assertLines('SADD integers 3 1 10 2', 'SORT integers BY nosort LIMIT 1 2');
      for (const [a, b, c] of await sample(fc.tuple(members, members, members), 25)) {
        await assertLines('DEL a b c', `SADD a ${a.join(' ')}`, `SADD b ${b.join(' ')}`);
        await assertLines(`SADD c ${c.slice(0, 2).join(' ')}`, `SMOVE b a ${b[0]}`, 'SREM b z y');
        await assertLines('SMEMBERS a', 'SMEMBERS b', 'SRANDMEMBER a 99', 'SINTER a b');
        for (const operation of ['SUNIONSTORE', 'SINTERSTORE', 'SDIFFSTORE']) {
          await assertLines(`${operation} d b a`, 'SMEMBERS d');
        }
      }
      await assertLines('DEL a b c', 'SADD a z 9 1 y 8 7 6 5', 'SADD b z', 'SADD c q');
      await assertLines('SDIFFSTORE d a b', 'SMEMBERS d', 'SDIFFSTORE d a b c', 'SMEMBERS d');
    });

    it('an intset that has had pages becomes a listpack in ascending order', async () => {
      const integers = range(500).map((index) => ((index * 37) % 503) * 1e12);
      await assertSame('SADD', 'paged', ...integers);
      await assertLines('SMEMBERS paged', 'SRANDMEMBER paged 500');
      await assertSame('SREM', 'paged', ...integers.slice(120));
      await assertLines('SADD paged z 1', 'SMEMBERS paged', 'SREM paged 0', 'SSCAN paged 0');
    });

    it('the scans accept the same cursors and counts', async () => {
      await assertLines('FLUSHALL', 'SCAN 0 NOVALUES');
      for (const cursor of CURSORS) await assertSame('SCAN', cursor);
      for (const count of COUNTS) await assertSame('SCAN', 0, 'COUNT', count);
      await assertLines('HSET H a 1', 'SADD S a', 'ZADD Z 1 a');
      for (const key of ['H', 'S', 'Z']) {
        await assertSame(`${key}SCAN`, 'missing', -1);
        for (const cursor of CURSORS) await assertSame(`${key}SCAN`, key, cursor);
        for (const count of COUNTS) await assertSame(`${key}SCAN`, key, 0, 'COUNT', count);
      }
    });
  });
}
