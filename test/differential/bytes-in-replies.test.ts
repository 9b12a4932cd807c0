// Replies that echo an argument must echo its exact bytes. Each argument of each line in testdata/
// is replaced with bytes that change if they are decoded with the wrong encoding.

import { deepEqual, equal } from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { test } from 'node:test';
import { splitInlineWords } from '../../src/base/inline-words.ts';
import { RespWriter } from '../../src/redis/commands/replies/resp-writer.ts';
import { TestConnection } from '../support/server/test-connection.ts';
import { NodeStore } from '../support/server/test-node-store.ts';

const TRANSCRIPTS = new URL('testdata/', import.meta.url);
/**
 * Bytes that are invalid UTF-8 and include a Latin-1 capital and "à", whose second byte is a
 * Latin-1 space.
 */
const BYTES = Buffer.from('\xff\xc3\xa0', 'latin1');
/**
 * Matches corrupted echoes: U+FFFD, FF or C3 encoded as characters, and C3 converted to lower case.
 */
const MANGLED = /\xef\xbf\xbd|\xc3\xbf|\xc3\x83|\xff\xe3/;

async function encodedReply(client: TestConnection, words: readonly Buffer[]): Promise<string> {
  const writer = new RespWriter();
  writer.write(await client.runWords(words));
  return writer.take().toString('latin1');
}

test('no reply decodes an argument as text', async () => {
  const client = new TestConnection(await new NodeStore().open());
  const texts = readdirSync(TRANSCRIPTS).map((name) => readFileSync(new URL(name, TRANSCRIPTS)));
  const lines = [
    ...texts.join('').split('\n'),
    'KV.GET k R 1',
    'KV.PUT k v CONTEXT c',
    'DEBUG x',
    'CLIENT TRACKING ON BCAST PREFIX a PREFIX ""',
  ];
  const mangled: Record<string, string> = {};
  const seen = new Set<string>();
  for (const line of lines) {
    const words = splitInlineWords(Buffer.from(line)) ?? [];
    // These commands would block or lock out the following commands, or have binary replies.
    if (/^(CLIENT PAUSE|ACL SETUSER default|DUMP|FUNCTION DUMP)/i.test(line)) continue;
    for (const at of words.keys()) {
      const shape = [words[0], at > 1 && words[1], at > 2 && words[at - 1], at].join();
      if (seen.has(shape)) continue;
      seen.add(shape);
      const reply = await encodedReply(client, words.with(at, BYTES));
      if (MANGLED.test(reply)) mangled[`${line} (${at})`] = reply.slice(0, 100);
      await client.run('RESET');
    }
  }
  deepEqual(mangled, {});
});

test('lines that a script returns and errors that it catches keep their bytes', async () => {
  const client = new TestConnection(await new NodeStore().open());
  const run = (script: string) => {
    return encodedReply(client, [...['EVAL', script, '0'].map((word) => Buffer.from(word)), BYTES]);
  };
  const bytes = BYTES.toString('latin1');
  equal(await run('return {ok = ARGV[1]}'), `+${bytes}\r\n`);
  equal(await run("return {err = 'E \\n' .. ARGV[1]}"), `-E  ${bytes}\r\n`);
  equal(
    await run("return redis.pcall('expire', 'k', 1, ARGV[1])"),
    `-ERR Unsupported option ${bytes}\r\n`,
  );
});
