// Tests that copies of disks, and clusters at each other's addresses, never change a cluster.

import { deepEqual, equal, match, notEqual, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import type { Address } from '../../../../../src/base/ids.ts';
import { AddressScenario, memberOn } from '../../../../scenarios/test-address-scenario.ts';

/** Restarts production one by one and all at once, flushes the copies each time, and checks. */
async function expectProductionUnharmed(s: AddressScenario, copies: string): Promise<void> {
  for (const machines of ['a', 'b', 'a b c']) {
    s.crash(...machines.split(' '));
    await s.world.runFor(4_000);
    await s.flush(copies);
    await s.startAll('a b c', machines);
    await s.waitUntilWhole('a b c');
  }
  await s.expectCluster('a b c');
}

test('a copy beside its original is refused for good, and reported for a while', async () => {
  const s = await AddressScenario.begin();
  s.copy('a', 'x');
  await s.start('x', 'x b c');
  await s.world.runFor(2_000);
  match(s.refusals.get('x') ?? '', /copy of n1: its original runs at a:9000/);
  for (const machine of ['a', 'b', 'c']) {
    match(s.warningsOf(machine), /^copied-disk: .*n1 was started at x:9000.*kvorum clone/);
  }
  s.crash('a');
  await s.world.runFor(5_000);
  await s.start('x', 'x b c');
  match(s.refusals.get('x') ?? '', /copy of n1/);
  await s.start('a', 'a b c');
  await s.expectCluster('a b c');
  await s.world.runFor(120_000);
  equal(s.warningsOf('b'), '');
});

test('copies with a new list do not replace an original that is down', async () => {
  const s = await AddressScenario.begin();
  s.crash('a');
  s.copy('a b', 'x y');
  await s.world.runFor(5_000);
  for (const _start of [1, 2]) {
    s.crash('x');
    await s.startAll('x y z', 'x y');
    await s.world.runFor(25_000);
    match(s.refusals.get('y') ?? '', /copy of n2/);
    match(s.warningsOf('x'), /n1 serves no clients.*its member list has n. at .:9000, but/);
    ok(s.node('x').addressGuard.delaysStart);
    equal(s.node('x').served().writes, 'none');
    match(s.warningsOf('c'), /n1 was started at x:9000/);
  }
  await s.start('a', 'a b c');
  await s.world.runFor(2_000);
  match(s.refusals.get('x') ?? '', /its original runs at a:9000/);
  await s.expectCluster('a b c');
});

test('a copy whose list keeps one of the hosts does not replace its stopped original', async () => {
  const s = await AddressScenario.begin();
  s.crash('a');
  s.copy('a', 'x');
  await s.world.runFor(5_000);
  await s.start('x', 'x y c');
  await s.world.runFor(25_000);
  equal(s.node('x').served().writes, 'none');
  match(s.warningsOf('x'), /n1 serves no clients.*its member list has n2 at y:9000, but/);
  await s.start('a', 'a b c');
  await s.expectCluster('a b c');
});

const CONFIGURATIONS_OF_OTHER_SYSTEMS = {
  'a list of other hosts': { listed: [memberOn('n1', 'x'), memberOn('n2', 'y')], seeds: [] },
  'a list of other names': { listed: [memberOn('t1', 'x'), memberOn('t2', 'y')], seeds: [] },
  'a list of only itself': { listed: [], seeds: [] },
  'a seed on another host': { listed: [], seeds: ['x:7000' as Address] },
};

for (const [name, contacts] of Object.entries(CONFIGURATIONS_OF_OTHER_SYSTEMS)) {
  test(`a volume snapshot with ${name} does not replace its stopped original`, async () => {
    const s = await AddressScenario.begin();
    s.moveVolume('c', 'z');
    await s.startAs('z', memberOn('n3', 'z'), { contacts });
    await s.world.runFor(25_000);
    await s.flush('z');
    match(s.warningsOf('z'), /n3 serves no clients, because it has a new address/);
    match(s.warningsOf('a'), /n3 was started at z:9000/);
    await s.start('c', 'a b c');
    await s.expectCluster('a b c');
    match(s.refusals.get('z') ?? '', /its original runs at c:9000/);
  });
}

test('an outdated copy waits for an original that restarts', async () => {
  const s = await AddressScenario.begin();
  s.copy('a', 'x');
  await s.write('a', 'sent');
  s.crash('a');
  await s.start('x', 'x b c');
  await s.world.runFor(15_000);
  await s.flush('x');
  await s.start('a', 'a b c');
  await s.expectCluster('a b c');
  match(s.refusals.get('x') ?? '', /copy of n1/);
});

test('a copy that cannot reach its original is refused while the others do', async () => {
  const s = await AddressScenario.begin();
  s.copy('a', 'x');
  s.world.network.partition(['x'], ['a']);
  await s.start('x', 'x b c');
  await s.world.runFor(25_000);
  match(s.refusals.get('x') ?? '', /the other members still reach its original at a:9000/);
  await s.expectCluster('a b c');
});

test('a copy whose only seed is no running member is not admitted', async () => {
  const s = await AddressScenario.begin();
  s.move('b', 'y');
  const contacts = { listed: [], seeds: ['x:7000' as Address] };
  await s.startAs('y', memberOn('n2', 'y'), { contacts });
  await s.world.runFor(25_000);
  match(s.warningsOf('y'), /--join names none of the running members/);
  s.node('y').addressGuard.move?.confirmSeed();
  await s.expectCluster('a y c');
});

async function connectIsolatedCopies(copies: string): Promise<void> {
  const s = await AddressScenario.begin();
  s.copy('a b c', 'x y z');
  s.world.network.partition(['a', 'b', 'c'], ['x', 'y', 'z']);
  await s.startAll('x y z', copies);
  await s.world.pollUntil(() => s.node('y').served().hasQuorum, 20_000);
  await s.world.runFor(5_000);
  await s.flush('y');
  s.world.network.healAll();
  await expectProductionUnharmed(s, copies);
  equal(await s.world.settle(s.node('x').countKeys(s.node('x').keyspaces[0]!.number)), 0);

  // While n1 is down, n2 gets the address at which the copy of n1 looks for the copy of n2.
  s.crash('a', 'y');
  s.move('b', 'y');
  await s.start('y', 'a y c');
  await s.world.runFor(10_000);
  // Then the copy of n1 even gets the configuration of production.
  s.move('x', 'w');
  await s.start('w', 'w y c');
  await s.world.runFor(25_000);
  await s.start('a', 'a b c');
  await s.expectCluster('a y c');
}

test('two copies that have worked in isolation stay apart when connected', () => {
  return connectIsolatedCopies('x y');
});

test('three copies that have worked in isolation stay apart when connected', () => {
  return connectIsolatedCopies('x y z');
});

/** Lets copies of n1 and n2 go on under this list while production is down, and flushes them. */
async function startCopiesAlone(s: AddressScenario, list: string): Promise<void> {
  s.crash('a', 'b', 'c');
  await s.startAll(list, 'x y');
  await s.waitUntilServing('x y');
  await s.world.runFor(3_000);
  await s.flush('x');
}

/** Starts n3 of production, and its other nodes after a pause. */
async function restartProduction(s: AddressScenario, pauseMs: number): Promise<void> {
  await s.start('c', 'a b c');
  await s.world.runFor(pauseMs);
  match(s.warningsOf('c'), /x:9000 has the same origin as n3/);
  await s.startAll('a b c', 'a b');
  await s.world.runFor(30_000);
  await s.expectCluster('a b c');
}

test('a member that has never met the original does not admit its copy', async () => {
  const s = await AddressScenario.begin();
  s.move('a', 'x');
  s.crash('c');
  s.world.node('c').wipeDisk();
  await s.start('c', 'a b c');
  await s.world.runFor(5_000);
  s.crash('b');
  await s.start('x', 'x y z');
  await s.world.runFor(10_000);
  match(s.warningsOf('x'), /its member list has n3 at z/);
  ok(s.node('x').addressGuard.isMuted);
  equal(s.node('x').served().writes, 'none');
  equal(s.node('c').topology.members.find(({ name }) => name === 'n1')?.peerAddress, 'a:9000');
  equal(s.node('c').membersAlive, 1);
});

test('a member does not follow copies whose list has it elsewhere', async () => {
  const s = await AddressScenario.begin();
  s.move('a b', 'x y');
  await startCopiesAlone(s, 'x y z');
  await restartProduction(s, 45_000);
});

test('a member waits for the originals of copies whose list has its address', async () => {
  const s = await AddressScenario.begin();
  s.move('a b', 'x y');
  await startCopiesAlone(s, 'x y c');
  await restartProduction(s, 15_000);
});

test('a member does not follow copies whose originals have gone on', async () => {
  const s = await AddressScenario.begin();
  s.copy('a b', 'x y');
  await s.write('a', 'sent');
  await startCopiesAlone(s, 'x y c');
  await restartProduction(s, 45_000);
});

test('a member of five does not follow copies while it reaches one original', async () => {
  const s = await AddressScenario.begin(1, 'a b c d e');
  s.crash('a', 'b', 'c', 'd', 'e');
  s.copy('a b c', 'x y z');
  await s.startAll('x y z d e', 'x y z');
  await s.world.runFor(15_000);
  s.world.network.partition(['x'], ['a', 'e']);
  await s.startAll('a b c d e', 'a e');
  await s.world.runFor(45_000);
  notEqual(s.uuidOf('e'), s.uuidOf('y'));
  equal(s.uuidOf('e'), s.uuidOf('a'));
});

test('copies that move again and again neither join their original nor yield to it', async () => {
  const s = await AddressScenario.begin();
  s.copy('a b', 'x y');
  s.world.network.partition(['a', 'b', 'c'], ['x', 'y', 'p', 'q']);
  await s.startAll('x y z', 'x y');
  await s.waitUntilServing('x y');
  await s.world.runFor(3_000);
  await s.flush('x');
  s.move('x y', 'p q');
  await s.startAll('p q z', 'p q');
  await s.waitUntilServing('p q');
  s.world.network.healAll();
  s.move('p q', 'u v');
  await s.startAll('u v z', 'u v');
  await s.waitUntilServing('u v');
  // Only n3 answers the copy of n1, and no copy of n3 has ever run.
  s.crash('a', 'b', 'v');
  s.move('u', 'w');
  await s.start('w', 'w b c');
  await s.world.runFor(30_000);
  ok(s.node('w').foreignClusters.isSuspended);
  await s.start('b', 'a b c');
  await s.world.runFor(30_000);
  ok(s.node('w').foreignClusters.isSuspended);
  await s.start('a', 'a b c');
  await s.expectCluster('a b c');
});

test('a node that has joined the copies does not suspend a member that they lack', async () => {
  const s = await AddressScenario.begin();
  s.copy('a b', 'x y');
  s.world.network.partition(['a', 'b', 'c'], ['x', 'y', 'w']);
  await s.startAll('x y z', 'x y');
  await s.world.runFor(15_000);
  await s.join('n4', 'w', 'x');
  s.world.network.healAll();
  await s.world.runFor(15_000);
  match(s.warningsOf('c'), /w:9000 has the same origin as n3/);
  await s.expectCluster('a b c');
});

test('a minority of copies does not go on by itself', async () => {
  const s = await AddressScenario.begin();
  s.copy('a', 'x');
  s.world.network.isolate('x');
  await s.start('x', 'x y z');
  await s.world.runFor(15_000);
  match(s.warningsOf('x'), /most members have not started/);
});

test('a disk that has worked with copies at the same addresses is refused', async () => {
  const s = await AddressScenario.begin();
  s.move('a b c', 'p q r');
  await s.startAll('a b c');
  await s.waitUntilWhole('a b c');
  await s.flush('a');
  s.move('a b c', 'x y z');
  s.copy('p q r', 'a b c');
  await s.startAll('a b c');
  await s.expectCluster('a b c');
  s.crash('a');
  await s.start('x', 'x b c');
  await s.world.runFor(25_000);
  match(s.refusals.get('x') ?? '', /it has worked with copies of the other members/);
});

test('a cloned machine that claims the address of its original is suspended', async () => {
  const s = await AddressScenario.begin();
  s.copy('a', 'x');
  await s.startAs('x', memberOn('n1', 'a'), {});
  await s.world.runFor(8_000);
  match(s.warningsOf('x'), /another process answers at its address a:9000/);
  match(s.warningsOf('a'), /a copy of the disk of n1 was started at x,/);
  await expectProductionUnharmed(s, 'x');
  ok(s.node('x').foreignClusters.isSuspended);
});

test('an old machine waits while its restored disk runs elsewhere', async () => {
  const s = await AddressScenario.begin();
  s.move('a', 'x');
  await s.start('x', 'x b c');
  await s.expectCluster('x b c');
  await s.start('a', 'a b c');
  await s.world.runFor(5_000);
  match(s.warningsOf('a'), /the cluster reaches another process as n1 at x:9000/);
  await s.expectCluster('x b c');
  s.crash('x');
  await s.expectCluster('a b c');
  equal(s.warningsOf('a'), '');
});

async function reuseAddress(order: string): Promise<void> {
  const s = await AddressScenario.begin();
  await s.join('n4', 'd', 'a');
  await s.waitUntilWhole('a b c d');
  s.crash('c');
  s.world.node('c').wipeDisk();
  for (const machine of order.split(' ')) {
    await s.start(machine, 'x y c');
    await s.world.runFor(6_000);
  }
  await s.expectCluster('x y c', 0);
  notEqual(s.uuidOf('c'), s.uuidOf('a'));
  match(s.warningsOf('a'), /another cluster has the address of n3, c:9000/);
  match(s.warningsOf('c'), /other-cluster: the node at a:9000/);
  deepEqual([...s.refusals], []);
}

test('a new cluster starts first at the address of a dead member of another', () => {
  return reuseAddress('c x y');
});

test('a new cluster starts last at the address of a dead member of another', () => {
  return reuseAddress('x y c');
});

test('a new node does not replace a dead member of a cluster at a listed address', async () => {
  const s = await AddressScenario.begin();
  s.crash('a');
  await s.start('x', 'x y c');
  await s.world.runFor(10_000);
  equal(s.uuidOf('x'), undefined);
  match(s.warningsOf('x'), /other addresses than the member list of n1.*--join/);
});

async function cloneSnapshots(list: string): Promise<void> {
  const s = await AddressScenario.begin();
  await s.world.settle(s.node('a').feed.consumers.register({ name: 'nightly', user: 'default' }));
  await s.world.runFor(1_000);
  for (const [index, machine] of list.split(' ').entries()) {
    s.copy('abc'[index] as string, machine);
    await s.write('a', `state ${index}`);
    await s.clone(machine, list);
  }
  await s.clone('x', list);
  await s.startAll(list);
  await s.expectCluster(list);
  notEqual(s.uuidOf('x'), s.uuidOf('a'));
  equal(s.node('x').feed.consumers.find('nightly'), undefined);
  ok(s.node('a').feed.consumers.find('nightly'));
  ok(s.node('x').topology.voters.every(({ birth }) => birth > 0));
  await s.join('n9', 'w', 'x');
  await s.flush('x');
  await s.expectCluster(`${list} w`, 0);
  await s.expectCluster('a b c');
  equal(s.warningsOf('a'), '');
}

test('a clone from three snapshots of different instants is independent', () => {
  return cloneSnapshots('x y z');
});

test('a clone from two of three snapshots is independent', () => {
  return cloneSnapshots('x y');
});

test('a clone needs its own member in the list, and a copy of each slot', async () => {
  const s = await AddressScenario.begin();
  s.copy('c', 'z');
  await rejects(s.clone('z', 'x y'), /belongs to n3, which --cluster does not list/);
  await rejects(s.clone('z', 'x y z w'), /has no member "n4"/);
  await s.join('n4', 'd', 'a');
  await s.world.runFor(2_000);
  await s.waitUntilWhole('a b c d');
  s.copy('a', 'x');
  await rejects(s.clone('x', 'x'), /slots of the keyspace default have no copy/);
});
