// Runs the commands that remove or replace files beside a running node, twice at once, and on the
// wrong directory.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { link, mkdir, mkdtemp, readdir, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { RespConnection } from '../../src/tools/client/resp-connection.ts';
import { LONG_TIMEOUT } from '../support/clients/load.ts';
import { addressOf, PROGRAM, runKvorum } from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';
import { until } from '../support/until.ts';

/** Starts a command that runs until it is stopped, or the test ends. */
function startCommand(t: TestContext, line: string, cwd: string) {
  const child = spawn(process.execPath, [PROGRAM, ...line.split(' ')], { cwd });
  const closed = once(child, 'close');
  let output = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (chunk) => {
      output += chunk;
    });
  }
  const stop = async (signal: NodeJS.Signals) => {
    child.kill(signal);
    await closed;
  };
  t.after(() => stop('SIGTERM'));
  const untilPrinted = (text: RegExp) => until(`${line} prints ${text}`, () => text.test(output));
  return { stop, untilPrinted };
}

/** Starts a relay to a port, which holds its connections until open() is called. */
async function startClosedRelay(t: TestContext, port: number) {
  const opened = Promise.withResolvers<void>();
  const sockets: Socket[] = [];
  const server = createServer(async (client) => {
    sockets.push(client.on('error', () => client.destroy()));
    await opened.promise;
    const node = connect(port, '127.0.0.1').on('error', () => client.destroy());
    sockets.push(node);
    client.pipe(node).pipe(client);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  const url = `http://${addressOf((server.address() as AddressInfo).port)}`;
  return { url, open: opened.resolve };
}

test('nothing is deleted or overwritten while it is in use', async (t) => {
  const cwd = await mkdtemp(join(tmpdir(), 'kvorum-in-use-'));
  const port = await freePorts(2);
  const url = `--url redis://${addressOf(port)}`;
  const dev = startCommand(t, `dev --nodes 1 --data dev --port ${port}`, cwd);
  t.after(() => rm(cwd, { recursive: true }));
  await dev.untilPrinted(/ready/);
  const redis = await RespConnection.open(addressOf(port), LONG_TIMEOUT);
  t.after(() => redis.close());
  await redis.send('SET', 'greeting', 'hello');
  const read = (name: string) => readFile(join(cwd, name), 'utf8');
  const list = async (directory: string, pattern: RegExp) => {
    return (await readdir(join(cwd, directory))).filter((name) => pattern.test(name));
  };
  const succeed = async (line: string) => {
    const result = await runKvorum(line.split(' '), { cwd });
    equal(result.code, 0, result.stderr);
    return result;
  };
  const assertRefused = async (line: string, reason: RegExp) => {
    const { code, stderr } = await runKvorum(line.split(' '), { cwd });
    match(stderr, reason);
    ok(code === 1 || code === 2, `${line} has exited with ${code}`);
  };

  await t.test('a second kvorum dev leaves the data and the control file alone', async () => {
    const files = () => Promise.all(['dev/control-url', 'dev/n1/lock.pid'].map(read));
    const before = await files();
    const second = `dev --nodes 1 --data dev --port ${port + 1}`;
    await assertRefused(`${second} --fresh`, /error DIRECTORY_LOCKED/);
    await assertRefused(second, /error DIRECTORY_LOCKED/);
    deepEqual(await files(), before);
  });

  await t.test('a node does not join from the directory of a running node', async () => {
    const addresses = `--listen ${addressOf(port + 1)} --join ${addressOf(port)}`;
    await assertRefused(`start --node-id n1 --data dev/n1 ${addresses}`, /error DIRECTORY_LOCKED/);
  });

  await t.test('start and doctor change nothing in a wrong directory', async () => {
    await mkdir(join(cwd, 'home'));
    await writeFile(join(cwd, 'home/users'), 'user ada on');
    const start = `start --data home --listen ${addressOf(port + 1)}`;
    await assertRefused(start, /FOREIGN_DIRECTORY: the node would overwrite home.users/);
    await assertRefused('doctor home', /home has no data of a node/);
    deepEqual([await list('home', /./), await read('home/users')], [['users'], 'user ada on']);
  });

  await t.test('the output and the cursor of a feed have one writer', async (t) => {
    const follow = `export --follow --cursor cursor feed.jsonl ${url}`;
    const first = startCommand(t, follow, cwd);
    await first.untilPrinted(/has caught up/);
    await symlink('feed.jsonl', join(cwd, 'alias'));
    for (const line of [
      'export alias',
      'export --follow feed.jsonl',
      'export --follow --cursor cursor',
      'import --follow --cursor cursor',
      'import --report feed.jsonl',
    ]) {
      await assertRefused(`${line} ${url}`, /is in use by another kvorum export or import/);
    }
    await first.stop('SIGKILL');
    await succeed(`${follow} --until-caught-up`);
    match(await read('feed.jsonl'), /"greeting"/);
    deepEqual(await list('.', /lock/), []);
  });

  await t.test('a report does not replace the source of its import', async () => {
    const source = '{"key":"city","value":"Oslo"}\n';
    await writeFile(join(cwd, 'keys.jsonl'), source);
    await link(join(cwd, 'keys.jsonl'), join(cwd, 'same.jsonl'));
    await assertRefused(`import keys.jsonl --report same.jsonl ${url}`, /which the import reads/);
    equal(await read('keys.jsonl'), source);
  });

  await t.test('an export replaces no file of a node or of a backup', async () => {
    await succeed(`backup backups ${url}`);
    await assertRefused(`export dev/n1/identity ${url}`, /is reserved for the node/);
    await assertRefused(`export backups/backup-0001.json ${url}`, /is reserved for the backups/);
    await writeFile(join(cwd, 'backup-2026.json'), 'an earlier export');
    await succeed(`export backup-2026.json ${url}`);
  });

  await t.test('--keep spares a backup for as long as a restore reads it', async (t) => {
    const relay = await startClosedRelay(t, port + 1_000);
    const restoring = succeed(`restore backups --url ${relay.url}`);
    const killed = startCommand(t, `restore backups --url ${relay.url}`, cwd);
    await killed.untilPrinted(/backup 1 has the state/);
    await until('both have a pin', async () => (await list('backups', /^\./)).length === 2);
    await killed.stop('SIGKILL');
    await redis.send('FLUSHALL');
    const { stderr } = await succeed(`backup backups --keep 1 ${url}`);
    match(stderr, /backup 1 has expired, but stays while a restore reads it/);
    relay.open();
    await restoring;
    equal(String(await redis.send('GET', 'greeting')), 'hello');
    await succeed(`backup backups --keep 1 ${url}`);
    deepEqual(await list('backups', /^\.|json$/), ['backup-0003.json']);
  });
});
