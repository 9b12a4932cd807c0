// Tests an outage of all primaries of a key. Fallback coordinators accept plain puts, serve reads
// of them, and deliver the writes when the primaries return.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import {
  DEFAULT_KEYSPACE,
  SIBLINGS_KEYSPACE,
} from '../../../../../src/dynamo/protocol/keyspace.ts';
import type { Change, WriteRequest } from '../../../../../src/dynamo/protocol/request.ts';
import { SIBLINGS, SimCluster } from '../../../../cluster/cluster.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const KEY = Buffer.from('k');

class Outage {
  readonly world = new SimWorld(7);
  readonly cluster: SimCluster;
  readonly primaries: readonly string[];
  readonly others: readonly string[];

  constructor(isSloppy = true) {
    const keyspaces = [DEFAULT_KEYSPACE, { ...SIBLINGS_KEYSPACE, isSloppy }];
    this.cluster = new SimCluster(this.world, 5, { keyspaces, storage: {} });
    this.primaries = this.cluster.holders(`${SIBLINGS}/${KEY}`);
    this.others = this.cluster.names.filter((name) => !this.primaries.includes(name));
  }

  async start(names: readonly string[]): Promise<void> {
    await this.world.settle(Promise.all(names.map((name) => this.cluster.start(name))));
    await this.#waitForMembership();
  }

  async crashPrimaries(): Promise<void> {
    for (const name of this.primaries) this.cluster.crash(name);
    await this.#waitForMembership();
  }

  async #waitForMembership(): Promise<void> {
    const running = this.cluster.running();
    await this.world.runUntil(() => running.every((node) => node.membersAlive === running.length));
  }

  node(name: string | undefined): Node {
    return this.cluster.node(name as string) as Node;
  }

  change(name: string | undefined, change: Change, options: Partial<WriteRequest> = {}) {
    const request = { keyspace: SIBLINGS, key: KEY, change, ...options };
    return this.world.settle(this.node(name).write(request), 5_000);
  }

  async put(
    name: string | undefined,
    value: string,
    options?: Partial<WriteRequest>,
  ): Promise<readonly string[]> {
    const change = { kind: 'put', value: Buffer.from(value), expiresAt: 0 } as const;
    const outcome = await this.change(name, change, options);
    assert.ok(outcome.kind === 'ok', outcome.kind);
    const names = new Map(
      this.node(name)
        .cluster.status()
        .members.map((each) => [each.id, each.name]),
    );
    return outcome.receipt.fallbacks.map((id) => names.get(id) as string).toSorted();
  }

  async values(name: string | undefined, r = 2): Promise<string[]> {
    const read = await this.world.settle(this.node(name).get({ keyspace: SIBLINGS, key: KEY, r }));
    assert.notEqual(read.kind, 'no-answer');
    return read.kind === 'found' ? read.values.map(({ value }) => `${value}`).toSorted() : [];
  }

  async waitForHintDelivery(): Promise<void> {
    await this.world.runUntil(
      () => this.cluster.running().every((node) => node.metrics().hintsPending.size === 0),
      60_000,
    );
  }

  /** Number of objects on the disk of each node. */
  async objects(): Promise<number[]> {
    await this.world.settle(this.cluster.closeAll());
    const counts: number[] = [];
    for (const name of this.cluster.names) {
      counts.push((await this.world.settle(this.cluster.contents(name))).objects.size);
    }
    return counts;
  }
}

test('puts and reads continue without primaries, which catch up on return', async () => {
  const outage = new Outage();
  await outage.start(outage.cluster.names);
  assert.deepEqual(await outage.put(outage.primaries[0], 'before'), []);
  await outage.crashPrimaries();
  const [one, other] = outage.others;
  assert.deepEqual(await outage.put(one, 'during'), outage.others);
  assert.deepEqual(await outage.values(other), ['during']);
  await outage.start(outage.primaries);
  await outage.waitForHintDelivery();
  for (const name of outage.cluster.names) {
    assert.deepEqual(await outage.values(name, 3), ['before', 'during'], name);
  }
  const holding = outage.cluster.names.map((name) => (outage.primaries.includes(name) ? 1 : 0));
  assert.deepEqual(await outage.objects(), holding);
});

test('writes that depend on the old value are rejected without any effect', async () => {
  const outage = new Outage();
  await outage.start(outage.cluster.names);
  await outage.put(outage.primaries[0], 'v');
  await outage.crashPrimaries();
  const refused = await outage.change(outage.others[0], { kind: 'delete' });
  assert.equal(refused.kind, 'not-applied');
  await outage.start(outage.primaries);
  assert.deepEqual(await outage.values(outage.others[0], 3), ['v']);
});

test('a strict keyspace rejects writes while all primaries are down', async () => {
  const outage = new Outage(false);
  await outage.start(outage.cluster.names);
  await outage.crashPrimaries();
  const change = { kind: 'put', value: KEY, expiresAt: 0 } as const;
  assert.equal((await outage.change(outage.others[0], change)).kind, 'not-applied');
});

test("a fallback coordinator's new write does not supersede a delivered write", async () => {
  const outage = new Outage();
  await outage.start(outage.cluster.names);
  for (const value of ['first', 'second']) {
    await outage.crashPrimaries();
    await outage.put(outage.others[0], value);
    await outage.start(outage.primaries);
    await outage.waitForHintDelivery();
  }
  assert.deepEqual(await outage.values(outage.primaries[1], 3), ['first', 'second']);
});

test('a put with a context becomes a sibling of a write its coordinator missed', async () => {
  const outage = new Outage();
  await outage.start(outage.cluster.names);
  await outage.crashPrimaries();
  const [one, other] = outage.others as [string, string];
  outage.cluster.crash(one);
  await outage.put(other, 'first', { w: 1 });
  await outage.start([one]);
  await outage.put(one, 'second', { context: [] });
  // A node coordinates for others only when it has learned that the primaries are down.
  await outage.world.runFor(500);
  assert.deepEqual(await outage.values(other), ['first', 'second']);
});

test('a key that only fallback coordinators wrote is purged like any other', async () => {
  const outage = new Outage();
  await outage.start(outage.cluster.names);
  await outage.crashPrimaries();
  await outage.put(outage.others[1], 'v');
  await outage.start(outage.primaries);
  await outage.waitForHintDelivery();
  assert.equal((await outage.change(outage.primaries[0], { kind: 'delete' })).kind, 'ok');
  await outage.world.runUntil(
    () => outage.cluster.running().every((node) => node.metrics().purging.slots === 0),
    60_000,
  );
  assert.deepEqual(await outage.objects(), [0, 0, 0, 0, 0]);
});
