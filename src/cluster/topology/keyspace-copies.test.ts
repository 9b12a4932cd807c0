import { deepEqual, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { type Address, asClusterId, type KeyspaceNumber, SLOT_COUNT } from '../../base/ids.ts';
import { DEFAULT_KEYSPACE, type Keyspace } from '../../dynamo/protocol/keyspace.ts';
import { checkReplicationFactors, copiesOf } from './keyspace-copies.ts';
import type { ClusterMember } from './topology.ts';
import { decodeTopology, encodeTopology } from './topology-codec.ts';

function keyspace(number: number, name: string, rest: Partial<Keyspace> = {}): Keyspace {
  return { ...DEFAULT_KEYSPACE, number: number as KeyspaceNumber, name, ...rest };
}

const PLACES = { east: 2, west: 1 };
const CLUSTER = copiesOf([
  keyspace(0, 'default'),
  keyspace(2, 'carts', { n: 5 }),
  keyspace(3, 'ledger', { copies: PLACES }),
  keyspace(4, '4'),
]);

test('a different replication factor is rejected, however it is configured', () => {
  const differing = (own: readonly Keyspace[], expected: RegExp) => {
    throws(() => checkReplicationFactors(CLUSTER, copiesOf(own)), expected);
  };
  const [carts, ledger] = [keyspace(2, 'carts', { n: 5 }), keyspace(3, 'l', { copies: PLACES })];
  const usual = keyspace(0, 'default');
  checkReplicationFactors(
    CLUSTER,
    copiesOf([usual, carts, ledger, keyspace(7, 'with the usual ones')]),
  );
  differing(
    [usual, keyspace(2, 'carts'), ledger],
    /2 \("carts"\) has 5 copies in the cluster, not 3/,
  );
  differing([usual, ledger], /keyspace 2 \("carts"\) has 5 copies/);
  differing([usual, carts, keyspace(3, 'ledger')], /has east = 2, west = 1 copies/);
  differing([usual, carts, ledger, keyspace(7, 'wide', { n: 7 })], /has 3 copies .* not 7/);
});

test('a topology carries the replication factors to other nodes', () => {
  const [clusterId, address] = [asClusterId('c0ffee'.padEnd(32, '0')), 'n1:7001' as Address];
  const member = {
    ...{ id: '1'.repeat(40), name: 'n1', host: 'n1', rack: 'r', dataCenter: 'east', capacity: 1 },
    ...{ clientAddress: address, httpAddress: address, peerAddress: address },
  } as ClusterMember;
  const topology = {
    ...{ clusterId, epoch: 2, members: [member], voters: [{ member: 0, birth: 1 }] },
    ...{ placement: { owners: new Uint16Array(SLOT_COUNT) }, wanted: 3, copies: CLUSTER },
    users: [{ name: 'alice', rules: 'on nopass ~* +@all' }, { name: 'bob' }],
    libraries: ['#!lua name=a\nredis.register_function("\xe4\0", f)'],
  };
  deepEqual(decodeTopology(encodeTopology(topology)), topology);
});
