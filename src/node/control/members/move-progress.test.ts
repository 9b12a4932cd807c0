import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import {
  type Address,
  type ClusterId,
  type KeyspaceNumber,
  type NodeId,
  SLOT_COUNT,
} from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import { DEFAULT_KEYSPACE } from '../../../protocol/keyspace.ts';
import { withChoice, withPlan } from '../../../topology/partitions.ts';
import { PlacedTopology } from '../../../topology/placed-topology.ts';
import { nextMigrationStep, withJoinedMember } from '../../../topology/steps.ts';
import type { AgreedTopology, ClusterMember } from '../../../topology/topology.ts';
import { MoveProgress } from './move-progress.ts';

const MIB = 1024 * 1024;
const CLUSTER = 'c0ffee'.padEnd(32, '0') as ClusterId;

function member(index: number): ClusterMember {
  const name = `n${index}`;
  const where = { host: name, rack: 'r1', dataCenter: 'dc1', capacity: 1 };
  const address = (port: number) => `${name}:${port}` as Address;
  return {
    ...{ id: String(index).repeat(40) as NodeId, name, ...where },
    ...{ clientAddress: address(7), httpAddress: address(8), peerAddress: address(9) },
  };
}

function placed(topology: AgreedTopology): PlacedTopology {
  return new PlacedTopology({ ...topology, keyspaces: [DEFAULT_KEYSPACE] });
}

test('a node reports the remaining work, the rate and the ETA of a migration', () => {
  const members = [1, 2, 3].map(member);
  const stated = { clusterId: CLUSTER, epoch: 1, members, keyspaces: [DEFAULT_KEYSPACE] };
  const map = { self: 0, topology: new PlacedTopology(stated) };
  // Each of three nodes has all slots, with 64 KiB in each.
  const stats = { liveBytes: 900 * MIB, memoryBytes: 100 * MIB, valueLiveBytes: 24 * MIB };
  let nowMs = 5_000;
  const engine = { stats: () => stats, countOf: () => 0, digests: () => undefined };
  const progress = new MoveProgress(map, { monotonicMs: () => nowMs }, engine);
  deepEqual([progress.moves, progress.slotBytes], [undefined, 64 * 1024]);

  const follow = (topology: AgreedTopology) => {
    map.topology = placed(topology);
    progress.follow();
  };
  follow(withPlan(withJoinedMember(map.topology, member(4)), [DEFAULT_KEYSPACE]));
  const first = progress.moves;
  ok(first !== undefined && first.bytesLeft !== undefined);
  // The fourth node gets three quarters of the slots, each of which another node gives up.
  ok(Math.abs(first.slotsTotal / SLOT_COUNT - 0.75) < 0.05, `${first.slotsTotal} slots`);
  deepEqual(first, {
    ...{ slotsTotal: first.slotsTotal, slotsLeft: first.slotsTotal },
    ...{ bytesLeft: first.slotsTotal * 64 * 1024, bytesPerSecond: undefined, leftMs: undefined },
    ...{ slotsWaiting: 0, waitsFor: [] },
  });

  // The joining node receives 10 MB per second.
  const preview = progress.previewOf(map.topology);
  equal(preview.bytes, first.bytesLeft);
  equal(preview.durationMs, Math.round(6_000 + first.bytesLeft / 10_000));

  // After ten seconds half of the slots have arrived.
  const stepOptions = {
    handedOver: SlotSet.ALL,
    heldUp: SlotSet.NONE,
    lastOf: () => 1,
    tranche: SLOT_COUNT / 2,
  };
  for (let step = 0; step < 3; step++) {
    follow(
      nextMigrationStep(map.topology, {
        ...stepOptions,
        tranche: step === 0 ? stepOptions.tranche : 0,
      }) ?? map.topology,
    );
  }
  nowMs += 10_000;
  const half = progress.moves;
  ok(half?.leftMs !== undefined && half.bytesPerSecond !== undefined);
  const done = half.slotsTotal - half.slotsLeft;
  ok(done > 0.3 * half.slotsTotal && done < 0.7 * half.slotsTotal, `${done} slots`);
  equal(half.leftMs, Math.round((10_000 * half.slotsLeft) / done));
  ok(Math.abs(half.bytesPerSecond / ((done * 64 * 1024) / 10) - 1) < 0.3);
});

test('the tranches of a gathering depend only on the size of the gathered keyspace', () => {
  const tiny = { ...DEFAULT_KEYSPACE, name: 'tiny', number: 1 as KeyspaceNumber };
  const keyspaces = [DEFAULT_KEYSPACE, tiny];
  const members = [1, 2, 3, 4, 5, 6].map(member);
  const spread = new PlacedTopology({ clusterId: CLUSTER, epoch: 1, members, keyspaces });
  const engine = {
    stats: () => ({ liveBytes: 40_960 * MIB, memoryBytes: 0, valueLiveBytes: 0 }),
    countOf: (keyspace: KeyspaceNumber) => (keyspace === tiny.number ? 1 : 1_000),
    digests: () => ({}) as never,
  };
  const tranches = keyspaces.map(({ number }) => {
    const choice = { keyspace: number, partition: 'none', by: 'operator', atMs: 0 } as const;
    const planned = withPlan(withChoice(spread, choice, keyspaces), keyspaces);
    const map = { self: 0, topology: new PlacedTopology({ ...planned, keyspaces }) };
    const progress = new MoveProgress(map, { monotonicMs: () => 0 }, engine);
    const { tranche, unchanged } = progress.planTranches();
    return Math.ceil((SLOT_COUNT - unchanged!.size) / tranche);
  });
  deepEqual(tranches, [16, 1]);
});
