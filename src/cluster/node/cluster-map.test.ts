import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import { readGossip, type Stamp, writeGossip } from '../../dynamo/membership/gossip-message.ts';
import { MemberTable } from '../../dynamo/membership/member-table.ts';
import {
  cappedTo,
  DEFAULT_KEYSPACE,
  type Keyspace,
  SIBLINGS_KEYSPACE,
} from '../../dynamo/protocol/keyspace.ts';
import { findShortKeyspaces } from './conditions/cluster-conditions.ts';
import { KeyspaceFingerprints } from './keyspace-fingerprints.ts';

const BOTH = [DEFAULT_KEYSPACE, SIBLINGS_KEYSPACE];
const CARTS: Keyspace = { ...DEFAULT_KEYSPACE, number: 2 as KeyspaceNumber, name: 'carts' };
const PLAIN: Keyspace = { ...CARTS, name: '2' };
const LAST: Keyspace = { ...CARTS, number: 253 as KeyspaceNumber, name: 'last' };
const MERGE = { name: './a.ts', module: 'file:///here/a.ts', limitMs: 100 };

/** Returns the stamps in a node's gossip digest, as the receiver decodes them. */
function receivedStamps(keyspaces: readonly Keyspace[]): readonly Stamp[] {
  const w = new ByteWriter(64);
  const { stamps } = new KeyspaceFingerprints(keyspaces);
  writeGossip(w, { kind: 'digest', sentMs: 1, stamps });
  const message = readGossip(new ByteReader(w.copy()));
  return message.kind === 'digest' ? message.stamps : [];
}

test('both nodes detect keyspaces that they configure differently', () => {
  const cases: [one: Keyspace[], other: Keyspace[], differing: number[]][] = [
    [[CARTS], [CARTS], []],
    [[CARTS], [{ ...CARTS, name: 'ledger' }], [2]],
    [[CARTS, LAST], [{ ...CARTS, w: 1 }], [2, 253]],
    [[CARTS], [{ ...CARTS, limits: { ...CARTS.limits, siblingsMax: 7 } }], [2]],
    [[CARTS], [PLAIN], [2]],
    [[PLAIN], [], []],
    [
      [{ ...CARTS, copies: { east: 1, west: 2 } }],
      [{ ...CARTS, copies: { west: 2, east: 1 } }],
      [],
    ],
    [
      [{ ...CARTS, merge: MERGE }],
      [{ ...CARTS, merge: { ...MERGE, module: 'file:///there/a.ts' } }],
      [],
    ],
  ];
  for (const [one, other, differing] of cases) {
    for (const [mine, theirs] of [
      [one, other],
      [other, one],
    ] as const) {
      const fingerprints = new KeyspaceFingerprints([...BOTH, ...mine]);
      fingerprints.recordDigest(1, receivedStamps([...BOTH, ...theirs]));
      deepEqual(fingerprints.differing(1), differing);
      fingerprints.recordDigest(1, receivedStamps([...BOTH, ...mine]));
      deepEqual(fingerprints.differing(1), [], 'restarted with the same keyspaces');
    }
  }
});

test('a keyspace that is linearizable on one node overrules the other definitions', () => {
  const linearizable = { ...CARTS, isLinearizable: true };
  for (const weaker of [[CARTS], []]) {
    const fingerprints = new KeyspaceFingerprints([...BOTH, ...weaker]);
    fingerprints.recordDigest(1, receivedStamps([...BOTH, linearizable]));
    deepEqual([...fingerprints.overruled], [2]);
    deepEqual(fingerprints.linearizableOn(2), [1]);
    fingerprints.recordDigest(1, receivedStamps([...BOTH, CARTS]));
    deepEqual([...fingerprints.overruled], [], 'restarted without linearizability');
    const stronger = new KeyspaceFingerprints([...BOTH, linearizable]);
    equal(stronger.isWeakerOn(1, 2), true, 'no digest received yet');
    stronger.recordDigest(1, receivedStamps([...BOTH, ...weaker]));
    deepEqual([stronger.isWeakerOn(1, 2), stronger.isWeakerOn(1, 0)], [true, false]);
    deepEqual([...stronger.overruled], []);
    stronger.recordDigest(1, receivedStamps([...BOTH, linearizable]));
    equal(stronger.isWeakerOn(1, 2), false);
  }
});

test('nodes without fingerprints ignore them and cause no warning', () => {
  const options = { members: [11, 12], self: 0, generation: 1, epoch: 1, messageBytesMax: 999 };
  const table = new MemberTable(options);
  deepEqual(table.compare(receivedStamps([...BOTH, LAST])), { wanted: [], heartbeats: [] });
  const fingerprints = new KeyspaceFingerprints([...BOTH, CARTS]);
  fingerprints.recordDigest(1, table.digest());
  deepEqual(fingerprints.differing(1), []);
});

test('warnings name the keyspaces that have too few hosts for their replicas', () => {
  const warningsFor = (configured: Keyspace[], hosts: number) => {
    const keyspaces = configured.map((each) => cappedTo(each, hosts, ['dc1']));
    return findShortKeyspaces({ configured, keyspaces }).map(({ problem }) => problem);
  };
  const pair = { ...CARTS, n: 2 };
  deepEqual(warningsFor([...BOTH, pair, PLAIN], 3), []);
  deepEqual(warningsFor([...BOTH, pair], 2), ['keys of default, siblings have 2 of 3 copies']);
  deepEqual(warningsFor([...BOTH, PLAIN], 2), ['keys have 2 of 3 copies']);
  deepEqual(warningsFor([...BOTH, pair], 1), [
    'keys of default, siblings have 1 of 3 copies',
    'keys of carts have 1 of 2 copies',
  ]);
});
