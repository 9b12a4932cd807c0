// Runs the decision over hours of load, with a sample every two seconds.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import type { KeyspaceNumber } from '../../base/ids.ts';
import {
  canTakeOver,
  decidePartition,
  estimateShare,
  hasBusyLeader,
  type ObservedKeyspace,
  type PartitionDecision,
} from './partition-decision.ts';
import type { PartitionChoice } from './topology.ts';

type Load = Partial<ObservedKeyspace> & { readonly isNewController?: boolean };

const GB = 1e9;
const RULES = { bytesMax: 64, overloadMs: 60_000 };
const IDLE = {
  requests: 0,
  leaderCommands: 0,
  hottestCommands: 0,
  standaloneCommands: 0,
  bytesBound: Infinity,
  disks: [{ dataBytes: 0, freeBytes: 1_000 * GB }],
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
/** The rate of this queue is so low that only its contention counts. */
const QUEUE = { requests: 200, transactions: 100, hottestTransactions: 80 };
const TRANSFERS = { requests: 20_000, transactions: 20_000, hottestTransactions: 100 };
const CACHE = { requests: 20_000, transactions: 500, slotChanges: 500 };
const PLAIN = { requests: 20_000 };
const ROUTED = { requests: 4_000, leaderCommands: 4_000 };
const STANDALONE = { ...ROUTED, standaloneCommands: 4_000 };
const PIPELINED = { ...STANDALONE, slotChanges: 3_750 };
const MIXED = { requests: 40_000, leaderCommands: 4_000, standaloneCommands: 4_000 };
const THREE_GROWING = { isOnAllNodes: true, capacityFactor: 4 / 3, grownCapacityFactor: 2 };
const RARE = { requests: 2.5, transactions: 2.5, hottestTransactions: 2.5 };
const INHERITED: PartitionChoice = {
  keyspace: 0 as KeyspaceNumber,
  partition: 'none',
  by: 'request',
  atMs: 0,
};
const TOGETHER: PartitionChoice = { ...INHERITED, reason: 'transactions' };
const FOR_CLIENTS: PartitionChoice = { ...INHERITED, reason: 'standalone', changeCount: 1 };

function fillDisk(full: number, sizeBytes: number): Load {
  return { full, disks: [{ dataBytes: full * sizeBytes, freeBytes: (1 - full) * sizeBytes }] };
}

/** Returns the changes of two hours, each as its reason and its second. */
function listChanges(first: PartitionChoice | undefined, loadAt: (second: number) => Load) {
  const changes: string[] = [];
  let choice = first;
  let last: PartitionDecision | undefined;
  for (let second = 0; second < 7_200; second += 2) {
    const nowMs = 1_000 * second;
    const load = { ...IDLE, ...loadAt(second) };
    if (load.isNewController) last = undefined;
    const bytes = last?.needsSize ? load.bytes : undefined;
    last = decidePartition(last?.memory, { ...load, bytes, choice, nowMs }, RULES);
    if (last.change === undefined) continue;
    choice = { ...INHERITED, ...last.change, atMs: nowMs };
    changes.push(`${choice.reason} ${second}`);
  }
  return changes;
}

const STEADY_CASES: [name: string, PartitionChoice | undefined, Load, changes: string[]][] = [
  ['a small keyspace stays together', TOGETHER, CACHE, []],
  ['a large keyspace spreads', TOGETHER, { ...CACHE, bytes: 65 }, ['size 2']],
  ['an overloaded keyspace spreads', TOGETHER, { ...CACHE, busy: 0.9 }, ['load 60']],
  [
    'transfers do not spread to a few more nodes',
    TOGETHER,
    { ...TRANSFERS, busy: 0.9 },
    ['transactions 4'],
  ],
  [
    'transfers spread to many more nodes',
    TOGETHER,
    { ...TRANSFERS, busy: 0.9, capacityFactor: 6 },
    ['load 60'],
  ],
  [
    'pipelines do not spread to a few more nodes',
    TOGETHER,
    { ...CACHE, busy: 0.9, transactions: 0, slotChanges: 15_000 },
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
    { ...QUEUE, bytes: 99, ...fillDisk(0.7, 200) },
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
  ['random transfers are gathered', undefined, TRANSFERS, ['standalone 6']],
  [
    'a busy queue is gathered at any size',
    undefined,
    { ...TRANSFERS, hottestTransactions: 9_000, bytes: GB },
    ['contention 4'],
  ],
  [
    'busy transfers stay together at any size',
    TOGETHER,
    { ...TRANSFERS, busy: 1, bytes: GB },
    ['transactions 4'],
  ],
  [
    'standalone commands are gathered',
    undefined,
    { ...STANDALONE, bytesBound: 9 },
    ['standalone 4'],
  ],
  [
    'a larger move needs a longer load',
    undefined,
    { ...STANDALONE, bytes: 50 * GB },
    ['standalone 58'],
  ],
  [
    'pipelines pay for a move sooner',
    undefined,
    { ...PIPELINED, bytes: 50 * GB },
    ['standalone 22'],
  ],
  ['a move that does not soon pay is not made', undefined, { ...STANDALONE, bytes: 495 * GB }, []],
  [
    'any size is gathered before a join',
    undefined,
    { ...STANDALONE, bytes: 500 * GB, full: 0.5, isOnAllNodes: true, capacityFactor: 4 / 3 },
    ['standalone 4'],
  ],
  [
    'one small disk prevents gathering',
    undefined,
    { ...PIPELINED, bytes: GB, disks: [...IDLE.disks, { dataBytes: GB / 2, freeBytes: 2 * GB }] },
    [],
  ],
  [
    'a full disk takes not even a small queue',
    undefined,
    { ...QUEUE, disks: [{ dataBytes: GB, freeBytes: 0 }] },
    [],
  ],
  [
    'a small keyspace is gathered beside much other data',
    undefined,
    { ...STANDALONE, bytesBound: 2 * GB, disks: [{ dataBytes: GB, freeBytes: GB }] },
    ['standalone 6'],
  ],
  [
    'a keyspace that is tiny for its disks is gathered, and stays so',
    undefined,
    { ...STANDALONE, bytes: GB / 10, ...fillDisk(0.7, 1_000 * GB) },
    ['standalone 6'],
  ],
  [
    'such a keyspace is also gathered before a join',
    undefined,
    { ...STANDALONE, ...THREE_GROWING, bytes: GB / 10, ...fillDisk(0.7, 1_000 * GB) },
    ['standalone 6'],
  ],
  [
    'an overload spreads if twice the nodes would help',
    FOR_CLIENTS,
    { ...MIXED, ...THREE_GROWING, busy: 0.9 },
    ['scalable 60'],
  ],
  ['only an overload counts on further nodes', FOR_CLIENTS, { ...MIXED, ...THREE_GROWING }, []],
  [
    'twice the nodes do not help standalone counters',
    FOR_CLIENTS,
    { ...STANDALONE, ...THREE_GROWING, busy: 0.9 },
    [],
  ],
  [
    'a hot key does not pay for the forwarding of other keys',
    FOR_CLIENTS,
    { ...ROUTED, hottestCommands: 3_200, standaloneCommands: 800, busy: 1 },
    [],
  ],
  ['cluster clients gather nothing', undefined, ROUTED, []],
  [
    'a few counters beside a cache gather nothing',
    undefined,
    { ...STANDALONE, requests: 80_000 },
    [],
  ],
  ['very many nodes outweigh forwarding', undefined, { ...STANDALONE, capacityFactor: 10 }, []],
  [
    'standalone clients keep a large, busy keyspace',
    FOR_CLIENTS,
    { ...STANDALONE, bytes: GB, busy: 1 },
    [],
  ],
  [
    'an idle keyspace keeps the mode of its last clients',
    FOR_CLIENTS,
    { requests: 5, bytes: GB },
    [],
  ],
  ['one hot key spreads nothing', FOR_CLIENTS, { ...ROUTED, hottestCommands: 4_000, busy: 1 }, []],
  [
    'standalone clients cannot keep a keyspace that needs the disks',
    FOR_CLIENTS,
    { ...PIPELINED, bytes: GB, ...fillDisk(0.61, 2 * GB), isOnAllNodes: true },
    ['disk 2'],
  ],
  ['later cluster clients spread it', FOR_CLIENTS, ROUTED, ['scalable 6']],
  ['later plain commands spread it', FOR_CLIENTS, PLAIN, ['scalable 6']],
  ['a large keyspace spreads later', FOR_CLIENTS, { ...ROUTED, bytes: 45 * GB }, ['scalable 450']],
  [
    'an overload shortens that wait',
    FOR_CLIENTS,
    { ...ROUTED, bytes: 45 * GB, busy: 1 },
    ['scalable 60'],
  ],
  ['an old choice outlasts a burst', { ...FOR_CLIENTS, atMs: -600_000 }, PLAIN, ['scalable 60']],
  ['a bulk load gathers nothing', undefined, { requests: 50_000 }, []],
  [
    'a queue beside a much busier cache gathers nothing',
    undefined,
    { ...QUEUE, requests: 90_000 },
    [],
  ],
  [
    'an upgrade does not spread a large keyspace',
    INHERITED,
    { bytes: 99, ...fillDisk(0.7, 200) },
    [],
  ],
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

test('the autoscaler counts on spreading only in the last minute of a backoff', () => {
  const overloaded = { ...IDLE, ...ROUTED, busy: 0.9, choice: { ...FOR_CLIENTS, changeCount: 3 } };
  let last: PartitionDecision | undefined;
  for (let nowMs = 0; nowMs <= 600_000; nowMs += 2_000) {
    last = decidePartition(last?.memory, { ...overloaded, nowMs }, RULES);
    equal(last.isAboutToSpread, nowMs >= 540_000);
  }
  equal(last?.change?.reason, 'scalable');
});

test('the share of a keyspace includes its bytes only on disks that are filling up', () => {
  const keyspace = { ...IDLE, choice: TOGETHER, nowMs: 0, requestShare: 0.02, bytesBound: 100 };
  const cases: [Load, share: number][] = [
    [{ bytes: 50 }, 0.02],
    [{ bytes: 1, full: 0.7 }, 0.02],
    [{ bytes: 50, full: 0.7 }, 0.5],
    [{ bytes: undefined, full: 0.7 }, 1],
  ];
  for (const [load, share] of cases) equal(estimateShare({ ...keyspace, ...load }), share);
});

test('a leader is not blamed for the load of other keyspaces', () => {
  const keyspace = { ...IDLE, ...STANDALONE, busy: 0.9, choice: FOR_CLIENTS, nowMs: 0 };
  equal(hasBusyLeader(keyspace), true);
  equal(hasBusyLeader({ ...keyspace, requestShare: 0.02 }), false);
});

test('a disk needs room for the spread slots of a plan too', () => {
  const disk = { dataBytes: 0, freeBytes: 10 * GB };
  equal(canTakeOver(disk, { gatheredBytes: 4 * GB, spreadBytes: GB }, RULES), true);
  equal(canTakeOver(disk, { gatheredBytes: 4 * GB, spreadBytes: 3 * GB }, RULES), false);
});

const secondOf = (change: string) => Number(change.split(' ')[1]);

test('clients that take turns soon stop changing the mode', () => {
  const changes = listChanges(undefined, (second) => (second % 60 < 30 ? PIPELINED : ROUTED));
  deepEqual(changes, ['standalone 6', 'scalable 34']);
});

test('with any loads and controllers, changes after the third are ten minutes apart', async () => {
  const phase = fc.record({
    load: fc.constantFrom<Load>({}, PLAIN, ROUTED, STANDALONE, PIPELINED, TRANSFERS),
    busy: fc.constantFrom(0, 1),
    samples: fc.integer({ min: 1, max: 400 }),
    restarts: fc.boolean(),
  });
  let lateCount = 0;
  const property = fc.property(fc.array(phase, { minLength: 2 }), (phases) => {
    const loads = phases.flatMap(({ busy, load, restarts, samples }) => {
      return Array.from({ length: samples }, (_, at) => ({
        ...load,
        busy,
        isNewController: restarts && at === 0,
      }));
    });
    const seconds = listChanges(undefined, (at) => loads[(at / 2) % loads.length]!).map(secondOf);
    const gaps = seconds.slice(3).map((second, at) => second - seconds[at + 2]!);
    lateCount += gaps.length;
    ok(
      gaps.every((gap) => gap >= 600),
      `${seconds}`,
    );
  });
  await fc.assert(property, { numRuns: 30 });
  ok(lateCount > 10);
});

test('a keyspace is gathered only if no disk reaches the usage at which it spreads', async () => {
  const size = fc.integer({ min: 1, max: 1_000 }).map((megabytes) => 1e6 * megabytes);
  const disk = fc.record({ dataBytes: size, freeBytes: size.map((bytes) => 9 * bytes) });
  const outcomes = new Set<number>();
  const property = fc.property(
    size,
    fc.array(disk, { minLength: 1, maxLength: 3 }),
    (bytes, disks) => {
      const { length } = listChanges(undefined, () => ({ ...PIPELINED, bytes, disks }));
      outcomes.add(length);
      const affected = disks.filter(({ freeBytes }) => bytes > 0.01 * freeBytes);
      const usages = affected.map(
        (each) => (each.dataBytes + bytes) / (each.dataBytes + each.freeBytes),
      );
      ok(length === 0 || Math.max(...usages) < 0.6);
    },
  );
  await fc.assert(property, { numRuns: 30 });
  deepEqual([...outcomes].sort(), [0, 1]);
});
