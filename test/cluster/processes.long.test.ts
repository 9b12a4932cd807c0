// One machine goes from one process to two and back. Each key has a single copy, so any mistake in
// moving keys between the processes, or in deleting a directory, loses a key.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { test } from 'node:test';
import { joinAddress } from '../../src/base/ids.ts';
import { RespConnection } from '../../src/tools/client/resp-connection.ts';
import { Ledger } from '../support/clients/ledger.ts';
import { findWrongReads, Load } from '../support/clients/load.ts';
import { type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { pidsOf, untilDirectoryRemoved, untilMembersAre } from '../support/machine-processes.ts';
import { metricLinesOf } from '../support/node-metrics.ts';
import { until } from '../support/until.ts';

test('a machine runs as one process, as two, and as one again', async (t) => {
  const cluster = await startCluster({ nodes: 1, processesMax: 2, owner: t });
  const machine = cluster.nodes[0] as RunningNode;
  const ledger = new Ledger();
  const runLoad = async (prefix: string) => {
    const load = new Load({ cluster, ledger, writers: [[0]], prefix });
    await load.waitForMoreWrites(100);
    await load.stop();
    deepEqual(load.complaints, []);
  };
  /** Returns a field of INFO from two new connections, without duplicates. */
  const readField = async (name: string) => {
    const values = new Set<string | undefined>();
    for (let count = 0; count < 2; count++) {
      const redis = await machine.connect();
      values.add(new RegExp(`^${name}:(.*)`, 'm').exec(String(await redis.send('INFO')))?.[1]);
      await redis.close();
    }
    return [...values].sort();
  };
  await runLoad('one-');
  await cluster.kill(0, 'SIGTERM');

  await t.test('after a start that has failed, the previous number starts again', async (step) => {
    const squatter = createServer().listen(machine.peerPort + 20, '127.0.0.1');
    step.after(() => squatter.close());
    step.after(() => cluster.kill(0, 'SIGTERM'));
    await once(squatter, 'listening');
    machine.env = { KVORUM_PROCESSES: '2' };
    await rejects(cluster.restart(0), /PORT_IN_USE/);
    machine.env = {};
    await cluster.restart(0);
    await untilDirectoryRemoved(machine, 2);
    const { members } = await untilMembersAre(machine, ['n1']);
    equal(members.length, 1, 'the second process has never joined');
  });

  await t.test('two processes serve the old keys behind one address', async () => {
    machine.env = { KVORUM_PROCESSES: '2' };
    await cluster.restart(0);
    equal((await fetch(`${machine.httpUrl}/readyz`)).status, 200);
    deepEqual(await readField('node_name'), ['n1', 'n1~2']);
    deepEqual(await readField('tcp_port'), [`${machine.port}`]);
    deepEqual(await readField('process_id'), [`${machine.pid}`]);
    await untilMembersAre(machine, ['n1', 'n1~2']);
    await runLoad('two-');
    deepEqual(await findWrongReads(cluster, 0, ledger), []);
  });

  await t.test('metrics and repair cover both processes', async () => {
    const lines = await metricLinesOf(machine);
    const at = lines.indexOf('kvorum_serving{process="n1"} 1');
    equal(lines[at + 1], 'kvorum_serving{process="n1~2"} 1');
    const { stdout } = await runKvorum(['repair', '--wait', '--url', machine.url]);
    match(stdout, /^n1: repair 1: .*\nn1~2: repair 1: /);
  });

  await t.test('a process that is killed is restarted, and takes over a pause', async () => {
    const [pid] = pidsOf(machine, 'n1~2');
    ok(pid !== undefined);
    const first = await RespConnection.open(joinAddress('127.0.0.1', machine.port + 10));
    await first.send('CLIENT', 'PAUSE', '600000', 'WRITE');
    process.kill(pid, 'SIGKILL');
    await until('the process is restarted', () => pidsOf(machine, 'n1~2').length === 2);
    await until(
      'both processes take connections',
      async () => (await readField('node_name')).length === 2,
    );
    await machine.sees(2);
    const second = await RespConnection.open(joinAddress('127.0.0.1', machine.port + 20), {
      timeoutMs: 60_000,
    });
    const write = second.send('SET', 'paused', '1');
    await until('the write is paused', async () => `${await readField('blocked_clients')}` === '1');
    await first.send('CLIENT', 'UNPAUSE');
    equal(await write, 'OK');
    await Promise.all([first.close(), second.close()]);
    deepEqual(await findWrongReads(cluster, 0, ledger), []);
  });

  await t.test('the processes end with a supervisor that is killed', async () => {
    // This resolves when standard error is closed, which every process holds open.
    await cluster.kill(0, 'SIGKILL');
    equal(machine.log.match(/the supervisor is gone/g)?.length, 2);
  });

  await t.test(
    'a surplus process hands over its keys before its directory is deleted',
    async () => {
      machine.env = {};
      await cluster.restart(0);
      await untilDirectoryRemoved(machine, 2);
      await untilMembersAre(machine, ['n1']);
      deepEqual(await findWrongReads(cluster, 0, ledger), []);
      await machine.kill('SIGTERM');
      equal(machine.exitCode, 0);
    },
  );
});
