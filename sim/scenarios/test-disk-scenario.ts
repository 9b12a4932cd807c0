// A cluster on small disks, with a client that fills them and remembers what was acknowledged.

import { assert } from '../../src/base/assert.ts';
import type { Confirmation } from '../../src/cluster/node/control/members/member-changes.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import { DEFAULT_KEYSPACE, type Keyspace, PRESETS } from '../../src/dynamo/protocol/keyspace.ts';
import type { EngineOptions } from '../../src/parts/storage/open-engine.ts';
import { LATEST } from '../cluster/cluster.ts';
import { ReplyError, type Value, type Word } from '../cluster/redis-client.ts';
import { RedisCluster, type RedisClusterOptions } from '../cluster/redis-cluster.ts';
import { SimWorld } from '../world/sim-host.ts';

/** A smaller reserve would have no room for the manifest and the tables of a merge. */
export const RESERVE_BYTES = 200_000;
/** A test takes longer with more data, but a move that does not fit needs about this much. */
export const DISK_BYTES = 13 * RESERVE_BYTES;
/** A disk of which the reserve is the default share. */
export const LARGE_DISK_BYTES = 20 * RESERVE_BYTES;

/** The files have the proportions of a real disk, although these sizes are below the defaults. */
export const STORAGE: EngineOptions = {
  reserve: { kind: 'bytes', bytes: RESERVE_BYTES },
  segmentBytesMax: RESERVE_BYTES / 8,
  memtableBytesMax: RESERVE_BYTES / 8,
  tableBytesTarget: RESERVE_BYTES / 8,
  largeValueBytes: 8_000,
};

/** How a kind of data is written and read. The values cannot be compressed. */
const KINDS = {
  'small values': { bytes: 4_000, write: ['SET'], read: ['GET'] },
  'large values': { bytes: 10_000, write: ['SET'], read: ['GET'] },
  collections: { bytes: 4_000, write: ['HSET', 'field'], read: ['HGET', 'field'] },
} as const;

export type DataKind = keyof typeof KINDS;
export const DATA_KINDS = Object.keys(KINDS) as DataKind[];

export interface DiskScenarioOptions extends RedisClusterOptions {
  readonly seed?: number;
  readonly nodes?: number;
  readonly kind?: DataKind;
  /** The size of the disks; `DISK_BYTES` by default. */
  readonly diskBytes?: number;
  /** The sizes of the disks that differ from the others. */
  readonly otherDiskBytes?: Readonly<Record<string, number>>;
}

const WRITERS = 4;
const WRITE_PAUSE_MS = 10;
/** Nodes may refuse writes for a moment, until they have flushed their logs. */
const FULL_FOR_MS = 3_000;
const FILLING_MS_MAX = 30_000;
const NODES_MAX = 9;

export class DiskScenario {
  readonly world: SimWorld;
  readonly cluster: RedisCluster;
  /** The acknowledged values. */
  readonly values = new Map<string, string>();
  /** The keys whose deletion was acknowledged. */
  readonly deleted = new Set<string>();
  /** The first words of the errors that writes have got. */
  readonly errors = new Set<string>();
  readonly #kind: (typeof KINDS)[DataKind];
  readonly #diskBytes: number;
  #keyCount = 0;

  private constructor(cluster: RedisCluster, kind: DataKind, diskBytes: number) {
    this.#diskBytes = diskBytes;
    this.world = cluster.world;
    this.cluster = cluster;
    this.#kind = KINDS[kind];
  }

  static async begin(options: DiskScenarioOptions = {}): Promise<DiskScenario> {
    const { kind = 'small values', nodes = 3, seed = 1 } = options;
    const { diskBytes = DISK_BYTES, otherDiskBytes } = options;
    const world = new SimWorld(seed);
    for (let number = 1; number <= NODES_MAX; number++) {
      world.node(`n${number}`).directory.setCapacity(otherDiskBytes?.[`n${number}`] ?? diskBytes);
    }
    const pace = { antiEntropyMs: 10_000, purgePauseMs: 10_000, balancesLeaders: true };
    const all = { storage: STORAGE, ...pace, ...options };
    return new DiskScenario(await RedisCluster.started(world, nodes, all), kind, diskBytes);
  }

  node(name: string): Node {
    const node = this.cluster.node(name);
    assert(node !== undefined, `${name} is running`);
    return node;
  }

  /** Writes a new key through each of a few nodes. Returns whether all writes have succeeded. */
  async write(bytes: number = this.#kind.bytes): Promise<boolean> {
    const writes = Array.from({ length: WRITERS }, () => {
      return this.#writeOne(`key:${this.#keyCount++}`, bytes);
    });
    const results = await this.world.settle(Promise.all(writes));
    await this.world.runFor(WRITE_PAUSE_MS);
    return !results.includes(false);
  }

  /**
   * Overwrites or deletes so many different keys. A third of the changes are deletes. Returns
   * whether all have succeeded.
   */
  async change(count: number): Promise<boolean> {
    let isDone = true;
    const { random } = this.world;
    const keys = [...this.values.keys()];
    for (let left = count; left > 0; left--) {
      const [key] = keys.splice(random.between(0, keys.length - 1), 1) as [string];
      const write = left % 3 === 0 ? this.#delete(key) : this.#writeOne(key, this.#kind.bytes);
      if (!(await this.world.settle(write))) isDone = false;
      await this.world.runFor(WRITE_PAUSE_MS / WRITERS);
    }
    return isDone;
  }

  async #writeOne(key: string, bytes: number): Promise<boolean> {
    const value = this.world.random.bytes(bytes);
    const [command, ...words] = this.#kind.write;
    const isDone = await this.#sendWrite(command, key, ...words, value);
    if (isDone) this.values.set(key, value.toString('latin1'));
    return isDone;
  }

  async #delete(key: string): Promise<boolean> {
    const isDone = await this.#sendWrite('DEL', key);
    if (isDone) this.deleted.add(key);
    return isDone;
  }

  /** Forgets the key's value unless the write is refused, because it is unknown after a failure. */
  async #sendWrite(command: string, key: string, ...words: readonly Word[]): Promise<boolean> {
    const reply = await this.send(command, key, ...words);
    const isFailed = reply instanceof ReplyError;
    const isRefused = isFailed && reply.text.startsWith('MISCONF');
    if (!isRefused) this.values.delete(key);
    if (isFailed) this.errors.add(isRefused ? 'MISCONF' : reply.text);
    return !isFailed;
  }

  /** Sends a command to a random node that is ready. */
  async send(...words: readonly Word[]): Promise<Value> {
    const { cluster, world } = this;
    const ready = cluster.names.filter((name) => cluster.node(name)?.served().reads === 'all');
    const client = cluster.connect(world.random.pick(ready));
    const reply = await client.send(...words);
    client.close();
    return reply;
  }

  /** Writes until the named node holds this share of the disks' size in live data. */
  async fillTo(share: number, name = 'n1'): Promise<void> {
    while (this.countLiveBytes(name) < share * this.#diskBytes) {
      for (let round = 0; round < 5; round++) await this.write();
    }
    await this.world.runFor(FULL_FOR_MS);
  }

  /** Writes until so many nodes have refused writes for a while. */
  async fillUp(count: number): Promise<void> {
    const isFull = (node: Node) => node.metrics().engine.state === 'disk-full';
    const endMs = this.world.nowMs + FILLING_MS_MAX;
    for (let sinceMs = this.world.nowMs; this.world.nowMs < sinceMs + FULL_FOR_MS;) {
      await this.write();
      assert(this.world.nowMs < endMs, `${count} disks become full`);
      if (this.cluster.running().filter(isFull).length < count) sinceMs = this.world.nowMs;
      else await this.world.runFor(FULL_FOR_MS / 5);
    }
  }

  /** Returns the keys that do not read back as they were acknowledged. */
  async findWrongKeys(keys = [...this.values.keys(), ...this.deleted]): Promise<string[]> {
    const [command, ...words] = this.#kind.read;
    const wrong: string[] = [];
    for (const key of keys) {
      const reply = await this.world.settle(this.send(command, key, ...words));
      if (reply !== (this.values.get(key) ?? null)) wrong.push(key);
    }
    return wrong;
  }

  /** Returns the size of the values that a node holds in the current topology, or in another. */
  countLiveBytes(name: string, listHolders = this.cluster.holders.bind(this.cluster)): number {
    const held = [...this.values].filter(([key]) => listHolders(`${LATEST}/${key}`).includes(name));
    return held.reduce((sum, [, value]) => sum + value.length, 0);
  }

  /** Returns the nodes of which the first running node says that they have paused a move. */
  listPausedNodes(): string[] {
    const conditions = this.cluster.running()[0]?.conditions() ?? [];
    return conditions.flatMap(({ kind, name }) => (kind === 'move-paused' ? name : []));
  }

  /** Lets other files take all but so many bytes of a node's free space. */
  leaveFree(name: string, bytes: number): void {
    const { directory } = this.cluster.machineOf(name);
    directory.foreignBytes += directory.freeBytes() - bytes;
  }

  /** Changes N of the keyspace, with majorities as quorums. Rejects if the change is refused. */
  async setCopies(n: number, confirmation: Confirmation = {}): Promise<void> {
    const change = (current: Keyspace) => ({ ...current, ...PRESETS.quorum(n) });
    const { keyspaceChanges } = this.node('n1');
    await this.world.settle(keyspaceChanges.alter(DEFAULT_KEYSPACE.name, change, confirmation));
  }

  get isMoving(): boolean {
    return this.cluster.topology.placement.moving !== undefined;
  }

  async untilMoving(): Promise<void> {
    await this.world.runUntil(() => this.isMoving);
  }
}
