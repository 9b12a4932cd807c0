// Runs workloads of `npm run bench` at a tiny size against real servers. The workloads verify every
// reply, so this also shows that their models agree with both servers. CI runs only the short
// commands, and the release suite also runs the other benchmarks.

import { doesNotMatch, equal, match, ok } from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { splitCells } from '../../bench/page-section.ts';
import { SHORT_COMMANDS } from '../../bench/workloads/short-commands.ts';
import { CACHE } from '../../scripts/program.js';
import { PROGRAM } from '../support/cluster-fixture.ts';
import { isThorough } from '../support/inputs/test-repeats.ts';
import { requires } from '../support/tools.ts';

const MAIN = fileURLToPath(new URL('../../bench/main.ts', import.meta.url));
/** However short a round is, each of its connections sends a batch. */
const TINY = [
  ...['--systems', '1,valkey', '--keys', '500', '--connections', '4'],
  ...['--warm-seconds', '0.01', '--seconds', '0.01', '--rounds', '1'],
];

async function runBenchmark(name: string, ...options: readonly string[]): Promise<string> {
  const args = [MAIN, name, '--program', PROGRAM, ...TINY, ...options];
  const env = { ...process.env, NODE_COMPILE_CACHE: CACHE };
  const { stdout } = await promisify(execFile)(process.execPath, args, { env });
  doesNotMatch(stdout, /incorrect replies/);
  return stdout;
}

test('every short command runs on Kvorum and Valkey', requires('valkey9'), async () => {
  const stdout = await runBenchmark('in-memory', '--only', Object.keys(SHORT_COMMANDS).join());
  const rows = stdout.match(/^\| `.*? \| +[1-9][\d,]* \| +[1-9]/gm);
  equal(rows?.length, Object.keys(SHORT_COMMANDS).length, stdout);
});

if (isThorough) {
  test('a ratio lies within the range of its rounds', requires('valkey9'), async () => {
    const stdout = await runBenchmark(
      'in-memory',
      '--only',
      'a,b',
      '--rounds',
      '3',
      '--seconds',
      '0.1',
    );
    const rows = [...stdout.matchAll(/^\| YCSB .* ([\d.]+) \| +([\d.]+)–([\d.]+) \|/gm)];
    equal(rows.length, 2, stdout);
    for (const [row, ratio, lowest, highest] of rows) {
      ok(Number(lowest) <= Number(ratio) && Number(ratio) <= Number(highest), row);
    }
  });

  test('a logged write crosses the relays in Kvorum and Valkey', requires('valkey9'), async () => {
    const layout = ['--layouts', '1+1', '--round-trip-ms', '10', '--pipeline', '10'];
    const stdout = await runBenchmark('distance', '--only', 'kvorum,valkey', ...layout);
    const rows = (stdout.match(/^\| 1 \+ 1 .*/gm) ?? []).map(splitCells);
    equal(rows.length, 8, stdout);
    // No machine is so fast that a logged write takes less than the round trip.
    for (const cells of rows.slice(0, 4)) ok(Number.parseFloat(`${cells[6]}`) >= 8, stdout);
    // Nor does a write cross in less than half of it.
    for (const cells of rows.slice(4, 6)) ok(Number.parseFloat(`${cells[2]}`) >= 4, stdout);
    for (const cells of rows.slice(6)) ok(Number(cells[4]) >= 1, stdout);
  });

  test('every application workload runs on Kvorum and Valkey', requires('valkey9'), async () => {
    const stdout = await runBenchmark(
      'applications',
      '--maxmemory',
      '50mb',
      '--age-seconds',
      '0.3',
    );
    for (const workload of ['YCSB A', 'YCSB B', 'YCSB C', 'YCSB D', 'YCSB F', 'session store']) {
      const kvorumRow = `\\| ${workload} +\\| Kvorum, 1 node +\\| +[1-9].*`;
      match(stdout, new RegExp(`${kvorumRow}\\n\\| +\\| Valkey [\\d.]+ +\\| +[1-9]`));
    }
    match(stdout, /^\| Valkey .* 100\.0 % /m);
  });
}
