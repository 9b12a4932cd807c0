// `kvorum config check FILE` reports the same errors as `kvorum start`, and prints the settings
// that a node would use.

import { deepEqual, equal, match } from 'node:assert/strict';
import { mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { addressOf, runKvorum } from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';

/** The members use free ports in case a node starts unexpectedly. */
const port = await freePorts(2);
const VALID_CONFIG = `memory = "64 MB"
[[members]]
name = "n1"
listen = "127.0.0.1:${port}"
dc = "east"
[[members]]
name = "n2"
listen = "127.0.0.1:${port + 1}"
dc = "west"
[[keyspaces]]
number = 20
name = "carts"
merge = "set-union"
`;

test('config check, keyspace check and start agree on a file', async (t) => {
  const cwd = await mkdtemp(join(tmpdir(), 'kvorum-check-'));
  t.after(() => rm(cwd, { recursive: true }));
  await writeFile(join(cwd, 'sound.toml'), VALID_CONFIG);
  await writeFile(join(cwd, 'bad.toml'), 'memory = "1gb"\nlisten = "nonsense"\n');
  await writeFile(join(cwd, 'unlawful.toml'), VALID_CONFIG.replace('set-union', './first.js'));
  await writeFile(join(cwd, 'first.js'), 'export const merge = (a) => a;');
  await writeFile(join(cwd, 'locked.toml'), `password-file = "no-such-file"\n${VALID_CONFIG}`);
  const counted = '[[keyspaces]]\nnumber = 0\nname = "default"\nn = { east = 3, west = 2 }\n';
  await writeFile(join(cwd, 'joiner.toml'), `join = ["127.0.0.1:${port}"]\n${counted}`);
  const files = await readdir(cwd);

  const { code, stdout, stderr } = await runKvorum(['config', 'check', 'sound.toml'], { cwd });
  equal(code, 0, stderr);
  const [redis, http, peer] = [1, 1_001, 2_001].map((offset) => addressOf(port + offset));
  match(stdout, new RegExp(`^n2 +${redis} +${http} +${peer} +west +rack1 +n2 `, 'm'));
  match(stdout, /^ +20 +carts +2 +2 +2 +sloppy +set-union +fsync$/m);
  match(stdout, /^memory +64 MB +sound\.toml:1$/m);
  match(stdout, /\nset-union: lawful.*\nsound\.toml: the configuration is valid\n$/);

  const json = ['config', 'check', 'sound.toml', '--node-id', 'n2', '--json'];
  const { nodes, settings } = JSON.parse((await runKvorum(json, { cwd })).stdout);
  deepEqual([nodes.length, nodes[0].name, nodes[0].listen], [1, 'n2', redis]);
  equal(settings.find(({ name }: { name: string }) => name === 'memory').from, 'sound.toml:1');

  const joiner = await runKvorum(['config', 'check', 'joiner.toml', '--node-id', 'n9'], { cwd });
  match(joiner.stdout, /default +5 \(east 3, west 2\)/, joiner.stderr);

  const scaling = ['--scale', '3..5', '--scale-webhook', 'https://scaler.example.org/token'];
  const withWebhook = await runKvorum(['config', 'check', ...scaling], { cwd });
  match(withWebhook.stdout, /^scale-webhook +https:\/\/scaler\.example\.org\/… /m);
  const withoutFile = await runKvorum(['config', 'check', '--memory', '32mb'], { cwd });
  match(withoutFile.stdout, /^memory +32mb +--memory\n\nThe configuration is valid\n$/m);

  for (const [file, exitCode] of [
    ['bad.toml', 2],
    ['unlawful.toml', 1],
  ] as const) {
    const [checked, ...others] = await Promise.all([
      runKvorum(['config', 'check', file], { cwd }),
      runKvorum(['keyspace', 'check', file], { cwd }),
      runKvorum(['start', '--config', file, '--node-id', 'n1'], { cwd }),
    ]);
    equal(checked.code, exitCode, checked.stderr);
    match(checked.stderr, /listen in bad\.toml:2: .*"nonsense" is not an|\.js is not commutative/);
    for (const other of others) deepEqual(other, checked);
  }
  const [checked, started] = await Promise.all([
    runKvorum(['config', 'check', 'locked.toml'], { cwd }),
    runKvorum(['start', '--config', 'locked.toml', '--node-id', 'n1'], { cwd }),
  ]);
  match(checked.stderr, /cannot read no-such-file: ENOENT/);
  deepEqual(checked, started);
  deepEqual(await readdir(cwd), files, 'nothing was written');
});
