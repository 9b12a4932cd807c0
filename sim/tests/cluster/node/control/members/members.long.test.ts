// Tests members that join and leave while the cluster holds data.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Address } from '../../../../../../src/base/ids.ts';
import { MoveProgress } from '../../../../../../src/cluster/node/control/members/move-progress.ts';
import type { Node } from '../../../../../../src/cluster/node/node.ts';
import { withChangedMember, withNextEpoch } from '../../../../../../src/cluster/topology/steps.ts';
import type { Addresses } from '../../../../../../src/cluster/topology/topology.ts';
import { slotOf } from '../../../../../../src/dynamo/ring/slot.ts';
import { LATEST, SimCluster } from '../../../../../cluster/cluster.ts';
import { SimWorld } from '../../../../../world/sim-host.ts';

const KEYS = 60;
const MOVED_MS = 120_000;

class Scenario {
  readonly world: SimWorld;
  readonly cluster: SimCluster;

  constructor(size: number, seed = 1) {
    this.world = new SimWorld(seed);
    this.cluster = new SimCluster(this.world, size, { storage: {} });
  }

  async begin(): Promise<this> {
    for (const name of this.cluster.names) await this.world.settle(this.cluster.start(name));
    await this.world.runFor(1_000);
    await this.world.runUntil(() => this.cluster.isRebuilt(), 60_000);
    return this;
  }

  node(name: string): Node {
    return this.cluster.node(name) as Node;
  }

  /** Starts a stopped node with an empty disk and the cluster's initial member list. */
  async startEmpty(name: string): Promise<void> {
    this.world.node(name).wipeDisk();
    assert.ok(await this.world.settle(this.cluster.start(name)));
  }

  async put(name: string, key: string, value: string): Promise<string> {
    const change = { kind: 'put', value: Buffer.from(value), expiresAt: 0 } as const;
    const request = { keyspace: LATEST, key: Buffer.from(key), change };
    return (await this.world.settle(this.node(name).write(request), 5_000)).kind;
  }

  async read(name: string, key: string, r?: number): Promise<string> {
    const request = { keyspace: LATEST, key: Buffer.from(key), r };
    const read = await this.world.settle(this.node(name).get(request), 5_000);
    return read.kind === 'found' ? `${read.values[0]?.value}` : read.kind;
  }

  async fill(): Promise<void> {
    for (let i = 0; i < KEYS; i++) assert.equal(await this.put('n1', `k${i}`, `v${i}`), 'ok');
  }

  /** Asserts that every running node returns every value when it reads from `r` replicas. */
  async checkAll(r: number): Promise<void> {
    for (const name of this.cluster.names) {
      if (this.cluster.node(name) === undefined) continue;
      for (let i = 0; i < KEYS; i++) assert.equal(await this.read(name, `k${i}`, r), `v${i}`);
    }
  }

  /** Asserts that each node stores exactly the keys of the slots that it replicates. */
  async checkReplicas(): Promise<void> {
    await this.world.runFor(10_000);
    for (const name of this.cluster.names) {
      const node = this.cluster.node(name);
      if (node === undefined) continue;
      const { topology } = node;
      const self = topology.members.findIndex((member) => member.name === name);
      for (let i = 0; i < KEYS; i++) {
        const slot = slotOf(Buffer.from(`k${i}`));
        const holds = topology.replicas(topology.keyspace(LATEST, slot), slot).includes(self);
        assert.equal(node.countKeysInSlot(LATEST, slot) > 0, holds, `${name} and slot ${slot}`);
      }
    }
  }

  async leave(name: string): Promise<void> {
    const change = { membership: 'leaving' } as const;
    const asked = this.cluster.running().at(-1) as Node;
    const id = this.cluster.idOf(name);
    const outcome = asked.changeTopology((topology) => withChangedMember(topology, id, change));
    assert.equal((await this.world.settle(outcome, 60_000)).kind, 'decided');
  }

  /** Waits until no slot is migrating and exactly the named nodes own slots. */
  async waitUntilBalanced(...names: string[]): Promise<void> {
    const isBalanced = () => {
      return this.cluster.running().every(({ topology }) => {
        const owning = topology.members.filter((_, index) => topology.slotCounts[index] !== 0);
        const owners = owning.map(({ name }) => name).sort();
        return topology.placement.moving === undefined && owners.join() === names.sort().join();
      });
    };
    await this.world.runUntil(isBalanced, MOVED_MS);
  }
}

test('a node gets much data in tranches and serves the first tranche early', async (t) => {
  // Report huge slots, so that a few keys trigger the behaviour for terabytes of data.
  t.mock.getter(MoveProgress.prototype, 'slotBytes', () => 1e9);
  const scenario = await new Scenario(3).begin();
  await scenario.fill();
  assert.ok(await scenario.world.settle(scenario.cluster.join('n4'), 60_000));
  const newcomer = scenario.node('n4');
  const slotsOf = () => newcomer.topology.slotCounts[3] as number;
  await scenario.world.runUntil(() => slotsOf() > 0, MOVED_MS);
  assert.ok(slotsOf() < 1_000, `${slotsOf()} slots at once`);
  await scenario.checkAll(3);
  await scenario.waitUntilBalanced('n1', 'n2', 'n3', 'n4');
  await scenario.checkAll(3);
  await scenario.checkReplicas();
});

test('a cluster grows from one node to four, and shrinks to one', async () => {
  const scenario = await new Scenario(1).begin();
  await scenario.fill();
  const members = ['n1'];
  for (const name of ['n2', 'n3', 'n4']) {
    assert.ok(await scenario.world.settle(scenario.cluster.join(name), 60_000));
    members.push(name);
    await scenario.waitUntilBalanced(...members);
    await scenario.checkAll(Math.min(3, members.length));
  }
  for (const name of ['n2', 'n1', 'n3']) {
    await scenario.leave(name);
    members.splice(members.indexOf(name), 1);
    await scenario.waitUntilBalanced(...members);
    await scenario.checkAll(Math.min(3, members.length));
  }
  await scenario.checkReplicas();
});

test('after a restart, nodes resume with the topology that they adopted', async () => {
  const scenario = await new Scenario(3).begin();
  await scenario.fill();
  assert.ok(await scenario.world.settle(scenario.cluster.join('n4'), 60_000));
  await scenario.world.runUntil(() => scenario.node('n4').slotsRebuilding > 0, MOVED_MS);
  await scenario.world.runFor(100);
  assert.ok(scenario.cluster.topology.placement.moving !== undefined);
  for (const name of scenario.cluster.names) scenario.cluster.crash(name);
  for (const name of scenario.cluster.names)
    await scenario.world.settle(scenario.cluster.start(name));
  await scenario.waitUntilBalanced('n1', 'n2', 'n3', 'n4');
  await scenario.checkAll(3);
  await scenario.checkReplicas();
});

test("migration continues while a node is down, except for that node's slots", async () => {
  const scenario = await new Scenario(5).begin();
  await scenario.fill();
  assert.ok(await scenario.world.settle(scenario.cluster.join('n6'), 60_000));
  await scenario.waitUntilBalanced('n1', 'n2', 'n3', 'n4', 'n5', 'n6');
  scenario.cluster.crash('n6');
  assert.ok(await scenario.world.settle(scenario.cluster.join('n7'), 60_000));
  const newcomer = scenario.node('n7');
  const waiting = () => newcomer.members.report().moves?.slotsWaiting ?? 0;
  const left = () => newcomer.members.report().moves?.slotsLeft;
  for (let s = 0; waiting() === 0 || waiting() !== left(); s++) {
    assert.ok(s < MOVED_MS / 1_000, `${waiting()} of ${left()} slots wait`);
    await scenario.world.runFor(1_000);
  }
  assert.deepEqual(newcomer.members.report().moves?.waitsFor, ['n6']);
  assert.ok((newcomer.topology.slotCounts[6] as number) > 0);
  for (let i = 0; i < KEYS; i++) assert.equal(await scenario.put('n7', `k${i}`, `w${i}`), 'ok');
  for (let i = 0; i < KEYS; i++) assert.equal(await scenario.read('n1', `k${i}`), `w${i}`);
  for (let i = 0; i < KEYS; i++) assert.equal(await scenario.put('n2', `k${i}`, `v${i}`), 'ok');
  assert.ok(await scenario.world.settle(scenario.cluster.start('n6')));
  await scenario.waitUntilBalanced('n1', 'n2', 'n3', 'n4', 'n5', 'n6', 'n7');
  await scenario.checkAll(3);
  await scenario.checkReplicas();
});

test('a dead node can be declared lost as the first change, and is replaced', async () => {
  const scenario = await new Scenario(3).begin();
  await scenario.fill();
  scenario.cluster.crash('n3');
  await scenario.world.runFor(5_000);
  const lost = scenario.node('n1').members.leave('n3', { isLost: true, isConfirmed: true });
  assert.equal((await scenario.world.settle(lost, 60_000)).kind, 'decided');
  assert.ok(await scenario.world.settle(scenario.cluster.join('n4'), 60_000));
  await scenario.waitUntilBalanced('n1', 'n2', 'n4');
  await scenario.checkAll(3);
  const topologyLines = scenario.world.logLines().filter((line) => line.event === 'topology');
  const toFirst = topologyLines.filter(({ node }) => node === 'n1').map(({ fields }) => fields);
  const news = toFirst.flatMap((fields) => ('news' in fields ? [fields.news] : []));
  assert.deepEqual(news, ['n3 was declared lost', 'n4 takes part']);
  const warned = () =>
    scenario
      .node('n1')
      .conditions()
      .map(({ kind, name }) => `${kind} ${name}`);
  assert.deepEqual(warned(), []);
  scenario.cluster.start('n3');
  await scenario.world.runFor(60_000);
  assert.deepEqual(warned(), ['lost-node n3'], 'a supervisor restarted the lost node');
  scenario.cluster.crash('n3');
  await scenario.world.runFor(60_000);
  assert.deepEqual(warned(), []);
});

test('the first change lists all voters, even if some respond late', async () => {
  const scenario = await new Scenario(3).begin();
  const late = ['n2', 'n3'].map((name) => scenario.world.node(name));
  for (const machine of late) machine.pause();
  const asked = scenario.node('n1').members.setCapacity('n1', 2);
  await scenario.world.runFor(1_500);
  for (const machine of late) machine.resume();
  assert.equal((await scenario.world.settle(asked, 60_000)).kind, 'decided');
  assert.equal(scenario.node('n1').topology.voters.length, 3);
});

test('a voter that has lost its disk gets its vote back', async () => {
  const scenario = await new Scenario(3).begin();
  assert.ok(await scenario.world.settle(scenario.cluster.join('n4'), 60_000));
  await scenario.waitUntilBalanced('n1', 'n2', 'n3', 'n4');
  const { voters, members } = scenario.node('n1').topology;
  const [first, second] = voters.map(({ member }) => members[member]?.name as string);
  assert.ok(first !== undefined && second !== undefined);
  scenario.cluster.crash(first);
  scenario.world.node(first).directory.wipe();
  await scenario.world.settle(scenario.cluster.start(first));
  await scenario.world.runFor(20_000);
  // Without the first voter's vote, the third voter would have no majority.
  scenario.cluster.crash(second);
  await scenario.world.runFor(5_000);
  const lost = scenario.node(first).members.leave(second, { isLost: true, isConfirmed: true });
  assert.equal((await scenario.world.settle(lost, 60_000)).kind, 'decided');
});

test('a member can leave while another is down, and a disk may then be lost', async () => {
  const scenario = await new Scenario(4).begin();
  await scenario.fill();
  const voters = () => {
    const { members, voters: named } = (scenario.cluster.running()[0] as Node).topology;
    return named.map(({ member }) => members[member]?.name as string);
  };
  const [leaving, ...staying] = voters().reverse() as [string, string, string];
  const down = scenario.cluster.names.find((name) => !voters().includes(name)) as string;
  scenario.cluster.crash(down);
  await scenario.world.runFor(5_000);
  await scenario.leave(leaving);
  const lost = voters()[0] as string;
  scenario.cluster.crash(lost);
  scenario.world.node(lost).directory.wipe();
  for (const name of [lost, down]) await scenario.world.settle(scenario.cluster.start(name));
  await scenario.waitUntilBalanced(...staying, down);
  await scenario.checkAll(3);
});

test('a cluster that permanently lost its only voter works after a recovery', async () => {
  const scenario = await new Scenario(2).begin();
  await scenario.fill();
  assert.ok(await scenario.world.settle(scenario.cluster.join('n3'), 60_000));
  await scenario.waitUntilBalanced('n1', 'n2', 'n3');
  await assert.rejects(scenario.world.settle(scenario.node('n1').members.recover(['n2'])), /alive/);
  scenario.cluster.crash('n2');
  scenario.cluster.crash('n3');
  await scenario.world.runFor(5_000);
  await scenario.world.settle(
    scenario.node('n1').members.recover(['n2', 'n3'], { isConfirmed: true }),
    60_000,
  );
  assert.equal(scenario.node('n1').topology.epoch >= 1_000_000, true);
  assert.ok(await scenario.world.settle(scenario.cluster.join('n4'), 60_000));
  await scenario.waitUntilBalanced('n1', 'n4');
  await scenario.checkAll(2);
});

test('a recovery reinstates the voters after most of them lost their disks', async () => {
  const scenario = await new Scenario(3).begin();
  const { cluster, world } = scenario;
  const recover = () => world.settle(scenario.node('n3').members.recover([]), 60_000);
  await scenario.fill();
  await world.settle(cluster.change(withNextEpoch));
  await assert.rejects(recover(), /enough voters are responding/);
  for (const name of ['n1', 'n2']) cluster.crash(name);
  await world.runFor(10_000);
  await assert.rejects(recover(), /respond but have not been declared lost: n[12],n[12]/);
  for (const name of ['n1', 'n2']) await scenario.startEmpty(name);
  await world.runFor(10_000);
  assert.equal(await world.settle(cluster.join('n4'), 60_000), false);
  await recover();
  assert.ok(await world.settle(cluster.join('n4'), 60_000));
  await scenario.waitUntilBalanced('n1', 'n2', 'n3', 'n4');
  await scenario.checkAll(2);
});

test('a wiped node is found even if all its other listed members have left', async () => {
  const scenario = await new Scenario(3).begin();
  const { cluster, world } = scenario;
  await scenario.fill();
  for (const name of ['n4', 'n5']) assert.ok(await world.settle(cluster.join(name), 60_000));
  for (const name of ['n2', 'n3']) await scenario.leave(name);
  await scenario.waitUntilBalanced('n1', 'n4', 'n5');
  await world.runFor(5_000);
  for (const name of ['n1', 'n2', 'n3']) cluster.crash(name);
  await scenario.startEmpty('n1');
  const { epoch } = scenario.node('n4').topology;
  await world.runUntil(() => scenario.node('n1').topology.epoch >= epoch, 10_000);
  await world.runUntil(() => cluster.isRebuilt(), 60_000);
  await scenario.checkAll(3);
});

test('wiped founders rejoin the nodes that joined their cluster later', async () => {
  const scenario = await new Scenario(1).begin();
  const { cluster, world } = scenario;
  await scenario.fill();
  assert.ok(await world.settle(cluster.join('n2'), 60_000));
  await scenario.waitUntilBalanced('n1', 'n2');
  cluster.crash('n1');
  await scenario.startEmpty('n1');
  await world.runUntil(() => (cluster.node('n1')?.topology.epoch ?? 1) > 1, 10_000);
  await world.runUntil(() => cluster.isRebuilt(), 60_000);
  await scenario.checkAll(2);
});

test('a node that has left stays out after restarting at other addresses', async () => {
  const world = new SimWorld(1);
  const addresses: Record<string, Addresses> = {};
  const cluster = new SimCluster(world, 4, { addresses });
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  const membershipOfN4 = () =>
    cluster.topology.members.find(({ name }) => name === 'n4')?.membership;
  const left = (cluster.node('n1') as Node).members.leave('n4', { isLost: false });
  assert.equal((await world.settle(left, 60_000)).kind, 'decided');
  await world.runUntil(() => membershipOfN4() === 'gone', MOVED_MS);
  await world.runFor(2_000);
  cluster.crash('n4');
  const [clientAddress, httpAddress] = ['n4:7100', 'n4:8100'] as Address[] as [Address, Address];
  addresses.n4 = { clientAddress, httpAddress, peerAddress: 'n4:9000' as Address };
  assert.ok(await world.settle(cluster.start('n4')));
  await world.runFor(20_000);
  assert.equal(membershipOfN4(), 'gone');
});
