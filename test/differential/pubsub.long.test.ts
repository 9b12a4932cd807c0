// Sends the same pub/sub conversations to a cluster and to redis-server, and compares the bytes.

import assert from 'node:assert/strict';
import { connect, type Socket } from 'node:net';
import { it } from 'node:test';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';
import { useServers } from './test-server-pair.ts';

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

class LineClient {
  readonly #socket: Socket;
  received = '';

  constructor(port: number) {
    this.#socket = connect(port, '127.0.0.1');
    this.#socket.on('data', (chunk) => {
      this.received += chunk.toString('latin1');
    });
  }

  send(line: string): void {
    this.#socket.write(`${line}\r\n`);
  }

  /** Resolves when everything has arrived that the server sent before it read this PING. */
  async flush(): Promise<void> {
    this.send('PING barrier');
    await this.waitFor('barrier\r\n');
  }

  async waitFor(text: string): Promise<void> {
    await until(`${text} arrives`, () => this.received.includes(text), { everyMs: 1 });
  }

  async awaitClose(): Promise<void> {
    await until('the server closes', () => this.#socket.closed, { everyMs: 1 });
  }

  end(): void {
    this.#socket.destroy();
  }
}

/** Returns what both connections receive after each line. */
async function runConversation(
  ports: readonly [number, number],
  hello: string,
  lines: readonly string[],
): Promise<string[]> {
  const clients = [new LineClient(ports[0]), new LineClient(ports[1])] as const;
  const [first, second] = clients;
  const received: string[] = [];
  if (hello !== '') first.send(hello);
  await first.flush();
  for (const line of lines) {
    const [sender, other] = line.startsWith('2> ') ? [second, first] : [first, second];
    for (const client of clients) client.received = '';
    sender.send(line.replace('2> ', ''));
    await (line === 'QUIT' ? sender.awaitClose() : sender.flush());
    await other.flush();
    received.push(`${line}: ${first.received} | ${second.received}`);
  }
  // Unlike closing the socket, RESET confirms that the subscriptions have ended.
  if (!lines.includes('QUIT')) {
    first.received = '';
    first.send('RESET');
    await first.flush();
  }
  for (const client of clients) client.end();
  return received;
}

for (const hello of ['', 'HELLO 3']) {
  it(`pub/sub in ${hello === '' ? 'RESP2' : 'RESP3'}`, requires('redis7'), async (t) => {
    const { cluster, redis } = await useServers(t, 'redis7');
    const ports = [cluster.endpoint(0).port, cluster.endpoint(1).port] as const;
    for (const lines of CONVERSATIONS) {
      await t.test(lines.join(', '), async () => {
        const theirs = await runConversation([redis.port, redis.port], hello, lines);
        assert.deepEqual(await runConversation(ports, hello, lines), theirs);
      });
    }
  });
}
