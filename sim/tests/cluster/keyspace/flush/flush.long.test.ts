// Tests that a flush empties a keyspace through purge watermarks immediately, completely and
// permanently, despite concurrent writes.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../../../../src/base/ids.ts';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { seedsFrom } from '../../../../../test/support/inputs/test-repeats.ts';
import { LATEST, SIBLINGS, SimCluster } from '../../../../cluster/cluster.ts';
import { PageScenario } from '../../../../scenarios/test-page-scenario.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const KEYS = Array.from({ length: 40 }, (_, i) => `key-${i}`);

class Scenario {
  readonly world: SimWorld;
  readonly cluster: SimCluster;

  constructor(nodes = 3, seed = 1) {
    this.world = new SimWorld(seed);
    this.cluster = new SimCluster(this.world, nodes);
  }

  async begin(): Promise<this> {
    for (const name of this.cluster.names) await this.start(name);
    for (const key of KEYS) assert.equal(await this.put(key, 'old'), 'ok');
    return this;
  }

  node(name: string): Node {
    return this.cluster.node(name) as Node;
  }

  async start(name: string): Promise<void> {
    await this.world.settle(this.cluster.start(name));
    await this.waitForMembership();
  }

  async waitForMembership(): Promise<void> {
    const { length } = this.cluster.running();
    await this.world.runUntil(() =>
      this.cluster.running().every((node) => node.membersAlive === length),
    );
  }

  async put(key: string, value: string, keyspace = LATEST): Promise<string> {
    const change = { kind: 'put', value: Buffer.from(value), expiresAt: 0 } as const;
    const request = { keyspace, key: Buffer.from(key), change };
    return (await this.world.settle(this.node('n1').write(request), 5_000)).kind;
  }

  flush(keyspace: KeyspaceNumber = LATEST): Promise<boolean> {
    return this.world.settle((this.cluster.running().at(-1) as Node).flush(keyspace), 20_000);
  }

  async found(keyspace = LATEST): Promise<string[]> {
    const found: string[] = [];
    for (const key of KEYS) {
      for (const node of this.cluster.running()) {
        const request = { keyspace, key: Buffer.from(key) };
        const read = await this.world.settle(node.get(request), 5_000);
        assert.notEqual(read.kind, 'no-answer');
        if (read.kind === 'found') found.push(`${key} = ${read.values[0]?.value}`);
      }
    }
    return found;
  }

  /**
   * Stops all nodes and returns, for each node, its name, the keys on its disk and its engine's key
   * count.
   */
  async disks(): Promise<[string, string[], number][]> {
    await this.world.settle(this.cluster.closeAll());
    const found: [string, string[], number][] = [];
    for (const name of this.cluster.names) {
      const { objects, counts } = await this.world.settle(this.cluster.contents(name));
      const sum = [...counts.values()].reduce((total, count) => total + count, 0);
      found.push([name, [...objects.keys()], sum]);
    }
    return found;
  }
}

for (const nodes of [1, 3, 5]) {
  test(`a flush on ${nodes} nodes removes all keys of only that keyspace`, async () => {
    const scenario = await new Scenario(nodes).begin();
    await scenario.put('key-0', 'other', SIBLINGS);
    assert.ok(await scenario.flush());
    assert.equal(await scenario.world.settle(scenario.node('n1').countKeys(LATEST)), 0);
    assert.deepEqual(await scenario.found(), []);
    assert.equal((await scenario.found(SIBLINGS)).length, nodes);
    for (const [name, keys, count] of await scenario.disks()) {
      const isHolder = scenario.cluster.holders(`${SIBLINGS}/key-0`).includes(name);
      assert.deepEqual([keys, count], isHolder ? [[`${SIBLINGS}/key-0`], 1] : [[], 0]);
    }
  });
}

test('an immediate flush is rejected while a node is down', async () => {
  const scenario = await new Scenario().begin();
  scenario.cluster.crash('n3');
  await scenario.waitForMembership();
  assert.equal(await scenario.flush(), false);
  assert.equal((await scenario.found()).length, 2 * KEYS.length);
});

test('restoring a disk from before a flush resurrects no keys', async () => {
  const scenario = await new Scenario().begin();
  await scenario.world.runFor(1_000);
  await scenario.world.settle(scenario.cluster.stop('n3'));
  const backup = scenario.world.node('n3').directory.backup();
  await scenario.start('n3');
  assert.ok(await scenario.flush());
  await scenario.world.settle(scenario.cluster.stop('n3'));
  scenario.world.node('n3').directory.restore(backup);
  await scenario.start('n3');
  assert.deepEqual(await scenario.found(), []);
  await scenario.world.runFor(10_000);
  for (const [, keys] of await scenario.disks()) assert.deepEqual(keys, []);
});

test('a disk from before a flush resurrects no keys after slots have moved', async () => {
  const scenario = await new Scenario(5).begin();
  const { cluster, world } = scenario;
  await world.settle(cluster.stop('n1'));
  const backup = world.node('n1').directory.backup();
  await scenario.start('n1');
  assert.ok(await scenario.flush());
  for (const name of ['n2', 'n3']) {
    const left = world.settle(scenario.node('n5').members.leave(name, { isLost: false }), 20_000);
    assert.equal((await left).kind, 'decided');
    const hasLeft = ({ topology }: Node) => {
      return topology.members.some((each) => each.name === name && each.membership === 'gone');
    };
    await world.runUntil(() => cluster.running().every(hasLeft), 120_000);
  }
  for (const name of ['n2', 'n3']) cluster.dismiss(name);
  await world.settle(cluster.stop('n1'));
  world.node('n1').directory.restore(backup);
  await world.settle(cluster.start('n1'));
  await world.runFor(20_000);
  assert.deepEqual(await scenario.found(), []);
});

test('a flush survives a power cut as soon as it is confirmed', async () => {
  const scenario = await new Scenario().begin();
  assert.ok(await scenario.flush());
  for (const name of scenario.cluster.names) scenario.cluster.crash(name);
  for (const name of scenario.cluster.names) await scenario.start(name);
  assert.deepEqual(await scenario.found(), []);
});

test('a write concurrent with a flush is ordered entirely before or after it', async () => {
  for (const seed of seedsFrom(1, 3)) {
    const scenario = await new Scenario(3, seed).begin();
    const { world } = scenario;
    let endMs = Number.POSITIVE_INFINITY;
    const flushed = scenario
      .node('n2')
      .flush(LATEST)
      .then((isDone) => {
        endMs = world.nowMs;
        return isDone;
      });
    const later: string[] = [];
    const write = async (key: string, i: number) => {
      // Most of these writes begin during the two milliseconds of the flush.
      await world.sleep(i < 30 ? i / 12 : i);
      const startMs = world.nowMs;
      const change = { kind: 'put', value: Buffer.from('new'), expiresAt: 0 } as const;
      const node = scenario.node(`n${1 + (i % 3)}`);
      const outcome = await node.write({ keyspace: LATEST, key: Buffer.from(key), change });
      if (outcome.kind === 'ok' && startMs > endMs) later.push(key);
    };
    await world.settle(Promise.all(KEYS.map(write)));
    assert.ok(await world.settle(flushed));
    await world.runFor(2_000);
    const found = await scenario.found();
    assert.ok(later.length > 0, 'some writes started after the flush');
    for (const key of later) {
      assert.equal(found.filter((text) => text === `${key} = new`).length, 3, key);
    }
    assert.deepEqual(
      found.filter((text) => text.endsWith('old')),
      [],
    );
    const counts = KEYS.filter((key) => found.includes(`${key} = new`)).length;
    assert.equal(await world.settle(scenario.node('n1').countKeys(LATEST)), counts);
  }
});

test('a flush that starts while another waits for the disk drops no later write', async () => {
  // Use a single node, so that no other replica can restore the write.
  const scenario = await new Scenario(1).begin();
  const { world } = scenario;
  world.node('n1').directory.setPace({ syncMs: 20 });
  const flushes: Promise<boolean>[] = [];
  for (let flush = 0; flush < 2; flush++) {
    flushes.push(scenario.node('n1').flush(LATEST));
    await world.runFor(2);
  }
  // At this point both flushes have chosen their last dot, and neither has dropped anything.
  assert.equal(await scenario.put('key-0', 'new'), 'ok');
  assert.deepEqual(await world.settle(Promise.all(flushes), 5_000), [true, true]);
  assert.deepEqual(await scenario.found(), ['key-0 = new']);
});

test('after a flush beside writers of large sets, only existing keys are listed', async () => {
  const s = await PageScenario.begin(3);
  const keys = Array.from({ length: 30 }, (_, index) => `set:${index}`);
  const members = Array.from({ length: 40 }, (_, index) => String(index).padEnd(70, '.'));
  for (const gapMs of [0.3, 1, 3]) {
    await s.sendAll(
      'n1',
      keys.map((key) => ['SADD', key, ...members]),
    );
    const replies = [];
    for (const [index, key] of keys.entries()) {
      if (index === 5) replies.push(s.cluster.connect('n2').send('FLUSHDB'));
      replies.push(s.cluster.connect(`n${1 + (index % 3)}`).send('SADD', key, 'late'));
      await s.world.runFor(gapMs);
    }
    await s.world.settle(Promise.all(replies));
    const listed = (await s.send('n3', 'KEYS', '*')) as string[];
    assert.ok(listed.length > 0 && listed.length < keys.length, 'the writes surround the flush');
    for (const key of keys)
      assert.equal(await s.send('n1', 'SCARD', key), Number(listed.includes(key)), key);
  }
});
