// What transactions cost in a keyspace that is spread over six nodes, and where their limits are.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { ChunkPortion } from '../../../../../src/cluster/keyspace/slot-reads/collection-parts.ts';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { encodeCursor } from '../../../../../src/dynamo/protocol/messages/collection-chunks.ts';
import type { Value, Word } from '../../../../cluster/redis-client.ts';
import { type Cost, CostScenario } from '../../../../scenarios/test-cost-scenario.ts';
import { membersFrom } from '../../../../scenarios/test-page-scenario.ts';

type Commands = readonly (readonly Word[])[];

const three = await CostScenario.start(3, { decides: true });
const six = await CostScenario.start(6, { decides: true });
/** A key of each replica group. */
const spread = six.oneOfEachGroup(six.keysWhere(() => true));

async function startTransaction(s: CostScenario, node: string, commands: Commands) {
  const client = s.cluster.connect(node);
  const replies = await client.sendTogether([['MULTI'], ...commands, ['EXEC']]);
  client.close();
  return replies.at(-1) as Value;
}

function transact(s: CostScenario, commands: Commands): Promise<Value> {
  return s.world.settle(startTransaction(s, 'n1', commands));
}

function setSyncMs({ cluster, world }: CostScenario, syncMs: number): void {
  world.network.setQuality({ delayMsMin: 0.1, delayMsMean: 0, tailChance: 0 });
  for (const name of cluster.names) {
    const { directory } = world.node(name);
    directory.randomLatencyMs = (meanMs) => meanMs;
    directory.setPace({ readMs: 0, appendMs: 0, syncMs });
  }
}

function countCommits(): number {
  const nodes = six.cluster.running();
  return nodes.reduce((sum, node) => sum + node.metrics().log.acrossGroups.commits, 0);
}

/** Returns the cost of a transaction on two slots of one group, for its leader. */
async function costWithinGroup(s: CostScenario) {
  setSyncMs(s, 0.3);
  const [first = ''] = s.keysWhere(([owner]) => owner === 'n1');
  const keys = s.keysWhere((primaries) => `${primaries}` === `${s.primaries.get(first)}`);
  const run = async () => {
    await transact(
      s,
      keys.slice(0, 2).map((key) => ['INCR', `{${key}}within`]),
    );
    await s.world.runFor(10);
  };
  const costs: Cost[] = [];
  for (let round = 0; round < 5; round++) {
    await s.world.runFor(520);
    costs.push((await s.costsOf(run)).get('n1') as Cost);
  }
  // The election and background work add to some of the rounds.
  return costs.sort((a, b) => a.syncs + a.frames - b.syncs - b.frames)[0];
}

test('a transaction within one group costs as much as on three nodes', async () => {
  deepEqual(await costWithinGroup(six), await costWithinGroup(three));
  equal(countCommits(), 0);
});

test('the reply follows one sync, and none if nothing is written', async () => {
  const syncMs = 8;
  const countSyncs = async (name: string, keys: readonly string[]) => {
    await six.world.runFor(10_000);
    const startMs = six.world.nowMs;
    ok(
      Array.isArray(
        await transact(
          six,
          keys.map((key) => [name, key]),
        ),
      ),
    );
    return Math.floor((six.world.nowMs - startMs) / syncMs);
  };
  await countSyncs('INCR', spread);
  setSyncMs(six, syncMs);
  // With a common member, the sync of one group would wait for that of the other on the same disk.
  const [first = ''] = spread;
  const members = six.primaries.get(first) ?? [];
  const [second = ''] = six.keysWhere((others) => !others.some((name) => members.includes(name)));
  const counts = [await countSyncs('INCR', [first, second]), await countSyncs('GET', spread)];
  setSyncMs(six, 0.3);
  deepEqual(counts, [1, 0]);
});

test('a transaction takes four round trips, and three if nothing is written', async () => {
  const { cluster, world } = six;
  const delayMs = 10;
  world.network.setQuality({ delayMsMin: delayMs, delayMsMean: 0, tailChance: 0 });
  const countRoundTrips = async (name: string) => {
    const commands = spread.map((key) => [name, key]);
    const counts: number[] = [];
    for (const node of cluster.names) {
      // The first transaction finds the leaders. Each further one follows without a pause.
      for (let round = 0; round < 3; round++) {
        const startMs = world.nowMs;
        ok(Array.isArray(await world.settle(startTransaction(six, node, commands))));
        if (round > 0) counts.push(Math.round((world.nowMs - startMs) / (2 * delayMs)));
      }
      await world.runFor(300);
    }
    return Math.max(...counts);
  };
  const counts = [await countRoundTrips('INCR'), await countRoundTrips('GET')];
  setSyncMs(six, 0.3);
  deepEqual(counts, [4, 3]);
});

test('the transactions of one node share their commits', async () => {
  const before = countCommits();
  const commands = spread.map((key) => ['INCR', `{${key}}shared`]);
  const transactions = Array.from({ length: 50 }, () => startTransaction(six, 'n2', commands));
  await six.world.settle(Promise.all(transactions));
  ok(countCommits() - before <= 3, `${countCommits() - before} commits`);
  deepEqual(
    await transact(six, commands),
    spread.map(() => 51),
  );
});

test('no node starves while all nodes want the same keys in different orders', async () => {
  const keys = spread.map((key) => `{${key}}hot`);
  const counts = six.cluster.names.map(() => 0);
  let total = 0;
  const loops = six.cluster.names.map(async (name, index) => {
    while (total < 60) {
      const commands = six.world.random.shuffle(keys).map((key) => ['INCR', key]);
      const values = (await startTransaction(six, name, commands)) as number[];
      equal(new Set(values).size, 1, String(values));
      counts[index]! += 1;
      total += 1;
    }
  });
  await six.world.settle(Promise.all(loops));
  // A node whose clock is behind gets more than its share, because its transactions seem older.
  ok(Math.min(...counts) >= 5, `commits by node: ${counts}`);
});

test('a transaction beyond the size limit is refused, and writes nothing', async () => {
  const keys = spread.slice(0, 3).map((key) => `{${key}}large`);
  const zeros = `{${spread[0]}}zeros`;
  await six.send('n1', 'SETRANGE', zeros, 8_000_000, 'x');
  const commands = keys.map((key) => ['BITOP', 'NOT', key, zeros]);
  match(
    JSON.stringify(await transact(six, commands)),
    /writes more than \d+ bytes.*Nothing was written/,
  );
  equal(await six.send('n3', 'EXISTS', ...keys), 0);
  deepEqual(await transact(six, commands.slice(0, 2)), [8_000_001, 8_000_001]);
});

test('a collection beyond that limit is renamed to another group', async () => {
  // The shared cluster would keep a gigabyte of memory until the process ends.
  const s = await CostScenario.start(6, { decides: true });
  const keys = s.oneOfEachGroup(s.keysWhere(() => true));
  const [from, to] = keys.map((key) => `{${key}}renamed`) as [string, string];
  const elements = membersFrom(0, 24, 1_000_000);
  for (const element of elements) await s.send('n1', 'RPUSH', from, element);
  equal(await s.send('n2', 'RENAME', from, to), 'OK');
  await s.world.runFor(5_000);
  equal(await s.send('n3', 'EXISTS', from), 0);
  for (const [at, element] of elements.entries())
    ok((await s.send('n3', 'LINDEX', to, at)) === element);
});

test('a script follows a chain of computed keys, and creates collections with pages', async () => {
  const length = 40;
  await transact(
    six,
    Array.from({ length }, (_, at) => ['SET', `link:${at}`, `link:${at + 1}`]),
  );
  const script = `
    local key, count = KEYS[1], 0
    while key do
      for i = 1, 3 do redis.call('RPUSH', key .. ':list', string.rep('x', 3000) .. count) end
      key, count = redis.call('GET', key), count + 1
    end
    return count`;
  equal(await six.send('n4', 'EVAL', script, 1, 'link:0'), length + 1);
  for (let at = 0; at <= length; at++) {
    const list = await six.send('n5', 'LRANGE', `link:${at}:list`, 0, -1);
    deepEqual(list, Array(3).fill('x'.repeat(3_000) + at));
  }
});

test('a transaction may have thousands of keys', async () => {
  const keys = Array.from({ length: 12_000 }, (_, at) => `many:${at}`);
  deepEqual(
    await transact(
      six,
      keys.map((key) => ['INCR', key]),
    ),
    keys.map(() => 1),
  );
  equal(await six.send('n6', 'EXISTS', ...keys.slice(-100)), 100);
});

test('a collection that is being read in chunks keeps its earlier pages', async () => {
  const members = membersFrom(0, 1_500, 800);
  await six.send('n1', 'ZADD', 'frozen', ...members.flatMap((member) => [0, member]));
  const { backup } = six.cluster.node('n1') as Node;
  let cursor: Buffer | undefined = encodeCursor({
    key: Buffer.from('frozen'),
    token: 0,
    unread: [],
  });
  let text = '';
  while (cursor !== undefined) {
    const { next, parts }: ChunkPortion = await six.world.settle(
      backup.chunk(DEFAULT_KEYSPACE.number, cursor),
    );
    text += parts.toString('latin1');
    cursor = next;
    await transact(six, [['ZPOPMIN', 'frozen', 10], ...spread.map((key) => ['INCR', key])]);
  }
  // A substring search for such repetitive members would take seconds.
  const read = new Set(text.match(/\d{7}\.{793}/g));
  ok(
    members.slice(0, 30).every((member) => read.has(member)),
    'the popped members are read',
  );
});

test('a coordinator does not commit a stale transaction after a long pause', async () => {
  const keys = spread.slice(0, 3).map((key) => `{${key}}stale`);
  await six.world.runFor(3_000);
  const reply = startTransaction(
    six,
    'n6',
    keys.map((key) => ['INCR', key]),
  );
  const hasLocks = () =>
    six.cluster.running().some((node) => node.metrics().openTransactions.lockedKeys > 0);
  await six.world.runUntil(hasLocks);
  six.world.node('n6').pause();
  await six.world.runFor(10_000);
  six.world.node('n6').resume();
  match(JSON.stringify(await six.world.settle(reply)), /NOREPLICAS|TRYAGAIN/);
  equal(await six.send('n1', 'EXISTS', ...keys), 0);
});
