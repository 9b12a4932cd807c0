// A simulated cluster whose keys are mostly in tables, in which a test lists keys and counts what
// that costs. Anti-entropy and purging are off by default.

import { deepEqual, ok } from 'node:assert/strict';
import { mock } from 'node:test';
import { RemotePeers } from '../../src/cluster/node/transport/remote-peers.ts';
import { MemtableEntries, TableEntries } from '../../src/parts/storage/scan-merge.ts';
import { BLOCK_BYTES } from '../../src/parts/storage/sstable/block.ts';
import { TablePieces } from '../../src/parts/storage/sstable/table-pieces.ts';
import { Table } from '../../src/parts/storage/sstable/table-reader.ts';
import { ValueFiles } from '../../src/parts/storage/values/value-files.ts';
import { ReplyError, type Word } from '../cluster/redis-client.ts';
import { RedisCluster, type RedisClusterOptions } from '../cluster/redis-cluster.ts';
import { SimWorld } from '../world/sim-host.ts';
import { RedisScenario } from './test-scenario.ts';

const PIPELINE = 500;
const PAGES_MAX = 5_000;
const HOUR_MS = 3_600_000;
const READ_REQUESTS = /^(read-(version|object|many)|compare-many|coordinate-(get|many))$/;
const LISTING_REQUESTS = /-(keys?|cursor|slots)$/;

export function keysOf(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, index) => `${prefix}${index}`);
}

export function assertSameKeys(actual: unknown, expected: readonly string[]): void {
  ok(Array.isArray(actual), JSON.stringify(actual));
  deepEqual(actual.toSorted(), expected.toSorted());
}

interface ScanPlan {
  readonly options?: readonly Word[];
  /** The nodes that get the pages in turn; by default all. */
  readonly nodes?: readonly string[];
  readonly afterPage?: (pages: number, keys: readonly string[]) => unknown;
}

export class ListingScenario extends RedisScenario {
  static async start(size: number, changes: RedisClusterOptions = {}): Promise<ListingScenario> {
    const storage = { memtableBytesMax: 256 * 1024 };
    const options = { storage, antiEntropyMs: HOUR_MS, purgePauseMs: HOUR_MS, ...changes };
    return new ListingScenario(await RedisCluster.started(new SimWorld(1), size, options));
  }

  /** Sends a command for each key: its name, the key, and the other words. */
  async sendForEach(keys: readonly string[], name: string, ...words: Word[]): Promise<void> {
    const client = this.cluster.connect('n1');
    for (let at = 0; at < keys.length; at += PIPELINE) {
      const commands = keys.slice(at, at + PIPELINE).map((key) => [name, key, ...words]);
      for (const reply of await this.world.settle(client.sendTogether(commands))) {
        ok(!(reply instanceof ReplyError), JSON.stringify(reply));
      }
    }
    client.close();
    await this.world.runFor(200);
  }

  async page(node: string, cursor: number, options: readonly Word[] = []) {
    const reply = await this.send(node, 'SCAN', String(cursor), ...options);
    ok(Array.isArray(reply), JSON.stringify(reply));
    return { cursor: Number(reply[0]), keys: reply[1] as string[] };
  }

  /** Runs a whole scan. It keeps the cursor in a double, as some clients do. */
  async scan({ options, nodes = this.cluster.names, afterPage }: ScanPlan = {}) {
    const keys: string[] = [];
    const cursors: number[] = [];
    while (cursors.at(-1) !== 0) {
      ok(cursors.length < PAGES_MAX, 'the scan ends');
      const node = nodes[cursors.length % nodes.length] as string;
      const page = await this.page(node, cursors.at(-1) ?? 0, options);
      keys.push(...page.keys);
      cursors.push(page.cursor);
      await afterPage?.(cursors.length, page.keys);
    }
    return { keys, cursors };
  }

  /** Returns the result of `work`, and what all nodes have read and requested meanwhile. */
  async measure<Result>(work: () => Promise<Result>) {
    const sources = [MemtableEntries, TableEntries].map(({ prototype }) => countEntries(prototype));
    const samples = mock.method(Table.prototype, 'readBlock').mock;
    const stretches = mock.method(TablePieces.prototype, 'readStretch').mock;
    const values = mock.method(ValueFiles.prototype, 'read').mock;
    const requests = mock.method(RemotePeers.prototype, 'sendRequest').mock;
    try {
      const result = await work();
      const kinds = requests.calls.map((call) => call.arguments[1].request.kind);
      return {
        result,
        entries: sources.reduce((sum, { count }) => sum + count, 0),
        sampledBlocks: samples.callCount(),
        /** The bytes that cursors have read from tables, as a number of blocks. */
        blocks:
          stretches.calls.reduce((sum, call) => sum + call.arguments[0].length, 0) / BLOCK_BYTES,
        largeValues: values.callCount(),
        keyReads: kinds.filter((kind) => READ_REQUESTS.test(kind)).length,
        requests: kinds.filter((kind) => LISTING_REQUESTS.test(kind)).length,
      };
    } finally {
      for (const each of [...sources, samples, stretches, values, requests]) each.restore();
    }
  }
}

/** Counts the calls of next(). A spy of node:test would record a stack trace for each of them. */
function countEntries(prototype: { next(): unknown }) {
  const { next } = prototype;
  const counter = { count: 0, restore: () => Object.assign(prototype, { next }) };
  prototype.next = function () {
    counter.count += 1;
    return next.call(this);
  };
  return counter;
}
