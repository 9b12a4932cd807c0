// A healthy simulated cluster of any size, in which a test counts the frames, messages and syncs of
// requests. Anti-entropy and purging are off after the start, and gossip is not counted.

import { ok } from 'node:assert/strict';
import { ByteReader } from '../../src/base/bytes.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import { needsPlan } from '../../src/cluster/topology/partitions.ts';
import { DEFAULT_KEYSPACE } from '../../src/dynamo/protocol/keyspace.ts';
import { readHeader, readMessage } from '../../src/dynamo/protocol/wire/wire.ts';
import { type RedisClient, ReplyError, type Word } from '../cluster/redis-client.ts';
import { RedisCluster } from '../cluster/redis-cluster.ts';
import { SimWorld } from '../world/sim-host.ts';
import { RedisScenario } from './test-scenario.ts';

export interface Cost {
  frames: number;
  /** Requests and replies. */
  messages: number;
  syncs: number;
}

export interface Load {
  /** A cluster client sends each key to the owner of its slot, and a plain client to any node. */
  readonly client: 'plain' | 'cluster';
  readonly command: (key: string) => readonly Word[];
  /** The connections to each node, the commands in each pipeline, and the pipelines of each. */
  readonly connections: number;
  readonly depth: number;
  readonly rounds: number;
}

const KEYS_PER_NODE = 128;
const START_STEP_MS = 1_000;

export class CostScenario extends RedisScenario {
  /** Maps each key to the names of its primaries. The first of them owns its slot. */
  readonly primaries = new Map<string, readonly string[]>();
  #requests = 0;

  /** With `decides`, the cluster makes its first decision while it is empty, as real nodes do. */
  static async start(
    size: number,
    { balancesLeaders = false, decides = false, keyspace = DEFAULT_KEYSPACE } = {},
  ): Promise<CostScenario> {
    const background = { antiEntropyMs: 3_600_000, purgePauseMs: 3_600_000 };
    const options = { keyspaces: [keyspace], storage: {}, balancesLeaders, ...background };
    const s = new CostScenario(new RedisCluster(new SimWorld(1), size, options));
    const { cluster, world } = s;
    await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
    // RedisCluster.started() examines all nodes after each event, which is too slow for many nodes.
    do await world.runFor(START_STEP_MS);
    while (
      !cluster.isRebuilt() ||
      cluster.running().some((node) => node.served().writes !== 'all')
    );
    await (decides ? s.decide() : world.runFor(START_STEP_MS));
    for (let number = 0; number < size * KEYS_PER_NODE; number++) {
      s.primaries.set(`k${number}`, s.cluster.holders(`0/k${number}`));
    }
    return s;
  }

  /** Has the cluster make its first decision, and waits for the migration that it may begin. */
  async decide(): Promise<void> {
    for (const node of this.cluster.running()) node.firstDecision.start();
    await this.untilAtRest();
  }

  async untilAtRest(): Promise<void> {
    const isAtRest = ({ topology }: Node) => {
      const { configured, epoch, placement } = topology;
      return epoch > 1 && placement.moving === undefined && !needsPlan(topology, configured);
    };
    for (let steps = 0; !this.cluster.running().every(isAtRest); steps++) {
      ok(steps < 60, 'the cluster comes to rest');
      await this.world.runFor(START_STEP_MS);
    }
  }

  keysWhere(isWanted: (primaries: readonly string[]) => boolean): string[] {
    return [...this.primaries].filter(([, primaries]) => isWanted(primaries)).map(([key]) => key);
  }

  /** Returns a key of each replica group that `keys` belong to. */
  oneOfEachGroup(keys: readonly string[]): string[] {
    const groupOf = (key: string) => this.primaries.get(key)?.toSorted().join();
    return [...new Map(keys.map((key) => [groupOf(key), key])).values()];
  }

  /** Sets the utilization that all nodes measure for their event loops. */
  setBusy(share: number): void {
    for (const name of this.cluster.names) this.world.node(name).quartz.setBusy(share);
  }

  /** Returns what each node has sent and synced while `work` ran. */
  async costsOf(work: () => Promise<unknown>): Promise<Map<string, Cost>> {
    const { cluster, world } = this;
    const syncsOf = (name: string) => cluster.node(name)?.metrics().engine.syncs ?? 0;
    const costs = new Map<string, Cost>(
      cluster.names.map((name) => [name, { frames: 0, messages: 0, syncs: -syncsOf(name) }]),
    );
    world.network.onFrame = (from, _to, frame) => {
      const cost = costs.get(from) as Cost;
      const messages = countMessages(frame);
      cost.frames += Number(messages > 0);
      cost.messages += messages;
    };
    await work();
    world.network.onFrame = undefined;
    for (const [name, cost] of costs) cost.syncs += syncsOf(name);
    return costs;
  }

  /** Runs a closed loop on all nodes, and returns the mean cost of a request in the cluster. */
  async costOfRequest(load: Load): Promise<Cost> {
    const { cluster, world } = this;
    const loops = cluster.names.flatMap((name) => {
      const keys = this.keysWhere(([owner]) => load.client === 'plain' || owner === name);
      return Array.from({ length: load.connections }, () => {
        return () => this.#loop(cluster.connect(name), keys, load);
      });
    });
    const costs = await this.costsOf(() => world.settle(Promise.all(loops.map((run) => run()))));
    const requests = loops.length * load.depth * load.rounds;
    const meanOf = (kind: keyof Cost) => {
      return [...costs.values()].reduce((sum, cost) => sum + cost[kind], 0) / requests;
    };
    return { frames: meanOf('frames'), messages: meanOf('messages'), syncs: meanOf('syncs') };
  }

  async #loop(client: RedisClient, keys: readonly string[], load: Load): Promise<void> {
    // Each request has a new key, so that no writes are concurrent.
    const next = () => load.command(`{${this.world.random.pick(keys)}}${this.#requests++}`);
    for (let round = 0; round < load.rounds; round++) {
      const replies = await client.sendTogether(Array.from({ length: load.depth }, next));
      for (const reply of replies) ok(!(reply instanceof ReplyError), String(reply));
    }
    client.close();
  }
}

function countMessages(frame: Buffer): number {
  const r = new ByteReader(frame);
  let count = 0;
  for (readHeader(r); r.left > 0;) count += Number(readMessage(r).kind !== 'gossip');
  return count;
}
