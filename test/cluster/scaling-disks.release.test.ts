// Real nodes on small disks scale themselves under a growing load of writes. Each disk is a tmpfs,
// which only root can mount. The test is the machine provider, behind a webhook.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { statfs } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { TopologyReport } from '../../src/cluster/node/control/members/member-changes.ts';
import { LONG_TIMEOUT } from '../support/clients/load.ts';
import { startCluster } from '../support/cluster-fixture.ts';
import { smallDisk } from '../support/small-disk.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';

const MIB = 1024 * 1024;
const DISK_MIB = 100;
/** One copy of the data is larger than a disk, so three nodes cannot hold it. */
const DATA_MIB = 110;
const VALUE_BYTES = 16 * 1024;
const KEYS = (DATA_MIB * MIB) / VALUE_BYTES;
const KEYS_PER_BATCH = 8;
/** The load rises from 0.4 to 0.8 MiB a second. */
const FIRST_PAUSE_MS = 312;

function createValue(number: number): Buffer {
  return createHash('shake256', { outputLength: VALUE_BYTES }).update(`${number}`).digest();
}

const PREREQUISITES = requires('the right to mount a tmpfs');

test('three nodes become five before their disks are full', PREREQUISITES, async (t) => {
  const disks: string[] = [];
  while (disks.length < 5) disks.push(await smallDisk(t, DISK_MIB));
  const joins: Promise<unknown>[] = [];
  const webhook = createServer(async (request, response) => {
    const { nodes } = (await json(request)) as { nodes: number };
    while (3 + joins.length < nodes) {
      const flags = ['--data', `${disks[3 + joins.length]}/data`];
      joins.push(cluster.join(0, ...flags));
    }
    response.end();
  }).listen(0, '127.0.0.1');
  t.after(() => webhook.close().closeAllConnections());
  await once(webhook, 'listening');
  const url = `http://127.0.0.1:${(webhook.address() as AddressInfo).port}/`;
  const site = { host: '127.0.0.1', peerHost: '127.0.0.1', launcher: [] };
  const cluster = await startCluster({
    nodes: 3,
    owner: t,
    sites: disks.slice(0, 3).map((disk) => ({ ...site, directory: `${disk}/data` })),
    flags: [
      ...['--memory', '48mb', '--scale', '3..5', '--scale-webhook', url],
      // The nodes share this machine, so only their disks may count as load.
      ...['--scale-up-after', '10s', '--scale-requests', '1000000'],
    ],
  });

  const redis = await cluster.connect(0, LONG_TIMEOUT);
  t.after(() => redis.close());
  let freeMibMin = DISK_MIB;
  for (let first = 0; first < KEYS; first += KEYS_PER_BATCH) {
    const numbers = Array.from({ length: KEYS_PER_BATCH }, (_, offset) => first + offset);
    const writes = numbers.map((number) => redis.send('SET', `key:${number}`, createValue(number)));
    const pause = sleep(FIRST_PAUSE_MS / (1 + first / KEYS));
    deepEqual(await Promise.all(writes), Array(KEYS_PER_BATCH).fill('OK'), `at key ${first}`);
    for (const { bavail, bsize } of await Promise.all(disks.map((disk) => statfs(disk)))) {
      freeMibMin = Math.min(freeMibMin, (bavail * bsize) / MIB);
    }
    await pause;
  }
  t.diagnostic(`the fullest disk had ${freeMibMin.toFixed(1)} MiB free`);

  await until('five nodes have their slots', async () => {
    const response = await fetch(`${cluster.nodes[0]?.httpUrl}/v1/topology`);
    const { members, moves } = (await response.json()) as TopologyReport;
    return moves === undefined && members.filter(({ slots }) => slots > 0).length === 5;
  });
  await Promise.all(joins);
  equal(joins.length, 2);
  for (let number = 0; number < KEYS; number++) {
    const value = await redis.send('GET', `key:${number}`);
    ok(value instanceof Buffer && value.equals(createValue(number)), `key:${number}`);
  }
});
