import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import type { CommitRecord } from '../../dynamo/protocol/messages/commit-messages.ts';
import { findOpenRecords, findSettleLimit, type RecordedEntry } from './open-records.ts';

/** Each text is an entry, at positions 10, 20 and so on. `A` opens a record, and `a` ends it. */
function logOf(...texts: string[]): RecordedEntry[] {
  return texts.map((text, index) => {
    const records = Array.from(text, (letter): CommitRecord => {
      const id = letter.toLowerCase();
      if (letter === id) return { kind: 'end', id };
      return { kind: 'decision', id, epoch: 1, loggedMs: 0, participants: [] };
    });
    return { position: 10 * (index + 1), records: text === '' ? undefined : records };
  });
}

function listOpen(entries: readonly RecordedEntry[], last?: number): string[] {
  return findOpenRecords(entries, last)
    .map(({ position, record }) => `${record.id} at ${position}`)
    .sort();
}

test('a record is open until an end with its id follows', () => {
  const log = logOf('A', '', 'BCc', 'a', 'x');
  deepEqual(listOpen(log, 9), []);
  deepEqual(listOpen(log, 30), ['a at 10', 'b at 30']);
  deepEqual(listOpen(log), ['b at 30']);
});

test('a log is settled beyond a record only when its end or its repetition is applied', () => {
  equal(findSettleLimit(logOf('', 'A', 'a'), 10), 10);
  equal(findSettleLimit(logOf('', 'A', 'a'), 20), 19);
  equal(findSettleLimit(logOf('', 'A', 'a'), 30), 30);
  equal(findSettleLimit(logOf('A', '', 'A'), 20), 9);
  equal(findSettleLimit(logOf('A', '', 'A'), 30), 29);
});

test('trimming changes no open record, however many later entries are lost', async () => {
  const texts = fc.array(fc.string({ unit: fc.constantFrom(...'ABCabc'), maxLength: 2 }));
  const property = fc.property(texts, fc.nat(100), fc.nat(100), (entries, applied, kept) => {
    const log = logOf(...entries);
    const limit = findSettleLimit(log, applied);
    const open = findOpenRecords(log, applied);
    equal(limit, Math.min(applied, ...open.map(({ position }) => position - 1)));
    const trimmed = log.filter(({ position }) => position > limit);
    deepEqual(listOpen(trimmed, applied + kept), listOpen(log, applied + kept));
  });
  await fc.assert(property);
});
