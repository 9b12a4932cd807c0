import assert from 'node:assert/strict';
import { it } from 'node:test';
import * as fc from 'fast-check';
import { evaluate, PLAIN_HOST } from '../../../../test/differential/test-redis-comparison.ts';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import type { Reply } from '../replies/reply.ts';
import { sha1Of } from './script-cache.ts';
import { CompiledScripts } from './script-engine.ts';
import type { ScriptHost } from './script-host.ts';
import { toReply, toScriptValue } from './script-values.ts';

/** Runs a script whose commands all get this reply. */
function run(source: string, reply: Reply = null): Reply {
  const call: ScriptHost['call'] = (_, protocol) => toScriptValue(reply, protocol);
  return toReply(evaluate({ source }, { ...PLAIN_HOST, call }));
}

const text = fc.string({ unit: 'grapheme', maxLength: 20 }).map((each) => {
  return each.replace(/[\r\n\0]/g, ' ');
});
const leaf: fc.Arbitrary<Reply> = fc.oneof(
  fc.maxSafeInteger(),
  fc.uint8Array({ maxLength: 300 }).map((bytes) => Buffer.from(bytes)),
  fc.boolean().map((value): Reply => ({ kind: 'boolean', value })),
  text.map((each): Reply => ({ kind: 'simple', text: each })),
  text.map((each): Reply => ({ kind: 'error', text: `CODE ${each}`, isCounted: true })),
  fc.bigInt().map((each): Reply => ({ kind: 'big-number', text: `${each}` })),
  text.map((each): Reply => ({ kind: 'verbatim', format: 'txt', text: each })),
);
const { reply } = fc.letrec<{ reply: Reply }>((tie) => ({
  reply: fc.oneof(
    { depthSize: 'medium', withCrossShrink: true },
    leaf,
    fc.array(tie('reply'), { maxLength: 6 }),
  ),
}));

it('a script that returns the reply of a command returns it unchanged', async () => {
  const property = fc.property(reply, (expected) => {
    assert.deepEqual(run('redis.setresp(3) return redis.pcall("X")', expected), expected);
  });
  await fc.assert(property, casesOf(500));
});

it('maps, sets, doubles and null have their own forms in RESP3 only', () => {
  const map: Reply = { kind: 'map', entries: [['a', 1]] };
  assert.equal(run('redis.setresp(3) return redis.call("X").map.a', map), 1);
  assert.deepEqual(run('return redis.call("X")', map), [Buffer.from('a'), 1]);
  const set: Reply = { kind: 'set', items: [Buffer.from('a')] };
  assert.deepEqual(run('redis.setresp(3) return redis.call("X")', set), set);
  assert.deepEqual(run('return redis.call("X")', set), set.items);
  const double: Reply = { kind: 'double', text: '1.5' };
  assert.equal(run('redis.setresp(3) return redis.call("X").double * 2', double), 3);
  assert.deepEqual(run('return redis.call("X")', double), Buffer.from('1.5'));
  assert.equal(String(run('redis.setresp(3) return type(redis.call("X"))')), 'nil');
  assert.equal(String(run('return type(redis.call("X"))')), 'boolean');
});

it('`server` is another name for `redis`', () => {
  assert.deepEqual(evaluate({ source: 'return {server == redis, server.call("A", 1)}' }), [
    1,
    ['A', '1'],
  ]);
});

it('a run abandoned at any command leaves no state and can be repeated', () => {
  const source = `
    local seen = {cjson.encode(1 / 3), tostring({}), math.random(1e9), redis.call('A'), ARGV[1]}
    cjson.encode_number_precision(3) math.randomseed(1) redis.setresp(3) ARGV[1] = 'changed'
    coroutine.wrap(function() pcall(redis.call, 'B') end)()
    table.sort({1, 2}, function() xpcall(error, function() redis.call('C') end) end)
    return seen`;
  const script = { source, args: ['given'], randomState: 7 };
  const stop = new Error('stop');
  const stoppingAt = (name: string): ScriptHost => ({
    ...PLAIN_HOST,
    call([command], protocol) {
      if (command === name) throw stop;
      return protocol;
    },
  });
  const expected = evaluate(script, stoppingAt('none')) as readonly unknown[];
  assert.deepEqual([expected[0], expected[3], expected[4]], ['0.33333333333333', 2, 'given']);
  for (const name of 'ABC'.repeat(100)) {
    assert.throws(() => evaluate(script, stoppingAt(name)), stop);
    assert.deepEqual(evaluate(script, stoppingAt('none')), expected);
  }
  assert.notDeepEqual(evaluate({ ...script, randomState: 2 ** 40 }, stoppingAt('none')), expected);
});

it('no table that scripts share can be modified', () => {
  const source = `
    local seen, writable, count = {[KEYS] = true, [ARGV] = true}, {}, 0
    local function visit(value, path)
      if type(value) ~= 'table' or seen[value] then return end
      seen[value], count = true, count + 1
      if pcall(rawset, value, 'x', 1) or pcall(setmetatable, value, {}) then
        writable[#writable + 1] = path
      end
      for name, member in pairs(value) do visit(member, path .. '.' .. name) end
      visit(getmetatable(value), path .. ' metatable')
    end
    visit(_G, '_G') visit(getmetatable(''), 'string metatable') visit({}, 'canary')
    return {count, writable}`;
  assert.deepEqual(evaluate({ source }), [14, ['canary']]);
});

it('the oldest compiled scripts are dropped', () => {
  const compiled = new CompiledScripts();
  const compile = (number: number) => {
    const text = Buffer.from(`return ${number}`);
    return compiled.compile({ sha: sha1Of(text), text, luaFrom: 0 }, PLAIN_HOST);
  };
  const programs = Array.from({ length: 1_001 }, (_, number) => compile(number));
  assert.equal(compile(1_000), programs[1_000]);
  assert.notEqual(compile(0), programs[0]);
});
