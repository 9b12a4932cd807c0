import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { fromMillis } from '../causality/hybrid-clock.ts';
import {
  BACKGROUND,
  type Circumstances,
  createPeerIssuer,
  findCutoff,
  findOpenCutoff,
  type Issuer,
  judgeWrite,
  WAITING_CLIENT,
} from './write-guard.ts';

const CUTOFF = 100;
const ORDINARY: Circumstances = { isResuming: false, isHeldUp: false, overwrittenTime: 0 };
const CIRCUMSTANCES: readonly Circumstances[] = [
  { ...ORDINARY, isResuming: true },
  { ...ORDINARY, isHeldUp: true },
  { ...ORDINARY, overwrittenTime: CUTOFF },
  { ...ORDINARY, overwrittenTime: CUTOFF + 1 },
];

test('only a value after the cutoff drops a write, and only an unknown client delays it', () => {
  const judge = (issuer: Issuer) => CIRCUMSTANCES.map((each) => judgeWrite(issuer, each));
  deepEqual(judge(WAITING_CLIENT), ['wait', 'run', 'run', 'run']);
  deepEqual(judge(createPeerIssuer(0)), ['run', 'wait', 'run', 'run']);
  deepEqual(judge(BACKGROUND), ['run', 'run', 'run', 'run']);
  deepEqual(judge({ kind: 'client', cutoff: CUTOFF }), ['run', 'run', 'run', 'drop']);
  deepEqual(judge(createPeerIssuer(0, CUTOFF)), ['run', 'run', 'run', 'drop']);
});

test('a cutoff is the earliest time at which the client may have written elsewhere', () => {
  const end = { ownWallMs: 50_000, clusterMs: 50_000, waitedMs: 0, pausedMs: undefined };
  equal(findCutoff({ ...end, waitedMs: 899 }), undefined);
  equal(findCutoff({ ...end, waitedMs: 1_000 }), fromMillis(49_800));
  const paused = { ...end, pausedMs: 1_000 };
  equal(findCutoff(paused), fromMillis(49_050));
  equal(findCutoff({ ...paused, hasRunningCommands: true }), fromMillis(49_300));
  equal(findOpenCutoff(paused), undefined);
  equal(findOpenCutoff({ ...end, pausedMs: 5_000 }), fromMillis(45_800));
  equal(findCutoff({ ...paused, waitedMs: 3_000 }), fromMillis(47_800));
  equal(findCutoff({ ...paused, ownWallMs: 90_000 }), fromMillis(49_050));
  equal(findCutoff({ ...paused, ownWallMs: 10_000 }), fromMillis(46_050));
});
