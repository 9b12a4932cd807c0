// A client of the active-active run. It stays in its data center, sends one operation at a time,
// and connects to another node there after a failure.

import type { RedisDataCenters } from '../cluster/data-centers.ts';
import { type RedisClient, ReplyError, type Value } from '../cluster/redis-client.ts';
import { outcomeOf, withinTimeout } from '../workloads/workload.ts';
import type { SimRandom } from '../world/sim-random.ts';
import type { Request, Round } from './history.ts';
import { CALL, type Operation } from './key-commands.ts';

export interface Exchange {
  readonly request: Request;
  readonly reply: Value;
}

export interface ConnectionOptions {
  readonly round: Round;
  readonly site: string;
  readonly random: SimRandom;
  readonly onExchange: (exchange: Exchange) => void;
}

const CHANGE_NODE_CHANCE = 0.2;

export class Connection {
  readonly #sim: RedisDataCenters;
  readonly #options: ConnectionOptions;
  #client: RedisClient | undefined;

  constructor(sim: RedisDataCenters, options: ConnectionOptions) {
    this.#sim = sim;
    this.#options = options;
  }

  async send({ commands, needsMajority }: Operation): Promise<Exchange> {
    const { world } = this.#sim;
    const { onExchange, round, site } = this.#options;
    const client = this.#connect();
    const sentMs = world.nowMs;
    const all = commands.length === 1 ? commands : [['MULTI'], ...commands, ['EXEC']];
    const reply = (await withinTimeout(world, client, client.sendTogether(all))).at(-1) as Value;
    const isWrongType = reply instanceof ReplyError && /^WRONGTYPE /.test(reply.text);
    const outcome = isWrongType ? 'ok' : outcomeOf(reply);
    const endMs = outcome === 'unknown' ? Number.POSITIVE_INFINITY : world.nowMs;
    const text = commands.map((words) => words.join(' ').replace(CALL, '…')).join(', ');
    const request = { text, round, node: client.node, site, needsMajority, sentMs, endMs, outcome };
    if (outcome !== 'ok') client.close();
    onExchange({ request, reply });
    return { request, reply };
  }

  close(): void {
    this.#client?.close();
  }

  #connect(): RedisClient {
    const { random, site } = this.#options;
    if (this.#client?.isClosed === false && !random.chance(CHANGE_NODE_CHANCE)) return this.#client;
    this.close();
    const { cluster } = this.#sim;
    const near = cluster.allMembers().filter((name) => this.#sim.siteOf(name) === site);
    const running = near.filter((name) => cluster.names.includes(name) && cluster.server(name));
    this.#client = cluster.connect(random.pick(running.length > 0 ? running : near));
    return this.#client;
  }
}
