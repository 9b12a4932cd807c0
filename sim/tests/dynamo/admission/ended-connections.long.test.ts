// A client sends a pipeline to a frozen node, and closes its side. It cannot be told from a client
// that has timed out, so only a newer value stops its writes (src/dynamo/protocol/write-guard.ts).

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../../../src/dynamo/protocol/keyspace.ts';
import { ReplyError, type Value } from '../../../cluster/redis-client.ts';
import type { RedisClusterOptions } from '../../../cluster/redis-cluster.ts';
import { QueueScenario } from '../../../scenarios/test-queue-scenario.ts';

const STALE = 'stale';

interface Freeze {
  readonly frozen: string;
  readonly pipeline: readonly string[];
  /** The commands that another client runs on another node during the freeze. */
  readonly meanwhile?: readonly string[];
  readonly freezeMs?: number;
}

async function start(size: number, options: RedisClusterOptions = {}): Promise<QueueScenario> {
  const s = await QueueScenario.start(size, { requestMs: 3_000, ...options });
  await s.world.runFor(6_000);
  return s;
}

function countDrops({ cluster }: QueueScenario): number {
  return cluster.running().reduce((sum, node) => sum + node.metrics().staleWrites, 0);
}

/** Returns the replies to the pipeline, with STALE for a dropped write. */
async function sendAndEnd(
  s: QueueScenario,
  { freezeMs = 2_100, frozen, meanwhile = [], pipeline }: Freeze,
) {
  await s.world.runFor(2_500);
  const client = await s.connect(frozen, 'PING');
  s.world.node(frozen).pause();
  const replies = client.sendTogether(pipeline.map((command) => command.split(' ')));
  client.endInput();
  await s.world.runFor(100);
  const others = meanwhile.map((command) => {
    const holders = s.cluster.holders(`0/${command.split(' ')[1]}`);
    return s.startPipeline(holders.find((name) => name !== frozen) as string, command);
  });
  await s.world.runFor(freezeMs - 100);
  for (const reply of (await s.world.settle(Promise.all(others))).flat()) {
    ok(!(reply instanceof ReplyError), JSON.stringify(reply));
  }
  s.world.node(frozen).resume();
  return (await s.world.settle(replies)).map(markStale);
}

function markStale(reply: Value): Value {
  return reply instanceof ReplyError && /STALE_WRITE/.test(reply.text) ? STALE : reply;
}

function repeat<Item>(count: number, itemAt: (index: number) => Item): Item[] {
  return Array.from({ length: count }, (_, index) => itemAt(index));
}

const OWN_WRITES: readonly (readonly [command: string, reply: Value])[] = [
  ['FLUSHDB', 'OK'],
  ...repeat(20, (index) => [`SET k ${index}`, 'OK'] as const),
  ['INCR k', 20],
  ['EXPIRE k 100', 1],
  ['GETSET k last', '20'],
  ['RPUSH list a b c', 3],
  ['LTRIM list 1 -1', 'OK'],
  ['HSET hash f 1', 1],
  ['HSET hash f 2', 0],
  ['MSET a 1 b 1 c 1', 'OK'],
  ['MSET a 2 b 2 c 2', 'OK'],
  ['RENAME c d', 'OK'],
  ['DEL a', 1],
  ['SET a 3 NX', 'OK'],
  ["EVAL redis.call('SET',KEYS[1],4) 1 b", null],
  ['MGET k a b c d old', ['last', '3', '4', null, '2', null]],
];

const LINEARIZABLE = { keyspaces: [{ ...DEFAULT_KEYSPACE, isLinearizable: true }] };

const SHAPES: Record<string, readonly [size: number, RedisClusterOptions]> = {
  'three nodes': [3, {}],
  'five nodes': [5, {}],
  'five nodes that order by key': [5, { keyspaces: [{ ...DEFAULT_KEYSPACE, order: 'key' }] }],
  'three nodes with siblings': [
    3,
    { keyspaces: [{ ...DEFAULT_KEYSPACE, conflictRule: 'siblings' }] },
  ],
};

for (const [shape, [size, options]] of Object.entries(SHAPES)) {
  test(`the writes of a connection do not stop its later writes on ${shape}`, async () => {
    const s = await start(size, options);
    for (const frozen of ['n1', `n${size}`]) {
      await s.pipeline('n2', 'SET k first', 'SET old first');
      deepEqual(
        await sendAndEnd(s, { frozen, pipeline: OWN_WRITES.map(([command]) => command) }),
        OWN_WRITES.map(([, reply]) => reply),
      );
    }
    equal(countDrops(s), 0);
  });

  test(`only the writes that meet a newer value are dropped on ${shape}`, async () => {
    const s = await start(size, options);
    const replies = await sendAndEnd(s, {
      frozen: `n${size}`,
      meanwhile: ['SET k new', 'HSET hash f new', 'RPUSH list new', 'SET n 10'],
      pipeline: [
        ...['SET k old', 'DEL k', 'HSET hash f old', 'HDEL hash f', 'SET free old'],
        ...['RPUSH list old', 'DEL list', 'INCR n', 'HINCRBY hash n 1', 'PUBLISH channel old'],
      ],
    });
    deepEqual(replies, [STALE, STALE, STALE, STALE, 'OK', 2, STALE, 11, 1, 0]);
    deepEqual(await s.pipeline('n1', 'MGET k free', 'HGET hash f', 'LRANGE list 0 -1'), [
      ['new', 'old'],
      'new',
      ['new', 'old'],
    ]);
    equal(countDrops(s), 5);
  });

  test(`a large MSET and a flush pass over a newer value on ${shape}`, async () => {
    const s = await start(size, options);
    const frozen = `n${size}`;
    const mset = `MSET ${repeat(300, (index) => `k${index} old`).join(' ')}`;
    const [reply] = await sendAndEnd(s, { frozen, pipeline: [mset], meanwhile: ['SET k150 new'] });
    ok(reply instanceof ReplyError && reply.text.includes('1 of 300 keys'), String(reply));
    deepEqual(
      await s.run('n1', `MGET ${repeat(300, (index) => `k${index}`).join(' ')}`),
      repeat(300, (index) => (index === 150 ? 'new' : 'old')),
    );
    const meanwhile = ['SET k7 new'];
    deepEqual(await sendAndEnd(s, { frozen, pipeline: ['FLUSHDB'], meanwhile }), ['OK']);
    deepEqual(await s.run('n1', 'KEYS *'), ['k7']);
  });
}

test('a put is dropped although only the other replicas have the newer value', async () => {
  const s = await start(3);
  await s.run('n1', 'SET k first');
  const client = await s.connect('n1', 'PING');
  s.world.node('n1').pause();
  const reply = client.send('SET', 'k', 'old');
  await s.world.runFor(10_000);
  equal(await s.run('n2', 'SET k new'), 'OK');
  s.world.node('n1').resume();
  equal(markStale(await s.world.settle(reply)), STALE);
  equal(await s.run('n1', 'GET k'), 'new');
});

test('a transaction or script that meets a newer value is dropped as a whole', async () => {
  const s = await start(5);
  const script = "EVAL redis.call('INCR',KEYS[1]);redis.pcall('SET',KEYS[2],'old') 2 n k";
  const pipeline = ['MULTI', 'INCR n', 'SET k old', 'EXEC', script];
  const replies = await sendAndEnd(s, { frozen: 'n5', pipeline, meanwhile: ['SET k new'] });
  deepEqual(replies, ['OK', 'QUEUED', 'QUEUED', STALE, STALE]);
  deepEqual(await s.run('n1', 'MGET n k'), [null, 'new']);
});

test('writes without replies run to their end after a freeze', async () => {
  const s = await start(3);
  const client = await s.connect('n2', 'SET k first');
  s.world.node('n2').pause();
  const writes = repeat(300, (index) => [
    ['SET', 'k', index],
    ['RPUSH', 'list', index],
  ]).flat();
  void client.sendTogether([['CLIENT', 'REPLY', 'OFF'], ...writes]);
  client.close();
  await s.world.runFor(1_200);
  s.world.node('n2').resume();
  await s.world.runFor(3_000);
  deepEqual(await s.pipeline('n1', 'GET k', 'LLEN list'), ['299', 300]);
});

test('a pipeline that a freeze interrupts is not stopped by its running writes', async () => {
  const s = await start(3);
  for (const [index, frozen] of ['n1', 'n2', 'n3', 'n1', 'n2', 'n3'].entries()) {
    await s.world.runFor(2_500);
    const client = await s.connect(frozen, 'DEL hash');
    const replies = client.sendTogether(repeat(1_000, (field) => ['HSET', 'hash', field, 'v']));
    await s.world.runFor(0.2 + 0.3 * index);
    s.world.node(frozen).pause();
    client.endInput();
    await s.world.runFor(1_200);
    s.world.node(frozen).resume();
    deepEqual(new Set(await s.world.settle(replies)), new Set([1]), frozen);
  }
});

test('in a linearizable keyspace, only a value from the time of the freeze is newer', async () => {
  const s = await start(3, LINEARIZABLE);
  // One of the nodes is the leader, which is replaced during its freeze.
  for (const frozen of s.cluster.names) {
    await s.pipeline('n2', 'SET k first', 'SET old first');
    const own = await sendAndEnd(s, { frozen, pipeline: OWN_WRITES.map(([command]) => command) });
    deepEqual(
      own,
      OWN_WRITES.map(([, reply]) => reply),
      frozen,
    );
    const replies = await sendAndEnd(s, {
      frozen,
      meanwhile: ['SET k new', 'RPUSH list new'],
      pipeline: ['SET k old', 'SET a old', 'RPUSH list old', 'DEL list'],
      freezeMs: 4_000,
    });
    deepEqual(replies, [STALE, 'OK', 4, STALE], frozen);
  }
});

test('a pipeline over several groups of a linearizable keyspace rewrites its keys', async () => {
  const s = await start(5, LINEARIZABLE);
  const pipeline = repeat(60, (index) => `HSET hash${index % 20} f ${index}`);
  await s.pipeline('n1', ...pipeline);
  const replies = await sendAndEnd(s, { frozen: 'n5', pipeline, meanwhile: ['HSET hash7 f new'] });
  deepEqual(
    replies,
    repeat(60, (index) => (index % 20 === 7 ? STALE : 0)),
  );
});

test('a slow pipeline that ends without a freeze rewrites its keys', async () => {
  const s = await start(3);
  for (const name of s.cluster.names)
    s.world.node(name).directory.setPace({ syncMs: 40, readMs: 0 });
  const client = await s.connect('n2', 'PING');
  const rounds = repeat(1_000, () => [
    ['SET', 'k', 1, 'NX'],
    ['SET', 'k', 2],
    ['DEL', 'k'],
  ]);
  let isAnswered = false;
  const replies = client.sendTogether(rounds.flat()).finally(() => (isAnswered = true));
  await s.world.runFor(1_500);
  ok(!isAnswered);
  client.endInput();
  deepEqual(await s.world.settle(replies), repeat(1_000, () => ['OK', 'OK', 1]).flat());
});

test('a half-closed pipeline runs to its end after a long freeze', async () => {
  const s = await start(3);
  await s.pipeline('n2', 'SET k first', 'SET old first');
  const pipeline = OWN_WRITES.map(([command]) => command);
  deepEqual(
    await sendAndEnd(s, { frozen: 'n1', pipeline, freezeMs: 6_000 }),
    OWN_WRITES.map(([, reply]) => reply),
  );
});

test('after a long freeze, an open connection is served but overwrites nothing newer', async () => {
  const s = await start(3);
  const [client, worker, idle, gone] = [
    await s.connect('n3', 'SET k first'),
    await s.connect('n3', 'RPUSH kept job'),
    await s.connect('n3', 'PING'),
    await s.connect('n3', 'PING'),
  ];
  s.world.node('n3').pause();
  const pipeline = ['SET k old', 'SET free 1', 'SET free 2', 'INCR n'];
  const replies = client.sendTogether(pipeline.map((command) => command.split(' ')));
  const job = worker.send('BLPOP', 'jobs', 0);
  void gone.send('BLPOP', 'kept', 0);
  await s.world.runFor(1_000);
  gone.close();
  await s.pipeline('n1', 'SET k new', 'SET other new', 'INCR n', 'RPUSH jobs job');
  await s.world.runFor(5_000);
  s.world.node('n3').resume();
  deepEqual((await s.world.settle(replies)).map(markStale), [STALE, 'OK', 'OK', 2]);
  deepEqual(await s.world.settle(job), ['jobs', 'job']);
  deepEqual(await s.pipeline('n1', 'MGET k free', 'LLEN kept'), [['new', '2'], 1]);
  equal(await s.send(client, 'SET', 'k', 'again'), 'OK');
  equal(await s.send(idle, 'SET', 'other', 'again'), 'OK');
  deepEqual(await s.run('n1', 'MGET k other'), ['again', 'again']);
});

test('a write on its way to a distant leader does not stop the rest of its pipeline', async () => {
  const s = await start(3);
  const client = await s.connect('n2', 'HSET hash first v');
  s.world.network.setLink('n2', 'n1', { delayMsMin: 150 });
  const replies = client.sendTogether(repeat(2_000, (field) => ['HSET', 'hash', field, 'v']));
  await s.world.runFor(200);
  s.world.node('n2').pause();
  client.endInput();
  await s.world.runFor(1_200);
  s.world.network.setLink('n2', 'n1', { delayMsMin: 0.1 });
  s.world.node('n2').resume();
  deepEqual(new Set((await s.world.settle(replies)).map(markStale)), new Set([1]));
});

test('a slow pipeline that rewrites its keys is not stopped by a freeze or by purges', async () => {
  const s = await start(3);
  // Each round leaves a tombstone in the slot, and writes a new key twice.
  const pipeline = repeat(300, (round) => [
    `SET {a}${round} 1 NX`,
    `SET {a}${round} 2`,
    `DEL {a}${round}`,
  ]).flat();
  for (const name of s.cluster.names)
    s.world.node(name).directory.setPace({ syncMs: 40, readMs: 0 });
  const replies = await sendAndEnd(s, { frozen: 'n2', pipeline });
  deepEqual(replies, repeat(300, () => ['OK', 'OK', 1]).flat());
});

test('writes that only add run although their client has ended', async () => {
  const s = await start(5);
  for (const [index, frozen] of s.cluster.names.entries()) {
    const pipeline = ['RPUSH {a}list x', 'INCR {a}n', 'HINCRBY {a}hash f 1', 'APPEND {a}text x'];
    deepEqual(await sendAndEnd(s, { frozen, pipeline }), Array(4).fill(index + 1), frozen);
  }
});
