import assert from 'node:assert/strict';
import { it } from 'node:test';
import { run } from '../../../test/support/server/test-lua.ts';

const MIB = 1024 * 1024;
const stop = new Error('stop');

/** Limits that stop a script once, so that a script which caught the stop would go on. */
function stopAfter(workMax: number) {
  let work = 0;
  return {
    onWork(units: number) {
      const wasBelow = work <= workMax;
      work += units;
      if (wasBelow && work > workMax) throw stop;
    },
  };
}

const DOUBLING = 'local t = {1} for i = 1, 40 do t = {t, t, t, t} end';

/** Each would run for minutes or more, almost all of it in one operation or library call. */
const ENDLESS: Readonly<Record<string, string>> = {
  'a while loop': 'while true do end',
  'a for loop': 'for i = 1, 0, 0 do end for i = 0, 0, 0 do end',
  'tail calls': 'local function f() return f() end f()',
  'a native iterator': 'for _ in type, 1 do end',
  'a coroutine': 'coroutine.resume(coroutine.create(function() repeat until false end))',
  'a message handler': 'xpcall(error, function() while true do end end)',
  'nested message handlers': 'local function f() xpcall(error, f) error() end f()',
  'a reader of load': 'load(math.random)',
  'a backtracking pattern': "('a'):rep(40):find(('a*'):rep(40) .. 'b')",
  'a lazy pattern': "('a'):rep(40):find(('.-'):rep(40) .. 'b')",
  'a balanced pattern': "('('):rep(1e6):find('%b()')",
  'a plain search': "('a'):rep(2e6):find(('a'):rep(1e6) .. 'b', 1, true)",
  'an insertion far below 1': 'table.insert({}, -2^31 + 1, 1)',
  'cjson.encode': `${DOUBLING} cjson.encode(t)`,
  'a sparse array': 'cjson.encode_sparse_array(false, 0) cjson.encode({[2^30] = 1})',
  'cmsgpack.pack': `${DOUBLING} cmsgpack.pack(t)`,
  'table.sort of long strings':
    "local s, t = ('a'):rep(1e6), {} for i = 1, 1e4 do t[i] = s end table.sort(t)",
  'comparisons of long strings':
    "local a, b = ('a'):rep(2e6), ('a'):rep(2e6) for i = 1, 1e4 do local _ = a == b end",
  'the parser': "loadstring(('a=1;'):rep(1e6))",
};

for (const [what, source] of Object.entries(ENDLESS)) {
  it(`the host can stop ${what}, and pcall does not catch that`, () => {
    const guarded = `pcall(function() local _; ${source.replace(/^\(/, '_ = (')} end)`;
    assert.throws(() => run(guarded, stopAfter(3_000_000)), stop);
  });
}

const GREEDY: Readonly<Record<string, string>> = {
  tables: 'local t = {} for i = 1, 1e9 do t[i] = {} end',
  'array items': 'local t = {} for i = 1, 1e9 do t[i] = i end',
  'hash entries': 'local t = {} for i = 1, 1e9 do t[-i] = i end',
  closures: 'local f for i = 1, 1e9 do local g = f f = function() return g end end',
  strings: "local t = {} for i = 1, 1e9 do t[i] = ('x'):rep(1e4) .. i end",
  coroutines: `local t = {} local function f(n) if n > 0 then f(n - 1) end coroutine.yield() end
    for i = 1, 1e9 do t[i] = coroutine.wrap(f) t[i](1000) end`,
  varargs: 'local function f(...) f(1, ...) end f()',
  'loaded chunks': "local t = {} for i = 1, 1e9 do t[i] = loadstring(('local a '):rep(100)) end",
  'the state of gmatch':
    "local t = {} for i = 1, 1e9 do t[i] = (('x'):rep(1e4) .. i):gmatch('.') end",
  concatenation: "local s = 'x' while true do s = s .. s end",
  'string.rep': "local s = ('x'):rep(2^31 - 1)",
  'table.concat': "local s, t = ('x'):rep(1e5), {} for i = 1, 1e4 do t[i] = s end table.concat(t)",
  'string.gsub': "local s = ('x'):rep(1e5) s:gsub('.', s)",
  'nested string.gsub':
    "local s = ('x'):rep(1e5) local function f() (s .. 'y'):gsub('y', f) end f()",
  'cjson.encode': `local t = {('x'):rep(1e4)} for i = 1, 40 do t = {t, t} end cjson.encode(t)`,
  'cjson.decode': "cjson.decode('[' .. ('[],'):rep(1e5) .. '1]')",
  'cmsgpack.unpack': "cmsgpack.unpack('\\221\\0\\1\\0\\0' .. ('\\144'):rep(65536))",
  'a long pattern': "string.find('', ('[a]'):rep(1e5))",
  'the parser': "error(select(2, loadstring(('a=1;'):rep(1e5))), 0)",
};

for (const [what, source] of Object.entries(GREEDY)) {
  it(`the memory limit holds for ${what}`, () => {
    assert.equal(run(source, { memoryBytesMax: 2 * MIB }), 'error: not enough memory');
  });
}

it('garbage does not count against the memory limit', () => {
  const source = `
    local shared, references, queue = ('x'):rep(1e5), {}, {}
    for i = 1, 1000 do references[i] = shared end
    for i = 1, 3e4 do
      queue[i], queue[i - 10] = {i, function() return i end, 'item ' .. i}, nil
      local key = {}
      queue[key] = true queue[key] = nil
    end
    for i = 1, 300 do references[i] = (shared .. i):sub(-20) end
    return 'done'`;
  assert.equal(run(source, { memoryBytesMax: MIB }), 'done');
});

it('a script can catch a memory error, and go on after it has let go of the memory', () => {
  const source = `
    local t = {}
    local _, message = pcall(function() for i = 1, 1e9 do t[i] = {} end end)
    t = nil
    return message .. #('x'):rep(5e5)`;
  assert.equal(run(source, { memoryBytesMax: MIB }), 'not enough memory500000');
});

it('the host can stop a script instead of giving it a memory error', () => {
  const onMemoryExhausted = () => {
    throw stop;
  };
  assert.throws(() => run("pcall(string.rep, 'x', 1e9)", { onMemoryExhausted }), stop);
});

it('nesting ends in a Lua error wherever a script controls it', () => {
  const cases: readonly (readonly [string, RegExp])[] = [
    ["cjson.decode_max_depth(1e9) cjson.decode(('['):rep(1e6))", /too many nested/],
    ['local t = {} t[1] = t cjson.encode_max_depth(1e9) cjson.encode(t)', /excessive nesting/],
    ["cmsgpack.unpack(('\\145'):rep(1e6))", /stack overflow/],
    ["assert(loadstring('return ' .. ('{'):rep(1e6)))", /too many syntax levels/],
    [
      `local t, source = {}, 'local t = ... return ' .. ('-('):rep(45) .. 't.x' .. (')'):rep(45)
       setmetatable(t, {__index = loadstring(source)}) return t.x`,
      /C stack overflow/,
    ],
  ];
  for (const [source, expected] of cases) assert.match(String(run(source)), expected);
});

it('a long pattern does not use the stack', () => {
  assert.equal(run("return #('a'):rep(1e5):match(('a?'):rep(1e5))"), 1e5);
});
