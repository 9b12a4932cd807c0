import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import type { TableInfo } from '../table-entry.ts';
import { TableLevels } from '../table-levels.ts';
import { keyAt } from './key-region.ts';
import { DEAD_SHARES, type DeadBytes, planReclaim } from './reclaim-plan.ts';

const OPTIONS = { tableBytesTarget: 6_400 };

/** Returns table metadata in which a higher table number means newer writes. */
function tableOf(number: number, level: number, rest: Partial<TableInfo> = {}): TableInfo {
  return {
    ...{ number, level, bytes: 6_000, entries: 60, removals: 0, values: [], droppedUpTo: 0 },
    ...{ firstKey: keyAt(0), lastKey: keyAt(99), sequenceMin: number, sequenceMax: number },
    ...rest,
  };
}

function planFor(sound: TableInfo[], first: Partial<DeadBytes>, isIdle = false) {
  const dead = new Map([[1, { expired: 0, obsolete: 0, dropped: 0, ...first }]]);
  return planReclaim({ sound, dead, deadShare: DEAD_SHARES[isIdle ? 'idle' : 'busy'] }, OPTIONS);
}

test('a table is rewritten only if that frees enough relative to the bytes written', () => {
  const isDue = (table: TableInfo, expired: number, isIdle = false) => {
    return planFor([table], { expired }, isIdle) !== undefined;
  };
  const plain = tableOf(1, 20);
  deepEqual([isDue(plain, 2_399), isDue(plain, 2_400)], [false, true]);
  deepEqual([isDue(plain, 599, true), isDue(plain, 600, true)], [false, true]);
  // Large values are not rewritten with their table, but a step must free a minimum.
  const pointers = tableOf(1, 20, { bytes: 60, values: [{ file: 9, values: 60, bytes: 60_000 }] });
  deepEqual([isDue(pointers, 99), isDue(pointers, 100)], [false, true]);
});

test('newer tables are read only for obsolete entries, and only if it is worthwhile', () => {
  const [old, tombstones] = [tableOf(1, 20), tableOf(2, 0, { bytes: 300 })];
  const plan = planFor([old, tombstones], { obsolete: 5_000 });
  deepEqual([plan?.inputs, plan?.masks, plan?.outputs[0]?.level], [[old], [tombstones], 20]);
  const large = tableOf(2, 0, { bytes: 60_000 });
  equal(planFor([old, large], { obsolete: 5_000 }), undefined);
  deepEqual(planFor([old, large], { expired: 5_000, obsolete: 100 })?.masks, []);
});

test('the masks of a table are the newer tables that overlap it', () => {
  const beside = tableOf(3, 19, { firstKey: keyAt(100), lastKey: keyAt(199) });
  const sound = [tableOf(1, 20), tableOf(2, 19), beside, tableOf(4, 0), tableOf(5, 0)];
  const masks = sound.map((table) =>
    TableLevels.of(sound)
      .newerOverlapping(table)
      .map(({ number }) => number),
  );
  deepEqual(masks, [[4, 5, 2], [4, 5], [], [5], []]);
});
