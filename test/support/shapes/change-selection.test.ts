// Tests which files `npm test -- --changed` counts as changed, and which tests it chooses for them.

import { deepEqual, match, ok, throws } from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import {
  describeSelection,
  listChangedFiles,
  readProject,
  selectTests,
} from '../../../scripts/test-changes.js';

const ALWAYS = ['sim/mutants/mutants.test.ts', 'test/tidy/tidy.test.ts'];
const RING = 'src/dynamo/ring/ring.ts';
const ROUTER = 'src/log/routing/router.ts';
/** Maps each module to the modules that it imports. */
const IMPORTS = {
  [RING]: [],
  [ROUTER]: [RING],
  'src/dynamo/ring/ring.test.ts': [RING],
  'src/dynamo/ring/ring.long.test.ts': [RING],
  'src/dynamo/ring/slots/slots.test.ts': [],
  'src/parts/tree.ts': [],
  'src/parts/tree.long.test.ts': ['src/parts/tree.ts'],
  'src/server/status.test.ts': [RING],
  'sim/cluster.ts': [ROUTER],
  'sim/tests/dynamo/ring/moves.test.ts': ['sim/cluster.ts'],
  'sim/tests/log/raft/votes.test.ts': ['sim/cluster.ts'],
  'sim/tests/server/pipes.test.ts': ['sim/cluster.ts'],
  'sim/tests/server/order.long.test.ts': ['sim/cluster.ts'],
  'sim/tests/server/soak.release.test.ts': ['sim/cluster.ts'],
};
const ORDER_KILLER = { file: 'sim/tests/server/order.long.test.ts', test: 'keeps the order' };
const PROJECT = {
  sources: new Map([
    ...Object.entries(IMPORTS).map(([file, imported]): [string, string] => {
      const root = '../'.repeat(file.split('/').length - 1);
      return [file, imported.map((each) => `import { a } from '${root}${each}';`).join('\n')];
    }),
    ['src/log/types.test.ts', "import type {\n  A,\n} from './routing/router.ts';"],
  ]),
  mutants: [
    { file: 'src/dynamo/ring/other.ts', killer: ORDER_KILLER },
    { file: RING, killer: ORDER_KILLER },
    { file: RING, killer: { file: 'src/dynamo/ring/ring.test.ts', test: 'runs anyway' } },
    { file: RING, killer: { file: 'sim/tests/server/soak.release.test.ts', test: 'is slow' } },
  ],
};

function selectFor(...changed: string[]) {
  const { files, killers } = selectTests(changed, PROJECT);
  ok(ALWAYS.every((file) => files.includes(file)));
  return { files: files.filter((file) => !ALWAYS.includes(file)), killers };
}

test('a change runs the quick tests of its folder, its importers and the killers', () => {
  deepEqual(selectFor(RING), {
    files: [
      'sim/tests/dynamo/ring/moves.test.ts',
      'src/dynamo/ring/ring.test.ts',
      'src/server/status.test.ts',
    ],
    killers: [ORDER_KILLER],
  });
  const description = describeSelection(selectTests([RING], PROJECT));
  match(description, /order\.long\.test\.ts: keeps the order/);
  match(description, /NOT run.*\n +src\/dynamo\/ring\/ring\.long\.test\.ts/);
});

test('a folder without tests gets the tests of its layer that load it', () => {
  deepEqual(selectFor(ROUTER), { files: ['sim/tests/log/raft/votes.test.ts'], killers: [] });
});

test('a module without a quick test gets its long test', () => {
  deepEqual(selectFor('src/parts/tree.ts').files, ['src/parts/tree.long.test.ts']);
});

test('a changed test runs alone, and a deleted file selects the tests of its folder', () => {
  deepEqual(selectFor('sim/tests/server/pipes.test.ts').files, ['sim/tests/server/pipes.test.ts']);
  deepEqual(selectFor('sim/tests/server/deleted.test.ts').files, []);
  deepEqual(selectFor('src/server/deleted.ts').files, [
    'sim/tests/server/pipes.test.ts',
    'src/server/status.test.ts',
  ]);
  match(describeSelection(selectTests(['docs/start.md'], PROJECT)), /docs\/ has no quick test/);
});

test('every folder of the product has tests that a change runs, or names', async () => {
  const project = await readProject();
  const modules = [...project.sources.keys()].filter((file) => {
    return file.startsWith('src/') && !file.endsWith('.test.ts');
  });
  const untested = selectTests(modules, project).folders.filter(({ own, related, slow }) => {
    return own.length + related.length + slow.length === 0;
  });
  deepEqual(untested, []);
});

test('the change is what is uncommitted, or else the last commit, unless it has a base', (t) => {
  const root = mkdtempSync(join(tmpdir(), 'kvorum-changed-'));
  t.after(() => rmSync(root, { recursive: true }));
  const env = { PATH: process.env.PATH, GIT_CONFIG_NOSYSTEM: '1' };
  const git = (...args: string[]) => execFileSync('git', args, { cwd: root, env, stdio: 'pipe' });
  const commit = (file: string) => {
    writeFileSync(join(root, file), file);
    git('add', file);
    git('-c', 'user.name=Test', '-c', 'user.email=test@example.com', 'commit', '-m', file);
  };
  git('init', '--initial-branch=target');
  commit('a.ts');
  throws(() => listChangedFiles(root, undefined), /git cannot tell what has changed/);
  git('switch', '--create', 'proposal');
  commit('b.ts');
  commit('c.ts');
  deepEqual(listChangedFiles(root, undefined), { scope: 'the last commit', files: ['c.ts'] });
  deepEqual(listChangedFiles(root, 'target').files, ['b.ts', 'c.ts']);
  git('mv', 'a.ts', 'moved.ts');
  writeFileSync(join(root, 'new ü.ts'), '');
  deepEqual(listChangedFiles(root, undefined).files, ['a.ts', 'moved.ts', 'new ü.ts']);
});
