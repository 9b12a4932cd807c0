// Runs commands as root in the directories of another user, who must keep every file.

import { deepEqual, equal, match } from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  chownSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { cleanEnvironment, PROGRAM, READY_MS_MAX, runKvorum } from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';

const SERVICE = 65_534;
const AS_ROOT = requires('linux', 'root');

function setUp(t: TestContext) {
  const root = mkdtempSync(join(tmpdir(), 'kvorum-root-'));
  chmodSync(root, 0o755);
  t.after(() => rmSync(root, { recursive: true, maxRetries: 10 }));
  const createDirectory = (name: string) => {
    const path = join(root, name);
    mkdirSync(path, { recursive: true, mode: 0o700 });
    chownSync(path, SERVICE, SERVICE);
    return path;
  };
  return { root, createDirectory };
}

function listOwners(directory: string): number[] {
  const names = readdirSync(directory, { recursive: true, encoding: 'utf8' });
  const entries = names.flatMap((name) => {
    return lstatSync(join(directory, name), { throwIfNoEntry: false }) ?? [];
  });
  return [...new Set(entries.map(({ uid }) => uid))];
}

test('a killed node and a backup of root leave only files of the service', AS_ROOT, async (t) => {
  const { root, createDirectory } = setUp(t);
  const data = createDirectory('data');
  const backups = createDirectory('backups');
  const out = join(root, 'cluster');
  const address = `127.0.0.1:${await freePorts(21)}`;
  equal((await runKvorum(['init', '--hosts', address, '--out', out])).code, 0);
  const flags = ['--config', join(out, 'n1/kvorum.toml'), '--data', data, '--processes', '2'];
  const node = spawn(process.execPath, [PROGRAM, 'start', ...flags], {
    detached: true,
    env: cleanEnvironment(),
  });
  const closed = once(node, 'close');
  let output = '';
  for (const stream of [node.stdout, node.stderr]) {
    stream.on('data', (chunk) => {
      output += chunk;
    });
  }
  try {
    const hasStarted = () => /^ready /m.test(output) || node.exitCode !== null;
    await until('the node starts', hasStarted, { msMax: READY_MS_MAX });
    const asService = { uid: SERVICE, gid: SERVICE, cwd: '/' };
    if (spawnSync(process.execPath, ['--check', PROGRAM], asService).status !== 0) {
      // This checkout is in a directory that only root can read.
      match(output, /that user cannot read/);
      return deepEqual(listOwners(data), []);
    }
    equal(node.exitCode, null, output);
    const env = { KVORUM_CA: join(out, 'ca.pem'), KVORUM_PASSWORD_FILE: join(out, 'password') };
    const backup = await runKvorum(['backup', backups, '--url', `rediss://${address}`], { env });
    equal(backup.code, 0, backup.stderr);
  } finally {
    if (node.exitCode === null) process.kill(-(node.pid as number), 'SIGKILL');
    await closed;
  }
  deepEqual([listOwners(data), listOwners(backups)], [[SERVICE], [SERVICE]]);
});

test('root is refused if the service cannot reach its directory', AS_ROOT, async (t) => {
  const data = setUp(t).createDirectory('closed/data');
  const { code, stderr } = await runKvorum(['start', '--data', data]);
  match(stderr, /belongs to user 65534/);
  deepEqual([code, listOwners(data)], [2, []]);
});

test("what root adds to a user's cluster belongs to that user", AS_ROOT, async (t) => {
  const out = setUp(t).createDirectory('cluster');
  const init = async (...flags: readonly string[]) => {
    equal((await runKvorum(['init', '--out', out, ...flags])).code, 0);
  };
  await init('--hosts', '192.0.2.1');
  deepEqual(listOwners(out), [0]);
  equal(spawnSync('chown', ['-R', String(SERVICE), out]).status, 0);
  rmSync(join(out, 'n1'), { recursive: true });
  await init('--add', '192.0.2.2');
  await init('--renew');
  deepEqual(listOwners(out), [SERVICE]);
});
