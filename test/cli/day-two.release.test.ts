// Follows the manual with the installed package in an empty project: creates a linearizable
// keyspace under load, takes a lock through a forwarded port, raises a keyspace from three to five
// copies while a node is killed, backs up to object storage, and restores into an empty cluster.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import type * as Client from '../../src/tools/client/kvorum-client.ts';
import { type RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { forwardPort } from '../support/network/port-forward.ts';
import { CLIENT_PAGES, parseProgram } from '../support/page-programs.ts';
import { BUCKET, startSeaweedFs } from '../support/seaweedfs.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';

const ROOT = fileURLToPath(new URL('../..', import.meta.url));
const STEP_MS_MAX = 5 * 60_000;
const timeoutMs = 60_000;

async function run(command: string, args: readonly string[], cwd: string, env = {}) {
  const options = { cwd, timeout: STEP_MS_MAX, env: { ...process.env, ...env } };
  return (await promisify(execFile)(command, args, options)).stdout;
}

/** Packs this checkout and installs it into a new project in `directory`. */
async function install(directory: string): Promise<string> {
  await run('npm', ['pack', '--pack-destination', directory], ROOT);
  const [packed = ''] = await readdir(directory);
  const project = join(directory, 'project');
  await mkdir(project);
  await writeFile(join(project, 'package.json'), '{ "type": "module" }');
  await run('npm', ['install', '--offline', '--no-audit', join(directory, packed)], project);
  return project;
}

/** Writes keys until it is stopped, and remembers which writes were acknowledged. */
function startLoad(kv: Client.KvorumClient) {
  const acknowledged: string[] = [];
  const failures: Client.KvorumError[] = [];
  let isRunning = true;
  const running = (async () => {
    for (let n = 0; isRunning; n++) {
      const key = `order:${n}`;
      await kv.put(key, key).then(
        () => acknowledged.push(key),
        (error) => failures.push(error),
      );
    }
  })();
  const advance = () => {
    const wanted = acknowledged.length + 20;
    return until('more writes', () => acknowledged.length >= wanted);
  };
  const stop = () => {
    isRunning = false;
    return running;
  };
  return { acknowledged, failures, advance, stop };
}

test('the second day with the installed package', requires('seaweedfs'), async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-day-two-'));
  t.after(() => rm(directory, { recursive: true, force: true }));
  const project = await install(directory);
  const installed = join(project, 'node_modules/kvorum');
  const program = join(installed, 'bin/kvorum.js');
  const kvorum = (line: string, env = {}) => {
    return run(process.execPath, [program, ...line.split(' ')], project, env);
  };
  await writeFile(join(project, 'client.js'), "export * from 'kvorum/client';");
  const { connect }: typeof Client = await import(pathToFileURL(join(project, 'client.js')).href);

  const cluster = await startCluster({ nodes: 5, program, owner: t });
  const node = cluster.nodes[0] as RunningNode;
  const { address } = await forwardPort(t, node.address);
  await kvorum(`keyspace create orders --copies 3 --url ${address}`);
  await using orders = await connect({ nodes: [node.address], keyspace: 'orders', timeoutMs });
  await orders.hash('stock').put({ tea: '3' });
  const load = startLoad(orders);
  t.after(load.stop);

  await t.test('creates a linearizable keyspace under load', async () => {
    await load.advance();
    await kvorum(`keyspace create locks --consistency linearizable --url ${address}`);
    await load.advance();
    deepEqual(load.failures, []);
  });

  await t.test('runs the examples, which take locks, through a forwarded port', async () => {
    const files = CLIENT_PAGES.map((_, index) => `example-${index}.ts`);
    for (const [index, page] of CLIENT_PAGES.entries()) {
      const text = await readFile(join(installed, 'docs', page), 'utf8');
      const { source, output } = parseProgram(text, address);
      await writeFile(join(project, files[index] as string), source);
      equal(await run(process.execPath, [files[index] as string], project), output);
    }
    const tsc = join(ROOT, 'node_modules/typescript/bin/tsc');
    const flags = ['--strict', '--noEmit', '--module', 'nodenext', '--target', 'es2022'];
    await run(process.execPath, [tsc, ...flags, ...files], project);
  });

  await t.test('raises a keyspace from three to five copies while a node is killed', async () => {
    const altering = kvorum(`keyspace alter orders --copies 5 --url ${address}`);
    await Promise.all([altering, cluster.kill(4)]);
    await load.advance();
    await cluster.restart(4);
    const isRaised = async () => {
      const response = await fetch(`${node.httpUrl}/v1/keyspaces/orders`);
      const { n, change } = (await response.json()) as { n: number; change?: unknown };
      return n === 5 && change === undefined;
    };
    await until('five copies', isRaised, { msMax: STEP_MS_MAX, everyMs: 500 });
    await load.stop();
    ok(
      load.failures.every(({ code }) => code === 'INDETERMINATE'),
      String(load.failures),
    );
    equal((await orders.get('order:0', { r: 'all' })).nodes.length, 5);
  });

  await t.test('backs up to object storage, and restores into an empty cluster', async (sub) => {
    await load.stop();
    const { env } = await startSeaweedFs(sub);
    await kvorum(`backup s3://${BUCKET}/shop --url ${address}`, env);
    await cluster.stop();
    const empty = await startCluster({ nodes: 5, program, owner: sub });
    const { httpUrl } = empty.nodes[0] as RunningNode;
    await kvorum(`restore s3://${BUCKET}/shop --url ${httpUrl}`, env);
    match(await kvorum(`keyspace list --url ${httpUrl}`), /locks.*linearizable/);
    await using restored = await connect({ nodes: [httpUrl], keyspace: 'orders', timeoutMs });
    const reads = await restored.getMany(load.acknowledged);
    deepEqual(
      reads.map(({ value }) => String(value)),
      load.acknowledged,
    );
    equal((await restored.get('order:0', { r: 'all' })).nodes.length, 5);
    deepEqual(await restored.hash('stock').getAll(), { tea: '3' });
    equal(await restored.withLock('report', () => 'held', { keyspace: 'locks' }), 'held');
  });
});
