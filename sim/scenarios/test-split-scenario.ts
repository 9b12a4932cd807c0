// Five simulated nodes for directed tests of network splits. All keys with the hash tag {a} have
// the same three primaries and the same two fallbacks.

import { match, ok } from 'node:assert/strict';
import { DEFAULT_KEYSPACE, type Keyspace } from '../../src/dynamo/protocol/keyspace.ts';
import { ReplyError, type Value } from '../cluster/redis-client.ts';
import { RedisCluster } from '../cluster/redis-cluster.ts';
import { SimWorld } from '../world/sim-host.ts';
import { RedisScenario } from './test-scenario.ts';

/** Long enough for the failure detector to notice a change, and for hints to be delivered. */
export const SETTLE_MS = 5_000;

export class SplitScenario extends RedisScenario {
  readonly primaries = this.cluster.holders('0/{a}') as [string, string, string];
  readonly fallbacks = this.#allExcept(this.primaries);

  static async start(settings: Partial<Keyspace> = {}): Promise<SplitScenario> {
    const keyspaces = [{ ...DEFAULT_KEYSPACE, ...settings }];
    const cluster = await RedisCluster.started(new SimWorld(1), 5, { storage: {}, keyspaces });
    await cluster.world.runFor(SETTLE_MS);
    return new SplitScenario(cluster);
  }

  /** Sends a command whose words are separated by spaces. */
  run(node: string, command: string): Promise<Value> {
    return this.send(node, ...command.split(' '));
  }

  /** Expects an error which says that the command had no effect. */
  async expectRefusal(node: string, command: string): Promise<void> {
    const reply = await this.run(node, command);
    ok(reply instanceof ReplyError, `${command} on ${node} returned ${reply}`);
    match(reply.text, /^(NOREPLICAS|CLUSTERDOWN) .*safe to retry/, `${command}: ${reply.text}`);
  }

  /** Separates two sets of nodes, and waits until they have noticed it. */
  async split(side: readonly string[], others = this.#allExcept(side)): Promise<void> {
    await this.world.runFor(200);
    this.world.network.partition(side, others);
    await this.world.runFor(SETTLE_MS);
  }

  /** Restores the links between a node and some other nodes, without waiting. */
  reconnect(node: string, others: readonly string[]): void {
    for (const other of others) {
      this.world.network.heal(node, other);
      this.world.network.heal(other, node);
    }
  }

  async heal(): Promise<void> {
    this.world.network.healAll();
    await this.world.runFor(SETTLE_MS);
  }

  #allExcept(names: readonly string[]): readonly string[] {
    return this.cluster.names.filter((name) => !names.includes(name));
  }
}
