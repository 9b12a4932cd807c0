// A workload for client tracking. Caching clients keep reading the keys that they have not cached,
// while each key is written only once, so no later write can hide a missed invalidation.
//
//   stale cache    a cache differs from the cluster although the cluster is healthy and at rest
//   useless cache  a cache loses its entries although nothing changes

import type { Value } from '../cluster/redis-client.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { CachingClient } from './caching-client.ts';
import type { Workload } from './workload.ts';

const PREFIX = 'cached:';
const KEYS_UNDER_FAULTS = 30;
const WRITE_PAUSE_MS = 300;
const TTL_MS = 300;
/**
 * Time to wait for invalidations. It is ample in a healthy cluster, but shorter than the interval
 * of the periodic cache reset.
 */
const SETTLE_MS = 600;

export class CacheWorkload implements Workload {
  readonly findings: string[] = [];
  readonly #cluster: RedisCluster;
  readonly #random: SimRandom;
  readonly #caches: readonly CachingClient[];
  readonly #keys = Array.from({ length: KEYS_UNDER_FAULTS }, (_, n) => `${PREFIX}${n}`);

  constructor(cluster: RedisCluster) {
    this.#cluster = cluster;
    this.#random = cluster.world.random.fork('caches');
    const [one, two, three] = this.#random.shuffle(cluster.names) as [string, string, string];
    this.#caches = [
      new CachingClient(cluster, { node: one }),
      new CachingClient(cluster, { node: two, broadcast: { prefix: PREFIX, readNode: three } }),
    ];
  }

  async prepare(): Promise<void> {
    await this.#checkHealthy('before');
  }

  async run(isFinished: () => boolean): Promise<void> {
    const { world } = this.#cluster;
    const keepFilled = async (cache: CachingClient) => {
      while (!isFinished()) {
        await cache.fill(this.#keys);
        await world.sleep(this.#random.exponential(200));
      }
    };
    const write = async (key: string, at: number) => {
      await world.sleep(at * WRITE_PAUSE_MS);
      await this.#send('SET', key, 'written');
    };
    await Promise.all([...this.#caches.map(keepFilled), ...this.#keys.map(write)]);
  }

  async check(): Promise<void> {
    await this.#compare(this.#keys);
    await this.#checkHealthy('after');
  }

  /** Changes cached keys in several ways, and lets a key expire. */
  async #checkHealthy(phase: string): Promise<void> {
    const { world } = this.#cluster;
    const keys = ['set', 'deleted', 'counted', 'transacted', 'expiring', 'kept'].map((name) => {
      return `${PREFIX}${phase}:${name}`;
    });
    const [set = '', deleted = '', counted = '', transacted = '', expiring = '', kept = ''] = keys;
    for (const key of keys) await this.#send('SET', key, 1);
    await this.#send('PEXPIRE', expiring, TTL_MS);
    await world.sleep(TTL_MS / 3);
    await Promise.all(this.#caches.map((cache) => cache.fill(keys)));
    await this.#send('SET', set, 2);
    await this.#send('DEL', deleted);
    await this.#send('INCR', counted);
    await this.#send('EVAL', "return redis.call('SET', KEYS[1], 2)", 1, transacted);
    await world.sleep(TTL_MS + SETTLE_MS);
    await this.#compare(keys);
    for (const { cache, name } of this.#caches) {
      if (!cache.has(kept)) this.findings.push(`useless cache: ${name} has dropped ${kept}`);
    }
  }

  async #compare(keys: readonly string[]): Promise<void> {
    // The caches are copied first, because a read may repair a replica and so invalidate a key.
    const copies = this.#caches.map(({ cache, name }) => ({ cache: new Map(cache), name }));
    const values = await Promise.all(keys.map((key) => this.#send('GET', key)));
    for (const { cache, name } of copies) {
      for (const [at, key] of keys.entries()) {
        if (!cache.has(key) || cache.get(key) === values[at]) continue;
        this.findings.push(
          `stale cache: ${name} has ${key} = ${cache.get(key)}, not ${values[at]}`,
        );
      }
    }
  }

  async #send(...words: readonly (string | number)[]): Promise<Value> {
    const client = this.#cluster.connect(this.#random.pick(this.#cluster.names));
    const reply = await client.send(...words);
    client.close();
    return reply;
  }
}
