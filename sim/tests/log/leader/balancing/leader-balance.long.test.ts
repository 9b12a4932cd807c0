// Where the leaders are, and what clients notice when a leadership is transferred.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber, NodeId } from '../../../../../src/base/ids.ts';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { slotOf } from '../../../../../src/dynamo/ring/slot.ts';
import { requestsIn } from '../../../../cluster/led-group.ts';
import { RedisScenario } from '../../../../scenarios/test-scenario.ts';

const OPTIONS = {
  balancesLeaders: true,
  keyspaces: [DEFAULT_KEYSPACE],
  antiEntropyMs: 3_600_000,
  purgePauseMs: 3_600_000,
};
const RETURN_MS = 30_000;
/** Two retries of a refused command, and an election. */
const PAUSE_MS_MAX = 40;

const nodeOf = (s: RedisScenario, name: string) => s.cluster.node(name) as Node;

function countLed({ cluster }: RedisScenario): number[] {
  return cluster.names.map((name) => cluster.node(name)?.metrics().groupsLed ?? 0);
}

function countTransfers({ cluster }: RedisScenario): number {
  return cluster.running().reduce((sum, node) => sum + node.metrics().log.transfers, 0);
}

function transfer(s: RedisScenario, from: string, to: string): void {
  nodeOf(s, from).transferLeaderships(s.cluster.idOf(to));
}

/** Increments a new key. The returned function checks all replies, and gives the longest wait. */
function startCounting(s: RedisScenario, name: string, { gapMs = 250, database = 0 } = {}) {
  const { cluster, world } = s;
  const client = cluster.connect(name);
  const key = `${name} ${world.nowMs}`;
  const replies: unknown[] = [];
  let isStopped = false;
  let longestMs = 0;
  const counting = (async () => {
    equal(await client.send('SELECT', String(database)), 'OK');
    while (!isStopped) {
      const fromMs = world.nowMs;
      replies.push(await client.send('INCR', key));
      longestMs = Math.max(longestMs, world.nowMs - fromMs);
      await world.sleep(gapMs);
    }
  })();
  return async () => {
    isStopped = true;
    await world.settle(counting);
    deepEqual(
      replies,
      replies.map((_, index) => index + 1),
    );
    return longestMs;
  };
}

/** Starts three nodes, of which n1 leads. */
async function startLed(): Promise<RedisScenario> {
  const s = await RedisScenario.begin(OPTIONS);
  await s.send('n1', 'INCR', 'first');
  await s.world.runFor(2_000);
  return s;
}

/** Stops the nodes for 200 ms of every 250 ms. */
async function runSlowly({ world }: RedisScenario, names: string[], ms: number): Promise<void> {
  for (const endMs = world.nowMs + ms; world.nowMs < endMs;) {
    for (const name of names) world.node(name).pause();
    await world.runFor(200);
    for (const name of names) world.node(name).resume();
    await world.runFor(50);
  }
}

test('transfers and an orderly stop cause no error and no noticeable pause', async () => {
  const s = await startLed();
  const stops = ['n2', 'n3'].map((name) => startCounting(s, name, { gapMs: 1 }));
  for (const [at, from] of s.cluster.names.entries()) {
    await s.world.runFor(50);
    transfer(s, from, s.cluster.names[(at + 1) % 3]!);
    await s.world.runFor(50);
    deepEqual(countLed(s), [0, 0, 0].with((at + 1) % 3, 1));
  }
  equal(countTransfers(s), 3);
  await s.world.settle(s.cluster.stop('n1'));
  for (const stop of stops) ok((await stop()) < PAUSE_MS_MAX);
});

test('a leader that stops has a successor before the next command', async () => {
  const s = await startLed();
  await s.send('n1', 'INCR', 'first');
  const stopping = s.cluster.stop('n1');
  await s.world.runFor(PAUSE_MS_MAX);
  deepEqual(countLed(s).slice(1).sort(), [0, 1]);
  await s.world.settle(stopping);
});

test('blocked clients keep their order through a transfer', async () => {
  const s = await startLed();
  const pops = [];
  for (const name of ['n3', 'n1', 'n2']) {
    pops.push(s.cluster.connect(name).send('BLPOP', 'jobs', '0'));
    await s.world.runFor(20);
  }
  transfer(s, 'n1', 'n2');
  await s.send('n2', 'RPUSH', 'jobs', 'a', 'b', 'c');
  deepEqual((await s.world.settle(Promise.all(pops))).map(String), ['jobs,a', 'jobs,b', 'jobs,c']);
  deepEqual(countLed(s), [0, 1, 0]);
});

test('no command overtakes a blocked client that is on its way to the successor', async () => {
  const s = await startLed();
  const { cluster, world } = s;
  const waiter = cluster.connect('n3');
  const pushAndPop = (name: string) => {
    const commands = ['RPUSH jobs a', 'LPOP jobs'].map((command) => command.split(' '));
    return world.settle(cluster.connect(name).sendTogether(commands));
  };
  const pop = waiter.send('BLPOP', 'jobs', '0');
  await world.runFor(20);
  world.network.setLink('n3', 'n2', { delayMsMin: 20 });
  transfer(s, 'n1', 'n2');
  await world.runUntil(() => countLed(s)[1] === 1);
  deepEqual(await pushAndPop('n2'), [1, null]);
  deepEqual(await world.settle(pop), ['jobs', 'a']);

  void waiter.send('BLPOP', 'jobs', '0');
  await world.runFor(200);
  world.node('n3').pause();
  transfer(s, 'n2', 'n1');
  await world.runUntil(() => countLed(s)[0] === 1);
  deepEqual(await pushAndPop('n1'), [1, 'a'], 'a waiter that does not return is given up');
});

test('a leader goes on if its successor does not catch up', async () => {
  const s = await startLed();
  s.world.node('n2').pause();
  await s.send('n1', 'INCR', 'first');
  transfer(s, 'n1', 'n2');
  equal(await s.send('n3', 'INCR', 'first'), 3);
  deepEqual([countLed(s), nodeOf(s, 'n1').metrics().log.electionsWon], [[1, 0, 0], 1]);
});

test('a group recovers if the successor crashes before it campaigns', async () => {
  const s = await startLed();
  transfer(s, 'n1', 'n2');
  equal(countTransfers(s), 1);
  s.cluster.crash('n2');
  equal(await s.send('n1', 'INCR', 'first'), 2);
});

test('the leadership leaves a slow node, and returns only when it has recovered', async () => {
  const s = await startLed();
  const stop = startCounting(s, 'n1');
  await runSlowly(s, ['n1'], 15_000);
  equal(countLed(s)[0], 0);
  await runSlowly(s, ['n1'], RETURN_MS);
  equal(countTransfers(s), 1);
  await s.world.runFor(RETURN_MS);
  deepEqual([countLed(s), countTransfers(s)], [[1, 0, 0], 2]);
  await stop();
});

test('the leadership leaves a node whose links are slow', async () => {
  const s = await startLed();
  for (const to of ['n2', 'n3']) s.world.network.setLink('n1', to, { delayMsMin: 80 });
  const stop = startCounting(s, 'n1');
  await s.world.runFor(RETURN_MS);
  deepEqual([countLed(s)[0], countTransfers(s)], [0, 1]);
  await stop();
});

test('the leadership stays after one pause, and while all nodes or links are slow', async () => {
  const s = await startLed();
  const stop = startCounting(s, 'n1');
  await runSlowly(s, s.cluster.names, 20_000);
  s.world.network.setQuality({ delayMsMin: 60, delayMsMean: 20 });
  await s.world.runFor(20_000);
  s.world.network.setQuality({});
  await stop();
  await s.world.runFor(1_000);
  s.world.node('n1').pause();
  await s.world.runFor(1_500);
  s.world.node('n1').resume();
  await s.world.runFor(15_000);
  deepEqual([countLed(s), countTransfers(s)], [[1, 0, 0], 0]);
});

test('three nodes with equal clients lead one of three keyspaces each', async () => {
  const databases = [0, 1, 2] as KeyspaceNumber[];
  const keyspaces = databases.map((number) => ({
    ...DEFAULT_KEYSPACE,
    number,
    name: `k${number}`,
  }));
  const s = await RedisScenario.begin({ ...OPTIONS, keyspaces });
  for (const database of databases) await s.connect('n1', `SELECT ${database}`, 'INCR first');
  deepEqual(countLed(s), [3, 0, 0]);
  const stops = s.cluster.names.flatMap((name) => {
    return databases.map((database) => startCounting(s, name, { database, gapMs: 500 }));
  });
  await s.world.runFor(RETURN_MS);
  deepEqual([countLed(s), countTransfers(s)], [[1, 1, 1], 2]);
  for (const stop of stops) await stop();
});

/** Sends a pipeline to each node, as a cluster client does. Returns the counts of its detours. */
async function sendRoutedPipelines(s: RedisScenario, keys: readonly string[]) {
  const { cluster, world } = s;
  type Range = [from: number, to: number, node: [host: string, port: number, id: NodeId]];
  const ranges = (await s.send('n1', 'CLUSTER', 'SLOTS')) as unknown as Range[];
  const keysByNode = Map.groupBy(keys, (key) => {
    const slot = slotOf(Buffer.from(key));
    const [, , [, , id]] = ranges.find(([from, to]) => from <= slot && slot <= to) as Range;
    return cluster.nameOf(id);
  });
  const countCommits = () => {
    return cluster
      .running()
      .reduce((sum, node) => sum + node.metrics().log.acrossGroups.commits, 0);
  };
  const commitsBefore = countCommits();
  let forwarded = 0;
  world.network.onFrame = (_from, _to, frame) => {
    forwarded += requestsIn(frame).filter(({ kind }) => kind === 'log-execute').length;
  };
  for (const [name, own] of keysByNode) {
    const pipeline = own.map((key) => ['INCR', key]);
    const replies = await world.settle(cluster.connect(name).sendTogether(pipeline));
    ok(replies.every(Number.isInteger), String(replies));
  }
  world.network.onFrame = undefined;
  return { forwarded, commitsAcrossGroups: countCommits() - commitsBefore };
}

test('in a grown cluster the owners lead, so routed pipelines take no detour', async () => {
  const s = await startLed();
  const { cluster, world } = s;
  const keys = Array.from({ length: 96 }, (_, index) => `k${index}`);
  const useAllGroups = async () => {
    for (const key of keys.slice(0, 32)) ok(Number.isInteger(await s.send('n1', 'INCR', key)));
  };
  const expectOwnersLead = async (when: string) => {
    deepEqual(await sendRoutedPipelines(s, keys), { forwarded: 0, commitsAcrossGroups: 0 }, when);
    deepEqual(countLed(s), [1, 1, 1, 1, 1, 1], when);
  };
  for (const name of ['n4', 'n5', 'n6']) ok(await world.settle(cluster.join(name)));
  while (cluster.topology.slotCounts.includes(0) || cluster.topology.placement.moving) {
    ok(world.nowMs < 10 * RETURN_MS, 'the migration ends');
    await world.runFor(1_000);
  }
  await useAllGroups();
  await world.runFor(RETURN_MS / 2);
  await expectOwnersLead('after the migration');

  // A flush ends all terms.
  equal(await s.send('n1', 'FLUSHDB'), 'OK');
  await world.runFor(3_000);
  await useAllGroups();
  await expectOwnersLead('from the first election');

  cluster.crash('n2');
  await world.runFor(3_000);
  await useAllGroups();
  await world.runFor(RETURN_MS / 2);
  equal((await sendRoutedPipelines(s, keys)).forwarded, 0);
  deepEqual(countLed(s).sort(), [0, 1, 1, 1, 1, 2]);
  await world.settle(cluster.start('n2'));
  await world.runFor(2_000);
  ok((await sendRoutedPipelines(s, keys)).forwarded > 0, 'the count detects a misplaced leader');
  await world.runFor(RETURN_MS / 2);
  await expectOwnersLead('after the restart');
});

test('the leadership returns to the central data center', async () => {
  const dataCenters = ['east', 'east', 'west'];
  const s = await RedisScenario.begin({ ...OPTIONS, dataCenters });
  const stop = startCounting(s, 'n3');
  await s.world.runFor(3_000);
  equal(countLed(s)[2], 0);
  for (const from of ['n1', 'n2']) transfer(s, from, 'n3');
  await s.world.runFor(1_000);
  deepEqual(countLed(s), [0, 0, 1]);
  await s.world.runFor(10_000);
  deepEqual([countLed(s)[2], countTransfers(s)], [0, 2]);
  await stop();
});

test('the leadership follows clients into their data center, whichever node they use', async () => {
  const dataCenters = ['east', 'east', 'west'];
  const keyspaces = [{ ...DEFAULT_KEYSPACE, n: 2, copies: { east: 1, west: 1 } }];
  const s = await RedisScenario.begin({ ...OPTIONS, dataCenters, keyspaces });
  const eastern = s.cluster.holders('0/hits').find((name) => name !== 'n3');
  const listLeaders = () => s.cluster.names.filter((_, at) => countLed(s)[at] === 1);
  equal(await s.send('n3', 'INCR', 'hits'), 1);
  deepEqual(listLeaders(), ['n3']);
  for (let count = 2; count < 150; count++) {
    equal(await s.send(eastern === 'n1' ? 'n2' : 'n1', 'INCR', 'hits'), count);
    await s.world.runFor(100);
  }
  deepEqual(listLeaders(), [eastern]);
});
