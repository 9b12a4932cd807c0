import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { predictChannels } from './script-channels.ts';

const ARGS = ['EVAL', 'script', '2', 'k1', 'k2', 'a1', 'PUBLISH'].map((word) => Buffer.from(word));
const ANY = ['*', 'sharded *'];

/** Returns the predicted channels, with a star after each prefix. */
function predict(source: string, functionName?: string): string[] {
  const script = { text: Buffer.from(source), luaFrom: 0, functionName };
  return predictChannels(script, ARGS).map(({ isComplete, isSharded, text }) => {
    return `${isSharded ? 'sharded ' : ''}${text}${isComplete ? '' : '*'}`;
  });
}

test('the channels of a script follow from its constants, keys and arguments', () => {
  const expected = {
    "return redis.call('INCR', KEYS[1]) -- does not publish": [],
    "redis.call('HSET', KEYS[1], 'published', 1)": [],
    "redis.call('PUBLISH', 'a', 1) redis.pcall('spublish', KEYS[2], 1)": ['a', 'sharded k2'],
    "redis.call('publish', 'a:' .. (KEYS[1] .. ARGV[1]), #ARGV, unpack(KEYS))": ['a:k1a1'],
    "redis.call('publish', 'a:' .. redis.call('GET', 'x') .. 'b', 1)": ['a:*'],
    "local r, c = redis.call, ARGV[1] local function f() r('publish', c, 1) end f()": ['a1'],
    "local c = 'a' do local c = 'b' end redis.call('publish', c, 1)": ['a'],
    'redis.call(ARGV[2], KEYS[2], 0) redis.call(ARGV[1], KEYS[1], 0)': ['k2'],
    "redis.call('publish', ": [],
  };
  for (const [source, channels] of Object.entries(expected)) {
    deepEqual(predict(source), channels, source);
  }
});

test('a channel that the script may change stands for any channel', () => {
  const sources = [
    "local c = 'a' local function f() c = 'b' end f() redis.call('publish', c, 1)",
    "table.remove(ARGV, 1) redis.call('publish', ARGV[1], 1)",
    "ARGV[1] = 'b' redis.call('publish', ARGV[1], 1)",
    "local all = KEYS all[1] = 'b' redis.call('publish', KEYS[1], 1)",
    "local function f(KEYS) redis.call('publish', KEYS[1], 1) end f({'b'})",
    "for i = 1, 2 do redis.call('publish', KEYS[i], 1) end",
    "redis.call('publish', ARGV[3] or 'a', 1)",
    "redis.call('publish', unpack(ARGV))",
  ];
  for (const source of sources) deepEqual(predict(source), ['*'], source);
  deepEqual(predict("redis.call(unpack({'publish', 'a', 1}))"), ANY);
  deepEqual(predict("local function f(c) redis.call(c, 'b', 1) end f('publish', 'a')"), ANY);
  deepEqual(predict(`redis.call('publish', 'a', 1)${' '.repeat(200_000)}`), ANY);
});

test('an expression of exponential size is cut short', () => {
  const doubling = 'local c = c .. c '.repeat(60);
  deepEqual(predict(`local c = 'a' ${doubling} redis.call('publish', c, 1)`), ['*']);
});

test('a function has its own channels and those of the helpers of its library', () => {
  const library = `
    local function help() redis.call('publish', 'help', 1) end
    local function named(k, a) redis.call('publish', a[1], 1) end
    redis.register_function('inline', function(keys) redis.call('publish', keys[2], 1) end)
    redis.register_function{function_name = 'named', callback = named}`;
  deepEqual(predict(library, 'inline'), ['help', 'k2']);
  deepEqual(predict(library, 'named'), ['help', 'a1']);
  const calling = `${library} redis.register_function('other', function() named({}, {'b'}) end)`;
  deepEqual(predict(calling, 'other'), ['help', '*']);
});
