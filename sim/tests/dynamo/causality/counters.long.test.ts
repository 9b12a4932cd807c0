// Clients increment counters on all sides of a network partition while nodes crash. An acknowledged
// increment must count exactly once, a rejected increment never, and an increment with an unknown
// outcome at most once.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../../../src/base/ids.ts';
import type { Sibling } from '../../../../src/dynamo/causality/stored-object.ts';
import { DEFAULT_KEYSPACE } from '../../../../src/dynamo/protocol/keyspace.ts';
import type { Change, WriteOutcome } from '../../../../src/dynamo/protocol/request.ts';
import { isThorough, seedsFrom } from '../../../../test/support/inputs/test-repeats.ts';
import { SimCluster } from '../../../cluster/cluster.ts';
import { SimWorld } from '../../../world/sim-host.ts';

const EVENTUAL = { ...DEFAULT_KEYSPACE, r: 1, w: 1 };
const KEYS = ['a', 'b', 'c', 'd'].map((name) => Buffer.from(name));
/** A thorough run performs 10,000 increments in total. */
const CLIENTS = isThorough ? 400 : 20;
const ROUNDS = 25;
/**
 * Each phase lasts five rounds: no fault, two different partitions, a node crash, and a third
 * partition.
 */
const SPLITS: readonly (readonly [string[], string[]] | 'crash' | undefined)[] = [
  undefined,
  [['n1'], ['n2', 'n3']],
  [['n1', 'n3'], ['n2']],
  'crash',
  [['n1', 'n2'], ['n3']],
];

class Counts {
  readonly world: SimWorld;
  readonly cluster: SimCluster;
  readonly acknowledged = KEYS.map(() => 0);
  readonly unknown = KEYS.map(() => 0);

  constructor(seed: number) {
    this.world = new SimWorld(seed);
    this.cluster = new SimCluster(this.world, 3, { keyspaces: [EVENTUAL] });
  }

  async open(): Promise<void> {
    const { world, cluster } = this;
    await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
    await this.waitUntilConnected();
  }

  waitUntilConnected(): Promise<void> {
    const { world, cluster } = this;
    return world.runUntil(() => cluster.running().every((n) => n.membersAlive === 3));
  }

  write(name: string, key: Buffer, change: Change): Promise<WriteOutcome> {
    const keyspace = 0 as KeyspaceNumber;
    return (async () => this.cluster.node(name)!.write({ keyspace, key, change }))();
  }

  /** Each client sends one increment to the node that it is connected to. */
  async count(): Promise<void> {
    const { cluster, world } = this;
    const adding = Array.from({ length: CLIENTS }, async (_, client) => {
      const names = cluster.names.filter((name) => cluster.node(name) !== undefined);
      const keyIndex = client % KEYS.length;
      const words = [Buffer.from(String(client + 1))];
      const change = { kind: 'edit', name: 'add', words } as const;
      const outcome = await this.write(names[client % names.length]!, KEYS[keyIndex]!, change);
      if (outcome.kind === 'ok') this.acknowledged[keyIndex]! += client + 1;
      else if (outcome.kind === 'indeterminate') this.unknown[keyIndex]! += client + 1;
      else equal(outcome.kind, 'not-applied');
    });
    await world.settle(Promise.all(adding), 10_000);
  }

  /** Reads all counters through the node with R = 3, retrying until each read succeeds. */
  async valuesOn(name: string): Promise<number[]> {
    const values: number[] = [];
    for (const key of KEYS) {
      while (values.length < KEYS.length) {
        const read = { keyspace: 0 as KeyspaceNumber, key, r: 3 };
        const reading = (async () => this.cluster.node(name)!.get(read))();
        const outcome = await this.world.settle(reading, 5_000);
        if (outcome.kind === 'no-answer') continue;
        values.push(outcome.kind === 'found' ? Number(outcome.values[0]?.value) : 0);
        break;
      }
    }
    return values;
  }
}

for (const seed of seedsFrom(1, isThorough ? 3 : 1)) {
  test(`increments on both sides of a partition add up, seed ${seed}`, async (t) => {
    const counts = new Counts(seed);
    const { cluster, world } = counts;
    await counts.open();
    for (let round = 0; round < ROUNDS; round++) {
      const split = SPLITS[Math.floor(round / 5)];
      if (split === 'crash' && round % 5 === 0) cluster.crash('n2');
      else if (Array.isArray(split)) world.network.partition(split[0], split[1]);
      await counts.count();
      if (round % 5 < 4) continue;
      world.network.healAll();
      if (split === 'crash') await world.settle(cluster.start('n2'));
      await counts.waitUntilConnected();
    }
    const values = await counts.valuesOn('n1');
    for (const name of ['n2', 'n3']) deepEqual(await counts.valuesOn(name), values);
    for (const [keyIndex, value] of values.entries()) {
      const [least, more] = [counts.acknowledged[keyIndex]!, counts.unknown[keyIndex]!];
      ok(least <= value && value <= least + more, `${least} ≤ ${value} ≤ ${least + more}`);
    }
    t.diagnostic(`${values} of ${counts.acknowledged}, unknown ${counts.unknown}`);
  });
}

test('increments add up on a node that knows a member only through gossip', async () => {
  const counts = new Counts(1);
  const { cluster, world } = counts;
  await counts.open();
  cluster.crash('n1');
  world.network.partition(['n1'], ['n3']);
  await world.settle(cluster.start('n1'));
  await world.runUntil(() => cluster.wouldSendTo('n1', 'n3'));
  const keys = Array.from({ length: 20 }, (_, n) => Buffer.from(`key-${n}`));
  const change = { kind: 'edit', name: 'add', words: [Buffer.from('1')] } as const;
  const adding = Promise.all(keys.map((key) => counts.write('n1', key, change)));
  const outcomes = await world.settle(adding, 10_000);
  const counted = keys.filter((_, keyIndex) => outcomes[keyIndex]?.kind === 'ok');
  ok(counted.length > 0);
  world.network.healAll();
  await world.runFor(10_000);
  for (const key of counted) {
    const read = { keyspace: 0 as KeyspaceNumber, key, r: 3 };
    const outcome = await world.settle(cluster.node('n2')!.get(read));
    ok(outcome.kind === 'found');
    // The result must be a counter: a plain value has no contributions and would overwrite the
    // increments from the other side of the partition.
    const [{ counter }] = outcome.values as [Sibling];
    equal(counter?.contributions.length, 1, `${key}`);
  }
});
