// Sends the commands of testdata/ to redis-server and to our server, and compares the keyspace
// events that each publishes.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { after, before, it } from 'node:test';
import type { RespServer } from '../../src/server/resp/resp-server.ts';
import { startTestServer } from '../support/server/test-resp-server.ts';
import { isAvailable, requires } from '../support/tools.ts';
import { TestRedisServer } from './test-redis-server.ts';

const TRANSCRIPTS = ['strings', 'counters', 'ranges', 'bits', 'keys', 'expiry', 'transfer'];

/** Intended differences from Redis, and their reasons. */
const DIFFERENCES: Readonly<Record<string, readonly string[]>> = {
  // A key that is named twice is written once.
  'MSET x 1 x 2': ['keyevent 0 set x', 'keyspace 0 x set'],
  'MSETNX {x}4 a {x}4 b': [
    'keyevent 0 new {x}4',
    'keyevent 0 set {x}4',
    'keyspace 0 {x}4 new',
    'keyspace 0 {x}4 set',
  ],
  // A value is written although the change to it failed.
  'BITFIELD m OVERFLOW FAIL INCRBY u2 102 1': ['keyspace 0 m setbit', 'keyevent 0 setbit m'],
};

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

/** A connection that sends lines and collects what it receives. */
class LineClient {
  readonly #socket: Socket;
  #received = '';
  #onData: () => void = () => undefined;

  constructor(port: number) {
    this.#socket = connect(port, '127.0.0.1');
    this.#socket.on('data', (chunk) => {
      this.#received += chunk.toString('latin1');
      this.#onData();
    });
  }

  send(line: string): void {
    this.#socket.write(`${line}\r\n`);
  }

  /** Waits for `word` and returns everything received before it. */
  async until(word: string): Promise<string> {
    while (!this.#received.includes(word)) {
      await new Promise<void>((resolve) => {
        this.#onData = resolve;
      });
    }
    const end = this.#received.indexOf(word);
    const received = this.#received.slice(0, end);
    this.#received = this.#received.slice(end + word.length);
    return received;
  }

  end(): void {
    this.#socket.destroy();
  }
}

const EVENT = /__(keyspace|keyevent)@(\d+)__:(.*)\r\n.*\r\n(.*)/g;

/** Returns the events that each line causes, such as `set k`. */
async function eventsOf(port: number, classes: string, lines: readonly string[]) {
  const writer = new LineClient(port);
  const listener = new LineClient(port);
  writer.send(`CONFIG SET notify-keyspace-events ${classes}`);
  writer.send('FLUSHALL');
  writer.send('PING ready');
  await writer.until('ready');
  listener.send('PSUBSCRIBE __key*');
  await listener.until(':1\r\n');
  const lists: { readonly line: string; readonly events: readonly string[] }[] = [];
  for (const [index, line] of lines.entries()) {
    writer.send(line);
    writer.send(`PING done${index}.`);
    await writer.until(`done${index}.`);
    writer.send(`PUBLISH __keys end${index}.`);
    const received = (await listener.until(`end${index}.`)).matchAll(EVENT);
    const all = [...received].map((each) => each.slice(1).join(' '));
    // Ignore expiry events: Redis emits them when a key is read, but Kvorum from the key's leader.
    const events = all.filter((event) => !event.includes('expired'));
    // The keys of one command are written in no particular order.
    lists.push({ line, events: line.startsWith('MSET') ? events.sort() : events });
  }
  for (const each of [writer, listener]) each.end();
  return lists;
}

for (const name of TRANSCRIPTS) {
  it(`${name}: the events equal redis-server's`, requires('redis7'), async () => {
    const file = new URL(`testdata/${name}.txt`, import.meta.url);
    const lines = readFileSync(file, 'latin1').trimEnd().split('\n');
    const theirs = await eventsOf(redis.port, 'KEAmn', lines);
    const ours = await eventsOf(Number(kvorum.address.split(':')[1]), 'KEAmn', lines);
    const expected = theirs.map(({ line, events }) => {
      return { line, events: DIFFERENCES[line] ?? events };
    });
    assert.deepEqual(ours, expected);
  });
}
