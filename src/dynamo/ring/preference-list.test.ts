import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { casesOf } from '../../../test/support/inputs/test-repeats.ts';
import {
  anyMembers,
  type MemberOverrides,
  membersOf,
  ringFromDrawing,
  shuffledRing,
} from '../../../test/support/replication/test-members.ts';
import { hasCode } from '../../base/errors.ts';
import { SLOT_COUNT, type Slot } from '../../base/ids.ts';
import { computePreferenceLists, FALLBACKS_MAX, type PreferenceTable } from './preference-list.ts';
import type { Replication } from './replica-rule.ts';
import type { Ring } from './ring.ts';

/** Formats the preference list of slot 0 as letters: `AB | C`. */
function formatList(ring: Ring, replication: Replication): string {
  const table = computePreferenceLists(ring, replication);
  const letters = (list: readonly number[]) =>
    list.map((member) => String.fromCharCode(65 + member)).join('');
  const slot = 0 as Slot;
  return `${letters(table.primaries(slot))} | ${letters(table.fallbacks(slot))}`;
}

function locations(
  key: 'host' | 'rack' | 'dataCenter',
  letters: string,
): (i: number) => MemberOverrides {
  return (i) => ({ [key]: letters[i] });
}

test('the walk takes the first N distinct hosts, then names fallbacks', () => {
  const cases: [
    drawing: string,
    n: number,
    list: string,
    placeOf?: (i: number) => MemberOverrides,
  ][] = [
    ['A B C D', 3, 'ABC | D'],
    ['A A B A C', 2, 'AB | C'],
    ['A B C', 1, 'A | BC'],
    ['A B', 3, 'AB | '],
    ['A', 3, 'A | '],
    // B is on the host of A, so it is neither a second replica nor a fallback.
    ['A B C D', 2, 'AC | D', locations('host', 'xxyz')],
    ['A B C D', 3, 'AC | ', locations('host', 'xxyy')],
    // A and B share a rack, so C comes before B.
    ['A B C D', 2, 'AC | BD', locations('rack', 'xxyy')],
    ['A B C D', 3, 'ABC | D', locations('rack', 'xxyy')],
    ['A B C D E', 3, 'ADE | BC', locations('rack', 'xxxyz')],
    // Every rack gets its second replica before any gets its third.
    ['A B C D E', 4, 'ABDE | C', locations('rack', 'xxxyy')],
    ['A B C D', 4, 'ABCD | ', locations('rack', 'xxxy')],
  ];
  for (const [drawing, n, list, locationOf] of cases) {
    const members = membersOf(new Set(drawing.replaceAll(' ', '')).size, locationOf);
    assert.equal(formatList(ringFromDrawing(drawing, members), n), list, `${drawing}, N=${n}`);
  }
});

test('each data center gets its configured number of replicas', () => {
  const members = membersOf(6, locations('dataCenter', 'eewwwa'));
  const ring = ringFromDrawing('A B C D E F', members);
  assert.equal(formatList(ring, { e: 1, w: 2 }), 'ACD | BE');
  assert.equal(formatList(ring, { w: 2 }), 'CD | E');
  assert.equal(formatList(ring, { e: 2, w: 3, a: 1 }), 'ABCDEF | ');
});

test('impossible placements are refused with the numbers', () => {
  const ring = ringFromDrawing('A B C', membersOf(3, locations('dataCenter', 'eew')));
  const cases: [replication: Replication, why: RegExp][] = [
    [{ e: 3 }, /"e" has 2 hosts for 3 replicas/],
    [{ moon: 1 }, /"moon" has 0 hosts for 1 replicas/],
    [{ e: 0 }, /replica count 0 for data center "e"/],
    [{}, /no data center is specified/],
    [0, /replica count 0 /],
    [1.5, /replica count 1.5 /],
  ];
  for (const [replication, why] of cases) {
    assert.throws(
      () => computePreferenceLists(ring, replication),
      (error: Error) => hasCode(error, 'PLACEMENT_IMPOSSIBLE') && why.test(error.message),
      String(why),
    );
  }
});

test('hosts and racks of members without slots do not count', () => {
  const members = membersOf(4, locations('rack', 'xxxy'));
  assert.equal(formatList(ringFromDrawing('A B C', members), 2), 'AB | C');
});

test('slots with equal lists share them', () => {
  const table = computePreferenceLists(ringFromDrawing('A B C A B C', membersOf(3)), 3);
  assert.equal(table.primaries(1 as Slot), table.primaries(0 as Slot));
  assert.equal(table.lists.length, 3);
});

test('any topology gives distinct hosts, distinct racks and disjoint fallbacks', async () => {
  const n = fc.integer({ min: 1, max: 5 });
  await fc.assert(
    fc.property(anyMembers, n, fc.nat(), (members, n, seed) => {
      const ring = shuffledRing(members, seed);
      const table = computePreferenceLists(ring, n);
      const count = (key: (i: number) => string) => new Set(members.map((_, i) => key(i))).size;
      const hostOf = (i: number) => members[i]?.host ?? '';
      const rackOf = (i: number) => `${members[i]?.rack} ${members[i]?.dataCenter}`;
      assert.equal(table.n, Math.min(n, count(hostOf)));
      checkLists(ring, table, hostOf, count(hostOf));
      for (const { primaries } of table.lists) {
        const racks = new Set(primaries.map(rackOf)).size;
        assert.equal(racks, Math.min(table.n, count(rackOf)));
      }
    }),
    casesOf(200),
  );
});

test('any topology gives each data center the requested number of replicas', async () => {
  await fc.assert(
    fc.property(anyMembers, fc.integer({ min: 1, max: 3 }), fc.nat(), (members, most, seed) => {
      const counts: Record<string, number> = {};
      for (const { dataCenter } of members) {
        const inside = members.filter((member) => member.dataCenter === dataCenter);
        counts[dataCenter] = Math.min(most, new Set(inside.map(({ host }) => host)).size);
      }
      const ring = shuffledRing(members, seed);
      const table = computePreferenceLists(ring, counts);
      const hostOf = (i: number) => members[i]?.host ?? '';
      checkLists(ring, table, hostOf, new Set(members.map(({ host }) => host)).size);
      for (const { primaries } of table.lists) {
        const got: Record<string, number> = {};
        for (const i of primaries) {
          const dataCenter = members[i]?.dataCenter ?? '';
          got[dataCenter] = (got[dataCenter] ?? 0) + 1;
        }
        assert.deepEqual(got, { ...counts, ...got });
      }
    }),
    casesOf(80),
  );
});

function checkLists(
  ring: Ring,
  table: PreferenceTable,
  hostOf: (member: number) => string,
  hostCount: number,
): void {
  for (const { primaries, fallbacks } of table.lists) {
    assert.equal(primaries.length, table.n);
    assert.equal(fallbacks.length, Math.min(FALLBACKS_MAX, hostCount - table.n));
    const all = [...primaries, ...fallbacks];
    assert.equal(new Set(all.map(hostOf)).size, all.length, 'all on distinct hosts');
  }
  for (let slot = 0 as Slot; slot < SLOT_COUNT; slot++) {
    if (table.primaries(slot)[0] !== ring.owners[slot]) assert.fail(`slot ${slot}: not its owner`);
  }
}
