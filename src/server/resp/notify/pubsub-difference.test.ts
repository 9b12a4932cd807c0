// Sends the same pub/sub conversations to our server and to redis-server, and compares the bytes.

import assert from 'node:assert/strict';
import { connect, type Socket } from 'node:net';
import { after, before, describe, it } from 'node:test';
import { isAvailable, requires } from '../../../../test/support/tools.ts';
import { until } from '../../../../test/support/until.ts';
import { TestRedisServer } from '../commands/test-redis-server.ts';
import type { RespServer } from '../resp-server.ts';
import { startTestServer } from '../test-resp-server.ts';

/**
 * Each line is sent once the reply to the previous line has arrived. `2>` marks a second
 * connection.
 */
const CONVERSATIONS: readonly (readonly string[])[] = [
  ['SUBSCRIBE a b a', '2> PUBLISH a hi', 'PING', 'PING x', 'GET a', 'UNSUBSCRIBE a c', 'PING'],
  ['PSUBSCRIBE a* ?c', 'SUBSCRIBE ab', '2> PUBLISH ab hi', '2> PUBSUB NUMPAT', 'PUNSUBSCRIBE a*'],
  ['SSUBSCRIBE s', '2> SPUBLISH s hi', '2> PUBLISH s hi', 'SUBSCRIBE s', 'SUNSUBSCRIBE', 'PING'],
  ['UNSUBSCRIBE', 'PUNSUBSCRIBE x', 'SUNSUBSCRIBE', 'PING'],
  ['SUBSCRIBE a b', '2> PUBSUB NUMSUB a b c', '2> PUBSUB CHANNELS b*', '2> PUBSUB CHANNELS x'],
  ['SSUBSCRIBE a', '2> PUBSUB SHARDNUMSUB a b', '2> PUBSUB SHARDCHANNELS', '2> PUBSUB CHANNELS'],
  ['SUBSCRIBE a', 'SELECT 0', 'PUBSUB NUMPAT', 'RESET', 'GET a', '2> PUBLISH a x'],
  ['PUBSUB NUMSUB', 'PUBSUB FOO', 'PUBSUB CHANNELS a b', 'SUBSCRIBE', 'PUBLISH a', 'PUBSUB'],
  ['SUBSCRIBE a', 'QUIT'],
];

let redis: TestRedisServer;
let kvorum: RespServer;

before(async () => {
  if (isAvailable('redis7')) redis = await TestRedisServer.start();
  kvorum = await startTestServer();
});

after(async () => {
  await redis?.stop();
  await kvorum.close();
});

class Talk {
  readonly #socket: Socket;
  heard = '';

  constructor(port: number) {
    this.#socket = connect(port, '127.0.0.1');
    this.#socket.on('data', (chunk) => {
      this.heard += chunk.toString('latin1');
    });
  }

  say(line: string): void {
    this.#socket.write(`${line}\r\n`);
  }

  /** Resolves when everything has arrived that the server sent before it read this PING. */
  async flush(): Promise<void> {
    this.say('PING barrier');
    await this.hear('barrier\r\n');
  }

  async hear(text: string): Promise<void> {
    await until(`${text} arrives`, () => this.heard.includes(text), { everyMs: 1 });
  }

  async awaitClose(): Promise<void> {
    await until('the server closes', () => this.#socket.closed, { everyMs: 1 });
  }

  end(): void {
    this.#socket.destroy();
  }
}

/** Returns what both connections receive after each line. */
async function heardFrom(port: number, hello: string, lines: readonly string[]): Promise<string[]> {
  const talks = [new Talk(port), new Talk(port)] as const;
  const [first, second] = talks;
  const heard: string[] = [];
  if (hello !== '') first.say(hello);
  await first.flush();
  for (const line of lines) {
    const [speaker, other] = line.startsWith('2> ') ? [second, first] : [first, second];
    for (const talk of talks) talk.heard = '';
    speaker.say(line.replace('2> ', ''));
    await (line === 'QUIT' ? speaker.awaitClose() : speaker.flush());
    await other.flush();
    heard.push(`${line}: ${first.heard} | ${second.heard}`);
  }
  for (const talk of talks) talk.end();
  return heard;
}

for (const hello of ['', 'HELLO 3']) {
  describe(hello === '' ? 'RESP2' : 'RESP3', () => {
    for (const lines of CONVERSATIONS) {
      it(lines.join(', '), requires('redis7'), async () => {
        const theirs = await heardFrom(redis.port, hello, lines);
        const port = Number(kvorum.address.split(':')[1]);
        assert.deepEqual(await heardFrom(port, hello, lines), theirs);
      });
    }
  });
}
