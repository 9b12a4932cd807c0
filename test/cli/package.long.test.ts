// Installs the package that `npm pack` builds into an empty project without network access, and
// uses it there as a user would.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { type TestContext, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { rolldown } from 'rolldown';
import { useAwsEnvironment } from '../support/aws-environment.ts';
import { freePorts } from '../support/free-ports.ts';
import { isThorough } from '../support/inputs/test-repeats.ts';
import { installPackage } from '../support/install-package.ts';
import { linkFindings } from '../tidy/document-rules.ts';

const ROOT = fileURLToPath(new URL('../..', import.meta.url));
const TSC = join(ROOT, 'node_modules/typescript/bin/tsc');
const NODE_TYPES = join(ROOT, 'node_modules/@types');
/** Time limit of a command, which allows for a busy machine. */
const COMMAND_MS_MAX = 5 * 60_000;

/**
 * A program that receives the address of a node as its argument and prints what it reads from the
 * node.
 */
const CLIENT_PROGRAM = `
const kv = await connect({ nodes: [process.argv[2]] });
await kv.update('visits', ([visits]) => String(Number(visits ?? 0) + 1));
console.log(String((await kv.get('visits')).value));
await kv.put('bad', {}).catch((error) => console.log(error instanceof KvorumError, error.code));
await kv.close();
`;

const TYPED_CLIENT_PROGRAM = `
import { connect, type KvorumClient, KvorumError, type Read } from 'kvorum/client';
import { type Cluster, startCluster } from 'kvorum/testing';

export async function split(): Promise<string> {
  await using cluster: Cluster = await startCluster({ keyspaces: [{ number: 2, name: 'a' }] });
  await cluster.partition(['n1'], [await cluster.addNode()]);
  return cluster.nodes[0].url;
}

export async function visits(kv: KvorumClient): Promise<string> {
  await kv.update('visits', ([visits]) => String(Number(visits ?? 0) + 1), { w: 'quorum' });
  const read: Read = await kv.get('visits', { r: 2 });
  return read.value?.toString() ?? 'none';
}

export function codeOf(error: unknown): string | undefined {
  return error instanceof KvorumError ? error.code : undefined;
}

export const kv: Promise<KvorumClient> = connect({ nodes: ['127.0.0.1:7001'] });
`;

const KEEP_LONGER_MODULE = `
export function merge(a: Uint8Array, b: Uint8Array): Uint8Array {
  return a.length === b.length ? (Buffer.compare(a, b) < 0 ? b : a) : a.length < b.length ? b : a;
}
`;

const KEYSPACES = `
[[keyspaces]]
number = 2
name = "words"
merge = "./longer.ts"
`;

test('the package, installed into an empty project', async (t) => {
  const project = await installPackage(t);
  const cli = join(project, 'node_modules/.bin/kvorum');

  await t.test('installs no other packages', async () => {
    const packages = await readdir(join(project, 'node_modules'));
    deepEqual(
      packages.filter((name) => !name.startsWith('.')),
      ['kvorum'],
      "declare the program's dependencies in src/package.json, so that they are bundled",
    );
  });

  await t.test('reports the required Node.js version', async () => {
    const old = `Object.defineProperty(process.versions, 'node', { value: '24.18.0' });`;
    const preload = `data:text/javascript,${encodeURIComponent(old)}`;
    const { code, stderr } = await run(['--import', preload, cli, '--version']);
    match(stderr, /needs Node.js 26.10 or newer[\s\S]*fix:/);
    equal(code, 1);
  });

  await t.test('includes the licences of its bundled dependencies', async () => {
    const text = await readFile(join(project, 'node_modules/kvorum/dist/licenses.txt'), 'utf8');
    const { dependencies } = JSON.parse(await readFile(join(ROOT, 'src/package.json'), 'utf8'));
    for (const name of Object.keys(dependencies)) match(text, new RegExp(`^${name} \\d`, 'm'));
  });

  const installed = join(project, 'node_modules/kvorum');

  await t.test('includes the manual, whose links resolve, and the deployment files', async () => {
    const paths = await readdir(installed, { recursive: true });
    const read = async (path: string) => ({
      path,
      text: await readFile(join(installed, path), 'utf8'),
    });
    const pages = await Promise.all(paths.filter((path) => path.endsWith('.md')).map(read));
    ok(pages.length > 40 && paths.includes('deploy/kubernetes.yaml'));
    deepEqual(linkFindings(pages, new Set(paths)), []);
    const { stderr } = await run([cli, 'backup', 'here', '--keep', 'none']);
    const [, reference = '', code = ''] = /more: (\S+) \(kvorum docs (\w+)\)/.exec(stderr) ?? [];
    for (const page of [reference, code]) {
      match((await run([cli, 'docs', page])).stdout, /^## BAD_OPTION\n/);
    }
    match((await run([cli, 'docs', 'NOREPLICAS'])).stdout, /^docs\/\S+#\S+\n .*NOREPLICAS/m);
  });

  await t.test('has the AWS SDK, and loads it only for object storage', async (t) => {
    const storage = createServer((_, response) => {
      response.writeHead(404).end('<Error><Code>NoSuchBucket</Code></Error>');
    });
    await once(storage.listen(0, '127.0.0.1'), 'listening');
    t.after(() => storage.close());
    const env = { HOME: project, AWS_ACCESS_KEY_ID: 'key', AWS_SECRET_ACCESS_KEY: 'secret' };
    useAwsEnvironment(t, `http://127.0.0.1:${(storage.address() as AddressInfo).port}`, env);
    match((await run([cli, 'restore', 's3://shop', '--list'])).stderr, /no bucket "shop"/);
    // The completion loads every command. It and the tests below run without the SDK.
    const program = join(installed, 'dist/program');
    for (const name of await readdir(program)) {
      const path = join(program, name);
      if (/@smithy|@aws-sdk/.test(await readFile(path, 'utf8'))) await rm(path);
    }
    equal((await run([cli, 'completion', 'bash'])).code, 0);
  });

  await writeFile(join(project, 'longer.ts'), KEEP_LONGER_MODULE);
  await writeFile(join(project, 'kvorum.toml'), KEYSPACES);
  const port = await startDev(t, project, ['--config', 'kvorum.toml']);
  const url = (i: number) => ['--url', `redis://127.0.0.1:${port + i}`];

  await t.test('runs three nodes that store and serve data', async () => {
    equal((await run([cli, 'put', 'greeting', 'hello', ...url(0)])).stdout, 'OK\n');
    equal((await run([cli, 'get', 'greeting', ...url(2)])).stdout, 'hello\n');
    const page = await fetch(`http://127.0.0.1:${port + 1_000}/v1/docs`);
    equal(page.status, 200);
  });

  await t.test('runs its examples', async () => {
    const cart = join(installed, 'dist/examples/shopping-cart.mjs');
    const { stdout, stderr } = await run([cart, `127.0.0.1:${port}`, `127.0.0.1:${port + 1}`]);
    match(stdout, /merged cart .*\["bread","eggs","milk"\]/, stderr);
    const examples = (await run([cli, 'docs', '--path', 'examples'])).stdout.trim();
    await cp(examples, join(project, 'examples'), { recursive: true });
    const checked = await run([cli, 'keyspace', 'check', join(project, 'examples/cart-merge.ts')]);
    match(checked.stdout, /: lawful, /, checked.stderr);
  });

  await t.test('uses a merge module from the project', async () => {
    const key = `http://127.0.0.1:${port + 1_000}/v1/keyspaces/words/keys/word`;
    // The writes are concurrent, so their values become siblings.
    const context = (await fetch(key)).headers.get('x-kvorum-context') ?? '';
    for (const body of ['tree', 'forest', 'wood']) {
      const headers = { 'X-Kvorum-Context': context };
      ok((await fetch(key, { method: 'PUT', body, headers })).ok);
    }
    equal(await (await fetch(key)).text(), 'forest');
  });

  await t.test('loads the documented merge module with every file extension', async () => {
    const page = await readFile(join(ROOT, 'docs/guides/merge-functions.md'), 'utf8');
    const [, typed = ''] = /```ts\n([^`]+)```/.exec(page) ?? [];
    const plain = typed.replaceAll(': Record<string, number>', '');
    const assigned = `${plain.replaceAll('export ', '')}module.exports = { values, merge };`;
    const corpus = await readFile(join(ROOT, 'examples/cart-merge.corpus'));
    await writeFile(join(project, 'cart-merge.corpus'), corpus);
    const sources = { ts: typed, js: plain, mjs: plain, cjs: assigned };
    for (const [extension, source] of Object.entries(sources)) {
      const file = join(project, `cart-merge.${extension}`);
      await writeFile(file, source);
      const { stdout, stderr } = await run([cli, 'keyspace', 'check', file]);
      equal(stderr, '');
      match(stdout, /: lawful, /);
    }
  });

  await t.test('the client can be imported, required and bundled', async () => {
    const names = '{ connect, KvorumError }';
    const imported = `import ${names} from 'kvorum/client';${CLIENT_PROGRAM}`;
    const main = `(async () => {${CLIENT_PROGRAM}})();`;
    const required = `const ${names} = require('kvorum/client');${main}`;
    await writeFile(join(project, 'visit.mjs'), imported);
    await writeFile(join(project, 'visit.cjs'), required);
    const bundler = await rolldown({ input: join(project, 'visit.mjs'), platform: 'node' });
    // The bundle is written outside the project, so that it cannot resolve imports from
    // node_modules.
    const bundled = join(project, '..', 'bundled.mjs');
    await bundler.write({ file: bundled });
    await bundler.close();
    const files = [join(project, 'visit.mjs'), join(project, 'visit.cjs'), bundled];
    for (const [i, file] of files.entries()) {
      const { stdout, stderr } = await run([file, `127.0.0.1:${port}`]);
      equal(stdout, `${i + 1}\ntrue BAD_OPTION\n`, stderr);
    }
  });

  await t.test('the types of both libraries compile in a strict project', async () => {
    await writeFile(join(project, 'visits.mts'), TYPED_CLIENT_PROGRAM);
    await writeFile(join(project, 'visits.cts'), TYPED_CLIENT_PROGRAM);
    for (const resolution of isThorough ? ['node16', 'nodenext', 'bundler'] : ['nodenext']) {
      // A project might not have the Node.js type definitions installed.
      const types = resolution === 'nodenext' ? [] : ['node'];
      await writeFile(join(project, 'tsconfig.json'), strictProject(resolution, types));
      const { code, stdout } = await run([TSC, '-p', project]);
      equal(code, 0, `${resolution}: ${stdout}`);
    }
  });
});

/** Starts three nodes, and returns the port of the first node when all are ready. */
async function startDev(t: TestContext, cwd: string, flags: readonly string[]): Promise<number> {
  const port = await freePorts(3);
  const args = ['node_modules/.bin/kvorum', 'dev', '--port', String(port), ...flags];
  const child = spawn(process.execPath, args, { cwd, stdio: ['ignore', 'pipe', 'pipe'] });
  t.after(() => stopProcess(child));
  let stderr = '';
  child.stderr.on('data', (chunk) => {
    stderr += chunk;
  });
  for await (const line of createInterface({ input: child.stdout })) {
    if (line === 'ready') return port;
  }
  throw new Error(`the cluster did not start: ${stderr}`);
}

async function stopProcess(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null) return;
  const closed = once(child, 'close');
  child.kill('SIGTERM');
  await closed;
}

function run(args: readonly string[]) {
  return new Promise<{ code: number | null; stdout: string; stderr: string }>((resolve) => {
    const options = { timeout: COMMAND_MS_MAX };
    const child = execFile(process.execPath, args, options, (_, stdout, stderr) => {
      resolve({ code: child.exitCode, stdout, stderr });
    });
  });
}

function strictProject(moduleResolution: string, types: readonly string[]): string {
  const isBundled = moduleResolution === 'bundler';
  const compilerOptions = {
    module: isBundled ? 'esnext' : moduleResolution,
    moduleResolution,
    target: 'es2022',
    strict: true,
    exactOptionalPropertyTypes: true,
    noUncheckedIndexedAccess: true,
    verbatimModuleSyntax: isBundled,
    skipLibCheck: false,
    noEmit: true,
    types,
    typeRoots: [NODE_TYPES],
  };
  const files = isBundled ? ['visits.mts'] : ['visits.mts', 'visits.cts'];
  return JSON.stringify({ compilerOptions, files });
}
