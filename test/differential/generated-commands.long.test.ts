// Sends the same generated commands, valid and invalid, to redis-server and to our commands. The
// RESP2 replies must be equal byte for byte, and so must the value of the key afterwards.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { RespWriter } from '../../src/redis/commands/replies/resp-writer.ts';
import { isThorough, seedsFrom } from '../support/inputs/test-repeats.ts';
import { TestConnection } from '../support/server/test-connection.ts';
import { NodeStore } from '../support/server/test-node-store.ts';
import { isAvailable, requires } from '../support/tools.ts';
import { generateCommand } from './test-generated-commands.ts';
import { TestRedisServer } from './test-redis-server.ts';

const NEEDS = requires('redis7');
const COMMANDS_PER_SEED = 2_000;

let redis: TestRedisServer;
before(async () => {
  if (isAvailable('redis7')) redis = await TestRedisServer.start();
});
after(() => redis?.stop());

for (const seed of seedsFrom(1, isThorough ? 3 : 1)) {
  test(`${COMMANDS_PER_SEED} random commands match redis-server, seed ${seed}`, NEEDS, async () => {
    await redis.send([Buffer.from('FLUSHALL')]);
    const store = new NodeStore();
    const client = new TestConnection(store);
    for (let index = 0; index < COMMANDS_PER_SEED; index++) {
      store.nowMs = Date.now();
      const line = generateCommand(seed * 1e6 + index);
      const words = line.map((word) => Buffer.from(word, 'latin1'));
      const writer = new RespWriter();
      writer.write(await client.runWords(words));
      const ours = writer.take().toString('latin1');
      assert.equal(ours, (await redis.send(words)).toString('latin1'), JSON.stringify(line));
      const key = words[line[0] === 'BITOP' ? 2 : 1];
      if (key === undefined) continue;
      const value = new RespWriter();
      value.write(await client.runWords([Buffer.from('GET'), key]));
      const theirs = await redis.send([Buffer.from('GET'), key]);
      assert.equal(value.take().toString('latin1'), theirs.toString('latin1'), `after ${line}`);
    }
  });
}
