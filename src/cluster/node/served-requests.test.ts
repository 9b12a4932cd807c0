import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import type { Address, ClusterId, NodeId } from '../../base/ids.ts';
import { DEFAULT_KEYSPACE, type Keyspace, PRESETS } from '../../dynamo/protocol/keyspace.ts';
import { PlacedTopology } from '../topology/placed-topology.ts';
import { servedRequests } from './served-requests.ts';

/** Builds a topology. `dataCenters` has one letter for each node, which names its data center. */
function topologyOf(dataCenters: string, keyspace: Partial<Keyspace> = {}): PlacedTopology {
  const members = [...dataCenters].map((dataCenter, index) => {
    const name = `n${index}`;
    const address = `${name}:1` as Address;
    const addresses = { clientAddress: address, httpAddress: address, peerAddress: address };
    const id = `${index}`.repeat(40) as NodeId;
    return { id, name, host: name, rack: 'r', dataCenter, capacity: 1, ...addresses };
  });
  const keyspaces = [{ ...DEFAULT_KEYSPACE, ...keyspace }];
  return new PlacedTopology({ clusterId: 'c' as ClusterId, epoch: 1, members, keyspaces });
}

/** `states` has one letter for each node: `u`p, `d`own, or disk `f`ull. */
function served(topology: PlacedTopology, states: string): string {
  const { reads, writes, hasQuorum } = servedRequests(topology, {
    home: topology.members[0]?.dataCenter as string,
    dataCenterOf: (member) => topology.members[member]?.dataCenter as string,
    isAlive: (member) => states[member] !== 'd',
    acceptsWrites: (member) => states[member] !== 'f',
  });
  return `${reads} ${writes}${hasQuorum ? '' : ' no quorum'}`;
}

test('the served requests depend on which nodes are down and which disks are full', () => {
  const strict = { isSloppy: false };
  const local = { ...PRESETS['local-quorum'](6), n: 6, copies: { a: 3, b: 3 } };
  const each = { ...PRESETS['each-quorum'](6), n: 6, copies: { a: 3, b: 3 } };
  const cases: [places: string, keyspace: Partial<Keyspace>, states: string, said: string][] = [
    ['a', {}, 'u', 'all all'],
    ['a', {}, 'f', 'all none'],
    ['aaa', {}, 'uuu', 'all all'],
    ['aaa', {}, 'uud', 'all all'],
    ['aaa', {}, 'udd', 'none none no quorum'],
    ['aaa', {}, 'uuf', 'all all'],
    ['aaa', {}, 'uff', 'all none'],
    ['aaa', {}, 'udf', 'all none'],
    ['aaa', { r: 1, w: 1 }, 'udd', 'all all'],
    ['aaa', { r: 1, w: 3 }, 'uud', 'all none no quorum'],
    // Fallbacks accept writes for primaries that are down, but do not know any earlier data.
    ['aaaaaa', {}, 'uuuudd', 'some all no quorum'],
    ['aaaaaa', strict, 'uuuudd', 'some some no quorum'],
    ['aaabbb', local, 'uuuddd', 'all all'],
    ['aaabbb', local, 'udduuu', 'none none no quorum'],
    ['aaabbb', each, 'uuuddd', 'all none no quorum'],
    ['aaabbb', each, 'uuuuud', 'all all'],
  ];
  for (const [dataCenters, keyspace, states, expected] of cases) {
    const topology = topologyOf(dataCenters, keyspace);
    deepEqual([dataCenters, states, served(topology, states)], [dataCenters, states, expected]);
  }
});
