// Tests that all processes get the same access rules: from inputs that can be read only once, after
// a restart, and after ACL LOAD.

import { deepEqual, equal, match } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, type TestContext, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { joinAddress } from '../../src/base/ids.ts';
import { tokenHash } from '../../src/redis/auth/passwords.ts';
import { ReplyError } from '../../src/tools/client/reply-parser.ts';
import { type ConnectionOptions, RespConnection } from '../../src/tools/client/resp-connection.ts';
import { SENTINEL_OFFSET } from '../../src/tools/config/sentinel-config.ts';
import { PROGRAM, type RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';
import { TestAuthority } from '../support/host/test-certificates.ts';
import { WATCHER_ENV } from '../support/internal-errors/internal-errors.ts';
import { pidsOf } from '../support/machine-processes.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';

const LAUNCHER = fileURLToPath(new URL('../../bin/kvorum.js', import.meta.url));
/** The tests use the same ports in turn. A second process needs the port 20 above. */
const port = await freePorts(21);
const directory = mkdtempSync(join(tmpdir(), 'kvorum-secrets-'));
after(() => rmSync(directory, { recursive: true }));

/** Returns an ACL file in which the password of each user is its name. */
function aclOf(...names: readonly string[]): string {
  return names.map((name) => `user ${name} on #${tokenHash(name)} ~* &* +@all\n`).join('');
}

/** Runs the program through a shell, which provides the pipes and descriptors. */
function launch(t: TestContext, words: string, { program = PROGRAM, env = {} } = {}) {
  const line = `exec "$0" "$1" ${words}`;
  const { PATH, NODE_OPTIONS } = process.env;
  const child = spawn('bash', ['-c', line, process.execPath, program], {
    cwd: mkdtempSync(join(directory, 'run-')),
    env: { PATH, ...WATCHER_ENV, NODE_OPTIONS, ...env },
  });
  const run = { child, log: '', closed: once(child, 'close') };
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (chunk) => {
      run.log += chunk;
    });
  }
  t.after(async () => {
    child.kill('SIGTERM');
    await run.closed;
  });
  return run;
}

async function untilReady(run: ReturnType<typeof launch>): Promise<void> {
  await until('it is ready', () => /^ready/m.test(run.log) || run.child.exitCode !== null);
  equal(run.child.exitCode, null, run.log);
}

/** Sends commands on a new connection, and returns the last reply. */
async function send(port: number, lines: readonly string[], options: ConnectionOptions = {}) {
  const address = joinAddress('127.0.0.1', port);
  const redis = await RespConnection.open(address, { timeoutMs: 60_000, ...options });
  try {
    let reply: unknown;
    for (const line of lines) reply = await redis.send(...line.split(' '));
    return reply instanceof ReplyError ? reply.text : String(reply);
  } finally {
    await redis.close();
  }
}

/** Kills the second process of a machine, and waits until its successor listens at `port`. */
async function restartSecond(machine: { log: string }, port: number, options?: ConnectionOptions) {
  const pids = pidsOf(machine, 'n1~2');
  process.kill(pids.at(-1) as number, 'SIGKILL');
  await until('it is restarted', () => pidsOf(machine, 'n1~2').length > pids.length);
  await until('it listens', () => send(port, ['QUIT'], options).catch(() => false));
}

test('piped inputs protect all processes', requires('linux', 'openssl'), async (t) => {
  const authority = new TestAuthority();
  t.after(() => authority.remove());
  const { cert, key } = authority.issue('n1');
  const options = { tls: { ca: readFileSync(authority.ca) } };
  const flags = [
    `--listen 127.0.0.1:${port} --config <(echo 'processes = 2') --password-file /dev/stdin`,
    `--acl-file <(echo '${aclOf('app')}') --cluster-secret-file <(echo ${'s'.repeat(32)})`,
    `--tls-cert <(cat ${cert} ${key}) --tls-ca /dev/fd/3 3<${authority.ca}`,
  ];
  const run = launch(t, `start ${flags.join(' ')}`);
  run.child.stdin.end('secret\n');
  await untilReady(run);
  run.child.kill('SIGHUP');
  match(await send(port, ['AUTH secret', 'ACL LOAD'], options), /can be read only once/);
  await restartSecond(run, port + 20, options);
  for (const own of [port + 10, port + 20]) {
    match(await send(own, ['ACL USERS'], options), /NOAUTH/);
    equal(await send(own, ['AUTH secret', 'ACL USERS'], options), 'app,default');
  }
});

test('the launcher keeps an inherited descriptor', requires('linux'), async (t) => {
  const words = `start --listen 127.0.0.1:${port} --password-file /dev/fd/3 3<<<secret`;
  await untilReady(launch(t, words, { program: LAUNCHER }));
  match(await send(port, ['PING']), /NOAUTH/);
  equal(await send(port, ['AUTH secret', 'PING']), 'PONG');
});

test('piped inputs protect all nodes of kvorum dev', requires('linux'), async (t) => {
  const config = `<(echo 'acl-file = "/dev/stdin"')`;
  const run = launch(t, `dev --nodes 2 --port ${port} --config ${config}`);
  run.child.stdin.end(aclOf('default'));
  await untilReady(run);
  for (const own of [port, port + 1]) match(await send(own, ['PING']), /NOAUTH/);
});

test('KVORUM_PASSWORD protects the nodes of kvorum dev, also a node that joins', async (t) => {
  // The peer port of the second node is the default Sentinel port of the first.
  const ports = `--port ${port + 1} --peer ${port + SENTINEL_OFFSET}`;
  const words = `dev ${ports} --data ${join(directory, 'dev')}`;
  const env = { KVORUM_PASSWORD: 'secret' };
  const single = launch(t, `${words} --nodes 1`, { env });
  await untilReady(single);
  single.child.kill('SIGTERM');
  await single.closed;
  await untilReady(launch(t, `${words} --nodes 2`, { env }));
  for (const own of [port + 1, port + 2]) {
    match(await send(own, ['PING']), /NOAUTH/);
    equal(await send(own, ['AUTH secret', 'PING']), 'PONG');
  }
});

test('a secret that cannot be read stops the start', requires('linux'), async (t) => {
  const scaling = `--scale 1..2 --scale-webhook http://127.0.0.1:${port}/`;
  for (const [flags, message] of [
    ['--processes 2 --acl-file <(false)', /the stream is empty/],
    ['--password-file /dev/fd/5', /descriptor 5 was not passed/],
    ['--cluster-secret-file <(yes)', /the stream has more than/],
    [`${scaling} --scale-token-file absent`, /cannot read absent/],
  ] as const) {
    const run = launch(t, `start --listen 127.0.0.1:${port} ${flags}`);
    deepEqual(await run.closed, [2, null], run.log);
    match(run.log, message);
  }
});

test('a new process demands the password of ACL SETUSER before it has joined', async (t) => {
  const words = `start --listen 127.0.0.1:${port} --data ${join(directory, 'growing')}`;
  const single = launch(t, words);
  await untilReady(single);
  equal(await send(port, [`ACL SETUSER default #${tokenHash('secret')}`]), 'OK');
  single.child.kill('SIGTERM');
  await single.closed;
  launch(t, `${words} --processes 2`);
  const ask = () => send(port + 20, ['ACL WHOAMI']).catch(() => undefined);
  match(await until('the process listens', ask, { everyMs: 2 }), /NOAUTH/);
});

test('ACL LOAD reaches all processes, and the machines with the same files', async (t) => {
  const own = join(directory, 'own.acl');
  const other = join(directory, 'other.acl');
  for (const path of [own, other]) writeFileSync(path, aclOf('a', 'b', 'c'));
  const env = { KVORUM_PROCESSES: '2', KVORUM_ACL_FILE: own };
  const cluster = await startCluster({ nodes: 1, processesMax: 2, env, owner: t });
  const machine = cluster.nodes[0] as RunningNode;
  const joined = await cluster.join(0, '--processes', '1', '--acl-file', other);
  const ports = [machine.port + 10, machine.port + 20, joined.port];
  const listUsers = () => Promise.all(ports.map((port) => send(port, ['ACL USERS'])));
  await joined.sees(3);
  await machine.sees(3);

  for (const path of [own, other]) writeFileSync(path, aclOf('a', 'b'));
  equal(await send(joined.port, ['ACL LOAD']), 'OK');
  deepEqual(await listUsers(), ['a,b,default', 'a,b,default', 'a,b,default']);

  writeFileSync(own, aclOf('a'));
  writeFileSync(other, aclOf('unfinished'));
  equal(await send(machine.port, ['ACL LOAD']), 'OK');
  deepEqual(await listUsers(), ['a,default', 'a,default', 'a,default']);
  await until('the log names the other machine', () => /"n2".*files differ/.test(machine.log));

  writeFileSync(own, 'user broken +gte');
  match(await send(machine.port, ['ACL LOAD']), /own.acl:1/);
  await restartSecond(machine, machine.port + 20);
  deepEqual(await listUsers(), ['a,default', 'a,default', 'a,default']);
});
