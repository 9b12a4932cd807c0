import { deepEqual, equal } from 'node:assert/strict';
import { on } from 'node:events';
import { connect } from 'node:net';
import { type TestContext, test } from 'node:test';
import { startTestServer } from '../../../../../test/support/server/test-resp-server.ts';
import { nodeClock } from '../../../../base/host/node-clock.ts';
import { splitAddress } from '../../../../base/ids.ts';

const PING = '*1\r\n$4\r\nPING\r\n';
const PONG = '+PONG\r\n';

/** Connects to a server that holds a lease, and counts the additional polls of that server. */
async function connectToHolder(t: TestContext) {
  const clock = nodeClock();
  const polls = t.mock.method(clock, 'afterNextPoll').mock;
  const server = await startTestServer({ clock });
  Object.defineProperty(server, 'holdsLease', { value: true });
  const socket = connect(splitAddress(server.address)).setNoDelay().setEncoding('latin1');
  t.after(() => {
    socket.destroy();
    return server.close();
  });
  const ping = async (count: number): Promise<void> => {
    let replies = '';
    socket.write(PING.repeat(count));
    for await (const [text] of on(socket, 'data')) {
      replies += text;
      if (replies.length >= count * PONG.length) break;
    }
    equal(replies, PONG.repeat(count));
  };
  await ping(1);
  polls.resetCalls();
  return { ping, polls, socket };
}

test('single commands need no additional poll, and a pipeline needs one', async (t) => {
  const { ping, polls } = await connectToHolder(t);
  for (let count = 0; count < 20; count++) await ping(1);
  equal(polls.callCount(), 0);
  await ping(16);
  equal(polls.callCount(), 1);
});

test('a client that closes its side after a long pipeline gets all replies', async (t) => {
  const { socket } = await connectToHolder(t);
  const words = Array.from({ length: 2_000 }, (_, at) => String(at).padStart(1_000, '0'));
  const replies = words.map((word) => `$${word.length}\r\n${word}\r\n`);
  socket.end(replies.map((bulk) => `*2\r\n$4\r\nECHO\r\n${bulk}`).join(''));
  deepEqual((await socket.toArray()).join(''), replies.join(''));
});
