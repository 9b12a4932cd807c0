// A request, and a node's background work, cost the same in a cluster of any size. One cluster with
// keys grows from 3 nodes to each of `SIZES`, with the usual intervals of gossip and repair.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { ByteReader } from '../../../../src/base/bytes.ts';
import { GOSSIP_PRESETS } from '../../../../src/dynamo/membership/gossip-preset.ts';
import { DEFAULT_KEYSPACE } from '../../../../src/dynamo/protocol/keyspace.ts';
import { readHeader, readMessage } from '../../../../src/dynamo/protocol/wire/wire.ts';
import { isThorough } from '../../../../test/support/inputs/test-repeats.ts';
import { RedisCluster } from '../../../cluster/redis-cluster.ts';
import { CostScenario, type Load } from '../../../scenarios/test-cost-scenario.ts';
import { SimWorld } from '../../../world/sim-host.ts';

const SIZES = isThorough ? [6, 12, 48] : [6, 24];
const KEYS_PER_NODE = 32;
const BACKGROUND = { antiEntropyMs: 10_000, purgePauseMs: 5_000 };
/**
 * Random delays decide which requests share a frame or a sync. Also, in a small cluster more
 * requests arrive at the node of the listener.
 */
const GROWTH_MAX = 1.3;
/** Periodic syncs of a few nodes that started together may fall into the measurement of reads. */
const NOISE = 0.03;
/** A smaller cluster repeats a load until it has had the connections of this many nodes. */
const SAMPLE_NODES = 48;
/** In quicker succession, the repetitions would earn the smaller cluster read leases. */
const READ_PAUSE_MS = 400;
/** Within this time, a node exchanges new settings with each member once. */
const SETTINGS_EXCHANGE_MS = 1_500;

const set = (key: string) => ['SET', key, 'value'];
const COMMANDS = [set, (key: string) => ['GET', key], (key: string) => ['INCR', key]];

class GrowingCluster extends CostScenario {
  /** Maps the name of each figure to its values, in the order of the sizes. */
  readonly figures = new Map<string, number[]>();

  static async startWithKeys(): Promise<GrowingCluster> {
    const options = { keyspaces: [DEFAULT_KEYSPACE], storage: {}, ...BACKGROUND };
    const s = new GrowingCluster(await RedisCluster.started(new SimWorld(1), 3, options));
    await s.decide();
    for (let number = 0; number < 20; number++) await s.send('n1', 'INCR', `early${number}`);
    return s;
  }

  async growTo(size: number): Promise<void> {
    const { cluster, world } = this;
    while (cluster.names.length < size) {
      ok(await world.settle(cluster.join(`n${cluster.names.length + 1}`)));
    }
    await this.untilAtRest();
    await world.runFor(SETTINGS_EXCHANGE_MS);
    for (let number = 0; number < size * KEYS_PER_NODE; number++) {
      this.primaries.set(`k${number}`, cluster.holders(`0/k${number}`));
    }
  }

  /** Records what the busiest node sends in a second without clients. */
  async measureBackground(): Promise<void> {
    const { world } = this;
    const sums = new Map<string, Map<string, number>>();
    const add = (figure: string, node: string, amount: number) => {
      const byNode = sums.get(figure) ?? new Map<string, number>();
      sums.set(figure, byNode.set(node, (byNode.get(node) ?? 0) + amount));
    };
    world.network.onFrame = (from, _to, frame) => {
      const r = new ByteReader(frame);
      readHeader(r);
      const kind = readMessage(r).kind === 'gossip' ? 'gossip' : 'background';
      add(`${kind}: frames`, from, 1);
      add(`${kind}: bytes`, from, frame.length);
    };
    await world.runFor(BACKGROUND.antiEntropyMs);
    world.network.onFrame = undefined;
    for (const [figure, byNode] of sums) {
      this.#record(figure, (1_000 * Math.max(...byNode.values())) / BACKGROUND.antiEntropyMs);
    }
  }

  async measureRequests(): Promise<void> {
    for (const command of COMMANDS) {
      for (const depth of [1, 16])
        await this.#measure(`${command('')[0]}, P=${depth}`, command, depth);
    }
  }

  /** In each measurement, one client of n1 gets a message for every request. */
  async measureListeners(): Promise<void> {
    await this.#setEventClasses('E$');
    const subscriber = await this.connect('n1', 'SUBSCRIBE news __keyevent@0__:set');
    const events = await this.#measure('SET with events', set, 1);
    const messages = await this.#measure('PUBLISH', (key) => ['PUBLISH', 'news', key], 1);
    equal(subscriber.pushes.length, events + messages);
    subscriber.close();
    await this.#setEventClasses('');
    const cache = await this.connect('n1', 'HELLO 3', 'CLIENT TRACKING ON BCAST');
    const writes = await this.#measure('SET with tracking', set, 1);
    equal(new Set(cache.pushes.flatMap(([, keys]) => keys)).size, writes);
    cache.close();
  }

  async #setEventClasses(classes: string): Promise<void> {
    await this.send('n1', 'CONFIG', 'SET', 'notify-keyspace-events', classes);
    await this.world.runFor(SETTINGS_EXCHANGE_MS);
  }

  /** Returns the number of requests, with those that elect the leaders and acquire the leases. */
  async #measure(label: string, command: Load['command'], depth: number): Promise<number> {
    const { length } = this.cluster.names;
    const load = { client: 'cluster', command, connections: 2, depth, rounds: 2 } as const;
    await this.costOfRequest({ ...load, connections: 1, depth: 1, rounds: 1 });
    const repeats = Math.ceil(SAMPLE_NODES / length);
    const mean = { frames: 0, syncs: 0 };
    await this.world.runFor(50);
    for (let count = 0; count < repeats; count++) {
      const { frames, syncs } = await this.costOfRequest(load);
      mean.frames += frames / repeats;
      mean.syncs += syncs / repeats;
      await this.world.runFor(label.startsWith('GET') ? READ_PAUSE_MS : 50);
    }
    this.#record(`${label}: frames`, mean.frames);
    this.#record(`${label}: syncs`, mean.syncs);
    return length * (1 + repeats * load.connections * depth * load.rounds);
  }

  #record(figure: string, value: number): void {
    this.figures.set(figure, [...(this.figures.get(figure) ?? []), value]);
  }
}

test('requests and background work cost the same at each size of a growing cluster', async (t) => {
  const s = await GrowingCluster.startWithKeys();
  for (const size of SIZES) {
    await s.growTo(size);
    await s.measureBackground();
    await s.measureRequests();
    await s.measureListeners();
  }
  for (const [figure, values] of s.figures) {
    t.diagnostic(`${figure} ${values.map((value) => value.toFixed(2)).join(', ')}`);
  }
  // Gossip describes every member, so its messages grow until they reach their size limit.
  const { fanOut, intervalMs, messageBytesMax } = GOSSIP_PRESETS.lan;
  const gossipBytesMax = (3 * fanOut * messageBytesMax * 1_000) / intervalMs;
  for (const [figure, [first = 0, ...others]] of s.figures) {
    const limit = figure === 'gossip: bytes' ? gossipBytesMax : GROWTH_MAX * first + NOISE;
    ok(Math.max(...others) <= limit, `${figure} grows from ${first} to ${others.join(' and ')}`);
  }
});
