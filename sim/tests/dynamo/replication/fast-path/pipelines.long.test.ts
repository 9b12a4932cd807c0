// Runs thousands of pipelines, and no other load, on clusters with clock jumps, slow or cut links
// and node crashes. This reaches the rare cases of batching much sooner than the mixed load of
// scenario.ts.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isThorough } from '../../../../../test/support/inputs/test-repeats.ts';
import { SimCluster } from '../../../../cluster/cluster.ts';
import { DiskInspector } from '../../../../oracles/disk-inspector.ts';
import { History } from '../../../../oracles/history.ts';
import { ReadWitness } from '../../../../oracles/read-witness.ts';
import { PipelineClient } from '../../../../workloads/pipeline-client.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const CLIENTS = 6;
const PIPELINES = 320;

/**
 * Repeatedly skews a clock and slows a link, and occasionally crashes a node or cuts a link for a
 * while. Returns a function that stops the faults.
 */
function startFaults(world: SimWorld, cluster: SimCluster): () => void {
  const random = world.random.fork('faults');
  let isStopped = false;
  const injectFault = () => {
    if (isStopped) return;
    const [one, other] = random.shuffle(cluster.names) as [string, string];
    world.node(one).quartz.setSkew(random.between(-3_000, 3_000));
    world.network.setLink(one, other, { delayMsMin: random.pick([0, 0, 5, 20, 40]) });
    const areAllUp = cluster.running().length === cluster.names.length;
    if (areAllUp && random.chance(0.15)) {
      cluster.crash(one);
      world.after(random.between(50, 1_500), 'restart', () => void cluster.start(one));
    }
    if (random.chance(0.15)) {
      world.network.cut(one, other);
      world.after(random.between(50, 1_500), 'heal', () => world.network.healAll());
    }
    world.after(random.between(20, 300), 'next fault', injectFault);
  };
  injectFault();
  return () => {
    isStopped = true;
  };
}

/** With six nodes half of the requests are forwarded, and fallbacks replace crashed nodes. */
const RUNS = [
  { seed: 1, nodes: 3 },
  ...(isThorough ? [{ seed: 2, nodes: 3 }] : []),
  { seed: 3, nodes: 6 },
];

for (const { seed, nodes } of RUNS) {
  test(`pipelines read their own writes and no replaced values: seed ${seed}`, async () => {
    const world = new SimWorld(seed);
    const cluster = new SimCluster(world, nodes, { storage: {} });
    await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
    await world.runUntil(() => cluster.isRebuilt());
    const history = new History();
    const inspector = new DiskInspector(cluster, history);
    const random = world.random.fork('witness');
    const dependencies = { cluster, history, inspector, random, areClocksRight: false };
    const readWitness = new ReadWitness(dependencies);
    const stopFaults = startFaults(world, cluster);
    const clients = Array.from({ length: CLIENTS }, (_, n) => {
      const work = { name: `${n}`, operations: PIPELINES, thinkMsMean: 10, readWitness };
      return new PipelineClient(world, cluster, history, work);
    });
    await world.settle(Promise.all(clients.map((client) => client.run())));
    stopFaults();
    await world.settle(readWitness.finish());
    assert.deepEqual(history.violations, []);
    const { getsConfirmed, getsRepeated, putsConfirmed, putsResumed } = history.plainResponses;
    if (nodes > 3) {
      const counts = cluster.running().map((node) => node.plain.counters.batched.forwarded);
      assert.ok(counts.reduce((sum, count) => sum + count) > 200, `${counts} were forwarded`);
    }
    assert.ok(getsConfirmed > 500 && getsRepeated > 100, `${getsConfirmed}, ${getsRepeated} gets`);
    assert.ok(putsConfirmed > 500 && putsResumed > 50, `${putsConfirmed}, ${putsResumed} puts`);
  });
}
