// A simulated cluster for directed tests of transactions across slots.

import type { Node } from '../../src/cluster/node/node.ts';
import { needsPlan } from '../../src/cluster/topology/partitions.ts';
import { withNextEpoch } from '../../src/cluster/topology/steps.ts';
import type { Value } from '../cluster/redis-client.ts';
import { RedisCluster, type RedisClusterOptions } from '../cluster/redis-cluster.ts';
import { SimWorld } from '../world/sim-host.ts';
import { RedisScenario } from './test-scenario.ts';

export class PartitionScenario extends RedisScenario {
  static async start(size: number, options: RedisClusterOptions = {}): Promise<PartitionScenario> {
    const cluster = await RedisCluster.started(new SimWorld(1), size, { storage: {}, ...options });
    return new PartitionScenario(cluster);
  }

  startPolicy(): void {
    for (const node of this.cluster.running()) node.partitionPolicy.start();
  }

  /** Moves 1 between two slots in a transaction. Returns the new balances, or an error. */
  async transfer(name: string, database = 0): Promise<Value> {
    const commands = [`SELECT ${database}`, 'MULTI', 'DECR {a}balance', 'INCR {b}balance'];
    const client = await this.connect(name, ...commands);
    const reply = await this.send(client, 'EXEC');
    client.close();
    return reply;
  }

  /** Gathers or spreads the default keyspace, and waits until all nodes know of that. */
  async setPartition(partition: 'none' | 'slots'): Promise<void> {
    await this.world.settle(this.#node('n1').members.setPartition('default', partition));
    const { epoch } = this.cluster.topology;
    await this.world.runUntil(() => this.cluster.running().every((n) => n.topology.epoch >= epoch));
  }

  /** Decides a topology with all voters, as a real cluster does before it serves. */
  async decideFirstTopology(): Promise<void> {
    await this.world.settle(this.#node('n1').changeTopology(withNextEpoch));
  }

  /** Returns what `kvorum status` would show of partitioning, without the times. */
  reports(name: string) {
    return this.#node(name)
      .members.report()
      .partitions.map(({ atMs, ...report }) => report);
  }

  isAtRest(): boolean {
    return this.cluster.running().every(({ topology }) => {
      return topology.placement.moving === undefined && !needsPlan(topology, topology.configured);
    });
  }

  #node(name: string): Node {
    return this.cluster.node(name) as Node;
  }
}
