import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { predictChannels } from './script-channels.ts';
import { CompiledScripts, runProgram } from './script-engine.ts';
import type { ScriptHost } from './script-host.ts';

const ARGS = ['EVAL', 'script', '2', 'k1', 'k2', 'a1', 'PUBLISH'].map((word) => Buffer.from(word));
const ANY = ['*', 'sharded *'];

/** Returns the predicted channels, with a star after each prefix. */
function predict(source: string, functionName?: string): string[] {
  const script = { text: Buffer.from(source), luaFrom: 0, functionName };
  return predictChannels(script, ARGS).map(({ isComplete, isSharded, text }) => {
    return `${isSharded ? 'sharded ' : ''}${text}${isComplete ? '' : '*'}`;
  });
}

/** Runs a script with the words of ARGS, and returns the channels of its messages. */
function listPublished(source: string): string[] {
  const channels: string[] = [];
  const host: ScriptHost = {
    memoryBytesMax: Number.POSITIVE_INFINITY,
    onWork: () => undefined,
    isAllowed: () => true,
    log: () => undefined,
    seconds: () => 0,
    call([command = '', channel]) {
      if (/^publish$/i.test(command)) channels.push(`${channel}`);
      if (/^spublish$/i.test(command)) channels.push(`sharded ${channel}`);
      return null;
    },
  };
  const script = { sha: '', text: Buffer.from(source), luaFrom: 0 };
  const program = new CompiledScripts().compile(script, host);
  ok(typeof program !== 'string', `${source} compiles`);
  runProgram(
    program,
    { sha: '', keys: ['k1', 'k2'], args: ['a1', 'PUBLISH'], randomState: 0 },
    host,
  );
  return channels;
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
    "local c = 'a' local function f() c = 'b' end f() redis.call('publish', c, 1)": ['a', 'b'],
    "local function f(KEYS) redis.call('publish', KEYS, 1) end f('b') f(ARGV[1])": ['b', 'a1'],
    "redis.call('publish', ARGV[1] or 'a', 1)": ['a1', 'a'],
    "local function f(c) redis.call(c, 'b', 1) end f('publish', 'a')": ['b'],
    "server.call('PUB' .. 'LISH', 'a', 1)": ['a'],
    "local api = redis api['call']('\\112ublish', 'a', 1)": ['a'],
    "pcall(redis.call, ARGV[2], 'a', 1)": ['a'],
    "redis.call(ARGV[2]:lower(), 'a', 1)": ['a', 'sharded a'],
    "redis.call('p' .. redis.call('GET', 'x'), 'a', 1)": ['a'],
  };
  for (const [source, channels] of Object.entries(expected)) {
    deepEqual(predict(source), channels, source);
  }
});

test('a channel that the script may change stands for any channel', () => {
  const sources = [
    "local _, all = pairs(ARGV) all[1] = 'b' redis.call('publish', ARGV[1], 1)",
    "local t = setmetatable({}, {__concat = tostring}) redis.call('publish', 'a' .. t, 1)",
    "table.remove(ARGV, 1) redis.call('publish', ARGV[1], 1)",
    "ARGV[1] = 'b' redis.call('publish', ARGV[1], 1)",
    "local all = KEYS all[1] = 'b' redis.call('publish', KEYS[1], 1)",
    "local function f(KEYS) redis.call('publish', KEYS[1], 1) end f({'b'})",
    "for i = 1, 2 do redis.call('publish', KEYS[i], 1) end",
    "redis.call('publish', unpack(ARGV))",
  ];
  for (const source of sources) deepEqual(predict(source), ['*'], source);
});

test('a script that is not understood may publish anywhere', () => {
  const sources = [
    'redis.call(unpack(ARGV))',
    "redis.pcall(unpack(cjson.decode(redis.call('GET', KEYS[1]))))",
    'local function run(...) return redis.call(...) end run(unpack(ARGV))',
    "local function run(a, b) redis.call(a, b, 1) end run('GET', 'a') pcall(run, unpack(ARGV))",
    "local run = type run = redis.call run(ARGV[2], 'a', 1)",
    "local calls = {redis.call} calls[1](ARGV[2], 'a', 1)",
    "local function find() return redis.call end find()(ARGV[2], 'a', 1)",
    "coroutine.wrap(redis.call)(ARGV[2], 'a', 1)",
    "redis['ca' .. 'll'](ARGV[2], 'a', 1)",
    "rawget(redis, 'call')(ARGV[2], 'a', 1)",
    "_G.redis.call(ARGV[2], 'a', 1)",
    'loadstring(ARGV[1])()',
    "redis.call('publish', ",
    `return 1${' '.repeat(200_000)}`,
    "redis.call('publish', 'a', 1) ".repeat(1_000),
  ];
  for (const source of sources) deepEqual(predict(source), ANY, source.slice(0, 100));
});

test('a script that chooses among other commands does not publish', () => {
  const sources = [
    `local run = redis.call
     local function push(list, command, id) run(command, list, id) end
     local function unused(command) run(command, 'a', 1) end
     local options = cmsgpack.unpack(ARGV[1])
     push(KEYS[1], options.isUrgent and 'RPUSH' or 'LPUSH', 1)
     push(KEYS[2], (options.isUrgent and 'R' or 'L') .. 'PUSH', 2)
     push(KEYS[2], ARGV[1], 3)`,
    "local c if #KEYS > 1 then c = 'SADD' else c = 'SREM' end redis.call(c, KEYS[1], 1)",
    "redis.call('Z' .. ARGV[1]:upper(), KEYS[1], 1)",
    "redis.replicate_commands() redis.log(redis.LOG_DEBUG, 'publish') pcall(redis.call, 'PING')",
    "redis.call('DEL', unpack(KEYS)) return redis.status_reply('PUBLISH')",
  ];
  for (const source of sources) deepEqual(predict(source), [], source);
});

test('the prediction covers each message that a random script publishes', async () => {
  const leaves = ["'PUB'", "'LISH'", "'publish'", "'s'", 'nil', 'a', 'b', 'ARGV[2]', 'KEYS[1]'];
  const { word } = fc.letrec<{ word: string }>((tie) => {
    const join = (operator: string) => {
      return fc.tuple(tie('word'), tie('word')).map((pair) => `(${pair.join(operator)})`);
    };
    const hidden = tie('word').map((inner) => `({${inner}})[1]`);
    const leaf = fc.constantFrom(...leaves);
    return {
      word: fc.oneof({ maxDepth: 2 }, leaf, join(' .. '), join(' or '), join(' and '), hidden),
    };
  });
  const templates = [
    ...['a = X', 'a, b = X, Y', 'local b = X', 'ARGV[2] = X', 'table.insert(KEYS, 1, X)'],
    ...['run(X, Y, 1)', 'send(X, Y)', 'pcall(send, X, Y)', 'pcall(run, X, Y, 1)'],
    ...['run(unpack({X, Y, 1}))', 'for _, a in ipairs({X}) do send(a, Y) end'],
  ];
  const statement = fc.tuple(fc.constantFrom(...templates), word, word).map(([text, x, y]) => {
    return text.replace(/\b[XY]\b/g, (name) => (name === 'X' ? x : y));
  });
  const prelude = `local run, a, b = redis.pcall, 'PUBLISH', 'GET'
    local function send(a, b) run(a, b, 1) end`;
  let messageCount = 0;
  await fc.assert(
    fc.property(fc.array(statement, { maxLength: 6 }), (statements) => {
      const source = [prelude, ...statements].join('\n');
      const predicted = predict(source);
      for (const channel of listPublished(source)) {
        messageCount += 1;
        const covers = (each: string) => {
          return each.endsWith('*') ? channel.startsWith(each.slice(0, -1)) : each === channel;
        };
        ok(predicted.some(covers), `${channel} is not in [${predicted}]`);
      }
    }),
    { numRuns: 500 },
  );
  ok(messageCount > 50, `only ${messageCount} messages were published`);
});

test('an expression of exponential size is cut short', () => {
  const doubling = 'local c = c .. c '.repeat(60);
  deepEqual(predict(`local c = 'a' ${doubling} redis.call('publish', c, 1)`), ['*']);
  const growing = "local c = 'a' for _ = 1, 9 do c = c .. c end redis.call('publish', c, 1)";
  ok(predict(growing).includes('*'));
});

test('a function has its own channels and those of the helpers of its library', () => {
  const library = `
    local function help() redis.call('publish', 'help', 1) end
    local function named(k, a) redis.call('publish', a[1], 1) end
    redis.register_function('inline', function(keys) redis.call('publish', keys[2], 1) end)
    redis.register_function{function_name = 'named', callback = named}`;
  deepEqual(predict(library, 'inline'), ['help', 'k2']);
  deepEqual(predict(library, 'named'), ['help', 'a1']);
  const relaying = `${library} redis.register_function('relay', function(_, a)
    redis.call(unpack(a))
  end)`;
  deepEqual(predict(relaying, 'relay'), ['help', ...ANY]);
  deepEqual(predict(relaying, 'inline'), ['help', 'k2']);
  const calling = `${library} redis.register_function('other', function() named({}, {'b'}) end)`;
  deepEqual(predict(calling, 'other'), ['help', '*']);
});
