// Swaps two databases under pipelined writers on all nodes, with a fault at each step. Every
// acknowledged write must be in exactly one database, and one instant must separate the writes
// before the swap from the writes after it.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { ReplyError, type Word } from '../../../../../cluster/redis-client.ts';
import { KeyspaceScenario } from '../../../../../scenarios/test-keyspace-scenario.ts';

const NODES = ['n1', 'n2', 'n3'];
const DATABASES = ['0', '1'];

/** The times are positions in the order of all requests and replies. */
interface Write {
  readonly database: string;
  readonly key: string;
  readonly sentAt: number;
  readonly acknowledgedAt: number;
}

function commandsOf(key: string): Word[][] {
  return [
    ['SET', `${key}s`, 1],
    ['INCR', `${key}i`],
    ['RPUSH', `${key}l`, 1],
    ['MSET', `${key}m`, 1, `${key}-other`, 1],
    ['SET', `${key}s`, 2],
    ['INCR', `${key}s`],
  ];
}

/** Runs SWAPDB on n1 beside `disturb`, which must leave all nodes running. */
async function swapUnderLoad(disturb: (scenario: KeyspaceScenario) => Promise<void>) {
  const scenario = await KeyspaceScenario.start(3);
  const { cluster, world } = scenario;
  for (const database of DATABASES) await scenario.sendIn(database, 'n1', 'SET', 'was', database);
  const writes: Write[] = [];
  let [now, failures, isWriting] = [0, 0, true];
  const write = async (node: string, database: string) => {
    const connect = () => {
      const connection = cluster.connect(node);
      void connection.send('SELECT', database);
      return connection;
    };
    let client = connect();
    for (let round = 0; isWriting; round++) {
      if (client.isClosed) client = connect();
      const sent = commandsOf(`${node}-${database}-${round}`).map(async (words, index) => {
        const sentAt = now++;
        const reply = await client.send(...words);
        if (reply instanceof ReplyError) failures += 1;
        else if (index < 4)
          writes.push({ database, key: `${words[1]}`, sentAt, acknowledgedAt: now++ });
      });
      await Promise.all(sent);
      await world.sleep(round);
    }
  };
  const writers = NODES.flatMap((node) => DATABASES.map((database) => write(node, database)));
  await world.runFor(100);
  const startedAt = now++;
  let repliedAt = 0;
  const swap = cluster
    .connect('n1')
    .send('SWAPDB', 0, 1)
    .finally(() => {
      repliedAt = now++;
    });
  await disturb(scenario);
  const reply = await world.settle(swap);
  await scenario.until(() => NODES.every((name) => !scenario.node(name).topology.closing));
  await world.runFor(500);
  isWriting = false;
  await world.settle(Promise.all(writers));
  await scenario.until(() => cluster.running().every((node) => node.served().reads === 'all'));

  const isSwapped = (await scenario.send('n1', 'GET', 'was')) === '1';
  for (const node of NODES) equal(await scenario.send(node, 'GET', 'was'), isSwapped ? '1' : '0');
  if (reply === 'OK') ok(isSwapped);
  if (JSON.stringify(reply).includes('Nothing was swapped')) ok(!isSwapped);
  const keys = new Map<string, Set<string>>();
  for (const each of DATABASES) {
    keys.set(each, new Set((await scenario.sendIn(each, 'n2', 'KEYS', '*')) as string[]));
  }
  const [moved, stayed]: [Write[], Write[]] = [[], []];
  for (const each of writes) {
    const [found, ...others] = DATABASES.filter((database) => keys.get(database)?.has(each.key));
    ok(found !== undefined, each.key);
    if (others.length > 0) {
      ok(isSwapped, each.key);
      await checkDividedWrites(scenario, each);
      moved.push(each);
    } else (found === each.database ? stayed : moved).push(each);
  }
  if (isSwapped) {
    const from = Math.max(startedAt, ...moved.map(({ sentAt }) => sentAt));
    const until = Math.min(...stayed.map(({ acknowledgedAt }) => acknowledgedAt));
    ok(from < until && (reply !== 'OK' || from < repliedAt), 'the swap happened at one instant');
    ok(moved.length > 20);
  } else deepEqual(moved, []);
  ok(stayed.length > 20);
  return { reply, isSwapped, failures };
}

/**
 * A key is in both databases only if the swap has come between its three writes. The values then
 * show that each of these writes is in exactly one database.
 */
async function checkDividedWrites(scenario: KeyspaceScenario, { database, key }: Write) {
  const other = DATABASES.find((each) => each !== database) as string;
  const before = await scenario.sendIn(other, 'n2', 'GET', key);
  const after = await scenario.sendIn(database, 'n2', 'GET', key);
  match(`${key}: ${before}, then ${after}`, /s: (1, then 3|2, then 1)$/);
}

function untilClosed(scenario: KeyspaceScenario, node: string): Promise<unknown> {
  return scenario.until(() => scenario.node(node).topology.closing !== undefined);
}

function untilSwapped(scenario: KeyspaceScenario, node: string): Promise<unknown> {
  return scenario.until(() => scenario.node(node).keyspaces[0]?.number === 1);
}

test('no command fails during a swap without faults', async () => {
  deepEqual(await swapUnderLoad(async () => undefined), {
    reply: 'OK',
    isSwapped: true,
    failures: 0,
  });
});

test('the databases reopen if the node that swaps them dies', async () => {
  const { isSwapped } = await swapUnderLoad(async (scenario) => {
    await untilClosed(scenario, 'n2');
    await scenario.kill('n1');
    equal(await scenario.send('n3', 'GET', 'was'), '0');
    await scenario.revive('n1');
  });
  equal(isSwapped, false);
});

test('nothing is swapped if a node misses the closing', async () => {
  const { reply } = await swapUnderLoad(async (scenario) => {
    scenario.world.network.isolate('n3');
    await untilClosed(scenario, 'n1');
    await scenario.until(() => scenario.node().topology.closing === undefined);
    scenario.world.network.rejoin('n3');
  });
  match(JSON.stringify(reply), /Nothing was swapped/);
});

test('a node that misses the swap serves neither database, also after a restart', async () => {
  const { reply } = await swapUnderLoad(async (scenario) => {
    await untilSwapped(scenario, 'n1');
    const late = NODES.find((name) => scenario.node(name).topology.closing) as string;
    scenario.world.network.isolate(late);
    await scenario.restart(late);
    match(JSON.stringify(await scenario.send(late, 'KV.GET', 'was', 'R', 1)), /database is closed/);
    scenario.world.network.rejoin(late);
  });
  equal(reply, 'OK');
});

test('a decided swap survives a power cut before any node has stored it', async () => {
  const { isSwapped } = await swapUnderLoad(async (scenario) => {
    const { cluster, world } = scenario;
    await untilSwapped(scenario, 'n1');
    for (const name of NODES) cluster.crash(name);
    await world.settle(Promise.all(NODES.map((name) => cluster.start(name))));
  });
  equal(isSwapped, true);
});
