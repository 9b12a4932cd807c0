import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { durationText, movesText, waitLines } from './moves-text.ts';

test('shows the migration progress and the dead node that slots wait for', () => {
  const moves = {
    ...{ slotsTotal: 8_190, slotsLeft: 5_179, slotsWaiting: 5_179, waitsFor: ['n3'] },
    ...{ bytesLeft: undefined, bytesPerSecond: undefined, leftMs: 11_200 },
  };
  equal(movesText(moves), '3011 of 8190 slots moved, 12 s left');
  deepEqual(waitLines(moves), [
    '  5179 slots wait for n3, down: start it, replace it, or kvorum leave n3 --lost',
  ]);
  deepEqual(waitLines({ ...moves, slotsWaiting: 0, waitsFor: [] }), []);
  deepEqual([durationText(119_000), durationText(130_000)], ['119 s', '3 min']);
});
