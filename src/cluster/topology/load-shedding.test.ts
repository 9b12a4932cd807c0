import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import {
  decideLoadShedding,
  type LoadSheddingState,
  type NodeLoadSample,
} from './load-shedding.ts';

const MINUTE = 60_000;
const AFTER_MS = 10 * MINUTE;

type Phase = Pick<NodeLoadSample, 'own' | 'mean'> &
  Partial<NodeLoadSample> & { readonly minutes: number };
/** One of three nodes, each of which only gets requests for its own slots. */
const OWN_SLOT_REQUESTS = { ownRequests: 1, ownSlots: 1 / 3 };

/**
 * Simulates the decisions minute by minute and returns the changes. `isChanging` says when slots
 * migrate.
 */
function simulate(phases: readonly Phase[], isChanging = (_minute: number) => false) {
  const changes: [minute: number, relief: number][] = [];
  let memory: LoadSheddingState = {};
  let relief = 0;
  let minute = 0;
  for (const { minutes, ...busy } of phases) {
    for (const end = minute + minutes; minute < end; minute++) {
      const heat = {
        ...OWN_SLOT_REQUESTS,
        ...busy,
        nowMs: minute * MINUTE,
        relief,
        isChanging: isChanging(minute),
      };
      const decision = decideLoadShedding(memory, heat, AFTER_MS);
      if (decision.relief !== relief) changes.push([minute, decision.relief]);
      ({ memory, relief } = decision);
    }
  }
  return changes;
}

const HOT = { own: 0.9, mean: 0.5 };

test('a node that stays hot sheds slots in two steps, and no more', () => {
  deepEqual(simulate([{ ...HOT, minutes: 100 }]), [
    [10, 1 / 8],
    [21, 1 / 4],
  ]);
});

test('a node that misses any condition for being hot keeps its slots', () => {
  const calm: Record<string, Phase> = {
    'as busy as the others': { own: 0.9, mean: 0.8, minutes: 100 },
    'hardly busy, though the others are idle': { own: 0.4, mean: 0.1, minutes: 100 },
    'hot for too short': { ...HOT, minutes: 10 },
    'asked for all keys by all clients': { ...HOT, ownRequests: 0.4, minutes: 100 },
  };
  for (const [name, phase] of Object.entries(calm)) equal(simulate([phase]).length, 0, name);
  const peaks = Array.from({ length: 20 }, () => [
    { ...HOT, minutes: 9 },
    { own: 0.5, mean: 0.5, minutes: 1 },
  ]);
  deepEqual(simulate(peaks.flat()), []);
});

test('time during a slot migration does not count', () => {
  const isChanging = (minute: number) => minute >= 8 && minute < 30;
  deepEqual(simulate([{ ...HOT, minutes: 41 }], isChanging), [[40, 1 / 8]]);
});

test('slots return when the keys have cooled down, not because slots were shed', () => {
  const relieved = { own: 0.55, mean: 0.5, minutes: 200 };
  deepEqual(simulate([{ ...HOT, minutes: 30 }, relieved]).length, 2);
  const cooled = { own: 0.3, mean: 0.4, minutes: 200 };
  deepEqual(simulate([{ ...HOT, minutes: 30 }, cooled]), [
    [10, 1 / 8],
    [21, 1 / 4],
    [60, 1 / 8],
    [91, 0],
  ]);
});

test('time during which the node took no samples does not count', () => {
  const heat = { ...HOT, ...OWN_SLOT_REQUESTS, relief: 0, isChanging: false };
  let memory: LoadSheddingState = {};
  for (const minute of [0, 1, 30, 31, 39]) {
    const decision = decideLoadShedding(memory, { ...heat, nowMs: minute * MINUTE }, AFTER_MS);
    deepEqual(decision.relief, 0, `minute ${minute}`);
    ({ memory } = decision);
  }
});
