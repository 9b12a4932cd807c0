import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { TEST_MEMBERS, TestStore } from '../../../test/support/server/test-store.ts';
import { SLOT_COUNT, type Slot } from '../../base/ids.ts';
import { ClusterClientDetector, OwnSlots } from './cluster-client-detection.ts';

/** The node owns the first of every three ranges. */
const RANGE_SLOTS = 342;

type Step = number | 'listing' | { readonly added: number };

/** Gives ranges of this size to the members in turn. */
function divideSlots(rangeSlots: number) {
  return Array.from({ length: Math.ceil(SLOT_COUNT / rangeSlots) }, (_, index) => ({
    from: (index * rangeSlots) as Slot,
    to: (Math.min(SLOT_COUNT, (index + 1) * rangeSlots) - 1) as Slot,
    owner: TEST_MEMBERS[index % TEST_MEMBERS.length]!.id,
  }));
}

/** Whether a client that accessed these slots is treated as a cluster client after a migration. */
function isTakenForClusterClient(steps: readonly Step[], owners = divideSlots(RANGE_SLOTS)) {
  const clientDetector = new ClusterClientDetector();
  const own = new OwnSlots(Object.assign(new TestStore(), { owners }));
  for (const step of steps) {
    if (step === 'listing') clientDetector.noteListing();
    else if (typeof step === 'number') clientDetector.record(step as Slot, own, false);
    else clientDetector.record(step.added as Slot, own, true);
  }
  clientDetector.afterMove();
  return clientDetector.mayBeOutdated;
}

/** Returns a hundred slots that alternate between the first ranges of the node. */
function scatter(ranges: number): number[] {
  return Array.from({ length: 100 }, (_, i) => 3 * RANGE_SLOTS * (i % ranges) + ((i * 37) % 100));
}

test('a client that uses many slots, all on this node, is a cluster client', () => {
  const hundred = scatter(16);
  equal(isTakenForClusterClient(hundred), true);
  equal(isTakenForClusterClient(hundred.slice(0, 30)), false, 'too few');
  equal(isTakenForClusterClient(new Array(100).fill(7)), false, 'one key');
  equal(isTakenForClusterClient([RANGE_SLOTS, ...hundred]), false, 'one is elsewhere');
  const alone = [{ from: 0 as Slot, to: 16_383 as Slot, owner: TEST_MEMBERS[0]!.id }];
  equal(isTakenForClusterClient(hundred, alone), false, 'there is one node');
});

test('the keys that another connection has listed do not make a cluster client', () => {
  equal(isTakenForClusterClient(scatter(1)), false, 'one result page, shuffled');
  equal(isTakenForClusterClient(scatter(8)), false, 'several result pages, mixed');
  const pages = scatter(16).sort((a, b) => a - b);
  equal(isTakenForClusterClient(pages), false, 'many result pages, one after the other');
  equal(isTakenForClusterClient([...scatter(1), ...scatter(16)]), true, 'other requests follow');
});

test('a node that has joined may own only one range', () => {
  const thirds = divideSlots(5_462);
  const shuffle = (from: number, count: number) => {
    return Array.from({ length: count }, (_, i) => from + ((i * 601) % count));
  };
  equal(isTakenForClusterClient(shuffle(0, 5_462).slice(0, 100), thirds), true);
  const pages = [0, 1, 2, 3, 4].flatMap((page) => shuffle(page * 1_000, 1_000));
  equal(isTakenForClusterClient(pages, thirds), false, 'each result page is shuffled');
  const sparse = Array.from({ length: 40 }, (_, i) => i * 136);
  equal(isTakenForClusterClient(sparse, thirds), false, 'one result page covers the range');
  equal(isTakenForClusterClient(sparse.toReversed(), thirds), false, 'the page is read backwards');
});

test('after its own listing, only new data makes a cluster client', () => {
  equal(isTakenForClusterClient(['listing', ...scatter(16)]), false);
  equal(isTakenForClusterClient(['listing', ...scatter(16).map((added) => ({ added }))]), true);
});
