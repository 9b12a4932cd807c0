// Measures listings beside Kvrocks: whole scans by redis-cli with its default COUNT, and the cost
// of one page of SCAN while a single slot grows.

import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { RespConnection } from '../../src/tools/client/resp-connection.ts';
import { addressOf } from '../../test/support/cluster-fixture.ts';
import { isAvailable, toolPath } from '../../test/support/tools.ts';
import type { BenchmarkRun, ClusterBenchmark } from '../cluster/benchmark-run.ts';
import { fixed, table } from '../cluster/markdown.ts';
import { waitUntilIdle } from '../cluster/measurement.ts';
import { RivalSystem, type System } from '../cluster/systems.ts';
import { UsageError } from '../usage-error.ts';
import { Records } from '../workloads/records.ts';
import { VALUE_BYTES_MIN } from '../workloads/values.ts';

/** The arguments of redis-cli, and the keys that it must print. */
const LISTINGS = [
  ["--scan --pattern 'user:12*'", /^user:12/],
  ["--scan --pattern '*777'", /777$/],
  ['--scan', /^/],
  ["KEYS 'user:12*'", /^user:12/],
] as const;
const SMALLER_SLOTS = [500, 50_000];
/** The rival is loaded in transactions of this size; with a sync for each SET it takes minutes. */
const KEYS_PER_TRANSACTION = 200;
/** Compactions that outlast this wait would count as the cost of a listing. */
const SETTLE_MS_MAX = 45_000;

export const scan: ClusterBenchmark = {
  name: 'scan',
  summary: 'SCAN and KEYS on disk and under one hash tag, compared with Kvrocks',
  defaults: {
    only: 'listings,pages',
    systems: '3,kvrocks',
    keys: '500000',
    'more-keys': '1000000',
    'value-bytes': '400',
    memory: '128mb',
    'connect-to': 'all',
    'warm-seconds': '8',
    seconds: '2',
  },
  async measure(run) {
    const lines: string[] = [];
    for (const name of run.options.subset('only', ['listings', 'pages'])) {
      if (lines.length > 0) lines.push('');
      lines.push(...(await (name === 'listings' ? measureListings(run) : measurePages(run))));
      await run.stopSystems();
    }
    return lines;
  },
};

async function measureListings(run: BenchmarkRun): Promise<string[]> {
  if (!isAvailable('redis-cli')) throw new UsageError('redis-cli was not found. Run .ci/install.');
  const count = run.options.integer('keys');
  const systems = await startEmptySystems(run);
  await load(run, systems, () => new Records('user:', { count, valueBytes: run.valueBytes }));
  const keys = Array.from({ length: count }, (_, id) => `user:${id}`);
  const rows = [['`redis-cli`', 'keys found', ...systems.map(({ name }) => name)]];
  for (const [line, wanted] of LISTINGS) {
    const expected = keys.filter((key) => wanted.test(key));
    const row = [`\`${line}\``, fixed(expected.length)];
    for (const system of systems) {
      run.activity = `${system.name}: ${line}`;
      const { found, seconds } = await runRedisCli(system, line);
      row.push(fixed(seconds, 2));
      if (found.size === expected.length && expected.every((key) => found.has(key))) continue;
      run.hasWrongReplies = true;
      run.problems.push(`- **${system.name}: \`${line}\` returned the wrong keys**`);
    }
    rows.push(row);
  }
  return [`${run.dataConditions}. Seconds for one listing.`, '', ...table(rows)];
}

async function runRedisCli({ ports }: System, line: string) {
  const args = ['-p', String(ports[0]), ...line.replaceAll("'", '').split(' ')];
  const startMs = performance.now();
  const { stdout } = await promisify(execFile)(toolPath('redis-cli'), args, { maxBuffer: 2 ** 29 });
  const seconds = (performance.now() - startMs) / 1_000;
  return { found: new Set(stdout.split('\n').filter(Boolean)), seconds };
}

async function measurePages(run: BenchmarkRun): Promise<string[]> {
  const { options } = run;
  const largest = options.integer('more-keys');
  const sizes = [...SMALLER_SLOTS.filter((size) => size < largest), largest];
  const systems = await startEmptySystems(run);
  const rows = [['system', 'keys in the slot', 'keys a page', 'CPU ms']];
  for (const system of systems) {
    for (const count of sizes) {
      const size = { count, valueBytes: VALUE_BYTES_MIN };
      await load(run, [system], () => new Records('{mail}:job:', size));
      run.activity = `${system.name}: pages of ${fixed(count)} keys`;
      const warmUp = count === sizes[0] ? 'warm-seconds' : 'seconds';
      if (system.hasJit) await scanFor(system, options.positive(warmUp));
      const { cpuMs, keys } = await scanFor(system, options.positive('seconds'));
      rows.push([system.name, fixed(count), fixed(keys), fixed(cpuMs, 2)]);
    }
  }
  return ['CPU time of all servers for one page of `SCAN`.', '', ...table(rows)];
}

/** Requests one page after another, and returns the mean cost and size of a page. */
async function scanFor(system: System, seconds: number) {
  const address = addressOf(system.ports[0] as number);
  const connection = await RespConnection.open(address, { timeoutMs: 60_000 });
  try {
    const cpuMsBefore = system.cpuMs();
    const endMs = performance.now() + 1_000 * seconds;
    let pages = 0;
    let keys = 0;
    for (let cursor = '0'; performance.now() < endMs; pages++) {
      const [next, page] = (await connection.send('SCAN', cursor)) as [Buffer, Buffer[]];
      cursor = String(next);
      keys += page.length;
    }
    return { cpuMs: (system.cpuMs() - cpuMsBefore) / pages, keys: keys / pages };
  } finally {
    await connection.close();
  }
}

/** The start of a rival leaves a key behind. */
async function startEmptySystems(run: BenchmarkRun): Promise<System[]> {
  const systems = await run.startSystems();
  for (const system of systems) if (system instanceof RivalSystem) await system.send(['FLUSHDB']);
  return systems;
}

async function load(run: BenchmarkRun, systems: readonly System[], createRecords: () => Records) {
  for (const system of systems) {
    const records = createRecords();
    run.activity = `${system.name}: writing ${fixed(records.count)} keys`;
    await records.load(system, system instanceof RivalSystem ? KEYS_PER_TRANSACTION : undefined);
  }
  await Promise.all(systems.map((system) => waitUntilIdle(system, SETTLE_MS_MAX)));
}
