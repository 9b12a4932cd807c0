// The sweep's cases for transactions, scripts and functions.

import { constant, linear, type SweepCase, upTo } from '../sweep-case.ts';

const STRINGS = 'MSET {@k# %#}';
const READ_ALL = `"local v for _, k in ipairs(KEYS) do v = redis.call('GET', k) end return v"`;
const FUNCTION = `function(keys) return redis.call('GET', keys[1]) end`;
const OPTIONS = `{ function_name = '@function', callback = ${FUNCTION}, flags = { 'no-writes' } }`;
export const LIBRARY = `FUNCTION LOAD "#!lua name=@library\nredis.register_function(${OPTIONS})"`;
const REGISTER = `redis.register_function('@function#', function() return 7 end)`;
export const LIBRARIES = `FUNCTION FLUSH; each FUNCTION LOAD "#!lua name=@library#\n${REGISTER}"`;
const SCRIPTS = `each SCRIPT LOAD "return '@#'"`;

export const TRANSACTION_CASES: readonly SweepCase[] = [
  ...linear(
    'keys',
    `${STRINGS} | WATCH {@k#}; MULTI; INCR @counter; EXEC => 1`,
    'each WATCH @k#; MULTI; INCR @counter; EXEC => 1',
    'WATCH {@k#} | UNWATCH => OK',
    `WATCH {@k#} | other ${STRINGS}; MULTI; INCR @counter; EXEC => nil`,
    `${STRINGS} | EVAL ${READ_ALL} $n {@k#} => %$n`,
    `${STRINGS} | EVAL_RO ${READ_ALL} $n {@k#} => %$n`,
    `${STRINGS}; SCRIPT LOAD ${READ_ALL} | EVALSHA $reply $n {@k#} => %$n`,
    `${STRINGS}; SCRIPT LOAD ${READ_ALL} | EVALSHA_RO $reply $n {@k#} => %$n`,
    `${STRINGS}; ${LIBRARY} | FCALL @function $n {@k#} => %1`,
    `${STRINGS}; ${LIBRARY} | FCALL_RO @function $n {@k#} => %1`,
    `EVAL "for i = 1, $n do redis.call('INCR', '@undeclared' .. i) end return 7" 1 @k => 7`,
  ),
  ...upTo(
    9_000,
    linear(
      'arguments',
      'EVAL "return ARGV" 0 {%#} => {%#}',
      'SCRIPT LOAD "return 1" | SCRIPT EXISTS {$reply} => 1',
    ),
  ),
  ...linear(
    'commands',
    'MULTI; each INCR @k#; DISCARD => OK',
    'MULTI; INCR @k; each PUBLISH @c# m; EXEC => 1 0',
    `MULTI; each EVAL "return redis.call('INCR', KEYS[1])" 1 @k; EXEC => $n`,
    `SET @k v | EVAL "for i = 1, $n do redis.call('DUMP', KEYS[1]) end return 7" 1 @k => 7`,
    'each SCRIPT DEBUG NO => OK',
    'each SCRIPT KILL => NOTBUSY…',
    'each FUNCTION KILL => NOTBUSY…',
  ),
  ...upTo(
    20_000,
    linear(
      'bytes',
      `EVAL "return '@$bytes'" 0 => @$bytes`,
      `SCRIPT LOAD "return '@$bytes'" | SCRIPT SHOW $reply => return…`,
    ),
  ),
  ...linear(
    'watchers',
    'clients WATCH @k | INCR @k => 1',
    'clients WATCH @k; clients MULTI; clients INCR @k; clients EXEC => 1 nil',
  ),
  ...constant('watchers', 'clients WATCH @k# | INCR @k1 => 1'),
  ...constant(
    'definitions',
    `${SCRIPTS} | SCRIPT LOAD "return '@'" => …`,
    `${SCRIPTS} | EVALSHA $reply 0 => @$n`,
    // The first call after a change builds the index of the functions.
    `${LIBRARIES}; FCALL @function1 0 | FCALL @function1 0 => 7`,
  ),
  ...linear(
    'definitions',
    `${SCRIPTS} | SCRIPT FLUSH => OK`,
    `FUNCTION FLUSH | FUNCTION LOAD "#!lua name=@library\n{${REGISTER}}" => @library`,
    `${LIBRARIES} | FUNCTION LIST WITHCODE => {@function#}`,
    `${LIBRARIES} | FUNCTION DUMP => …`,
    `${LIBRARIES}; FUNCTION DUMP | FUNCTION RESTORE $reply REPLACE => OK`,
    `${LIBRARIES} | FUNCTION FLUSH => OK`,
  ),
];
