// Tests members that join and leave while the cluster holds data.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Address } from '../../src/base/ids.ts';
import { MoveProgress } from '../../src/node/control/move-progress.ts';
import type { Node } from '../../src/node/node.ts';
import { slotOf } from '../../src/ring/slot.ts';
import { changed, renewed } from '../../src/topology/steps.ts';
import type { Addresses } from '../../src/topology/topology.ts';
import { LATEST, SimCluster } from '../cluster/cluster.ts';
import { SimWorld } from '../world/sim-host.ts';

const KEYS = 60;
const MOVED_MS = 120_000;

class Story {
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
  async checkHolders(): Promise<void> {
    await this.world.runFor(10_000);
    for (const name of this.cluster.names) {
      const node = this.cluster.node(name);
      if (node === undefined) continue;
      const { topology } = node;
      const self = topology.members.findIndex((member) => member.name === name);
      for (let i = 0; i < KEYS; i++) {
        const slot = slotOf(Buffer.from(`k${i}`));
        const holds = topology.holders(topology.keyspace(LATEST, slot), slot).includes(self);
        assert.equal(node.countKeysInSlot(LATEST, slot) > 0, holds, `${name} and slot ${slot}`);
      }
    }
  }

  async leave(name: string): Promise<void> {
    const change = { membership: 'leaving' } as const;
    const asked = this.cluster.running().at(-1) as Node;
    const id = this.cluster.idOf(name);
    const outcome = asked.changeTopology((topology) => changed(topology, id, change));
    assert.equal((await this.world.settle(outcome, 60_000)).kind, 'decided');
  }

  /** Waits until no slot is migrating and exactly the named nodes own slots. */
  async balanced(...names: string[]): Promise<void> {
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

test('with much data, a node gets slots in waves and serves the first wave early', async (t) => {
  // Report huge slots, so that a few keys trigger the behaviour for terabytes of data.
  t.mock.getter(MoveProgress.prototype, 'slotBytes', () => 1e9);
  const story = await new Story(3).begin();
  await story.fill();
  assert.ok(await story.world.settle(story.cluster.join('n4'), 60_000));
  const newcomer = story.node('n4');
  const slotsOf = () => newcomer.topology.slotCounts[3] as number;
  await story.world.runUntil(() => slotsOf() > 0, MOVED_MS);
  assert.ok(slotsOf() < 1_000, `${slotsOf()} slots at once`);
  await story.checkAll(3);
  await story.balanced('n1', 'n2', 'n3', 'n4');
  await story.checkAll(3);
  await story.checkHolders();
});

test('a cluster grows from one node to four, and shrinks to one', async () => {
  const story = await new Story(1).begin();
  await story.fill();
  const there = ['n1'];
  for (const name of ['n2', 'n3', 'n4']) {
    assert.ok(await story.world.settle(story.cluster.join(name), 60_000));
    there.push(name);
    await story.balanced(...there);
    await story.checkAll(Math.min(3, there.length));
  }
  for (const name of ['n2', 'n1', 'n3']) {
    await story.leave(name);
    there.splice(there.indexOf(name), 1);
    await story.balanced(...there);
    await story.checkAll(Math.min(3, there.length));
  }
  await story.checkHolders();
});

test('after a restart, nodes resume with the topology that they adopted', async () => {
  const story = await new Story(3).begin();
  await story.fill();
  assert.ok(await story.world.settle(story.cluster.join('n4'), 60_000));
  await story.world.runFor(1_500);
  for (const name of story.cluster.names) story.cluster.crash(name);
  for (const name of story.cluster.names) await story.world.settle(story.cluster.start(name));
  await story.balanced('n1', 'n2', 'n3', 'n4');
  await story.checkAll(3);
  await story.checkHolders();
});

test("migration continues while a node is down, except for that node's slots", async () => {
  const story = await new Story(5).begin();
  await story.fill();
  assert.ok(await story.world.settle(story.cluster.join('n6'), 60_000));
  await story.balanced('n1', 'n2', 'n3', 'n4', 'n5', 'n6');
  story.cluster.crash('n6');
  assert.ok(await story.world.settle(story.cluster.join('n7'), 60_000));
  const newcomer = story.node('n7');
  const waiting = () => newcomer.members.report().moves?.slotsWaiting ?? 0;
  const left = () => newcomer.members.report().moves?.slotsLeft;
  for (let s = 0; waiting() === 0 || waiting() !== left(); s++) {
    assert.ok(s < MOVED_MS / 1_000, `${waiting()} of ${left()} slots wait`);
    await story.world.runFor(1_000);
  }
  assert.deepEqual(newcomer.members.report().moves?.waitsFor, ['n6']);
  assert.ok((newcomer.topology.slotCounts[6] as number) > 0);
  for (let i = 0; i < KEYS; i++) assert.equal(await story.put('n7', `k${i}`, `w${i}`), 'ok');
  for (let i = 0; i < KEYS; i++) assert.equal(await story.read('n1', `k${i}`), `w${i}`);
  for (let i = 0; i < KEYS; i++) assert.equal(await story.put('n2', `k${i}`, `v${i}`), 'ok');
  assert.ok(await story.world.settle(story.cluster.start('n6')));
  await story.balanced('n1', 'n2', 'n3', 'n4', 'n5', 'n6', 'n7');
  await story.checkAll(3);
  await story.checkHolders();
});

test('a dead node can be declared lost as the first change, and is replaced', async () => {
  const story = await new Story(3).begin();
  await story.fill();
  story.cluster.crash('n3');
  await story.world.runFor(5_000);
  const lost = story.node('n1').members.leave('n3', { isLost: true, isConfirmed: true });
  assert.equal((await story.world.settle(lost, 60_000)).kind, 'decided');
  assert.ok(await story.world.settle(story.cluster.join('n4'), 60_000));
  await story.balanced('n1', 'n2', 'n4');
  await story.checkAll(3);
  const told = story.world.logLines().filter((line) => line.event === 'topology');
  const toFirst = told.filter(({ node }) => node === 'n1').map(({ fields }) => fields);
  const news = toFirst.flatMap((fields) => ('news' in fields ? [fields.news] : []));
  assert.deepEqual(news, ['n3 was declared lost', 'n4 takes part']);
  const warned = () =>
    story
      .node('n1')
      .warnings()
      .map(({ kind, name }) => `${kind} ${name}`);
  assert.deepEqual(warned(), []);
  story.cluster.start('n3');
  await story.world.runFor(60_000);
  assert.deepEqual(warned(), ['lost-node n3'], 'a supervisor has started it again');
  story.cluster.crash('n3');
  await story.world.runFor(60_000);
  assert.deepEqual(warned(), []);
});

test('the first change lists all voters, even if some respond late', async () => {
  const story = await new Story(3).begin();
  const late = ['n2', 'n3'].map((name) => story.world.node(name));
  for (const machine of late) machine.pause();
  const asked = story.node('n1').members.setCapacity('n1', 2);
  await story.world.runFor(1_500);
  for (const machine of late) machine.resume();
  assert.equal((await story.world.settle(asked, 60_000)).kind, 'decided');
  assert.equal(story.node('n1').topology.voters.length, 3);
});

test('a voter that has lost its disk gets its vote back', async () => {
  const story = await new Story(3).begin();
  assert.ok(await story.world.settle(story.cluster.join('n4'), 60_000));
  await story.balanced('n1', 'n2', 'n3', 'n4');
  const { voters, members } = story.node('n1').topology;
  const [first, second] = voters.map(({ member }) => members[member]?.name as string);
  assert.ok(first !== undefined && second !== undefined);
  story.cluster.crash(first);
  story.world.node(first).directory.wipe();
  await story.world.settle(story.cluster.start(first));
  await story.world.runFor(20_000);
  // Without the first voter's vote, the third voter would have no majority.
  story.cluster.crash(second);
  await story.world.runFor(5_000);
  const lost = story.node(first).members.leave(second, { isLost: true, isConfirmed: true });
  assert.equal((await story.world.settle(lost, 60_000)).kind, 'decided');
});

test('a member can leave while another is down, and a disk may then be lost', async () => {
  const story = await new Story(4).begin();
  await story.fill();
  const voters = () => {
    const { members, voters: named } = (story.cluster.running()[0] as Node).topology;
    return named.map(({ member }) => members[member]?.name as string);
  };
  const [leaving, ...staying] = voters().reverse() as [string, string, string];
  const down = story.cluster.names.find((name) => !voters().includes(name)) as string;
  story.cluster.crash(down);
  await story.world.runFor(5_000);
  await story.leave(leaving);
  const lost = voters()[0] as string;
  story.cluster.crash(lost);
  story.world.node(lost).directory.wipe();
  for (const name of [lost, down]) await story.world.settle(story.cluster.start(name));
  await story.balanced(...staying, down);
  await story.checkAll(3);
});

test('a cluster that permanently lost its only voter works after a recovery', async () => {
  const story = await new Story(2).begin();
  await story.fill();
  assert.ok(await story.world.settle(story.cluster.join('n3'), 60_000));
  await story.balanced('n1', 'n2', 'n3');
  await assert.rejects(story.world.settle(story.node('n1').members.recover(['n2'])), /alive/);
  story.cluster.crash('n2');
  story.cluster.crash('n3');
  await story.world.runFor(5_000);
  await story.world.settle(
    story.node('n1').members.recover(['n2', 'n3'], { isConfirmed: true }),
    60_000,
  );
  assert.equal(story.node('n1').topology.epoch >= 1_000_000, true);
  assert.ok(await story.world.settle(story.cluster.join('n4'), 60_000));
  await story.balanced('n1', 'n4');
  await story.checkAll(2);
});

test('a recovery reinstates the voters after most of them lost their disks', async () => {
  const story = await new Story(3).begin();
  const { cluster, world } = story;
  const recover = () => world.settle(story.node('n3').members.recover([]), 60_000);
  await story.fill();
  await world.settle(cluster.change(renewed));
  await assert.rejects(recover(), /enough voters answer/);
  for (const name of ['n1', 'n2']) cluster.crash(name);
  await world.runFor(10_000);
  await assert.rejects(recover(), /voters are down that may still decide: n[12],n[12]/);
  for (const name of ['n1', 'n2']) await story.startEmpty(name);
  await world.runFor(10_000);
  assert.equal(await world.settle(cluster.join('n4'), 60_000), false);
  await recover();
  assert.ok(await world.settle(cluster.join('n4'), 60_000));
  await story.balanced('n1', 'n2', 'n3', 'n4');
  await story.checkAll(2);
});

test('a wiped node is found even if all its other listed members have left', async () => {
  const story = await new Story(3).begin();
  const { cluster, world } = story;
  await story.fill();
  for (const name of ['n4', 'n5']) assert.ok(await world.settle(cluster.join(name), 60_000));
  for (const name of ['n2', 'n3']) await story.leave(name);
  await story.balanced('n1', 'n4', 'n5');
  await world.runFor(5_000);
  for (const name of ['n1', 'n2', 'n3']) cluster.crash(name);
  await story.startEmpty('n1');
  const { epoch } = story.node('n4').topology;
  await world.runUntil(() => story.node('n1').topology.epoch >= epoch, 10_000);
  await world.runUntil(() => cluster.isRebuilt(), 60_000);
  await story.checkAll(3);
});

test('wiped founders rejoin the nodes that joined their cluster later', async () => {
  const story = await new Story(1).begin();
  const { cluster, world } = story;
  await story.fill();
  assert.ok(await world.settle(cluster.join('n2'), 60_000));
  await story.balanced('n1', 'n2');
  cluster.crash('n1');
  await story.startEmpty('n1');
  await world.runUntil(() => (cluster.node('n1')?.topology.epoch ?? 1) > 1, 10_000);
  await world.runUntil(() => cluster.isRebuilt(), 60_000);
  await story.checkAll(2);
});

test('a node that has left stays out after restarting at other addresses', async () => {
  const world = new SimWorld(1);
  const addresses: Record<string, Addresses> = {};
  const cluster = new SimCluster(world, 4, { addresses });
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  const standing = () => cluster.topology.members.find(({ name }) => name === 'n4')?.membership;
  const left = (cluster.node('n1') as Node).members.leave('n4', { isLost: false });
  assert.equal((await world.settle(left, 60_000)).kind, 'decided');
  await world.runUntil(() => standing() === 'gone', MOVED_MS);
  await world.runFor(2_000);
  cluster.crash('n4');
  const [clientAddress, httpAddress] = ['n4:7100', 'n4:8100'] as Address[] as [Address, Address];
  addresses.n4 = { clientAddress, httpAddress, peerAddress: 'n4:9000' as Address };
  assert.ok(await world.settle(cluster.start('n4')));
  await world.runFor(20_000);
  assert.equal(standing(), 'gone');
});
