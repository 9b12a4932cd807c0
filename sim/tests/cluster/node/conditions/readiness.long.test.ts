// Compares what a node says that it serves with the replies that its clients get.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../../../../src/base/ids.ts';
import { judgeHealth } from '../../../../../src/cluster/node/conditions/condition.ts';
import type { Extent } from '../../../../../src/cluster/node/served-requests.ts';
import {
  ACTIVE_ACTIVE,
  DEFAULT_KEYSPACE,
  type Keyspace,
  PRESETS,
} from '../../../../../src/dynamo/protocol/keyspace.ts';
import { readinessOf } from '../../../../../src/server/reports/readiness.ts';
import { ReplyError, type Word } from '../../../../cluster/redis-client.ts';
import { LossScenario } from '../../../../scenarios/test-loss-scenario.ts';

const LINEARIZABLE = { r: 'quorum', w: 'quorum', isLinearizable: true, isSloppy: false } as const;
const SETTLE_MS = 8_000;

function readReadiness(sim: LossScenario, name: string) {
  return readinessOf({ stage: () => 'serving', running: () => sim.node(name) });
}

/** Runs the command for two keys in each database. */
async function measure(
  sim: LossScenario,
  { name, databases }: { name: string; databases: readonly number[] },
  commandOf: (key: string) => Word[],
): Promise<Extent> {
  const outcomes = new Set<boolean>();
  for (const database of databases) {
    const client = sim.cluster.connect(name);
    equal(await sim.world.settle(client.send('SELECT', database)), 'OK');
    for (const key of ['a', 'b']) {
      const reply = await sim.world.settle(client.send(...commandOf(key)));
      outcomes.add(!(reply instanceof ReplyError));
    }
    client.close();
  }
  if (outcomes.size > 1) return 'some';
  return outcomes.has(true) ? 'all' : 'none';
}

/** Checks all that a node says about its requests, and returns whether it is ready. */
async function compare(sim: LossScenario, name: string, databases = [0]): Promise<boolean> {
  const at = { name, databases };
  const strings = {
    reads: await measure(sim, at, (key) => ['GET', key]),
    writes: await measure(sim, at, (key) => ['SET', key, 'value']),
  };
  const majority = {
    reads: await measure(sim, at, (key) => ['LLEN', `${key}:list`]),
    writes: await measure(sim, at, (key) => ['RPUSH', `${key}:list`, 'element']),
  };
  const { reads, writes, isReady, ...parts } = readReadiness(sim, name);
  const said = {
    strings: parts.strings ?? { reads, writes },
    majority: parts.majority ?? { reads, writes },
  };
  deepEqual({ name, ...said }, { name, strings, majority });
  if (parts.mergeable !== undefined) {
    const reads = await measure(sim, at, (key) => ['HGET', `${key}:hash`, 'field']);
    const writes = await measure(sim, at, (key) => ['HSET', `${key}:hash`, 'field', name]);
    deepEqual({ name, ...parts.mergeable }, { name, reads, writes });
  }
  const info = String(await sim.send(name, 'CLUSTER', 'INFO'));
  equal(info.includes('cluster_state:ok'), strings.reads !== 'none', `cluster_state of ${name}`);
  if (strings.reads === 'none' && strings.writes === 'none') equal(isReady, false);
  return isReady;
}

const SETTINGS: Record<string, Partial<Keyspace>> = {
  ...Object.fromEntries(Object.entries(PRESETS).map(([name, preset]) => [name, preset(3)])),
  'active-active': ACTIVE_ACTIVE,
  linearizable: LINEARIZABLE,
};

for (const [preset, keyspace] of Object.entries(SETTINGS)) {
  test(`the nodes say what they serve with ${preset}`, async () => {
    const sim = await LossScenario.begin({ sites: { east: 2, west: 1 }, keyspace });
    ok(await sim.world.settle(sim.cluster.join('n4', { dataCenter: 'north' })));
    await sim.world.runFor(SETTLE_MS);
    ok(await compare(sim, 'n1'));
    equal(await compare(sim, 'n4'), keyspace.r !== 'local-quorum', 'a node that stands by');
    // Sentinel names no node as its master that yields its clients.
    equal(sim.node('n4').cluster.status().yieldsClients, keyspace.r === 'local-quorum');
    equal(judgeHealth(sim.node('n4').conditions(), sim.node('n4').served()), 'healthy');

    const { isSafe } = sim.node('n1').members.adviceToStop('n2');
    sim.cluster.crash('n2');
    await sim.world.runFor(SETTLE_MS);
    const extents: Extent[] = [];
    for (const name of ['n1', 'n3']) {
      await compare(sim, name);
      const { reads, writes } = readReadiness(sim, name);
      extents.push(reads, writes);
    }
    equal(
      isSafe,
      extents.every((extent) => extent === 'all'),
      'safe-to-stop',
    );

    sim.cluster.crash('n3');
    await sim.world.runFor(SETTLE_MS);
    await compare(sim, 'n1');
  });
}

const OTHER = { ...DEFAULT_KEYSPACE, number: 1 as KeyspaceNumber, name: 'other' };

test('a data center that lacks one keyspace stays ready, and names that keyspace', async () => {
  const eastern = { ...OTHER, ...PRESETS['local-quorum'](2), copies: { east: 2 } };
  const cluster = { keyspaces: [DEFAULT_KEYSPACE, eastern] };
  const sim = await LossScenario.begin({ sites: { east: 2, west: 1 }, cluster });
  ok(await compare(sim, 'n1', [0, 1]));
  ok(await compare(sim, 'n3', [0, 1]));
  const refusals = ['keyspace other has no copies in west for local-quorum'];
  deepEqual(readReadiness(sim, 'n3').refusals, refusals);
  equal(judgeHealth(sim.node('n3').conditions(), sim.node('n3').served()), 'healthy');
});

test('a keyspace that is linearizable only on other nodes counts as refused', async () => {
  const keyspaces = [DEFAULT_KEYSPACE, { ...OTHER, ...LINEARIZABLE }];
  const cluster = { keyspaces, strayKeyspaces: { n3: [DEFAULT_KEYSPACE, OTHER] } };
  const sim = await LossScenario.begin({ sites: { east: 3 }, cluster });
  await compare(sim, 'n3', [0, 1]);
  equal(readReadiness(sim, 'n3').reads, 'some');
});

const THREE_NODES = { sites: { east: 3 }, cluster: { keyspaces: [DEFAULT_KEYSPACE] } };

test('writes count as refused at maxmemory', async () => {
  const sim = await LossScenario.begin(THREE_NODES);
  equal(await sim.send('n1', 'SET', 'large', 'x'.repeat(10_000)), 'OK');
  equal(await sim.send('n1', 'CONFIG', 'SET', 'maxmemory', '1000'), 'OK');
  await sim.world.runFor(SETTLE_MS);
  ok(await compare(sim, 'n1'));
  const view = { stage: () => 'serving' as const, running: () => sim.node('n1') };
  match(readinessOf(view, ['writes']).reason ?? '', /keyspace default has reached maxmemory/);
});

test('a node that is rebuilt does not count for the reads of all keys', async () => {
  const sim = await LossScenario.begin(THREE_NODES);
  equal(await sim.send('n1', 'SET', 'a', 'value'), 'OK');
  await sim.cutOff(['n2', 'n3'], 'crash');
  sim.world.node('n3').wipeDisk();
  ok(await sim.world.settle(sim.cluster.start('n3')));
  await sim.world.runFor(SETTLE_MS);
  ok(sim.node('n3').slotsRebuilding > 0);
  equal(await measure(sim, { name: 'n1', databases: [0] }, (key) => ['GET', key]), 'none');
  // Gossip does not tell which slots are rebuilt already.
  equal(readReadiness(sim, 'n1').reads, 'some');
});

test('two nodes of a new cluster serve all keys without the third', async () => {
  const sim = new LossScenario(1, THREE_NODES);
  await sim.world.settle(Promise.all(['n1', 'n2'].map((name) => sim.cluster.start(name))));
  await sim.world.runFor(SETTLE_MS);
  ok(await compare(sim, 'n1'));
});
