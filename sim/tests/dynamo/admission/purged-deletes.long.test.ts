// A node without a copy of a key hangs until the other nodes have deleted the key and purged its
// tombstone. Its abandoned write must not bring the key back
// (src/dynamo/replication/replica/erased-keys.ts).

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE, type Keyspace } from '../../../../src/dynamo/protocol/keyspace.ts';
import { ReplyError, type Value } from '../../../cluster/redis-client.ts';
import { QueueScenario } from '../../../scenarios/test-queue-scenario.ts';

const STALE = 'stale';
const PURGE_ROUND_MS = 3_000;
const PURGE_ROUNDS_MAX = 10;

async function start(options: Partial<Keyspace> = {}) {
  const keyspaces = [{ ...DEFAULT_KEYSPACE, ...options }];
  const s = await QueueScenario.start(5, { keyspaces, requestMs: 3_000, purgePauseMs: 500 });
  await s.world.runFor(6_000);
  const primaries = s.cluster.holders('0/{a}');
  const frozen = s.cluster.names.find((name) => !primaries.includes(name)) as string;
  return { s, primaries, frozen };
}

/** Freezes a node, and sends it the pipeline. The result resumes it, and returns the replies. */
async function freeze(s: QueueScenario, frozen: string, pipeline: readonly string[]) {
  const client = await s.connect(frozen, 'PING');
  s.world.node(frozen).pause();
  const replying = client.sendTogether(pipeline.map((command) => command.split(' ')));
  client.endInput();
  await s.world.runFor(1_100);
  return async () => {
    s.world.node(frozen).resume();
    return (await s.world.settle(replying)).map(markStale);
  };
}

function markStale(reply: Value): Value {
  return reply instanceof ReplyError && /STALE_WRITE/.test(reply.text) ? STALE : reply;
}

/** Runs the commands, and waits until no primary has an object of their keys. */
async function runAndPurge(s: QueueScenario, primaries: readonly string[], commands: string[]) {
  const replies = await s.pipeline(primaries[0] as string, ...commands);
  ok(!replies.some((reply) => reply instanceof ReplyError), JSON.stringify(replies));
  for (const name of primaries) {
    for (let round = 0; await hasObjects(s, name); round++) {
      ok(round < PURGE_ROUNDS_MAX, `${name} has not purged its keys`);
      await s.world.runFor(PURGE_ROUND_MS);
    }
  }
}

async function hasObjects({ cluster, world }: QueueScenario, name: string): Promise<boolean> {
  const { objects } = await world.settle(cluster.durableContents(name));
  return objects.keys().some((key) => key.startsWith('0/{a}'));
}

const SHAPES: Record<string, Partial<Keyspace>> = {
  'the default keyspace': {},
  'a keyspace that orders by key': { order: 'key' },
  'a keyspace with siblings': { conflictRule: 'siblings' },
  'a linearizable keyspace': { isLinearizable: true },
};

for (const [shape, options] of Object.entries(SHAPES)) {
  test(`only the writes of purged keys are dropped in ${shape}`, async () => {
    const { s, frozen, primaries } = await start(options);
    await runAndPurge(s, primaries, ['SET {a}earlier 1', 'DEL {a}earlier']);
    const resume = await freeze(s, frozen, [
      ...['SET {a}deleted old', 'SET {a}expired old NX', 'HSET {a}hash f old'],
      "EVAL redis.call('SET',KEYS[1],'old') 1 {a}deleted",
      ...['SET {a}earlier 2', 'SET {a}free 1 NX', 'SET {a}free 2', 'INCR {a}free'],
    ]);
    await runAndPurge(s, primaries, [
      ...['SET {a}deleted new', 'DEL {a}deleted', 'SET {a}expired new PX 1'],
      ...['HSET {a}hash f new', 'HDEL {a}hash f'],
    ]);
    deepEqual(await resume(), [STALE, STALE, STALE, STALE, 'OK', 'OK', 'OK', 3]);
    const keys = (await s.run(primaries[0] as string, 'KEYS *')) as string[];
    deepEqual(keys.toSorted(), ['{a}earlier', '{a}free']);
  });
}

test('a transaction across groups is dropped only for a purged key of its own', async () => {
  const { s, frozen, primaries } = await start();
  const tags = Array.from({ length: 50 }, (_, index) => `{b${index}}`);
  const other = tags.find((tag) => s.cluster.holders(`0/${tag}`).includes(frozen)) as string;
  const resume = await freeze(s, frozen, [
    `MSETNX {a}deleted old ${other}1 old`,
    `MSETNX {a}free old ${other}2 old`,
  ]);
  await runAndPurge(s, primaries, ['SET {a}deleted new', 'DEL {a}deleted']);
  deepEqual(await resume(), [STALE, 1]);
  equal(await s.run(frozen, `EXISTS {a}deleted ${other}1`), 0);
});

for (const losesDisk of [false, true]) {
  const event = losesDisk ? 'have been rebuilt' : 'have restarted';
  test(`a purged key stays absent although its primaries ${event}`, async () => {
    const { s, frozen, primaries } = await start();
    const resume = await freeze(s, frozen, ['SET {a}deleted old']);
    await runAndPurge(s, primaries, ['SET {a}deleted new', 'DEL {a}deleted']);
    for (const name of primaries) {
      s.cluster.crash(name);
      if (losesDisk) s.world.node(name).wipeDisk();
      await s.world.settle(s.cluster.start(name));
      await s.world.runFor(losesDisk ? 12_000 : 3_000);
    }
    deepEqual(await resume(), [STALE]);
    equal(await s.run(primaries[0] as string, 'GET {a}deleted'), null);
  });
}

test('a new leader of a linearizable keyspace knows the writes of the old leader', async () => {
  const { s, frozen, primaries } = await start({ isLinearizable: true });
  const [leader, other] = primaries as [string, string];
  const resume = await freeze(s, frozen, [
    'SET {a}deleted old',
    'SET {a}kept old',
    'SET {a}free 1',
  ]);
  await runAndPurge(s, primaries, ['SET {a}deleted new', 'DEL {a}deleted']);
  await s.run(leader, 'SET {a}kept new');
  s.cluster.crash(leader);
  await s.world.runFor(5_000);
  deepEqual(await resume(), [STALE, STALE, 'OK']);
  deepEqual(await s.run(other, 'MGET {a}deleted {a}kept'), [null, 'new']);
});

test('a flush that waits for the frozen node counts as a newer delete', async () => {
  const { s, frozen, primaries } = await start();
  await s.run(frozen, 'SET {a}flushed first');
  const resume = await freeze(s, frozen, ['BLPOP empty 0.5', 'SET {a}flushed old']);
  const flushing = s.startPipeline(primaries[0] as string, 'FLUSHDB');
  await s.world.runFor(100);
  equal((await resume()).at(-1), STALE);
  deepEqual(await s.world.settle(flushing), ['OK']);
  equal(await s.run(frozen, 'DBSIZE'), 0);
});
