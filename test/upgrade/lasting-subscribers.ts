// A publisher and a subscriber on each node that stays up while another node is upgraded. They
// never reconnect, and each subscriber must receive every message once, in its client's order.

import { deepEqual } from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import type { RunningNode } from '../support/cluster-fixture.ts';
import { until } from '../support/until.ts';

const CHANNEL = 'lasting-news';
const PAUSE_MS = 50;

export async function publishDuring(nodes: readonly RunningNode[], action: () => Promise<void>) {
  const connect = ({ port }: RunningNode) => {
    return new Redis(port, '127.0.0.1', { retryStrategy: () => null });
  };
  const publishers = nodes.map(connect);
  const subscribers = nodes.map(connect);
  const inboxes = subscribers.map((subscriber) => {
    const messages: string[] = [];
    subscriber.on('message', (_, message) => messages.push(message));
    return messages;
  });
  let rounds = 0;
  let isRunning = true;
  const keepPublishing = async () => {
    for (; isRunning; rounds++) {
      const replies = publishers.map((each, at) => each.publish(CHANNEL, `${at} ${rounds}`));
      await Promise.all([...replies, sleep(PAUSE_MS)]);
    }
  };
  try {
    await Promise.all(subscribers.map((subscriber) => subscriber.subscribe(CHANNEL)));
    const tasks = [action().finally(() => (isRunning = false)), keepPublishing()];
    // The next step must not begin while either still runs.
    await Promise.allSettled(tasks);
    await Promise.all(tasks);
    const ended = nodes.filter((_, at) => subscribers[at]?.status !== 'ready');
    deepEqual(
      ended.map(({ name }) => name),
      [],
      'no subscriber is disconnected',
    );
    for (const messages of inboxes) {
      await until('all messages arrive', () => messages.length >= rounds * nodes.length);
      for (const at of publishers.keys()) {
        const published = Array.from({ length: rounds }, (_, round) => `${at} ${round}`);
        const received = messages.filter((message) => message.startsWith(`${at} `));
        deepEqual(received, published);
      }
    }
  } finally {
    for (const client of [...publishers, ...subscribers]) client.disconnect();
  }
}
