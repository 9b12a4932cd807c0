// Tests the command line as users see it: `kvorum dev`, keys written through one node and read
// through another, exit codes for scripts, and cleanup of all processes after Ctrl-C.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { type TestContext, test } from 'node:test';
import type { ClusterStatus } from '../../src/cluster/node/status.ts';
import { firstTakenPort } from '../../src/tools/cli/dev/dev-layout.ts';
import { cleanEnvironment, PROGRAM, runKvorum } from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';
import { until } from '../support/until.ts';

interface RunningDev {
  readonly process: ChildProcess;
  /** Redis port of the first node. */
  readonly port: number;
  readonly directory: string;
  /** Lines on standard output up to "ready". */
  readonly lines: readonly string[];
  stderr(): string;
}

/**
 * Starts `kvorum dev`. If `earlier` is given, that run must have exited, and its ports and data are
 * reused.
 */
async function startDev(
  t: TestContext,
  flags: readonly string[] = [],
  earlier?: RunningDev,
): Promise<RunningDev> {
  const directory = earlier?.directory ?? (await mkdtemp(join(tmpdir(), "kvorum dev's-")));
  const port = earlier?.port ?? (await freePorts(3));
  const args = [PROGRAM, 'dev', '--port', String(port), '--data', directory, ...flags];
  const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'pipe'] });
  t.after(async () => {
    if (child.exitCode === null && child.signalCode === null) {
      // The nodes detect that `kvorum dev` was killed and shut down on their own.
      child.kill('SIGKILL');
      await once(child, 'close');
    }
    await waitForFreePorts(port);
    await rm(directory, { recursive: true, force: true, maxRetries: 5, retryDelay: 200 });
  });
  let stderr = '';
  child.stderr.setEncoding('utf8').on('data', (chunk: string) => {
    stderr += chunk;
  });
  const lines: string[] = [];
  for await (const line of createInterface({ input: child.stdout })) {
    lines.push(line);
    if (line.startsWith('Try: ')) await fetch(`http://127.0.0.1:${port + 1_000}/readyz`);
    if (line.includes('ready')) break;
  }
  equal(lines.at(-1)?.includes('ready'), true, stderr);
  return { process: child, port, directory, lines, stderr: () => stderr };
}

/** Waits until the ports are free, which shows that no node is left. */
async function waitForFreePorts(port: number): Promise<void> {
  const ports = [0, 1, 2].flatMap((i) => [port + i, port + i + 1_000, port + i + 2_000]);
  await until(`the ports near ${port} are free`, async () => !(await firstTakenPort(ports)));
}

async function stopWithSignal(dev: RunningDev, signal: NodeJS.Signals): Promise<number | null> {
  const closed = once(dev.process, 'close');
  dev.process.kill(signal);
  const [code] = await closed;
  return code;
}

test('kvorum dev: three nodes, one store', async (t) => {
  const dev = await startDev(t);
  const node = (i: number) => ['--url', `redis://127.0.0.1:${dev.port + i}`];
  const http = ['--url', `http://127.0.0.1:${dev.port + 1_000}`];

  await t.test('prints all addresses, then "ready"', () => {
    const text = dev.lines.join('\n');
    for (const i of [0, 1, 2]) {
      match(text, new RegExp(`n${i + 1} +127.0.0.1:${dev.port + i} +http://127.0.0.1:`));
    }
    match(text, new RegExp(`redis-cli -p ${dev.port} `));
    match(text, new RegExp(`redis-cli -c -p ${dev.port} `));
    match(text, /kvorum status --url/);
    match(text, new RegExp(`^Console: +http://127.0.0.1:${dev.port + 1_000}/$`, 'm'));
    equal(dev.lines.at(-1), 'ready');
    equal(dev.stderr(), '');
  });

  await t.test('every node sees all other nodes from the start', async () => {
    for (const i of [0, 1, 2]) {
      const url = `http://127.0.0.1:${dev.port + 1_000 + i}/v1/status`;
      const page = (await (await fetch(url)).json()) as { members: { isAlive: boolean }[] };
      deepEqual(
        page.members.map(({ isAlive }) => isAlive),
        [true, true, true],
      );
    }
  });

  await t.test('put through one node, get through the others', async () => {
    deepEqual(await runKvorum(['put', 'greeting', 'hello', ...node(0)]), successWith('OK\n'));
    for (const i of [0, 1, 2]) {
      deepEqual(await runKvorum(['get', 'greeting', ...node(i)]), successWith('hello\n'));
    }
    const [, , third] = [0, 1, 2].map(node) as [string[], string[], string[]];
    const json = await runKvorum(['get', 'greeting', '--json'], {
      env: { KVORUM_URL: third[1] as string },
    });
    deepEqual(JSON.parse(json.stdout), { key: 'greeting', isFound: true, value: 'hello' });
  });

  await t.test('a lock can only be acquired once', async () => {
    const lock = ['put', 'lock', 'worker', '--if', 'absent', '--ttl', '1m'];
    deepEqual(await runKvorum([...lock, ...node(0)]), successWith('OK\n'));
    const { code, stdout } = await runKvorum([...lock, ...node(1)]);
    deepEqual({ code, stdout }, { code: 5, stdout: '' });
  });

  await t.test('bytes go through standard input and output unchanged', async () => {
    const put = await runKvorum(['put', 'bytes', '-', '--json', ...node(1)], {
      stdin: Buffer.from([0, 255, 10]),
    });
    deepEqual(JSON.parse(put.stdout), { key: 'bytes', isStored: true, bytes: 3 });
    const { stdout } = await runKvorum(['get', 'bytes', '--json', ...node(2)]);
    deepEqual(JSON.parse(stdout), {
      key: 'bytes',
      isFound: true,
      value: Buffer.from([0, 255, 10]).toString('base64'),
      encoding: 'base64',
    });
  });

  await t.test('--ttl sets an expiry; a malformed value is rejected', async () => {
    await runKvorum(['put', 'brief', 'x', '--ttl', '1ms', ...node(0)]);
    equal((await runKvorum(['get', 'brief', ...node(0)])).code, 4);
    const bad = await runKvorum(['put', 'brief', 'x', '--ttl', 'soon', ...node(0)]);
    equal(bad.code, 2);
    match(bad.stderr, /--ttl "soon" is not a duration/);
  });

  await t.test('del counts keys; a missing key gives exit code 4', async () => {
    deepEqual(await runKvorum(['del', 'greeting', 'nothing', ...node(1)]), successWith('1\n'));
    const gone = await runKvorum(['get', 'greeting', ...node(2)]);
    deepEqual(gone, { code: 4, stdout: '', stderr: 'There is no key "greeting".\n' });
    const again = await runKvorum(['del', 'greeting', '--json', ...node(0)]);
    equal(again.code, 4);
    deepEqual(JSON.parse(again.stdout), { keys: ['greeting'], deleted: 0 });
  });

  await t.test('keyspaces can be listed and described, and are isolated', async () => {
    const { stdout } = await runKvorum(['keyspace', 'list', ...http]);
    const rows = stdout.trimEnd().split('\n');
    match(rows[1] ?? '', /^ +0 +default +3 +2 +2 +sloppy +latest +fsync$/);
    match(rows[2] ?? '', /^ +1 +siblings +3 +2 +2 +sloppy +siblings +fsync$/);
    const described = await runKvorum(['keyspace', 'describe', '1', '--json', ...http]);
    equal(JSON.parse(described.stdout).limits.siblingsMax, 100);
    const unknown = await runKvorum(['keyspace', 'describe', 'carts', ...http]);
    equal(unknown.code, 2);
    match(unknown.stderr, /NO_SUCH_KEYSPACE: there is no keyspace "carts"/);
    match(unknown.stderr, /There are: default \(0\), siblings \(1\)/);

    await runKvorum(['put', 'both', 'here', ...node(0)]);
    await runKvorum(['put', 'both', 'there', '--keyspace', 'siblings', ...node(1)]);
    deepEqual(await runKvorum(['get', 'both', ...node(2)]), successWith('here\n'));
    deepEqual(
      await runKvorum(['get', 'both', '--keyspace', '1', ...node(2)]),
      successWith('there\n'),
    );
    equal((await runKvorum(['get', 'both', '--keyspace', 'carts', ...node(2)])).code, 2);
    const [, url] = node(0);
    deepEqual(await runKvorum(['get', 'both', '--url', `${url}/siblings`]), successWith('there\n'));
  });

  await t.test('status prints a nodetool-style table or JSON', async () => {
    let table = '';
    await until('all nodes report their figures in time', async () => {
      const { code, stderr, stdout } = await runKvorum(['status', ...http]);
      equal(code, 0, stderr);
      table = stdout;
      return /^Data:/m.test(table);
    });
    const [title, columns, ...lines] = table.trimEnd().split('\n');
    const rows = lines.slice(0, 3);
    match(title ?? '', /^Cluster [0-9a-f]{12}, epoch \d+, as n1 sees it$/);
    match(columns ?? '', /^Node +State +Address +Release +Keys +Data on disk +Busy +Slots held$/);
    equal(lines[3], 'Healthy: 3 of 3 nodes up');
    match(lines[4] ?? '', /^Data: \d+ keys?, each counted once; [\d.]+ [KM]?B with all/);
    match(
      lines[5] ?? '',
      /^Disk of n1: [\d.]+ [KMGTP]?B of [\d.]+ [MGTP]B free, (checked|not yet)/,
    );
    for (const [i, row] of rows.entries()) {
      const node = `n${i + 1} +up[a-z, ]* +127.0.0.1:${dev.port + i} +\\d+\\.\\d+\\.\\d+`;
      match(row, new RegExp(`^${node} +\\d+ +[\\d.]+ [KM]?B +(–|\\d+%) +100\\.0%$`));
    }
    const page = JSON.parse((await runKvorum(['status', '--json', ...http])).stdout);
    equal(page.isServing, true);
    const slots = page.owners.reduce((sum: number, [from, to]: number[]) => {
      return sum + (to as number) - (from as number) + 1;
    }, 0);
    equal(slots, 16_384);
    deepEqual([...new Set(page.owners.map((row: unknown[]) => row[2]))].sort(), ['n1', 'n2', 'n3']);
  });

  await t.test('creates only its lock, its control file and a directory per node', async () => {
    deepEqual(await readdir(dev.directory), ['.kvorum-dev.lock', 'control-url', 'n1', 'n2', 'n3']);
  });

  await t.test('leaves no orphan processes after SIGKILL', async () => {
    await stopWithSignal(dev, 'SIGKILL');
    await waitForFreePorts(dev.port);
  });
});

test('kvorum dev reports a dead node, and the other nodes run until Ctrl-C', async (t) => {
  const dev = await startDev(t, ['--json', '--verbose']);
  const http = `http://127.0.0.1:${dev.port + 1_001}`;
  const events = dev.lines.map((line) => JSON.parse(line));
  deepEqual(
    events.map(({ event }) => event),
    ['nodes', 'ready'],
  );
  process.kill(events[0].nodes[0].pid, 'SIGKILL');
  await until('the restart command is printed', () => dev.stderr().includes('kvorum start '));
  match(dev.stderr(), /error node n1 ended with signal SIGKILL; 2 still running\n {2}fix: /);
  await until('n2 considers n1 down', async () => {
    const page = (await (await fetch(`${http}/v1/status`)).json()) as ClusterStatus;
    return page.members.some(({ isAlive }) => !isAlive);
  });
  const status = await runKvorum(['status', '--url', http]);
  equal(status.code, 0, 'every slot still has a primary');
  match(status.stdout, /^n1 +(down|stopped)/m);
  match(status.stdout, /Degraded: 2 of 3 nodes up, every slot is served/);
  const put = await runKvorum(['put', 'a', '1', '--url', `redis://127.0.0.1:${dev.port + 2}`]);
  equal(put.stdout, 'OK\n', put.stderr);
  const unreachable = await runKvorum(['get', 'a', '--url', `redis://127.0.0.1:${dev.port}`]);
  equal(unreachable.code, 1);
  match(unreachable.stderr, /error UNREACHABLE: cannot talk to/);

  const [, flags] = /^ +kvorum (start .*)$/m.exec(dev.stderr()) ?? [];
  const env = { ...cleanEnvironment(), NODE: process.execPath, PROGRAM };
  const back = spawn('sh', ['-c', `exec "$NODE" "$PROGRAM" ${flags}`], { env, stdio: 'ignore' });
  t.after(() => back.kill('SIGKILL'));
  await until('n1 is ready', async () => {
    const url = `http://127.0.0.1:${dev.port + 1_000}/readyz`;
    return (await fetch(url).catch(() => undefined))?.ok;
  });
  await until('n1 is back', async () => {
    return (await runKvorum(['get', 'a', '--url', `redis://127.0.0.1:${dev.port}`])).code === 0;
  });
  back.kill('SIGTERM');
  await once(back, 'close');
  // Under npm, one Ctrl-C delivers two signals. The "stopping" log line proves that a node shut
  // down cleanly and was not killed.
  dev.process.kill('SIGINT');
  equal(await stopWithSignal(dev, 'SIGTERM'), 0);
  for (const name of ['n2', 'n3']) match(dev.stderr(), new RegExp(`"${name}",.*"stopping"`));
  await waitForFreePorts(dev.port);
});

test('kvorum dev keeps data and keyspaces when its nodes and configuration change', async (t) => {
  const keyOn = (dev: RunningDev, node: number) => {
    return ['greeting', '--url', `redis://127.0.0.1:${dev.port + node}`];
  };
  const statusOf = ({ port }: RunningDev) => {
    return runKvorum(['status', '--url', `http://127.0.0.1:${port + 1_000}`]);
  };
  const alone = await startDev(t, ['--nodes', '1']);
  match((await statusOf(alone)).stdout, /\nHealthy: 1 of 1 nodes up\nData: .*\nDisk of n1/);
  equal((await runKvorum(['put', ...keyOn(alone, 0), '--', 'hello'])).stdout, 'OK\n');
  const url = `redis://127.0.0.1:${alone.port}`;
  equal((await runKvorum(['keyspace', 'create', 'locks', '--number', '2', '--url', url])).code, 0);
  equal(await stopWithSignal(alone, 'SIGINT'), 0);
  const pair = await startDev(t, ['--nodes', '2'], alone);
  match(pair.lines.join('\n'), /^n2 +\S+ +http:\S+ +\d+ /m, 'the table has the new process');
  equal((await runKvorum(['get', ...keyOn(pair, 1)])).stdout, 'hello\n');
  const readSettledStatus = async () => {
    const status = await statusOf(pair);
    return !status.stdout.includes('\nDegraded') && status;
  };
  const { code, stdout } = await until('n2 has its replicas', readSettledStatus, {
    everyMs: 1_000,
  });
  equal(code, 0);
  match(
    stdout,
    /\nHealthy: 2 of 2 nodes up\n(Moving.*\n)? {2}keys have [12] of 3 copies: add more/,
  );
  equal(await stopWithSignal(pair, 'SIGINT'), 0);
  const file = join(alone.directory, 'kvorum.toml');
  await writeFile(file, '[[keyspaces]]\nnumber = 2\nname = "carts"\n');
  const again = await startDev(t, ['--nodes', '1', '--config', file], alone);
  await until('n2 has left', () => again.stderr().includes('n2 has left'));
  equal((await runKvorum(['get', ...keyOn(again, 0)])).stdout, 'hello\n');
  deepEqual(await readdir(again.directory), [
    '.kvorum-dev.lock',
    'control-url',
    'kvorum.toml',
    'n1',
  ]);
  equal(await stopWithSignal(again, 'SIGINT'), 0);
  match(again.stderr(), /"carts".*keyspace in the configuration is not read/);
});

test('help has examples, and misspelled words get a suggestion', async () => {
  const help = await runKvorum(['--help']);
  equal(help.code, 0);
  for (const word of ['dev', 'start', 'status', 'get', 'put', 'del', 'Exit codes', '124 timeout']) {
    ok(help.stdout.includes(word), word);
  }
  deepEqual(await runKvorum([]), help);
  for (const command of ['dev', 'start', 'status', 'get', 'put', 'del']) {
    const { code, stdout } = await runKvorum([command, '--help']);
    equal(code, 0);
    match(stdout, /Examples:\n/);
    match(stdout, /--json/);
  }
  const misspelt = await runKvorum(['stauts']);
  equal(misspelt.code, 2);
  match(misspelt.stderr, /unknown command 'stauts'[\s\S]*Did you mean status\?/);
  match((await runKvorum(['replace', 'n3'])).stderr, /fix: {2}kvorum plan --add NEW --replace OLD/);
  const url = `redis://127.0.0.1:${await freePorts(1)}`;
  const json = await runKvorum(['get', '--jsn', '--json', 'x', '--url', url]);
  equal(json.code, 2);
  const { error } = JSON.parse(json.stderr);
  equal(error.code, 'BAD_OPTION');
  match(error.fix, /--json/);
});

test('non-UTF-8 arguments are rejected instead of being altered', async () => {
  const url = `--url redis://127.0.0.1:${await freePorts(1)}`;
  const commands = [`put city "$1" ${url}`, `get "$1" ${url}`, `del "$1" ${url}`, 'doctor "$1"'];
  for (const words of commands) {
    const script = `set -- "$(printf 'Z\\374rich')"; exec "$NODE" "$PROGRAM" ${words}`;
    const env = { ...cleanEnvironment(), NODE: process.execPath, PROGRAM };
    const { status, stderr } = spawnSync('sh', ['-c', script], { env, encoding: 'utf8' });
    equal(status, 2, stderr);
    match(stderr, /"Z\uFFFDrich" on the command line is not UTF-8\n +fix: /);
  }
});

test('the exit code is 1 without a server and 124 on a timeout', async (t) => {
  const port = await freePorts(1);
  const nobody = await runKvorum(['status', '--url', `http://127.0.0.1:${port}`]);
  equal(nobody.code, 1);
  match(nobody.stderr, /error UNREACHABLE: /);
  const { createServer } = await import('node:net');
  const sockets = new Set<import('node:net').Socket>();
  const silent = createServer((socket) => sockets.add(socket)).listen(port, '127.0.0.1');
  t.after(() => {
    for (const socket of sockets) socket.destroy();
    silent.close();
  });
  await once(silent, 'listening');
  const timeoutFlags = ['--timeout', '200ms'];
  for (const args of [
    ['get', 'a', '--url', `redis://127.0.0.1:${port}`, ...timeoutFlags],
    ['status', '--url', `http://127.0.0.1:${port}`, ...timeoutFlags],
  ]) {
    const late = await runKvorum(args);
    equal(late.code, 124, late.stderr);
    match(late.stderr, /error NO_ANSWER: .* did not answer within 200 ms/);
  }
});

function successWith(stdout: string) {
  return { code: 0, stdout, stderr: '' };
}
