// Sends every line of testdata/ to redis-server and to our commands. The RESP2 replies must be
// equal byte for byte, except for the lines that are listed here with our intended reply.

import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { after, before, it } from 'node:test';
import { splitInlineWords } from '../../src/base/inline-words.ts';
import { RespWriter } from '../../src/commands/replies/resp-writer.ts';
import { TestConnection } from '../support/server/test-connection.ts';
import { NodeStore } from '../support/server/test-node-store.ts';
import { isAvailable, requires } from '../support/tools.ts';
import { TestRedisServer } from './test-redis-server.ts';

const TRANSCRIPTS = new URL('testdata/', import.meta.url);

/** Intended differences from Redis, and their reasons. */
const DIFFERENCES: Readonly<Record<string, string>> = {
  // Redis echoes a name without wildcards as it was typed; we return the canonical parameter name.
  'CONFIG GET MaxMemory': '*2\r\n$9\r\nmaxmemory\r\n$1\r\n0\r\n',
  // Our hint follows the standard text.
  'SELECT a':
    '-ERR there is no keyspace "a" (There are: default (0), second (1). Add one with ' +
    'kvorum keyspace create.) [NO_SUCH_KEYSPACE]\r\n',
  'SELECT 99':
    '-ERR DB index is out of range (there are: default (0), second (1)) [NO_SUCH_KEYSPACE]\r\n',
  // An expiry in the year 292,277,026 is stored as the year 287,396: 53 bits of milliseconds.
  'PEXPIRETIME far': `:${Number.MAX_SAFE_INTEGER}\r\n`,
  // Redis has these commands only from 7.2 on.
  'CLIENT NO-TOUCH on': '+OK\r\n',
  'CLIENT SETINFO LIB-NAME ioredis': '+OK\r\n',
  'CLIENT SETINFO lib-ver "1 2"':
    '-ERR lib-ver cannot contain spaces, newlines or special characters.\r\n',
  'CLIENT SETINFO foo bar': "-ERR Unrecognized option 'foo'\r\n",
  // Redis runs without a cluster in this test.
  READONLY: '+OK\r\n',
  READWRITE: '+OK\r\n',
  ASKING: '+OK\r\n',
  'CLUSTER KEYSLOT foo': ':12182\r\n',
  'CLUSTER KEYSLOT {foo}bar': ':12182\r\n',
  'CONFIG GET appendonly': '*2\r\n$10\r\nappendonly\r\n$3\r\nyes\r\n',
};

/** Removes the notes of key specifications, because they are prose that we word differently. */
function withoutNoteTexts(reply: string): string {
  return reply.replace(/(\$5\r\nnotes\r\n)\$\d+\r\n.*/g, '$1');
}

let redis: TestRedisServer;
before(async () => {
  if (isAvailable('redis7')) redis = await TestRedisServer.start();
});
after(() => redis?.stop());

for (const name of readdirSync(TRANSCRIPTS)) {
  it(`${name}: replies equal redis-server's`, requires('redis7'), async (test) => {
    await redis.send([Buffer.from('RESET')]);
    await redis.send([Buffer.from('FLUSHALL')]);
    const client = new TestConnection(new NodeStore());
    let compared = 0;
    const different: Record<string, string> = {};
    for (const line of readFileSync(new URL(name, TRANSCRIPTS), 'utf8').trimEnd().split('\n')) {
      const words = splitInlineWords(Buffer.from(line, 'latin1')) ?? [];
      const writer = new RespWriter();
      writer.write(await client.runWords(words));
      compared++;
      const ours = withoutNoteTexts(writer.take().toString('latin1'));
      const theirs = withoutNoteTexts((await redis.send(words)).toString('latin1'));
      const expected = DIFFERENCES[line] ?? theirs;
      if (ours !== expected)
        different[line] = `ours ${JSON.stringify(ours)}, redis ${JSON.stringify(theirs)}`;
    }
    test.diagnostic(`${compared} replies`);
    assert.deepEqual(different, {});
  });
}
