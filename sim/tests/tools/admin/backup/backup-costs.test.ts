// What a backup makes a node read.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { BackupChain } from '../../../../cluster/backup-chain.ts';
import { keysOf, ListingScenario } from '../../../../scenarios/test-listing-scenario.ts';
import { SimRandom } from '../../../../world/sim-random.ts';

test('a first backup reads its data once', async () => {
  const s = await ListingScenario.start(1);
  // The two large slots take several portions each.
  const keys = [...keysOf('key:', 400), ...keysOf('{a}', 600), ...keysOf('{b}', 600)];
  const random = new SimRandom('value');
  const value = Array.from({ length: 512 }, () => random.u32().toString(16).padStart(8, '0')).join(
    '',
  );
  await s.sendForEach(keys, 'SET', value);
  const node = s.cluster.node('n1') as Node;
  const taken = await s.world.settle(node.snapshots.take('default'));
  const { result, blocks } = await s.measure(() => {
    return s.world.settle(new BackupChain().extend(taken, (request) => request(node)));
  });
  equal(result.objects.length, keys.length);
  // A value fills a block. Each run has a block that two of the 64 windows of slots both read.
  ok(blocks > 0.9 * keys.length && blocks < 1.2 * keys.length, `${blocks} blocks`);
});
