import assert from 'node:assert/strict';
import { it } from 'node:test';
import * as fc from 'fast-check';
import { mutants, readOrExpectedError } from '../../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import { callLink } from '../../../../test/support/server/test-peer-call.ts';
import { ServerLink } from '../../../cluster/node/server-link.ts';
import type { Reply } from '../../commands/replies/reply.ts';
import type { Listener, Scope } from '../../sessions/listener.ts';
import { Channels } from './channels.ts';
import {
  allNames,
  COUNT_SUBSCRIBERS,
  handleChannelCalls,
  LIST_SUBSCRIPTIONS,
  sumOf,
} from './server-requests.ts';

const news = Buffer.from('news');
const other = Buffer.from([255, 0]);

class RecordingListener implements Listener {
  listening: Listener['listening'];
  readonly received: (readonly Reply[])[] = [];

  push(message: readonly Reply[]): void {
    this.received.push(message);
  }
}

function listening(...topics: readonly (readonly [Scope, Buffer])[]) {
  const channels = new Channels();
  const listener = new RecordingListener();
  for (const [scope, name] of topics) channels.join(listener, scope, name);
  const link = new ServerLink();
  handleChannelCalls(link, channels);
  return { link, channels, listener };
}

const REQUESTS = {
  count: COUNT_SUBSCRIBERS.encode({ scope: 'channels', names: [other, news] }),
  names: LIST_SUBSCRIPTIONS.encode('patterns'),
};

it('a message is delivered for each channel and pattern that it matches', () => {
  const { channels, listener } = listening(['channels', news], ['patterns', Buffer.from('n*')]);
  assert.equal(channels.publish('channels', news, other), 2);
  assert.deepEqual(listener.received, [
    ['message', news, other],
    ['pmessage', Buffer.from('n*'), news, other],
  ]);
  channels.leaveAll(listener);
  assert.equal(channels.publish('channels', news, other), 0);
});

it('counts are added up, and names are collected', () => {
  const { link } = listening(['channels', news], ['patterns', other]);
  const counts = callLink(link, REQUESTS.count);
  const names = callLink(link, REQUESTS.names);
  assert.equal(names.toString('hex'), '0102ff00');
  assert.deepEqual(sumOf([1, 1], [counts, counts]), [1, 3]);
  assert.deepEqual([...allNames(['news'], [names, names])], [news, other, other]);
});

it('a malformed request is rejected', async () => {
  const samples = Object.values(REQUESTS).map(({ bytes }) => bytes);
  const property = fc.property(mutants(samples), (request) => {
    const { link } = listening(['channels', news]);
    readOrExpectedError(() => link.respond(request), ['BAD_BYTES']);
  });
  await fc.assert(property, casesOf(1_000));
});
