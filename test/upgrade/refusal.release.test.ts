// Starts this release beside nodes of releases that it refuses, and then follows the advice in its
// log. sim/tests/cluster/node/control/members/releases.test.ts has the simulated counterpart.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { OLDEST_RELEASE, OWN_RELEASE } from '../../src/base/release.ts';
import { PROGRAM, type RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { installRelease, PREVIOUS_RELEASE } from '../support/earlier-release.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';
import { SteadyClient } from './steady-client.ts';
import { readRelease, waitUntilSafeToStop } from './upgrade-clients.ts';

const PREREQUISITES = requires('the git history');
const ADVICE = 'the release of the newest node, or upgrade the older nodes to 0.7.0 first';
const ROUNDS_PER_NODE = 5;
const CASES = [
  { name: '0.3.0', commit: 'af0b58be', upgradesTo: 'this release' },
  { name: '0.6.0', commit: 'd26b14e3', upgradesTo: 'this release' },
  { name: '0.6.0', commit: 'd26b14e3', upgradesTo: '0.7.0' },
] as const;

for (const { name, commit, upgradesTo } of CASES) {
  test(`a node of ${name} is refused until it runs ${upgradesTo}`, PREREQUISITES, async (t) => {
    const program = await installRelease(commit, t);
    const cluster = await startCluster({ nodes: 2, program, owner: t });
    const [first, second] = cluster.nodes as [RunningNode, RunningNode];
    equal(await send(first, 'SET', 'key', 'value'), 'OK');
    first.program = PROGRAM;
    second.program = upgradesTo === '0.7.0' ? await installRelease(PREVIOUS_RELEASE, t) : PROGRAM;
    const upgradeSecond = async () => {
      await until('the log names the way', () => first.log.includes(ADVICE));
      await cluster.kill(1, 'SIGTERM');
      await cluster.restart(1);
    };
    await cluster.kill(0, 'SIGTERM');
    await Promise.all([cluster.restart(0), upgradeSecond()]);
    for (const node of cluster.nodes) {
      await node.sees(2);
      equal(String(await send(node, 'GET', 'key')), 'value');
    }
  });
}

test('nodes of 0.7.0 that hold their own upgrade open are admitted', PREREQUISITES, async (t) => {
  const cluster = await startCluster({
    nodes: 4,
    dataCenters: ['east', 'east', 'west', 'west'],
    configuration: '[[keyspaces]]\nnumber = 0\nname = "default"\nn = { east = 2, west = 2 }\n',
    program: await installRelease(PREVIOUS_RELEASE, t),
    env: { KVORUM_HOLD_UPGRADE: 'true' },
    owner: t,
  });
  const client = new SteadyClient();
  // The controller comes last, because it would record release 0.7.0 at once.
  for (const [index, node] of [...cluster.nodes.entries()].reverse()) {
    await waitUntilSafeToStop(cluster, index);
    ok((await readRelease(node)) < OLDEST_RELEASE);
    await node.kill('SIGTERM');
    node.program = PROGRAM;
    node.env = {};
    await node.start();
    for (const each of cluster.nodes) {
      await each.sees(cluster.nodes.length);
      const rounds = client.rounds + ROUNDS_PER_NODE;
      await client.serveDuring(each, async () => {
        await until('the node serves', () => client.rounds >= rounds);
      });
    }
  }
  for (const node of cluster.nodes) {
    await until('the upgrade is finished', async () => (await readRelease(node)) === OWN_RELEASE);
    await client.checkValues(node);
  }
});

async function send(node: RunningNode, ...words: readonly string[]) {
  const connection = await node.connect();
  return await connection.sendWords(words).finally(() => connection.close());
}
