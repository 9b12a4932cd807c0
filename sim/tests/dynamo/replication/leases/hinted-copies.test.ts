// A fallback delivers a write to both grantors, but cannot reach n1, which holds the lease. Once a
// grantor has shown or acknowledged the write, n1 must not report the key as missing.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { requestsIn } from '../../../../cluster/led-group.ts';
import { LeaseScenario } from '../../../../scenarios/test-lease-scenario.ts';

const GRANTORS = ['n2', 'n3'];
const FALLBACKS = ['n4', 'n5'];
/** A link with this delay keeps a revocation from the holder for a while, and keeps the lease. */
const SLOW_LINK_MS = 40;
/** A small copy travels in a batch, and a large copy in a request of its own. */
const VALUES = { small: 'new', large: 'new'.repeat(10_000) };

/** Returns when the fallback n4 has sent the acknowledged value of the key to both grantors. */
async function beginDelivery(value: string) {
  const s = await LeaseScenario.start({}, 5);
  const { cluster, world } = s;
  const keys = Array.from({ length: 100 }, (_, at) => `k${at}`);
  const key = keys.find((each) => cluster.holders(`0/${each}`).toSorted().join() === 'n1,n2,n3');
  ok(key !== undefined);
  world.network.partition(['n1', ...GRANTORS], FALLBACKS);
  await world.runFor(5_000);
  equal(await s.send('n4', 'SET', key, value), 'OK');
  s.keepReading('n1', [key]);
  await s.untilHeld('n1');
  for (const grantor of GRANTORS) {
    world.network.heal('n4', grantor);
    world.network.heal(grantor, 'n4');
  }
  const receivers = new Set<string>();
  world.network.onFrame = (from, to, frame) => {
    const hasCopy = requestsIn(frame).some(({ kind }) => kind.startsWith('store-'));
    if (from === 'n4' && hasCopy) receivers.add(to);
  };
  // A node that starts finds both grantors at once, so one pass delivers both hints.
  cluster.crash('n4');
  void cluster.start('n4');
  await world.runUntil(() => GRANTORS.every((grantor) => receivers.has(grantor)), 10_000);
  for (const grantor of GRANTORS) s.delay(grantor, 'n1', SLOW_LINK_MS);
  deepEqual(await s.read('n1', `GET ${key}`), { reply: null, isLocal: true });
  return { s, key };
}

for (const [size, value] of Object.entries(VALUES)) {
  test(`a grantor shows a ${size} hinted copy after the revocation`, async () => {
    const { s, key } = await beginDelivery(value);
    await s.world.runFor(5);
    equal(await s.send('n2', 'GET', key), value);
    equal(await s.send('n1', 'GET', key), value);
  });

  test(`the grantors acknowledge a ${size} hinted copy after the revocation`, async () => {
    const { s, key } = await beginDelivery(value);
    const hasHint = (name: string) => Boolean(s.node('n4').metrics().hintsPending.get(name)?.count);
    ok(GRANTORS.every(hasHint));
    while (GRANTORS.some(hasHint)) await s.world.runFor(1);
    equal(await s.send('n1', 'GET', key), value);
  });
}
