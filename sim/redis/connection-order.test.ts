// The order of a connection across keys, and the atomicity of MSET and its relatives, on three
// nodes. connection-order.long.test.ts has the cases with several replica groups and with faults.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../src/protocol/keyspace.ts';
import {
  BY_KEY,
  countBatches,
  defineKeyspace,
  findAnomalies,
  repeat,
} from './test-order-scenario.ts';
import { QueueScenario } from './test-queue-scenario.ts';

const s = await QueueScenario.start(3, {
  keyspaces: [DEFAULT_KEYSPACE, BY_KEY, defineKeyspace(5, {})],
});

/** Counts the rounds in which neither of two clients reads what the other has written before. */
async function countOvertaken(database: number, write: string, read: string): Promise<number> {
  let count = 0;
  for (let round = 0; round < 3; round++) {
    await s.pipeline('n1', `SELECT ${database}`, 'MSET x 5 y 5');
    await s.world.runFor(50);
    const start = (node: string, own: string, other: string) => {
      const commands = [write.replace('?', own), read.replace('?', other)];
      // The first command keeps SELECT waiting while the other commands arrive.
      const selects = [`SELECT ${BY_KEY.number}`, 'GET z', `SELECT ${database}`];
      return s.startPipeline(node, ...selects, ...commands);
    };
    const replies = await s.world.settle(
      Promise.all([start('n2', 'x', 'y'), start('n3', 'y', 'x')]),
    );
    if (replies.every((each) => String(each.at(-1)).startsWith('5'))) count++;
  }
  return count;
}

test('a read does not overtake a write of another key', async () => {
  for (const write of ['INCR ?', 'DEL ?', 'MSET ? 1 z 1', 'RENAME ? z', 'BITOP OR ? none']) {
    for (const read of ['GET ?', 'MGET ? z']) {
      equal(await countOvertaken(0, write, read), 0, `${write}, ${read}`);
    }
  }
  equal(await countOvertaken(0, 'SET ? 1', 'MGET ? z'), 0);
  ok((await countOvertaken(BY_KEY.number, 'INCR ?', 'GET ?')) > 0, 'the canary went unnoticed');
});

test('commands on several keys are atomic and in order within a group', async () => {
  deepEqual(await findAnomalies(s, 0), []);
  ok((await findAnomalies(s, BY_KEY.number)).length > 0, 'the canary went unnoticed');
});

test('a pipeline that alternates between kinds of commands shares its commits', async () => {
  const commands = repeat(50, (at) => [`SET a${at} 1`, 'INCR n', `MSET b ${at} c 1`, 'MGET b n']);
  const { batches, replies } = await countBatches(s, 'n2', commands);
  deepEqual(replies.slice(-3).map(String), ['50', 'OK', '49,50']);
  ok(batches <= 8, `${batches} batches`);
});

test('plain commands and MGET need no leader, also after a command that does', async () => {
  await s.world.runFor(100);
  const reads = repeat(50, (at) => [`GET a${at}`, `MGET a${at} b`, 'EXISTS b c']);
  equal((await countBatches(s, 'n2', reads)).batches, 0);
  const writes = repeat(600, (at) => [`SET a${at} 2`]);
  equal((await countBatches(s, 'n2', ['INCR n', ...writes])).batches, 1);
});

test('MSET does not make a keyspace unpartitioned', async () => {
  await s.pipeline('n2', 'SELECT 5', 'MSET a 1 b 2', 'DEL a b');
  await s.world.runFor(500);
  const choices = s.cluster.node('n1')?.topology.partitions ?? [];
  equal(choices.filter(({ keyspace }) => keyspace === 5).length, 0);
});
