// Tests TLS with real nodes: all kinds of clients connect, a cluster migrates to TLS under load,
// and nodes without a certificate or the cluster secret are rejected.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { connect as connectTcp } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, type TestContext, test } from 'node:test';
import { connect as connectTls, createSecureContext } from 'node:tls';
import { connect } from '../../src/tools/client/kvorum-client.ts';
import { CLIENT_KINDS, type ConnectedClient } from '../support/clients/client-kinds.ts';
import { Ledger } from '../support/clients/ledger.ts';
import { findWrongReads, Load } from '../support/clients/load.ts';
import { PYTHON_CLIENT } from '../support/clients/redis-py.ts';
import {
  type RunningCluster,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../support/cluster-fixture.ts';
import { type Issued, TestAuthority } from '../support/host/test-certificates.ts';
import { isThorough, longTest } from '../support/inputs/test-repeats.ts';
import { metricsOf } from '../support/node-metrics.ts';
import { requires, toolPath } from '../support/tools.ts';
import { until } from '../support/until.ts';

const ALL = [0, 1, 2];
const BURST_CLIENTS = 1_200;
/** A TLS record holds at most 16 KiB. */
const LARGE_VALUE_BYTES = (isThorough ? 1024 : 128) * 1024;

const authority = new TestAuthority();
after(() => authority.remove());
const ca = readFileSync(authority.ca);
const secretFile = join(authority.folder, 'secret');
writeFileSync(secretFile, `${'s'.repeat(64)}\n`);

function certificateEnv({ cert, key }: Issued) {
  return { KVORUM_TLS_CERT: cert, KVORUM_TLS_KEY: key };
}

/** The node settings for each step of docs/operating/tls.md#enabling-tls-in-a-running-cluster. */
const MOVING = {
  KVORUM_TLS: 'optional',
  ...certificateEnv(authority.issue('node')),
  KVORUM_CLUSTER_SECRET_FILE: secretFile,
  KVORUM_INSECURE_NO_AUTH: 'true',
};
const MOVED = { ...MOVING, KVORUM_TLS: 'required', KVORUM_INSECURE_NO_AUTH: 'false' };

function useTls(cluster: RunningCluster): void {
  for (const node of cluster.nodes) node.tls = { ca };
}

test('clients on a cluster with TLS', async (t) => {
  const env = { ...certificateEnv(authority.issue('node')), KVORUM_TLS_CA: authority.ca };
  const cluster = await startCluster({ nodes: 3, owner: t, env });
  useTls(cluster);
  // Skip iovalkey, because it is a fork of ioredis.
  const kinds = CLIENT_KINDS.filter(({ name }) => !name.startsWith('iovalkey'));
  const tests = kinds.map((kind) => {
    return t.test(kind.name, async () => {
      const errors: unknown[] = [];
      const client = await kind.connect(cluster.nodes, (error) => errors.push(error));
      await testGetAndSet(client, kind.name).finally(() => client.close());
      deepEqual(errors, []);
    });
  });
  tests.push(
    t.test('the TypeScript client', () => testKvorumClient(cluster)),
    t.test('the command line', () => testCli(cluster)),
    t.test('variables from a file with CRLF', () => testCrlfVariables(cluster)),
    t.test('redis-py, redis-cli and curl', (t) => testTools(t, cluster)),
  );
  await Promise.all(tests);
  await t.test('clients that connect at once are all served', () => testBurst(cluster));
  await t.test('only the readiness check needs no TLS', () => testPlainProbe(cluster));
  await t.test('a certificate is renewed while connections are open', () => testRenewal(cluster));
  await t.test('another node joins', async () => {
    const newcomer = await cluster.join();
    const status = await runKvorum(['status', '--url', newcomer.httpUrl, '--ca', authority.ca]);
    match(status.stdout, /4 of 4 nodes up/);
  });
});

/** Writes and reads keys in all parts of the ring, and a value that spans many TLS records. */
async function testGetAndSet(client: ConnectedClient, name: string): Promise<void> {
  const keys = Array.from({ length: 32 }, (_, i) => `${name}:${i}`);
  await Promise.all(keys.map((key) => client.set(key, key)));
  deepEqual(await Promise.all(keys.map((key) => client.get(key))), keys);
  deepEqual(new Set(await client.scan(`${name}:*`)), new Set(keys));
  const big = Buffer.alloc(LARGE_VALUE_BYTES, name);
  await client.set(`${name}:big`, big);
  ok((await client.getBytes(Buffer.from(`${name}:big`)))?.equals(big));
}

async function testKvorumClient({ nodes }: RunningCluster): Promise<void> {
  const urls = nodes.map(({ url }) => url);
  const kv = await connect({ nodes: urls, tls: { ca } });
  await kv.putMany(Array.from({ length: 100 }, (_, i) => [`own:${i}`, `${i}`]));
  equal(String((await kv.get('own:7')).value), '7');
  await kv.close();
  const blind = connect({ nodes: urls, timeoutMs: 200 });
  const error = await blind.then(undefined, (thrown: Error) => thrown);
  match(String(error), /its certificate is not signed by a trusted authority/);
}

async function testCli({ nodes }: RunningCluster): Promise<void> {
  const [{ url, httpUrl }] = nodes as [RunningNode];
  const calls = [
    { args: ['put', 'cli', 'hello', '--url', url, '--ca', authority.ca], says: /./ },
    { args: ['get', 'cli', '--url', url, '--ca', authority.ca], says: /^hello/ },
    { args: ['status', '--url', httpUrl, '--ca', authority.ca], says: /Healthy: 3 of 3/ },
  ];
  for (const { args, says } of calls) {
    const { code, stdout, stderr } = await runKvorum(args);
    deepEqual([code, stderr], [0, '']);
    match(stdout, says);
  }
  const blind = await runKvorum(['status', '--url', httpUrl]);
  match(blind.stderr, /not signed by a trusted authority.* with --ca/s);
  const plain = await runKvorum(['status', '--url', httpUrl.replace('https', 'http')]);
  match(plain.stderr, /This port speaks TLS: use https/);
}

async function testCrlfVariables({ nodes }: RunningCluster): Promise<void> {
  const env = { KVORUM_URL: `${nodes[0]?.httpUrl}\r`, KVORUM_CA: `${authority.ca}\r` };
  const { code, stderr } = await runKvorum(['keyspace', 'list'], { env });
  equal(code, 0, stderr);
}

async function testTools(t: TestContext, { nodes }: RunningCluster): Promise<void> {
  const [{ port, httpUrl }] = nodes as [RunningNode];
  const ports = nodes.map((node) => String(node.port));
  const cli = ['--tls', '--cacert', authority.ca, '-c', '-p', String(port)];
  const tools = [
    {
      command: 'redis-py',
      args: ['-W', 'error', PYTHON_CLIENT, 'Redis', ...ports],
      says: /content/,
    },
    { command: 'redis-py', args: [PYTHON_CLIENT, 'RedisCluster', ...ports], says: /content/ },
    { command: 'redis-cli', args: [...cli, 'set', 'tool', 'x'], says: /^OK$/m },
    {
      command: 'redis-cli',
      args: ['-p', String(port), 'get', 'tool'],
      says: /speaks TLS: use redis/,
    },
    { command: 'curl', args: ['-sS', '--cacert', authority.ca, `${httpUrl}/readyz`], says: /true/ },
  ] as const;
  for (const { command, args, says } of tools) {
    const name = `${command} ${args.at(-4)}`;
    await t.test(name, requires(command), async () => {
      const child = spawn(toolPath(command), args, {
        env: { ...process.env, TLS_CA: authority.ca },
      });
      const output = await Promise.all([text(child.stdout), text(child.stderr)]);
      match(output.join(''), says);
    });
  }
}

async function testBurst({ nodes }: RunningCluster): Promise<void> {
  const [{ port }] = nodes as [RunningNode];
  const sockets = Array.from({ length: BURST_CLIENTS }, () => connectTcp(port, '127.0.0.1'));
  // No handshake begins before all connections are open.
  await Promise.all(sockets.map((socket) => once(socket, 'connect')));
  await (await (nodes[0] as RunningNode).connect()).close();
  const secureContext = createSecureContext({ ca });
  const replies = sockets.map((socket) => {
    return text(connectTls({ socket, secureContext, host: '127.0.0.1' }).end('PING\r\n'));
  });
  deepEqual(new Set(await Promise.all(replies)), new Set(['+PONG\r\n']));
}

async function testPlainProbe({ nodes }: RunningCluster): Promise<void> {
  const url = (nodes[0] as RunningNode).httpUrl.replace('https:', 'http:');
  equal((await fetch(`${url}/readyz`, { method: 'HEAD' })).status, 200);
  equal((await fetch(`${url}/readyz`)).status, 400);
  equal((await fetch(`${url}/metrics`, { method: 'HEAD' })).status, 400);
}

async function testRenewal(cluster: RunningCluster): Promise<void> {
  const [{ env, httpUrl }] = cluster.nodes as [RunningNode];
  const open = await cluster.connect(0);
  const endsMs = async () => {
    const metrics = await metricsOf(cluster.nodes[0] as RunningNode);
    return metrics('kvorum_certificate_ends_timestamp_seconds');
  };
  const before = await endsMs();
  const soon = authority.issue('node', { days: 400 });
  copyFileSync(soon.cert, env.KVORUM_TLS_CERT as string);
  copyFileSync(soon.key, env.KVORUM_TLS_KEY as string);
  await until('the new certificate is used', async () => (await endsMs()) > before);
  const status = await runKvorum(['status', '--url', httpUrl, '--ca', authority.ca]);
  match(status.stdout, /Healthy: 3 of 3/);
  equal(await open.send('PING'), 'PONG');
  await open.close();
}

longTest('a cluster migrates to TLS and a secret node by node under load', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  const ledger = new Ledger();
  const step = async (env: Readonly<Record<string, string>>) => {
    for (const index of ALL) {
      const load = new Load({
        cluster,
        ledger,
        writers: [ALL, [1, 2, 0], [2, 0, 1]],
        readers: ALL,
      });
      await load.waitForMoreWrites(300);
      const node = cluster.nodes[index] as RunningNode;
      const flags = ['--url', node.httpUrl, '--ca', authority.ca, '--timeout', '50s'];
      equal((await runKvorum(['safe-to-stop', node.name, '--wait', ...flags])).code, 0);
      await cluster.kill(index, 'SIGTERM');
      node.env = env;
      await cluster.restart(index);
      await load.waitForMoreWrites(300);
      await load.stop();
      const others = ALL.filter((each) => each !== index);
      const unexplained = load.failuresOn(...others).filter(({ text }) => !/indeterm/i.test(text));
      deepEqual([unexplained, load.wrongReads], [[], []]);
      for (const node of ALL) deepEqual(await findWrongReads(cluster, node, ledger), []);
    }
  };
  await step(MOVING);
  useTls(cluster);
  await step(MOVED);
  for (const node of cluster.nodes) {
    const connected = node.log.split('\n').filter((line) => line.includes('peer-connected'));
    ok(connected.length >= 2);
    for (const line of connected) equal(JSON.parse(line).tls, 'TLSv1.3');
  }
  await t.test('a node without the secret is rejected and logged', async () => {
    await cluster.kill(2, 'SIGTERM');
    const outsider = cluster.nodes[2] as RunningNode;
    const { KVORUM_CLUSTER_SECRET_FILE: _, ...others } = MOVED;
    outsider.env = { ...others, KVORUM_TLS_CA: authority.ca };
    await cluster.restart(2);
    const [first] = cluster.nodes as [RunningNode];
    await until('the rejected peer is logged', () =>
      first.log.includes('does not prove that it knows'),
    );
    const line = first.log.split('\n').find((each) => each.includes('does not prove')) as string;
    equal(JSON.parse(line).sender, `127.0.0.1:${outsider.peerPort}`);
  });
});

test('a node does not start with an unusable certificate or key', async () => {
  const old = authority.issue('old', { days: -1 });
  const cases = [
    [old.cert, old.key, /has expired: CN=old was valid until/],
    [old.cert, MOVED.KVORUM_TLS_KEY, /does not belong to the certificate of CN=old/],
  ] as const;
  for (const [cert, key, why] of cases) {
    const { code, stderr } = await runKvorum(['start', '--tls-cert', cert, '--tls-key', key]);
    equal(code, 2);
    match(stderr, why);
  }
});
