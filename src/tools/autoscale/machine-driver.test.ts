import { deepEqual, equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import type { LogFields } from '../../base/host/host.ts';
import { nodeClock } from '../../base/host/node-clock.ts';
import type { MachineTarget } from '../../cluster/node/control/scaling/machines.ts';
import { lastOf, MachineDriver, scalingFailed } from './machine-driver.ts';

const MINUTE = 60_000;

/** Creates a driver with a manual clock and a provider whose calls the test completes. */
function createDriver(restores = false) {
  const state = { nowMs: 0, orders: [] as string[], aborted: 0, logged: [] as string[] };
  let isLatest = true;
  let end: ((error?: Error) => void) | undefined;
  const note = (event: string, { againMs }: LogFields = {}) => {
    state.logged.push(againMs === undefined ? event : `${event}, again in ${againMs} ms`);
  };
  const driver = new MachineDriver({
    clock: { ...nodeClock(), monotonicMs: () => state.nowMs },
    log: { error: note, warn: note, info: note, debug: note },
    provider: {
      title: 'test',
      restores,
      chooseLeaver: lastOf,
      provide({ nodes, gone }, signal) {
        state.orders.push([nodes, ...gone].join(' '));
        return new Promise((resolve, reject) => {
          end = (error) => (error === undefined ? resolve() : reject(error));
          signal.addEventListener('abort', () => {
            state.aborted += 1;
            reject(scalingFailed('ended', ''));
          });
        });
      },
    },
  });
  const nextTick = () => new Promise((resolve) => setImmediate(resolve));
  const ends = async (error?: Error) => {
    end?.(error);
    await nextTick();
  };
  const want = async (wanted: MachineTarget | undefined) => {
    driver.reconcile(wanted, () => Promise.resolve(isLatest));
    await nextTick();
  };
  const cutOff = (isCut: boolean) => {
    isLatest = !isCut;
  };
  return { driver, state, ends, want, cutOff };
}

function target(nodes: number, present = nodes, ...gone: string[]): MachineTarget {
  return { nodes, present: Array.from({ length: present }, (_, at) => `n${at + 1}`), gone };
}

test('each change is requested once, and only after the previous call has finished', async () => {
  const { driver, state, ends, want } = createDriver();
  await want(target(3));
  await want(target(5, 3));
  await want(target(6, 3));
  deepEqual(state.orders, ['3']);
  await ends();
  await want(target(6, 3));
  await ends();
  for (const present of [3, 4, 5, 6]) await want(target(6, present));
  deepEqual(state.orders, ['3', '6']);
  await want(target(5, 5, 'n6'));
  await ends();
  await want(target(5, 5, 'n6'));
  deepEqual(state.orders, ['3', '6', '5 n6']);
  await driver.close();
});

test('a failed call is retried with exponential backoff', async () => {
  const { driver, state, ends, want } = createDriver();
  const triedMs: number[] = [];
  for (; state.nowMs < 20 * MINUTE; state.nowMs += 1_000) {
    const { length } = state.orders;
    await want(target(5, 3));
    if (state.orders.length === length) continue;
    triedMs.push(state.nowMs / 1_000);
    await ends(scalingFailed('no quota', 'Ask for more.'));
  }
  deepEqual(triedMs, [0, 5, 15, 35, 75, 155, 315, 615, 915]);
  equal(driver.problem, 'no quota (Ask for more.)');
  match(state.logged.at(-1) ?? '', /^machines not ordered, again in 300000 ms$/);
  state.nowMs += 5 * MINUTE;
  await want(target(5, 3));
  await ends();
  equal(driver.problem, undefined);
});

test('a machine that does not join is requested again', async () => {
  const { state, ends, want } = createDriver();
  for (; state.nowMs <= 25 * MINUTE; state.nowMs += MINUTE) {
    await want(target(5, 4));
    await ends();
  }
  deepEqual(state.orders, ['5', '5', '5']);
});

test('a node that stops being controller aborts its call, and starts again later', async () => {
  const { driver, state, ends, want } = createDriver();
  await want(target(5, 3));
  await want(undefined);
  await ends();
  equal(state.aborted, 1);
  await want(target(5, 5));
  deepEqual(state.orders, ['5', '5']);
  await driver.close();
  equal(state.aborted, 2);
  await want(target(3));
  equal(state.orders.length, 2);
});

test('a node that cannot confirm the latest target requests nothing', async () => {
  const { state, want, cutOff } = createDriver();
  cutOff(true);
  await want(target(4, 4, 'n5'));
  deepEqual(state.orders, []);
  cutOff(false);
  await want(target(5, 5));
  deepEqual(state.orders, ['5']);
});

test('the possible effects of a failed call are reverted', async () => {
  const { driver, state, ends, want } = createDriver();
  await want(target(3));
  await ends();
  await want(target(5, 3));
  await ends(scalingFailed('did not answer within 10000 ms', ''));
  state.nowMs += MINUTE;
  await want(target(3));
  deepEqual(state.orders, ['3', '5', '3']);
  await ends();
  equal(driver.problem, undefined);
});

test('a provider that restores the count is called repeatedly, without logging', async () => {
  for (const [restores, count] of [
    [true, 20],
    [false, 1],
  ] as const) {
    const { state, ends, want } = createDriver(restores);
    for (; state.nowMs < MINUTE; state.nowMs += 1_000) {
      await want(target(3));
      await ends();
    }
    deepEqual(state.orders, Array(count).fill('3'));
    deepEqual(state.logged, ['machines ordered']);
  }
});
