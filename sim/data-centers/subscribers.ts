// A subscriber and a publisher in each data center. Whatever happens to the other data centers, the
// subscriber must stay connected, and get all messages of its own side in order.

import type { RedisDataCenters } from '../cluster/data-centers.ts';
import type { RedisClient } from '../cluster/redis-client.ts';
import type { Rule } from './violation.ts';

const PAUSE_MS = 500;
/** The time within which a message arrives after the reply to its PUBLISH. */
const DELIVERY_MS = 100;

export class Subscribers {
  readonly #sim: RedisDataCenters;
  readonly #report: (rule: Rule, text: string) => void;

  constructor(sim: RedisDataCenters, report: (rule: Rule, text: string) => void) {
    this.#sim = sim;
    this.#report = report;
  }

  /** Subscribes and begins to publish. Returns a function that ends this and checks the result. */
  async follow(sites: readonly string[]): Promise<() => Promise<void>> {
    const end = new AbortController();
    const streams: Promise<void>[] = [];
    for (const site of sites) {
      const subscriber = this.#sim.cluster.connect(this.#sim.in(site)[0] as string);
      await subscriber.send('SUBSCRIBE', site);
      streams.push(this.#publishAndCheck(site, subscriber, end.signal));
    }
    return async () => {
      end.abort();
      await Promise.all(streams);
    };
  }

  async #publishAndCheck(site: string, subscriber: RedisClient, end: AbortSignal): Promise<void> {
    const { cluster, world } = this.#sim;
    const publisher = cluster.connect(this.#sim.in(site).at(-1) as string);
    for (let count = 1; !end.aborted; count++) {
      await publisher.send('PUBLISH', site, count);
      await world.sleep(DELIVERY_MS);
      const texts = subscriber.pushes.splice(0).map((push) => push.at(-1));
      if (subscriber.isClosed || texts.join() !== String(count)) {
        const what = subscriber.isClosed ? 'is disconnected' : `gets [${texts}] for ${count}`;
        this.#report('disturbed subscriber', `the subscriber on ${subscriber.node} ${what}`);
        break;
      }
      await world.sleep(PAUSE_MS);
    }
    publisher.close();
    subscriber.close();
  }
}
