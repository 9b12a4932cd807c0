// Redis databases that are not in the configuration are compared only by nodes that have keys in
// them. These tests check that a node with no such keys, because it was down or lost its disk,
// still receives them.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../../../../src/base/ids.ts';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { DEFAULT_KEYSPACE, type Keyspace } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { type ClusterOptions, KEYSPACES, SimCluster } from '../../../../cluster/cluster.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const PLAIN = { ...DEFAULT_KEYSPACE, number: 9 as KeyspaceNumber, name: '9' };
const KEYS = Array.from({ length: 20 }, (_, i) => Buffer.from(`key-${i}`));
/** Hint limits under which no hints are stored. */
const NO_HINTS = { bytesMax: 0, windowMs: 0 };

class Scenario {
  readonly world = new SimWorld(1);
  readonly cluster: SimCluster;

  constructor(options: ClusterOptions = { hintLimits: NO_HINTS }) {
    this.cluster = new SimCluster(this.world, 3, { keyspaces: [...KEYSPACES, PLAIN], ...options });
  }

  async start(...names: readonly string[]): Promise<void> {
    for (const name of names) await this.world.settle(this.cluster.start(name));
    await this.world.runFor(3_000);
  }

  async putAll(): Promise<void> {
    const node = this.cluster.node('n1') as Node;
    for (const key of KEYS) {
      const change = { kind: 'put', value: key, expiresAt: 0 } as const;
      const outcome = await this.world.settle(
        node.write({ keyspace: PLAIN.number, key, change }),
        5_000,
      );
      assert.equal(outcome.kind, 'ok');
    }
  }

  /** Number of keys of the database on the disk of n3. */
  countKeysOnN3(): number {
    const node = this.cluster.node('n3') as Node;
    let keys = 0;
    for (let slot = 0 as Slot; slot < SLOT_COUNT; slot++) {
      keys += node.countKeysInSlot(PLAIN.number, slot);
    }
    return keys;
  }
}

test('a node that was down during the first writes to a database receives them', async () => {
  const scenario = new Scenario();
  await scenario.start('n1', 'n2', 'n3');
  await scenario.world.settle(scenario.cluster.stop('n3'));
  await scenario.putAll();
  await scenario.start('n3');
  await scenario.world.runUntil(() => scenario.countKeysOnN3() === KEYS.length, 60_000);
  assert.equal(scenario.countKeysOnN3(), KEYS.length);
});

test('a wiped node counts for no read quorum until it has rebuilt the database', async () => {
  const scenario = new Scenario();
  const empty = scenario.world.node('n3').directory.backup();
  await scenario.start('n1', 'n2', 'n3');
  await scenario.putAll();
  await scenario.world.settle(scenario.cluster.stop('n3'));
  scenario.world.node('n3').directory.restore(empty);
  await scenario.world.settle(scenario.cluster.start('n3'));
  const node = scenario.cluster.node('n3') as Node;
  // The node has no data yet: besides the two default keyspaces, the database must be rebuilt too.
  assert.equal(node.metrics().slotsRebuilding, 3 * SLOT_COUNT);
  await scenario.world.runUntil(() => node.metrics().slotsRebuilding === 0, 60_000);
  assert.equal(scenario.countKeysOnN3(), KEYS.length);
});

test('a keyspace missing on one node is reported; the rest are still compared', async () => {
  const [first, siblings] = KEYSPACES as [Keyspace, Keyspace];
  const own = { ...siblings, number: 3 as KeyspaceNumber, name: 'own' };
  const scenario = new Scenario({
    hintLimits: NO_HINTS,
    strayKeyspaces: { n3: [first, own, PLAIN] },
  });
  await scenario.start('n1', 'n2', 'n3');
  await scenario.world.settle(scenario.cluster.stop('n3'));
  await scenario.putAll();
  await scenario.start('n3');
  await scenario.world.runUntil(() => scenario.countKeysOnN3() === KEYS.length, 60_000);
  const named = scenario.cluster.running().map((node) => {
    return node.conditions().flatMap(({ kind, name }) => (kind === 'keyspace' ? [name] : []));
  });
  assert.deepEqual(named, [
    ['siblings', '3'],
    ['siblings', '3'],
    ['1', 'own'],
  ]);
});

test('a write to a keyspace unknown to a node is rejected, but not its frame', async () => {
  const own = { ...DEFAULT_KEYSPACE, number: 20 as KeyspaceNumber, name: 'own' };
  const scenario = new Scenario({ strayKeyspaces: { n1: [...KEYSPACES, PLAIN, own] } });
  await scenario.start('n1', 'n2', 'n3');
  const node = scenario.cluster.node('n1') as Node;
  const change = { kind: 'put', value: Buffer.from('v'), expiresAt: 0 } as const;
  const writes = KEYS.map(async (key) => {
    return (await node.write({ keyspace: own.number, key, change })).kind;
  });
  const kinds = await scenario.world.settle(Promise.all(writes), 10_000);
  assert.deepEqual(new Set(kinds), new Set(['indeterminate']));
  // Rejecting the whole frame would also fail all other requests of the same event-loop tick.
  for (const each of scenario.cluster.running())
    assert.equal(each.metrics().peers.framesRefused, 0);
});

test('hints for a removed keyspace do not block the delivery of other hints', async () => {
  const own = { ...DEFAULT_KEYSPACE, number: 20 as KeyspaceNumber, name: 'own' };
  const strayKeyspaces: Record<string, readonly Keyspace[]> = {};
  const scenario = new Scenario({ keyspaces: [...KEYSPACES, own], strayKeyspaces });
  const { cluster, world } = scenario;
  await scenario.start('n1', 'n2', 'n3');
  await world.settle(cluster.stop('n3'));
  const node = cluster.node('n1') as Node;
  const change = { kind: 'put', value: Buffer.from('v'), expiresAt: 0 } as const;
  for (const keyspace of [own.number, DEFAULT_KEYSPACE.number]) {
    const writes = KEYS.map(async (key) => node.write({ keyspace, key, change }));
    await world.settle(Promise.all(writes), 5_000);
    await world.runFor(1_000);
  }
  const hintsOf = (name: string) => cluster.node(name)?.metrics().hintsPending.get('n3')?.count;
  assert.equal(hintsOf('n1'), 2 * KEYS.length);
  for (const name of ['n1', 'n2']) await world.settle(cluster.stop(name));
  for (const name of cluster.names) strayKeyspaces[name] = KEYSPACES;
  await scenario.start('n1', 'n2');
  assert.equal(hintsOf('n1'), KEYS.length);
  await scenario.start('n3');
  await world.runFor(5_000);
  assert.equal(hintsOf('n1'), undefined);
});
