// Runs the packed and installed package on the oldest supported Node.js, and `kvorum/testing` under
// Bun and Deno. No other test sees what these runtimes lack.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdir, mkdtemp, readdir, readFile, symlink, writeFile } from 'node:fs/promises';
import { delimiter, dirname, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { ROOT } from '../../scripts/checkout.js';
import { runJob } from '../../scripts/test-job.js';
import { isThorough } from '../support/inputs/test-repeats.ts';
import { installPackage } from '../support/install-package.ts';
import { untilNothingIsLeft } from '../support/leftovers.ts';
import { requires, toolPath } from '../support/tools.ts';

/** These tests run on the Node.js of the runner, against nodes of the package. */
const CLIENT_TESTS = [
  'test/runtimes/served-runtime.long.test.ts',
  'test/differential/commands.test.ts',
];
/** The release suite adds these tests. */
const FURTHER_CLIENT_TESTS = [
  'test/differential/bytes-in-replies.test.ts',
  'test/differential/keyspace-events.long.test.ts',
  'test/differential/pubsub.long.test.ts',
  'test/clients/job-features.long.test.ts',
];
const OTHER_RUNTIMES = [
  { tool: 'bun', args: ['--no-install'] },
  { tool: 'deno', args: ['run', '--allow-all', '--cached-only'] },
] as const;
/** The time limit of a program, which allows for a busy machine. */
const PROGRAM_MS_MAX = 3 * 60_000;

/** Parses the files that it is given, without running them. */
const PARSER = `
for (const identifier of process.argv.slice(1)) {
  new vm.SourceTextModule(fs.readFileSync(identifier, 'utf8'), { identifier });
}`;

/** This program ends without stopping its second cluster. */
const CLUSTER_PROGRAM = `
import { startCluster } from 'kvorum/testing';

console.log(await startCluster({ nodes: 0 }).catch(({ message }) => message));
const cluster = await startCluster({ nodes: 1 });
const metrics = await (await fetch(cluster.nodes[0].httpUrl + '/metrics')).text();
console.log(/^nodejs_version_info.*/m.exec(metrics)[0]);
await cluster.pause('n1');
`;

test('the installed package on other runtimes', requires('linux'), async (t) => {
  const project = await installPackage(t);
  await symlink(join(ROOT, 'node_modules/ioredis'), join(project, 'node_modules/ioredis'));
  await mkdir(join(project, 'temporary'));
  await t.test('the oldest Node.js', requires('oldestNode'), (t) => {
    return testNode(t, project, toolPath('oldestNode'));
  });

  await writeFile(join(project, 'cluster.mjs'), CLUSTER_PROGRAM);
  for (const { tool, args } of OTHER_RUNTIMES) {
    const name = `under ${tool}, kvorum/testing uses Node.js, or says that it needs it`;
    await t.test(name, requires(tool, 'oldestNode'), async () => {
      const command = [toolPath(tool), ...args, 'cluster.mjs'];
      const aliases = join(project, tool);
      await mkdir(aliases);
      await symlink(toolPath(tool), join(aliases, 'node'));
      await rejects(
        run(project, command, { PATH: aliases }),
        /needs Node\.js .* also under (Bun|Deno)/,
      );
      const PATH = [aliases, dirname(toolPath('oldestNode')), process.env.PATH].join(delimiter);
      const { stdout } = await run(project, command, { PATH });
      match(stdout, /^"nodes" cannot be 0.*\n.*version="v26\.10\.0"/);
      await untilNothingIsLeft(join(project, 'temporary'));
    });
  }
});

async function testNode(t: TestContext, project: string, node: string): Promise<void> {
  const installed = join(project, 'node_modules/kvorum');
  const program = join(installed, 'bin/kvorum.js');

  await t.test('parses every file, with the bundled dependencies', async () => {
    const paths = await readdir(installed, { recursive: true });
    const scripts = paths.filter((path) => /\.[cm]?js$/.test(path));
    ok(scripts.includes('dist/program/kvorum.js'));
    await run(installed, [node, '--experimental-vm-modules', '-e', PARSER, ...scripts]);
  });

  await t.test('loads every command and a typed merge module, without a warning', async () => {
    equal((await run(project, [node, program, 'completion', 'bash'])).stderr, '');
    const module = join(ROOT, 'examples/cart-merge.ts');
    const { stdout, stderr } = await run(project, [node, program, 'keyspace', 'check', module]);
    match(stdout, /: lawful, /);
    equal(stderr, '');
  });

  await t.test('prepares a secure cluster, without a warning', async () => {
    const out = await mkdtemp(join(project, 'cluster-'));
    const init = [node, program, 'init', '--hosts', 'a.example,192.0.2.2,2001:db8::3'];
    equal((await run(project, [...init, '--out', out])).stderr, '');
    await run(project, [node, program, 'config', 'check', join(out, 'n3/kvorum.toml')]);
  });

  await t.test('serves clients as Redis does', requires('redis7'), async (t) => {
    const files = [...CLIENT_TESTS, ...(isThorough ? FURTHER_CLIENT_TESTS : [])];
    // The further cases of these files do not depend on the version of Node.js.
    const env = { TESTED_NODE: node, TESTED_PROGRAM: program, KVORUM_FUZZ: '1' };
    const { failed, output, passed } = await runJob(files, { shape: 'three-nodes', env });
    ok(failed === 0 && passed >= files.length, output);
    t.diagnostic(`${passed} tests have passed`);
  });

  await t.test('runs the example of kvorum/testing, with coverage', async () => {
    const page = await readFile(join(installed, 'docs/guides/testing.md'), 'utf8');
    await writeFile(join(project, 'split.test.mjs'), /```js\n([^`]+)```/.exec(page)?.[1] as string);
    const flags = ['--test', '--test-reporter=tap', '--experimental-test-coverage'];
    const { stdout } = await run(project, [node, ...flags]);
    deepEqual(stdout.match(/^# (pass|fail) \d+/gm), ['# pass 1', '# fail 0']);
  });
}

/** Rejects if the command fails. It gets none of the variables of this test. */
function run(cwd: string, [file = '', ...args]: readonly string[], variables = {}) {
  const env = {
    PATH: process.env.PATH,
    HOME: cwd,
    TMPDIR: join(cwd, 'temporary'),
    // Bun and Deno must not contact their makers.
    DO_NOT_TRACK: '1',
    DENO_NO_UPDATE_CHECK: '1',
    ...variables,
  };
  return promisify(execFile)(file, args, { cwd, env, timeout: PROGRAM_MS_MAX });
}
