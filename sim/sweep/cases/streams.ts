// The sweep's cases for streams and their consumer groups.

import { constant, linear, type SweepCase } from '../sweep-case.ts';

const STREAM = 'each XADD @k #-1 f %#';
const GROUP = `${STREAM}; XGROUP CREATE @k g 0`;
const PENDING = `${GROUP}; XREADGROUP GROUP g c STREAMS @k >`;
const CLAIM = 'XREADGROUP GROUP g d COUNT 1 CLAIM 0 STREAMS @k >';
const CONSUMERS = `${GROUP}; each XREADGROUP GROUP g c# COUNT 1 STREAMS @k >`;
const GROUPS = 'XADD @k 1-1 f %1; each XGROUP CREATE @k g# 0';
const PRODUCERS = 'each XADD @k IDMP p# m * f v';
const STREAMS = 'each XADD @k# 1-1 f %#';

export const STREAM_CASES: readonly SweepCase[] = [
  ...constant(
    'elements',
    `${STREAM} | XADD @k MAXLEN $n $n-2 f %0 => $n-2`,
    `${STREAM} | XTRIM @k MINID 2 => 1`,
    `${STREAM} | XDEL @k 1-1 => 1`,
    `${STREAM} | XLEN @k => $n`,
    `${STREAM} | XRANGE @k - + COUNT 1 => %1`,
    `${STREAM} | XREVRANGE @k + - COUNT 1 => %$n`,
    `${STREAM} | XSETID @k $n-2 => OK`,
    `${STREAM} | XCFGSET @k IDMP-MAXSIZE 10 => OK`,
    `${STREAM} | XIDMPRECORD @k p m 1-1 => OK`,
    `${STREAM} | XREAD COUNT 1 STREAMS @k 0 => %1`,
    `${STREAM} | XGROUP CREATE @k g 0 => OK`,
    `${GROUP} | XREADGROUP GROUP g c COUNT 1 STREAMS @k > => %1`,
    `${PENDING} | XREADGROUP GROUP g c COUNT 1 STREAMS @k 0 => %1`,
    // The first CLAIM of a group builds its index.
    `${PENDING}; ${CLAIM} | ${CLAIM} => %2`,
    `${PENDING} | XDELEX @k DELREF IDS 1 1-1 => 1`,
    `${PENDING} | XACKDEL @k g IDS 1 1-1 => 1`,
    `${PENDING} | XGROUP SETID @k g 0 => OK`,
    `${PENDING} | XGROUP CREATECONSUMER @k g d => 1`,
    `${PENDING} | XACK @k g 1-1 => 1`,
    `${PENDING} | XNACK @k g FAIL IDS 1 1-1 => 1`,
    `${PENDING} | XPENDING @k g => $n`,
    `${PENDING} | XPENDING @k g - + 1 c => 1-1`,
    `${PENDING} | XCLAIM @k g d 0 1-1 => %1`,
    `${PENDING} | XAUTOCLAIM @k g d 0 0 COUNT 1 => %1`,
    `${PENDING} | XINFO STREAM @k => $n`,
    `${PENDING} | XINFO GROUPS @k => $n`,
    `${PENDING} | XINFO CONSUMERS @k g => $n`,
  ),
  ...linear(
    'elements',
    `${STREAM} | XRANGE @k - + => {%#}`,
    `${STREAM} | XREAD STREAMS @k 0 => {%#}`,
    `${GROUP} | XREADGROUP GROUP g c STREAMS @k > => {%#}`,
    `${PENDING} | XREADGROUP GROUP g d CLAIM 0 STREAMS @k > => {%#}`,
    `${PENDING} | XTRIM @k MAXLEN 0 DELREF => $n`,
    `${PENDING} | XPENDING @k g - + $n => {#-1}`,
    `${PENDING} | XAUTOCLAIM @k g d 0 0 COUNT $n => %1`,
    `${PENDING} | XINFO STREAM @k FULL COUNT 0 => {%#}`,
    `${PENDING} | XGROUP DELCONSUMER @k g c => $n`,
    `${PENDING} | XGROUP DESTROY @k g => 1`,
  ),
  ...linear(
    'arguments',
    'XADD @k 1-1 {f# %#} => 1-1',
    `${STREAM} | XDEL @k {#-1} => $n`,
    `${PENDING} | XDELEX @k DELREF IDS $n {#-1} => 1`,
    `${PENDING} | XACKDEL @k g ACKED IDS $n {#-1} => 1`,
    `${PENDING} | XACK @k g {#-1} => $n`,
    `${PENDING} | XNACK @k g FAIL IDS $n {#-1} => $n`,
    `${PENDING} | XCLAIM @k g d 0 {#-1} => {%#}`,
  ),
  ...linear(
    'keys',
    `${STREAMS} | XREAD STREAMS {@k#} {0} => {%#}`,
    `${STREAMS}; each XGROUP CREATE @k# g 0 | XREADGROUP GROUP g c STREAMS {@k#} {>} => {%#}`,
  ),
  ...constant(
    'consumers',
    `${CONSUMERS}; XADD @k * f %0 | XREADGROUP GROUP g c1 STREAMS @k > => %0`,
    `${CONSUMERS} | XACK @k g 1-1 => 1`,
    `${CONSUMERS} | XAUTOCLAIM @k g d 0 0 COUNT 1 => %1`,
    `${CONSUMERS} | XPENDING @k g - + 1 c$n => $n-1`,
    `${CONSUMERS} | XGROUP DELCONSUMER @k g c1 => 1`,
    `${CONSUMERS} | XINFO GROUPS @k => $n`,
    `${GROUPS} | XADD @k MAXLEN 1 2-1 f v => 2-1`,
    `${GROUPS} | XREADGROUP GROUP g1 c STREAMS @k > => %1`,
    `${GROUPS} | XINFO STREAM @k => $n`,
    `${GROUPS} | XGROUP DESTROY @k g1 => 1`,
    `${PRODUCERS} | XADD @k IDMP p1 other * f v => 17…`,
  ),
  ...linear(
    'consumers',
    `${CONSUMERS} | XPENDING @k g => {c#}`,
    `${CONSUMERS} | XINFO CONSUMERS @k g => {c#}`,
    `${CONSUMERS} | XINFO STREAM @k FULL => {c#}`,
    `${CONSUMERS} | XACK @k g {#-1} => $n`,
    `${CONSUMERS} | XCLAIM @k g d 0 {#-1} => {%#}`,
    `${CONSUMERS} | XGROUP DESTROY @k g => 1`,
    `${CONSUMERS} | COPY @k @to => 1`,
    `${CONSUMERS} | DUMP @k => …`,
    `${CONSUMERS}; DUMP @k | RESTORE @to 0 $reply => OK`,
    `${GROUPS}; DUMP @k | RESTORE @to 0 $reply => OK`,
    `${GROUPS} | XINFO GROUPS @k => {g#}`,
    `${GROUPS} | XDELEX @k DELREF IDS 1 1-1 => 1`,
  ),
  ...linear(
    'commands',
    `${STREAM} => $n-1`,
    `${GROUP} | each XREADGROUP GROUP g c# COUNT 1 STREAMS @k > => {%#}`,
  ),
];
