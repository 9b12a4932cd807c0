// Runs Debian's redis-cli and redis-benchmark against a real cluster.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import { stripVTControlCharacters } from 'node:util';
import { encodeCommand } from '../../src/tools/client/resp-connection.ts';
import { ShapedCluster } from '../support/shapes/shaped-cluster.ts';
import { requires, toolPath } from '../support/tools.ts';

const TOOLS = ['redis-cli', 'redis-benchmark'] as const;
type Tool = (typeof TOOLS)[number];

const PIPED_KEYS = 1_000;

test('the Redis tools work', requires(...TOOLS), async (t) => {
  const cluster = await ShapedCluster.start();
  t.after(() => cluster.stop());
  await t.test('redis-cli works on any node in every mode', () => testCliModes(cluster));
  await t.test('redis-cli --pipe', () => testPipe(cluster));
  await t.test('redis-cli --scan and --bigkeys', () => testScan(cluster));
  await t.test('redis-benchmark', (t) => testBenchmark(t, cluster));
  await t.test('redis-cli --cluster check, then without a node', () => testCheck(cluster));
});

/** Runs a tool that must succeed without warnings, and returns its standard output. */
async function run(tool: Tool, args: readonly string[], input: string | Buffer = '') {
  const child = spawn(toolPath(tool), args);
  // Ignore write errors, because the process may exit before it has read all input.
  child.stdin.on('error', () => undefined);
  child.stdin.end(input);
  const ended = once(child, 'close');
  const [out, stderr] = await Promise.all([text(child.stdout), text(child.stderr)]);
  const [code] = await ended;
  equal(stderr, '', `${tool} ${args.join(' ')}`);
  equal(code, 0, `${tool} ${args.join(' ')}: ${out.slice(-500)}`);
  return out;
}

function portOf(cluster: ShapedCluster, index: number): readonly string[] {
  return ['-p', String(cluster.endpoint(index).port)];
}

async function testCliModes(cluster: ShapedCluster): Promise<void> {
  const modes = [[], ['-c'], ['-3'], ['-c', '-3']];
  for (const [index, mode] of modes.entries()) {
    const key = `cli:${mode.join('')}`;
    const words = (at: number) => [...mode, ...portOf(cluster, at)];
    equal(await run('redis-cli', [...words(index), 'set', key, 'hello']), 'OK\n');
    equal(await run('redis-cli', [...words(index + 1), 'get', key]), 'hello\n');
    equal(await run('redis-cli', [...words(index + 2), 'del', key]), '1\n');
    equal(await run('redis-cli', [...words(index), 'get', key]), '\n');
  }
  // Send several commands in one session, because a connection that follows MOVED switches between
  // nodes.
  const keys = Array.from({ length: 20 }, (_, i) => `cli:${i}`);
  const lines = keys.flatMap((key) => [`set ${key} "${key}"`, `get ${key}`]);
  const session = await run('redis-cli', ['-c', ...portOf(cluster, 0)], `${lines.join('\n')}\n`);
  deepEqual(
    session.trim().split('\n'),
    keys.flatMap((key) => ['OK', key]),
  );
}

async function testPipe(cluster: ShapedCluster): Promise<void> {
  const commands = Array.from({ length: PIPED_KEYS }, (_, i) => {
    return encodeCommand(['SET', `piped:${i}`, 'x'.repeat(i)]);
  });
  const output = await run('redis-cli', ['--pipe', ...portOf(cluster, 0)], Buffer.concat(commands));
  match(output, new RegExp(`errors: 0, replies: ${PIPED_KEYS}\\n$`));
}

async function testScan(cluster: ShapedCluster): Promise<void> {
  await cluster.flushMemtables();
  const pattern = ['--scan', '--pattern', 'piped:*'];
  const keys = await run('redis-cli', [...pattern, ...portOf(cluster, 1)]);
  const expected = Array.from({ length: PIPED_KEYS }, (_, i) => `piped:${i}`);
  deepEqual(keys.trim().split('\n').sort(), expected.sort());
  const summary = await run('redis-cli', ['--bigkeys', ...portOf(cluster, 2)]);
  match(summary, /Sampled \d{4} keys in the keyspace!/);
  match(summary, /\n\d{4} strings with \d+ bytes \(100\.00% of keys/);
}

async function testCheck(cluster: ShapedCluster): Promise<void> {
  const check = ['--cluster', 'check', `127.0.0.1:${cluster.endpoint(0).port}`];
  assertHealthyReport(await run('redis-cli', check), cluster.memberNames.length);
  if (cluster.endpoints.length === 1) return;
  await cluster.nodes.at(-1)?.kill('SIGKILL');
  const { stdout, stderr } = spawnSync(toolPath('redis-cli'), check, { encoding: 'utf8' });
  match(stderr, /^Could not connect to Redis at \S+: Connection refused\n$/);
  assertHealthyReport(stdout, cluster.nodes.length - 1);
}

/** Asserts that `owners` nodes serve all slots and agree on the slot assignment. */
function assertHealthyReport(report: string, owners: number): void {
  const lines = stripVTControlCharacters(report).split('\n');
  ok(lines.includes('[OK] All nodes agree about slots configuration.'), report);
  ok(lines.includes('[OK] All 16384 slots covered.'), report);
  equal(lines.filter((line) => line.startsWith('M: ')).length, owners, report);
  equal(
    lines.findIndex((line) => /^\[(ERR|WARNING)\]/.test(line)),
    -1,
    report,
  );
}

async function testBenchmark(t: TestContext, cluster: ShapedCluster): Promise<void> {
  const plain = ['-t', 'set,get', '-P', '16', '-n', '2000', '-r', '1000', '-q'];
  const clustered = ['--cluster', '-t', 'set,get', '-P', '16', '-n', '2000', '-r', '1000', '-q'];
  // redis-benchmark rejects a cluster of one node.
  for (const args of cluster.memberNames.length > 1 ? [plain, clustered] : [plain]) {
    const figures = await run('redis-benchmark', [...args, ...portOf(cluster, 0)]);
    const results = figures.match(/(SET|GET): [\d.]+ requests per second/g);
    deepEqual(
      results?.map((result) => result.slice(0, 3)),
      ['SET', 'GET'],
      figures,
    );
    ok(!/error|warning/i.test(figures), figures);
    t.diagnostic(`${args.includes('--cluster') ? '--cluster' : 'plain'} ${results?.join(', ')}`);
  }
}
