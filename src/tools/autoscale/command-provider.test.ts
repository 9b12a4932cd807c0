import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { chmod, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { hasCode } from '../../base/errors.ts';
import { commandProvider } from './command-provider.ts';

const NEVER = new AbortController().signal;
const FIVE = { nodes: 5, present: ['n1', 'n2'], gone: [] };

/** Creates an executable shell script, which can write its results to the file `$out`. */
async function script(t: TestContext, body: string) {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum command '));
  t.after(() => rm(directory, { recursive: true }));
  const [program, out] = [join(directory, 'scale it'), join(directory, 'out')];
  await writeFile(program, `#!/bin/sh\nout='${out}'\n${body}\n`);
  await chmod(program, 0o755);
  return { program, out: () => readFile(out, 'utf8') };
}

function assertFails(running: Promise<void>, expected: RegExp): Promise<void> {
  return rejects(running, (error) => {
    ok(hasCode(error, 'SCALING_FAILED'), String(error));
    match(`${error.message} (${error.fix})`, expected);
    return true;
  });
}

test('a program gets the count and names as plain text, and no node settings', async (t) => {
  const { program, out } = await script(t, 'printf "%s\\n" "$#" "$@" >"$out"; env >>"$out"');
  const environment = { PATH: process.env.PATH, KVORUM_NODE_ID: 'n1', KVORUM_DATA: '/data' };
  const provider = commandProvider({ program, environment });
  equal(provider.chooseLeaver(['n1', 'n2', 'n7']), 'n7');
  const gone = ['n5', '$(touch oops); `id`'];
  await provider.provide({ nodes: 4, present: ['n1', 'n2', 'n3', 'n4'], gone }, NEVER);
  const lines = (await out()).split('\n');
  deepEqual(lines.slice(0, 4), ['3', '4', ...gone]);
  deepEqual(lines.filter((line) => line.startsWith('KVORUM_')).sort(), [
    'KVORUM_GONE_NODES=n5 $(touch oops); `id`',
    'KVORUM_PRESENT_NODES=n1 n2 n3 n4',
    'KVORUM_WANTED_NODES=4',
  ]);
});

test('errors quote a failing program and explain one that cannot start', async (t) => {
  const { program } = await script(t, 'echo trying; echo "no quota left" >&2; exit 3');
  const { env } = process;
  const failing = commandProvider({ program, environment: env });
  await assertFails(
    failing.provide(FIVE, NEVER),
    /scale it exited with 3: no quota left \(Run it by hand/,
  );
  const missing = commandProvider({ program: `${program} --fast`, environment: env });
  await assertFails(
    missing.provide(FIVE, NEVER),
    /ENOENT.*\(Set scale-command to the path of an executable/,
  );
});

test('a hanging program is killed along with its children', async (t) => {
  const { program, out } = await script(t, 'sleep 60 & echo $! >"$out"; wait');
  const provider = commandProvider({ program, environment: process.env, timeoutMs: 300 });
  await assertFails(provider.provide(FIVE, NEVER), /did not finish within 0.3 s/);
  const sleeper = Number(await out());
  ok(sleeper > 0);
  const isRunning = async () => {
    const stat = await readFile(`/proc/${sleeper}/stat`, 'utf8').catch(() => ') Z');
    return !/\) Z/.test(stat);
  };
  while (await isRunning()) await new Promise((resolve) => setTimeout(resolve, 10));
});

test('a program that belongs to another user, as by sudo, is left alone', async (t) => {
  const { program, out } = await script(t, 'echo $$ >"$out"; exec sleep 60');
  const { kill } = process;
  t.mock.method(process, 'kill', (pid: number, signal: NodeJS.Signals) => {
    if (pid < 0) throw Object.assign(new Error('kill EPERM'), { code: 'EPERM' });
    return kill.call(process, pid, signal);
  });
  const provider = commandProvider({ program, environment: process.env, timeoutMs: 300 });
  await assertFails(
    provider.provide(FIVE, NEVER),
    /did not finish within 0.3 s, and belongs to another/,
  );
  process.kill(Number(await out()), 'SIGKILL');
});

test('a program may leave something running', async (t) => {
  const { program, out } = await script(t, 'sleep 5 & echo $! >"$out"');
  const provider = commandProvider({ program, environment: process.env });
  await provider.provide(FIVE, NEVER);
  process.kill(Number(await out()));
});
