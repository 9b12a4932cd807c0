import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '../../base/host/node-log.ts';
import { EventLog, mergeEvents } from './events.ts';

function startNode(name: string, clock: { ms: number }) {
  const events = new EventLog(name, () => clock.ms);
  return { events, log: events.tap(silentLog) };
}

test('an event that several nodes report appears once, and again when it recurs', () => {
  const clock = { ms: 0 };
  const nodes = ['n1', 'n2'].map((name) => startNode(name, clock));
  for (const ms of [0, 60_000]) {
    clock.ms = ms;
    for (const { log } of nodes) {
      log.warn('node down', { member: 'n3' });
      log.info('flushed', { table: 1 });
      clock.ms += 500;
    }
  }
  const event = { level: 'warning', text: 'n3 went down', nodes: ['n1', 'n2'] };
  deepEqual(mergeEvents(nodes.flatMap(({ events }) => events.list(false))), [
    { atMs: 60_000, ...event },
    { atMs: 0, ...event },
  ]);
});

test('failed logins are for administrators, and cannot displace other events', () => {
  const { events, log } = startNode('n1', { ms: 0 });
  log.info('node started');
  for (let user = 0; user < 1_000; user++) log.warn('login failed', { user });
  deepEqual(
    events.list(false).map(({ text }) => text),
    ['n1 started'],
  );
  equal(events.list(true).length, 201);
});
