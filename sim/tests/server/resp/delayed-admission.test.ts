// Commands that keep the order of their connection start later than they are admitted. If the node
// has no permit for them by then, they wait.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { KvorumError } from '../../../../src/base/errors.ts';
import type { Admission } from '../../../../src/dynamo/admission/admission.ts';
import { ReplyError } from '../../../cluster/redis-client.ts';
import { repeat } from '../../../scenarios/test-order-scenario.ts';
import { QueueScenario } from '../../../scenarios/test-queue-scenario.ts';

const s = await QueueScenario.start(3);
const nodes = s.cluster.running();
const admission = nodes[0]?.gate as Admission;

function countAllBatches(): number {
  return nodes.reduce((sum, node) => sum + node.metrics().log.batches, 0);
}

/** Runs commands that n1 admits just before other requests take all permits for `overloadMs`. */
async function runOverloaded(overloadMs: number, ...commands: string[]): Promise<string[]> {
  const client = s.cluster.connect('n1');
  // The commands wait for this command, which ends with its timeout.
  const words = ['BLPOP none 0.2', ...commands].map((command) => command.split(' '));
  const replies = client.sendTogether(words);
  await s.world.runFor(100);
  const count = 16 * admission.limit;
  for (let at = 0; at < count; at++) admission.enterBatch('read', 0);
  await s.world.runFor(overloadMs);
  admission.leaveBatch('read', count, 0, 0, 0);
  const texts = (await s.world.settle(replies)).slice(1).map((reply) => {
    return reply instanceof ReplyError ? reply.text : String(reply);
  });
  client.close();
  return texts;
}

test('a burst of reads of many keys is served without the leader', async () => {
  const keys = repeat(100, (at) => [`k${at}`]);
  await s.run('n1', `MSET ${keys.join(' 1 ')} 1`);
  await s.world.runFor(100);
  const batches = countAllBatches();
  const commands = ['MGET', 'EXISTS', 'MGET', 'EXISTS'].map((name) => [name, ...keys]);
  const clients = Array.from({ length: 60 }, () => s.cluster.connect('n1'));
  const replies = await s.world.settle(Promise.all(clients.map((c) => c.sendTogether(commands))));
  for (const client of clients) client.close();
  const values = keys.map(() => 1).join();
  for (const each of replies) deepEqual(each.map(String), [values, '100', values, '100']);
  equal(countAllBatches(), batches);
  equal(admission.refused.read, 0);
});

test('rejected reads of values that fit no batch are repeated without the leader', async (t) => {
  const value = 'x'.repeat(70_000);
  await s.send('n1', 'SET', 'large', value);
  await s.world.runFor(100);
  const batches = countAllBatches();
  const commands = Array(4).fill(['MGET', 'large', 'large', 'large', 'large']);
  const client = s.cluster.connect('n1');
  const enter = t.mock.method(admission, 'enter');
  enter.mock.mockImplementationOnce(() => {
    throw new KvorumError('OVERLOADED', 'no permit is free', 'Retry the request.');
  });
  deepEqual(
    await s.world.settle(client.sendTogether(commands)),
    Array(4).fill(Array(4).fill(value)),
  );
  ok(enter.mock.calls[0]?.error, 'no read was rejected');
  enter.mock.restore();
  client.close();
  equal(countAllBatches(), batches);
});

test('admitted commands wait for the end of an overload, and keep their order', async () => {
  deepEqual(await runOverloaded(1_000, 'MSET a 1 b 2', 'SET a 3', 'MGET a b'), ['OK', 'OK', '3,2']);
  deepEqual(await runOverloaded(1_000, 'MGET a b', 'GET a', 'EXISTS a b'), ['3,2', '3', '2']);
  deepEqual(await runOverloaded(1_000, 'DEL a', 'GET a', 'DEL a b'), ['1', 'null', '1']);
});

test('admitted commands fail without an effect if the overload lasts', async () => {
  for (const command of ['MGET c d', 'MSET c 1 d 2']) {
    match(String(await runOverloaded(4_000, command)), /OVERLOADED/);
  }
  equal(await s.run('n1', 'EXISTS c d'), 0);
});
