// A workload for pub/sub and keyspace events. A subscriber on each node listens to a channel and to
// the events of the keys `event:*`, while a client on each node publishes and writes.
//
//   delivered twice     a subscriber got a message or an event more than once
//   out of order        messages of one connection overtook each other
//   false event         an event reported a write that was refused
//   not delivered       in a healthy cluster a subscriber missed a message or an event, or PUBLISH
//                       did not count all subscribers

import type { RedisClient } from '../cluster/redis-client.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { outcomeOf, type Workload } from './workload.ts';

const CHANNEL = 'news';
const EVENTS = '__keyspace@0__:';
const TTL_MS = 200;
/**
 * Time allowed for delivery. According to docs/reference/redis.md, the `expired` event usually
 * arrives within 0.2 seconds.
 */
const DELIVERY_MS = 500;

export class ChannelWorkload implements Workload {
  readonly findings: string[] = [];
  readonly #cluster: RedisCluster;
  readonly #random: SimRandom;
  /** Maps each node to its latest subscriber and the messages that the subscriber has received. */
  readonly #subscribers = new Map<string, { client: RedisClient; received: Set<string> }>();
  readonly #everReceived = new Set<string>();
  readonly #refusedKeys: string[] = [];
  #nextNumber = 1;

  constructor(cluster: RedisCluster) {
    this.#cluster = cluster;
    this.#random = cluster.world.random.fork('channels');
  }

  async prepare(): Promise<void> {
    await this.enableEvents();
    await this.#checkDelivery();
  }

  /**
   * Enables keyspace events. Must be called again only after all nodes have been down at the same
   * time.
   */
  async enableEvents(): Promise<void> {
    const client = this.#cluster.connect(this.#random.pick(this.#cluster.names));
    await client.send('CONFIG', 'SET', 'notify-keyspace-events', 'K$x');
    client.close();
  }

  async run(isFinished: () => boolean): Promise<void> {
    const runClient = async (name: string) => {
      while (!isFinished()) {
        const client = this.#cluster.connect(name);
        const publisher = this.#nextNumber++;
        do {
          await this.#cluster.world.sleep(this.#random.exponential(250));
          await this.#subscribe(name);
          const key = `event:${this.#nextNumber++}`;
          const publish = () =>
            client.send('PUBLISH', CHANNEL, `${publisher} ${this.#nextNumber++}`);
          const [written] = await Promise.all([client.send('SET', key, 'x'), publish(), publish()]);
          if (outcomeOf(written) === 'refused') this.#refusedKeys.push(key);
        } while (!client.isClosed && !isFinished());
      }
    };
    await Promise.all(this.#cluster.names.map(runClient));
  }

  async check(): Promise<void> {
    for (const key of this.#refusedKeys) {
      if (this.#everReceived.has(`${key} set`)) this.findings.push(`false event: ${key}`);
    }
    await this.#checkDelivery();
  }

  async #checkDelivery(): Promise<void> {
    const { names, world } = this.#cluster;
    for (const name of names) await this.#subscribe(name);
    const expected: string[] = [];
    for (const name of names) {
      const client = this.#cluster.connect(name);
      const message = `${this.#nextNumber++} 1`;
      const count = await client.send('PUBLISH', CHANNEL, message);
      if (count !== names.length)
        this.findings.push(`not delivered: PUBLISH on ${name} counted ${count} subscribers`);
      expected.push(message);
      // Use several keys, so that every node leads the slot of some key.
      for (let n = 0; n < 4; n++) {
        const key = `event:${this.#nextNumber++}`;
        await client.send('SET', key, 'x', 'PX', TTL_MS);
        expected.push(`${key} set`, `${key} expired`);
      }
      client.close();
    }
    // The writer's clock sets the expiry, and the leader's clock decides when it has passed.
    const clocks = this.#cluster.running().map((node) => node.wallMs());
    await world.sleep(TTL_MS + Math.max(...clocks) - Math.min(...clocks) + DELIVERY_MS);
    for (const name of names) {
      const missed = expected.filter((each) => !this.#subscribers.get(name)?.received.has(each));
      if (missed.length > 0)
        this.findings.push(`not delivered: the subscriber on ${name} missed ${missed}`);
    }
  }

  /** Connects a subscriber to the node, unless the node already has a connected subscriber. */
  async #subscribe(name: string): Promise<void> {
    if (this.#subscribers.get(name)?.client.isClosed === false) return;
    const client = this.#cluster.connect(name);
    const received = new Set<string>();
    const lastOf = new Map<number, number>();
    this.#subscribers.set(name, { client, received });
    client.onPush = (push) => {
      const isEvent = push[0] === 'pmessage';
      const text = isEvent ? `${String(push[2]).slice(EVENTS.length)} ${push[3]}` : String(push[2]);
      if (received.has(text)) this.findings.push(`delivered twice: "${text}" on ${name}`);
      received.add(text);
      this.#everReceived.add(text);
      if (isEvent) return;
      const [publisher = 0, number = 0] = text.split(' ').map(Number);
      if (number < (lastOf.get(publisher) ?? 0)) {
        this.findings.push(`out of order: message "${text}" on ${name}`);
      }
      lastOf.set(publisher, number);
    };
    await Promise.all([
      client.send('SUBSCRIBE', CHANNEL),
      client.send('PSUBSCRIBE', `${EVENTS}event:*`),
    ]);
  }
}
