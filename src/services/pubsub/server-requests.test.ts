import assert from 'node:assert/strict';
import { it } from 'node:test';
import fc from 'fast-check';
import { mutants, readOrExpectedError } from '../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../test/support/inputs/test-repeats.ts';
import type { Reply } from '../../commands/replies/reply.ts';
import type { Listener, Scope } from '../../sessions/listener.ts';
import { Channels } from './channels.ts';
import {
  allNames,
  encodeServerRequest,
  handleServerRequest,
  type ServerRequest,
  type ServerRequestContext,
  sumOf,
} from './server-requests.ts';

const [news, other] = [Buffer.from('news'), Buffer.from([255, 0])];

class RecordingListener implements Listener {
  listening: Listener['listening'];
  readonly received: (readonly Reply[])[] = [];

  push(message: readonly Reply[]): void {
    this.received.push(message);
  }
}

function listening(
  ...topics: readonly (readonly [Scope, Buffer])[]
): [ServerRequestContext, RecordingListener] {
  const channels = new Channels();
  const listener = new RecordingListener();
  for (const [scope, name] of topics) channels.join(listener, scope, name);
  const news = { respond: () => Buffer.alloc(0) };
  return [{ channels, tracking: { news } }, listener];
}

const REQUESTS: readonly ServerRequest[] = [
  { kind: 'publish', scope: 'channels', channel: news, message: other },
  { kind: 'publish', scope: 'shardChannels', channel: other, message: news },
  { kind: 'count', scope: 'channels', names: [other, news] },
  { kind: 'names', scope: 'patterns' },
  { kind: 'events', messages: [{ channel: news, message: other }] },
];

it('a message is delivered for each channel and pattern that it matches', () => {
  const [server, listener] = listening(['channels', news], ['patterns', Buffer.from('n*')]);
  const response = handleServerRequest(server, encodeServerRequest(REQUESTS[0] as ServerRequest));
  assert.deepEqual(sumOf([5], [response]), [7]);
  assert.deepEqual(listener.received, [
    ['message', news, other],
    ['pmessage', Buffer.from('n*'), news, other],
  ]);
  server.channels.leaveAll(listener);
  assert.equal(server.channels.publish('channels', news, other), 0);
});

it('counts are added up, and names are collected', () => {
  const [server] = listening(['channels', news], ['patterns', other]);
  const send = (index: number) =>
    handleServerRequest(server, encodeServerRequest(REQUESTS[index] as ServerRequest));
  assert.deepEqual(sumOf([1, 1], [send(2), send(2)]), [1, 3]);
  assert.deepEqual([...allNames(['news'], [send(3), send(3)])], [news, other, other]);
});

it('events are delivered', () => {
  const [server, listener] = listening(['channels', news]);
  handleServerRequest(server, encodeServerRequest(REQUESTS[4] as ServerRequest));
  assert.deepEqual(listener.received, [['message', news, other]]);
});

it('a malformed request is rejected', () => {
  const samples = REQUESTS.map((request) => Buffer.from(encodeServerRequest(request)));
  const property = fc.property(mutants(samples), (request) => {
    const [server] = listening(['channels', news]);
    readOrExpectedError(() => handleServerRequest(server, request), ['BAD_BYTES']);
  });
  fc.assert(property, casesOf(1_000));
});
