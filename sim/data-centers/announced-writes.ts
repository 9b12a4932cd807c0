// Clients that write a new key, wait for the reply, and then publish the key through any node of
// their data center. A subscriber in each other data center must find every key that it is told of.

import type { RedisDataCenters } from '../cluster/data-centers.ts';
import type { RedisClient, Value, Word } from '../cluster/redis-client.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { isError } from './clients.ts';

const CHANNEL = 'announced';
/** The mean pause between two writes in one data center. */
const PAUSE_MS = 700;
/** The keys expire, so that they disturb no other check. */
const LIFETIME_MS = 3_600_000;

export class AnnouncedWrites {
  /** The number of keys that subscribers have found. */
  foundCount = 0;
  readonly #sim: RedisDataCenters;
  readonly #random: SimRandom;
  readonly #report: (text: string) => void;
  #lastId = 0;

  constructor(sim: RedisDataCenters, report: (text: string) => void) {
    this.#sim = sim;
    this.#random = sim.world.random.fork('announced writes');
    this.#report = report;
  }

  /** Subscribes and begins to write. Returns a function that ends both. */
  async follow(sites: readonly string[]): Promise<() => void> {
    const end = new AbortController();
    const subscribers = await Promise.all(sites.map((site) => this.#subscribe(site, sites)));
    for (const site of sites) void this.#keepWriting(site, end.signal);
    return () => {
      end.abort();
      for (const subscriber of subscribers) subscriber.close();
    };
  }

  async #subscribe(site: string, sites: readonly string[]): Promise<RedisClient> {
    const subscriber = this.#connect(site);
    const channels = sites.filter((other) => other !== site).map((other) => `${CHANNEL}:${other}`);
    subscriber.onPush = ([kind, , key]) => {
      if (String(kind) === 'message') void this.#check(site, String(key));
    };
    for (const channel of channels) await subscriber.send('SUBSCRIBE', channel);
    return subscriber;
  }

  async #keepWriting(site: string, end: AbortSignal): Promise<void> {
    while (!end.aborted) {
      void this.#announce(site, `${CHANNEL}:${++this.#lastId}`);
      await this.#sim.world.sleep(this.#random.exponential(PAUSE_MS));
    }
  }

  /** A condition takes the write through the log. */
  async #announce(site: string, key: string): Promise<void> {
    const condition = this.#random.chance(0.3) ? ['NX'] : [];
    const reply = await this.#send(site, 'SET', key, 'new', 'PX', LIFETIME_MS, ...condition);
    if (reply === 'OK') await this.#send(site, 'PUBLISH', `${CHANNEL}:${site}`, key);
  }

  async #check(site: string, key: string): Promise<void> {
    const value = await this.#send(site, 'GET', key);
    if (value === null) this.#report(`the ${site} is told of ${key}, and does not find it`);
    else if (!isError(value)) this.foundCount += 1;
  }

  async #send(site: string, ...words: readonly Word[]): Promise<Value> {
    const client = this.#connect(site);
    const reply = await client.send(...words);
    client.close();
    return reply;
  }

  #connect(site: string): RedisClient {
    return this.#sim.cluster.connect(this.#random.pick(this.#sim.in(site)));
  }
}
