import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { formatBlockingNodes, formatDurationMs, formatMigration } from './migration-format.ts';

test('shows the migration progress and the dead node that slots wait for', () => {
  const moves = {
    ...{ slotsTotal: 8_190, slotsLeft: 5_179, slotsWaiting: 5_179, waitsFor: ['n3'] },
    ...{ bytesLeft: undefined, bytesPerSecond: undefined, leftMs: 11_200 },
  };
  equal(formatMigration(moves), '3011 of 8190 slots moved, 12 s left');
  const bytes = { bytesDone: 3 * 2 ** 39, bytesLeft: 2 ** 39, bytesPerSecond: 50 * 2 ** 20 };
  equal(
    formatMigration({ ...moves, ...bytes, leftMs: 10_485_760 }),
    '3011 of 8190 slots moved, 1.5 TB copied, 512 GB left, 50 MB/s, 2.9 h left',
  );
  deepEqual(formatBlockingNodes(moves), [
    '  5179 slots wait for n3, down: start it, replace it, or kvorum leave n3 --lost',
  ]);
  // Only a whole machine can leave.
  deepEqual(formatBlockingNodes({ ...moves, waitsFor: ['n3~2'] }), [
    '  5179 slots wait for n3~2, down: start it, replace it, or kvorum leave n3 --lost',
  ]);
  deepEqual(formatBlockingNodes({ ...moves, slotsWaiting: 0, waitsFor: [] }), []);
  deepEqual([formatDurationMs(119_000), formatDurationMs(130_000)], ['119 s', '3 min']);
});
