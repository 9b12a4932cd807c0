import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { anyMembers, membersOf } from '../../test/support/replication/test-members.ts';
import { SLOT_COUNT, type Slot } from '../base/ids.ts';
import { idealLoads } from './candidate-ring.ts';
import { countGroups, placeInCopysets } from './copysets.ts';
import { placeTokens } from './placement.ts';
import { preferenceLists } from './preference-list.ts';
import { exactQuotas } from './quota.ts';
import { rebalance } from './rebalance.ts';
import { type Member, type Ring, runsOf, slotsOwned } from './ring.ts';

const n = 3;
const place = (members: readonly Member[]) => placeInCopysets(members, { n }) as Ring;

/** Returns the largest and the smallest ratio of a member's replica load to its ideal load. */
function measureLoads(ring: Ring) {
  const table = preferenceLists(ring, n);
  const ideals = idealLoads(ring.members, table.n);
  const loads = ideals.map(() => 0);
  for (let slot = 0 as Slot; slot < SLOT_COUNT; slot++) {
    for (const member of table.primaries(slot)) loads[member] = (loads[member] as number) + 1;
  }
  const ratios = [...loads].map((load, member) => load / (ideals[member] as number));
  return { most: Math.max(...ratios), least: Math.min(...ratios) };
}

test('equal members form as many groups as they are, also in racks and on shared hosts', () => {
  for (const members of [
    ...[5, 6, 7, 12, 48, 100].map((count) => membersOf(count)),
    membersOf(9, (number) => ({ rack: `r${Math.floor(number / 3)}` })),
    membersOf(20, (number) => ({ rack: `r${number % 2}` })),
    membersOf(24, (number) => ({ host: `h${Math.floor(number / 8)}` })),
  ]) {
    const ring = place(members);
    assert.equal(countGroups(ring, n), members.length);
    assert.equal(runsOf(ring).length, 16 * members.length);
    assert.ok(measureLoads(ring).most <= 1.01, `${members.length} members`);
  }
});

test('up to four members have no placement with fewer groups', () => {
  for (const count of [1, 2, 3, 4])
    assert.equal(placeInCopysets(membersOf(count), { n }), undefined);
});

test('members of three capacities get a fifth of the groups', () => {
  const members = membersOf(12, (number) => ({ capacity: 2 ** (number % 3) }));
  assert.ok(5 * countGroups(place(members), n) <= countGroups(placeTokens(members, { n }), n));
});

test('copysets follow the quotas exactly, and balance replicas like a scattered ring', () => {
  let placed = 0;
  const property = fc.property(anyMembers, (members) => {
    const ring = placeInCopysets(members, { n });
    if (ring === undefined) return;
    placed += 1;
    assert.deepEqual([...slotsOwned(ring)], [...exactQuotas(members)]);
    const { least, most } = measureLoads(placeTokens(members, { n }));
    assert.ok(measureLoads(ring).most <= 1.001 + Math.max(0.02, most - 1, 1 - least));
  });
  fc.assert(property, { seed: 1, numRuns: 40 });
  assert.ok(placed >= 5, `${placed} rings`);
});

test('a join or a leave moves few slots of a cyclic ring, and overloads no member', () => {
  for (const count of [6, 12, 48]) {
    const ring = place(membersOf(count));
    for (const members of [membersOf(count + 1), membersOf(count - 1)]) {
      const next = rebalance(ring, members, { n });
      const moved = next.owners.filter((owner, slot) => owner !== ring.owners[slot]).length;
      assert.ok(moved <= (1.05 * SLOT_COUNT) / Math.max(count, members.length), `${moved} slots`);
      assert.ok(measureLoads(next).most <= 1.05, `${count} to ${members.length} members`);
    }
  }
});
