// A cluster that spans several data centers with slow links between them. Tests use it to count the
// requests that cross the links and to take a data center down.

import { ByteReader } from '../../src/base/bytes.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import type { ConsistencyLevel } from '../../src/dynamo/protocol/consistency-level.ts';
import { DEFAULT_KEYSPACE, type Keyspace } from '../../src/dynamo/protocol/keyspace.ts';
import type { WriteOutcome, WriteRequest } from '../../src/dynamo/protocol/request.ts';
import { readHeader, readMessage } from '../../src/dynamo/protocol/wire/wire.ts';
import type { HintLimits } from '../../src/dynamo/replication/replica/hint-store.ts';
import { SimWorld } from '../world/sim-host.ts';
import { type ClusterOptions, LATEST, SimCluster } from './cluster.ts';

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
   * Number of requests that crossed each link, by kind: `east>west relay`. Gossip and replies are
   * not counted.
   */
  readonly crossings = new Map<string, number>();
  readonly #siteOf = new Map<string, string>();

  constructor(seed: number, options: DataCenterOptions = {}) {
    const { sites = { east: 3, west: 3 }, keyspace, antiEntropyMs = 700, hintLimits } = options;
    const dataCenters = Object.entries(sites).flatMap(([site, size]) => Array(size).fill(site));
    const size = dataCenters.length;
    const keyspaces = [{ ...LOCAL, n: size, copies: sites, ...keyspace }];
    const about = { keyspaces, dataCenters, antiEntropyMs };
    this.world = new SimWorld(seed);
    this.cluster = new SimCluster(this.world, size, {
      ...about,
      ...(options.storage && { storage: options.storage }),
      ...(hintLimits && { hintLimits }),
    });
    for (const [index, name] of this.cluster.names.entries()) {
      this.#siteOf.set(name, dataCenters[index]);
    }
    this.world.network.onFrame = (from, to, frame) => this.#count(from, to, frame);
  }

  /** Returns the names of the nodes in a data center. */
  in(site: string): string[] {
    return this.cluster.names.filter((name) => this.#siteOf.get(name) === site);
  }

  outside(site: string): string[] {
    return this.cluster.names.filter((name) => this.#siteOf.get(name) !== site);
  }

  async start(): Promise<void> {
    const { names } = this.cluster;
    for (const one of names) {
      for (const other of names) {
        if (this.#siteOf.get(one) === this.#siteOf.get(other)) continue;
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
      names.every((name) => this.cluster.node(name)?.metrics().membersAlive === names.length),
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
      others.every((name) => this.node(name).metrics().membersAlive === others.length),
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
    const [here, there] = [from, to].map((name) => this.#siteOf.get(name));
    if (here === there) return;
    for (const what of requestKindsOf(frame)) {
      const name = `${here}>${there} ${what}`;
      this.crossings.set(name, (this.crossings.get(name) ?? 0) + 1);
    }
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
