// Programs with one address use a cluster from `kvorum init --redis-mode standalone`, through the
// real HAProxy with the generated file. The proxy reaches the nodes over TLS.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { Redis, type RedisOptions } from 'ioredis';
import { createClient } from 'redis';
import { connect } from '../../src/tools/client/kvorum-client.ts';
import { TestRedisServer } from '../differential/test-redis-server.ts';
import { formatWire, WireClient } from '../differential/test-wire-client.ts';
import { RunningNode, runKvorum } from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';
import { requires, toolPath } from '../support/tools.ts';
import { until } from '../support/until.ts';

const PATIENCE = { msMax: 120_000 };
/** Commands whose replies are exactly those of a standalone Redis. */
const TRANSCRIPT = [
  ...['SLOTS', 'SHARDS', 'NODES', 'INFO', 'MYID', 'HELP'].map((word) => `CLUSTER ${word}`),
  ...['CLUSTER', 'CLUSTER KEYSLOT', 'CLUSTER KEYSLOT a', 'CLUSTER RESET', 'CLUSTER NONSENSE'],
  ...['READONLY', 'READWRITE', 'ASKING', 'MULTI', 'CLUSTER INFO', 'READONLY', 'EXEC'],
  ...['INFO cluster', 'CONFIG GET cluster-enabled', 'ROLE'],
];

type Site = Awaited<ReturnType<typeof startSite>>;

async function startSite(t: TestContext) {
  const out = await mkdtemp(join(tmpdir(), 'kvorum-proxy-'));
  const first = await freePorts(4);
  const port = first + 3;
  const path = join(out, 'redis.sock');
  const nodes = ['n1', 'n2', 'n3'].map((name, index) => {
    const flags = ['--config', join(out, name, 'kvorum.toml')];
    return new RunningNode(name, first + index, join(out, 'data'), { flags });
  });
  t.after(async () => {
    await Promise.all(nodes.map((node) => node.kill('SIGKILL')));
    await rm(out, { recursive: true });
  });
  const hosts = nodes.map(({ address }) => address).join();
  const flags = ['--redis-mode', 'standalone', '--proxy', `127.0.0.1:${port},${path}`];
  const prepared = await runKvorum(['init', '--hosts', hosts, '--out', out, ...flags]);
  equal(prepared.code, 0, prepared.stderr);
  const ca = await readFile(join(out, 'ca.pem'), 'utf8');
  const password = (await readFile(join(out, 'password'), 'utf8')).trim();
  await Promise.all(nodes.map((node) => node.start()));

  const proxy = spawn(toolPath('haproxy'), ['-f', join(out, 'haproxy.cfg')], { env: {} });
  t.after(() => proxy.kill('SIGKILL'));
  proxy.stderr.resume();
  const env = {
    KVORUM_ADDRESSES: hosts,
    KVORUM_URL: `rediss://127.0.0.1:${first}`,
    KVORUM_CA: join(out, 'ca.pem'),
    KVORUM_PASSWORD: password,
  };
  const administer = async (...args: readonly string[]) => {
    const { code, stdout, stderr } = await runKvorum(args, { env, timeoutMs: PATIENCE.msMax });
    equal(code, 0, stderr);
    return stdout;
  };
  return { out, nodes, port, path, ca, password, administer };
}

function openRedis(t: TestContext, { password }: Site, options: RedisOptions): Redis {
  const redis = new Redis({ host: '127.0.0.1', password, maxRetriesPerRequest: null, ...options });
  // Lost connections are expected, and commands report their own errors.
  redis.on('error', () => undefined);
  t.after(() => redis.disconnect());
  return redis;
}

/** Opens a connection through the proxy that ends at this node. */
async function openRedisAt(t: TestContext, site: Site, node: RunningNode, options: RedisOptions) {
  const isAtNode = async () => {
    const redis = openRedis(t, site, options);
    if ((await redis.info('kvorum')).includes(`node_name:${node.name}\r\n`)) return redis;
    redis.disconnect();
    return undefined;
  };
  return await until(`the proxy chooses ${node.name}`, isAtNode, PATIENCE);
}

/** A subscriber and a blocked client of this node must still get what is sent after the fault. */
async function checkWaiting(t: TestContext, site: Site, node: RunningNode, fault: () => unknown) {
  const subscriber = await openRedisAt(t, site, node, { port: site.port });
  const worker = await openRedisAt(t, site, node, { path: site.path });
  const sender = await openRedisAt(t, site, node, { port: site.port });
  let isHeard = false;
  subscriber.on('message', () => {
    isHeard = true;
  });
  await subscriber.subscribe('news');
  const job = worker.blpop('jobs', 0);
  const isBlocked = async () => /^blocked_clients:1/m.test(await sender.info('clients'));
  await until('the worker waits', isBlocked, PATIENCE);
  await fault();
  // A write that meets the failure of a leader may report that, and is repeated.
  const push = () => sender.rpush('jobs', node.name).catch(() => undefined);
  await until('a job is added', push, PATIENCE);
  deepEqual(await job, ['jobs', node.name]);
  const publish = async () => (await sender.publish('news', 'hello')) > 0 && isHeard;
  await until('the subscriber gets a message', publish, PATIENCE);
  await sender.del('jobs');
  for (const redis of [subscriber, worker, sender]) redis.disconnect();
}

async function compareWithRedis(t: TestContext, site: Site): Promise<void> {
  const redis = openRedis(t, site, { path: site.path });
  await redis.mset(Object.fromEntries(Array.from({ length: 100 }, (_, i) => [`key:${i}`, i])));
  const reference = await TestRedisServer.start(undefined, [], 'redis7');
  t.after(() => reference.stop());
  const ours = new WireClient(site.port);
  const theirs = new WireClient(reference.port);
  t.after(() => {
    ours.close();
    theirs.close();
  });
  await ours.call('AUTH', site.password);
  for (const line of TRANSCRIPT) {
    const words = line.split(' ');
    equal(formatWire(await ours.call(...words)), formatWire(await theirs.call(...words)), line);
  }
  for (const client of [ours, theirs]) {
    match(formatWire(await client.call('HELLO')), /"\$mode" "\$standalone"/);
    match(formatWire(await client.call('INFO')), /redis_mode:standalone.*connected_slaves:0/);
  }
}

async function useOwnTools(t: TestContext, site: Site): Promise<void> {
  const { administer, ca, nodes, out, password } = site;
  const kv = await connect({ nodes: [`rediss://${nodes[0]?.address}`], password, tls: { ca } });
  t.after(() => kv.close());
  await kv.put('greeting', 'hello');
  equal((await kv.command<unknown[]>(['CLUSTER', 'SHARDS'])).length, 3);
  equal(await administer('get', 'greeting'), 'hello\n');
  await administer('backup', join(out, 'backup'));
  await administer('restore', join(out, 'backup'), '--keyspace', 'default', '--into', 'copy');
  equal(
    await administer('get', 'greeting', '--url', `rediss://${nodes[1]?.address}/copy`),
    'hello\n',
  );
}

async function restartUnderLoad(t: TestContext, site: Site): Promise<void> {
  const { password, path, port } = site;
  const socket = { host: '127.0.0.1', port };
  const nodeRedis = createClient({ socket, password, RESP: 3, maintEndpointType: 'none' });
  nodeRedis.on('error', () => undefined);
  t.after(() => nodeRedis.destroy());
  const counters = [openRedis(t, site, { port }), openRedis(t, site, { path })];
  const clients = [...counters, await nodeRedis.connect()];
  let isDone = false;
  const count = async (client: { incr(key: string): Promise<number> }, index: number) => {
    for (let expected = 1; !isDone; expected++) {
      equal(await client.incr(`counter:${index}`), expected);
    }
  };
  const restartAll = async () => {
    for (const node of site.nodes) {
      await site.administer('safe-to-stop', node.name, '--wait');
      await checkWaiting(t, site, node, () => node.kill('SIGTERM'));
      await node.start();
    }
  };
  await Promise.all([restartAll().finally(() => (isDone = true)), ...clients.map(count)]);
  for (const index of clients.keys()) ok(Number(await counters[0]?.get(`counter:${index}`)) > 3);
}

test('a cluster behind HAProxy', requires('linux', 'haproxy', 'redis7'), async (t) => {
  const site = await startSite(t);
  const [first, second] = site.nodes as [RunningNode, RunningNode];
  await t.test('answers as a standalone Redis', (t) => compareWithRedis(t, site));
  await t.test("serves Kvorum's own tools", (t) => useOwnTools(t, site));
  await t.test('fails no request in a rolling restart', (t) => restartUnderLoad(t, site));

  await t.test('survives a killed node', async (t) => {
    await site.administer('safe-to-stop', first.name, '--wait');
    await checkWaiting(t, site, first, () => first.kill('SIGKILL'));
    await first.start();
  });

  await t.test('survives a node that goes silent, as a lost machine does', async (t) => {
    await site.administer('safe-to-stop', second.name, '--wait');
    await checkWaiting(t, site, second, () => process.kill(second.pid as number, 'SIGSTOP'));
  });
});
