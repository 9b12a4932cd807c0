// Upgrades a single machine of each earlier release, which must keep the ports that it had.

import { deepEqual, equal } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import {
  type ClusterOptions,
  PROGRAM,
  type RunningNode,
  startCluster,
} from '../support/cluster-fixture.ts';
import { installRelease, PREVIOUS_RELEASE } from '../support/earlier-release.ts';
import { listExtraRoles } from '../support/sentinel/extra-roles.ts';
import { requires } from '../support/tools.ts';

/** Two processes come first, because they need a long range of unused ports. */
const MACHINES = {
  'two processes': { nodes: 1, processesMax: 2, flags: ['--processes', '2'] },
  'one process': { nodes: 1 },
};

test('an upgrade neither opens nor closes a port', requires('the git history'), async (t) => {
  const releases = [
    { name: '0.1.0', program: await installRelease('0a0594dd', t), roles: [] },
    { name: '0.2.0', program: await installRelease('2855d45d', t), roles: ['sentinel', 'slave'] },
    { name: '0.3.0', program: await installRelease('af0b58be', t), roles: ['sentinel', 'slave'] },
    { name: '0.4.0', program: await installRelease('ab6cbc09', t), roles: ['sentinel', 'slave'] },
    { name: '0.5.0', program: await installRelease('d85715b5', t), roles: ['sentinel', 'slave'] },
    { name: '0.6.0', program: await installRelease('d26b14e3', t), roles: ['sentinel', 'slave'] },
    {
      name: '0.7.0',
      program: await installRelease(PREVIOUS_RELEASE, t),
      roles: ['sentinel', 'slave'],
    },
  ];
  for (const [label, machine] of Object.entries(MACHINES)) {
    for (const { name, program, roles } of releases) {
      await t.test(`${label} of ${name}`, (t) => expectRoles(t, { ...machine, program }, roles));
    }
  }
});

async function expectRoles(t: TestContext, machine: ClusterOptions, roles: readonly string[]) {
  const cluster = await startCluster({ ...machine, owner: t });
  const node = cluster.nodes[0] as RunningNode;
  node.program = PROGRAM;
  for (const start of ['first', 'second']) {
    await cluster.kill(0, 'SIGTERM');
    await cluster.restart(0);
    deepEqual(await listExtraRoles(node), roles, `the ${start} start`);
    // A flush erases the trace of release 0.1.0, so the second start needs the recorded choice.
    const connection = await cluster.connect(0);
    equal(await connection.send('INCR', 'count'), 1);
    equal(await connection.send('FLUSHALL'), 'OK');
    await connection.close();
  }
}
