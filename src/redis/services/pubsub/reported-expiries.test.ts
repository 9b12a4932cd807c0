import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import type { ServerLink } from '../../../cluster/node/server-link.ts';
import { NO_CONNECTION, type Publication } from './publication.ts';
import { GENERATION_MS, GENERATION_SIZE, ReportedExpiries } from './reported-expiries.ts';

const CHANNEL = Buffer.from('__keyevent@0__:expired');

function createTally() {
  const state = { nowMs: 0, losses: 0 };
  const reports = { countNeededReports: () => 2, countsReportOf: () => true };
  const servers = { expiries: reports } as unknown as ServerLink;
  const clock = { monotonicMs: () => state.nowMs };
  return { state, expiries: new ReportedExpiries({ clock, servers }, () => state.losses++) };
}

function reportOf(reporter: number, { expiredAtMs = 1_000, key = 'key', time = 1 } = {}) {
  return {
    connection: NO_CONNECTION,
    ranks: [{ keyId: 7, rank: { originTime: 1, originNode: 1, time, isRead: true } }],
    message: { scope: 'channels', channel: CHANNEL, text: Buffer.from(key) },
    isCounted: false,
    expiry: { expiredAtMs, reporter },
  } satisfies Publication;
}

test('the report of the second replica makes the event, and no other report does', () => {
  const { expiries } = createTally();
  const events = [1, 1, 2, 3, 4, 1].map((node) => expiries.add(reportOf(node)) !== undefined);
  deepEqual(events, [false, false, true, false, false, false]);
});

test('the reports of different keys or times do not add up', () => {
  const { expiries } = createTally();
  equal(expiries.add(reportOf(1)), undefined);
  equal(expiries.add(reportOf(2, { expiredAtMs: 1_001 })), undefined);
  equal(expiries.add(reportOf(2, { key: 'other' })), undefined);
});

test('the event has the rank of the last write that any replica has seen', () => {
  const { expiries } = createTally();
  expiries.add(reportOf(1, { time: 9 }));
  equal(expiries.add(reportOf(2, { time: 8 }))?.ranks[0]?.rank.time, 9);
});

test('a report that stays alone is forgotten without a loss', () => {
  const { expiries, state } = createTally();
  expiries.add(reportOf(1));
  state.nowMs += 2 * GENERATION_MS;
  deepEqual([expiries.add(reportOf(2)), state.losses], [undefined, 0]);
});

test('reports are lost only if the replicas are too far apart', () => {
  const { expiries, state } = createTally();
  const countEvents = (reporter: number, from: number, count: number) => {
    let events = 0;
    for (let expiredAtMs = from; expiredAtMs < from + count; expiredAtMs++) {
      if (expiries.add(reportOf(reporter, { expiredAtMs }))) events += 1;
    }
    return events;
  };
  const counts = [1, 2, 3].map((reporter) => countEvents(reporter, 0, GENERATION_SIZE));
  deepEqual([counts, state.losses], [[0, GENERATION_SIZE, 0], 0]);
  countEvents(1, GENERATION_SIZE, 2 * GENERATION_SIZE + 1);
  equal(state.losses, 1);
});
