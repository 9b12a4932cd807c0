import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { TableInfo } from '../table-entry.ts';
import { chooseBatch, estimateBatchBytes, planEvacuation } from './drop-plan.ts';
import { keyAt } from './key-region.ts';
import { bytesToMove } from './relocation.ts';

const FILES = Array.from({ length: 20 }, (_, number) => ({ number, bytes: 15, liveBytes: 10 }));
const TABLE: TableInfo = {
  number: 20,
  level: 5,
  bytes: 80,
  entries: 100,
  removals: 0,
  droppedUpTo: 0,
  firstKey: keyAt(0),
  lastKey: keyAt(9),
  sequenceMin: 1,
  sequenceMax: 100,
  values: FILES.map(({ number, liveBytes }) => ({ file: number, values: 1, bytes: liveBytes })),
};

test('a step fits whenever there is room for its table and the values of one file', () => {
  equal(chooseBatch([TABLE], FILES, 89).length, 0);
  for (let roomBytes = 90; roomBytes < 300; roomBytes++) {
    const batch = chooseBatch([TABLE], FILES, roomBytes);
    const step = planEvacuation([TABLE], batch, Number.POSITIVE_INFINITY);
    ok(step !== undefined);
    const neededBytes = TABLE.bytes + bytesToMove([TABLE], step.filesToEvacuate);
    ok(neededBytes <= roomBytes, `the step needs ${neededBytes} of ${roomBytes} bytes`);
    equal(estimateBatchBytes([TABLE], batch), neededBytes);
  }
});
