import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants, readOrExpectedError } from '../../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { contextUpTo } from '../../../dynamo/causality/position.ts';
import { type Cursor, formatCursor, parseCursor } from './cursor.ts';

const key = Buffer.from('key');
const positions = new Map([[2, { run: 2 ** 35, sequence: 900 }]]);
const CURSOR: Cursor = {
  consumer: 7,
  prefixChecksum: 2 ** 32 - 1,
  keyspace: 3 as KeyspaceNumber,
  definedIn: 5,
  flushed: contextUpTo(2 ** 51),
  atMs: 2 ** 41,
  positions,
  lostMembers: [1],
  epoch: 9,
  pass: {
    beganMs: 2 ** 41,
    isCopy: true,
    positions,
    next: { slot: 9 as Slot, after: key },
    slotsAhead: 4,
  },
  paced: [{ key, sentMs: 2 ** 41, pauseMs: 300, isPending: true, isAwaited: true }],
  awaitsCollections: true,
};

test('a cursor is parsed as it was formatted', () => {
  deepEqual(parseCursor(formatCursor(CURSOR)), CURSOR);
});

test('a damaged cursor is rejected with BAD_OPTION', async () => {
  const intact = Buffer.from(formatCursor(CURSOR), 'base64url');
  const isRejected = fc.property(mutants([intact]), (bytes) => {
    const parsed = readOrExpectedError(
      () => parseCursor(bytes.toString('base64url')),
      ['BAD_OPTION'],
    );
    equal(parsed !== undefined, bytes.equals(intact));
  });
  await fc.assert(isRejected, casesOf(2_000));
});
