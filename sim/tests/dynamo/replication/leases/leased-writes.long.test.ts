// n1 holds the lease. No client may learn of a write that n1 lacks, n1 may show no write that a
// majority lacks, and a holder that fails delays the writes of the other nodes only once.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { LATEST } from '../../../../cluster/cluster.ts';
import { ReplyError } from '../../../../cluster/redis-client.ts';
import { LeaseScenario } from '../../../../scenarios/test-lease-scenario.ts';

const DELAY_MS_MAX = 300;
const PROMPT_MS = 20;
/** A link with this delay keeps a write from the holder for a while, and keeps the lease. */
const SLOW_LINK_MS = 40;
const NO_HINTS = { hintLimits: { bytesMax: 0, windowMs: 0 } };
const WRITES = { 'SET k 2': '2', 'INCR k': '2', 'DEL k': null, 'MSET k 2 other 2': '2' };

for (const [write, value] of Object.entries(WRITES)) {
  test(`the holder sees an acknowledged ${write}`, async () => {
    const s = await LeaseScenario.held('n2');
    s.delay('n2', 'n1', SLOW_LINK_MS);
    await s.run('n2', write);
    equal(await s.run('n1', 'GET k'), value);
    await s.world.runFor(300);
    deepEqual(await s.read('n1', 'GET k'), { reply: value, isLocal: true });
    equal(s.countersOf('n1').acquired, 1);
  });

  test(`no node shows ${write} before the holder has it`, async () => {
    const s = await LeaseScenario.held('n2');
    s.delay('n2', 'n1', SLOW_LINK_MS);
    s.delay('n1', 'n3', SLOW_LINK_MS);
    void s.cluster.connect('n2').send(...write.split(' '));
    await s.world.runFor(5);
    const replies = [await s.run('n3', 'GET k'), await s.run('n2', 'GET k')];
    ok(replies.includes(value));
    equal(await s.run('n1', 'GET k'), value);
  });
}

test('no write waits for all three nodes', async () => {
  for (const coordinator of ['n1', 'n2']) {
    const s = await LeaseScenario.held(coordinator);
    s.world.node('n3').pause();
    for (const write of Object.keys(WRITES)) {
      const { reply, tookMs } = await s.time(coordinator, write);
      ok(!(reply instanceof ReplyError) && tookMs < PROMPT_MS, `${write}: ${tookMs} ms`);
    }
  }
});

const FAULTS: Record<string, (s: LeaseScenario) => void> = {
  freezes: (s) => s.world.node('n1').pause(),
  dies: (s) => s.cluster.crash('n1'),
  'is cut off': (s) => s.world.network.isolate('n1'),
  'has a disk that hangs': (s) => s.world.node('n1').directory.setPace({ syncMs: 2_000 }),
};

for (const [name, inject] of Object.entries(FAULTS)) {
  for (const write of ['SET k 2', 'INCR k']) {
    test(`a holder that ${name} delays ${write} once`, async () => {
      const s = await LeaseScenario.held('n2');
      inject(s);
      const first = await s.time('n2', write);
      ok(!(first.reply instanceof ReplyError));
      ok(first.tookMs > PROMPT_MS && first.tookMs < DELAY_MS_MAX, `${first.tookMs} ms`);
      await s.world.runFor(PROMPT_MS);
      for (let count = 0; count < 10; count++) {
        for (const node of ['n2', 'n3']) {
          const { reply, tookMs } = await s.time(node, 'SET later 1');
          ok(reply === 'OK' && tookMs < PROMPT_MS, `${tookMs} ms`);
        }
        await s.world.runFor(100);
      }
    });
  }
}

const PAUSES = { paused: ['pause', 'resume'], suspended: ['suspend', 'wake'] } as const;

for (const [name, [stop, resume]] of Object.entries(PAUSES)) {
  test(`a holder that was ${name} does not answer alone`, async () => {
    const s = await LeaseScenario.held();
    const client = await s.connect('n1', 'PING');
    s.world.node('n1')[stop]();
    s.world.network.isolate('n1');
    equal(await s.run('n2', 'SET k 2'), 'OK');
    const reading = client.send('GET', 'k');
    await s.world.runFor(1);
    s.world.node('n1')[resume]();
    ok((await s.world.settle(reading)) instanceof ReplyError);
  });
}

test('an orderly stop of the holder delays nothing', async () => {
  const s = await LeaseScenario.held('n2');
  const stopping = s.cluster.stop('n1');
  for (let count = 0; count < 100; count++) {
    const { reply, tookMs } = await s.time('n2', count % 2 === 0 ? 'SET a 1' : 'INCR k');
    ok(!(reply instanceof ReplyError) && tookMs < PROMPT_MS, `${tookMs} ms`);
    await s.world.runFor(5);
  }
  await s.world.settle(stopping);
});

test('a grantor that restarts keeps its promise', async () => {
  const s = await LeaseScenario.held();
  const sent = await s.record(async () => {
    const { localReads } = s.countersOf('n1');
    s.world.network.isolate('n1');
    s.cluster.crash('n2');
    const starting = s.cluster.start('n2');
    await s.world.runFor(90);
    ok(s.countersOf('n1').localReads > localReads + 10);
    equal(s.cluster.node('n2'), undefined);
    await s.world.settle(starting);
  });
  ok(sent.length > 0);
});

test('a new holder confirms the slots in which it has missed writes', async () => {
  const s = await LeaseScenario.start(NO_HINTS);
  await s.run('n2', 'SET k 1');
  s.cluster.crash('n1');
  await s.run('n2', 'SET hinted 1');
  await s.world.runFor(3_000);
  await s.run('n2', 'SET k 2');
  await s.world.runFor(3_000);
  await s.world.settle(s.cluster.start('n1'));
  await s.world.runFor(2_000);
  s.keepReading('n1');
  await s.untilHeld('n1');
  deepEqual(await s.read('n1', 'GET k'), { reply: '2', isLocal: false });
  await s.world.runFor(3_000);
  deepEqual(await s.read('n1', 'GET k'), { reply: '2', isLocal: true });
});

test('a new holder catches up with a key that is written all the time', async () => {
  const s = await LeaseScenario.start();
  s.delay('n1', 'n3', 5);
  const writer = s.cluster.connect('n1');
  const write = (count: number) => writer.request(['SET', '{t}hot', count], () => write(count + 1));
  write(0);
  s.keepReading('n1');
  await s.untilHeld('n1');
  await s.world.runFor(500);
  writer.close();
  await s.world.runFor(3);
  deepEqual(await s.read('n1', 'GET {t}cold'), { reply: null, isLocal: true });
});

test('the holder does not show its own put before a grantor has it', async () => {
  const s = await LeaseScenario.held();
  for (const grantor of ['n2', 'n3']) s.delay('n1', grantor, SLOW_LINK_MS);
  void s.cluster.connect('n1').send('SET', 'k', '2');
  await s.world.runFor(10);
  equal(await s.run('n1', 'GET k'), '2');
  for (const grantor of ['n2', 'n3']) s.world.network.cut('n1', grantor);
  equal(await s.run('n2', 'GET k'), '2');
});

test('a put that has failed on the holder ends its lease', async () => {
  const s = await LeaseScenario.held('n1', NO_HINTS);
  for (const grantor of ['n2', 'n3']) s.world.network.loseLargeFrames('n1', grantor, 2_000);
  ok((await s.run('n1', `SET k ${'x'.repeat(4_000)}`)) instanceof ReplyError);
  equal((await s.read('n1', 'STRLEN k')).isLocal, false);
});

test('a write that is not tentative revokes the lease before a read shows it', async () => {
  const s = await LeaseScenario.held();
  s.delay('n2', 'n1', SLOW_LINK_MS);
  const change = { kind: 'put', value: Buffer.from('2'), expiresAt: 0 } as const;
  const write = { keyspace: LATEST, key: Buffer.from('k'), change, w: 1 };
  equal((await s.world.settle(s.node('n2').write(write))).kind, 'ok');
  equal(await s.run('n2', 'GET k'), '2');
  equal(await s.run('n1', 'GET k'), '2');
  equal(s.countersOf('n2').revoked, 1);
});

test('the holder does not show a key that a flush has removed elsewhere', async () => {
  const s = await LeaseScenario.held();
  s.delay('n2', 'n1', SLOW_LINK_MS);
  const flushing = s.cluster.connect('n2').send('FLUSHDB');
  while ((await s.run('n3', 'GET k')) !== null) await s.world.runFor(1);
  equal(await s.run('n1', 'GET k'), null);
  equal(await s.world.settle(flushing), 'OK');
  s.delay('n2', 'n1', 0);
  await s.untilHeld('n1');
  equal(await s.run('n1', 'GET k'), null);
});

test('evictions keep the lease, and the holder shows no evicted key', async () => {
  const s = await LeaseScenario.held();
  await s.run('n1', 'CONFIG SET maxmemory-policy allkeys-lru');
  await s.run('n1', 'CONFIG SET maxmemory 100000');
  await s.untilHeld('n1');
  const { acquired } = s.countersOf('n1');
  const keys = Array.from({ length: 200 }, (_, at) => `key${at}`);
  for (const key of keys) await s.run('n1', `SET ${key} ${'x'.repeat(1_000)}`);
  await s.world.runFor(500);
  const count = await s.run('n2', `EXISTS ${keys.join(' ')}`);
  ok((count as number) < 150);
  deepEqual(await s.read('n1', `EXISTS ${keys.join(' ')}`), { reply: count, isLocal: true });
  equal(s.countersOf('n1').acquired, acquired);
});

test('a caching client of the holder learns of a write that reaches the holder last', async () => {
  const s = await LeaseScenario.held();
  const client = await s.connect('n1', 'HELLO 3', 'CLIENT TRACKING ON');
  await s.world.runFor(1_000);
  equal(await s.send(client, 'GET', 'k'), '1');
  await s.run('n2', 'SET k 2');
  await s.world.runFor(100);
  deepEqual(client.pushes, [['invalidate', ['k']]]);
});
