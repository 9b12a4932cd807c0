// The sweep's cases for strings, bitmaps and HyperLogLogs.

import { constant, linear, type SweepCase, upTo } from '../sweep-case.ts';

const STRING = 'SET @k $bytes';
/** The first edit moves a string into pages, which costs about as much as its SET. */
const EDITED = `${STRING}; SETRANGE @k 0 x`;
/** So does the second change of its expiry. */
const RENEWED = `${STRING}; EXPIRE @k 7000; EXPIRE @k 8000`;
const STRINGS = 'MSET {@k# %#}';

export const STRING_CASES: readonly SweepCase[] = [
  ...linear(
    'bytes',
    'SET @k $bytes => OK',
    `${STRING} | SET @k v IFEQ $bytes GET => $bytes`,
    'SETEX @k 9000 $bytes => OK',
    'PSETEX @k 9000000 $bytes => OK',
    'SETNX @k $bytes => 1',
    'APPEND @k $bytes => $n',
    'SETRANGE @k 0 $bytes => $n',
    'KV.PUT @k $bytes => applied 1',
    `${STRING} | GET @k => $bytes`,
    `${EDITED}; GET @k => $bytes`,
    `${STRING} | KV.GET @k => $bytes`,
    `${STRING} | KV.EXPLAIN @k => …`,
    `${STRING} | GETSET @k v => $bytes`,
    `${STRING} | GETDEL @k => $bytes`,
    `${STRING} | GETEX @k EX 9000 => $bytes`,
    `${STRING} | GETRANGE @k 0 -1 => $bytes`,
    `${STRING} | SUBSTR @k 0 -1 => $bytes`,
    `${STRING} | DELEX @k IFEQ $bytes => 1`,
    `${STRING} | DELIFEQ @k $bytes => 1`,
    `${STRING} | DIGEST @k => …`,
    `${STRING} | BITCOUNT @k => …`,
    'SETRANGE @k $n x | BITPOS @k 1 => …',
    `${STRING} | BITOP NOT @to @k => $n`,
    `${STRING}; SET @b xy | LCS @k @b => x`,
  ),
  ...constant(
    'bytes',
    `${STRING} | STRLEN @k => $n`,
    `${STRING} | EXISTS @k => 1`,
    `${STRING} | TYPE @k => string`,
    `${STRING} | TTL @k => -1`,
    `${STRING} | SET @k v => OK`,
    `${STRING} | DEL @k => 1`,
    `${STRING} | KV.DEL @k => applied 1`,
    `${STRING} | GETRANGE @k 0 1 => xx`,
    `${STRING} | GETBIT @k 1 => 1`,
    `${STRING} | BITFIELD_RO @k GET u8 0 => 120`,
    `${EDITED} | APPEND @k v; GETRANGE @k -2 -1 => xv`,
    `${EDITED} | SETRANGE @k 1 v; STRLEN @k => $n`,
    `${EDITED} | SETBIT @k 1 0; GETBIT @k 1 => 1 0`,
    `${EDITED} | BITFIELD @k INCRBY u8 0 1 => 121`,
    `${EDITED} | BITCOUNT @k 0 1; BITPOS @k 1 0 1 => 8 1`,
    `${EDITED} | EXPIRE @k 9000 => 1`,
    `${STRING} | EXPIRE @k 9000 => 1`,
    `${STRING} EX 9000 | PERSIST @k => 1`,
    `${RENEWED} | EXPIRE @k 9000 => 1`,
    `${RENEWED} | PERSIST @k => 1`,
    'SETRANGE $tag@k $n x | RENAME $tag@k $tag@to => OK',
    'SETRANGE @k $n x => …',
  ),
  ...linear(
    'keys',
    `${STRINGS} | MGET {@k#} => {%#}`,
    'MSET {@k# %#} => OK',
    `${STRINGS} | BITOP OR @to {@k#} => …`,
  ),
  ...upTo(4_000, linear('keys', 'MSETNX {@k# %#} => 1', 'MSETEX $n {@k# %#} EX 9000 => 1')),
  ...upTo(
    3_000,
    linear(
      'keys',
      'each PFADD @k# %1 | PFCOUNT {@k#} => 1',
      'PFADD @k %1; PFDEBUG TODENSE @k | PFCOUNT {@k} => 1',
      'each PFADD @k# %1 | PFMERGE @to {@k#} => OK',
    ),
  ),
  ...upTo(
    7_000,
    linear(
      'arguments',
      'BITFIELD @k {INCRBY u32 0 1} => $n',
      'BITFIELD @k {SET u8 #0 1} => 0',
      'SET @k x | BITFIELD_RO @k {GET u8 #} => 240',
      'PFADD @k {%#} => 1',
    ),
  ),
  ...linear(
    'commands',
    'each INCR @k => $n',
    'each DECR @k => -$n',
    'each INCRBY @k 1 => $n',
    'each DECRBY @k 1 => -$n',
    'each INCRBYFLOAT @k 1 => $n',
    'each INCREX @k BYINT 1 => $n',
    'each SET @k %# => OK',
    'SET @k %1 | each GET @k => %1',
    'PFADD @k %1 | each PFDEBUG ENCODING @k => sparse',
  ),
];
