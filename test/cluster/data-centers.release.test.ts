// Runs four real nodes in two data centers and kills one data center. Clients continue with
// local-quorum, and the data center receives all data after it restarts.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { hasCode } from '../../src/base/errors.ts';
import { connect } from '../../src/tools/client/kvorum-client.ts';
import { type RunningCluster, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { metricsOf } from '../support/node-metrics.ts';
import { until } from '../support/until.ts';

const EAST = [0, 1];
const WEST = [2, 3];
const CONFIGURATION = `
[[keyspaces]]
number = 0
name = "default"
n = { east = 2, west = 2 }
preset = "local-quorum"
`;

test('one of two data centers is killed: the other continues, and both converge', async (t) => {
  const dataCenters = [...EAST.map(() => 'east'), ...WEST.map(() => 'west')];
  const cluster = await startCluster({
    ...{ nodes: 4, dataCenters, configuration: CONFIGURATION, owner: t },
    flags: ['--memory', '16mb', '--gossip', 'loopback'],
  });
  await until('no node of the new cluster is rebuilding', async () => {
    const metrics = await Promise.all(cluster.nodes.map(metricsOf));
    return metrics.every((metric) => metric('kvorum_refilling_slots') === 0);
  });
  const kv = await connect({ nodes: EAST.map((index) => at(cluster, index).address) });
  t.after(() => kv.close());
  const acknowledged = new Map<string, string>();
  const write = async (count: number) => {
    const key = `key-${count}`;
    const written = await kv.put(key, `value ${count}`);
    ok(written.isApplied);
    // The west has no delay here, so both of its replicas may respond before the local neighbour.
    const { east = 0, west = 0 } = written.dataCenters;
    ok(east === 2 || (east === 1 && west === 2), JSON.stringify(written));
    acknowledged.set(key, `value ${count}`);
  };

  await t.test('consistency levels on every port, and their receipts', async () => {
    const written = await kv.put('k', 'v', { w: 'each-quorum' });
    ok(written.isApplied && (written.dataCenters.west ?? 0) >= 2, JSON.stringify(written));
    deepEqual((await kv.get('k', { r: 'local-quorum' })).dataCenters, { east: 2 });
    const path = '/v1/keyspaces/default/keys/k?r=each-quorum';
    const response = await fetch(`${at(cluster, 2).httpUrl}${path}`);
    equal(await response.text(), 'v');
    const receipt = JSON.parse(response.headers.get('x-kvorum-receipt') ?? '');
    deepEqual(receipt.dataCenters, { west: 2, east: 2 });
    const url = ['--url', at(cluster, 3).url];
    const put = await runKvorum(['put', 'k', 'w', '--w', 'each-quorum', ...url]);
    match(put.stdout, /^OK: (east|west) 2, (east|west) 2\n$/);
    const { code, stderr } = await runKvorum(['get', 'k', '--r', 'here', ...url]);
    equal(code, 2);
    match(stderr, /BAD_OPTION: .*local-quorum/);
  });

  await t.test("status and explain show each node's data center", async () => {
    const http = ['--url', at(cluster, 0).httpUrl];
    const { stdout } = await runKvorum(['status', ...http]);
    match(stdout, /Healthy: 4 of 4 nodes up \(east 2 of 2, west 2 of 2\)/);
    match(stdout, /^west +2 of 2 +2 +\d +\d+ s {2}all commands$/m);
    match(stdout, /^ {2}the loss of west would stop collections/m);
    match((await runKvorum(['explain', 'k', ...http])).stdout, /n4 in west: has n/);
    match((await runKvorum(['keyspace', 'list', ...http])).stdout, /4 \(east 2, west 2\)/);
  });

  await t.test('writes continue after kill -9 of a whole data center', async () => {
    for (let count = 0; count < 60; count++) await write(count);
    const killed = Promise.all(WEST.map((index) => cluster.kill(index)));
    for (let count = 60; count < 160; count++) await write(count);
    await killed;
    for (let count = 160; count < 200; count++) await write(count);
    for (const [key, value] of acknowledged) equal(String((await kv.get(key)).value), value);
    const path = '/v1/keyspaces/default/keys/k?w=each-quorum';
    const refused = await fetch(`${at(cluster, 0).httpUrl}${path}`, { method: 'PUT', body: 'x' });
    equal(refused.status, 503);
    match(await refused.text(), /NOT_ENOUGH_REPLICAS.*0 of the 2 replicas in data center west/);
    await rejects(
      () => kv.get('k', { r: 'each-quorum', signal: AbortSignal.timeout(500) }),
      (error: unknown) => hasCode(error, 'NO_ANSWER') || String(error).includes('Timeout'),
    );
  });

  await t.test('the restarted data center receives the missed writes', async () => {
    await Promise.all(WEST.map((index) => cluster.restart(index)));
    // A node that is back early takes over the hints for its neighbours.
    for (const index of [...EAST, ...WEST]) await waitForHintDelivery(cluster, index);
    for (const index of WEST) {
      for (const [key, value] of acknowledged) {
        const path = `/v1/keyspaces/default/keys/${key}?r=one`;
        equal(await (await fetch(`${at(cluster, index).httpUrl}${path}`)).text(), value);
      }
    }
    ok((await kv.put('k', 'x', { w: 'each-quorum' })).isApplied);
  });
});

function at(cluster: RunningCluster, index: number) {
  const node = cluster.nodes[index];
  ok(node !== undefined);
  return node;
}

/** Waits until the node has no hints left. */
async function waitForHintDelivery(cluster: RunningCluster, index: number): Promise<void> {
  await until('hints are delivered', async () => {
    const metrics = await metricsOf(at(cluster, index));
    const waiting = WEST.map((west) => {
      return metrics(`kvorum_hints_pending{node="${at(cluster, west).name}"}`, 0);
    });
    return waiting.every((count) => count === 0);
  });
}
