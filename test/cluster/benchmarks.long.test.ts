// Runs the application workloads of `npm run bench` at a tiny size against real servers. The
// workloads verify every reply, so this also shows that their models agree with both servers.

import { doesNotMatch, match } from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { PROGRAM } from '../support/cluster-fixture.ts';
import { requires } from '../support/tools.ts';

const MAIN = fileURLToPath(new URL('../../bench/main.ts', import.meta.url));
const TINY = '--keys 500 --maxmemory 50mb --age-seconds 0.3 --seconds 0.1 --rounds 1'.split(' ');

test('every application workload runs on Kvorum and Valkey', requires('valkey9'), async () => {
  const args = [MAIN, 'applications', '--program', PROGRAM, '--systems', '1,valkey', ...TINY];
  const { stdout } = await promisify(execFile)(process.execPath, args);
  doesNotMatch(stdout, /incorrect replies/);
  for (const workload of ['YCSB A', 'YCSB B', 'YCSB C', 'YCSB D', 'YCSB F', 'session store']) {
    const kvorumRow = `\\| ${workload} +\\| Kvorum, 1 node +\\| +[1-9].*`;
    match(stdout, new RegExp(`${kvorumRow}\\n\\| +\\| Valkey [\\d.]+ +\\| +[1-9]`));
  }
  match(stdout, /^\| Valkey .* 100\.0 % /m);
});
