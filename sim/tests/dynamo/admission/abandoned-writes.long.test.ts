// A node is frozen for a little more than the timeout of a client (src/dynamo/protocol/
// write-guard.ts). The freeze begins at various stages of a write, on each node that takes part.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../../../src/dynamo/protocol/keyspace.ts';
import { isThorough } from '../../../../test/support/inputs/test-repeats.ts';
import { CONNECTION_LOST, type Value } from '../../../cluster/redis-client.ts';
import type { RedisClusterOptions } from '../../../cluster/redis-cluster.ts';
import { QueueScenario } from '../../../scenarios/test-queue-scenario.ts';

const TIMEOUT_MS = 1_000;
const FREEZE_MS = 1_100;
/** The times from the sending of a command to the freeze. A write takes about a millisecond. */
const DELAYS_MS = isThorough ? [0, 0.1, 0.2, 0.3, 0.4, 0.6, 0.8, 1.2] : [0, 0.1];
/** A command with 300 keys takes several rounds of writes, and the freeze may fall into any. */
const LARGE_DELAYS_MS = [0.1, 0.4, 0.8, 1, 1.1, 1.2, 1.3, 1.5];

const WRITES = {
  put: 'SET KEY old',
  'conditional put': 'SET KEY old XX',
  delete: 'DEL KEY',
  'write of two keys': 'MSET KEY old other old',
  script: "EVAL redis.call('SET',KEYS[1],'old') 1 KEY",
  expiry: 'PEXPIRE KEY 1',
  flush: 'FLUSHDB',
};

interface Trial {
  readonly command: string;
  /** Indexes among the primaries of the key, which are followed by the other nodes. */
  readonly entry: number;
  readonly frozen: number;
  readonly delayMs: number;
}

async function start(size: number, options: RedisClusterOptions = {}): Promise<QueueScenario> {
  const s = await QueueScenario.start(size, { requestMs: 3_000, ...options });
  await s.world.runFor(6_000);
  return s;
}

function countDrops({ cluster }: QueueScenario): number {
  return cluster.running().reduce((sum, node) => sum + node.metrics().staleWrites, 0);
}

/** Sends the command, and freezes a node. Returns the client, and a node that keeps running. */
async function freezeDuring(s: QueueScenario, { command, delayMs, entry, frozen }: Trial) {
  await s.run('n1', 'SET k first');
  await s.run('n1', 'APPEND k !');
  await s.world.runFor(100);
  const names = [...new Set([...s.cluster.holders('0/k'), ...s.cluster.names])];
  const client = await s.connect(names[entry]!, 'APPEND k !');
  const reply = client.send(...command.replace(/\bKEY\b/, 'k').split(' '));
  await s.world.runFor(delayMs);
  const machine = s.world.node(names[frozen]!);
  machine.pause();
  s.world.after(FREEZE_MS, 'the freeze ends', () => machine.resume());
  return { client, reply, elsewhere: names[(frozen + 1) % 3]! };
}

/** Returns the final value after the client has timed out, and has written `new` elsewhere. */
async function abandon(s: QueueScenario, trial: Trial): Promise<Value> {
  const { client, elsewhere } = await freezeDuring(s, trial);
  await s.world.runFor(TIMEOUT_MS);
  client.close();
  await s.world.runFor(5);
  equal(await s.run(elsewhere, 'SET k new'), 'OK');
  await s.world.runFor(2_500);
  return await s.run(elsewhere, 'GET k');
}

const ROLES = {
  3: [
    { entry: 0, frozen: 0 },
    { entry: 1, frozen: 1 },
    { entry: 1, frozen: 0 },
  ],
  5: [{ entry: 4, frozen: 4 }, ...[0, 1, 2].map((frozen) => ({ entry: 4, frozen }))],
};

for (const [size, roles] of Object.entries(ROLES)) {
  let s: QueueScenario | undefined;
  for (const [name, command] of Object.entries(WRITES)) {
    test(`an abandoned ${name} overwrites no newer value on ${size} nodes`, async () => {
      s ??= await start(Number(size));
      const overwritten: Trial[] = [];
      const dropsBefore = countDrops(s);
      for (const role of roles) {
        for (const delayMs of DELAYS_MS) {
          const trial = { ...role, command, delayMs };
          if ((await abandon(s, trial)) !== 'new') overwritten.push(trial);
        }
      }
      deepEqual(overwritten, []);
      ok(countDrops(s) > dropsBefore);
    });
  }

  test(`a client that waits through a freeze is served on ${size} nodes`, async () => {
    s ??= await start(Number(size));
    for (const role of roles) {
      for (const command of [WRITES.put, WRITES['conditional put']]) {
        const { reply, elsewhere } = await freezeDuring(s, { ...role, command, delayMs: 0 });
        equal(await s.world.settle(reply), 'OK', JSON.stringify({ ...role, command }));
        await s.world.runFor(2_500);
        equal(await s.run(elsewhere, 'GET k'), 'old');
      }
    }
  });
}

/** Returns an MSET of these keys. The first key is written last. */
function msetOf(keys: readonly string[], value: string): string {
  return `MSET ${keys.map((key) => `${key} ${value}`).join(' ')}`;
}

const KEY_BY_KEY: RedisClusterOptions = { keyspaces: [{ ...DEFAULT_KEYSPACE, order: 'key' }] };
const MANY_KEYS = ['k', ...Array.from({ length: 299 }, (_, index) => `other${index}`)];

test('an abandoned MSET that works key by key overwrites no newer value', async () => {
  const s = await start(5, KEY_BY_KEY);
  const command = WRITES['write of two keys'];
  const overwritten: Trial[] = [];
  for (const role of ROLES[5]) {
    for (const delayMs of DELAYS_MS) {
      const trial = { ...role, command, delayMs };
      if ((await abandon(s, trial)) !== 'new') overwritten.push(trial);
    }
  }
  deepEqual(overwritten, []);
  ok(countDrops(s) > 0);
});

test('the later keys of an abandoned MSET overwrite no newer value', async () => {
  const s = await start(5, KEY_BY_KEY);
  const command = msetOf(MANY_KEYS, 'old');
  const overwritten: number[] = [];
  for (const delayMs of LARGE_DELAYS_MS) {
    const value = await abandon(s, { entry: 4, frozen: 4, command, delayMs });
    if (value !== 'new') overwritten.push(delayMs);
  }
  deepEqual(overwritten, []);
  ok(countDrops(s) > 0);
});

test('the later keys of an MSET are written for a client that waits through a freeze', async () => {
  const s = await start(5, KEY_BY_KEY);
  for (const delayMs of LARGE_DELAYS_MS) {
    const value = `after${delayMs}`;
    const command = msetOf(MANY_KEYS, value);
    const { reply, elsewhere } = await freezeDuring(s, { entry: 4, frozen: 4, command, delayMs });
    equal(await s.world.settle(reply), 'OK', value);
    await s.world.runFor(2_500);
    const values = await s.run(elsewhere, `MGET ${MANY_KEYS.join(' ')}`);
    deepEqual(values, Array(MANY_KEYS.length).fill(value));
  }
});

test('a put that awaits a marked key during a freeze runs only if its client waits', async () => {
  for (const isAbandoned of [true, false]) {
    const s = await start(3);
    const setDelay = (delayMsMin: number) => s.world.network.setLink('n1', 'n2', { delayMsMin });
    await s.run('n1', 'SET k first');
    const client = await s.connect('n2', 'GET k');
    // A steady load makes the leader hold its commit, for which n2 must then ask.
    for (let count = 0; count < 20; count++) await s.send(client, 'APPEND', 'k', '!');
    setDelay(50);
    const replies = Promise.all(['older', 'old'].map((value) => client.send('SET', 'k', value)));
    await s.world.runFor(5);
    setDelay(0.1);
    s.world.node('n2').pause();
    await s.world.runFor(TIMEOUT_MS);
    if (isAbandoned) client.close();
    equal(await s.run('n3', 'SET k new'), 'OK');
    await s.world.runFor(FREEZE_MS - TIMEOUT_MS);
    s.world.node('n2').resume();
    await s.world.runFor(2_500);
    if (!isAbandoned) deepEqual(await replies, ['OK', 'OK']);
    equal(await s.run('n3', 'GET k'), isAbandoned ? 'new' : 'old');
    equal(countDrops(s) > 0, isAbandoned);
  }
});

/**
 * Freezes the coordinator of a forwarded put that awaits a marked key, and writes `new` elsewhere.
 * Returns the reply to the put and the final value.
 */
async function freezeForwardedPut(s: QueueScenario, { isAbandoned }: { isAbandoned: boolean }) {
  const primaries = s.cluster.holders('0/k');
  const entry = s.cluster.names.find((name) => !primaries.includes(name))!;
  const setDelay = (delayMsMin: number) => {
    for (const from of primaries) {
      for (const to of primaries) s.world.network.setLink(from, to, { delayMsMin });
    }
  };
  const [frozen, elsewhere] = primaries as [string, string];
  await s.run(entry, 'SET k first');
  const client = await s.connect(entry, 'GET k');
  for (let count = 0; count < 20; count++) await s.send(client, 'APPEND', 'k', '!');
  setDelay(50);
  const reply = client.send('SET', 'k', 'old');
  await s.world.runFor(5);
  setDelay(0.1);
  s.world.node(frozen).pause();
  await s.world.runFor(TIMEOUT_MS);
  if (isAbandoned) client.close();
  equal(await s.run(elsewhere, 'SET k new'), 'OK');
  await s.world.runFor(FREEZE_MS - TIMEOUT_MS);
  s.world.node(frozen).resume();
  await s.world.runFor(2_500);
  return { reply: await s.world.settle(reply), value: await s.run(elsewhere, 'GET k') };
}

// The coordinator is also the leader until its first freeze. A leader has no mark, so it runs the
// put before it freezes.

test('a forwarded put that awaits a marked key during a freeze is dropped', async () => {
  const s = await start(5);
  const asLeader = await freezeForwardedPut(s, { isAbandoned: true });
  deepEqual([asLeader.value, countDrops(s)], ['new', 0]);
  const asFollower = await freezeForwardedPut(s, { isAbandoned: true });
  deepEqual([asFollower.value, countDrops(s)], ['new', 1]);
});

test('a forwarded put that waits during a freeze runs if its client waits too', async () => {
  const s = await start(5);
  deepEqual(await freezeForwardedPut(s, { isAbandoned: false }), { reply: 'OK', value: 'new' });
  deepEqual(await freezeForwardedPut(s, { isAbandoned: false }), { reply: 'OK', value: 'old' });
  equal(countDrops(s), 0);
});

test('the only primary of a key serves a forwarded write after its freeze', async () => {
  const s = await start(3, { keyspaces: [{ ...DEFAULT_KEYSPACE, n: 1, r: 1, w: 1 }] });
  const [primary] = s.cluster.holders('0/k') as [string];
  const entry = s.cluster.names.find((name) => name !== primary)!;
  const at = { keyspace: DEFAULT_KEYSPACE.number, key: Buffer.from('k') };
  await s.run(entry, 'SET k first');
  for (const delayMs of [0, 0.1, 0.2, 0.3, 0.4, 0.6]) {
    const change = { kind: 'put', value: Buffer.from(`${delayMs}`), expiresAt: 0 } as const;
    const writing = s.cluster.node(entry)!.write({ ...at, change });
    await s.world.runFor(delayMs);
    s.world.node(primary).pause();
    await s.world.runFor(FREEZE_MS);
    s.world.node(primary).resume();
    const outcome = await s.world.settle(writing);
    equal(outcome.kind, 'ok', JSON.stringify({ delayMs, outcome }));
    await s.world.runFor(2_500);
    equal(await s.run(entry, 'GET k'), `${delayMs}`);
  }
});

test('an abandoned write in the middle of its batch overwrites no newer value', async () => {
  const s = await start(3);
  await s.run('n1', 'SET k first');
  const client = await s.connect('n2', 'APPEND k !');
  // With this preset, the leader is not replaced during the freeze.
  for (const node of s.cluster.running()) node.setGossipPreset('wan');
  for (const to of ['n2', 'n3']) s.world.network.setLink('n1', to, { delayMsMin: 1_050 });
  void client.send('SET', 'k', 'old', 'XX');
  await s.world.runFor(5);
  for (const to of ['n2', 'n3']) s.world.network.setLink('n1', to, { delayMsMin: 0.1 });
  s.world.node('n1').pause();
  await s.world.runFor(TIMEOUT_MS);
  client.close();
  equal(await s.run('n3', 'SET k new'), 'OK');
  await s.world.runFor(100);
  s.world.node('n1').resume();
  await s.world.runFor(2_500);
  equal(await s.run('n2', 'GET k'), 'new');
  ok(countDrops(s) > 0);
});

test('an abandoned write that has waited for an election overwrites no newer value', async () => {
  const s = await start(3);
  await s.run('n1', 'SET k first');
  const clients = [await s.connect('n2', 'APPEND k !'), await s.connect('n3', 'APPEND k !')];
  const setSyncMs = (syncMs: number) => {
    for (const name of ['n2', 'n3']) s.world.node(name).directory.setPace({ syncMs, readMs: 0 });
  };
  // Slow disks prolong the election beyond the timeout. One node forwards to the candidate.
  setSyncMs(600);
  s.cluster.crash('n1');
  await s.world.runFor(20);
  const replies = clients.map((client) => client.send('MSET', 'k', 'old'));
  await s.world.runFor(TIMEOUT_MS);
  for (const client of clients) client.close();
  deepEqual(await Promise.all(replies), [CONNECTION_LOST, CONNECTION_LOST]);
  setSyncMs(1);
  await s.world.runFor(5);
  equal(await s.run('n2', 'SET k new'), 'OK');
  await s.world.runFor(4_000);
  equal(await s.run('n2', 'GET k'), 'new');
  ok(countDrops(s) > 0);
});

test('a put that a frozen peer outranks is repeated only for a client that waits', async () => {
  const s = await start(3, { keyspaces: [{ ...DEFAULT_KEYSPACE, w: 3 }] });
  for (const isAbandoned of [true, false]) {
    const client = await s.connect('n1', 'SET k first');
    s.world.node('n3').pause();
    // The first put reaches n3 after the second put.
    s.world.network.setLink('n1', 'n3', { delayMsMin: FREEZE_MS + 50 });
    const reply = client.send('SET', 'k', 'old');
    if (!isAbandoned) client.endInput();
    await s.world.runFor(5);
    s.world.network.setLink('n1', 'n3', { delayMsMin: 0.1 });
    await s.world.runFor(TIMEOUT_MS);
    if (isAbandoned) client.close();
    const newer = s.startPipeline('n2', 'SET k new');
    await s.world.runFor(FREEZE_MS - TIMEOUT_MS);
    s.world.node('n3').resume();
    deepEqual(await s.world.settle(newer), ['OK']);
    await s.world.runFor(2_500);
    if (isAbandoned) equal(await s.run('n2', 'GET k'), 'new');
    else equal(await reply, 'OK');
    equal(countDrops(s), 1);
  }
});
