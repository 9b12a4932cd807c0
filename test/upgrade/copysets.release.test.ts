// A cluster that has grown under release 0.2.0 is stopped and upgraded, and then converted to
// copysets under load. sim/tests/cluster/topology/copysets.long.test.ts simulates the conversion.

import { deepEqual, doesNotMatch, equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import type { ExplanationResponse } from '../../src/server/api/keys.ts';
import type { StatusResponse } from '../../src/server/api/status.ts';
import { PROGRAM, type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { installRelease } from '../support/earlier-release.ts';
import { untilMembersAre } from '../support/machine-processes.ts';
import { requires } from '../support/tools.ts';
import { SteadyClient } from './steady-client.ts';

const PREREQUISITES = requires('the git history');
const SCATTERING_RELEASE = '2855d45d';
const NAMES = ['n1', 'n2', 'n3', 'n4', 'n5'];
const SAMPLED_KEYS = 100;

test('a grown cluster of 0.2.0 is upgraded and converted under load', PREREQUISITES, async (t) => {
  const program = await installRelease(SCATTERING_RELEASE, t);
  const cluster = await startCluster({ nodes: 3, owner: t, program });
  const first = cluster.nodes[0] as RunningNode;
  const kvorum = (...args: string[]) => runKvorum([...args, '--url', first.httpUrl]);
  const untilSettled = async () => {
    for (const node of cluster.nodes) await untilMembersAre(node, NAMES);
  };
  // Release 0.2.0 scatters the slots only if the cluster has a key.
  const url = `${first.httpUrl}/v1/keyspaces/default/keys/kept`;
  equal((await fetch(url, { method: 'PUT', body: 'yes' })).status, 204);
  while (cluster.nodes.length < NAMES.length) await cluster.join();
  await untilSettled();
  equal((await kvorum('plan', '--spread', 'default', '--yes')).code, 0);
  const client = new SteadyClient();
  await untilSettled();
  const scattered = await readPlacement(first);

  await t.test('the upgrade moves no slot, and status advises the conversion', async () => {
    await Promise.all(NAMES.map((_, node) => cluster.kill(node, 'SIGTERM')));
    for (const node of cluster.nodes) node.program = PROGRAM;
    await Promise.all(NAMES.map((_, node) => cluster.restart(node)));
    await untilSettled();
    deepEqual(await readPlacement(first), scattered);
    const { stdout } = await kvorum('status');
    match(stdout, /5 nodes are scattered over \d+ replica groups/);
    match(stdout, /Healthy/);
  });
  await t.test('no request fails during the conversion', async () => {
    await client.serveDuring(first, async () => {
      match((await kvorum('plan', '--copysets', '--yes')).stdout, /^\d+ slots move/);
      await untilSettled();
    });
    equal(new Set((await readPlacement(first)).replicas).size, NAMES.length);
    doesNotMatch((await kvorum('status')).stdout, /scattered/);
    match((await kvorum('plan', '--copysets')).stdout, /in copysets already/);
  });
  await t.test('no acknowledged write is lost', async () => {
    t.diagnostic(`${client.rounds} pipelines`);
    await client.checkValues(first);
    equal(await (await fetch(url)).text(), 'yes');
  });
});

/** Returns the owners of all slots, and the ordered replicas of some keys. */
async function readPlacement({ httpUrl }: RunningNode) {
  const { owners } = (await (await fetch(`${httpUrl}/v1/status`)).json()) as StatusResponse;
  const replicas: string[] = [];
  for (let number = 0; number < SAMPLED_KEYS; number++) {
    const response = await fetch(
      `${httpUrl}/v1/keyspaces/default/keys/sample${number}/explanation`,
    );
    const explanation = (await response.json()) as ExplanationResponse;
    replicas.push(explanation.replicas.map(({ node }) => node).join());
  }
  return { owners, replicas };
}
