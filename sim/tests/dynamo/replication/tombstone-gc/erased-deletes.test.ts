// A purge erases the evidence of a delete. Clients must get the same results as without the purge.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { loseRequests } from '../../../../cluster/led-group.ts';
import type { Value } from '../../../../cluster/redis-client.ts';
import { RedisCluster } from '../../../../cluster/redis-cluster.ts';
import { RedisScenario } from '../../../../scenarios/test-scenario.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const KEY = 'k';
/** Longer than the detection of a failure, and than many purge intervals. */
const SETTLE_MS = 5_000;

class Scenario extends RedisScenario {
  readonly primaries = this.cluster.holders(`0/${KEY}`);
  readonly primary = this.primaries[0] as string;
  readonly fallbacks = this.cluster.names.filter((name) => !this.primaries.includes(name));

  static async start(size: number): Promise<Scenario> {
    const options = { storage: {}, gatherBytesMax: 0 };
    return new Scenario(await RedisCluster.started(new SimWorld(1), size, options));
  }

  /** Splits the fallbacks from the primaries, and lets them acknowledge a write of the key. */
  async writeOnFallbacks(): Promise<void> {
    equal(await this.send(this.primary, 'SET', KEY, 'first'), 'OK');
    this.world.network.partition(this.primaries, this.fallbacks);
    await this.world.runFor(SETTLE_MS);
    equal(await this.send(this.fallbacks[0] as string, 'SET', KEY, 'second'), 'OK');
    await this.world.runFor(1_000);
  }

  metricsOf(name: string) {
    const node = this.cluster.node(name);
    ok(node !== undefined);
    return node.metrics();
  }

  untilErased(): Promise<unknown> {
    const hasErased = (name: string) => this.metricsOf(name).purging.erased > 0;
    return this.world.pollUntil(() => this.primaries.every(hasErased), 60_000);
  }

  async expectAbsence(): Promise<void> {
    await this.world.runFor(SETTLE_MS);
    for (const name of this.cluster.names) equal(await this.send(name, 'GET', KEY), null);
    await this.untilErased();
  }

  async readContext(): Promise<string> {
    const reply = (await this.send(this.primary, 'KV.GET', KEY)) as Value[];
    return reply[reply.indexOf('context') + 1] as string;
  }

  async putIfUnchanged(context: string): Promise<boolean> {
    const words = ['KV.PUT', KEY, 'new', 'CONTEXT', context, 'IF', 'unchanged'];
    const [, applied] = (await this.send(this.primary, ...words)) as Value[];
    return applied === 1;
  }
}

const REMOVALS = { delete: ['DEL', KEY], expiry: ['SET', KEY, 'third', 'PX', '100'] };

for (const [name, words] of Object.entries(REMOVALS)) {
  test(`an earlier write on the other side of a split does not undo a later ${name}`, async () => {
    const s = await Scenario.start(5);
    await s.writeOnFallbacks();
    await s.send(s.primary, ...words);
    await s.world.runFor(SETTLE_MS);
    const waits = new Set(s.metricsOf(s.primary).purgeWaits.keys());
    s.world.network.healAll();
    await s.expectAbsence();
    deepEqual(waits, new Set(s.fallbacks));
  });
}

test('a purge waits for the hints of fallbacks that are up', async () => {
  const s = await Scenario.start(5);
  await s.writeOnFallbacks();
  const deliver = loseRequests(s.world, ({ kind }, from) => {
    return kind.startsWith('store-') && s.fallbacks.includes(from);
  });
  s.world.network.healAll();
  await s.world.runFor(SETTLE_MS);
  equal(await s.send(s.primary, 'DEL', KEY), 1);
  await s.world.runFor(SETTLE_MS);
  deliver();
  await s.expectAbsence();
});

test('a purge does not wait for fewer than W fallbacks', async () => {
  const s = await Scenario.start(7);
  for (const down of s.fallbacks) {
    const { erased } = s.metricsOf(s.primary).purging;
    s.cluster.crash(down);
    await s.send(s.primary, 'SET', KEY, 'value');
    await s.send(s.primary, 'DEL', KEY);
    await s.world.pollUntil(() => s.metricsOf(s.primary).purging.erased > erased, 60_000);
    equal(s.metricsOf(s.primary).purgeWaits.size, 0);
    await s.world.settle(s.cluster.start(down));
  }
});

test('WATCH and IF unchanged notice a key that was created, deleted and purged', async () => {
  const s = await Scenario.start(3);
  const context = await s.readContext();
  const watcher = await s.connect(s.primary, `WATCH ${KEY}`, 'MULTI', `SET ${KEY} watched`);
  await s.send(s.primary, 'SET', KEY, 'value');
  await s.send(s.primary, 'DEL', KEY);
  await s.untilErased();
  equal(await s.send(watcher, 'EXEC'), null);
  equal(await s.putIfUnchanged(context), false);
  equal(await s.putIfUnchanged(await s.readContext()), true);
});
