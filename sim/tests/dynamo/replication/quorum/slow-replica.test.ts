// Tests a cluster in which one of three replicas freezes or responds late. Reads on another node
// must be barely slower, send few extra requests to the remaining replica, and use the slow replica
// again once it has recovered.

import { ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { LATEST, SimCluster } from '../../../../cluster/cluster.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const READS = 400;
/**
 * Latency limit for normal reads: two network round trips including tail latency, plus the hedge
 * delay.
 */
const QUICK_MS = 10;
/** Latency limit for reads that were in flight or started before the fault was detected. */
const FIRST_MS = 80;
/** Maximum time until reads avoid the slow replica. */
const DETECTION_MS = 120;

interface Fault {
  readonly what: string;
  begin(world: SimWorld): void;
  end(world: SimWorld): void;
}

const FAULTS: readonly Fault[] = [
  {
    what: 'stops',
    begin: (world) => world.node('n3').pause(),
    end: (world) => world.node('n3').resume(),
  },
  {
    what: 'responds 100 ms late',
    begin: (world) => world.network.setLink('n3', 'n1', { delayMsMin: 100 }),
    end: (world) => world.network.setLink('n3', 'n1', {}),
  },
];

/**
 * Runs a series of reads and returns, for each read, its start time, its duration and whether n3
 * served it.
 */
async function readMany(world: SimWorld, node: Node) {
  const third = node.cluster.status().members.find(({ name }) => name === 'n3')?.id;
  const reads = [];
  for (let i = 0; i < READS; i++) {
    const fromMs = world.nowMs;
    const key = Buffer.from(`k${i}`);
    const outcome = await world.settle(node.get({ keyspace: LATEST, key }) as Promise<unknown>);
    const { kind, receipt } = outcome as { kind: string; receipt: { nodes: string[] } };
    ok(kind === 'missing', `${kind} at ${i}`);
    const byThird = receipt.nodes.includes(third as string);
    reads.push({ fromMs, tookMs: world.nowMs - fromMs, byThird });
    await world.runFor(1);
  }
  return reads;
}

for (const { what, begin, end } of FAULTS) {
  test(`a replica ${what}: reads avoid it until it recovers`, async () => {
    const world = new SimWorld(7);
    const cluster = new SimCluster(world, 3);
    await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
    await world.runUntil(() => cluster.isRebuilt(), 60_000);
    const node = cluster.node('n1') as Node;
    const before = await readMany(world, node);
    ok(
      before.filter(({ byThird }) => byThird).length > READS / 4,
      'reads are spread over the replicas',
    );
    const hedgesBefore = node.metrics().hedges.hedges;
    const faultStartMs = world.nowMs;
    begin(world);
    const during = await readMany(world, node);
    for (const { fromMs, tookMs } of during) {
      const isKnown = fromMs - faultStartMs > DETECTION_MS;
      ok(
        tookMs <= (isKnown ? QUICK_MS : FIRST_MS),
        `${tookMs} ms, ${fromMs - faultStartMs} ms later`,
      );
    }
    const hedges = node.metrics().hedges.hedges - hedgesBefore;
    ok(hedges > 0 && hedges <= 20 + READS / 20, `${hedges} hedges`);
    end(world);
    await readMany(world, node);
    await world.runFor(3_000);
    await readMany(world, node);
    const after = await readMany(world, node);
    ok(after.filter(({ byThird }) => byThird).length > READS / 4, 'n3 serves reads again');
    await world.settle(cluster.closeAll());
  });
}
