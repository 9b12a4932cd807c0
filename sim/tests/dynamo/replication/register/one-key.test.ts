// One schedule for each wait and mark that keeps a key linearizable (replication/register/).
// n1 is the leader. key-races.long.test.ts has the random schedules.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { advanceClusterTime } from '../../../../cluster/cluster-time-lead.ts';
import { QueueScenario } from '../../../../scenarios/test-queue-scenario.ts';
import { withSeparateCheck } from '../../../../scenarios/test-separate-check.ts';

const s = await QueueScenario.start(3);
const { world } = s;

/** The delays of links such as `n1>n2`. */
type Delays = Readonly<Record<string, number>>;

/** Enough for a command that meets no delayed link. */
const STEP_MS = 30;

/** Sets the delays of the next frames, which may overtake earlier frames. */
function setDelays(delaysMs: Delays): void {
  for (const from of s.cluster.names) {
    for (const to of s.cluster.names.filter((name) => name !== from)) {
      const delayMsMin = delaysMs[`${from}>${to}`] ?? 0.1;
      world.network.setLink(from, to, { delayMsMin, reorderChance: 1 });
    }
  }
}

/** Sets the delays, sends a command, and runs the world for one step. */
async function begin(node: string, command: string, delaysMs: Delays) {
  setDelays(delaysMs);
  const reply = s.startPipeline(node, command).then(([first]) => first);
  await world.runFor(STEP_MS);
  return { finish: () => world.settle(reply) };
}

async function reset(): Promise<void> {
  setDelays({});
  await world.runFor(1_000);
  await s.run('n1', 'SET key old GET');
  await world.runFor(200);
}

const READERS = {
  'a GET on its node': { writer: 'n2', reader: 'n2', command: 'GET key' },
  'a GET on another node': { writer: 'n2', reader: 'n1', command: 'GET key' },
  'the leader on its node': { writer: 'n1', reader: 'n1', command: 'SET key 0 NX GET' },
  'the check of the leader': { writer: 'n2', reader: 'n1', command: 'SET key 0 NX GET' },
};

test('nobody reads a put before a second replica has it', async () => {
  for (const put of ['SET key new', 'KV.PUT key new W 2']) {
    for (const [name, { command, reader, writer }] of Object.entries(READERS)) {
      await reset();
      let hasArrived = false;
      world.after(200, 'the put arrives', () => {
        hasArrived = true;
      });
      const delaysMs = Object.fromEntries(s.cluster.names.map((to) => [`${writer}>${to}`, 200]));
      await begin(writer, put, delaysMs);
      setDelays({ 'n1>n3': 200 });
      const value = await s.run(reader, command);
      ok(value === 'old' || (value === 'new' && hasArrived), `${put}, ${name}: ${value}`);
    }
  }
});

test('a put that one peer has accepted is not repeated for the other peer', async () => {
  for (const put of ['SET key 100', 'KV.PUT key 100 W 2']) {
    await reset();
    const first = await begin('n2', put, { 'n2>n3': 150, 'n1>n2': 250 });
    setDelays({});
    equal(await s.run('n1', 'INCR key'), 101);
    await s.run('n3', 'SET key 200');
    await first.finish();
    equal(await s.run('n1', 'INCR key'), 201, put);
  }
});

test('a command that has waited for a put builds on its repetition', async () => {
  for (const [writer, peer] of [
    ['n1', 'n2'],
    ['n2', 'n1'],
  ] as const) {
    await reset();
    await begin(writer, 'SET key 100', { [`${writer}>${peer}`]: 150, [`${writer}>n3`]: 150 });
    const increment = await begin('n1', 'INCR key', { 'n1>n3': 200 });
    setDelays({});
    await s.run('n3', 'SET key 200');
    deepEqual([await increment.finish(), await s.run('n3', 'GET key')], [101, '101'], writer);
  }
});

/** How the put with the expiry is delayed, so that the check finds this version on n2. */
const FOLLOWER_VERSIONS: Readonly<Record<string, Delays>> = {
  'the same version': {},
  'an older version': { 'n3>n2': 150 },
  'a newer version': { 'n3>n1': 150 },
};

test('a key does not expire while the entry that extends its life is under way', async () => {
  for (const [version, delaysMs] of Object.entries(FOLLOWER_VERSIONS)) {
    // A new key has no marks from earlier checks.
    const key = version.replaceAll(' ', '-');
    await reset();
    await begin('n3', `SET ${key} old`, {});
    await begin('n3', `SET ${key} new PX 150`, delaysMs);
    const extension = await begin('n1', withSeparateCheck(`PEXPIRE ${key} 60000`), {
      'n1>n3': 220,
      'n2>n1': 40,
    });
    setDelays({ 'n1>n2': 220, 'n1>n3': 220 });
    await world.runFor(110);
    const reads = ['n2', 'n3'].map((node) => s.startPipeline(node, `GET ${key}`));
    deepEqual(await world.settle(Promise.all(reads)), [['new'], ['new']], version);
    equal(await extension.finish(), 1);
  }
});

test('the leader does not extend the life of a key that has expired during its check', async () => {
  await reset();
  await s.run('n1', 'SET late new PX 50');
  const extension = await begin('n1', withSeparateCheck('PEXPIRE late 60000'), {
    'n1>n2': 200,
    'n1>n3': 200,
  });
  await world.runFor(STEP_MS);
  deepEqual([await s.run('n2', 'GET late'), await extension.finish()], [null, 0]);
});

test('a key that has expired by a fast clock has expired for the other nodes', async () => {
  await reset();
  await begin('n1', 'SET skewed new PX 900', {});
  advanceClusterTime(s.cluster.node('n3'), 1_000);
  equal(await s.run('n3', 'GET skewed'), null);
  setDelays({ 'n3>n1': 200, 'n3>n2': 200 });
  deepEqual([await s.run('n1', 'GET skewed'), await s.run('n2', 'GET skewed')], [null, null]);
});

test('the leader reports an expiry only after a follower knows its time', async () => {
  await reset();
  await begin('n1', 'SET announced new PX 900', {});
  const extension = await begin('n1', withSeparateCheck('PEXPIRE announced 60000'), {
    'n2>n1': 50,
    'n3>n1': 50,
  });
  setDelays({ 'n1>n2': 200, 'n1>n3': 200 });
  advanceClusterTime(s.cluster.node('n1'), 2_900);
  deepEqual([await extension.finish(), await s.run('n2', 'GET announced')], [0, null]);
});
