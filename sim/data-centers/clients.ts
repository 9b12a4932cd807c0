// The clients in each data center, and the record of their acknowledged writes.

import type { RedisDataCenters } from '../cluster/data-centers.ts';
import { ReplyError, type Value } from '../cluster/redis-client.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { type Commands, DATA_TYPES, type DataType } from './data-types.ts';

export interface Write {
  readonly type: DataType;
  readonly key: string;
  readonly id: string;
  /** The data center of the client. */
  readonly site: string;
  readonly sentMs: number;
  readonly acknowledgedMs: number;
}

/** The mean pause between two writes of one type in one data center. */
const PAUSE_MS = 3_000;
const NO_REPLY_MS = 30_000;
const NO_REPLY = new ReplyError(`NOREPLY within ${NO_REPLY_MS} ms`);
const LARGE_VALUE_BYTES = 10_000;

export class Clients {
  /** The acknowledged writes, except those that were lost with their data center. */
  acknowledged: Write[] = [];
  readonly #sim: RedisDataCenters;
  readonly #random: SimRandom;
  #lastId = 0;

  constructor(sim: RedisDataCenters) {
    this.#sim = sim;
    this.#random = sim.world.random.fork('clients');
  }

  start(sites: readonly string[]): void {
    for (const site of sites) for (const type of DATA_TYPES) void this.#keepWriting(site, type);
  }

  /** Sends the commands over a new connection. Returns the first error, or else the last reply. */
  async send(node: string, commands: Commands): Promise<Value> {
    const replies = await this.sendAll(node, commands);
    return replies.flat().find(isError) ?? (replies.at(-1) as Value);
  }

  async sendAll(node: string, commands: Commands): Promise<Value[]> {
    const { cluster, world } = this.#sim;
    const client = cluster.connect(node);
    const timeout = world.sleep(NO_REPLY_MS).then(() => commands.map(() => NO_REPLY));
    const replies = await Promise.race([client.sendTogether(commands), timeout]);
    client.close();
    return replies;
  }

  /** Writes a new item through a node, and records it if it is acknowledged. */
  async write(node: string, type: DataType): Promise<Write | ReplyError> {
    const site = this.#sim.siteOf(node) as string;
    const key = `${site}:${type.name}`;
    const id = String(++this.#lastId);
    const sentMs = this.#sim.world.nowMs;
    const reply = await this.send(node, type.write(key, id));
    if (isError(reply)) return reply;
    const write = { type, key, id, site, sentMs, acknowledgedMs: this.#sim.world.nowMs };
    this.acknowledged.push(write);
    return write;
  }

  /** Sends strings that cannot be compressed at a steady rate, until `signal` aborts. */
  async fillLink(site: string, bytesPerSecond: number, signal: AbortSignal): Promise<void> {
    const { world } = this.#sim;
    while (!signal.aborted) {
      const value = this.#random.bytes(LARGE_VALUE_BYTES);
      const node = this.#random.pick(this.#sim.in(site));
      void this.send(node, [['SET', `${site}:large:${++this.#lastId}`, value]]);
      await world.sleep((1_000 * LARGE_VALUE_BYTES) / bytesPerSecond);
    }
  }

  async #keepWriting(site: string, type: DataType): Promise<void> {
    for (;;) {
      const nodes = this.#sim.in(site);
      if (nodes.length > 0) await this.write(this.#random.pick(nodes), type);
      await this.#sim.world.sleep(this.#random.exponential(PAUSE_MS));
    }
  }
}

export function isError(reply: unknown): reply is ReplyError {
  return reply instanceof ReplyError;
}
