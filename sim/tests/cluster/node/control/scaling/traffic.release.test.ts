// Tests autoscaling: four times the load makes the cluster grow until no node is overloaded, and
// the cluster shrinks when the load returns to normal. All durations are an eighth of the defaults.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../../src/cluster/node/node.ts';
import { DEFAULT_SCALE_DELAYS } from '../../../../../../src/cluster/topology/scale-state.ts';
import { seedsFrom } from '../../../../../../test/support/inputs/test-repeats.ts';
import { LATEST, SimCluster } from '../../../../../cluster/cluster.ts';
import { SimMachines } from '../../../../../cluster/sim-machines.ts';
import { Meter } from '../../../../../world/metered-host.ts';
import { SimWorld } from '../../../../../world/sim-host.ts';
import type { SimRandom } from '../../../../../world/sim-random.ts';

const SPEED = 8;
const MINUTE = 60_000 / SPEED;
const RULES = {
  ...{ min: 3, max: 12 },
  upAfterMs: DEFAULT_SCALE_DELAYS.upAfterMs / SPEED,
  downAfterMs: DEFAULT_SCALE_DELAYS.downAfterMs / SPEED,
};
/** CPU time of a request on the node that receives it. */
const REQUEST_MS = 50;
/** The request rate at which three nodes are 25 % utilized. */
const CALM_PER_SECOND = 13;
const KEYS = 100;

class Traffic {
  readonly world: SimWorld;
  readonly meters = new Map<string, Meter>();
  readonly cluster: SimCluster;
  readonly machines = new SimMachines(() => this.cluster);
  readonly #written = new Map<string, string>();
  readonly #random: SimRandom;
  #requests = 0;
  failed = 0;
  wrong = 0;

  constructor(seed: number) {
    this.world = new SimWorld(seed);
    this.#random = this.world.random.fork('traffic');
    this.cluster = new SimCluster(this.world, 3, {
      storage: {},
      scaling: { rules: RULES, machines: this.machines },
      saboteur: (host, name) => {
        const meter = new Meter(host.clock);
        this.meters.set(name, meter);
        return meter.host(host);
      },
    });
  }

  /**
   * Sends `perSecond` requests per second for `minutes`, and returns the utilization of the busiest
   * node during the final `lastMinutes`.
   */
  async runLoad(perSecond: number, minutes: number, lastMinutes: number): Promise<number> {
    const endMs = this.world.nowMs + minutes * MINUTE;
    let before = new Map<string, number>();
    while (this.world.nowMs < endMs) {
      const isLast = this.world.nowMs > endMs - lastMinutes * MINUTE;
      if (isLast && before.size === 0) before = this.#busyTimes();
      this.#sendRequest();
      await this.world.runFor(this.#random.exponential(1_000 / perSecond));
    }
    const shares = [...this.#busyTimes()].map(([name, ms]) => {
      return (ms - (before.get(name) ?? ms)) / (lastMinutes * MINUTE);
    });
    return Math.max(...shares);
  }

  #busyTimes(): Map<string, number> {
    return new Map([...this.meters].map(([name, { busyMs }]) => [name, busyMs]));
  }

  #sendRequest(): void {
    const name = this.#random.pick(this.cluster.names);
    const node = this.cluster.node(name);
    if (node === undefined) return;
    const key = `k${this.#requests++ % KEYS}`;
    this.meters.get(name)?.work(REQUEST_MS, () => {
      this.#run(node, key).catch(() => {
        this.failed += 1;
      });
    });
  }

  async #run(node: Node, key: string): Promise<void> {
    const at = { keyspace: LATEST, key: Buffer.from(key) };
    if (this.#random.chance(0.3)) {
      const value = `${this.#requests}`;
      const change = { kind: 'put', value: Buffer.from(value), expiresAt: 0 } as const;
      const { kind } = await node.write({ ...at, change });
      if (kind !== 'ok') this.failed += 1;
      this.#written.set(key, value);
    } else {
      const { kind } = await node.get(at);
      if (kind === 'no-answer') this.failed += 1;
      if (kind === 'missing' && this.#written.has(key)) this.wrong += 1;
    }
  }
}

async function growAndShrink(seed: number): Promise<string> {
  const traffic = new Traffic(seed);
  const { cluster, world } = traffic;
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runUntil(() => cluster.isRebuilt(), 60_000);

  ok((await traffic.runLoad(CALM_PER_SECOND, 8, 4)) < 0.5);
  equal(cluster.names.length, 3);
  const busy = await traffic.runLoad(4 * CALM_PER_SECOND, 25, 15);
  ok(busy < 0.85, `the utilization of a node is ${busy}`);
  const most = cluster.names.length;
  ok(most > 4 && most < 8, `${most} nodes`);
  await traffic.runLoad(CALM_PER_SECOND, 40 * (most - 3) + 10, 4);
  equal(cluster.names.length, 3);

  deepEqual(traffic.machines.listReversals(), [most], `wanted ${traffic.machines.wanted}`);
  equal(traffic.wrong, 0);
  deepEqual(cluster.topologyHistory.violations, []);
  return `seed ${seed}: ${most} nodes, ${busy.toFixed(2)} busy`;
}

test('a cluster grows under four times the load and shrinks afterwards', async (t) => {
  for (const seed of seedsFrom(1, 0.1)) t.diagnostic(await growAndShrink(seed));
});
