import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import {
  type Address,
  type ClusterId,
  type KeyspaceNumber,
  type NodeId,
  SLOT_COUNT,
} from '../../../../base/ids.ts';
import { SlotSet } from '../../../../base/slot-set.ts';
import { DEFAULT_KEYSPACE } from '../../../../dynamo/protocol/keyspace.ts';
import { withChoice, withPlan } from '../../../topology/partitions.ts';
import { PlacedTopology } from '../../../topology/placed-topology.ts';
import { nextMigrationStep, withJoinedMember } from '../../../topology/steps.ts';
import type { AgreedTopology, ClusterMember } from '../../../topology/topology.ts';
import { MoveProgress } from './move-progress.ts';
import type { KeyspaceReport } from './slot-sizes.ts';
import type { TransferReport } from './transfer-survey.ts';

const MIB = 1024 * 1024;
const CLUSTER = 'c0ffee'.padEnd(32, '0') as ClusterId;

function member(index: number): ClusterMember {
  const name = `n${index}`;
  const address = (port: number) => `${name}:${port}` as Address;
  return {
    id: String(index).repeat(40) as NodeId,
    name,
    host: name,
    rack: 'r1',
    dataCenter: 'dc1',
    capacity: 1,
    clientAddress: address(7),
    httpAddress: address(8),
    peerAddress: address(9),
  };
}

function placed(topology: AgreedTopology): PlacedTopology {
  return new PlacedTopology({ ...topology, keyspaces: [DEFAULT_KEYSPACE] });
}

const SLOT_BYTES = 64 * 1024;
const NO_SLOTS = { slots: 0, bytes: 0 };
const FULL = { complete: { slots: SLOT_COUNT, bytes: SLOT_COUNT * SLOT_BYTES } };

function createReport(node: string, ...parts: Partial<KeyspaceReport>[]): TransferReport {
  const keyspaces = parts.map((part) => {
    return { complete: NO_SLOTS, filling: NO_SLOTS, rebuilding: NO_SLOTS, ...part };
  });
  return { node, epoch: 0, keyspaces: { ...keyspaces }, bytesLeft: 0, bytesPerSecond: 0 };
}

/** The progress of a join to three nodes, with reports and a clock that the test sets. */
class Join {
  reports = [createReport('n1', FULL)];
  nowMs = 5_000;
  topology = new PlacedTopology({
    clusterId: CLUSTER,
    epoch: 1,
    members: [1, 2, 3].map(member),
    keyspaces: [DEFAULT_KEYSPACE],
  });
  readonly progress = new MoveProgress(
    this,
    { monotonicMs: () => this.nowMs },
    { listReports: () => this.reports, refresh: async () => undefined },
  );

  plan(): void {
    this.#follow(withPlan(withJoinedMember(this.topology, member(4)), [DEFAULT_KEYSPACE]));
  }

  step(tranche: number): void {
    const progress = { handedOver: SlotSet.ALL, heldUp: SlotSet.NONE, lastOf: () => 1, tranche };
    this.#follow(nextMigrationStep(this.topology, progress) as AgreedTopology);
  }

  #follow(topology: AgreedTopology): void {
    this.topology = placed(topology);
    this.progress.follow();
  }
}

test('without reports of receivers, the slots that have moved give the rate and the ETA', () => {
  const join = new Join();
  const { progress } = join;
  deepEqual([progress.moves, progress.slotBytes], [undefined, SLOT_BYTES]);
  join.plan();
  const first = progress.moves;
  ok(first !== undefined);
  // The fourth node gets three quarters of the slots, each of which another node gives up.
  ok(Math.abs(first.slotsTotal / SLOT_COUNT - 0.75) < 0.05, `${first.slotsTotal} slots`);
  deepEqual(first, {
    slotsTotal: first.slotsTotal,
    slotsLeft: first.slotsTotal,
    slotsWaiting: 0,
    bytesDone: 0,
    bytesLeft: first.slotsTotal * SLOT_BYTES,
    bytesPerSecond: undefined,
    leftMs: undefined,
    waitsFor: [],
  });

  // After ten seconds half of the slots have arrived.
  for (const tranche of [SLOT_COUNT / 2, 0, 0]) join.step(tranche);
  join.nowMs += 10_000;
  const half = progress.moves;
  ok(half !== undefined);
  const done = half.slotsTotal - half.slotsLeft;
  ok(done > 0.3 * half.slotsTotal && done < 0.7 * half.slotsTotal, `${done} slots`);
  equal(half.bytesDone, done * SLOT_BYTES);
  equal(half.leftMs, Math.round((10_000 * half.slotsLeft) / done));
  equal(half.bytesPerSecond, Math.round((done * SLOT_BYTES) / 10));
});

test('the progress within a tranche comes from the receiver', () => {
  const join = new Join();
  join.plan();
  join.step(SLOT_COUNT);
  const slots = join.progress.moves?.slotsTotal as number;
  const readFigures = (change: Partial<TransferReport>) => {
    const report = createReport('n4', { filling: { slots, bytes: 100 * MIB } });
    join.reports[1] = { ...report, epoch: join.topology.epoch, bytesPerSecond: MIB, ...change };
    const { bytesDone, bytesLeft, leftMs } = join.progress.moves ?? {};
    return [bytesDone, bytesLeft, leftMs];
  };
  const left = slots * SLOT_BYTES - 100 * MIB;
  deepEqual(readFigures({}), [100 * MIB, left, Math.round((1_000 * left) / MIB)]);
  const keyspaces = { 0: { ...join.reports[1]!.keyspaces[0]!, unsurveyed: NO_SLOTS } };
  const surveyed = { keyspaces, bytesLeft: 40 * MIB, bytesArrived: 20 * MIB };
  deepEqual(readFigures(surveyed), [120 * MIB, 40 * MIB, 40_000], 'the senders know better');
  equal(join.progress.moves?.slotsLeft, Math.ceil(slots / 4));
  equal(readFigures({ isPaused: true })[2], undefined);
  equal(readFigures({ epoch: 1 })[0], 0, 'the report is about other slots');
});

test('the slots that move may be much smaller than the average', () => {
  const join = new Join();
  join.plan();
  const slots = join.progress.moves?.slotsTotal as number;
  const report = createReport('n1', { ...FULL, moving: [{ slots, bytes: MIB }] });
  join.reports = [{ ...report, epoch: join.topology.epoch }];
  equal(join.progress.moves?.bytesLeft, MIB);
});

test("a plan takes the usual rate, a measured rate, or the operator's limit", () => {
  const join = new Join();
  join.plan();
  const { bytes = 0 } = join.progress.previewOf(join.topology);
  equal(bytes, join.progress.moves?.bytesLeft);
  const assertRate = (rate: number, ...changes: Partial<TransferReport>[]) => {
    join.reports = changes.map((change, at) => ({
      ...createReport(`n${at + 1}`, FULL),
      ...change,
    }));
    const { durationMs } = join.progress.previewOf(join.topology);
    equal(durationMs, Math.round(4_000 + (1_000 * bytes) / rate));
  };
  assertRate(50e6, {});
  assertRate(300e6, {}, { measuredBytesPerSecond: 300e6 });
  assertRate(5e6, { bytesPerSecondMax: 5e6 }, { measuredBytesPerSecond: 300e6 });
  assertRate(2e6, {}, {}, {}, { bytesPerSecondMax: 2e6 });
});

test('a rebuild is measured against the slots of the other nodes', () => {
  const join = new Join();
  const report = createReport('n2', { rebuilding: { slots: SLOT_COUNT, bytes: 24 * MIB } });
  const figures = { node: 'n2', bytesDone: 24 * MIB, bytesPerSecond: 100 * MIB };
  join.reports.push({ ...report, bytesPerSecond: 100 * MIB });
  deepEqual(join.progress.rebuilds, [{ ...figures, bytesLeft: 1_000 * MIB, leftMs: 10_000 }]);
  join.reports.shift();
  deepEqual(join.progress.rebuilds, [{ ...figures, bytesLeft: undefined, leftMs: undefined }]);
});

test('the tranches of a gathering depend only on the size of the gathered keyspace', () => {
  const tiny = { ...DEFAULT_KEYSPACE, name: 'tiny', number: 1 as KeyspaceNumber };
  const keyspaces = [DEFAULT_KEYSPACE, tiny];
  const members = [1, 2, 3, 4, 5, 6].map(member);
  const spread = new PlacedTopology({ clusterId: CLUSTER, epoch: 1, members, keyspaces });
  const sizes = [40_000 * MIB, 40 * MIB].map((bytes) => ({ complete: { slots: 8_192, bytes } }));
  const survey = { listReports: () => [createReport('n1', ...sizes)], refresh: async () => {} };
  const tranches = keyspaces.map(({ number }) => {
    const choice = { keyspace: number, partition: 'none', by: 'operator', atMs: 0 } as const;
    const planned = withPlan(withChoice(spread, choice, keyspaces), keyspaces);
    const map = { topology: new PlacedTopology({ ...planned, keyspaces }) };
    const progress = new MoveProgress(map, { monotonicMs: () => 0 }, survey);
    const { tranche, unchanged } = progress.planTranches();
    return Math.ceil((SLOT_COUNT - unchanged!.size) / tranche);
  });
  deepEqual(tranches, [16, 1]);
});
