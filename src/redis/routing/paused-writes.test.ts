import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { TestConnection } from '../../../test/support/server/test-connection.ts';
import { NodeStore } from '../../../test/support/server/test-node-store.ts';
import { sha1Of } from '../commands/scripts/script-cache.ts';

const READER = '#!lua flags=no-writes\\nreturn 1';
const LIBRARY =
  "#!lua name=lib\\nredis.register_function('writer', function() end) redis.register_function" +
  "{function_name='reader', callback=function() end, flags={'no-writes'}}";
const READS = [
  ...['GET a', `EVAL "${READER}" 0`, 'EVAL_RO "return 1" 0', 'FCALL reader 0'],
  `EVALSHA ${sha1Of(Buffer.from(READER.replace('\\n', '\n')))} 0`,
];
const WRITES = ['SET a 1', 'EVAL "return 1" 0', 'FCALL writer 0', 'PUBLISH c m', 'PFCOUNT h'];

test('CLIENT PAUSE WRITE delays the same commands as in Redis, also in a transaction', async () => {
  const client = new TestConnection(new NodeStore());
  const { diagnostics } = client.server;
  await client.run(`FUNCTION LOAD "${LIBRARY}"`);
  for (const line of [...READS, ...WRITES]) {
    for (const lines of [[line], ['MULTI', 'GET b', line, 'EXEC']]) {
      await client.run('CLIENT PAUSE 60000 WRITE');
      for (const earlier of lines.slice(0, -1)) await client.run(earlier);
      const replying = client.run(lines.at(-1) as string);
      await setImmediate();
      const isPaused = diagnostics.isPaused(client.session);
      diagnostics.resume();
      await replying;
      equal(isPaused, WRITES.includes(line), lines.join('; '));
    }
  }
});
