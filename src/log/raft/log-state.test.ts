import { deepEqual, equal, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { firstPositionOf } from '../../dynamo/causality/position.ts';
import {
  EMPTY_LOG,
  epochOf,
  isUpToDate,
  type LogState,
  trimmedTo,
  withEntry,
  withLeadersEntries,
} from './log-state.ts';

const entry = (position: number, epoch = 1) => ({ position, epoch, items: Buffer.alloc(0) });
const LOG: LogState = { ...EMPTY_LOG, base: 10, entries: [entry(12), entry(15)] };

/** Returns the base and the positions of the follower's log, or undefined for a mismatch. */
function receive(previous: number, positions: number[], maySkip = false, committed = 10) {
  const entries = positions.map((position) => entry(position));
  const sent = { previous, entries, maySkip, epoch: 1, settled: previous };
  const next = withLeadersEntries(LOG, sent, committed);
  return next && [next.base, ...next.entries.map(({ position }) => position)];
}

test('a follower appends only after a position that it has', () => {
  deepEqual(receive(15, [16, 20]), [10, 12, 15, 16, 20]);
  deepEqual(receive(4, [10, 12, 15, 16]), [10, 12, 15, 16]);
  equal(receive(16, [20]), undefined);
  equal(receive(13, [20]), undefined);
});

test('a late message removes nothing, and a conflict removes everything after it', () => {
  deepEqual(receive(10, [12]), [10, 12, 15]);
  deepEqual(receive(4, [7]), [10, 12, 15]);
  deepEqual(receive(10, [40]), [10, 40]);
  deepEqual(receive(12, [40]), [10, 12, 40]);
  throws(() => receive(10, [40], false, 12), /a committed entry is final/);
});

test('a follower skips trimmed entries only if it must, and keeps their epoch', () => {
  deepEqual(receive(30, [31], true), [30, 31]);
  deepEqual(receive(15, [31], true), [10, 12, 15, 31]);
  const sent = { previous: 30, entries: [], maySkip: true, epoch: 9, settled: 30 };
  equal(epochOf(withLeadersEntries(LOG, sent, 10) as LogState), 9);
});

test('trimming keeps the last position and epoch', () => {
  const log = trimmedTo({ ...LOG, entries: [entry(12, 3), entry(15, 4)] }, 99);
  deepEqual([log.base, epochOf(log), log.entries], [15, 4, []]);
  equal(trimmedTo(LOG, 11), LOG);
});

test('no vote goes to a log that is older than the own or a lost log', () => {
  deepEqual([isUpToDate(LOG, 14), isUpToDate(LOG, 15)], [false, true]);
  equal(isUpToDate({ ...LOG, lost: 20 }, 19), false);
});

test('a leader appends only in its own term', () => {
  const log = { ...LOG, term: 3 };
  equal(withEntry(log, entry(firstPositionOf(3))).entries.length, 3);
  throws(() => withEntry(log, entry(firstPositionOf(2))), /own term/);
});
