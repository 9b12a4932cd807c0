// Random clients time out and write elsewhere while nodes freeze (workloads/timeout-workload.ts).

import { deepEqual, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../../../src/dynamo/protocol/keyspace.ts';
import { seedsFrom } from '../../../../test/support/inputs/test-repeats.ts';
import { RedisCluster } from '../../../cluster/redis-cluster.ts';
import { type TimeoutOptions, TimeoutWorkload } from '../../../workloads/timeout-workload.ts';
import { SimWorld } from '../../../world/sim-host.ts';

const FREEZES = 3;
const SHAPES = [
  { size: 3, order: 'connection', outlastsPurges: false },
  { size: 5, order: 'connection', outlastsPurges: false },
  { size: 5, order: 'key', outlastsPurges: false },
  { size: 5, order: 'connection', outlastsPurges: true },
] as const;

async function run(
  seed: number,
  { order, outlastsPurges, size }: (typeof SHAPES)[number],
  options?: TimeoutOptions,
) {
  const world = new SimWorld(seed);
  const keyspaces = [{ ...DEFAULT_KEYSPACE, order }];
  const cluster = await RedisCluster.started(world, size, {
    keyspaces,
    requestMs: 3_000,
    storage: {},
  });
  await world.runFor(6_000);
  const workload = new TimeoutWorkload(cluster, { outlastsPurges, ...options });
  await world.settle(workload.run(FREEZES));
  const drops = cluster.running().reduce((sum, node) => sum + node.metrics().staleWrites, 0);
  return { timeouts: workload.timeoutCount, drops, findings: workload.findings };
}

for (const shape of SHAPES) {
  for (const seed of seedsFrom(1, 1)) {
    const freezes = shape.outlastsPurges ? 'long freezes, ' : '';
    const name = `${shape.size} nodes with the order ${shape.order}, ${freezes}seed ${seed}`;
    test(`only the abandoned writes that meet a newer value are dropped: ${name}`, async () => {
      const { findings, ...counts } = await run(seed, shape);
      deepEqual(findings, []);
      ok(
        Object.values(counts).every((count) => count > 0),
        JSON.stringify(counts),
      );
    });
  }
}

test('canary: the oracle detects a client that times out without closing', async () => {
  const { findings } = await run(1, SHAPES[0], { keepsConnections: true });
  match(findings.join('\n'), /^overwritten:/m);
  match(findings.join('\n'), /^revived:/m);
});
