// A cluster that spans several data centers with slow links between them. Tests use it to count the
// requests that cross the links and to take a data center down.
//
//   const sim = new RedisDataCenters(7, { link: { delayMs: 50, bytesPerSecond: 1e6 } });
//   await sim.start();
//   await sim.send('n1', 'HSET', 'h', 'f', 'v');      1
//   sim.link('east', 'west').bytesCrossed

import { ByteReader } from '../../src/base/bytes.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import type { ConsistencyLevel } from '../../src/dynamo/protocol/consistency-level.ts';
import { DEFAULT_KEYSPACE, type Keyspace } from '../../src/dynamo/protocol/keyspace.ts';
import type { WriteOutcome, WriteRequest } from '../../src/dynamo/protocol/request.ts';
import { readHeader, readMessage } from '../../src/dynamo/protocol/wire/wire.ts';
import type { HintLimits } from '../../src/dynamo/replication/replica/hint-store.ts';
import { type SimOptions, SimWorld } from '../world/sim-host.ts';
import type { LongLinkQuality, SimLongLink } from '../world/sim-long-link.ts';
import { type ClusterOptions, LATEST, SimCluster } from './cluster.ts';
import type { Value, Word } from './redis-client.ts';
import { RedisCluster, type RedisClusterOptions } from './redis-cluster.ts';

export interface DataCenterOptions {
  /**
   * Maps each data center to its number of nodes. The nodes are named `n1`, `n2` … in that order.
   * Default: two data centers with three nodes each.
   */
  readonly sites?: Readonly<Record<string, number>>;
  /** Overrides for the default keyspace, which has a replica on every node and local quorums. */
  readonly keyspace?: Partial<Keyspace>;
  readonly antiEntropyMs?: number;
  readonly hintLimits?: HintLimits;
  readonly storage?: ClusterOptions['storage'];
  /**
   * The delay and the bandwidth between every two data centers. Without it, each pair of nodes has
   * a delay of `LINK_MS`, and there is no link that could be measured or stopped.
   */
  readonly link?: LongLinkQuality;
  readonly gossip?: ClusterOptions['gossip'];
  /** Further options of the nodes. */
  readonly cluster?: RedisClusterOptions;
  readonly world?: SimOptions;
}

/**
 * An anti-entropy interval longer than any run, so that no background comparison crosses a link.
 */
export const NEVER_MS = 3_600_000;
/** One-way delay of a link between data centers. */
export const LINK_MS = 4;
const LOCAL = { ...DEFAULT_KEYSPACE, r: 'local-quorum', w: 'local-quorum' } as const;

export class SimDataCenters {
  readonly world: SimWorld;
  readonly cluster: SimCluster;
  /**
   * Number of requests that crossed each link, by kind: `east>west relay`. Gossip, pings and
   * replies are not counted.
   */
  readonly crossings = new Map<string, number>();
  readonly #hasLongLinks: boolean;

  constructor(seed: number, options: DataCenterOptions = {}) {
    const { sites = { east: 3, west: 3 }, keyspace, antiEntropyMs = 700, hintLimits } = options;
    const dataCenters = Object.entries(sites).flatMap(([site, size]) => Array(size).fill(site));
    const size = dataCenters.length;
    const keyspaces = [{ ...LOCAL, n: size, copies: sites, ...keyspace }];
    const about = { keyspaces, dataCenters, antiEntropyMs, gossip: options.gossip };
    this.world = new SimWorld(seed, options.world);
    this.cluster = this.createCluster(size, {
      ...about,
      ...(options.storage && { storage: options.storage }),
      ...(hintLimits && { hintLimits }),
      ...options.cluster,
    });
    this.#hasLongLinks = options.link !== undefined;
    if (options.link !== undefined) this.world.network.geography.separate(options.link);
    this.world.network.onFrame = (from, to, frame) => this.#count(from, to, frame);
  }

  protected createCluster(size: number, options: RedisClusterOptions): SimCluster {
    return new SimCluster(this.world, size, options);
  }

  siteOf(name: string): string | undefined {
    return this.world.network.geography.dataCenterOf(name);
  }

  /** Returns the link from one data center to another. It needs the option `link`. */
  link(from: string, to: string): SimLongLink {
    return this.world.network.geography.link(from, to);
  }

  /** Stops the link between two data centers in both directions, and resumes it after `ms`. */
  async flap(one: string, other: string, ms: number): Promise<void> {
    this.world.network.geography.stop(one, other);
    await this.world.runFor(ms);
    this.world.network.geography.resume(one, other);
  }

  /** Returns the names of the nodes in a data center. */
  in(site: string): string[] {
    return this.cluster.names.filter((name) => this.siteOf(name) === site);
  }

  outside(site: string): string[] {
    return this.cluster.names.filter((name) => this.siteOf(name) !== site);
  }

  async start(): Promise<void> {
    const { names } = this.cluster;
    for (const one of this.#hasLongLinks ? [] : names) {
      for (const other of names) {
        if (this.siteOf(one) === this.siteOf(other)) continue;
        this.world.network.setLink(one, other, { delayMsMin: LINK_MS });
      }
    }
    await this.world.settle(Promise.all(names.map((name) => this.cluster.start(name))));
    await this.waitForMembership();
    // Wait until the nodes have measured the round-trip times of the links.
    await this.world.runFor(3_000);
    this.crossings.clear();
  }

  async waitForMembership(): Promise<void> {
    const { names } = this.cluster;
    await this.world.runUntil(() =>
      names.every((name) => this.cluster.node(name)?.membersAlive === names.length),
    );
  }

  node(name: string): Node {
    return this.cluster.node(name) as Node;
  }

  put(name: string, key: string, value: string, w?: ConsistencyLevel): Promise<WriteOutcome> {
    const change = { kind: 'put', value: Buffer.from(value), expiresAt: 0 } as const;
    const request: WriteRequest = { keyspace: LATEST, key: Buffer.from(key), change, w };
    return this.world.settle(this.node(name).write(request));
  }

  async value(name: string, key: string, r?: ConsistencyLevel): Promise<string | undefined> {
    const request = { keyspace: LATEST, key: Buffer.from(key), r };
    const read = await this.world.settle(this.node(name).get(request));
    if (read.kind === 'no-answer') return read.kind;
    return read.kind === 'found' ? String(read.values[0]?.value) : undefined;
  }

  /**
   * Crashes or isolates the named nodes, and waits until the remaining nodes detect the failure.
   */
  async cutOff(names: readonly string[], how: 'crash' | 'cut'): Promise<void> {
    const others = this.cluster.names.filter((name) => !names.includes(name));
    if (how === 'cut') this.world.network.partition(names, others);
    else for (const name of names) this.cluster.crash(name);
    await this.world.runUntil(() =>
      others.every((name) => this.node(name).membersAlive === others.length),
    );
  }

  async bringBack(names: readonly string[], how: 'crash' | 'cut'): Promise<void> {
    if (how === 'cut') this.world.network.healAll();
    else await this.world.settle(Promise.all(names.map((name) => this.cluster.start(name))));
    await this.waitForMembership();
  }

  /** Waits until all hints are delivered and all replicas are equal. */
  async converge(): Promise<void> {
    const { cluster, world } = this;
    await world.runUntil(
      () => cluster.running().every((node) => node.metrics().hintsPending.size === 0),
      60_000,
    );
    const since = cluster.running().map((node) => node.wallMs());
    await world.runUntil(
      () =>
        cluster.running().every((node, index) => {
          const states = [...node.metrics().sync.values()];
          return states.every(({ inSyncMs }) => inSyncMs >= (since[index] as number));
        }),
      120_000,
    );
  }

  #count(from: string, to: string, frame: Buffer): void {
    const [here, there] = [from, to].map((name) => this.siteOf(name));
    if (here === there) return;
    for (const what of requestKindsOf(frame)) {
      if (what === 'read-clock') continue;
      const name = `${here}>${there} ${what}`;
      this.crossings.set(name, (this.crossings.get(name) ?? 0) + 1);
    }
  }
}

/** Data centers whose nodes also run the Redis server. */
export class RedisDataCenters extends SimDataCenters {
  declare readonly cluster: RedisCluster;

  protected override createCluster(size: number, options: RedisClusterOptions): RedisCluster {
    return new RedisCluster(this.world, size, options);
  }

  override async start(): Promise<void> {
    await super.start();
    await this.world.runUntil(() => this.cluster.isRebuilt());
    this.crossings.clear();
  }

  /** Sends a command over a new connection, and runs the world until the reply arrives. */
  async send(name: string, ...words: readonly Word[]): Promise<Value> {
    const client = this.cluster.connect(name);
    const reply = await this.world.settle(client.send(...words));
    client.close();
    return reply;
  }
}

/** Returns the kinds of the requests in a frame. */
export function requestKindsOf(frame: Buffer): string[] {
  const r = new ByteReader(Buffer.from(frame));
  readHeader(r);
  const kinds: string[] = [];
  while (r.left > 0) {
    const message = readMessage(r);
    if (message.kind === 'request') kinds.push(message.request.kind);
    else if (message.kind === 'relay' || message.kind === 'relayed') kinds.push(message.kind);
  }
  return kinds;
}
