import { deepEqual, equal, match } from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { cpus } from 'node:os';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { Worker } from 'node:worker_threads';

const MAIN = fileURLToPath(new URL('main.ts', import.meta.url));

function run(...args: readonly string[]) {
  // These commands start no server, so they need neither a build nor a rival.
  const rivals = { TEST_TOOL_VALKEY9: 'none', TEST_TOOL_KVROCKS: 'none' };
  const env = { ...process.env, CI: '', TESTED_PROGRAM: 'none', ...rivals };
  return spawnSync(process.execPath, [MAIN, ...args], { encoding: 'utf8', env });
}

test('each benchmark lists its options', () => {
  const { status, stdout, stderr } = run('ring', 'versions', 'slow', 'soak', '--help');
  equal(status, 0, stderr);
  match(stdout, /^npm run bench -- ring\n[\s\S]*^npm run bench -- versions\n/m);
  match(stdout, /^npm run bench -- slow\n {2}--rate/m);
  match(stdout, /^ {2}--minutes 30 /m);
});

test('unknown options, invalid values and a missing rival are explained', () => {
  const { status, stderr } = run('slow', 'ring', 'in-memory', 'soak', '--minutes', 'ten');
  equal(status, 2);
  match(stderr, /^Unknown option '--minutes'.*\nnpm run bench -- slow --help lists/);
  match(stderr, /npm run bench -- ring --help lists/);
  match(stderr, /Valkey 9 was not found\. Install/);
  match(stderr, /--minutes must be a positive number, not "ten"/);
  match(run('large-data').stderr, /^Kvrocks was not found\. Install/m);
});

test('a large node is refused before any server starts if the disk has no room for it', () => {
  const { status, stderr } = run('large-node', '--systems', '1', '--sizes', '1mb,1000000gb');
  equal(status, 2);
  match(stderr, /^The largest size needs 1,400,006\.0 GB of disk space, but .* has .* GB free/m);
});

test('--write is refused on a busy machine, and changes no page', async (t) => {
  const readPage = () => readFileSync(new URL('../docs/reference/benchmarks.md', import.meta.url));
  const before = readPage();
  const workers = Array.from({ length: Math.ceil(cpus().length / 2) }, () => {
    return new Worker('for (;;);', { eval: true });
  });
  t.after(() => Promise.all(workers.map((worker) => worker.terminate())));
  await Promise.all(workers.map((worker) => once(worker, 'online')));
  const { status, stderr } = run('jobs', '--write');
  equal(status, 2);
  match(stderr, /^--write publishes no figures from a busy machine, and other programs use \d+ %/);
  deepEqual(readPage(), before);
});
