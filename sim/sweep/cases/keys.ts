// The sweep's cases for commands on keys of any type, and on whole databases.

import { atLeast, constant, linear, type SweepCase, upTo } from '../sweep-case.ts';

const STRINGS = 'MSET {@k# %#}';
const HASH = 'HSET @k {%# v}';
const EXPIRING = `${HASH}; EXPIREAT @k 4000000000`;
const DATABASE = 'FLUSHALL; MSET {@k# v}';
/** The keys are in slot 15495. */
const SLOT = 'FLUSHALL; MSET {$tag@k# v}';

export const KEY_CASES: readonly SweepCase[] = [
  ...linear(
    'keys',
    `${STRINGS} | DEL {@k#} => $n`,
    `${STRINGS} | UNLINK {@k#} => $n`,
    `${STRINGS} | EXISTS {@k#} => $n`,
    `${STRINGS} | TOUCH {@k#} => $n`,
    'each HSET @k# f v | DEL {@k#} => $n',
    `RPUSH @l {#}; ${STRINGS} | SORT @l BY @k* GET @k* ALPHA => %1`,
  ),
  ...constant(
    'elements',
    `${HASH} | TYPE @k => hash`,
    `${HASH} | EXISTS @k => 1`,
    `${HASH} | EXPIRE @k 9000 => 1`,
    `${HASH} | PEXPIRE @k 9000000 => 1`,
    `${HASH} | EXPIREAT @k 4000000000 => 1`,
    `${HASH} | PEXPIREAT @k 4000000000000 => 1`,
    `${HASH} | TTL @k => -1`,
    `${HASH} | PTTL @k => -1`,
    `${EXPIRING} | EXPIRETIME @k => 4000000000`,
    `${EXPIRING} | PEXPIRETIME @k => 4000000000000`,
    `${EXPIRING} | PERSIST @k => 1`,
    `${HASH} | OBJECT ENCODING @k => …`,
    `${HASH} | OBJECT FREQ @k => "ERR An LFU…"`,
    `${HASH} | OBJECT IDLETIME @k => …`,
    `${HASH} | OBJECT REFCOUNT @k => 1`,
    `${HASH} | MEMORY USAGE @k => …`,
    'HSET $tag@k {%# v} | RENAME $tag@k $tag@to => OK',
    'HSET $tag@k {%# v} | RENAMENX $tag@k $tag@to => 1',
  ),
  ...linear(
    'elements',
    `${HASH} | DEL @k => 1`,
    `${HASH} | UNLINK @k => 1`,
    `${HASH} | COPY @k @to => 1`,
    `${HASH} | DUMP @k => …`,
    `${HASH} | DEBUG DIGEST-VALUE @k => …`,
    `${HASH}; DUMP @k | RESTORE @to 0 $reply => OK`,
    'ZADD @k {# %#}; DUMP @k | RESTORE-ASKING @to 0 $reply => OK',
    'RPUSH @k {#} | SORT @k DESC STORE @to => $n',
    'SADD @k {%#} | SORT_RO @k ALPHA => {%#}',
  ),
  ...upTo(
    4_000,
    linear(
      'arguments',
      'RPUSH @l 1; MSET {@k#_1 %#} | SORT @l {GET @k#_*} => {%#}',
      'RPUSH @l 1; MSET {@k#_1 %#} | SORT_RO @l {GET @k#_*} => {%#}',
      `${STRINGS} | DEBUG DIGEST-VALUE {@k#} => …`,
    ),
  ),
  ...linear(
    'stored keys',
    `${DATABASE} | KEYS @* => {@k#}`,
    `${DATABASE} | SCAN 0 COUNT $n => @k…`,
    `${DATABASE} | KV.SCAN 0 COUNT $n => @k…`,
    `${DATABASE} | FLUSHDB => OK`,
    `${DATABASE} | FLUSHALL => OK`,
    `${SLOT} | SCAN 0 => $tag@k…`,
    `${SLOT} | CLUSTER GETKEYSINSLOT 15495 $n => $tag@k…`,
  ),
  ...constant(
    'stored keys',
    `${DATABASE} | SCAN 0 => @k…`,
    `${DATABASE} | RANDOMKEY => @k…`,
    // The bystander's counter exists beforehand, so that its creation cannot race with the count.
    `${DATABASE}; DEL @k1; INCR bystander | DBSIZE => $n`,
    `${DATABASE} | INFO keyspace => …`,
    `${DATABASE} | SWAPDB 0 1; SWAPDB 0 1 => OK`,
    // The first listing sorts the new keys of the slot.
    `${SLOT}; KEYS * | SCAN 0 => $tag@k…`,
    `${SLOT} | CLUSTER COUNTKEYSINSLOT 15495 => $n`,
    `${SLOT} | INCR $tag@counter => 1`,
  ),
  // A sample has about a thousand keys, and so covers a smaller slot completely.
  ...atLeast(5_000, constant('stored keys', `${SLOT}; KEYS * | RANDOMKEY => $tag@k…`)),
];
