// Tests hybrid time across restarts. A write that starts after another write was acknowledged must
// win, even if the first coordinator's clock was ahead and all nodes that knew its time have
// restarted. If the wall clocks are correct, hybrid time must be correct too.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { millisOf } from '../../../../src/dynamo/causality/hybrid-clock.ts';
import { LATEST, SimCluster } from '../../../cluster/cluster.ts';
import { findRoles, started } from '../../../cluster/led-slot.ts';
import { WALL_MS_AT_START } from '../../../world/sim-clock.ts';
import { SimWorld } from '../../../world/sim-host.ts';

const KEY = Buffer.from('k');
const AHEAD_MS = 20_000;
/**
 * A backward clock step that exceeds the maximum by which a node accepts timestamps ahead of its
 * own clock.
 */
const BACK_MS = 100_000;

class Cluster {
  readonly world = new SimWorld(1);
  readonly #cluster = new SimCluster(this.world, 3);

  async start(): Promise<void> {
    const { names } = this.#cluster;
    await this.world.settle(Promise.all(names.map((name) => this.#cluster.start(name))));
    await this.untilAlive(names.length);
  }

  /** Waits until each node in `among` sees `count` members alive. */
  untilAlive(count: number, among: readonly string[] = this.#cluster.names): Promise<void> {
    const isSeen = (name: string) => this.#cluster.node(name)?.membersAlive === count;
    return this.world.runUntil(() => among.every(isSeen));
  }

  cutPower(): void {
    for (const name of this.#cluster.names) this.#cluster.crash(name);
  }

  async restart(name: string): Promise<void> {
    this.#cluster.crash(name);
    await this.world.settle(this.#cluster.start(name));
    await this.untilAlive(this.#cluster.names.length);
  }

  /**
   * Writes the value and waits until it is durable on all live replicas, because W replicas are not
   * enough for these tests.
   */
  async put(name: string, value: string): Promise<void> {
    const change = { kind: 'put', value: Buffer.from(value), expiresAt: 0 } as const;
    const request = { keyspace: LATEST, key: KEY, change };
    const outcome = await this.world.settle(this.#nodeOf(name).write(request));
    assert.ok(outcome.kind === 'ok', outcome.kind);
    await this.world.settle(outcome.receipt.settled);
  }

  /** Reads the key from all replicas through each node and returns the results. */
  async values(): Promise<string[]> {
    const { names } = this.#cluster;
    const reads = names.map((name) =>
      this.#nodeOf(name).get({ keyspace: LATEST, key: KEY, r: names.length }),
    );
    const outcomes = await this.world.settle(Promise.all(reads));
    return outcomes.map((got) => (got.kind === 'found' ? String(got.values[0]?.value) : got.kind));
  }

  #nodeOf(name: string) {
    const node = this.#cluster.node(name);
    assert.ok(node !== undefined, `${name} is running`);
    return node;
  }
}

test('a node that restarts with its clock set back can overwrite its own write', async () => {
  const cluster = new Cluster();
  const { quartz } = cluster.world.node('n1');
  quartz.setSkew(AHEAD_MS);
  await cluster.start();
  await cluster.put('n1', 'first');
  quartz.setSkew(AHEAD_MS - BACK_MS);
  await cluster.restart('n1');
  await cluster.put('n1', 'second');
  assert.deepEqual(await cluster.values(), ['second', 'second', 'second']);
});

test('after a full restart, a node can overwrite a missed write from a fast clock', async () => {
  const cluster = new Cluster();
  const { network } = cluster.world;
  cluster.world.node('n2').quartz.setSkew(AHEAD_MS);
  await cluster.start();
  network.isolate('n1');
  await cluster.untilAlive(2, ['n2', 'n3']);
  await cluster.put('n2', 'first');
  cluster.cutPower();
  cluster.world.node('n2').quartz.setSkew(0);
  network.healAll();
  await cluster.start();
  await cluster.put('n1', 'second');
  assert.deepEqual(await cluster.values(), ['second', 'second', 'second']);
});

test('linearizable terms do not advance the timestamps of other writes', async () => {
  const setting = await started();
  const { cluster, node, world } = setting;
  // Each new leader term is 16 seconds later than the previous term.
  for (let term = 0; term < 3; term++) {
    const { leader } = await findRoles(setting);
    cluster.crash(leader);
    await world.settle(cluster.start(leader));
    await world.runFor(2_000);
  }
  const change = { kind: 'put', value: Buffer.from('now'), expiresAt: 0 } as const;
  for (const name of cluster.names) {
    const at = { keyspace: LATEST, key: Buffer.from(name) };
    await world.settle(node(name).write({ ...at, change }));
    const read = await world.settle(node(name).get(at));
    assert.ok(read.kind === 'found' && read.values[0] !== undefined);
    const aheadMs = millisOf(read.values[0].time) - WALL_MS_AT_START - world.nowMs;
    assert.ok(aheadMs < 10, `${name} is ${aheadMs} ms ahead`);
  }
});
