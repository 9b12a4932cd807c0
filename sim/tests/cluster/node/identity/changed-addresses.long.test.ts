// Tests that members change their addresses, and get older or empty disks, without an operator.

import { equal, match, notEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { type Address, haveSameOrigin } from '../../../../../src/base/ids.ts';
import { AddressScenario, memberOn } from '../../../../scenarios/test-address-scenario.ts';

test('pods restart at new addresses, in a crash loop and with outdated lists', async () => {
  const s = await AddressScenario.begin();
  const uuid = s.uuidOf('a');
  let previous = 'a';
  for (const [index, upMs] of [0, 100, 700, 2_500, 4_000, 0].entries()) {
    // The others see no closed connection.
    s.world.network.isolate(previous);
    s.move(previous, `p${index}`);
    previous = `p${index}`;
    await s.start(previous, `${previous} b c`);
    await s.world.runFor(upMs);
  }
  await s.expectNoSuspicion('p5 b c');
  s.move('b', 'y');
  await s.start('y', 'a y c');
  await s.expectNoSuspicion('p5 y c');
  s.move('c', 'z');
  await s.start('z', 'a b z');
  await s.expectNoSuspicion('p5 y z');
  equal(s.uuidOf('z'), uuid);
});

test('two nodes swap their addresses', async () => {
  const s = await AddressScenario.begin();
  s.move('a b', 'b a');
  await s.startAll('b a c', 'b a');
  await s.expectNoSuspicion('b a c');
});

test('two nodes that move keep their UUID if the third starts soon after them', async () => {
  const s = await AddressScenario.begin();
  const uuid = s.uuidOf('a');
  s.crash('c');
  s.move('a b', 'x y');
  await s.startAll('x y c', 'x y');
  await s.world.runFor(4_000);
  match(s.warningsOf('x'), /it has not found n3/);
  ok(s.node('x').addressGuard.delaysStart);
  await s.start('c', 'a b c');
  await s.expectNoSuspicion('x y c');
  equal(s.uuidOf('x'), uuid);
});

test('all nodes move at once, twice, and one of them is late', async () => {
  const s = await AddressScenario.begin();
  const uuid = s.uuidOf('a');
  s.move('a b c', 'b c a');
  await s.startAll('b c a');
  await s.expectNoSuspicion('b c a');
  s.move('b c a', 'x y z');
  await s.startAll('x y z', 'y z');
  await s.world.pollUntil(() => s.node('z').served().hasQuorum, 20_000);
  await s.write('z', 'sent');
  await s.start('x', 'x y z');
  await s.expectNoSuspicion('x y z');
  notEqual(s.uuidOf('x'), uuid);
  ok(haveSameOrigin(s.uuidOf('x'), uuid));
});

test('nodes move one after the other to the addresses of a new list', async () => {
  const s = await AddressScenario.begin();
  for (const [from, to] of ['ax', 'by', 'cz']) {
    s.move(from as string, to as string);
    await s.start(to as string, 'x y z');
    await s.world.runFor(5_000);
  }
  await s.expectCluster('x y z');
});

test('nodes restart one after the other with one new list, and each serves at once', async () => {
  const s = await AddressScenario.begin();
  const uuid = s.uuidOf('a');
  s.addAliases('a b c', 'x y z');
  s.addAliases('a b c', 'p q r');
  for (const [from, to] of ['ax', 'by', 'cz', 'xp', 'yq', 'zr'] as const) {
    const machine = to as string;
    s.moveVolume(from as string, machine);
    await s.start(machine, 'xyz'.includes(machine) ? 'x y z' : 'p q r');
    await s.waitUntilServing(machine, 5_000);
    await s.write(machine, `from ${machine}`);
  }
  await s.expectNoSuspicion('p q r');
  equal(s.uuidOf('p'), uuid);
});

test('a node restarts with a seed that gets its new address only later', async () => {
  const s = await AddressScenario.begin();
  s.addAliases('a b', 'x y');
  s.moveVolume('b', 'y');
  const contacts = { listed: [], seeds: ['x:7000' as Address] };
  await s.startAs('y', memberOn('n2', 'y'), { contacts });
  await s.expectNoSuspicion('a y c');
});

test('a volume moves to a new host, and lists members that have moved meanwhile', async () => {
  const s = await AddressScenario.begin();
  s.moveVolume('c', 'z');
  s.moveVolume('a', 'x');
  await s.start('x', 'x b c');
  await s.waitUntilServing('x');
  s.moveVolume('b', 'y');
  await s.start('y', 'x y c');
  await s.waitUntilServing('y');
  await s.start('z', 'x y z');
  await s.expectNoSuspicion('x y z');
});

test('a node is admitted when the names in its new list begin to resolve', async () => {
  const s = await AddressScenario.begin();
  s.moveVolume('c', 'z');
  await s.start('z', 'x y z');
  await s.world.runFor(10_000);
  ok(s.node('z').foreignClusters.isSuspended);
  s.addAliases('a b c', 'x y z');
  await s.expectCluster('a b z');
});

test('a restored disk and an empty disk start at new addresses', async () => {
  const s = await AddressScenario.begin();
  s.copy('a', 'x');
  await s.write('a', 'sent');
  s.crash('a');
  await s.start('x', 'x b c');
  await s.expectNoSuspicion('x b c');
  ok(s.world.logLines().some(({ event }) => event === 'data directory rolled back'));
  s.crash('b');
  await s.start('y', 'x y c');
  await s.expectNoSuspicion('x y c');
  s.crash('c');
  s.world.node('c').wipeDisk();
  await s.start('c', 'a y c');
  await s.expectNoSuspicion('x y c');
});

for (const list of ['a b c', 'x y z']) {
  test(`all disks are restored on ${list}`, async () => {
    const s = await AddressScenario.begin();
    s.copy('a b c', 'p q r');
    await s.write('a', 'sent');
    s.crash('a', 'b', 'c');
    s.copy('p q r', list);
    await s.startAll(list);
    await s.expectNoSuspicion(list);
  });
}

for (const seed of [1, 2]) {
  test(`random moves of one, two or all nodes need no operator, seed ${seed}`, async () => {
    const s = await AddressScenario.begin(seed);
    const pick = (below: number) => s.world.random.u32() % below;
    let machines = ['a', 'b', 'c'];
    for (let step = 0; step < 8; step++) {
      s.world.network.setQuality({ lossChance: 0.02 });
      const first = pick(3);
      const moved = [first, (first + 1) % 3, (first + 2) % 3].slice(0, 1 + pick(3));
      const from = moved.map((node) => machines[node] as string);
      const isRotation = moved.length > 1 && pick(2) === 0;
      const to = from.map((_, at) => (isRotation ? from.at(at - 1) : `m${step}-${at}`) as string);
      s.move(from.join(' '), to.join(' '));
      machines = machines.map((machine) => to[from.indexOf(machine)] ?? machine);
      for (const machine of to) {
        for (let crashes = pick(3); crashes > 0; crashes--) {
          await s.start(machine, machines.join(' '));
          await s.world.runFor(pick(3_000));
          s.crash(machine);
        }
        await s.start(machine, machines.join(' '));
        await s.world.runFor(pick(3_000));
      }
      s.world.network.setQuality({});
      await s.world.runFor(4_000);
      s.searchMembers(machines);
      await s.expectCluster(machines.join(' '));
    }
  });
}
