import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { TEST_MEMBERS, TestStore } from '../../../../test/support/server/test-store.ts';
import type { Slot } from '../../../base/ids.ts';
import { ClusterClientDetector, OwnSlots } from './cluster-client-detection.ts';

/** Whether a client that accessed these slots is treated as a cluster client after a migration. */
function isTakenForClusterClient(
  store: TestStore,
  slots: readonly number[],
  library = '',
): boolean {
  const clientDetector = new ClusterClientDetector();
  const own = new OwnSlots(store);
  clientDetector.recordClusterInfo(library);
  for (const slot of slots) clientDetector.record(slot as Slot, own);
  clientDetector.afterMove();
  return clientDetector.mayBeOutdated;
}

test('a client that uses many slots, all on this node, is a cluster client', () => {
  const store = new TestStore();
  const hundred = Array.from({ length: 100 }, (_, i) => i);
  equal(isTakenForClusterClient(store, hundred), true);
  equal(isTakenForClusterClient(store, hundred.slice(0, 30)), false, 'too few');
  equal(isTakenForClusterClient(store, new Array(100).fill(7)), false, 'one key');
  equal(isTakenForClusterClient(store, [9_000, ...hundred]), false, 'one is elsewhere');
  store.owners = [{ from: 0 as Slot, to: 16_383 as Slot, owner: TEST_MEMBERS[0]!.id }];
  equal(isTakenForClusterClient(store, hundred), false, 'there is one node');
});

test('the ready check of ioredis makes a few slots enough', () => {
  const store = new TestStore();
  equal(isTakenForClusterClient(store, [1, 2, 3], 'ioredis'), true);
  equal(isTakenForClusterClient(store, [1], 'ioredis'), false, 'too few');
  equal(isTakenForClusterClient(store, [1, 2, 3, 9_000], 'ioredis'), false, 'one is elsewhere');
  equal(isTakenForClusterClient(store, [1, 2, 3], 'node-redis'), false, 'another client');
});
