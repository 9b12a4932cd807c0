// The sweep's cases for clients that wait for keys.

import { constant, linear, type SweepCase } from '../sweep-case.ts';

const GROUP = 'XGROUP CREATE @k g 0 MKSTREAM';
const GROUPS = 'each XGROUP CREATE @k# g 0 MKSTREAM';
const READ_GROUP = 'XREADGROUP GROUP g c# COUNT 1 BLOCK 0 STREAMS';
/** Across groups, a list with pages takes more runs. A list of these jobs has pages even at n. */
const JOB = '%#_with_a_payload';

export const BLOCKING_CASES: readonly SweepCase[] = [
  ...linear(
    'keys',
    'waiter BLPOP {@k#} 0; RPUSH @k$n %1 => %1',
    'waiter BRPOP {@k#} 0; each RPUSH @k# %1 => %1',
    'waiter BLMPOP 0 $n {@k#} LEFT; RPUSH @k$n %1 => %1',
    'waiter BZPOPMIN {@k#} 0; ZADD @k$n 1 %1 => %1',
    'waiter BZPOPMAX {@k#} 0; ZADD @k$n 1 %1 => %1',
    'waiter BZMPOP 0 $n {@k#} MIN; ZADD @k$n 1 %1 => %1',
    'waiter XREAD BLOCK 0 STREAMS {@k#} {$}; XADD @k$n * f %1 => %1',
    `${GROUPS} | waiter ${READ_GROUP} {@k#} {>}; XADD @k$n * f %1 => %1`,
    'BLPOP {@k#} 0.05 => nil',
    'waiter BLPOP {@k#} 0 | close; RPUSH @k1 %1; LPOP @k1 => %1',
    'waiter XREAD BLOCK 0 STREAMS {@k#} {5} | each XADD @k# 1 f v; XADD @k1 6 f %1 => %1',
  ),
  ...linear(
    'waiting clients',
    'waiters BLPOP @k 0; RPUSH @k {%#} => {%#}',
    'waiters BRPOP @k 0; each RPUSH @k %# => {%#}',
    'waiters BLPOP @shared @k# 0; each RPUSH @k# %# => {%#}',
    'waiters BLMPOP 0 1 @k LEFT; RPUSH @k {%#} => {%#}',
    `waiters BLMOVE @k @to# LEFT LEFT 0; RPUSH @k {${JOB}} => {${JOB}}`,
    'waiters BRPOPLPUSH @k @k 0; RPUSH @k %1 => %1',
    'waiters BZPOPMIN @k 0; ZADD @k {# %#} => {%#}',
    'waiters BZPOPMAX @k 0; ZADD @k {# %#} => {%#}',
    'waiters BZMPOP 0 1 @k MIN; ZADD @k {# %#} => {%#}',
    'waiters XREAD BLOCK 0 STREAMS @k $; XADD @k * f %1 => %1',
    `${GROUP} | waiters ${READ_GROUP} @k >; each XADD @k * f %# => {%#}`,
    'clients BLPOP @k 0.05 => nil',
    'waiters BLPOP @k 0 | close; RPUSH @k %1; LPOP @k => %1',
  ),
  ...constant(
    'waiting clients',
    'waiters BLPOP @k 0 | RPUSH @k %1 => %1',
    'waiters BLPOP @k# 0 | RPUSH @k1 %1 => %1',
    'waiters BLPOP @a @b @c 0 | RPUSH @c %1 => %1',
    'waiters BZPOPMIN @k 0 | ZADD @k 1 %1 => %1',
    'waiters BLPOP @k# 0 | INCR @counter; SET @string v => 1 OK',
    'waiters BLPOP @k 0; other CLIENT ID; waiter BLPOP @k 0 | CLIENT UNBLOCK $reply => 1 nil',
  ),
];
