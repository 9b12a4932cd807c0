// A simulated cluster and a load into one of its keyspaces, for directed tests.

import { deepEqual, ok } from 'node:assert/strict';
import type { Host } from '../../src/base/host/host.ts';
import type { KeyspaceNumber } from '../../src/base/ids.ts';
import type { BatchResult } from '../../src/cluster/keyspace/bulk-load/load-batch.ts';
import type { BegunLoad } from '../../src/cluster/keyspace/bulk-load/loads.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import { LATEST } from '../cluster/cluster.ts';
import { encodeBatch, type SourceKey, sortBySlot } from '../cluster/load-batches.ts';
import type { Value, Word } from '../cluster/redis-client.ts';
import type { RedisCluster, RedisClusterOptions } from '../cluster/redis-cluster.ts';
import type { SimWorld } from '../world/sim-host.ts';
import { PageScenario } from './test-page-scenario.ts';

interface LoadOptions extends RedisClusterOptions {
  readonly size?: number;
  readonly keyspace?: KeyspaceNumber;
}

export class LoadScenario {
  readonly pages: PageScenario;
  readonly world: SimWorld;
  readonly cluster: RedisCluster;
  readonly keyspace: KeyspaceNumber;
  /** The time of the load that has begun last. */
  time = 0;

  constructor(pages: PageScenario, keyspace = LATEST) {
    this.pages = pages;
    this.world = pages.world;
    this.cluster = pages.cluster;
    this.keyspace = keyspace;
  }

  /** Starts a cluster, and begins a load. */
  static async start({ keyspace, size, ...options }: LoadOptions = {}): Promise<LoadScenario> {
    const scenario = new LoadScenario(await PageScenario.begin(size, options), keyspace);
    await scenario.begin();
    return scenario;
  }

  node(name = 'n1'): Node {
    return this.cluster.node(name) as Node;
  }

  async begin(): Promise<BegunLoad> {
    const begun = await this.world.settle(this.node().loads.begin(this.keyspace));
    ok(!('refusal' in begun), JSON.stringify(begun));
    this.time = begun.time;
    return begun;
  }

  end(): Promise<void> {
    return this.world.settle(this.node().loads.end(this.keyspace, this.time));
  }

  /** Sends a batch without advancing the simulation. */
  startBatch(batch: Buffer, name = 'n1'): Promise<BatchResult> {
    return this.node(name).loads.load({ keyspace: this.keyspace, time: this.time, batch });
  }

  /** Loads one batch, and returns the exceptions by their keys. */
  async load(keys: readonly SourceKey[], name = 'n1'): Promise<Record<string, string>> {
    const sorted = sortBySlot(keys);
    const result = await this.world.settle(this.startBatch(encodeBatch(sorted), name));
    deepEqual(result.keys, keys.length);
    return Object.fromEntries(result.exceptions.map(([at, why]) => [sorted[at]?.key, why]));
  }

  send(name: string, ...words: readonly Word[]): Promise<Value> {
    return this.pages.sendAll(name, [['SELECT', this.keyspace], words]);
  }

  /** Asserts that a client of the node reads the keys as the source has them. */
  async expect(keys: readonly SourceKey[], name = 'n1'): Promise<void> {
    for (const each of keys) {
      const { key } = each;
      if ('strings' in each) deepEqual(await this.send(name, 'GET', key), each.strings[0], key);
      else if ('elements' in each) {
        deepEqual(await this.send(name, 'LRANGE', key, 0, -1), each.elements, key);
      } else {
        const values = await this.send(name, 'HMGET', key, ...each.fields.map(([field]) => field));
        deepEqual(
          values,
          each.fields.map(([, value]) => value),
          key,
        );
      }
    }
  }

  /** Returns the objects and pages that a node would have after a power failure. */
  async readDisk(name: string) {
    const { objects, pages } = await this.world.settle(this.cluster.durableContents(name));
    return { objects, pages };
  }

  countLogLines(event: string): number {
    return this.world.logLines().filter((line) => line.event === event).length;
  }
}

/** Holds back the results of the jobs that write the tables of a load. */
export class TableGate {
  /** The number of tables that are written, and wait for open(). */
  waiting = 0;
  readonly #opened = Promise.withResolvers<void>();

  readonly saboteur = (host: Host): Host => {
    const start: Host['jobs']['start'] = (name, order) => {
      const job = host.jobs.start(name, order);
      if (name !== 'build') return job;
      return {
        done: job.done.finally(() => {
          this.waiting += 1;
          return this.#opened.promise;
        }),
        setPace: (bytesPerSecond) => job.setPace(bytesPerSecond),
        cancel: () => job.cancel(),
        abort: () => job.abort(),
      };
    };
    return { ...host, jobs: { start, close: () => host.jobs.close() } };
  };

  open(): void {
    this.#opened.resolve();
  }
}

export function createStrings(count: number, prefix = 'k'): SourceKey[] {
  return Array.from({ length: count }, (_, at) => ({ key: `${prefix}${at}`, strings: [`v${at}`] }));
}
