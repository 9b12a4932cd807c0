// Runs clients that are configured for Redis Sentinel, with the nodes as their sentinels, while the
// master is killed. In the release suite the master also returns and is killed again.

import { deepEqual, equal, match } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { type TestContext, test } from 'node:test';
import { Redis } from 'ioredis';
import { createSentinel } from 'redis';
import type { ReplyError } from '../../src/client/reply-parser.ts';
import { type RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { isThorough } from '../support/inputs/test-repeats.ts';
import { installLibraries } from '../support/install-libraries.ts';
import { requires, toolPath } from '../support/tools.ts';
import { until } from '../support/until.ts';

const NAME = 'jobs';
const PASSWORD = 'the-password-of-the-sentinel-test';
const PYTHON_CLIENT = join(import.meta.dirname, '../support/redis-py-sentinel.py');

/** Stores a value and reads it back. Resolves with the port of the master and that value. */
type Client = (value: string) => Promise<string>;

test('Sentinel clients switch to another node after kill -9', requires('redis-py'), async (t) => {
  const bullmq = join(installLibraries(t), 'jobs/bullmq-sentinel.js');
  const flags = ['--sentinel-names', `cache,${NAME}`];
  const cluster = await startCluster({ nodes: 3, flags, env: { KVORUM_PASSWORD: PASSWORD } });
  const closers: (() => unknown)[] = [];
  t.after(async () => {
    await Promise.all(closers.map((close) => close()));
    await cluster.stop();
  });
  const [first, second] = cluster.nodes as [RunningNode, RunningNode];
  const ports = cluster.nodes.map(({ port }) => port);
  const untilNamed = async ({ port }: RunningNode, nodes: readonly RunningNode[]) => {
    for (const node of nodes) {
      await until(`${node.name} names the master`, async () => (await masterPortOf(node)) === port);
    }
  };
  await untilNamed(first, cluster.nodes);

  const anonymous = await first.connect();
  match(((await anonymous.send('SENTINEL', 'MASTERS')) as ReplyError).text, /^NOAUTH/);
  await anonymous.close();

  const clients = {
    ioredis: await connectIoredis(ports, closers),
    'node-redis': await connectNodeRedis(ports, closers),
    'redis-py': startProgram(t, [toolPath('redis-py'), PYTHON_CLIENT], ports),
    BullMQ: startProgram(t, [process.execPath, bullmq], ports),
  };
  const expectMaster = async ({ port }: RunningNode, value: string) => {
    const checks = Object.entries(clients).map(async ([name, client]) => {
      equal(await client(value), `${port} ${value}`, name);
    });
    await Promise.all(checks);
  };
  await expectMaster(first, 'before');
  await cluster.kill(0);
  await expectMaster(second, 'after');
  if (!isThorough) return;
  await cluster.restart(0);
  await untilNamed(first, cluster.nodes);
  await cluster.kill(1);
  await expectMaster(first, 'back');
});

async function masterPortOf({ port }: RunningNode): Promise<number> {
  const redis = new Redis({ host: '127.0.0.1', port, password: PASSWORD });
  const address = await redis.call('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', NAME);
  redis.disconnect();
  return Number((address as string[] | null)?.[1]);
}

function addressesOf(ports: readonly number[]) {
  return ports.map((port) => ({ host: '127.0.0.1', port }));
}

function portIn(info: string): string | undefined {
  return /tcp_port:(\d+)/.exec(info)?.[1];
}

/** The client knows only the first sentinel, and must discover the others. */
async function connectIoredis(ports: readonly number[], closers: (() => unknown)[]) {
  const options = {
    name: NAME,
    password: PASSWORD,
    sentinelPassword: PASSWORD,
    maxRetriesPerRequest: null,
  };
  const master = new Redis({ ...options, sentinels: addressesOf(ports.slice(0, 1)) });
  const replica = new Redis({ ...options, sentinels: addressesOf(ports), role: 'slave' });
  for (const redis of [master, replica]) {
    // Each attempt to reach the dead master is reported as an error.
    redis.on('error', () => undefined);
    closers.push(() => redis.disconnect());
  }
  deepEqual(await master.role(), ['master', 0, []]);
  return async (value: string) => {
    await master.set('ioredis', value);
    return `${portIn(await master.info('server'))} ${await replica.get('ioredis')}`;
  };
}

async function connectNodeRedis(ports: readonly number[], closers: (() => unknown)[]) {
  const sentinel = createSentinel({
    name: NAME,
    sentinelRootNodes: addressesOf(ports),
    replicaPoolSize: 1,
    nodeClientOptions: { password: PASSWORD },
    sentinelClientOptions: { password: PASSWORD },
  });
  sentinel.on('error', () => undefined);
  closers.push(() => sentinel.destroy());
  await sentinel.connect();
  return async (value: string) => {
    await sentinel.set('node-redis', value);
    // Read-only commands go to a replica unless they are marked otherwise.
    const info = await sentinel.sendCommand(false, ['INFO', 'server']);
    return `${portIn(String(info))} ${await sentinel.get('node-redis')}`;
  };
}

/** Starts a program that answers each line of its input like a Client. */
function startProgram(
  t: TestContext,
  command: readonly string[],
  ports: readonly number[],
): Client {
  const [program = '', ...args] = [...command, NAME, PASSWORD, ...ports.map(String)];
  const child = spawn(program, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  t.after(() => child.kill('SIGKILL'));
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  return async (value) => {
    child.stdin.write(`${value}\n`);
    return String((await lines.next()).value);
  };
}
