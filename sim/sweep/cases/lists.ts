// The sweep's cases for lists. The cases in which a client waits are in blocking.ts.

import { constant, linear, type SweepCase } from '../sweep-case.ts';

const LIST = 'RPUSH @k {%#}';

export const LIST_CASES: readonly SweepCase[] = [
  ...constant(
    'elements',
    `${LIST}; RPOP @k | LPUSH @k %0 => $n`,
    `${LIST}; RPOP @k | RPUSH @k %0 => $n`,
    `${LIST}; RPOP @k | LPUSHX @k %0 => $n`,
    `${LIST}; RPOP @k | RPUSHX @k %0 => $n`,
    `${LIST}; RPOP @k | LINSERT @k BEFORE %1 %0 => $n`,
    `${LIST} | LLEN @k => $n`,
    `${LIST} | LINDEX @k -1 => %$n`,
    `${LIST} | LRANGE @k -1 -1 => %$n`,
    `${LIST} | LPOS @k %1 => 0`,
    `${LIST} | LSET @k 0 %0 => OK`,
    `${LIST} | LREM @k -1 %$n => 1`,
    `${LIST} | LTRIM @k 1 -1 => OK`,
    `${LIST} | LPOP @k => %1`,
    `${LIST} | RPOP @k => %$n`,
    `${LIST} | BLPOP @k 0 => %1`,
    `${LIST} | BRPOP @k 0 => %$n`,
    `${LIST} | LMOVE @k @to LEFT RIGHT => %1`,
    `${LIST} | BLMOVE @k @to LEFT RIGHT 0 => %1`,
    `${LIST} | RPOPLPUSH @k @k => %$n`,
    `${LIST} | BRPOPLPUSH @k @to 0 => %$n`,
    `${LIST} | LMPOP 1 @k LEFT => %1`,
    `${LIST} | BLMPOP 0 1 @k LEFT => %1`,
  ),
  ...linear(
    'elements',
    `${LIST} | LRANGE @k 0 -1 => {%#}`,
    `${LIST} | RPOP @k $n => {%#}`,
    `${LIST} | LTRIM @k 0 0 => OK`,
    `${LIST}; LPOP @k | LINSERT @k AFTER %$n %0 => $n`,
    'RPUSH @k {%0 %#} | LREM @k 0 %0 => $n',
    'RPUSH @k first {%0} | LPOS @k %0 COUNT 0 => {#}',
  ),
  ...linear(
    'arguments',
    'LPUSH @k {%#} => $n',
    'RPUSH @k {%#} => $n',
    'RPUSH @k %0 | LPUSHX @k {%#}; LPOP @k => %$n',
    'RPUSH @k %0 | RPUSHX @k {%#}; RPOP @k => %$n',
  ),
  ...linear('keys', 'RPUSH @k$n %1 | LMPOP $n {@k#} LEFT => %1'),
  ...linear('commands', 'each LPUSH @k %# => $n', `${LIST} | each LMOVE @k @to LEFT RIGHT => {%#}`),
];
