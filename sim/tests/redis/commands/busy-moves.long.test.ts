// MOVE locks its source while it writes its target, so that other clients may write both keys.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../../../src/base/ids.ts';
import { sumOf } from '../../../../src/base/lists/sums.ts';
import { ACTIVE_ACTIVE, DEFAULT_KEYSPACE } from '../../../../src/dynamo/protocol/keyspace.ts';
import { PageScenario } from '../../../scenarios/test-page-scenario.ts';

const SECOND = { ...DEFAULT_KEYSPACE, name: 'second', number: 1 as KeyspaceNumber };

const KEYSPACES = [DEFAULT_KEYSPACE, SECOND];
const IF_PRESENT = "return redis.call('EXISTS', KEYS[1]) == 1 and redis.call(unpack(ARGV))";

/** Returns whether the key `k` is in the first and in the second database. */
async function findKey(s: PageScenario, node: string) {
  const counts = [];
  for (const database of [0, 1])
    counts.push(
      await s.sendAll(node, [
        ['SELECT', database],
        ['EXISTS', 'k'],
      ]),
    );
  return counts;
}

for (const size of [3, 6]) {
  for (const increment of ['INCR k', 'HINCRBY k field 1']) {
    test(`a MOVE on ${size} nodes takes effect once while both keys get ${increment}`, async () => {
      const s = await PageScenario.begin(size, { keyspaces: KEYSPACES });
      const words = increment.split(' ');
      const counts = [await s.send('n1', ...words)];
      let isMoving = true;
      const writers = [0, 0, 1].map(async (database) => {
        const client = s.cluster.connect(`n${1 + 2 * database}`);
        await client.send('SELECT', database);
        while (isMoving) {
          const count = await client.send('EVAL', IF_PRESENT, 1, 'k', ...words);
          if (count !== null) counts.push(count);
        }
      });
      await s.world.runFor(50);
      const countBefore = counts.length;
      equal(await s.send('n2', 'MOVE', 'k', 1), 1);
      await s.world.runFor(50);
      isMoving = false;
      await s.world.settle(Promise.all(writers));
      ok(countBefore > 1 && counts.length > countBefore + 1, 'both keys have been written');
      const sorted = counts.map(Number).sort((a, b) => a - b);
      deepEqual(
        sorted,
        Array.from(counts, (_, index) => index + 1),
      );
      deepEqual(await findKey(s, 'n3'), [0, 1]);
    });
  }
}

test('opposite moves of one key leave it in exactly one database', async () => {
  const s = await PageScenario.begin(3, { keyspaces: KEYSPACES });
  await s.send('n1', 'RPUSH', 'k', 'job');
  const movers = [0, 1, 0, 1].map(async (database, index) => {
    const client = s.cluster.connect(`n${1 + (index % 3)}`);
    await client.send('SELECT', database);
    let balance = 0;
    for (let round = 0; round < 20; round++) {
      const reply = await client.send('MOVE', 'k', 1 - database);
      ok(reply === 0 || reply === 1, String(reply));
      balance += database === 0 ? reply : -reply;
    }
    return balance;
  });
  const balance = sumOf(await s.world.settle(Promise.all(movers)), (each) => each);
  deepEqual(await findKey(s, 'n1'), [1 - balance, balance]);
});

test('a MOVE loses no plain SET of its source', async () => {
  const s = await PageScenario.begin(3, { keyspaces: KEYSPACES });
  s.world.network.setQuality({ delayMsMin: 5 });
  const outcomes = new Set<string>();
  for (let delayMs = 0; delayMs < 90; delayMs += 10) {
    const key = `k${delayMs}`;
    await s.send('n1', 'SET', key, 'old');
    const moving = s.cluster.connect('n2').send('MOVE', key, 1);
    await s.world.runFor(delayMs);
    equal(await s.send('n3', 'SET', key, 'new'), 'OK');
    equal(await s.world.settle(moving), 1);
    const read = ['GET', key];
    outcomes.add(`${await s.send('n1', ...read)} ${await s.sendAll('n1', [['SELECT', 1], read])}`);
  }
  deepEqual(outcomes, new Set(['null new', 'new old']));
});

test('moves of different keys do not wait for each other', async () => {
  const s = await PageScenario.begin(3, { keyspaces: KEYSPACES });
  const keys = Array.from({ length: 22 }, (_, index) => `k${index}`);
  await s.sendAll(
    'n1',
    keys.map((key) => ['RPUSH', key, 'job']),
  );
  const delayMs = 20;
  s.world.network.setQuality({ delayMsMin: delayMs, delayMsMean: 0 });
  const countMessageDelays = async (moved: readonly string[]) => {
    const startMs = s.world.nowMs;
    const moves = moved.map((key) => s.cluster.connect('n2').send('MOVE', key, 1));
    deepEqual(new Set(await s.world.settle(Promise.all(moves))), new Set([1]));
    return Math.round((s.world.nowMs - startMs) / delayMs);
  };
  // The first move elects the leader of the target.
  await countMessageDelays(keys.splice(0, 1));
  const alone = await countMessageDelays(keys.splice(0, 1));
  const together = await countMessageDelays(keys);
  ok(together <= 2 * alone, `${together} message delays, against ${alone} for a single move`);
});

test('a MOVE loses nothing if a node dies, and leaves both keys only if it says so', async () => {
  const replies = new Set<string>();
  for (let delayMs = 0; delayMs < 24; delayMs += 2) {
    const s = await PageScenario.begin(3, { keyspaces: KEYSPACES });
    await s.sendAll('n1', [
      ['SELECT', 1],
      ['INCR', 'other'],
      ['SELECT', 0],
      ['RPUSH', 'k', 'job'],
    ]);
    const moving = s.cluster.connect('n2').send('MOVE', 'k', 1).catch(String);
    await s.world.runFor(delayMs);
    s.cluster.crash('n1');
    const reply = String(await s.world.settle(moving));
    await s.world.runFor(5_000);
    const found = await findKey(s, 'n3');
    if (reply.includes('INDETERMINATE')) ok(found.includes(1), reply);
    else deepEqual(found, reply === '1' ? [0, 1] : [1, 0], reply);
    replies.add(reply);
  }
  ok(replies.has('1'));
});

test('a MOVE whose target is full leaves only the source', async () => {
  const limits = { ...SECOND.limits, objectBytesMax: 1_000 };
  const s = await PageScenario.begin(3, { keyspaces: [DEFAULT_KEYSPACE, { ...SECOND, limits }] });
  await s.send('n1', 'SET', 'k', 'x'.repeat(30 * 1024));
  match(await s.errorOf('n2', 'MOVE', 'k', 1), /VALUE_TOO_LARGE/);
  deepEqual(await findKey(s, 'n3'), [1, 0]);
});

for (const command of ['HSET k # v', 'SADD k #', 'ZADD k 1 #', 'RPUSH k #', 'XADD k * # v']) {
  test(`a MOVE moves a large key beside ${command}`, async () => {
    const s = await PageScenario.begin(3, { keyspaces: KEYSPACES });
    const wordsOf = (n: number) => command.replace('#', `${n}`.padEnd(60, '.')).split(' ');
    await s.sendAll(
      'n1',
      Array.from({ length: 300 }, (_, n) => wordsOf(n)),
    );
    const write = async () => {
      const client = s.cluster.connect('n1');
      for (let n = 300; n < 330; n++) await client.send(...wordsOf(n));
    };
    const writing = write();
    equal(await s.send('n2', 'MOVE', 'k', 1), 1);
    await s.world.settle(writing);
  });
}

test('a MOVE moves a set that RESTORE sorts, beside a writer', async () => {
  const s = await PageScenario.begin(3, { keyspaces: KEYSPACES });
  await s.send('n1', 'SADD', 'k', 'x', 3, 1, 2);
  await s.send('n1', 'SREM', 'k', 'x');
  const write = async () => {
    const client = s.cluster.connect('n1');
    for (let member = 10; member < 40; member++) await client.send('SADD', 'k', member);
  };
  const writing = write();
  equal(await s.send('n2', 'MOVE', 'k', 1), 1);
  await s.world.settle(writing);
});

test('a MOVE moves a hash whose fields expire meanwhile', async () => {
  const s = await PageScenario.begin(3, { keyspaces: KEYSPACES });
  await s.send('n1', 'HSET', 'k', 'lasting', 1);
  const write = async () => {
    const client = s.cluster.connect('n1');
    for (let n = 1; n < 60; n++) await client.send('HSETEX', 'k', 'PX', n, 'FIELDS', 1, n, 'v');
  };
  const writing = write();
  equal(await s.send('n2', 'MOVE', 'k', 1), 1);
  await s.world.settle(writing);
});

test('a MOVE moves a busy key into a keyspace with a default expiry', async () => {
  const keyspaces = [DEFAULT_KEYSPACE, { ...SECOND, ttlMs: 60_000 }];
  const s = await PageScenario.begin(3, { keyspaces });
  await s.send('n1', 'HSET', 'k', 'field', 1);
  const write = async () => {
    const client = s.cluster.connect('n1');
    for (let n = 0; n < 30; n++) await client.send('HINCRBY', 'k', 'field', 1);
  };
  const writing = write();
  equal(await s.send('n2', 'MOVE', 'k', 1), 1);
  await s.world.settle(writing);
});

test('a MOVE from an active-active keyspace keeps what is added while it copies', async () => {
  const keyspaces = [{ ...DEFAULT_KEYSPACE, ...ACTIVE_ACTIVE }, SECOND];
  const s = await PageScenario.begin(3, { keyspaces });
  const members = Array.from({ length: 20 }, (_, index) => `member${index}`);
  await s.send('n1', 'SADD', 'k', 'first');
  const write = async () => {
    const client = s.cluster.connect('n1');
    for (const member of members) await client.send('SADD', 'k', member);
  };
  const writing = write();
  equal(await s.send('n2', 'MOVE', 'k', 1), 1);
  await s.world.settle(writing);
  const found = [];
  for (const database of [0, 1])
    found.push(
      await s.sendAll('n3', [
        ['SELECT', database],
        ['SMEMBERS', 'k'],
      ]),
    );
  deepEqual(found.flat().sort(), ['first', ...members].sort());
});
