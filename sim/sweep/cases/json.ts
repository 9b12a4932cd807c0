// The sweep's cases for JSON documents. A command parses its whole document, so it takes linear
// time even where Redis documents constant time. docs/reference/limits.md says so.

import { linear, type SweepCase } from '../sweep-case.ts';

const ARRAY = 'JSON.SET @k $ [true,"a"]; JSON.ARRAPPEND @k $ {#}';
const OBJECT = 'JSON.SET @k $ "{ }"; JSON.SET @k $.a []; JSON.ARRAPPEND @k $.a {#}';
/** The tab keeps the quotes in the word. */
const STRING = '\t"b"';

export const JSON_CASES: readonly SweepCase[] = [
  ...linear(
    'elements',
    `${ARRAY} | JSON.SET @k $[0] 7 => OK`,
    `${ARRAY} | JSON.SET @k $[*] [] => OK`,
    `${ARRAY} | JSON.MERGE @k $[*] 7 => OK`,
    `${ARRAY} | JSON.GET @k $[-1] => [$n]`,
    `${ARRAY} | JSON.GET @k $..[?($[0])] => [true…`,
    `${ARRAY} | JSON.DEL @k $[2:] => $n`,
    `${ARRAY} | JSON.FORGET @k $[0] => 1`,
    `${ARRAY} | JSON.CLEAR @k $..* => $n`,
    `${ARRAY} | JSON.TYPE @k $[*] => integer`,
    `${ARRAY} | JSON.RESP @k => {#}`,
    `${ARRAY} | JSON.NUMINCRBY @k $[2:] 1 => [2,…`,
    `${ARRAY} | JSON.NUMMULTBY @k [2] 7 => 7`,
    `${ARRAY} | JSON.NUMPOWBY @k [3] 3 => 8`,
    `${ARRAY} | JSON.TOGGLE @k [0] => false`,
    `${ARRAY} | JSON.STRAPPEND @k [1] ${STRING} => 2`,
    `${ARRAY} | JSON.STRLEN @k [1] => 1`,
    `${ARRAY} | JSON.ARRPOP @k => $n`,
    `${ARRAY} | JSON.ARRTRIM @k $ 2 -1 => $n`,
    `${ARRAY} | JSON.ARRINDEX @k $ 0 => -1`,
    `${OBJECT} | JSON.ARRLEN @k a => $n`,
    `${OBJECT} | JSON.OBJKEYS @k => a`,
    `${OBJECT} | JSON.OBJLEN @k => 1`,
    `${ARRAY} | JSON.DEBUG MEMORY @k [0] => 4`,
  ),
  ...linear(
    'arguments',
    'JSON.SET @k $ [] | JSON.ARRAPPEND @k $ {#} => $n',
    'JSON.SET @k $ [] | JSON.ARRINSERT @k $ 0 {#} => $n',
    `${ARRAY} | JSON.GET @k {$[#]} => …`,
    `${ARRAY} | JSON.MSET {@k $[#] 0} => OK`,
  ),
  ...linear('keys', 'JSON.MSET {@k# $ #} => OK', 'JSON.MSET {@k# $ #} | JSON.MGET {@k#} . => {#}'),
  ...linear('bytes', 'JSON.SET @k $ ["$bytes"] | JSON.STRLEN @k [0] => $n'),
];
