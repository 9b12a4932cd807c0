import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SimWorld } from '../../../sim/world/sim-host.ts';
import { TestGate } from '../../../test/support/server/test-store.ts';
import { AdmissionQueue, type Waiter } from './admission-queue.ts';

/** Sets up a gate with a number of permits; each waiter that resumes uses one permit. */
function setUp() {
  const world = new SimWorld(1);
  const { clock } = world.node('n1').boot();
  const gate = new TestGate();
  gate.isShut = true;
  const queue = new AdmissionQueue({ gate }, clock);
  const resumed: string[] = [];
  let permits = 0;
  const join = (
    name: string,
    admissionClass: Waiter['admissionClass'] = 'write',
    sinceMs?: number,
  ) => {
    const fromMs = sinceMs ?? clock.monotonicMs();
    const waiter: Waiter = {
      admissionClass,
      isOverdue: (nowMs) => nowMs - fromMs >= 200,
      resume: () => {
        resumed.push(name);
        permits -= 1;
        gate.isShut = permits <= 0;
      },
    };
    queue.join(waiter);
    return waiter;
  };
  const free = async (count: number) => {
    permits = count;
    gate.open();
    await world.runFor(1);
  };
  return { world, gate, queue, join, free, wentOn: resumed, clock };
}

test('waiters resume in FIFO order while permits last', async () => {
  const { queue, join, free, wentOn: resumed } = setUp();
  for (const name of ['a', 'b', 'c']) join(name);
  assert.deepEqual(resumed, []);
  assert.equal(queue.size, 3);
  await free(2);
  assert.deepEqual(resumed, ['a', 'b']);
  await free(2);
  assert.deepEqual(resumed, ['a', 'b', 'c']);
  assert.equal(queue.size, 0);
});

test('a write overtakes a read if all read permits are in use', async () => {
  const { gate, join, free, wentOn: resumed } = setUp();
  join('read', 'read');
  join('write');
  gate.isFull = (kind) => gate.isShut || kind === 'read';
  await free(1);
  assert.deepEqual(resumed, ['write']);
});

test('a waiter that has left is not resumed', async () => {
  const { queue, join, free, wentOn: resumed } = setUp();
  const first = join('a');
  join('b');
  queue.leave(first);
  await free(5);
  assert.deepEqual(resumed, ['b']);
});

test('an overdue waiter resumes without a permit', async () => {
  const { world, join, wentOn: resumed, clock } = setUp();
  join('old', 'write', clock.monotonicMs() - 150);
  join('new');
  await world.runFor(100);
  assert.deepEqual(resumed, ['old']);
  await world.runFor(150);
  assert.deepEqual(resumed, ['old', 'new']);
});
