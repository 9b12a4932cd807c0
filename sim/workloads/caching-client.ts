// A client with a cache, which follows the rules of Redis' client-side caching: it drops a key when
// it is invalidated, also while a read of it is in flight, and everything when its connection ends.

import type { RedisClient, Value } from '../cluster/redis-client.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';
import { outcomeOf } from './workload.ts';

export interface CacheOptions {
  /** The node of the connection that receives the invalidations. */
  readonly node: string;
  /** With BCAST: the tracked prefix, and the node through which a second connection reads. */
  readonly broadcast?: { readonly prefix: string; readonly readNode: string };
}

export class CachingClient {
  readonly cache = new Map<string, Value>();
  readonly name: string;
  readonly #cluster: RedisCluster;
  readonly #options: CacheOptions;
  /** The keys that are being read, and have not been invalidated since the read began. */
  readonly #reading = new Set<string>();
  #listener: RedisClient | undefined;
  #reader: RedisClient | undefined;

  constructor(cluster: RedisCluster, options: CacheOptions) {
    this.#cluster = cluster;
    this.#options = options;
    this.name = `the ${options.broadcast ? 'BCAST ' : ''}cache on ${options.node}`;
  }

  /** Reads the keys that are missing from the cache. A failed read is not retried. */
  async fill(keys: readonly string[]): Promise<void> {
    const reader = await this.#connect();
    const read = (key: string) => {
      this.#reading.add(key);
      return new Promise<void>((resolve) => {
        reader.request(['GET', key], (reply) => {
          if (this.#reading.delete(key) && outcomeOf(reply) === 'ok') this.cache.set(key, reply);
          resolve();
        });
      });
    };
    if (this.#listener?.isClosed) return;
    await Promise.all(keys.filter((key) => !this.cache.has(key)).map(read));
  }

  /** Connects to the cluster and resolves with the connection that is used for reads. */
  async #connect(): Promise<RedisClient> {
    const { node, broadcast } = this.#options;
    if (this.#listener?.isClosed !== false) {
      const listener = this.#cluster.connect(node);
      this.#listener = listener;
      listener.onPush = ([, keys]) => this.#invalidate(keys as readonly string[] | null);
      listener.onClose = () => this.#invalidate(null);
      const mode = broadcast ? ['BCAST', 'PREFIX', broadcast.prefix] : [];
      listener.send('HELLO', 3);
      if ((await listener.send('CLIENT', 'TRACKING', 'ON', ...mode)) !== 'OK') listener.close();
    }
    if (broadcast === undefined) return this.#listener;
    if (this.#reader?.isClosed !== false) this.#reader = this.#cluster.connect(broadcast.readNode);
    return this.#reader;
  }

  #invalidate(keys: readonly string[] | null): void {
    for (const held of [this.cache, this.#reading]) {
      if (keys === null) held.clear();
      else for (const key of keys) held.delete(key);
    }
  }
}
