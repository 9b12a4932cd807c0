// Shows that autoscaling helps. Each node has a slow processor of its own, which its clients'
// commands, its frames and its work as a replica all occupy. Cluster clients offer more requests
// than three nodes can serve.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { SLOT_COUNT } from '../../../../../../src/base/ids.ts';
import { DEFAULT_KEYSPACE } from '../../../../../../src/dynamo/protocol/keyspace.ts';
import { slotOf } from '../../../../../../src/dynamo/ring/slot.ts';
import { isThorough } from '../../../../../../test/support/inputs/test-repeats.ts';
import { type RedisClient, ReplyError } from '../../../../../cluster/redis-client.ts';
import { RedisCluster } from '../../../../../cluster/redis-cluster.ts';
import { SimMachines } from '../../../../../cluster/sim-machines.ts';
import { outcomeOf } from '../../../../../workloads/workload.ts';
import { Meter } from '../../../../../world/metered-host.ts';
import { SimWorld } from '../../../../../world/sim-host.ts';

const RULES = { min: 3, max: 6, upAfterMs: 6_000, downAfterMs: 4_000 };
/** Slower processors are overloaded by fewer requests, which are cheaper to simulate. */
const SLOWDOWN = isThorough ? 1 : 2;
/** The processor time for a client's command, for a frame, and for each key in a frame. */
const COMMAND_MS = 24 * SLOWDOWN;
const FRAME_MS = 1;
const KEY_MS = 4 * SLOWDOWN;
const HIGH_PER_SECOND = 100 / SLOWDOWN;
const LOW_PER_SECOND = 10 / SLOWDOWN;
const CONNECTIONS_PER_NODE = 4;
/** A request counts as served if it succeeds within this time after it was due. */
const DEADLINE_MS = 1_000;
const PREFIX = 'item:';
const KEYS = spreadKeys(200);

interface Request {
  readonly words: readonly [command: string, key: string, ...rest: string[]];
  readonly dueMs: number;
  readonly onServed: () => void;
}

/** The connections to one node, and the requests that wait for them. */
interface Pool {
  readonly idle: RedisClient[];
  readonly waiting: Request[];
}

class Shop {
  readonly world = new SimWorld(1);
  readonly machines = new SimMachines(() => this.cluster);
  readonly cluster: RedisCluster;
  /** For each counter, the increments that were acknowledged and that may have been applied. */
  readonly increments = new Map<string, { least: number; most: number }>();
  readonly #meters = new Map<string, Meter>();
  readonly #pools = new Map<string, Pool>();

  constructor() {
    this.cluster = new RedisCluster(this.world, RULES.min, {
      keyspaces: [DEFAULT_KEYSPACE],
      storage: {},
      balancesLeaders: true,
      // The clients learn of migrations from the topology, and follow no redirects.
      server: { redirect: 'forward' },
      requestMs: 3_000,
      antiEntropyMs: 10_000,
      purgePauseMs: 5_000,
      scaling: { rules: RULES, machines: this.machines },
      saboteur: (host, name) => {
        const meter = new Meter(host.clock, computeFrameMs);
        this.#meters.set(name, meter);
        return meter.host(host);
      },
    });
  }

  get isAtRest(): boolean {
    const { names, topology } = this.cluster;
    const owners = new Set(topology.placement.owners).size;
    const hasSize = names.length === topology.wanted && owners === names.length;
    return hasSize && topology.placement.moving === undefined;
  }

  /** Offers requests at a fixed rate. The count of served requests is final after the deadline. */
  async offer(perSecond: number, seconds: number) {
    const { cluster, world } = this;
    const tally = { offered: perSecond * seconds, served: 0 };
    for (let count = 0; count < tally.offered; count++) {
      const key = world.random.pick(KEYS);
      const words = world.random.pick<Request['words']>([
        ['GET', key],
        ['SET', key, 'value'],
        ['INCR', `{${key}}:count`],
      ]);
      const name = cluster.readers(`0/${words[1]}`)[0]?.[0] as string;
      const pool = this.#findPool(name);
      pool.waiting.push({ words, dueMs: world.nowMs, onServed: () => tally.served++ });
      const client = pool.idle.pop();
      if (client !== undefined) void this.#drain(pool, client);
      await world.runFor(1_000 / perSecond);
    }
    return tally;
  }

  async offerUntil(perSecond: number, isDone: () => boolean): Promise<void> {
    const endMs = this.world.nowMs + 240_000;
    while (!isDone()) {
      ok(this.world.nowMs < endMs, `the autoscaler says: ${this.cluster.node('n1')?.scale.why}`);
      await this.offer(perSecond, 1);
    }
  }

  #findPool(name: string): Pool {
    const connect = () => this.cluster.connect(name);
    const pool = this.#pools.get(name) ?? {
      idle: Array.from({ length: CONNECTIONS_PER_NODE }, connect),
      waiting: [],
    };
    this.#pools.set(name, pool);
    return pool;
  }

  /** Gives up on a request that has waited half of its time, so that no work is wasted on it. */
  async #drain(pool: Pool, client: RedisClient): Promise<void> {
    for (let request = pool.waiting.shift(); request; request = pool.waiting.shift()) {
      const { words, dueMs, onServed } = request;
      if (this.world.nowMs - dueMs > DEADLINE_MS / 2) continue;
      await new Promise<void>((done) => this.#meters.get(client.node)?.work(COMMAND_MS, done));
      const reply = await client.send(...words);
      if (!(reply instanceof ReplyError) && this.world.nowMs - dueMs <= DEADLINE_MS) onServed();
      if (words[0] !== 'INCR' || outcomeOf(reply) === 'refused') continue;
      const { least, most } = this.increments.get(words[1]) ?? { least: 0, most: 0 };
      const acknowledged = Number(outcomeOf(reply) === 'ok');
      this.increments.set(words[1], { least: least + acknowledged, most: most + 1 });
    }
    pool.idle.push(client);
  }
}

/** Returns keys with evenly spaced slots. So few arbitrary keys would overload a single node. */
function spreadKeys(count: number): string[] {
  const keysByRange = new Map<number, string>();
  for (let number = 0; keysByRange.size < count; number++) {
    const key = `${PREFIX}${number}`;
    keysByRange.set(Math.floor((slotOf(Buffer.from(key)) * count) / SLOT_COUNT), key);
  }
  return [...keysByRange.values()];
}

function computeFrameMs(frame: Buffer): number {
  return FRAME_MS + KEY_MS * (frame.toString('latin1').split(PREFIX).length - 1);
}

test('an overloaded cluster grows until it serves the load, and shrinks afterwards', async (t) => {
  const shop = new Shop();
  const { cluster, machines, world } = shop;
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runFor(3_000);

  const before = await shop.offer(HIGH_PER_SECOND, 8);
  equal(cluster.names.length, RULES.min);
  await shop.offerUntil(HIGH_PER_SECOND, () => cluster.names.length === RULES.max && shop.isAtRest);
  const after = await shop.offer(HIGH_PER_SECOND, 8);
  await shop.offerUntil(LOW_PER_SECOND, () => cluster.names.length === RULES.min && shop.isAtRest);
  await world.runFor(DEADLINE_MS);

  t.diagnostic(`3 nodes: ${JSON.stringify(before)}, 6 nodes: ${JSON.stringify(after)}`);
  ok(before.served < 0.85 * before.offered);
  ok(after.served >= 0.99 * after.offered);
  deepEqual(machines.listReversals(), [RULES.max], `the targets were ${machines.wanted}`);
  const client = cluster.connect('n1');
  for (const [key, bounds] of shop.increments) {
    const count = Number(await world.settle(client.send('GET', key)));
    ok(bounds.least <= count && count <= bounds.most, `${key} is ${count}`);
  }
  deepEqual(cluster.topologyHistory.violations, []);
});
