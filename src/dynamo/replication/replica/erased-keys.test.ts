import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import { ErasedKeys } from './erased-keys.ts';

const TIMES = { isLinearizable: false };
const POSITIONS = { isLinearizable: true };
/** The highest number gives the largest tags. */
const KEYSPACE = 253 as KeyspaceNumber;

function keyAt(index: number, slot = index % SLOT_COUNT) {
  return { keyspace: KEYSPACE, slot: slot as Slot, key: Buffer.from(`session:${index}`) };
}

test('the erased keys of a slot say nothing about its other keys', () => {
  const erased = new ErasedKeys(1);
  equal(erased.lastTimeOf(TIMES, keyAt(0, 7)), 0);
  for (let index = 0; index < 1_000; index++) erased.record(TIMES, keyAt(index, 7), 100 + index);
  for (let index = 0; index < 2_000; index++) {
    equal(erased.lastTimeOf(TIMES, keyAt(index, 7)), index < 1_000 ? 100 + index : 0);
  }
});

test('a key keeps its latest time, and its positions are apart from its times', () => {
  const erased = new ErasedKeys(1);
  erased.record(TIMES, keyAt(1), 20);
  erased.record(TIMES, keyAt(1), 10);
  erased.record(POSITIONS, keyAt(1), 3);
  equal(erased.lastTimeOf(TIMES, keyAt(1)), 20);
  equal(erased.lastTimeOf(POSITIONS, keyAt(1)), 3);
});

test('a key that has left the cache still has a bound, which is older than the recent keys', () => {
  const erased = new ErasedKeys(1);
  const count = 200_000;
  for (let index = 1; index <= count; index++) erased.record(TIMES, keyAt(index), index);
  for (let index = 1; index <= count; index++) ok(erased.lastTimeOf(TIMES, keyAt(index)) >= index);
  let recentCount = 0;
  for (let index = count + 1; index <= count + SLOT_COUNT; index++) {
    if (erased.lastTimeOf(TIMES, keyAt(index)) > count - 5_000) recentCount += 1;
  }
  ok(recentCount < SLOT_COUNT / 1_000, `${recentCount} other keys count as recently erased`);
});

test('deletes that this node has not seen concern only their slots', () => {
  const erased = new ErasedKeys(1);
  erased.recordUnseen(KEYSPACE, SlotSet.of([3, 4] as Slot[]), 50);
  for (const slot of [2, 3, 4, 5]) {
    equal(erased.unseenUntil(keyAt(slot)), slot === 3 || slot === 4 ? 50 : 0);
  }
});
