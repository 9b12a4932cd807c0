import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import {
  ChangingRing,
  type Measurement,
} from '../../../../test/support/replication/changing-ring.ts';
import {
  anyMembers,
  type MemberOverrides,
  memberOf,
  membersOf,
} from '../../../../test/support/replication/test-members.ts';
import type { PreferenceTable } from '../preference-list.ts';
import { createSeededRng } from '../quota.ts';
import { type Member, runsOf } from '../ring.ts';

interface Limits {
  readonly groupsPerNode: number;
  readonly copyFactor: number;
}

const EQUAL_NODES: Limits = { groupsPerNode: 1, copyFactor: 1.8 };
const UNEQUAL_NODES: Limits = { groupsPerNode: 5, copyFactor: 4 };

function checkChange(ring: ChangingRing, members: readonly Member[], limits = EQUAL_NODES): void {
  for (const [at, measurement] of ring.change(members).entries()) {
    const { nodes, groups, shareError, copied, necessary, rows } = measurement;
    const text = JSON.stringify(measurement);
    ok(groups <= limits.groupsPerNode * nodes, text);
    ok(shareError <= 0.05, text);
    ok(copied <= limits.copyFactor * necessary + 1e-9, text);
    if (limits.groupsPerNode > 1) continue;
    const { lists, n } = ring.tables[at] as PreferenceTable;
    equal(lists.length, nodes, 'the slots of an owner are in one group');
    equal(groups, nodes > n ? nodes : 1, 'each group has one owner');
    ok(rows <= 32 * ring.nodesMax, text);
  }
}

test('equal nodes have one group each on the way to 100 nodes and back', () => {
  const ring = new ChangingRing(membersOf(1));
  const rng = createSeededRng(1);
  for (let nodes = 2; nodes <= 100; nodes++) checkChange(ring, membersOf(nodes));
  for (let nodes = 100; nodes > 1; nodes--)
    checkChange(ring, ring.members.toSpliced(rng(nodes), 1));
});

test('equal nodes have a group each after concurrent joins, leaves and replacements', async () => {
  const change = fc.record({ joins: fc.nat(4), leaves: fc.array(fc.nat(), { maxLength: 4 }) });
  const changes = fc.array(change, { minLength: 4, maxLength: 8 });
  const sizes = fc.oneof(fc.integer({ min: 1, max: 12 }), fc.integer({ min: 1, max: 100 }));
  const replications = fc.subarray([1, 2, 3], { minLength: 1 });
  const property = fc.property(sizes, replications, changes, (size, factors, series) => {
    const ring = new ChangingRing(membersOf(size), factors);
    let nextNumber = size;
    for (const { joins, leaves } of series) {
      const members = [...ring.members];
      for (const at of leaves.slice(0, members.length - 1)) members.splice(at % members.length, 1);
      for (let count = 0; count < joins; count++) members.push(memberOf(nextNumber++));
      checkChange(ring, members);
    }
  });
  await fc.assert(property, casesOf(10));
});

test('with N = 5, a change copies nine shares for five, each within 5 %', () => {
  const limits = { groupsPerNode: 1, copyFactor: (9 / 5) * 1.05 };
  const ring = new ChangingRing(membersOf(3), [5]);
  for (const nodes of [5, 6, 7, 8, 30, 31, 99, 100, 99, 98]) {
    checkChange(ring, membersOf(nodes), limits);
  }
});

test('the slot map stays small when a cluster grows and shrinks every day', () => {
  const ring = new ChangingRing(membersOf(6));
  const rng = createSeededRng(1);
  for (let day = 0; day < 60; day++) {
    checkChange(ring, [...ring.members, memberOf(6 + day)]);
    checkChange(ring, ring.members.toSpliced(rng(7), 1));
  }
});

test('machines with four processes have one group for each process', () => {
  const describe = (number: number) => ({ host: `h${number >> 2}` });
  const ring = new ChangingRing(membersOf(4, describe));
  for (let nodes = 8; nodes <= 100; nodes += 4) checkChange(ring, membersOf(nodes, describe));
  checkChange(ring, ring.members.toSpliced(8, 4));
});

test('a machine whose first process joins before the others ends with one group for each', () => {
  const describe = (number: number) => ({ host: `h${number >> 2}` });
  const ring = new ChangingRing(membersOf(12, describe));
  for (let nodes = 16; nodes <= 48; nodes += 4) {
    checkChange(ring, membersOf(nodes - 3, describe));
    checkChange(ring, membersOf(nodes, describe));
  }
});

test('processes that join one at a time have one group each', () => {
  const describe = (number: number) => ({ host: `h${number >> 2}` });
  const ring = new ChangingRing(membersOf(12, describe));
  for (let nodes = 13; nodes <= 24; nodes++) {
    checkChange(ring, membersOf(nodes, describe), { groupsPerNode: 1, copyFactor: 2.5 });
  }
});

for (const racks of [2, 3, 4]) {
  test(`${racks} racks have one group for each node whenever they become equal again`, () => {
    const describe = (number: number) => ({ rack: `r${number % racks}` });
    const ring = new ChangingRing(membersOf(racks, describe));
    const changeTo = (members: readonly Member[]) => {
      const groupsPerNode = members.length % racks === 0 ? 1 : 2.5;
      checkChange(ring, members, { ...UNEQUAL_NODES, groupsPerNode });
    };
    for (let nodes = racks + 1; nodes <= 16; nodes++) changeTo(membersOf(nodes, describe));
    const rng = createSeededRng(1);
    for (let nodes = 15; nodes >= racks; nodes--) {
      const inRack = ring.members.filter(({ rack }) => rack === describe(nodes).rack);
      const leaving = inRack[rng(inRack.length)];
      changeTo(ring.members.filter((member) => member !== leaving));
    }
  });
}

const UNEQUAL_SHAPES = [
  ['three racks', [3], (number) => ({ rack: `r${number % 3}` })],
  [
    'unequal capacities and three values of N',
    [2, 3, 5],
    (number) => ({ capacity: 1 + (number % 3) }),
  ],
  ['two data centers', [{ dc0: 3, dc1: 2 }], (number) => ({ dataCenter: `dc${number % 2}` })],
  ['a data center without replicas', [{ dc0: 3 }], (number) => ({ dataCenter: `dc${number % 2}` })],
] as const satisfies [string, unknown, (number: number) => MemberOverrides][];

for (const [name, replications, describe] of UNEQUAL_SHAPES) {
  test(`with ${name}, the groups grow linearly and the shares are even`, () => {
    const ring = new ChangingRing(membersOf(6, describe), replications);
    for (const nodes of [7, 9, 11, 13, 15, 30, 31, 98, 100, 20, 17]) {
      checkChange(ring, membersOf(nodes, describe), UNEQUAL_NODES);
    }
  });
}

test('any members get even shares in linearly many groups, on distinct hosts', async () => {
  const property = fc.property(anyMembers, (members) => {
    const ring = new ChangingRing(members.slice(0, 1));
    for (const next of [members.slice(0, (members.length + 1) / 2), members]) {
      checkChange(ring, next, UNEQUAL_NODES);
      const { lists, n } = ring.tables[0] as PreferenceTable;
      for (const { primaries } of lists) {
        equal(new Set(primaries.map((index) => ring.ring.members[index]?.host)).size, n);
      }
    }
  });
  await fc.assert(property, casesOf(10));
});

test('a replacement copies only the replicas of the replaced node', () => {
  for (const [racks, nodes] of [
    [1, 9],
    [3, 9],
    [3, 10],
  ] as const) {
    const describe = (number: number) => ({ rack: `r${number % racks}` });
    const ring = new ChangingRing(membersOf(nodes, describe));
    const members = ring.members.with(4, memberOf(nodes, describe(4)));
    const [{ copied, necessary }] = ring.change(members) as [Measurement];
    ok(copied <= 1.04 * necessary, `${racks} racks, ${nodes} nodes: ${copied} of ${necessary}`);
  }
});

test('a hot node sheds other slots than its hot slots, and gets its one group back', () => {
  const members = membersOf(8);
  const ring = new ChangingRing(members);
  const runs = runsOf(ring.ring).filter(({ owner }) => owner === 2);
  const hotSlots = runs.flatMap(({ first, last }) => [first, last]);
  const reduced = members.with(2, memberOf(2, { capacity: 0.75 }));
  const [{ shareError }] = ring.change(reduced, hotSlots) as [Measurement];
  ok(shareError <= 0.05);
  deepEqual(new Set(hotSlots.map((slot) => ring.ring.owners[slot])), new Set([2]));
  checkChange(ring, members);
});
