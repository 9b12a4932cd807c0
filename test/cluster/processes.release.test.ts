// Three machines of two processes each lose a machine, grow to four, change their numbers of
// processes and let a machine leave, while clients write and read through the shared addresses. No
// acknowledged write is lost, and no read returns an outdated value.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { once } from 'node:events';
import { rm } from 'node:fs/promises';
import { createServer } from 'node:net';
import { test } from 'node:test';
import { Cluster } from 'ioredis';
import { machineOf } from '../../src/base/process-names.ts';
import { Ledger } from '../support/clients/ledger.ts';
import { findWrongReads, Load } from '../support/clients/load.ts';
import { type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { untilDirectoryRemoved, untilMembersAre } from '../support/machine-processes.ts';
import { until } from '../support/until.ts';

const WRITES = 1_000;

test('machines of several processes fail, join, change and leave under load', async (t) => {
  const cluster = await startCluster({
    ...{ nodes: 3, processesMax: 3, owner: t },
    ...{ flags: ['--memory', '96mb'], env: { KVORUM_PROCESSES: '2' } },
  });
  const machine = (index: number) => cluster.nodes[index] as RunningNode;
  const kvorum = (...words: readonly string[]) =>
    runKvorum([...words, '--url', machine(0).httpUrl]);
  const ledger = new Ledger();
  let phase = 0;
  /** Runs a step under load. Clients use only the machines that stay up in this step. */
  const step = (name: string, staying: readonly number[], run: () => Promise<unknown>) => {
    return t.test(name, async () => {
      // The writer and the reader of a machine connect in a row, and so reach different processes.
      const writers = staying.map((index) => [index]);
      const load = new Load({ cluster, ledger, writers, readers: staying, prefix: `${phase++}-` });
      try {
        await load.waitForMoreWrites(WRITES);
        await run();
        await load.waitForMoreWrites(WRITES);
      } finally {
        await load.stop();
      }
      deepEqual(load.wrongReads, []);
      // Only a write that was in flight on a process that ended may have an unknown outcome.
      const isInFlight = ({ text }: { text: string }) => text.startsWith('ERR indeterminate: ');
      deepEqual(
        load.complaints.filter((each) => !isInFlight(each)),
        [],
      );
      for (const index of staying) deepEqual(await findWrongReads(cluster, index, ledger), []);
    });
  };
  const restartWith = async (index: number, processes: number) => {
    const { name } = machine(index);
    await until(`${name} may stop`, async () => (await kvorum('safe-to-stop', name)).code === 0);
    await machine(index).kill('SIGTERM');
    equal(machine(index).exitCode, 0);
    machine(index).env = { KVORUM_PROCESSES: String(processes) };
    await cluster.restart(index);
  };
  const two = (...names: readonly string[]) => names.flatMap((name) => [name, `${name}~2`]);

  await step('each machine has one vote, and its processes share a host', [0, 1, 2], async () => {
    const { members, voters } = await untilMembersAre(machine(0), two('n1', 'n2', 'n3'));
    deepEqual(voters.toSorted(), ['n1', 'n2', 'n3']);
    for (const { host, name } of members) equal(host, machineOf(name));
    match((await kvorum('status')).stdout, /^Processes: n1 runs 2, n2 runs 2, n3 runs 2$/m);
  });

  await t.test('a cluster client reaches each process at its own port', async () => {
    const client = new Cluster([{ host: '127.0.0.1', port: machine(0).port }]);
    t.after(() => client.disconnect());
    equal(await client.incr('counter'), 1);
    const ports = client.nodes('master').map(({ options }) => options.port);
    const own = cluster.nodes.flatMap(({ port }) => [port + 10, port + 20]);
    deepEqual(ports.sort(), own.sort());
    client.disconnect();
  });

  await step('a machine is lost with its disk', [0, 2], async () => {
    await cluster.kill(1);
    await rm(machine(1).directory, { recursive: true });
    await machine(0).sees(4);
    match((await kvorum('safe-to-stop', 'n3')).stdout, /^n3 must stay: .*down or full: n2, n2~2$/m);
  });

  await step('the machine returns, and a fourth joins', [0, 2], async () => {
    await cluster.restart(1);
    await cluster.join(0);
    await untilMembersAre(machine(0), two('n1', 'n2', 'n3', 'n4'));
  });

  await step('a machine grows to three processes', [0, 1, 3], async () => {
    await restartWith(2, 3);
    await untilMembersAre(machine(0), [...two('n1', 'n2', 'n3', 'n4'), 'n3~3']);
  });

  await step('it shrinks to one process, and is killed while it does', [0, 1, 3], async () => {
    await restartWith(2, 1);
    await until('slots move', () => machine(2).log.includes('"isMoving":true'));
    await cluster.kill(2);
    await cluster.restart(2);
    await untilMembersAre(machine(0), [...two('n1', 'n2', 'n4'), 'n3']);
    for (const number of [2, 3]) await untilDirectoryRemoved(machine(2), number);
  });

  await t.test('a process whose port is taken stops its machine', async () => {
    await until('n3 may stop', async () => (await kvorum('safe-to-stop', 'n3')).code === 0);
    await cluster.kill(2, 'SIGTERM');
    const squatter = createServer().listen(machine(2).port + 20, '127.0.0.1');
    await once(squatter, 'listening');
    machine(2).env = { KVORUM_PROCESSES: '2' };
    const error = await cluster.restart(2).catch((thrown) => thrown);
    squatter.close();
    match(String(error?.cause), /n3 ended \(1\)/);
    match(machine(2).log, /PORT_IN_USE/);
  });

  await step(
    'a removed process returns, and a machine leaves with all its own',
    [0, 1],
    async () => {
      // The machine still runs if the previous step has failed.
      await cluster.kill(2);
      await cluster.restart(2);
      await untilMembersAre(machine(0), two('n1', 'n2', 'n3', 'n4'));
      match((await kvorum('leave', 'n4~2')).stderr, /n4~2 is only a process of n4/);
      equal((await kvorum('leave', 'n4')).code, 0);
      await untilMembersAre(machine(0), two('n1', 'n2', 'n3'));
      match((await kvorum('leave', 'n4', '--wait')).stdout, /n4 has left, and may stop/);
      await machine(3).kill('SIGTERM');
      equal(machine(3).exitCode, 0);
    },
  );

  await t.test('the directories of all processes are sound', async () => {
    await cluster.kill(0, 'SIGTERM');
    const { code, stdout } = await runKvorum(['doctor', machine(0).directory]);
    equal(code, 0);
    ok(stdout.includes('process-2/identity'), stdout);
  });
});
