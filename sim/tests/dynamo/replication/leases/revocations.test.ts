// When a lease must end before a write is acknowledged, and when it must not begin again.

import { deepEqual, equal, notEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { KvorumError } from '../../../../../src/base/errors.ts';
import type { Host } from '../../../../../src/base/host/host.ts';
import { withNextEpoch } from '../../../../../src/cluster/topology/steps.ts';
import { LATEST } from '../../../../cluster/cluster.ts';
import { encodeBatch } from '../../../../cluster/load-batches.ts';
import { LeaseScenario } from '../../../../scenarios/test-lease-scenario.ts';
import { TableGate } from '../../../../scenarios/test-load-scenario.ts';

/** A link with this delay keeps a message from its receiver for a while, and keeps the lease. */
const SLOW_LINK_MS = 40;

function findKeyOf(s: LeaseScenario, group: string): string {
  const keys = Array.from({ length: 100 }, (_, at) => `k${at}`);
  const found = keys.find((key) => s.cluster.holders(`0/${key}`).toSorted().join() === group);
  ok(found !== undefined);
  return found;
}

test('a put waits for all grants of an earlier topology', async () => {
  const s = await LeaseScenario.start({}, 4);
  const key = findKeyOf(s, 'n1,n2,n3');
  await s.run('n2', `SET ${key} old`);
  // The first grant of n2 is for another group, whose holder is a grantor of the key's lease.
  s.keepReading('n3', [findKeyOf(s, 'n2,n3,n4')]);
  await s.untilHeld('n3');
  s.keepReading('n1', [key]);
  await s.untilHeld('n1');
  const { epoch } = s.node('n2').topology;
  void s.node('n2').changeTopology(withNextEpoch);
  await s.world.runUntil(() => s.node('n2').topology.epoch > epoch, 1_000);
  s.world.network.isolate('n1');
  s.delay('n3', 'n2', 10);
  equal(s.countersOf('n2').revoked, 2);
  deepEqual(await s.read('n1', `GET ${key}`), { reply: 'old', isLocal: true });
  equal(await s.run('n2', `SET ${key} new`), 'OK');
  notEqual(await s.run('n1', `GET ${key}`), 'old');
});

/** Makes the node fail to write the tables of a load. */
function withoutTables(host: Host): Host {
  const start: Host['jobs']['start'] = (name, order) => {
    if (name === 'build') throw new KvorumError('DISK_FULL', 'the disk is full', 'Add space.');
    return host.jobs.start(name, order);
  };
  return { ...host, jobs: { start, close: () => host.jobs.close() } };
}

test('a table that the holder has missed is acknowledged after the revocation', async () => {
  const gate = new TableGate();
  const s = await LeaseScenario.held('n1', {
    saboteur: (host, name) => (name === 'n1' ? withoutTables(host) : gate.saboteur(host)),
  });
  const { loads } = s.node('n2');
  const begun = await s.world.settle(loads.begin(LATEST));
  ok(!('refusal' in begun));
  const batch = encodeBatch([{ key: 'loaded', strings: ['v'] }]);
  const loading = loads.load({ keyspace: LATEST, time: begun.time, batch });
  await s.world.runUntil(() => gate.waiting === 2);
  await s.world.runFor(20);
  for (const grantor of ['n2', 'n3']) s.delay(grantor, 'n1', SLOW_LINK_MS);
  deepEqual(await s.read('n1', 'GET loaded'), { reply: null, isLocal: true });
  gate.open();
  await s.world.settle(loading);
  equal(await s.run('n1', 'GET loaded'), 'v');
});

test('a node asks for no further lease while its disk hangs', async () => {
  const s = await LeaseScenario.held('n2');
  const { directory } = s.world.node('n1');
  directory.setPace({ syncMs: 2_000 });
  let delayedCount = 0;
  for (let count = 0; count < 60; count++) {
    if ((await s.time('n2', 'SET a 1')).tookMs > 20) delayedCount += 1;
    await s.world.runFor(100);
  }
  equal(delayedCount, 1);
  directory.setPace({ syncMs: 1 });
  await s.untilHeld('n1');
});
