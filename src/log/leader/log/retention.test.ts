import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { Retention } from './retention.ts';

const MIB = 1024 * 1024;

test('groups share an eighth of the memory, and an idle group cannot starve a busy one', () => {
  const reported: number[] = [];
  const setUsage = (_: string, bytes: number) => void reported.push(bytes / MIB);
  const retention = new Retention({ totalBytes: 128 * MIB, setUsage });
  const [idle, busy] = [{}, {}];
  equal(retention.allows(idle, 16 * MIB), true);
  equal(retention.allows(idle, 17 * MIB), false);
  retention.setUsage(idle, 16 * MIB);
  equal(retention.allows(busy, 9 * MIB), false);
  equal(retention.allows(busy, 8 * MIB), true);
  retention.setUsage(busy, 8 * MIB);
  equal(retention.allows(idle, 9 * MIB), false);
  for (const owner of [idle, busy]) retention.setUsage(owner, 0);
  deepEqual(reported, [16, 8, 0]);
});
