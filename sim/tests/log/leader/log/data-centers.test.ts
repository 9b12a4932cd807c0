// Transactions while one of two data centers is lost: see docs/operating/data-centers.md.

import { deepEqual, equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import {
  DEFAULT_KEYSPACE,
  PRESETS,
  SIBLINGS_KEYSPACE,
} from '../../../../../src/dynamo/protocol/keyspace.ts';
import { ReplyError } from '../../../../cluster/redis-client.ts';
import { PartitionScenario } from '../../../../scenarios/test-partition-scenario.ts';

const [EAST, WEST] = [
  ['n1', 'n2', 'n3'],
  ['n4', 'n5'],
];
const SCRIPT = "return redis.call('INCR', KEYS[1])";
/** Longer than the failure detector takes. */
const DETECTION_MS = 4_000;

test('transactions go on in the data center that has the majority of their keyspace', async () => {
  const { number, name } = SIBLINGS_KEYSPACE;
  const eastern = {
    ...DEFAULT_KEYSPACE,
    ...PRESETS['local-quorum'](5),
    copies: { east: 3, west: 2 },
  };
  const western = { ...eastern, number, name, n: 3, copies: { east: 1, west: 2 } };
  const scenario = await PartitionScenario.start(5, {
    keyspaces: [eastern, western],
    dataCenters: [...EAST.map(() => 'east'), ...WEST.map(() => 'west')],
  });
  const { network } = scenario.world;
  const runScript = async (node: string, database: number) => {
    const client = await scenario.connect(node, `SELECT ${database}`);
    const reply = await scenario.send(client, 'EVAL', SCRIPT, 1, 'runs');
    return reply instanceof ReplyError ? reply.text : String(reply);
  };
  deepEqual([await runScript('n4', 0), await runScript('n1', 1)], ['1', '1']);
  equal(await scenario.send('n4', 'INCR', 'visits'), 1);

  network.partition(EAST, WEST);
  await scenario.world.runFor(DETECTION_MS);
  // No topology has been decided yet, and none can be without the western voters.
  deepEqual(await scenario.transfer('n2'), [-1, 1]);
  deepEqual([await runScript('n1', 0), await runScript('n5', 1)], ['2', '2']);
  match(await runScript('n4', 0), /NOREPLICAS/);
  match(await runScript('n1', 1), /NOREPLICAS/);
  equal(await scenario.send('n1', 'INCR', 'visits'), 2);
  equal(await scenario.send('n4', 'INCR', 'visits'), 2, 'single commands need no majority');

  network.healAll();
  await scenario.world.runUntil(() => scenario.reports('n4').length > 0, 60_000);
  await scenario.world.runFor(DETECTION_MS);
  deepEqual(await scenario.transfer('n4'), [-2, 2]);
  equal(await scenario.send('n5', 'INCR', 'visits'), 4);
});

test('a member in the smaller data center leads if it has the only complete log', async () => {
  const scenario = await PartitionScenario.start(3, {
    keyspaces: [{ ...DEFAULT_KEYSPACE, copies: { east: 2, west: 1 } }],
    dataCenters: ['west', 'east', 'east'],
  });
  const { cluster, world } = scenario;
  equal(await scenario.send('n2', 'RPUSH', 'jobs', 'first'), 1);
  await world.runFor(1_000);
  cluster.crash('n3');
  equal(await scenario.send('n2', 'RPUSH', 'jobs', 'second'), 2);
  await world.runFor(DETECTION_MS);
  cluster.crash('n2');
  world.node('n2').wipeDisk();
  await world.settle(Promise.all(['n2', 'n3'].map((name) => cluster.start(name))));
  await world.runFor(3 * DETECTION_MS);
  deepEqual(await scenario.send('n3', 'LRANGE', 'jobs', 0, -1), ['first', 'second']);
});
