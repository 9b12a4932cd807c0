// MOVE takes several steps, between which other clients may write its key.

import { deepEqual, equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../../../src/base/ids.ts';
import { DEFAULT_KEYSPACE } from '../../../../src/dynamo/protocol/keyspace.ts';
import { PageScenario } from '../../../scenarios/test-page-scenario.ts';

const SECOND = { ...DEFAULT_KEYSPACE, name: 'second', number: 1 as KeyspaceNumber };

for (const increment of ['INCR k', 'HINCRBY k field 1']) {
  test(`a MOVE that gives up beside ${increment} leaves only the source`, async () => {
    const s = await PageScenario.begin(3, { keyspaces: [DEFAULT_KEYSPACE, SECOND] });
    const words = increment.split(' ');
    let count = Number(await s.send('n1', ...words));
    let isMoving = true;
    const writers = ['n1', 'n1'].map(async (name) => {
      for (const client = s.cluster.connect(name); isMoving; count++) await client.send(...words);
    });
    match(await s.errorOf('n2', 'MOVE', 'k', 1), /^TRYAGAIN .* not moved/);
    isMoving = false;
    await s.world.settle(Promise.all(writers));
    const targetCount = await s.sendAll('n3', [
      ['SELECT', 1],
      ['EXISTS', 'k'],
    ]);
    deepEqual([await s.send('n3', ...words), targetCount], [count + 1, 0]);
  });

  test(`a MOVE loses no ${increment} of its target`, async () => {
    const s = await PageScenario.begin(3, { keyspaces: [DEFAULT_KEYSPACE, SECOND] });
    const words = increment.split(' ');
    const target = s.cluster.connect('n3');
    await s.world.settle(target.send('SELECT', 1));
    await s.send('n1', ...words);
    let isMoving = true;
    const writers = ['n1', 'n1'].map(async (name) => {
      for (const client = s.cluster.connect(name); isMoving;) await client.send(...words);
    });
    const writeCopy = async () => {
      const script = "return redis.call('EXISTS', KEYS[1]) == 1 and redis.call(unpack(ARGV))";
      for (;;) {
        const count = await target.send('EVAL', script, 1, 'k', ...words);
        if (typeof count === 'number') return count;
      }
    };
    const writing = writeCopy();
    match(await s.errorOf('n2', 'MOVE', 'k', 1), /INDETERMINATE/);
    isMoving = false;
    const [count] = await s.world.settle(Promise.all([writing, ...writers]));
    equal(await s.world.settle(target.send(...words)), count + 1);
  });
}

for (const command of ['HSET k # v', 'SADD k #', 'ZADD k 1 #', 'RPUSH k #', 'XADD k * # v']) {
  test(`a MOVE recognizes its copy of a large key beside ${command}`, async () => {
    const s = await PageScenario.begin(3, { keyspaces: [DEFAULT_KEYSPACE, SECOND] });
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

for (const change of ['PERSIST k', 'DEL k']) {
  test(`a MOVE notices a ${change} of its copy`, async () => {
    const s = await PageScenario.begin(3, { keyspaces: [DEFAULT_KEYSPACE, SECOND] });
    const target = s.cluster.connect('n3');
    await s.world.settle(target.send('SELECT', 1));
    await s.send('n1', 'HSET', 'k', 'field', 1);
    await s.send('n1', 'EXPIRE', 'k', 1_000);
    let isMoving = true;
    const writers = ['n1', 'n1'].map(async (name) => {
      const client = s.cluster.connect(name);
      while (isMoving) await client.send('HINCRBY', 'k', 'field', 1);
    });
    const changeCopy = async () => {
      let reply: unknown;
      while (reply !== 1) reply = await target.send(...change.split(' '));
    };
    const changing = changeCopy();
    match(await s.errorOf('n2', 'MOVE', 'k', 1), /INDETERMINATE/);
    isMoving = false;
    await s.world.settle(Promise.all([changing, ...writers]));
  });
}

test('a MOVE keeps a target that another client has rewritten with equal contents', async () => {
  const s = await PageScenario.begin(3, { keyspaces: [DEFAULT_KEYSPACE, SECOND] });
  const target = s.cluster.connect('n3');
  await s.world.settle(target.send('SELECT', 1));
  await s.send('n1', 'HSET', 'k', 'field', 1);
  let isMoving = true;
  const writers = ['n1', 'n1'].map(async (name) => {
    const client = s.cluster.connect(name);
    while (isMoving) await client.send('HINCRBY', 'k', 'field', 1);
  });
  const script = `local payload = redis.call('DUMP', KEYS[1])
    return payload and redis.call('RESTORE', KEYS[1], 0, payload, 'REPLACE') and 1`;
  const rewriteCopy = async () => {
    let reply: unknown;
    while (reply !== 1) reply = await target.send('EVAL', script, 1, 'k');
  };
  const rewriting = rewriteCopy();
  match(await s.errorOf('n2', 'MOVE', 'k', 1), /INDETERMINATE/);
  isMoving = false;
  await s.world.settle(Promise.all([rewriting, ...writers]));
  equal(await s.world.settle(target.send('EXISTS', 'k')), 1);
});

test('a MOVE recognizes its copy of a set that RESTORE has sorted', async () => {
  const s = await PageScenario.begin(3, { keyspaces: [DEFAULT_KEYSPACE, SECOND] });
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

test('a MOVE recognizes its copy of a hash whose fields expire meanwhile', async () => {
  const s = await PageScenario.begin(3, { keyspaces: [DEFAULT_KEYSPACE, SECOND] });
  await s.send('n1', 'HSET', 'k', 'lasting', 1);
  const write = async () => {
    const client = s.cluster.connect('n1');
    for (let n = 1; n < 60; n++) await client.send('HSETEX', 'k', 'PX', n, 'FIELDS', 1, n, 'v');
  };
  const writing = write();
  equal(await s.send('n2', 'MOVE', 'k', 1), 1);
  await s.world.settle(writing);
});

test('a MOVE recognizes its copy in a keyspace with a default expiry', async () => {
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
