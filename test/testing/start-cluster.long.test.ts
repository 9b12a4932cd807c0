// Tests `kvorum/testing`. No assertion about a fault polls, because each method must resolve only
// when it has taken effect.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import type { StatusResponse } from '../../src/server/api/status.ts';
import { type ClusterNode, startCluster } from '../../src/tools/testing/start-cluster.ts';
import { PROGRAM } from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';
import { listProcessesUsing, untilNothingIsLeft } from '../support/leftovers.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';

/** After a pause of this length, a node rejects writes for a second. */
const LONG_PAUSE_MS = 3_000;
const DISTANCE_MS = 50;
const PASSWORD = 'p@ss/word';
const LIBRARY = import.meta.resolve('../../src/tools/testing/start-cluster.ts');

test('every method has taken effect when it resolves', async (t) => {
  await using cluster = await startCluster({
    program: PROGRAM,
    nodes: 2,
    password: PASSWORD,
    settings: { 'maxmemory-samples': 7 },
    keyspaces: [{ number: 20, name: 'locks', consistency: 'linearizable' }],
  });
  const [n1, n2] = cluster.nodes as readonly [ClusterNode, ClusterNode];
  deepEqual(await send(n2.url, 'CONFIG', 'GET', 'maxmemory-samples'), ['maxmemory-samples', '7']);
  equal(await send(n1.url, 'SET', 'key', 'value'), 'OK');

  const n3 = await cluster.addNode();
  deepEqual(cluster.nodes, [n1, n2, n3]);
  ok((await statusOf(n3)).members.every(({ slots }) => slots > 0));
  equal(await send(`${n3.url}/20`, 'SET', 'lock', 'held'), 'OK');

  await t.test('a node stays isolated through a restart', async () => {
    await cluster.isolate('n3');
    deepEqual(await viewsOf(n1, n2, n3), ['n1,n2', 'n1,n2', 'n3']);
    await rejects(cluster.flush(), /cannot flush during a partition \(Heal/);
    await cluster.restart(n3);
    await rejects(send(n3.url, 'SET', 'key', 'lost'), /NOREPLICAS/);
  });

  await t.test('a partition replaces the earlier partition, until it is healed', async () => {
    await cluster.partition([n1], ['n2', 'n3']);
    deepEqual(await viewsOf(n1, n2, n3), ['n1', 'n2,n3', 'n2,n3']);
    await cluster.heal();
    deepEqual(await viewsOf(n1, n2, n3), Array(3).fill('n1,n2,n3'));
    equal(await send(n3.url, 'GET', 'key'), 'value');
  });

  await t.test('a write survives a short delay, but not one beyond its timeout', async () => {
    await Promise.all([cluster.delay(n3, 100), cluster.pause(n3)]);
    await cluster.resume(n3);
    deepEqual(await viewsOf(n1, n2, n3), Array(3).fill('n1,n2,n3'));
    equal(await send(n3.url, 'SET', 'delayed', 'briefly'), 'OK');
    await cluster.delay(n3, 10_000);
    await rejects(send(n3.url, 'SET', 'delayed', 'too long'), /indeterminate|NOREPLICAS/);
    await cluster.heal();
  });

  await t.test('a flush empties every keyspace', async () => {
    await cluster.flush();
    equal(await send(n2.url, 'GET', 'key'), null);
    equal(await send(`${n2.url}/20`, 'GET', 'lock'), null);
  });

  await t.test('requests may overlap', async () => {
    await Promise.all([cluster.kill(n1), cluster.pause(n2), cluster.kill(n1)]);
    deepEqual(await viewsOf(n3), ['n3']);
    await rejects(cluster.resume(n1), /cannot resume n1, which is not running \(Restart it/);
    await rejects(cluster.addNode(), /while n1 is not running/);
    await rejects(cluster.kill('n9'), { code: 'BAD_OPTION', fix: 'Name one of n1, n2, n3.' });
  });

  await t.test('a node accepts writes as soon as it is resumed from a long pause', async () => {
    await sleep(LONG_PAUSE_MS);
    await cluster.resume(n2);
    equal(await send(n2.url, 'SET', 'resumed', 'yes'), 'OK');
    deepEqual(await viewsOf(n2, n3), ['n2,n3', 'n2,n3']);
  });

  await t.test('stop() ends a restart, and removes the data', async () => {
    await Promise.all([rejects(cluster.restart(n1)), cluster.stop()]);
    equal(existsSync(dirname(n1.directory)), false);
    await rejects(cluster.heal(), /the cluster has been stopped/);
  });
});

test('a data center is delayed, cut off and lost', async () => {
  await using cluster = await startCluster({
    program: PROGRAM,
    dataCenters: { east: 2, west: 1 },
    delayMs: DISTANCE_MS,
    keyspaces: [{ number: 0, name: 'default', n: { east: 2, west: 1 }, w: 'each-quorum' }],
  });
  const [n1, n2, n3] = cluster.nodes as readonly [ClusterNode, ClusterNode, ClusterNode];
  const { members } = await statusOf(n1);
  for (const nodes of [members, cluster.nodes]) {
    equal(nodes.map(({ dataCenter }) => dataCenter).join(), 'east,east,west');
  }

  await cluster.isolate('east');
  deepEqual(await viewsOf(n1, n2, n3), ['n1,n2', 'n1,n2', 'n3']);
  await cluster.heal();
  // No machine is so fast that a write returns before its round trip.
  const startMs = performance.now();
  equal(await send(n1.url, 'SET', 'key', 'value'), 'OK');
  ok(performance.now() - startMs >= 2 * DISTANCE_MS, 'the distance outlasts heal()');

  await cluster.lose('west');
  deepEqual(await viewsOf(n1, n2), ['n1,n2', 'n1,n2']);
  equal(existsSync(n3.directory), false);
  await rejects(cluster.restart(n3), { fix: 'Name one of n1, n2, east.' });
  await rejects(cluster.addNode({ dataCenter: 'west' }), /kvorum data-center remove west --lost/);
});

test('a preloaded module that prints does not make a node ready', async (t) => {
  preload(t, 'console.log("loaded")');
  await using cluster = await startCluster({ program: PROGRAM, nodes: 1 });
  const [n1] = cluster.nodes;
  equal(await send(n1.url, 'SET', 'key', 'value'), 'OK');

  await t.test('a flush waits for a node that is starting', async () => {
    await cluster.kill(n1);
    const restarted = cluster.restart(n1);
    // Any reply shows that the restart has begun.
    await rejects(cluster.resume(n1));
    await Promise.all([restarted, cluster.flush()]);
    equal(await send(n1.url, 'GET', 'key'), null);
  });
});

test('the process of the cluster does not get the NODE_OPTIONS of the test', async (t) => {
  preload(t, 'process.exit(1)');
  // Only that process can find this error.
  await rejects(startCluster({ nodes: 0 }), { code: 'BAD_OPTION' });
});

test('a cluster takes a fixed port, unless that port is in use', async () => {
  const options = { program: PROGRAM, nodes: 1, port: await freePorts(1) };
  await using cluster = await startCluster(options);
  equal(cluster.nodes[0].port, options.port);
  await rejects(startCluster(options), { code: 'PORT_IN_USE', message: /another "port"/ });
  equal(await send(`redis://127.0.0.1:${options.port}`, 'PING'), 'PONG');
});

test('an invalid setting is named without the generated file', async () => {
  await rejects(startCluster({ program: PROGRAM, nodes: 1, settings: { maxmemroy: '1gb' } }), {
    code: 'BAD_OPTION',
    message: 'unknown key "maxmemroy" in the options (Did you mean maxmemory?)',
  });
});

test('a paused node and its data do not outlive the test', requires('linux'), async (t) => {
  await t.test('if the test forgets to stop the cluster', async (t) => {
    const { child, directory } = await startPausedNode(t);
    child.stdin.end();
    deepEqual(await once(child, 'close'), [0, null]);
    await untilNothingIsLeft(directory);
  });

  await t.test('if the process group of the test is killed', async (t) => {
    const { child, directory } = await startPausedNode(t);
    process.kill(-(child.pid as number), 'SIGKILL');
    await untilNothingIsLeft(directory);
  });

  await t.test('if the process of the cluster is killed too', async (t) => {
    const { child, directory, clusterPid } = await startPausedNode(t);
    process.kill(clusterPid, 'SIGKILL');
    child.kill('SIGKILL');
    await untilNothingIsLeft(directory);
  });
});

/** Starts a program that pauses the node of its cluster, and then runs until its input ends. */
async function startPausedNode(t: TestContext) {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-leftovers-'));
  t.after(() => rm(directory, { recursive: true, force: true }));
  const script = `
    const { startCluster } = await import(${JSON.stringify(LIBRARY)});
    const cluster = await startCluster({ nodes: 1, program: ${JSON.stringify(PROGRAM)} });
    await cluster.pause('n1');
    console.log('paused');
    process.stdin.resume();`;
  const child = spawn(process.execPath, ['--input-type=module', '-e', script], {
    detached: true,
    env: { ...process.env, TMPDIR: directory },
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  t.after(() => child.kill('SIGKILL'));
  await Promise.race([once(child.stdout, 'data'), once(child, 'close')]);
  ok((await readdir(directory)).some((name) => name.startsWith('kvorum-')));
  const node = (await listProcessesUsing(directory)).find(({ command }) =>
    command.includes('dev-node'),
  );
  const status = await until('the kernel has stopped the node', async () => {
    const text = await readFile(`/proc/${node?.pid}/status`, 'utf8');
    return /^State:\s+T/m.test(text) && text;
  });
  return { child, directory, clusterPid: Number(/^PPid:\s+(\d+)/m.exec(status)?.[1]) };
}

/** Adds a module to NODE_OPTIONS until the end of the test. */
function preload(t: TestContext, source: string): void {
  const { NODE_OPTIONS = '' } = process.env;
  const url = `data:text/javascript,${encodeURIComponent(source)}`;
  process.env.NODE_OPTIONS = `${NODE_OPTIONS} --import=${url}`;
  t.after(() => Object.assign(process.env, { NODE_OPTIONS }));
}

/** Fails instead of reconnecting, because a retry would hide a node that is not ready. */
async function send(url: string, command: string, ...args: string[]): Promise<unknown> {
  const redis = new Redis(url, { protocol: 2, retryStrategy: null });
  return await redis.call(command, args).finally(() => redis.disconnect());
}

async function statusOf({ httpUrl }: ClusterNode): Promise<StatusResponse> {
  const headers = { authorization: `Basic ${btoa(`default:${PASSWORD}`)}` };
  return (await (await fetch(`${httpUrl}/v1/status`, { headers })).json()) as StatusResponse;
}

/** Returns, for each node, the members that it considers alive. */
async function viewsOf(...nodes: ClusterNode[]): Promise<string[]> {
  return (await Promise.all(nodes.map(statusOf))).map(({ members }) => {
    return members
      .flatMap(({ isAlive, name }) => (isAlive ? name : []))
      .sort()
      .join();
  });
}
