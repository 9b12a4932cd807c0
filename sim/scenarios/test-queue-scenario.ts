// Simulated nodes for directed tests of queues. Of three nodes, n1 leads at the start.

import type { RedisClient, Value } from '../cluster/redis-client.ts';
import { RedisCluster, type RedisClusterOptions } from '../cluster/redis-cluster.ts';
import { SimWorld } from '../world/sim-host.ts';
import { RedisScenario } from './test-scenario.ts';

export interface Waiter {
  readonly client: RedisClient;
  readonly id: number;
  readonly reply: Promise<Value>;
}

/** A waiter that is not served within this time is given up. */
const SERVED_MS_MAX = 10_000;

export class QueueScenario extends RedisScenario {
  static async start(size = 3, options: RedisClusterOptions = {}): Promise<QueueScenario> {
    const cluster = await RedisCluster.started(new SimWorld(1), size, { storage: {}, ...options });
    const scenario = new QueueScenario(cluster);
    if (size === 3) for (const name of cluster.names) await scenario.run(name, 'LPOP first');
    return scenario;
  }

  /** Here and below, the words of a command are separated by spaces. */
  run(node: string, command: string): Promise<Value> {
    return this.send(node, ...command.split(' '));
  }

  pipeline(node: string, ...commands: readonly string[]): Promise<Value[]> {
    return this.world.settle(this.startPipeline(node, ...commands));
  }

  /** Sends commands on a new connection without advancing the simulation. */
  startPipeline(node: string, ...commands: readonly string[]): Promise<Value[]> {
    const client = this.cluster.connect(node);
    const replies = commands.map((command) => client.send(...command.split(' ')));
    return Promise.all(replies).finally(() => client.close());
  }

  /** Sends a blocking command, and gives it time to reach the leader. */
  async block(node: string, command: string): Promise<Waiter> {
    const client = this.cluster.connect(node);
    const id = (await this.send(client, 'CLIENT', 'ID')) as number;
    const reply = client.send(...command.split(' '));
    await this.world.runFor(100);
    return { client, id, reply };
  }

  repliesOf(waiters: readonly Waiter[]): Promise<Value[]> {
    this.world.after(SERVED_MS_MAX, 'the waiters give up', () => {
      for (const { client } of waiters) client.close();
    });
    return this.world.settle(Promise.all(waiters.map(({ reply }) => reply)));
  }
}
