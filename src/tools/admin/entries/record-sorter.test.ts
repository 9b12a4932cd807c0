import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { type KeyRecord, POSITIONS_PER_RANGE, RecordSorter } from './record-sorter.ts';
import { TemporaryDatabase } from './temporary-database.ts';

const TINY = { runBytes: 200, blockBytes: 64, mergedRuns: 3 };

function bytes(maxLength: number) {
  return fc.uint8Array({ max: 2, maxLength, size: 'max' }).map((each) => Buffer.from(each));
}

const RECORD = fc.record({
  position: fc.constantFrom(0, 1, POSITIONS_PER_RANGE - 1, POSITIONS_PER_RANGE, 2 ** 29 - 1),
  key: bytes(2),
  header: bytes(4),
  value: bytes(100),
});

function compare(a: KeyRecord, b: KeyRecord): number {
  return a.position - b.position || a.key.compare(b.key);
}

test('records come back in order through several levels of merges, equal keys too', async () => {
  let recordsMax = 0;
  await fc.assert(
    fc.property(fc.array(RECORD, { maxLength: 200, size: 'max' }), (records) => {
      const database = new TemporaryDatabase();
      const sorter = new RecordSorter(database, TINY);
      for (const record of records) sorter.add(record);
      const expected = records.toSorted(compare).map((record, at, sorted) => {
        const next = sorted[at + 1];
        return { ...record, isReplaced: next !== undefined && compare(record, next) === 0 };
      });
      const read = (range: number) => [...sorter.read(range, { hasValues: true })];
      deepEqual(sorter.listRanges().flatMap(read), expected);
      deepEqual([...sorter.drain()], expected);
      equal(database.query('SELECT count(*) AS count FROM blocks')?.count, 0, 'all space is free');
      database.close();
      recordsMax = Math.max(recordsMax, records.length);
    }),
    { numRuns: 30 },
  );
  ok(recordsMax > 100, 'some example had enough runs for three levels');
});
