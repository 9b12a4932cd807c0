// Starts this release beside a node of release 0.3.0, and then follows the advice in its log.
// sim/tests/cluster/node/control/members/releases.test.ts has the simulated counterpart.

import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { PROGRAM, type RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { installRelease } from '../support/earlier-release.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';

const ADVICE = 'Stop all nodes and start them with release 0.5.0, or upgrade the older nodes';

test('a node of 0.3.0 is refused until it is upgraded', requires('the git history'), async (t) => {
  const program = await installRelease('af0b58be', t);
  const cluster = await startCluster({ nodes: 2, program, owner: t });
  const [first] = cluster.nodes as [RunningNode];
  const send = async (...words: readonly string[]) => {
    const connection = await first.connect();
    return await connection.sendWords(words).finally(() => connection.close());
  };
  equal(await send('SET', 'key', 'value'), 'OK');
  for (const node of cluster.nodes) node.program = PROGRAM;
  const upgradeSecond = async () => {
    await until('the log names the way', () => first.log.includes(ADVICE));
    await cluster.kill(1, 'SIGTERM');
    await cluster.restart(1);
  };
  await cluster.kill(0, 'SIGTERM');
  await Promise.all([cluster.restart(0), upgradeSecond()]);
  await first.sees(2);
  equal(String(await send('GET', 'key')), 'value');
});
