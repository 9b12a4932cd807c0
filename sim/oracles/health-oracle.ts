// Checks what the nodes tell an operator against what clients experience, once a fault has lasted
// for NOTICED_MS:
//
//   1. No node says "Healthy" unless every node can serve.
//   2. An operator who stops only the nodes that `safe-to-stop` releases never ends writes.

import { judgeHealth } from '../../src/cluster/node/conditions/condition.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import { ReplyError } from '../cluster/redis-client.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';

/** The time within which the manual promises that every node lists a fault. */
export const NOTICED_MS = 30_000;
/** After a stop, the other nodes have elected their leaders within this time. */
const FAILOVER_MS = 10_000;
const KEYS = Array.from({ length: 12 }, (_, index) => `probe:${index}`);
/** A value that needs a large frame. */
const PAGE = 'x'.repeat(4_000);

/** What an operator asks of a node. A canary answers from heartbeats alone. */
export interface Adviser {
  isHealthy(node: Node): boolean;
  mayStop(node: Node, name: string): Promise<boolean>;
}

export const REAL_ADVISER: Adviser = {
  isHealthy: (node) => judgeHealth(node.conditions(), node.served()) === 'healthy',
  mayStop: async (node, name) => (await node.members.reserveStop(name)).isSafe,
};

export class HealthOracle {
  readonly violations: string[] = [];
  readonly #cluster: RedisCluster;
  readonly #adviser: Adviser;

  constructor(cluster: RedisCluster, adviser: Adviser) {
    this.#cluster = cluster;
    this.#adviser = adviser;
  }

  /** Returns the nodes that say "Healthy". */
  listContent(): string[] {
    return this.#cluster.names.filter((name) => {
      const node = this.#cluster.node(name);
      return node !== undefined && this.#adviser.isHealthy(node);
    });
  }

  /** Returns the nodes through which plain writes, writes of the log and reads all succeed. */
  async listServing(): Promise<string[]> {
    const { names, world } = this.#cluster;
    const results = await world.settle(Promise.all(names.map((name) => this.#serves(name))));
    return names.filter((_, index) => results[index]);
  }

  /**
   * A node with a bad disk or link may still serve by way of other nodes. So the caller says
   * whether the cluster has a fault.
   */
  async checkVerdicts(hasFault: boolean): Promise<void> {
    const content = this.listContent();
    const serving = await this.listServing();
    const isSound = !hasFault && serving.length === this.#cluster.names.length;
    if (isSound || content.length === 0) return;
    this.violations.push(`${content} say "Healthy" despite a fault; ${serving} serve`);
  }

  /** Asks `adviser` whether `name` may stop, and obeys. Returns whether the node was stopped. */
  async stopIfReleased(name: string, adviser: string): Promise<boolean> {
    const cluster = this.#cluster;
    const asked = cluster.node(adviser);
    if (asked === undefined || cluster.node(name) === undefined) return false;
    if (!(await cluster.world.settle(this.#adviser.mayStop(asked, name)))) return false;
    // A frozen disk would not let the node close, so its service manager would kill it.
    cluster.crash(name);
    await cluster.world.runFor(FAILOVER_MS);
    if ((await this.listServing()).length === 0) {
      this.violations.push(`${adviser} has released ${name}, and then no node served all writes`);
    }
    return true;
  }

  async #serves(name: string): Promise<boolean> {
    const results = KEYS.map(async (key) => {
      const client = this.#cluster.connect(name);
      const replies = [
        await client.send('SET', key, PAGE),
        await client.send('HSET', `${key}:hash`, 'field', PAGE),
        await client.send('GET', key),
      ];
      client.close();
      return !replies.some((reply) => reply instanceof ReplyError);
    });
    return (await Promise.all(results)).every(Boolean);
  }
}
