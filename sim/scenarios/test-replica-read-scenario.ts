// Data and counts for the tests of reads without the leader.

import { deepEqual } from 'node:assert/strict';
import { ItemReader } from '../../src/dynamo/protocol/messages/batch-items.ts';
import type { Request } from '../../src/dynamo/protocol/messages/messages.ts';
import { READS_UNTIL_HOT } from '../../src/dynamo/replication/hot-keys/hot-key-cache.ts';
import { requestsIn } from '../cluster/led-group.ts';
import type { Value } from '../cluster/redis-client.ts';
import type { RedisCluster, RedisClusterOptions } from '../cluster/redis-cluster.ts';
import { QueueScenario } from './test-queue-scenario.ts';

/** After this time, no write, reservation or failed attempt sends a read to the leader. */
export const QUIET_MS = 1_200;

export function countReplicaReads(cluster: RedisCluster) {
  const counts = { confirmed: 0, abandoned: 0, batches: 0 };
  for (const { fastPath, log } of cluster.running().map((node) => node.metrics())) {
    counts.confirmed += fastPath.replicaReads.confirmed;
    counts.abandoned += fastPath.replicaReads.abandoned;
    counts.batches += log.batches;
  }
  return counts;
}

/** Sends commands in one write. Returns their replies, their time, and what they have caused. */
export async function measure(cluster: RedisCluster, node: string, ...commands: readonly string[]) {
  const { world } = cluster;
  const before = countReplicaReads(cluster);
  const client = cluster.connect(node);
  const startMs = world.nowMs;
  const replies = await client.sendTogether(commands.map((command) => command.split(' ')));
  client.close();
  const after = countReplicaReads(cluster);
  return {
    replies,
    tookMs: world.nowMs - startMs,
    confirmed: after.confirmed - before.confirmed,
    abandoned: after.abandoned - before.abandoned,
    batches: after.batches - before.batches,
  };
}

/** Returns the command that writes a hash of many pages, in which the field `f` is `old`. */
export function writeLargeHash(key: string, fieldCount = 600): string {
  const fields = Array.from({ length: fieldCount }, (_, at) => `f${at} ${'v'.repeat(200)}`);
  return `HSET ${key} f old ${fields.join(' ')}`;
}

/** Of three nodes, n1 leads. The hashes `small` and `large` have a field `f` that is `old`. */
export class ReplicaReadScenario extends QueueScenario {
  static override async start(size = 3, options: RedisClusterOptions = {}) {
    const { cluster } = await QueueScenario.start(size, {
      antiEntropyMs: 600_000,
      requestMs: 3_000,
      ...options,
    });
    const scenario = new ReplicaReadScenario(cluster);
    await scenario.writeAndRest('HSET small f old', writeLargeHash('large'));
    return scenario;
  }

  async writeAndRest(...commands: readonly string[]): Promise<void> {
    await this.pipeline('n1', ...commands);
    await this.world.runFor(QUIET_MS);
  }

  /** Makes a node keep the head of `large`, and the pages that lead to `f`. */
  async heatLargeHash(node: string): Promise<void> {
    for (let count = 0; count <= READS_UNTIL_HOT; count++)
      await this.expectWithoutLeader(node, 'HGET large f', 'old');
  }

  measure(node: string, ...commands: readonly string[]) {
    return this.world.settle(measure(this.cluster, node, ...commands));
  }

  /** Returns the requests between the nodes during `work`, and the size of all frames. */
  async recordTraffic(work: () => Promise<unknown>) {
    const traffic = { requests: [] as Request[], comparedCount: 0, bytes: 0 };
    this.world.network.onFrame = (_from, _to, frame) => {
      traffic.bytes += frame.length;
      for (const request of requestsIn(frame)) {
        traffic.requests.push(request);
        if (request.kind !== 'compare-many') continue;
        const item = new ItemReader(request.keyspace, request.items);
        while (item.next()) traffic.comparedCount += 1;
      }
    };
    await work();
    this.world.network.onFrame = undefined;
    return traffic;
  }

  async expectWithoutLeader(node: string, command: string, reply: Value): Promise<void> {
    const { confirmed, replies } = await this.measure(node, command);
    deepEqual([node, command, replies, confirmed], [node, command, [reply], 1]);
  }

  async expectOnLeader(node: string, command: string, reply: Value): Promise<void> {
    const { confirmed, replies } = await this.measure(node, command);
    deepEqual([node, command, replies, confirmed], [node, command, [reply], 0]);
  }
}
