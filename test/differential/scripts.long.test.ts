// Sends the same generated scripts to redis-server and to our commands. The RESP2 replies must be
// equal byte for byte, and so must the values of the keys afterwards.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { RespWriter } from '../../src/redis/commands/replies/resp-writer.ts';
import { findCommand } from '../../src/server/resp/command-table.ts';
import { isThorough, seedsFrom } from '../support/inputs/test-repeats.ts';
import { TestConnection } from '../support/server/test-connection.ts';
import { NodeStore } from '../support/server/test-node-store.ts';
import { isAvailable, requires } from '../support/tools.ts';
import { generateCommand } from './test-generated-commands.ts';
import { withoutNanSigns } from './test-redis-comparison.ts';
import { TestRedisServer } from './test-redis-server.ts';

const NEEDS = requires('redis7');
const SCRIPTS_PER_SEED = 600;
const KEYS = ['{k}a', '{k}b', '{k}c', '{k}{x}d', '{k}'];

/** Runs commands, each `count, words …` in ARGV, and treats their replies in various ways. */
const RUN_COMMANDS = `
  local at, replies = 1, {}
  while ARGV[at] do
    local words = {}
    for i = 1, ARGV[at] do words[i] = ARGV[at + i] end
    at = at + 1 + ARGV[at]
    local way, reply = #replies % 4
    if way == 0 then reply = redis.call(unpack(words))
    elseif way == 1 then reply = redis.pcall(unpack(words))
    elseif way == 2 then reply = {pcall(redis.call, unpack(words))}
    else reply = {cjson.encode({redis.pcall(unpack(words))})} end
    replies[#replies + 1] = reply or 'nothing'
  end
  return replies`;

const NUMBERS = [
  ...['0', '1', '-1', '3', '10', '0.1', '-2.5', '1e15', '123456789012', '2^31', '2^53', '2^63'],
  ...[
    '-2^63',
    '1e300',
    '-1e300',
    '1/3',
    '0/0',
    '1/0',
    '-1/0',
    '0x7fffffff',
    '"12"',
    '" 7 "',
    '"x"',
  ],
];
const FORMATS = [
  '%d',
  '%i',
  '%5.2f',
  '%g',
  '%.14g',
  '%.17g',
  '%e',
  '%x',
  '%X',
  '%o',
  '%u',
  '%s',
  '%c',
];
const EXPRESSIONS = [
  ...['X + Y', 'X - Y', 'X * Y', 'X / Y', 'X % Y', 'X ^ Y', '-X', 'X .. Y', 'X < Y', 'X == Y'],
  ...['math.floor(X)', 'math.fmod(X, Y)', 'math.max(X, Y)', 'math.sqrt(X)', 'tostring(X)'],
  ...['tonumber(X)', 'bit.band(X, Y)', 'bit.tohex(X)', 'bit.lshift(X, 3)', 'cjson.encode(X)'],
  ...['cjson.encode({X, Y})', 'cmsgpack.pack(X)', 'struct.pack(">d", X)', 'struct.pack("<i4", X)'],
  ...[
    'string.format("FMT", X)',
    'string.rep("ab", 3)',
    '("abcdef"):sub(X, Y)',
    'select("#", X, Y)',
  ],
  ...['string.byte("hello", X)', 'unpack({X, Y})', '{X, Y, {Y}}', 'struct.pack("<L", X)'],
  ...['cmsgpack.unpack(cmsgpack.pack(X))', 'cjson.decode(cjson.encode({X}))[1]'],
];

let redis: TestRedisServer;
before(async () => {
  if (isAvailable('redis7')) redis = await TestRedisServer.start();
});
after(() => redis?.stop());

function newPicker(seed: number): <Item>(items: readonly Item[]) => Item {
  let state = seed * 2_654_435_761 || 1;
  return (items) => {
    state ^= state << 13;
    state ^= state >>> 17;
    state ^= state << 5;
    return items[(state >>> 0) % items.length] as (typeof items)[number];
  };
}

/** Returns an EVAL that runs generated commands whose keys share a slot. */
function commandScript(seed: number): readonly string[] {
  const words: string[] = [];
  for (let at = 0; at < 6; at++) {
    const generated = generateCommand(seed * 1_009 + at);
    const found = findCommand([Buffer.from(generated[0] as string)]);
    const { first, last } = found.kind === 'command' ? found.command.keys : { first: 1, last: 1 };
    const end = last < 0 ? generated.length + last : last;
    const named = generated.map((word, index) =>
      index >= first && index <= end ? `{k}${word}` : word,
    );
    words.push(String(named.length), ...named);
  }
  return ['EVAL', RUN_COMMANDS, '0', ...words];
}

function expressionScript(seed: number): readonly string[] {
  const pick = newPicker(seed);
  const generated = pick(EXPRESSIONS).replace('FMT', pick(FORMATS));
  const expression = generated.replaceAll('X', `(${pick(NUMBERS)})`).replaceAll('Y', pick(NUMBERS));
  // Avoids tostring() on tables, because the result contains a memory address.
  const forms = generated.startsWith('{') ? ['V', '{V}'] : ['V', 'tostring(V)', '{{V}}'];
  const shown = pick(forms);
  return ['EVAL', `return ${shown.replaceAll('V', expression)}`, '0'];
}

for (const seed of seedsFrom(1, isThorough ? 3 : 1)) {
  test(`${SCRIPTS_PER_SEED} scripts behave as in redis-server, seed ${seed}`, NEEDS, async () => {
    await redis.send([Buffer.from('FLUSHALL')]);
    const store = new NodeStore();
    const client = new TestConnection(store);
    const compare = async (line: readonly string[]) => {
      const words = line.map((word) => Buffer.from(word, 'latin1'));
      const writer = new RespWriter();
      writer.write(await client.runWords(words));
      const theirs = await (redis as TestRedisServer).send(words);
      // JavaScript has no reliable sign for NaN, so negating NaN does not change its text here.
      const negatesNan = line[1]?.includes('-(0/0)');
      const [actual, expected] = [writer.take(), theirs].map((reply) => {
        return negatesNan ? withoutNanSigns(reply.toString('latin1')) : reply.toString('latin1');
      });
      assert.equal(actual, expected, line.join(' '));
    };
    for (let count = 0; count < SCRIPTS_PER_SEED; count++) {
      store.nowMs = Date.now();
      const number = seed * 1e5 + count;
      await compare(count % 2 === 0 ? commandScript(number) : expressionScript(number));
      for (const key of KEYS) await compare(['GET', key]);
    }
  });
}
