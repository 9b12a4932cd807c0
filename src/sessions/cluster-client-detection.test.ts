import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { TEST_MEMBERS, TestStore } from '../../test/support/server/test-store.ts';
import type { Slot } from '../base/ids.ts';
import { ClusterClientDetector, OwnSlots } from './cluster-client-detection.ts';

/** Whether a client that accessed these slots is treated as a cluster client after a migration. */
function isTakenForClusterClient(store: TestStore, slots: readonly number[]): boolean {
  const clientDetector = new ClusterClientDetector();
  const own = new OwnSlots(store);
  for (const slot of slots) clientDetector.record(slot as Slot, own);
  clientDetector.afterMove();
  return clientDetector.mayBeOutdated;
}

test('a client that uses many slots, all on this node, is a cluster client', () => {
  const store = new TestStore();
  const hundred = Array.from({ length: 100 }, (_, i) => (i * 37) % 100);
  equal(isTakenForClusterClient(store, hundred), true);
  equal(isTakenForClusterClient(store, hundred.slice(0, 30)), false, 'too few');
  equal(isTakenForClusterClient(store, new Array(100).fill(7)), false, 'one key');
  equal(isTakenForClusterClient(store, [9_000, ...hundred]), false, 'one is elsewhere');
  store.owners = [{ from: 0 as Slot, to: 16_383 as Slot, owner: TEST_MEMBERS[0]!.id }];
  equal(isTakenForClusterClient(store, hundred), false, 'there is one node');
});

test('keys in the order of a listing do not make a cluster client', () => {
  const store = new TestStore();
  const listed = Array.from({ length: 1_000 }, (_, i) => Math.floor(i / 2));
  equal(isTakenForClusterClient(store, listed), false);
  const shuffled = listed.map((slot) => (slot * 137) % 500);
  equal(isTakenForClusterClient(store, [...listed, ...shuffled]), true, 'other requests follow');
});
