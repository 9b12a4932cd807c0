// Tests the rules that make the processes of a machine one failure domain.

import { deepEqual, equal, throws } from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import type { Address, ClusterId, NodeId } from '../../base/ids.ts';
import { DEFAULT_KEYSPACE } from '../../dynamo/protocol/keyspace.ts';
import { PlacedTopology } from './placed-topology.ts';
import { findHostSharers, withCapacity, withChangedMember, withJoinedMember } from './steps.ts';
import type { AgreedTopology, ClusterMember } from './topology.ts';
import { chooseVoters } from './voters.ts';

/** Describes a node that claims to be alone on its host. */
function member(name: string, rack = 'r1'): ClusterMember {
  const address = (port: number) => `${name}:${port}` as Address;
  return {
    ...{ id: createHash('sha1').update(name).digest('hex') as NodeId, name },
    ...{ host: name, rack, dataCenter: 'dc1', capacity: 1 },
    ...{ clientAddress: address(7), httpAddress: address(8), peerAddress: address(9) },
  };
}

/** Returns a cluster of n1, n2 and n3 that these processes have joined. */
function withProcesses(...names: readonly string[]): AgreedTopology {
  const members = ['n1', 'n2', 'n3'].map((name) => member(name));
  const clusterId = 'c0ffee'.padEnd(32, '0') as ClusterId;
  const founded = new PlacedTopology({
    clusterId,
    epoch: 1,
    members,
    keyspaces: [DEFAULT_KEYSPACE],
  });
  return names.reduce<AgreedTopology>((topology, name) => {
    return withJoinedMember(topology, member(name, 'elsewhere'));
  }, founded);
}

function named({ members }: AgreedTopology, name: string): ClusterMember {
  return members.find((each) => each.name === name) as ClusterMember;
}

test('a process has the location and capacity of the first process of its machine', () => {
  const { host, rack } = named(withProcesses('n1~2'), 'n1~2');
  deepEqual([host, rack], ['n1', 'r1']);
  const weighted = withCapacity(withProcesses('n1~2'), member('n1').id, 3);
  const restarted = withJoinedMember(weighted, member('n1~2'));
  deepEqual([named(restarted, 'n1~2').capacity, named(restarted, 'n2').capacity], [3, 1]);
  throws(() => withProcesses('n9~2'), { code: 'BAD_OPTION', message: /"n9", which is not a/ });
});

test('a machine renames its host with all its processes', () => {
  const topology = withProcesses('n1~2', 'n2~2');
  const { id, clientAddress, httpAddress, peerAddress } = member('n1');
  deepEqual(findHostSharers(topology, id, 'server'), []);
  equal(findHostSharers(topology, id, 'n2').length, 2);
  const to = { clientAddress, httpAddress, peerAddress, host: 'server' };
  const renamed = withChangedMember(topology, id, to);
  deepEqual(named(renamed, 'n1~2'), { ...named(topology, 'n1~2'), host: 'server' });
  deepEqual(named(renamed, 'n2~2'), named(topology, 'n2~2'));
});

test('a machine has one vote, however many processes it runs', () => {
  const { members } = withProcesses('n1~2', 'n1~3', 'n1~4');
  const votersWithout = (absent?: string) => {
    const voters = chooseVoters(members, (index) => members[index]?.name !== absent);
    return voters.map((index) => members[index]?.name).sort();
  };
  deepEqual(votersWithout(), ['n1', 'n2', 'n3']);
  deepEqual(votersWithout('n1'), ['n1~2', 'n2', 'n3']);
  equal(votersWithout('n2').length, 1);
});

test('a machine leaves with its processes, and none of them returns alone', () => {
  const topology = withChangedMember(withProcesses('n1~2', 'n1~3'), member('n1~3').id, {
    membership: 'gone',
  });
  const leaving = withChangedMember(topology, member('n1').id, { membership: 'leaving' });
  deepEqual(
    ['n1', 'n1~2', 'n1~3', 'n2'].map((name) => named(leaving, name).membership),
    ['leaving', 'leaving', 'gone', undefined],
  );
  equal(withJoinedMember(leaving, member('n1~3')), leaving);
  throws(() => withJoinedMember(leaving, member('n1~4')), /"n1" is leaving or has left/);
  equal(named(withJoinedMember(topology, member('n1~3')), 'n1~3').membership, 'in');
});
