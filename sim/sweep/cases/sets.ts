// The sweep's cases for sets.

import { constant, linear, type SweepCase } from '../sweep-case.ts';

const SET = 'SADD @k {%#}';
const TWO_SETS = `${SET}; SADD @b {%#}`;
const WITH_SMALL_SET = `${SET}; SADD @small %0 %1`;
const SETS = 'each SADD @k# %0 %#';

export const SET_CASES: readonly SweepCase[] = [
  ...constant(
    'elements',
    `${SET} | SADD @k %0 => 1`,
    `${SET} | SREM @k %1 => 1`,
    `${SET} | SMOVE @k @to %1 => 1`,
    `${SET} | SPOP @k => %…`,
    `${SET} | SCARD @k => $n`,
    `${SET} | SISMEMBER @k %1 => 1`,
    `${SET} | SMISMEMBER @k %1 => 1`,
    `${SET} | SRANDMEMBER @k 2 => %…`,
    `${SET} | SSCAN @k 0 => %…`,
    `${WITH_SMALL_SET} | SINTER @k @small => %1`,
    `${WITH_SMALL_SET} | SINTERCARD 2 @k @small => 1`,
    `${WITH_SMALL_SET} | SDIFF @small @k => %0`,
  ),
  ...linear(
    'elements',
    `${SET} | SMEMBERS @k => {%#}`,
    `${SET} | SPOP @k $n => {%#}`,
    `${SET}; SADD @k {other#} | SPOP @k $n => …`,
    `${SET} | SRANDMEMBER @k -$n => %…`,
    `${TWO_SETS} | SINTER @k @b => {%#}`,
    `${TWO_SETS} | SINTERSTORE @to @k @b => $n`,
    `${TWO_SETS} | SUNION @k @b => {%#}`,
    `${TWO_SETS} | SUNIONSTORE @to @k @b => $n`,
    `${TWO_SETS} | SDIFFSTORE @to @k @b => 0`,
  ),
  ...linear(
    'arguments',
    `${SET} => $n`,
    'SADD @k {#} => $n',
    `${SET} | SREM @k {%#} => $n`,
    `${SET} | SMISMEMBER @k {%#} => 1`,
  ),
  ...linear(
    'keys',
    `${SETS} | SINTER {@k#} => %0`,
    `${SETS} | SINTERSTORE @to {@k#} => 1`,
    `${SETS} | SINTERCARD $n {@k#} => 1`,
    `${SETS} | SUNION {@k#} => {%#}`,
    'each SADD @k# %# | SUNIONSTORE @to {@k#} => $n',
    `${SETS}; SADD @first {other#} | SDIFF @first {@k#} => {other#}`,
    `${SETS}; SADD @first {other#} | SDIFFSTORE @to @first {@k#} => $n`,
  ),
  ...linear('commands', 'each SADD @k %# => 1', `${SET} | each SPOP @k => {%#}`),
];
