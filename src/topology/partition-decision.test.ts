// Runs the decision over hours of load, with a sample every two seconds.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../base/ids.ts';
import {
  decidePartition,
  type ObservedKeyspace,
  type PartitionDecision,
} from './partition-decision.ts';
import type { PartitionChoice } from './topology.ts';

type Load = Partial<ObservedKeyspace>;

const RULES = { bytesMax: 64, overloadMs: 60_000 };
const IDLE = {
  requests: 0,
  transactions: 0,
  hottestTransactions: 0,
  slotChanges: 0,
  coordinatedMs: 0,
  capacityFactor: 2,
  hasSlowLinks: false,
  requestShare: 1,
  busy: 0,
  full: 0,
  bytes: 1,
  isOnAllNodes: false,
};
const QUEUE = { requests: 1_000, transactions: 500, hottestTransactions: 400 };
const TRANSFERS = { requests: 20_000, transactions: 20_000, hottestTransactions: 100 };
const CACHE = { requests: 20_000, transactions: 1_000, slotChanges: 1_000 };
const RARE = { requests: 2.5, transactions: 2.5, hottestTransactions: 2.5 };
const INHERITED: PartitionChoice = {
  keyspace: 0 as KeyspaceNumber,
  partition: 'none',
  by: 'request',
  atMs: 0,
};
const TOGETHER: PartitionChoice = { ...INHERITED, reason: 'transactions' };

/** Returns the changes of two hours, each as its reason and its second. */
function listChanges(first: PartitionChoice | undefined, loadAt: (second: number) => Load) {
  const changes: string[] = [];
  let choice = first;
  let last: PartitionDecision | undefined;
  for (let second = 0; second < 7_200; second += 2) {
    const nowMs = 1_000 * second;
    const load = { ...IDLE, ...loadAt(second) };
    const bytes = last?.needsSize ? load.bytes : undefined;
    last = decidePartition(last?.memory, { ...load, bytes, choice, nowMs }, RULES);
    if (last.change === undefined) continue;
    choice = { ...INHERITED, ...last.change, atMs: nowMs };
    changes.push(`${choice.reason} ${second}`);
  }
  return changes;
}

const STEADY_CASES: [name: string, PartitionChoice | undefined, Load, changes: string[]][] = [
  ['a small keyspace stays together', TOGETHER, TRANSFERS, []],
  ['a large keyspace spreads', TOGETHER, { ...TRANSFERS, bytes: 65 }, ['size 2']],
  ['an overloaded keyspace spreads', TOGETHER, { ...CACHE, busy: 0.9 }, ['load 60']],
  ['transfers do not spread to a few more nodes', TOGETHER, { ...TRANSFERS, busy: 0.9 }, []],
  [
    'transfers spread to many more nodes',
    TOGETHER,
    { ...TRANSFERS, busy: 0.9, capacityFactor: 6 },
    ['load 60'],
  ],
  [
    'pipelines do not spread to a few more nodes',
    TOGETHER,
    { ...CACHE, busy: 0.9, slotChanges: 15_000 },
    [],
  ],
  [
    'no number of nodes makes up for order over slow links',
    TOGETHER,
    { ...CACHE, busy: 0.9, capacityFactor: 30, hasSlowLinks: true },
    [],
  ],
  [
    'requests without order spread over slow links',
    TOGETHER,
    { requests: 20_000, transactions: 100, busy: 0.9, hasSlowLinks: true },
    ['load 60'],
  ],
  ['rare and quick commits gather nothing', undefined, { ...RARE, coordinatedMs: 20 }, []],
  [
    'commits that occupy a slot gather it',
    undefined,
    { ...RARE, coordinatedMs: 900 },
    ['contention 10'],
  ],
  ['the load of other keyspaces spreads nothing', TOGETHER, { busy: 0.9, requestShare: 0.1 }, []],
  ['a busy queue with a backlog stays together', TOGETHER, { ...QUEUE, busy: 1, bytes: 99 }, []],
  [
    'a queue that fills its disks spreads',
    TOGETHER,
    { ...QUEUE, bytes: 99, full: 0.7 },
    ['disk 2'],
  ],
  ['a small queue is gathered', undefined, QUEUE, ['contention 10']],
  ['a queue near the limit is not gathered', undefined, { ...QUEUE, bytes: 33 }, []],
  [
    'a large queue is gathered if that moves nothing',
    undefined,
    { ...QUEUE, bytes: 99, isOnAllNodes: true },
    ['contention 10'],
  ],
  ['random transfers gather nothing', undefined, TRANSFERS, []],
  ['a bulk load gathers nothing', undefined, { requests: 50_000 }, []],
  [
    'a queue beside a much busier cache gathers nothing',
    undefined,
    { ...QUEUE, requests: 90_000 },
    [],
  ],
  ['an upgrade does not spread a large keyspace', INHERITED, { bytes: 99, full: 0.7 }, []],
  [
    'an upgrade spreads it if that moves nothing',
    INHERITED,
    { bytes: 99, isOnAllNodes: true },
    ['size 2'],
  ],
];

for (const [name, choice, load, expected] of STEADY_CASES) {
  test(name, () => {
    const changes = listChanges(choice, () => load);
    deepEqual(changes, expected);
  });
}

test('a keyspace that grows after the upgrade spreads', () => {
  const changes = listChanges(INHERITED, (second) => ({ bytes: second }));
  deepEqual(changes, ['transactions 2', 'size 66']);
});

test('short bursts change nothing', () => {
  const gatherings = listChanges(undefined, (second) => (second % 20 < 8 ? QUEUE : {}));
  const spreadings = listChanges(TOGETHER, (second) => ({ busy: second % 60 < 50 ? 1 : 0 }));
  deepEqual([...gatherings, ...spreadings], []);
});

test('no rhythm of queue and overload changes the mode twice in ten minutes', () => {
  let changeCount = 0;
  for (let period = 4; period < 3_000; period += 46) {
    const loadAt = (second: number) => (second % period < period / 3 ? QUEUE : { busy: 1 });
    const seconds = listChanges(undefined, loadAt).map((change) => Number(change.split(' ')[1]));
    changeCount += seconds.length;
    ok(
      seconds.slice(1).every((second, at) => second - seconds[at]! >= 600),
      `${seconds}`,
    );
  }
  ok(changeCount > 100);
});

test('the autoscaler learns at once that an overloaded keyspace will spread', () => {
  const overloaded = { ...IDLE, busy: 0.9, choice: TOGETHER, nowMs: 0 };
  equal(decidePartition(undefined, overloaded, RULES).isAboutToSpread, true);
  equal(decidePartition(undefined, { ...overloaded, ...QUEUE }, RULES).isAboutToSpread, false);
});
