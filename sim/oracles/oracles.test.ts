// A stub has no value, so the oracle for false siblings cannot always tell which write created it.
// It must report a stub only if every possible writer had seen the other sibling.

import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { actorOf } from '../../src/dynamo/causality/dot.ts';
import { EMPTY_OBJECT } from '../../src/dynamo/causality/siblings.ts';
import { STUB_EXPIRY } from '../../src/dynamo/causality/stub.ts';
import { EMPTY_VECTOR } from '../../src/dynamo/causality/version-vector.ts';
import { SIBLINGS } from '../cluster/cluster.ts';
import type { DiskContents } from '../cluster/disk-image.ts';
import { History, type WriteRecord } from './history.ts';
import { judge } from './oracles.ts';

const NAME = `${SIBLINGS}/k`;
const VALUE_DOT = { actor: actorOf(1, 1), counter: 1 };
const STUB_DOT = { actor: actorOf(2, 1), counter: 1 };
const FINDING = `false siblings: ${NAME} = a stub and first, which the first had replaced`;

/** An expiring write. By default its outcome and its dot are unknown. */
type ExpiringWrite = Pick<WriteRecord, 'seen'> & Partial<Pick<WriteRecord, 'dot' | 'outcome'>>;

const INFORMED: ExpiringWrite = { seen: [VALUE_DOT] };
const CONCURRENT: ExpiringWrite = { seen: EMPTY_VECTOR };
const BLIND: ExpiringWrite = { seen: undefined };

/** Judges a key that holds the value `first` and a stub, after these expiring writes. */
function findFalseSiblings(writes: readonly ExpiringWrite[]): string[] {
  const history = new History();
  const intent = { keyspace: SIBLINGS, key: 'k', seen: EMPTY_VECTOR, startMs: 0 };
  Object.assign(history.begin({ ...intent, value: 'first' }), { outcome: 'ok', dot: VALUE_DOT });
  for (const write of writes) {
    Object.assign(history.begin({ ...intent, value: history.freshValue(), expiresAt: 5 }), write);
  }
  const siblings = [
    { dot: VALUE_DOT, time: 1, isTombstone: false, value: Buffer.from('first'), expiresAt: 0 },
    { dot: STUB_DOT, time: 2, isTombstone: false, value: Buffer.alloc(0), expiresAt: STUB_EXPIRY },
  ];
  const disk: DiskContents = {
    objects: new Map([[NAME, { context: [VALUE_DOT, STUB_DOT], siblings }]]),
    absent: () => EMPTY_OBJECT,
    counts: new Map(),
    hinted: new Set(),
  };
  const findings = judge({
    history,
    disks: new Map([['n1', disk]]),
    holders: () => ['n1'],
    areDisksIntact: true,
    areClocksRight: true,
  });
  return findings.filter((finding) => finding.startsWith('false siblings'));
}

test('canary: a stub is a false sibling if every possible writer had seen the other value', () => {
  deepEqual(findFalseSiblings([INFORMED]), [FINDING]);
  deepEqual(findFalseSiblings([INFORMED, INFORMED]), [FINDING]);
});

test('canary: a write that cannot have created a stub does not excuse it', () => {
  deepEqual(findFalseSiblings([INFORMED, { ...CONCURRENT, outcome: 'not-applied' }]), [FINDING]);
  deepEqual(findFalseSiblings([CONCURRENT, { ...INFORMED, dot: STUB_DOT }]), [FINDING]);
});

test('a stub is a true sibling if a possible writer had not seen the other value', () => {
  for (const other of [CONCURRENT, BLIND]) {
    deepEqual(findFalseSiblings([INFORMED, other]), []);
    deepEqual(findFalseSiblings([other, INFORMED]), []);
  }
});
