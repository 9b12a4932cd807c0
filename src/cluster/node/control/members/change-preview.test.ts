import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { KvorumError } from '../../../../base/errors.ts';
import { type Address, asNodeId, type ClusterId } from '../../../../base/ids.ts';
import { DEFAULT_KEYSPACE, type Keyspace } from '../../../../dynamo/protocol/keyspace.ts';
import { PlacedTopology } from '../../../topology/placed-topology.ts';
import { withChangedMember, withJoinedMember } from '../../../topology/steps.ts';
import type { ClusterMember } from '../../../topology/topology.ts';
import { checkPlacementPossible, withNextPlan } from './change-preview.ts';

const CLUSTER = 'c0ffee'.padEnd(32, '0') as ClusterId;
const KEYSPACES: readonly Keyspace[] = [
  DEFAULT_KEYSPACE,
  { ...DEFAULT_KEYSPACE, n: 3, copies: { east: 2, west: 1 } },
  { ...DEFAULT_KEYSPACE, r: 'local-quorum' },
];
const NEWCOMERS: readonly (Partial<ClusterMember> | undefined)[] = [
  undefined,
  {},
  { dataCenter: 'west' },
  { dataCenter: 'north' },
  { host: 'n1' },
  { host: 'n1', rack: 'r2' },
  { capacity: 1e-6 },
];

function member(index: number, overrides: Partial<ClusterMember>): ClusterMember {
  const name = `n${index}`;
  const address = (port: number) => `${name}:${port}` as Address;
  return {
    ...{ id: asNodeId(String(index).repeat(40)), name, host: name, rack: 'r1', dataCenter: 'east' },
    ...{ capacity: 1, clientAddress: address(7), httpAddress: address(8), peerAddress: address(9) },
    ...overrides,
  };
}

function errorCodeOf(attempt: () => unknown): string {
  try {
    attempt();
    return 'none';
  } catch (error) {
    if (error instanceof KvorumError) return error.code;
    throw error;
  }
}

test('the quick check rejects a change exactly when planning it would fail', () => {
  const seen = new Set<string>();
  for (const keyspace of KEYSPACES) {
    const keyspaces = [keyspace];
    const third = member(3, keyspace.copies === undefined ? {} : { dataCenter: 'west' });
    const members = [member(1, {}), member(2, {}), third];
    const first = new PlacedTopology({ clusterId: CLUSTER, epoch: 1, members, keyspaces });
    for (const overrides of NEWCOMERS) {
      const grown = overrides === undefined ? first : withJoinedMember(first, member(4, overrides));
      for (const leaver of [undefined, ...members]) {
        const next = leaver
          ? withChangedMember(grown, leaver.id, { membership: 'leaving' })
          : grown;
        const expected = errorCodeOf(() => withNextPlan(next, keyspaces));
        const found = errorCodeOf(() => checkPlacementPossible(next, keyspaces));
        equal(found, expected, JSON.stringify([keyspaces, overrides, leaver?.name]));
        seen.add(expected);
      }
    }
  }
  deepEqual([...seen].sort(), ['LEVEL_IMPOSSIBLE', 'PLACEMENT_IMPOSSIBLE', 'none']);
});
