// Runs every kind of client with default settings while the topology changes: a node joins, and one
// of the clients' seed nodes leaves. No request fails, cluster clients and the TypeScript client
// discover the new node, and receipts report the epoch.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { hasCode } from '../../src/base/errors.ts';
import type { TopologyReport } from '../../src/cluster/node/control/members/member-changes.ts';
import { connect } from '../../src/tools/client/kvorum-client.ts';
import { ClientCrowd } from '../support/clients/client-crowd.ts';
import { type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { until } from '../support/until.ts';

/** Slot migration takes seconds, or up to a minute on a busy machine. */
const MIGRATION_POLLING = { everyMs: 250, msMax: 240_000 };
/**
 * Number of topology-aware clients: the cluster clients of ioredis, iovalkey and node-redis, the
 * script client, and the TypeScript client.
 */
const TOPOLOGY_AWARE_CLIENTS = 5;
/**
 * Number of requests after which the clients have used enough slots to be detected as cluster
 * clients.
 */
const REQUESTS = 5_000;

test('clients keep working while nodes join and leave', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  const { address, httpUrl } = cluster.nodes[0] as RunningNode;
  const topology = async () => {
    return (await (await fetch(`${httpUrl}/v1/topology`)).json()) as TopologyReport;
  };
  const settled = (...names: string[]) => {
    return until(
      `the slots have settled on ${names}`,
      async () => {
        const { members, moves } = await topology();
        const owning = members.filter(({ slots }) => slots > 0).map(({ name }) => name);
        return moves === undefined && owning.sort().join() === names.join();
      },
      MIGRATION_POLLING,
    );
  };
  const client = await connect({ nodes: [address] });
  t.after(() => client.close());
  /** Retries the write, because it may time out on a busy machine. */
  const epochOfReceipt = () => {
    return until('a receipt', async () => {
      const written = await client.put('receipt', 'x').catch((error) => {
        if (!hasCode(error, 'INDETERMINATE')) throw error;
      });
      return written?.isApplied ? written.epoch : undefined;
    });
  };
  await until('the cluster has made its first decision', async () => (await topology()).epoch > 1);
  const { epoch: firstEpoch } = await topology();
  equal(await epochOfReceipt(), firstEpoch);

  const crowd = await ClientCrowd.start(cluster);
  try {
    await crowd.pace.hurryUntil(
      until('cluster clients are detected', () => crowd.requests > REQUESTS, MIGRATION_POLLING),
    );
    const newcomer = await cluster.join();
    await settled('n1', 'n2', 'n3', 'n4');
    const redis = await newcomer.connect({ timeoutMs: 60_000 });
    await until('clients have found n4', async () => {
      const list = String(await redis.send('CLIENT', 'LIST', 'LADDR', newcomer.address))
        .trim()
        .split('\n');
      return list.length > TOPOLOGY_AWARE_CLIENTS;
    });
    await redis.close();
    const { code, stderr } = await runKvorum(['plan', '--remove', 'n2', '--yes', '--url', httpUrl]);
    equal(code, 0, stderr);
    await settled('n1', 'n3', 'n4');
    const isGone = async () => {
      return (await topology()).members.find(({ name }) => name === 'n2')?.state === 'gone';
    };
    await until('n2 has left', isGone, MIGRATION_POLLING);
    await cluster.kill(1, 'SIGTERM');
  } finally {
    await crowd.stop();
  }
  const { epoch } = await topology();
  ok(epoch > firstEpoch);
  equal(await epochOfReceipt(), epoch);
  crowd.check(t, 'one joined and one left');
});
