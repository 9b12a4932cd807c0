import { deepEqual, equal, notEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { member } from '../../../../sim/cluster/cluster.ts';
import type { ClusterId } from '../../../base/ids.ts';
import { DEFAULT_KEYSPACE } from '../../../dynamo/protocol/keyspace.ts';
import { PlacedTopology } from '../placed-topology.ts';
import { withChangedMember, withReplacedMember } from '../steps.ts';
import type { AgreedTopology, ClusterMember } from '../topology.ts';
import { decodeTopology, encodeTopology } from '../topology-codec.ts';
import { withAdmittedMember } from './standby-members.ts';

const FIRST = new PlacedTopology({
  clusterId: 'a'.repeat(32) as ClusterId,
  epoch: 1,
  members: ['n1', 'n2', 'n3'].map((name) => member(name, 'east')),
  keyspaces: [DEFAULT_KEYSPACE],
});

function admit(topology: AgreedTopology, newcomer: ClusterMember) {
  const next = withAdmittedMember(topology, newcomer, { topology: FIRST });
  return decodeTopology(encodeTopology(next));
}

function describeNewcomers({ members }: AgreedTopology): string[] {
  return members.slice(3).map(({ membership = 'in', name }) => `${name} ${membership}`);
}

test('a member stands by with its processes, until it restarts in a data center in use', () => {
  const alone = admit(FIRST, member('w1', 'west'));
  deepEqual(describeNewcomers(admit(alone, member('w1', 'west'))), ['w1 standby']);
  deepEqual(describeNewcomers(admit(alone, member('w1~2'))), ['w1 standby', 'w1~2 standby']);
  deepEqual(describeNewcomers(admit(alone, member('w1', 'east'))), ['w1 in']);
});

test('a repeated join under the name of a lost member adds one successor', () => {
  const old = member('w1', 'west');
  const lost = withChangedMember(admit(FIRST, old), old.id, { membership: 'lost' });
  const once = admit(lost, old);
  const twice = admit(once, old);
  deepEqual(describeNewcomers(twice), [`w1#${lost.epoch} lost`, 'w1 standby']);
  notEqual(once.members[4]?.id, old.id);
  equal(twice.members[4]?.id, once.members[4]?.id);
});

test('the replacement of a standby member stands by, unless its data center is in use', () => {
  const old = member('w1', 'west');
  const replace = (newcomer: ClusterMember) => {
    const next = withReplacedMember(admit(FIRST, old), newcomer, { id: old.id, to: 'lost' });
    return describeNewcomers(next);
  };
  deepEqual(replace(member('w2', 'west')), ['w1 lost', 'w2 standby']);
  deepEqual(replace(member('n4', 'east')), ['w1 lost', 'n4 in']);
});
