import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { ByteReader, ByteWriter } from '../base/bytes.ts';
import type { KeyspaceNumber } from '../base/ids.ts';
import { MemberTable } from '../membership/gossip.ts';
import { readGossip, type Stamp, writeGossip } from '../membership/gossip-message.ts';
import {
  cappedTo,
  DEFAULT_KEYSPACE,
  type Keyspace,
  SIBLINGS_KEYSPACE,
} from '../protocol/keyspace.ts';
import { copyWarnings } from './cluster-warnings.ts';
import { KeyspaceFingerprints } from './keyspace-fingerprints.ts';

const BOTH = [DEFAULT_KEYSPACE, SIBLINGS_KEYSPACE];
const CARTS: Keyspace = { ...DEFAULT_KEYSPACE, number: 2 as KeyspaceNumber, name: 'carts' };
const PLAIN: Keyspace = { ...CARTS, name: '2' };
const LAST: Keyspace = { ...CARTS, number: 253 as KeyspaceNumber, name: 'last' };
const MERGE = { name: './a.ts', module: 'file:///here/a.ts', limitMs: 100 };

/** Returns the stamps in a node's gossip digest, as the receiver decodes them. */
function told(keyspaces: readonly Keyspace[]): readonly Stamp[] {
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
      const prints = new KeyspaceFingerprints([...BOTH, ...mine]);
      prints.heard(1, told([...BOTH, ...theirs]));
      deepEqual(prints.differing(1), differing);
      prints.heard(1, told([...BOTH, ...mine]));
      deepEqual(prints.differing(1), [], 'started again with the same');
    }
  }
});

test('a keyspace that is linearizable on one node overrules the other definitions', () => {
  const linearizable = { ...CARTS, isLinearizable: true };
  for (const weaker of [[CARTS], []]) {
    const prints = new KeyspaceFingerprints([...BOTH, ...weaker]);
    prints.heard(1, told([...BOTH, linearizable]));
    deepEqual([...prints.overruled], [2]);
    deepEqual(prints.linearizableOn(2), [1]);
    prints.heard(1, told([...BOTH, CARTS]));
    deepEqual([...prints.overruled], [], 'started again without it');
    const stronger = new KeyspaceFingerprints([...BOTH, linearizable]);
    equal(stronger.isWeakerOn(1, 2), true, 'not heard yet');
    stronger.heard(1, told([...BOTH, ...weaker]));
    deepEqual([stronger.isWeakerOn(1, 2), stronger.isWeakerOn(1, 0)], [true, false]);
    deepEqual([...stronger.overruled], []);
    stronger.heard(1, told([...BOTH, linearizable]));
    equal(stronger.isWeakerOn(1, 2), false);
  }
});

test('nodes without fingerprints ignore them and cause no warning', () => {
  const options = { members: [11, 12], self: 0, generation: 1, epoch: 1, messageBytesMax: 999 };
  const table = new MemberTable(options);
  deepEqual(table.compare(told([...BOTH, LAST])), { wanted: [], heartbeats: [] });
  const prints = new KeyspaceFingerprints([...BOTH, CARTS]);
  prints.heard(1, table.digest());
  deepEqual(prints.differing(1), []);
});

test('warnings name the keyspaces that have too few hosts for their replicas', () => {
  const said = (configured: Keyspace[], hosts: number) => {
    const keyspaces = configured.map((each) => cappedTo(each, hosts, ['dc1']));
    return copyWarnings({ configured, keyspaces }).map(({ message }) => message.split(':')[0]);
  };
  const pair = { ...CARTS, n: 2 };
  deepEqual(said([...BOTH, pair, PLAIN], 3), []);
  deepEqual(said([...BOTH, pair], 2), ['keys of default, siblings have 2 of 3 copies']);
  deepEqual(said([...BOTH, PLAIN], 2), ['keys have 2 of 3 copies']);
  deepEqual(said([...BOTH, pair], 1), [
    'keys of default, siblings have 1 of 3 copies',
    'keys of carts have 1 of 2 copies',
  ]);
});
