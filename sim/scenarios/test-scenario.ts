// Three simulated nodes for a directed test. Each command advances the simulation until its reply
// arrives.

import type { RedisClient, Value, Word } from '../cluster/redis-client.ts';
import { RedisCluster, type RedisClusterOptions } from '../cluster/redis-cluster.ts';
import { SimWorld } from '../world/sim-host.ts';

export class RedisScenario {
  readonly world: SimWorld;
  readonly cluster: RedisCluster;

  protected constructor(cluster: RedisCluster) {
    this.world = cluster.world;
    this.cluster = cluster;
  }

  static async begin(options: RedisClusterOptions = {}): Promise<RedisScenario> {
    return new RedisScenario(
      await RedisCluster.started(new SimWorld(1), 3, { storage: {}, ...options }),
    );
  }

  /** Sends a command on a connection, or on a new connection to the node of that name. */
  async send(to: RedisClient | string, ...words: readonly Word[]): Promise<Value> {
    const client = typeof to === 'string' ? this.cluster.connect(to) : to;
    const reply = await this.world.settle(client.send(...words));
    if (client !== to) client.close();
    return reply;
  }

  /**
   * Opens a connection to the node and sends the given commands, whose words are separated by
   * spaces.
   */
  async connect(name: string, ...commands: readonly string[]): Promise<RedisClient> {
    const client = this.cluster.connect(name);
    for (const command of commands) await this.send(client, ...command.split(' '));
    return client;
  }

  /** Kills a node, restarts it, and waits until it serves requests. */
  async restart(name: string): Promise<void> {
    this.cluster.crash(name);
    await this.world.settle(this.cluster.start(name));
    await this.world.runFor(3_000);
  }
}
