import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  memberOf,
  membersOf,
  ringFromDrawing,
} from '../../../test/support/replication/test-members.ts';
import { hasCode } from '../../base/errors.ts';
import { SLOT_COUNT } from '../../base/ids.ts';
import { type Member, runsOf, slotsOwned } from './ring.ts';
import { checkMembers, checkRing } from './ring-checks.ts';

const THREE = membersOf(3);

test('runs match the rows of CLUSTER SLOTS', () => {
  const ring = ringFromDrawing('A B B C', THREE);
  assert.deepEqual(runsOf(ring), [
    { first: 0, last: 4095, owner: 0 },
    { first: 4096, last: 12_287, owner: 1 },
    { first: 12_288, last: 16_383, owner: 2 },
  ]);
  assert.deepEqual([...slotsOwned(ring)], [4096, 8192, 4096]);
});

test('a run across the last slot is split into two rows', () => {
  const runs = runsOf(ringFromDrawing('A B C A', THREE));
  assert.deepEqual(
    runs.map(({ owner }) => owner),
    [0, 1, 2, 0],
  );
});

test('members that cannot form a ring are rejected with a specific reason', () => {
  const cases: [members: Member[], why: RegExp][] = [
    [[], /no members/],
    [[memberOf(1), memberOf(1)], /two members have the id 0+1/],
    [[memberOf(1, { capacity: 0 })], /capacity 0/],
    [[memberOf(1, { capacity: -2 })], /capacity -2/],
    [[memberOf(1, { capacity: Number.NaN })], /capacity NaN/],
    [[memberOf(1), memberOf(2, { capacity: 1e-6 })], /only 0.02 slots/],
    [[memberOf(1, { host: 'x' }), memberOf(2, { host: 'x', rack: 's' })], /host "x" is in both/],
    [membersOf(SLOT_COUNT + 1), /16385 members but only 16384 slots/],
  ];
  for (const [members, why] of cases) {
    assert.throws(
      () => checkMembers(members),
      (error: Error) => hasCode(error, 'PLACEMENT_IMPOSSIBLE') && why.test(error.message),
      String(why),
    );
  }
});

test('a malformed ring is rejected', () => {
  const ring = ringFromDrawing('A B C', THREE);
  checkRing(ring);
  const refused = (error: Error) => hasCode(error, 'PLACEMENT_IMPOSSIBLE');
  assert.throws(() => checkRing({ ...ring, owners: ring.owners.slice(1) }), refused);
  assert.throws(() => checkRing({ ...ring, members: THREE.slice(1) }), refused);
});
