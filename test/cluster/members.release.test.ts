// A cluster grows from three nodes to five and shrinks back to three, while Redis clients write and
// read. Nodes are killed at the worst moments: a node that has just joined, a voter, and a node
// that is giving up its slots. No acknowledged write is lost, and clients get errors only for
// requests that were in flight on a killed node.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { TopologyReport } from '../../src/cluster/node/control/members/member-changes.ts';
import { Ledger } from '../support/clients/ledger.ts';
import { findWrongReads, Load, type RequestFailure } from '../support/clients/load.ts';
import {
  type RunningCluster,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../support/cluster-fixture.ts';
import { until } from '../support/until.ts';

/** The nodes that are never killed. */
const SPARED = [0, 2];
const VOTER = 1;
/** Maximum number of commands in flight, at sixteen commands per writer. */
const IN_FLIGHT_MAX = 64;

test('a cluster grows to five nodes and shrinks under load while nodes are killed', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t, flags: ['--memory', '32mb'] });
  const ledger = new Ledger();
  const load = new Load({ cluster, ledger, writers: [[0], [2]], readers: SPARED });
  await load.waitForMoreWrites(500);

  await t.test('a joining node is killed during slot migration, and resumes', async () => {
    await cluster.join(0);
    await until('slots move', async () => (await topologyOf(cluster)).moves !== undefined);
    await cluster.kill(3);
    await cluster.restart(3);
    await cluster.join(2);
  });

  await t.test('the migration completes although a voter is killed', async () => {
    ok((await topologyOf(cluster)).voters.includes('n2'));
    await cluster.kill(VOTER);
    await cluster.restart(VOTER);
    await waitUntilSettled(cluster, 'n1', 'n2', 'n3', 'n4', 'n5');
  });

  await t.test('nodes leave, and one is killed while it gives up its slots', async () => {
    const leave = (name: string) => {
      const url = (cluster.nodes[0] as RunningNode).httpUrl;
      return runKvorum(['leave', name, '--wait', '--url', url]);
    };
    const leaving = [leave('n4'), leave('n5')];
    await until('slots move', async () => (await topologyOf(cluster)).moves !== undefined);
    await cluster.kill(3);
    await cluster.restart(3);
    for (const { code, stdout, stderr } of await Promise.all(leaving)) {
      equal(code, 0, stderr);
      ok(stdout.includes('has left, and may stop'), stdout);
    }
    await waitUntilSettled(cluster, 'n1', 'n2', 'n3');
    for (const index of [3, 4]) await cluster.kill(index, 'SIGTERM');
  });

  await load.waitForMoreWrites(500);
  await load.stop();
  await t.test('clients got errors only for in-flight requests', () => {
    // A DEL is forwarded to the first primary of its key, which may have been killed. A SET may
    // have to supersede a write that only the killed node reported.
    const isInFlight = ({ text }: RequestFailure) => text.startsWith('ERR indeterminate: ');
    const inFlight = load.complaints.filter(isInFlight);
    deepEqual(
      load.complaints.filter((each) => !isInFlight(each)),
      [],
    );
    ok(inFlight.length <= IN_FLIGHT_MAX, `${inFlight.length} writes`);
    deepEqual(load.wrongReads, []);
    t.diagnostic(`${JSON.stringify(ledger.counts)}, ${load.reads} reads`);
  });

  await t.test('every acknowledged write is readable', async () => {
    for (const index of [0, 1, 2]) deepEqual(await findWrongReads(cluster, index, ledger), []);
  });
});

async function topologyOf({ nodes }: RunningCluster): Promise<TopologyReport> {
  const response = await fetch(`${(nodes[0] as RunningNode).httpUrl}/v1/topology`);
  return (await response.json()) as TopologyReport;
}

/** Waits until these nodes own all slots and no migration is in progress. */
async function waitUntilSettled(cluster: RunningCluster, ...names: string[]): Promise<void> {
  await until(`all slots are owned by ${names}`, async () => {
    const { members, moves } = await topologyOf(cluster);
    const owning = members.filter(({ slots }) => slots > 0).map(({ name }) => name);
    return moves === undefined && owning.sort().join() === names.join();
  });
}
