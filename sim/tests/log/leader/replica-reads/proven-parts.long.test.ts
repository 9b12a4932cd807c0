// Tests the pages and replies that a replica keeps for the head of a hot collection.

import { deepEqual, equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import { READS_UNTIL_HOT } from '../../../../../src/dynamo/replication/hot-keys/hot-key-cache.ts';
import {
  PROOF_MS_MAX,
  REPLIES_MAX,
} from '../../../../../src/log/leader/replica-reads/proven-parts.ts';
import { ReadOnlyRun } from '../../../../../src/redis/commands/transactions/read-only-run.ts';
import {
  QUIET_MS,
  ReplicaReadScenario,
  writeLargeHash,
} from '../../../../scenarios/test-replica-read-scenario.ts';

/** After this many reads, the next read uses kept parts. */
const READS_UNTIL_KEPT = READS_UNTIL_HOT + 1;

test('a look-up in a hot collection confirms only the head', async () => {
  const s = await ReplicaReadScenario.start();
  const countCompared = async () => {
    // More frequent reads would get a lease, and confirm nothing.
    await s.world.runFor(QUIET_MS / 5);
    const read = () => s.expectWithoutLeader('n2', 'HGET large f', 'old');
    return (await s.recordTraffic(read)).comparedCount;
  };
  equal(await countCompared(), 3);
  await s.heatLargeHash('n2');
  for (let at = 0; at < 20; at++) equal(await countCompared(), 1);
  await s.world.runFor(PROOF_MS_MAX);
  equal(await countCompared(), 3);
});

test('kept pages and replies end with the version of their head', async () => {
  const s = await ReplicaReadScenario.start();
  const create = writeLargeHash('hash', 40);
  const reads = ['HGET hash f', 'HVALS hash'];
  for (const writes of [
    [create],
    // This write leaves the bytes of the head as they are.
    ['HSET hash f new'],
    ['RENAME hash {hash}2', 'HSET {hash}2 f two', 'RENAME {hash}2 hash'],
    ['FLUSHDB', create],
    ['HPEXPIRE hash 100 FIELDS 1 f'],
    ['SET hash text'],
  ]) {
    await s.writeAndRest(...writes);
    const expected = (await s.pipeline('n1', 'MULTI', ...reads, 'EXEC')).at(-1);
    await s.world.runFor(100);
    for (let at = 0; at <= READS_UNTIL_KEPT; at++) {
      const { confirmed, replies } = await s.measure('n2', ...reads);
      deepEqual([confirmed, replies], [2, expected]);
    }
  }
});

test('a stale page under a repaired head is never kept', async () => {
  const s = await ReplicaReadScenario.start();
  await s.heatLargeHash('n3');
  s.world.network.partition(['n1'], ['n3']);
  await s.writeAndRest('HSET large f new');
  equal(await s.run('n3', 'HGET large f'), 'new');
  // A quorum read repairs the head.
  await s.run('n3', 'EXISTS large');
  for (let at = 0; at <= READS_UNTIL_KEPT; at++) {
    await s.world.runFor(QUIET_MS);
    await s.expectWithoutLeader('n3', 'HLEN large', 601);
    equal(await s.run('n3', 'HGET large f'), 'new');
  }
});

test('the kept pages of a collection serve no other collection', async () => {
  const s = await ReplicaReadScenario.start();
  await s.writeAndRest(writeLargeHash('twin'), 'HSET twin f new');
  await s.heatLargeHash('n2');
  const { confirmed, replies } = await s.measure('n2', 'HGET large f', 'HGET twin f');
  deepEqual([confirmed, replies], [2, ['old', 'new']]);
});

test('equal listings of a hot collection share their reply, and have their effects', async (t) => {
  const s = await ReplicaReadScenario.start();
  const first = await s.connect('n2', 'HELLO 3', 'CLIENT TRACKING ON');
  const second = await s.connect('n2', 'HELLO 3', 'CLIENT TRACKING ON', 'CONFIG RESETSTAT');
  await s.writeAndRest(writeLargeHash('hash', 40));
  const expected = await s.send(first, 'HGETALL', 'hash');
  for (let at = 1; at < READS_UNTIL_KEPT; at++) await s.send(first, 'HGETALL', 'hash');
  const pushes: string[] = [];
  second.onPush = (push) => void pushes.push(`${push}`);
  const runs = t.mock.method(ReadOnlyRun.prototype, 'run');
  deepEqual(await s.send(second, 'HGETALL', 'hash'), expected);
  equal(runs.mock.callCount(), 0);
  match(String(await s.run('n2', 'INFO stats')), new RegExp(`_hits:${READS_UNTIL_KEPT + 1}\\b`));
  await s.writeAndRest('HSET hash f new');
  deepEqual(pushes, ['invalidate,hash']);
});

test('one pipeline cannot exceed the limit of kept listings', async (t) => {
  const s = await ReplicaReadScenario.start();
  await s.writeAndRest(`RPUSH list ${Array(40).fill('v'.repeat(200)).join(' ')}`);
  for (let at = 0; at < READS_UNTIL_KEPT; at++) await s.run('n2', 'LLEN list');
  const reads = Array.from({ length: REPLIES_MAX + 4 }, (_, at) => `LRANGE list ${at} ${at + 9}`);
  await s.measure('n2', ...reads);
  const runs = t.mock.method(ReadOnlyRun.prototype, 'run');
  await s.measure('n2', ...reads);
  equal(runs.mock.callCount(), 4);
});
