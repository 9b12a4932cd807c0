// The holder of a lease relies on the marks of the entries that it has not applied. Its lease ends
// when it gives up a mark or an entry.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { loseRequests } from '../../../../cluster/led-group.ts';
import { LeaseScenario } from '../../../../scenarios/test-lease-scenario.ts';

const REQUEST_MS = 1_000;

test('a holder that misses a commit does not answer alone when its marks are gone', async () => {
  const s = await LeaseScenario.held('n2', { requestMs: REQUEST_MS });
  await s.world.runFor(500);
  let hasEntry = false;
  loseRequests(s.world, (request, _from, to) => {
    if (request.kind !== 'log-append' || to !== 'n1') return false;
    if (hasEntry) return true;
    hasEntry = request.entries.length > 0;
    return false;
  });
  const client = await s.connect('n2', 'MULTI', 'INCR {k}first', 'INCR {k}second');
  deepEqual(await s.send(client, 'EXEC'), [1, 1]);
  // This read gives up the marks of both keys, and repairs only its own key.
  equal(await s.run('n1', 'GET {k}first'), '1');
  await s.world.runFor(2 * REQUEST_MS);
  equal(await s.run('n1', 'GET {k}second'), '1');
});

test('a holder that skips entries gives up its lease', async () => {
  const s = await LeaseScenario.start();
  await s.run('n2', 'INCR k');
  const heal = loseRequests(s.world, ({ kind }, _from, to) => kind === 'log-append' && to === 'n1');
  equal(await s.run('n2', 'INCR k'), 2);
  await s.world.runFor(3_000);
  // The next leader has no entries in memory for n1.
  for (const name of ['n2', 'n3']) await s.restart(name);
  s.keepReading('n1');
  await s.untilHeld('n1');
  heal();
  equal(await s.run('n2', 'INCR k'), 3);
  deepEqual(await s.read('n1', 'GET other'), { reply: null, isLocal: false });
  equal(await s.run('n1', 'GET k'), '3');
});
