// Collects the keyspace events that a command causes in a cluster and in a reference server.

import type { TestContext } from 'node:test';
import { FILLER_DATABASE } from '../support/shapes/shaped-cluster.ts';
import type { Observed } from './test-intended-differences.ts';
import { ServerPair, type Servers } from './test-server-pair.ts';
import { itemsOf, textOf, type WireClient, type Words } from './test-wire-client.ts';

export const EVENT_PATTERN = '__key*';
/** These commands write their keys concurrently. */
export const UNORDERED_EVENTS = /^(del|unlink|mset)/i;
const END_CHANNEL = '__keys';

/**
 * Returns the events that `listener`, a subscriber of EVENT_PATTERN, has received for the commands
 * of `writer` since the last call. Expiry events are left out, because their time is unspecified.
 */
export async function takeEvents(writer: WireClient, listener: WireClient): Promise<string[]> {
  await writer.call('PUBLISH', END_CHANNEL, '');
  const events: string[] = [];
  while (true) {
    const [, , channel = '', message] = itemsOf(await listener.next()).map(textOf);
    if (channel === END_CHANNEL) return events;
    if (channel.endsWith(':expired') || message === 'expired') continue;
    if (channel.includes(`@${FILLER_DATABASE}_`)) continue;
    events.push(`${channel.replaceAll('__', '')} ${message}`);
  }
}

export class EventComparison {
  readonly #writers: ServerPair;
  readonly #listeners: ServerPair;

  private constructor(t: TestContext, servers: Servers) {
    this.#writers = new ServerPair(t, servers, 0);
    this.#listeners = new ServerPair(t, servers, 1);
  }

  static async start(t: TestContext, servers: Servers): Promise<EventComparison> {
    const comparison = new EventComparison(t, servers);
    await comparison.#writers.call('CONFIG', 'SET', 'notify-keyspace-events', 'KEAmn');
    await comparison.#listeners.call('PSUBSCRIBE', EVENT_PATTERN);
    return comparison;
  }

  /** Sends a command to both servers, and returns its events instead of its replies. */
  async call(...words: Words): Promise<Observed> {
    await this.#writers.call(...words);
    const describe = async (side: 'ours' | 'theirs') => {
      const events = await takeEvents(this.#writers[side], this.#listeners[side]);
      if (UNORDERED_EVENTS.test(words[0] ?? '')) events.sort();
      return `events ${events.join(', ')}`;
    };
    return { words, ours: await describe('ours'), theirs: await describe('theirs') };
  }
}
