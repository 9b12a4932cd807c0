// Tests that a majority serves at new addresses, and that the other members follow it later.

import { equal, notEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Address } from '../../../../../src/base/ids.ts';
import { readinessOf } from '../../../../../src/server/reports/readiness.ts';
import { AddressScenario, memberOn } from '../../../../scenarios/test-address-scenario.ts';

/** Moves the first nodes of the list, and writes through them. */
async function moveMajority(s: AddressScenario, from: string, list: string): Promise<void> {
  const machines = list.split(' ').slice(0, from.split(' ').length);
  s.move(from, machines.join(' '));
  await s.startAll(list, machines.join(' '));
  await s.world.pollUntil(
    () => machines.every((each) => s.node(each).membersAlive === machines.length),
    15_000,
  );
  await s.world.runFor(3_000);
}

for (const list of ['x y c', 'a b c']) {
  test(`two nodes serve without the third, which follows with the list ${list}`, async () => {
    const s = await AddressScenario.begin();
    const uuid = s.uuidOf('a');
    s.crash('c');
    await moveMajority(s, 'a b', 'x y c');
    await s.write('x', 'sent');
    await s.start('c', list);
    await s.world.runFor(3_000);
    const isOutdated = list !== 'x y c';
    equal(s.node('c').addressGuard.isAwaitingOriginals, isOutdated);
    await s.waitUntilServing('c', isOutdated ? 22_000 : 1_000);
    await s.expectNoSuspicion('x y c');
    notEqual(s.uuidOf('c'), uuid);
    s.crash('c');
    await s.start('c', list);
    await s.waitUntilServing('c', 3_000);
  });
}

test('a member that was running behind a partition follows', async () => {
  const s = await AddressScenario.begin();
  s.world.network.isolate('c');
  await s.write('a', 'sent');
  await moveMajority(s, 'a b', 'x y c');
  s.world.network.healAll();
  await s.expectNoSuspicion('x y c');
});

test('two nodes serve at new addresses although the third has never run', async () => {
  const s = new AddressScenario(1);
  await s.startAll('a b c', 'a b');
  await s.waitUntilServing('a b');
  await s.write('a', 'paid');
  await moveMajority(s, 'a b', 'x y c');
  await s.write('x', 'sent');
  await s.start('c', 'x y c');
  await s.expectNoSuspicion('x y c');
});

for (const [listOfD, listOfE] of [
  ['x y z d e', 'a b c d e'],
  ['x y z w e', 'a b c d e'],
] as const) {
  test(`three of five nodes move, and the others follow to ${listOfD}`, async () => {
    const s = await AddressScenario.begin(1, 'a b c d e');
    s.crash('d', 'e');
    await moveMajority(s, 'a b c', 'x y z d e');
    await s.start('e', listOfE);
    await s.world.runFor(5_000);
    const machine = listOfD.split(' ')[3] as string;
    s.move('d', machine);
    await s.start(machine, listOfD);
    await s.waitUntilWhole(listOfD);
    equal(s.uuidOf('e'), s.uuidOf('x'));
    equal(s.refusals.size, 0);
  });
}

test('the founders of a grown cluster move while a node that has joined is down', async () => {
  const s = await AddressScenario.begin();
  await s.join('n4', 'd', 'a');
  await s.world.runFor(2_000);
  await s.waitUntilWhole('a b c d');
  s.crash('d');
  await moveMajority(s, 'a b c', 'x y z');
  await s.write('x', 'sent');
  const { topology } = s.node('x');
  const contacts = { listed: [], seeds: ['a:7000' as Address] };
  await s.startAs('d', memberOn('n4', 'd'), { topology, contacts });
  await s.waitUntilWhole('x y z d');
  equal(s.uuidOf('d'), s.uuidOf('x'));
});

for (const hasMovedBefore of [false, true]) {
  for (const machine of ['c', 'r']) {
    const history = hasMovedBefore ? 'a branch' : 'the first UUID';
    test(`a member with ${history} misses three moves, and starts on ${machine}`, async () => {
      const s = await AddressScenario.begin(1, hasMovedBefore ? 'a b d' : 'a b c');
      if (hasMovedBefore) await moveMajority(s, 'a b d', 'b a c');
      s.crash('c');
      await moveMajority(s, hasMovedBefore ? 'b a' : 'a b', `x y ${machine}`);
      await moveMajority(s, 'x y', `u v ${machine}`);
      await moveMajority(s, 'u v', `p q ${machine}`);
      s.move('c', machine);
      await s.start(machine, `p q ${machine}`);
      await s.waitUntilServing(machine, 5_000);
      await s.expectNoSuspicion(`p q ${machine}`);
    });
  }
}

test('a member that has missed a move makes a majority with one that has not', async () => {
  const s = await AddressScenario.begin();
  await moveMajority(s, 'a b c', 'd e f');
  s.crash('d');
  s.move('e f', 'y z');
  await s.startAll('x y z', 'y z');
  await s.waitUntilServing('y z');
  s.crash('z');
  s.move('d y', 'p q');
  await s.startAll('p q r', 'p q');
  await s.waitUntilServing('p q');
  s.move('z', 'r');
  await s.start('r', 'p q r');
  await s.expectNoSuspicion('p q r');
});

test('a member that follows is ready only when it has a quorum for every slot', async () => {
  const s = await AddressScenario.begin(1, 'a b c d e f');
  s.crash('f');
  await moveMajority(s, 'a b c d e', 'v w x y z f');
  await s.start('f', 'a b c d e f');
  const node = s.node('f');
  let partialCount = 0;
  await s.world.runUntil(() => {
    const { hasQuorum, isReady, reads } = readinessOf({
      stage: () => 'serving',
      running: () => node,
    });
    if (node.addressGuard.isMeetingMembers && reads === 'some') partialCount += 1;
    ok(hasQuorum || !isReady);
    return isReady;
  }, 30_000);
  ok(partialCount > 0, 'the node has reached all members at once');
});
