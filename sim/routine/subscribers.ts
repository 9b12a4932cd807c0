// The subscribers on each node, and the oracle of what they receive. The patterns divide their
// messages and keyspace events into short streams, such as the events of one key. A subscriber must
// receive exactly the messages of a stream, in order, if it was subscribed all through the stream.
// Any other subscriber must receive a part of them, without a gap.

import type { Value } from '../cluster/redis-client.ts';
import type { SimWorld } from '../world/sim-host.ts';
import { type Clients, type Command, UnknownOutcome } from './clients.ts';
import type { Findings, Rule } from './findings.ts';

/** The channel for messages of the form `STREAM TEXT`. The stream of an event is its key. */
export const CHANNEL = 'news';
const KEYSPACE_PREFIX = '__keyspace@0__:';

const SUBSCRIPTIONS = {
  messages: ['SUBSCRIBE', CHANNEL],
  events: ['PSUBSCRIBE', `${KEYSPACE_PREFIX}*`],
  'an unused channel': ['SUBSCRIBE', 'unused'],
  'an unused pattern': ['PSUBSCRIBE', 'unused:*'],
} as const satisfies Record<string, Command>;

type Topic = keyof typeof SUBSCRIPTIONS;

/** The time after a stream's end by which it has arrived. It exceeds the longest pause. */
export const DELIVERY_MS = 4_000;
const RECONNECT_MS = 500;

export interface Stream {
  readonly topic: 'messages' | 'events';
  readonly name: string;
  readonly texts: readonly string[];
  /** A time before the first message was caused. The stream ends when it is passed to expect(). */
  readonly fromMs: number;
  /** A text whose place in the stream the clients cannot know. It is counted apart. */
  readonly unordered?: string;
}

interface Subscriber {
  readonly node: string;
  readonly topic: Topic;
  readonly received: Map<string, string[]>;
  fromMs: number;
  untilMs: number;
}

export class Subscribers {
  /** The number of times that a subscriber had to receive a whole stream. */
  checkedCount = 0;
  readonly #world: SimWorld;
  readonly #clients: Clients;
  readonly #findings: Findings;
  readonly #topics: Topic[] = ['messages', 'an unused channel', 'an unused pattern'];
  readonly #subscribers: Subscriber[] = [];
  readonly #streams: (Stream & { readonly untilMs: number })[] = [];

  constructor(world: SimWorld, clients: Clients, findings: Findings) {
    this.#world = world;
    this.#clients = clients;
    this.#findings = findings;
  }

  subscribeOn(node: string): void {
    for (const topic of this.#topics) void this.#subscribe(node, topic);
  }

  /** Subscribes to keyspace events too, on the nodes that serve and on those that start later. */
  followKeyspaceEvents(): void {
    this.#topics.push('events');
    for (const node of this.#clients.nodes) void this.#subscribe(node, 'events');
  }

  expect(stream: Stream): void {
    this.#streams.push({ ...stream, untilMs: this.#world.nowMs });
  }

  check(): void {
    for (const stream of this.#streams) {
      for (const subscriber of this.#subscribers) {
        if (subscriber.topic !== stream.topic) continue;
        const untilMs = Math.min(subscriber.untilMs, this.#world.nowMs);
        const isWhole =
          subscriber.fromMs <= stream.fromMs && untilMs >= stream.untilMs + DELIVERY_MS;
        if (isWhole) this.checkedCount += 1;
        const received = subscriber.received.get(stream.name) ?? [];
        const rule = judgeStream(stream, received, isWhole);
        if (rule === undefined) continue;
        const text = `${stream.name} on ${subscriber.node}: [${received}], not [${stream.texts}]`;
        this.#findings.add(rule, text, stream.untilMs);
      }
    }
  }

  async #subscribe(node: string, topic: Topic): Promise<void> {
    const never = Number.POSITIVE_INFINITY;
    const subscriber = { node, topic, received: new Map(), fromMs: never, untilMs: never };
    this.#subscribers.push(subscriber);
    const client = this.#clients.connect(node, `the subscriber of ${topic}`, () => {
      subscriber.untilMs = this.#world.nowMs;
      if (this.#clients.isWithdrawn(node)) return;
      this.#world.after(RECONNECT_MS, 'a subscriber reconnects', () => {
        if (!this.#clients.isWithdrawn(node)) void this.#subscribe(node, topic);
      });
    });
    client.onPush = (push) => record(subscriber, push);
    try {
      await this.#clients.sendOn(client, [SUBSCRIPTIONS[topic]]);
      subscriber.fromMs = this.#world.nowMs;
    } catch (error) {
      if (!(error instanceof UnknownOutcome)) throw error;
    }
  }
}

function record({ received, topic }: Subscriber, push: readonly Value[]): void {
  const [channel, payload] = push.slice(-2) as [string, string];
  const [name, text] = (
    topic === 'events' ? [channel.slice(KEYSPACE_PREFIX.length), payload] : payload.split(' ')
  ) as [string, string];
  received.set(name, [...(received.get(name) ?? []), text]);
}

/** Returns the rule that the received texts violate, if any. */
function judgeStream(
  { texts, unordered }: Stream,
  received: readonly string[],
  isWhole: boolean,
): Rule | undefined {
  const count = (list: readonly string[], text: string) =>
    list.filter((each) => each === text).length;
  if (received.some((text) => count(received, text) > count(texts, text))) {
    return 'duplicate message';
  }
  if (isWhole && received.length < texts.length) return 'lost message';
  const join = (list: readonly string[]) => {
    return list.flatMap((text) => (text === unordered ? [] : `<${text}>`)).join('');
  };
  return join(texts).includes(join(received)) ? undefined : 'message out of order';
}
