import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import type { ReplicationContext } from '../../replication/replica/context.ts';
import type { Batch } from '../execution/batch.ts';
import type { Group } from '../log/group.ts';
import { BatchPacer } from './batch-pacer.ts';

const RUN_MS = 10;

/** Runs slow batches, each of which gets the reply of the previous batch as it begins. */
function runBatches(count: number, pauseMs: number): BatchPacer {
  let nowMs = 0;
  const clock = { monotonicMs: () => nowMs, busyMs: () => 0 };
  const pacer = new BatchPacer({ clock } as ReplicationContext, {} as Group);
  const batch = { left: [], proposals: [], reads: { hasLoaded: false }, runMs: RUN_MS };
  for (let number = 0; number < count; number++) {
    pacer.noteBatchStart();
    pacer.noteReply();
    nowMs += RUN_MS;
    pacer.noteBatch(batch as unknown as Batch);
    nowMs += pauseMs;
  }
  return pacer;
}

test('overlapping batches form a series, although the last reply is a whole batch old', () => {
  equal(runBatches(8, 0).isInSeries, false);
  equal(runBatches(9, 0).isInSeries, true);
});

test('batches with pauses form no series', () => {
  equal(runBatches(100, 5).isInSeries, false);
});
