// Other tests start their nodes without a warm-up. This file starts them with it.

import { deepEqual, doesNotMatch, equal, match } from 'node:assert/strict';
import { readdir } from 'node:fs/promises';
import { test } from 'node:test';
import { type RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { until } from '../support/until.ts';

test('a warm-up leaves no keys, files, statistics or log lines', async (t) => {
  const cluster = await startCluster({ nodes: 3, flags: ['--log-level', 'debug'], owner: t });
  const node = cluster.nodes[0] as RunningNode;
  const restart = async (skip: string) => {
    await cluster.kill(0, 'SIGTERM');
    node.env = { SKIP_KVORUM_WARM_UP: skip };
    await cluster.restart(0);
    const connection = await cluster.connect(0);
    const info = String(await connection.send('INFO', 'all'));
    const keys = await connection.send('DBSIZE');
    await connection.close();
    const counters = info.match(/^(total_(commands|connections)|keyspace_|cmdstat_).*/gm);
    const files = (await readdir(node.directory)).map((name) => name.replace(/\d+/, ''));
    return { keys, counters, files: [...new Set(files)].sort() };
  };
  const cold = await restart('1');
  doesNotMatch(node.log, /warmed up/);
  deepEqual(await restart(''), cold);
  match(node.log, /"errorReplies":0,.*"warmed up"/);
  equal(node.log.match(/"node started"/g)?.length, 1);
});

test('a single node does not warm up, because nobody serves its clients meanwhile', async (t) => {
  const cluster = await startCluster({ nodes: 1, flags: ['--log-level', 'debug'], owner: t });
  const node = cluster.nodes[0] as RunningNode;
  await cluster.kill(0, 'SIGTERM');
  node.env = { SKIP_KVORUM_WARM_UP: '' };
  await cluster.restart(0);
  doesNotMatch(node.log, /warmed up/);
});

test('a node warms up behind closed ports while the others serve the clients', async (t) => {
  const cluster = await startCluster({ nodes: 3, flags: ['--log-level', 'debug'], owner: t });
  const node = cluster.nodes[0] as RunningNode;
  await cluster.kill(0, 'SIGTERM');
  node.env = { SKIP_KVORUM_WARM_UP: '' };
  const restart = cluster.restart(0);
  const connect = () => cluster.connect(0).catch(() => undefined);
  const connection = await until('the port is open', connect);
  // A reply passes no log line that the node has written before it.
  await connection.send('INFO', 'server');
  await connection.close();
  match(node.log, /warmed up/);
  await restart;
  equal(node.log.match(/"warmed up"/g)?.length, 1);
});
