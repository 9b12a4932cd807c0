// A simulated cluster for eviction tests, with keys that all have the same accounted size.

import { equal, ok } from 'node:assert/strict';
import { KEY_OVERHEAD_BYTES } from '../../src/dynamo/protocol/size-limit.ts';
import { type RedisClient, ReplyError, type Value, type Word } from '../cluster/redis-client.ts';
import { RedisCluster, type RedisClusterOptions } from '../cluster/redis-cluster.ts';
import { SimWorld } from '../world/sim-host.ts';
import { RedisScenario } from './test-scenario.ts';

export const VALUE = 'v'.repeat(63);
/** The accounted size of a key from keysNamed() with the value VALUE. */
export const KEY_BYTES = 5 + VALUE.length + KEY_OVERHEAD_BYTES;

export function keysNamed(letter: string, count: number): string[] {
  return Array.from({ length: count }, (_, n) => `${letter}${String(n).padStart(4, '0')}`);
}

type Target = RedisClient | string;

export class CacheScenario extends RedisScenario {
  static override async begin(options: RedisClusterOptions = {}, nodes = 3, seed = 1) {
    const world = new SimWorld(seed);
    return new CacheScenario(
      await RedisCluster.started(world, nodes, { storage: {}, purgePauseMs: 60_000, ...options }),
    );
  }

  async configure(name: string, ...pairs: readonly Word[]): Promise<void> {
    equal(await this.send(name, 'CONFIG', 'SET', ...pairs), 'OK');
  }

  /** Sends the commands as one pipeline. */
  async pipeline(to: Target, commands: readonly (readonly Word[])[]): Promise<Value[]> {
    const client = typeof to === 'string' ? this.cluster.connect(to) : to;
    const replies = await this.world.settle(Promise.all(commands.map((c) => client.send(...c))));
    if (client !== to) client.close();
    return replies;
  }

  async write(to: Target, keys: readonly string[], ...options: readonly Word[]): Promise<void> {
    const commands = keys.map((key) => ['SET', key, VALUE, ...options]);
    for (const reply of await this.pipeline(to, commands)) equal(reply, 'OK');
  }

  read(to: Target, keys: readonly string[]): Promise<Value[]> {
    return this.pipeline(
      to,
      keys.map((key) => ['GET', key]),
    );
  }

  /** Returns the keys that exist, without marking them as used. */
  async existingKeys(keys: readonly string[], name = 'n2'): Promise<string[]> {
    const commands = keys.map((key) => ['EXISTS', key]);
    const replies = await this.pipeline(name, commands);
    return keys.filter((_, at) => replies[at] === 1);
  }

  async errorOf(to: Target, ...words: readonly Word[]): Promise<string> {
    const reply = await this.send(to, ...words);
    ok(reply instanceof ReplyError, `${words.join(' ')} answered ${reply}`);
    return reply.text;
  }

  async info(name: string, field: string): Promise<number> {
    const text = String(await this.send(name, 'INFO'));
    return Number(new RegExp(`^${field}:(\\d+)`, 'm').exec(text)?.[1]);
  }

  /** Returns the number of evicted keys, summed over the nodes that are up. */
  async evictedKeys(): Promise<number> {
    let sum = 0;
    for (const name of this.cluster.names) {
      if (this.cluster.node(name) !== undefined) sum += await this.info(name, 'evicted_keys');
    }
    return sum;
  }
}
