// A node that has left is started again with the same command, as by a reboot or a container
// runtime.

import { equal, match, rejects } from 'node:assert/strict';
import { cp, rm } from 'node:fs/promises';
import { test } from 'node:test';
import type { TopologyReport } from '../../src/cluster/node/control/members/member-changes.ts';
import { type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { until } from '../support/until.ts';

const LONG_WAIT = { everyMs: 250, msMax: 240_000 };

test('a node that has left stays out until it is added again', async (t) => {
  const env = { POD_UID: 'a1' };
  const cluster = await startCluster({ nodes: 1, processesMax: 2, env, owner: t });
  const { httpUrl } = cluster.nodes[0] as RunningNode;
  const node = await cluster.join(0, '--processes', '2', '--memory', '128mb');
  const readStates = async () => {
    const topology = (await (await fetch(`${httpUrl}/v1/topology`)).json()) as TopologyReport;
    const own = topology.members.filter(({ name }) => name.startsWith(node.name));
    return topology.moves === undefined ? own.map(({ state }) => state).join() : 'moving';
  };
  const untilJoined = () => {
    return until(
      'both processes have joined',
      async () => (await readStates()) === 'in,in',
      LONG_WAIT,
    );
  };
  const leave = async () => {
    const args = ['leave', node.name, '--force', '--wait', '--url', httpUrl];
    const { code, stderr } = await runKvorum(args, { timeoutMs: LONG_WAIT.msMax });
    equal(code, 0, stderr);
    await until('it has learned', () => /n2 has left/.test(node.log), LONG_WAIT);
    await node.kill('SIGTERM');
  };
  const assertStaysOut = async () => {
    await rejects(node.start(), /did not become ready/);
    // systemd does not restart a service after this exit code.
    equal(node.exitCode, 2);
    match(node.log, /"n2" has left its cluster, and stays out/);
    match(node.log, /empty data directory/);
    equal(await readStates(), 'gone,gone');
  };
  await untilJoined();
  await node.kill('SIGTERM');
  const unaware = `${node.directory}-unaware`;
  await cp(node.directory, unaware, { recursive: true });
  await node.start();
  await leave();

  await t.test('it stays out at every restart', async () => {
    await assertStaysOut();
    await assertStaysOut();
  });

  await t.test('it joins in a new pod, and stays out when that pod restarts', async () => {
    node.env = { POD_UID: 'b2' };
    await node.start();
    await untilJoined();
    await leave();
    await assertStaysOut();
  });

  await t.test(
    'the cluster refuses it if its directory does not know that it has left',
    async () => {
      node.env = {};
      await rm(node.directory, { recursive: true });
      await cp(unaware, node.directory, { recursive: true });
      await assertStaysOut();
    },
  );

  await t.test('it joins with an empty directory', async () => {
    await rm(node.directory, { recursive: true });
    await node.start();
    await untilJoined();
  });
});
