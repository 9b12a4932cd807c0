// Uses `kvorum/testing` from the packed package in node:test, Vitest and Jest. Each runner gets two
// files, which wait for each other, so that their clusters must exist at the same time.

import { equal } from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdir, readdir, readFile, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { installPackage } from '../support/install-package.ts';
import { untilNothingIsLeft } from '../support/leftovers.ts';
import { requires } from '../support/tools.ts';

const ROOT = fileURLToPath(new URL('../..', import.meta.url));
const MODULES = join(ROOT, '.kvorum/runners/node_modules');
const TIMEOUT_MS = 300_000;
const IMPORTS = {
  'node:assert': '{ strictEqual }',
  'node:fs': '{ promises as fs }',
  ioredis: '{ Redis }',
  'kvorum/testing': '{ startCluster }',
};
const IMPORTED = Object.entries(IMPORTS).map(([from, names]) => `import ${names} from '${from}';`);
const REQUIRED = Object.entries(IMPORTS).map(([from, names]) => {
  return `const ${names.replace(' as', ':')} = require('${from}');`;
});

/** The library must not depend on timers, so each runner replaces them during the start. */
const RUNNERS = [
  {
    name: 'node',
    suffix: 'mjs',
    args: ['--test', '--test-concurrency=2'],
    head: [...IMPORTED, `import { mock, test } from 'node:test';`],
    timers: ['mock.timers.enable()', 'mock.timers.reset()'],
  },
  {
    name: 'vitest',
    suffix: 'mts',
    args: [join(MODULES, 'vitest/vitest.mjs'), 'run', '--maxWorkers=2', '--testTimeout=120000'],
    head: [...IMPORTED, `import { test, vi } from 'vitest';`],
    timers: ['vi.useFakeTimers()', 'vi.useRealTimers()'],
  },
  {
    name: 'jest',
    suffix: 'js',
    args: [join(MODULES, 'jest/bin/jest.js'), '--maxWorkers=2', '--testTimeout=120000'],
    head: REQUIRED,
    timers: ['jest.useFakeTimers()', 'jest.useRealTimers()'],
  },
];

function formatTest({ name, head, timers }: (typeof RUNNERS)[number]): string {
  return `${head.join('\n')}
test('a private cluster', async () => {
  ${timers[0]};
  await using cluster = await startCluster({ nodes: 1 });
  ${timers[1]};
  const [{ url, port }] = cluster.nodes;
  await fs.writeFile('${name}-ports/' + port, '');
  while ((await fs.readdir('${name}-ports')).length < 2) {
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
  const redis = new Redis(url);
  strictEqual(await redis.incr('visits'), 1);
  redis.disconnect();
  await cluster.pause('n1');
  strictEqual(await cluster.kill('n2').catch(({ code }) => code), 'BAD_OPTION');
});`;
}

test('kvorum/testing in the usual test runners', requires('linux'), async (t) => {
  const project = await installPackage(t);
  const temporary = join(project, '../temporary');
  await mkdir(temporary);
  const run = (...args: string[]) => {
    const env = { ...process.env, NODE_TEST_CONTEXT: undefined, TMPDIR: temporary };
    return promisify(execFile)(process.execPath, args, { cwd: project, env, timeout: TIMEOUT_MS });
  };
  await run(join(ROOT, 'scripts/install-libraries.js'), 'runners');
  await symlink(MODULES, join(project, '../node_modules'));

  for (const runner of RUNNERS) {
    await t.test(runner.name, async () => {
      const ports = join(project, `${runner.name}-ports`);
      await mkdir(ports);
      const files = [1, 2].map((number) => `${runner.name}-${number}.test.${runner.suffix}`);
      for (const file of files) await writeFile(join(project, file), formatTest(runner));
      await run(...runner.args, ...files);
      equal((await readdir(ports)).length, 2);
      await untilNothingIsLeft(temporary);
    });
  }

  await t.test('the example of the guide', async () => {
    const page = await readFile(join(ROOT, 'docs/guides/testing.md'), 'utf8');
    await writeFile(join(project, 'guide.mjs'), /```js\n([^`]+)```/.exec(page)?.[1] as string);
    equal((await run('guide.mjs')).stderr, '');
  });
});
