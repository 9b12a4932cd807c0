// Tests configurations and directories with which a node cannot start. The node reports an error
// code and a fix, exits with code 1 or 2, and leaves no files behind. The tests use real processes,
// because that is what users see.

import { equal, match, ok } from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import {
  addressOf,
  type CommandResult,
  runKvorum,
  startCluster,
} from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';

interface ExpectedFailure {
  readonly code: string;
  readonly exitCode: 1 | 2;
  readonly says: RegExp;
}

/**
 * Asserts that standard output is empty, that the error suggests a fix, and that the exit code is
 * as expected.
 */
function assertStartFails(result: CommandResult, { code, exitCode, says }: ExpectedFailure): void {
  equal(result.code, exitCode, result.stderr);
  equal(result.stdout, '');
  match(result.stderr, new RegExp(`error ${code}: `));
  match(result.stderr, says);
  match(result.stderr, /\n {2}fix: {2}\S.*\n {2}more: docs\/reference\/errors\.md#/);
  ok(!result.stderr.includes('    at '), `unexpected stack trace: ${result.stderr}`);
}

async function createTempDirectory(t: TestContext): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-bad-start-'));
  t.after(() => rm(directory, { recursive: true, force: true }));
  return directory;
}

async function occupyPort(t: TestContext, port: number): Promise<void> {
  const server = createServer().listen(port, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
}

for (const [api, offset] of [
  ['the Redis protocol', 0],
  ['HTTP', 1_000],
  ['peers', 2_000],
] as const) {
  test(`the port for ${api} is in use`, async (t) => {
    const port = await freePorts(1);
    await occupyPort(t, port + offset);
    const data = join(await createTempDirectory(t), 'n1');
    const result = await runKvorum(['start', '--listen', addressOf(port), '--data', data]);
    const says = new RegExp(`${port + offset}`);
    assertStartFails(result, { code: 'PORT_IN_USE', exitCode: 1, says });
    if (offset < 2_000) ok(!existsSync(data), 'no data directory was created');
  });
}

test('the data directory belongs to another running or stopped node', async (t) => {
  const cluster = await startCluster({ nodes: 1, owner: t });
  const [node] = cluster.nodes;
  const port = await freePorts(1);
  const result = await runKvorum([
    'start',
    ...['--listen', addressOf(port), '--data', node?.directory ?? ''],
  ]);
  const says = new RegExp(`in use by process ${node?.pid}`);
  assertStartFails(result, { code: 'DIRECTORY_LOCKED', exitCode: 1, says });
  const redis = await cluster.connect(0);
  equal(await redis.send('PING'), 'PONG', 'the node that holds the lock keeps running');
  await redis.close();

  await cluster.kill(0, 'SIGTERM');
  const data = ['--data', node?.directory ?? ''];
  const listen = addressOf(port);
  const foreignStart = ['start', '--listen', listen, ...data, '--cluster-name', 'other'];
  const foreign = /belongs to cluster .*\n.* add --cluster-name kvorum, /;
  const refusal = { code: 'FOREIGN_DIRECTORY', exitCode: 1, says: foreign } as const;
  assertStartFails(await runKvorum(foreignStart), refusal);
  await cluster.restart(0); // A successful restart shows that the data directory is intact.
});

test('the data directory is not writable', async (t) => {
  const directory = await createTempDirectory(t);
  await writeFile(join(directory, 'file'), '');
  const data = join(directory, 'file', 'n1');
  const listen = addressOf(await freePorts(1));
  const result = await runKvorum(['start', '--listen', listen, '--data', data]);
  assertStartFails(result, { code: 'IO_ERROR', exitCode: 1, says: /file\/n1/ });
});

// node-config.test.ts and config-file.test.ts cover the other invalid settings.
test('an invalid configuration file is rejected', async (t) => {
  const directory = await createTempDirectory(t);
  const file = join(directory, 'kvorum.toml');
  await writeFile(file, `lisen = "${addressOf(await freePorts(1))}"`);
  const result = await runKvorum(['start', '--config', file], { cwd: directory });
  const says = /"lisen" in .*\.toml[\s\S]*Did you mean listen\?/;
  assertStartFails(result, { code: 'BAD_OPTION', exitCode: 2, says });
  assertStartFails(await runKvorum(['dev', '--config', file], { cwd: directory }), {
    code: 'BAD_OPTION',
    exitCode: 2,
    says,
  });
  equal((await readdir(directory)).join(), 'kvorum.toml', 'nothing else was written');
  const missing = await runKvorum(['start', '--config', join(directory, 'none.toml')]);
  assertStartFails(missing, { code: 'IO_ERROR', exitCode: 1, says: /none\.toml/ });
});

test('invalid flags are rejected', async (t) => {
  const cwd = await createTempDirectory(t);
  const listen = addressOf(await freePorts(1));
  const badFlags: readonly (readonly [args: readonly string[], says: RegExp])[] = [
    [['--listen', listen, '--capacity', '-1'], /--capacity is "-1"/],
    [['--lisen', listen], /unknown option '--lisen'[\s\S]*Did you mean --listen\?/],
  ];
  for (const [args, says] of badFlags) {
    const result = await runKvorum(['start', ...args], { cwd });
    assertStartFails(result, { code: 'BAD_OPTION', exitCode: 2, says });
  }
  equal((await readdir(cwd)).join(), '', 'nothing was written');
});

test('a misspelled environment variable is rejected', async (t) => {
  const cwd = await createTempDirectory(t);
  const start = ['start', '--listen', addressOf(await freePorts(1))];
  const result = await runKvorum(start, { cwd, env: { KVORUM_NODEID: 'n1' } });
  const says = /KVORUM_NODEID \(in the environment\)[\s\S]*Did you mean KVORUM_NODE_ID\?/;
  assertStartFails(result, { code: 'BAD_OPTION', exitCode: 2, says });
});

test('kvorum dev rejects invalid options and a port that is in use', async (t) => {
  const directory = await createTempDirectory(t);
  const port = await freePorts(3);
  const dev = ['dev', '--port', String(port), '--data', directory];
  const sizes = await runKvorum([...dev, '--nodes', '0']);
  assertStartFails(sizes, { code: 'BAD_OPTION', exitCode: 2, says: /--nodes is "0"/ });
  const close = await runKvorum([...dev, '--http', String(port + 2)]);
  assertStartFails(close, { code: 'BAD_OPTION', exitCode: 2, says: /at least 3 apart/ });
  await occupyPort(t, port + 1_002);
  const taken = await runKvorum(dev);
  const says = new RegExp(`port ${port + 1_002} is in use[\\s\\S]*kvorum dev --port`);
  assertStartFails(taken, { code: 'PORT_IN_USE', exitCode: 1, says });
  equal((await readdir(directory)).join(), '', 'nothing was started');
});
