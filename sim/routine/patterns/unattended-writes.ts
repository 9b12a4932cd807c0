// Clients that close their side of the connection right behind their writes: a script that pipes
// commands into `nc -N`, and a program that turns the replies off. Neither has timed out, so all
// their writes must take effect.

import type { Command } from '../clients.ts';
import { CHANNEL } from '../subscribers.ts';
import { expectReply, type Round } from './pattern.ts';

/** It exceeds the longest pause, so the old values are not newer than the writes that wait. */
const OLD_VALUE_AGE_MS = 2_500;
const ITEMS = ['1', '2', '3'];

export function playHalfClosedPipeline(round: Round): Promise<void> {
  return writeAndVerify(round, (commands) => round.clients.sendAndHalfClose(commands));
}

export function playWritesWithoutReplies(round: Round): Promise<void> {
  return writeAndVerify(round, (commands) => round.clients.sendWithoutReplies(commands));
}

async function writeAndVerify(
  round: Round,
  send: (commands: readonly Command[]) => Promise<unknown>,
): Promise<void> {
  const { clients, id, subscribers, world } = round;
  const key = (name: string) => `${id}:${name}`;
  const strings = ['old', 'twice', 'first', 'second', 'count', 'deleted'].map(key);
  await clients.send('MSET', key('old'), 'old', key('first'), 'old', key('deleted'), 'old');
  await world.sleep(OLD_VALUE_AGE_MS);

  const fromMs = world.nowMs;
  await send([
    ['SET', key('old'), 'new'],
    ['SET', key('twice'), 'old'],
    ...ITEMS.map((item) => ['RPUSH', key('list'), item]),
    ['SET', key('twice'), 'new'],
    ['MSET', key('first'), 'new', key('second'), 'new'],
    ['INCR', key('count')],
    ['DEL', key('deleted')],
    ['PUBLISH', CHANNEL, `${id} sent`],
  ]);
  subscribers.expect({ topic: 'messages', name: id, texts: ['sent'], fromMs });

  const replies = await clients.pipeline([
    ['MGET', ...strings],
    ['LRANGE', key('list'), 0, -1],
    ['DEL', ...strings, key('list')],
  ]);
  expectReply(round, replies.slice(0, 2), [['new', 'new', 'new', 'new', '1', null], ITEMS]);
}
