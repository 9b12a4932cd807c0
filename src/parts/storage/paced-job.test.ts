import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { TestServer } from '../../../test/support/storage/test-engine.ts';
import { paceOfWrites } from './paced-job.ts';

test('the least pace of a job is a multiple of the latest rate of writes', async () => {
  const { machine, world } = new TestServer();
  let bytes = 0;
  const leastPace = paceOfWrites(machine.boot().clock, () => bytes);
  bytes += 20e6;
  await world.runFor(200);
  equal(Math.round(leastPace()), 400e6);
  await world.runFor(10);
  equal(Math.round(leastPace()), 400e6);
  await world.runFor(200);
  equal(leastPace(), 0);
});
