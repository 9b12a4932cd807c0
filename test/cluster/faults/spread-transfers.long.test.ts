// Transfers money between accounts in different replica groups of real nodes. The total must never
// change, and no key may stay locked.

import { equal, ok } from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import type { StatusPage } from '../../../src/server/http/admin/status-routes.ts';
import { BankClients } from '../../support/clients/bank-clients.ts';
import { type RunningNode, runKvorum, startCluster } from '../../support/cluster-fixture.ts';
import { metricsOf } from '../../support/node-metrics.ts';
import { requires } from '../../support/tools.ts';
import { until } from '../../support/until.ts';

/** Number of transfers between two faults. */
const TRANSFERS = 15;

test(
  'transfers across groups survive a kill, a pause, growth and a restore',
  requires('linux'),
  async (t) => {
    const cluster = await startCluster({ nodes: 4, owner: t });
    const first = cluster.nodes[0] as RunningNode;
    const kvorum = async (...args: string[]) => {
      const { code, stderr } = await runKvorum([...args, '--url', first.url]);
      equal(code, 0, stderr);
    };
    await kvorum('keyspace', 'spread', 'default');
    const bank = new BankClients(cluster);
    t.after(() => bank.stop());
    await bank.start();
    const during = async (begin: () => unknown, end: () => unknown) => {
      await bank.transferMore(TRANSFERS);
      await begin();
      await bank.transferMore(TRANSFERS);
      await end();
      await Promise.all(cluster.nodes.map((node) => node.sees(cluster.nodes.length)));
    };
    await during(
      () => cluster.kill(1),
      () => cluster.restart(1),
    );
    const pid = cluster.nodes[2]?.pid as number;
    await during(
      () => process.kill(pid, 'SIGSTOP'),
      () => process.kill(pid, 'SIGCONT'),
    );

    const joined = await cluster.join();
    await until('the new node has its slots', () => isSettled(joined), {
      msMax: 180_000,
      everyMs: 250,
    });
    await bank.transferMore(TRANSFERS);
    const backups = join(cluster.directory, 'backups');
    await kvorum('backup', backups);
    await bank.transferMore(TRANSFERS);
    await bank.stop();
    await bank.check();
    ok((await metricsOf(first))('kvorum_cross_group_commits_total') > 0);
    for (const node of cluster.nodes) {
      await until(`${node.name} has no open transaction`, async () => {
        const metric = await metricsOf(node);
        return metric('kvorum_cross_group_open_records') + metric('kvorum_locked_keys') === 0;
      });
    }

    const connection = await first.connect();
    equal(await connection.send('FLUSHALL'), 'OK');
    await connection.close();
    await kvorum('restore', backups);
    await bank.checkSum();
    t.diagnostic(`${bank.done} transfers; errors: ${[...new Set(bank.errors)].join(' | ')}`);
  },
);

async function isSettled({ httpUrl }: RunningNode): Promise<boolean> {
  const { members, moves } = (await (await fetch(`${httpUrl}/v1/status`)).json()) as StatusPage;
  return moves === undefined && members.every(({ slots }) => slots > 0);
}
