// Runs the real Sentinel clients on machines with several processes, and during an upgrade.

import { equal } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { SENTINEL_OFFSET } from '../../src/tools/config/sentinel-config.ts';
import { PROGRAM, type RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { installRelease, PREVIOUS_RELEASE } from '../support/earlier-release.ts';
import { retryRoundTrip, SENTINEL_CLIENTS } from '../support/sentinel/sentinel-clients.ts';
import { requires } from '../support/tools.ts';

const PASSWORD = 'the-password-of-the-sentinel-test';
const TOOLS = requires('redis-py', 'redis-rb', 'predis');
const OPEN_SENTINEL = { KVORUM_PASSWORD: PASSWORD, KVORUM_SENTINEL_NO_AUTH: 'true' };

type ThreeNodes = [RunningNode, RunningNode, RunningNode];

/** Connects all clients, and returns a function which asserts that they reach a master. */
function connectAll(t: TestContext, sentinels: readonly RunningNode[]) {
  const ports = sentinels.map(({ port }) => port + SENTINEL_OFFSET);
  const setup = { name: 'mymaster', password: PASSWORD, ports, hasTimeouts: false };
  const clients = Object.entries(SENTINEL_CLIENTS).map(([name, connect]) => {
    return { name, client: connect(setup) };
  });
  t.after(() => Promise.all(clients.map(({ client }) => client.close())));
  return async (master: RunningNode) => {
    const checks = clients.map(async ({ name, client }) => {
      const result = await retryRoundTrip(client, name, master.name);
      equal(`${name} ${result}`, `${name} ${master.port} ${master.name}`);
    });
    await Promise.all(checks);
  };
}

test('clients switch between the shared ports of machines', TOOLS, async (t) => {
  const env = { ...OPEN_SENTINEL, KVORUM_PROCESSES: '2' };
  const cluster = await startCluster({ nodes: 3, processesMax: 2, env, owner: t });
  const [first, second] = cluster.nodes as ThreeNodes;
  const expectMaster = connectAll(t, cluster.nodes);
  await expectMaster(first);
  await cluster.kill(0);
  await expectMaster(second);
});

test('an upgraded node names the nodes of the previous release', TOOLS, async (t) => {
  const program = await installRelease(PREVIOUS_RELEASE, t);
  const env = OPEN_SENTINEL;
  const cluster = await startCluster({ nodes: 3, program, env, owner: t });
  const [first, second, third] = cluster.nodes as ThreeNodes;
  await cluster.kill(2, 'SIGTERM');
  third.program = PROGRAM;
  await cluster.restart(2);
  const expectMaster = connectAll(t, [third]);
  await expectMaster(first);
  await cluster.kill(0, 'SIGTERM');
  await expectMaster(second);
});
