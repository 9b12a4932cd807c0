// Connects the recorders of histories to simulated nodes.

import type { Reply, Words } from '../../test/support/histories/history.ts';
import type { RaceTarget } from '../../test/support/key-races/key-races.ts';
import { type RedisClient, ReplyError, type Value } from './redis-client.ts';
import type { RedisCluster } from './redis-cluster.ts';

/** A blocking command reaches its leaders in this time, even if they have yet to be elected. */
const BLOCKING_MS = 200;
const LINK_DELAYS_MS = [0.1, 0.1, 1, 4];

interface TargetOptions {
  readonly database: number;
  readonly nodeOf: (connection: number) => string;
  /** The period of `nodeOf`, if it is not the number of nodes. */
  readonly nodeCount?: number;
}

/** Each target sets other delays between the nodes. */
export class SimulatedTarget implements RaceTarget {
  readonly #cluster: RedisCluster;
  readonly #options: TargetOptions;
  readonly #clients = new Map<number, RedisClient>();

  constructor(cluster: RedisCluster, options: TargetOptions) {
    this.#cluster = cluster;
    this.#options = options;
    const { names, world } = cluster;
    for (const from of names) {
      for (const to of names.filter((name) => name !== from)) {
        world.network.setLink(from, to, { delayMsMin: world.random.pick(LINK_DELAYS_MS) });
      }
    }
  }

  get nodeCount(): number {
    return this.#options.nodeCount ?? this.#cluster.names.length;
  }

  async send(connection: number, commands: readonly Words[]): Promise<Reply[]> {
    let client = this.#clients.get(connection);
    if (client === undefined) {
      client = this.#cluster.connect(this.#options.nodeOf(connection));
      this.#clients.set(connection, client);
      await client.send('SELECT', this.#options.database);
    }
    return (await client.sendTogether(commands)).map(decodeReply);
  }

  untilBlocked(): Promise<void> {
    return this.pause(BLOCKING_MS);
  }

  pause(ms: number): Promise<void> {
    return this.#cluster.world.sleep(ms);
  }

  readClocks() {
    const { names, world } = this.#cluster;
    const clocksMs = names.map((name) => world.node(name).quartz.wallMs());
    return { slowestMs: Math.min(...clocksMs), fastestMs: Math.max(...clocksMs) };
  }

  close(): void {
    for (const client of this.#clients.values()) client.close();
  }
}

function decodeReply(value: Value): Reply {
  if (Array.isArray(value)) return value.map(decodeReply);
  return value instanceof ReplyError ? `-${value.text}` : (value as Reply);
}
