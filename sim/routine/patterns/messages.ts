// A client publishes a few messages in order, in one of three ways. A connection orders its own
// messages, and a key orders those of the scripts and transactions that write it.

import type { Command } from '../clients.ts';
import { CHANNEL } from '../subscribers.ts';
import type { Round } from './pattern.ts';

const TEXTS = ['1', '2', '3'];
const THINK_MS = 30;
const SCRIPT = `redis.call('SET', KEYS[1], ARGV[2], 'PX', 5000)
  return redis.call('PUBLISH', ARGV[1], ARGV[2])`;

export async function playMessages(round: Round): Promise<void> {
  const { clients, id, random, subscribers, world } = round;
  const fromMs = world.nowMs;
  const messages = TEXTS.map((text) => `${id} ${text}`);
  const publish = (message: string) => ['PUBLISH', CHANNEL, message];
  const pipelines = random.pick<Command[][]>([
    [messages.map(publish)],
    messages.map((message) => [['EVAL', SCRIPT, 1, id, CHANNEL, message]]),
    messages.map((each) => [['MULTI'], ['SET', id, each, 'PX', 5_000], publish(each), ['EXEC']]),
  ]);
  for (const pipeline of pipelines) {
    await world.sleep(random.exponential(THINK_MS));
    await clients.pipeline(pipeline);
  }
  subscribers.expect({ topic: 'messages', name: id, texts: TEXTS, fromMs });
}
