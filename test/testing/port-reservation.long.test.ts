// Tests that clusters which start at the same time get different ports.

import { ok } from 'node:assert/strict';
import { test } from 'node:test';
import { reservePorts } from '../../src/tools/cli/dev/port-reservation.ts';

test('reservations that begin their search at the same block do not overlap', async () => {
  const count = 30;
  const concurrent = await Promise.all([reservePorts(count, 140), reservePorts(count, 140)]);
  const firsts = [...concurrent, await reservePorts(count, 140)].sort((a, b) => a - b);
  ok(
    firsts.every((first, index) => first - (firsts[index - 1] ?? 0) >= count),
    String(firsts),
  );
});
