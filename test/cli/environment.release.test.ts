// Tests a node on a machine that lacks something: its address, the other nodes, or open files.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, type TestContext, test } from 'node:test';
import { RespConnection } from '../../src/tools/client/resp-connection.ts';
import { RawSocket } from '../support/clients/raw-socket.ts';
import { addressOf, PROGRAM, READY_MS_MAX } from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';
import { WATCHER_ENV } from '../support/internal-errors/internal-errors.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';

const directory = mkdtempSync(join(tmpdir(), 'kvorum-environment-'));
after(() => rmSync(directory, { recursive: true }));
const PATIENTLY = { msMax: READY_MS_MAX };

/** Runs a line of the shell, in which "$@" is the program. */
function launch(t: TestContext, line: string, env: Readonly<Record<string, string>> = {}) {
  const child = spawn('bash', ['-c', line, '', process.execPath, PROGRAM], {
    cwd: mkdtempSync(join(directory, 'run-')),
    env: { PATH: process.env.PATH, ...WATCHER_ENV, ...env },
  });
  const run = { child, pid: String(child.pid), log: '', closed: once(child, 'close') };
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

test(
  'a service waits for its address, and has started although the other nodes are down',
  requires('network namespaces with VXLAN'),
  async (t) => {
    // Node.js cannot receive the datagrams of the real systemd-notify.
    const notes = join(directory, 'notes');
    writeFileSync(notes, '');
    const script = `#!/bin/sh\necho "$NOTIFY_SOCKET $*" >> '${notes}'\n`;
    writeFileSync(join(directory, 'systemd-notify'), script, { mode: 0o755 });
    const env = { NOTIFY_SOCKET: '/socket', PATH: `${directory}:${process.env.PATH}` };
    const members = 'n1=198.18.0.1:7001,n2=198.18.0.2:7001,n3=198.18.0.3:7001';
    const line =
      'export JOURNAL_STREAM=$(stat -L -c %d:%i /proc/$$/fd/2); exec unshare --net ' +
      `sh -c 'ip link set lo up; exec "$@"' - "$@" start ` +
      `--node-id n1 --cluster ${members} --insecure-no-auth --processes 2`;
    const isNoted = (text: string) => readFileSync(notes, 'utf8').includes(text);

    const stopped = launch(t, line, { PATH: env.PATH });
    const service = launch(t, line, env);
    for (const run of [stopped, service]) {
      await until('it waits', () => run.log.includes('waits for'), PATIENTLY);
    }
    stopped.child.kill('SIGTERM');
    deepEqual(await stopped.closed, [0, null]);

    await until('the wait is shown', () => isNoted('/socket --status=Waiting for its address'));
    ok(!isNoted('--ready'));
    const addAddress = ['ip', 'address', 'add', '198.18.0.1/32', 'dev', 'lo'];
    execFileSync('nsenter', [`--target=${service.pid}`, '--net', ...addAddress]);
    await until('the service has started', () => isNoted('/socket --ready'), PATIENTLY);
    equal(service.log.match(/^<3>\{"level":"error".*the node waits for its address/gm)?.length, 1);
    match(service.log, /^<4>\{"level":"warn".*serving without a quorum/m);
    match(service.log, /^<6>\{"level":"info".*process started/m);
  },
);

test('clients of all ports together leave files for the node', requires('linux'), async (t) => {
  const port = await freePorts(1);
  const start = `exec "$@" start --listen ${addressOf(port)}`;
  const tooLow = launch(t, `ulimit -n 100; ${start}`);
  deepEqual(await tooLow.closed, [2, null]);
  match(tooLow.log, /may open 100 files, and a node needs at least 128/);

  const node = launch(t, `ulimit -n 256; ${start}`);
  await until('it is ready', () => /^ready/m.test(node.log), PATIENTLY);
  const first = await RespConnection.open(addressOf(port), { timeoutMs: READY_MS_MAX });
  t.after(() => first.close());
  const readMaxClients = async () => {
    return Number(/^maxclients:(\d+)/m.exec(String(await first.send('INFO', 'clients')))?.[1]);
  };
  const maxClients = await readMaxClients();
  equal(String(await first.send('CONFIG', 'GET', 'maxclients')), `maxclients,${maxClients}`);
  match(node.log, new RegExp(`"maxclients":${maxClients},.*maxclients lowered`));

  const crowd: RawSocket[] = [];
  t.after(() => {
    for (const raw of crowd) raw.close();
  });
  let served = 1;
  for (let count = 0; count < 200; count++) {
    const sockets = await Promise.all([0, 1_000, 2_000].map((add) => RawSocket.open(port + add)));
    crowd.push(...sockets);
    if ((await sockets[0]?.send('PING\r\n').line()) === '+PONG') served += 1;
  }
  // A new file in the data directory may lower the limit meanwhile.
  ok(served <= maxClients && served >= (await readMaxClients()), `${served} clients were served`);
  ok(readdirSync(`/proc/${node.pid}/fd`).length <= 256 - 48, 'the reserve is free');
  equal((await fetch(`http://${addressOf(port + 1_000)}/readyz`)).status, 200);
  equal(await first.send('SET', 'key', 'value'), 'OK');

  // With this limit, no further file can be opened.
  execFileSync('prlimit', [`--pid=${node.pid}`, '--nofile=16:']);
  await until('the newest clients are closed', async () => {
    return /^connected_clients:12\b/m.test(String(await first.send('INFO')));
  });
  execFileSync('prlimit', [`--pid=${node.pid}`, '--nofile=256:']);
  await until('the limit is back', async () => (await readMaxClients()) > 12);
  equal(node.child.exitCode, null);
});
