import { deepEqual, equal, notEqual, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { type MemberOverrides, memberOf } from '../../../test/support/replication/test-members.ts';
import { crc32 } from '../../base/checksum.ts';
import type { Address, ClusterId, KeyspaceNumber } from '../../base/ids.ts';
import { SlotSet } from '../../base/slot-set.ts';
import { DEFAULT_KEYSPACE } from '../../dynamo/protocol/keyspace.ts';
import { needsPlan, withCopysets, withPlan } from './partitions.ts';
import { PlacedTopology } from './placed-topology.ts';
import {
  finalPlacement,
  withCancelledMigration,
  withChangedMember,
  withJoinedMember,
} from './steps.ts';
import type { AgreedTopology, ClusterMember } from './topology.ts';
import { decodeTopology, encodeTopology } from './topology-codec.ts';

const keyspaces = [DEFAULT_KEYSPACE];
const describeUnequal = (number: number) => ({
  rack: `r${number % 3}`,
  capacity: 1 + (number % 2),
});

function createMember(number: number, overrides?: MemberOverrides): ClusterMember {
  const address = `h${number}:1` as Address;
  const addresses = { clientAddress: address, httpAddress: address, peerAddress: address };
  return { ...memberOf(number, overrides), name: `n${number}`, ...addresses };
}

function createScattered(nodes: number, describe?: (number: number) => MemberOverrides) {
  const members = Array.from({ length: nodes }, (_, at) => createMember(at, describe?.(at)));
  return new PlacedTopology({
    clusterId: 'c'.repeat(32) as ClusterId,
    epoch: 1,
    members,
    keyspaces,
  });
}

function finish(topology: AgreedTopology | undefined): PlacedTopology {
  ok(topology !== undefined);
  return new PlacedTopology({ ...topology, placement: finalPlacement(topology), keyspaces });
}

function listPreferences(topology: PlacedTopology): string[] {
  return [...SlotSet.ALL].map((slot) => {
    const primaries = topology.primaries(DEFAULT_KEYSPACE, slot);
    return `${primaries}|${topology.fallbacks(DEFAULT_KEYSPACE, slot)}`;
  });
}

const toJson = (topology: AgreedTopology) => JSON.parse(String(encodeTopology(topology)));

test('a member list gives the preference lists of release 0.2.0, and needs no migration', () => {
  const topologies = [
    createScattered(3),
    createScattered(12),
    createScattered(10, describeUnequal),
  ];
  const checksums = topologies.map((each) => crc32(Buffer.from(listPreferences(each).join(' '))));
  deepEqual(checksums, [1949508753, 1338301968, 1786811331]);
  ok(topologies.every((each) => !needsPlan(each, keyspaces)));
});

test('three nodes are converted without a migration, or by their first join', () => {
  const three = createScattered(3);
  const { copysets, moving } = withCopysets(three, keyspaces)?.placement ?? {};
  deepEqual([copysets?.lists.length, moving], [3, undefined]);
  const grown = finish(withPlan(withJoinedMember(three, createMember(3)), keyspaces));
  equal(grown.placement.copysets?.lists.length, 4);
  equal(withCopysets(grown, keyspaces), undefined);
});

test('a conversion that changes primaries is a migration, even if it changes no owner', () => {
  const four = finish(withCopysets(createScattered(4), keyspaces));
  // Each owner has one range, and the ranges lie in the opposite order of the cycle.
  const owners = four.placement.owners.toSorted().reverse();
  const single = { ...DEFAULT_KEYSPACE, number: 1 as KeyspaceNumber, name: 'single', n: 1 };
  const { placement } =
    withCopysets({ ...four, placement: { owners } }, [...keyspaces, single]) ?? {};
  deepEqual(placement?.moving?.owners, owners);
});

test('a topology keeps the formats of 0.3.0 until it records a later release', () => {
  const scattered = withJoinedMember(createScattered(3), createMember(3));
  const planned = withPlan(scattered, keyspaces);
  equal(toJson({ ...scattered, release: 3 }).format, 1);
  equal(toJson({ ...planned, release: 3 }).format, 2);
  notEqual(toJson({ ...planned, release: 4 }).format, 2);
  const decode = (release: number) => decodeTopology(encodeTopology({ ...planned, release }));
  equal(decode(4).release, 4);
  throws(() => decode(2), { code: 'BAD_BYTES' });
  throws(() => decode(9), { code: 'NEWER_FORMAT', fix: /release 0.9.0/ });
});

test('a large scattered cluster grows and shrinks without being converted', () => {
  const grown = finish(
    withPlan(withJoinedMember(createScattered(12), createMember(12)), keyspaces),
  );
  const leaving = withChangedMember(grown, memberOf(3).id, { membership: 'leaving' });
  for (const each of [grown, finish(withPlan(leaving, keyspaces))]) {
    deepEqual([each.placement.copysets, needsPlan(each, keyspaces)], [undefined, false]);
  }
});

test('a cancelled conversion or join restores the placement', () => {
  const scattered = createScattered(6);
  const converting = withCopysets(scattered, keyspaces) as AgreedTopology;
  deepEqual(finalPlacement(withCancelledMigration(converting)), scattered.placement);
  const converted = finish(converting);
  const growing = withPlan(withJoinedMember(converted, createMember(6)), keyspaces);
  deepEqual(finalPlacement(withCancelledMigration(growing)), converted.placement);
});

test('a span ends where an owner has another copyset', () => {
  const topology = finish(withCopysets(createScattered(10, describeUnequal), keyspaces));
  ok((topology.placement.copysets?.lists.length ?? 0) > 10);
  const lists = listPreferences(topology);
  for (const { fromSlot, toSlot } of topology.spans) {
    equal(new Set(lists.slice(fromSlot, toSlot + 1)).size, 1);
  }
  equal(withCopysets(topology, keyspaces), undefined);
});

test('copysets survive their encoding, and are rejected if they contradict the owners', () => {
  const three = finish(withCopysets(createScattered(3), keyspaces));
  const growing = withPlan(withJoinedMember(three, createMember(3)), keyspaces);
  deepEqual(decodeTopology(encodeTopology(growing)).placement, growing.placement);
  const json = toJson(growing);
  const { lists } = json.copysets;
  const defects = [
    { order: [0, 1] },
    { order: [0, 1, 1] },
    { lists: lists.toReversed() },
    { lists: lists.slice(0, 2) },
    { lists: lists.with(0, [0, 1, 3]) },
    { lists: [...lists, []] },
    { slots: [0, 1] },
  ];
  for (const defect of defects) {
    const bytes = Buffer.from(
      JSON.stringify({ ...json, copysets: { ...json.copysets, ...defect } }),
    );
    throws(() => decodeTopology(bytes), { code: 'BAD_BYTES' }, JSON.stringify(defect));
  }
});
