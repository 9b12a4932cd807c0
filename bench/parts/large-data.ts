// Measures GET and SET with more data than memory beside Kvrocks, with uniform and Zipfian keys and
// with a warm and a cold page cache. Then it measures the latency of reads while sustained writes
// cause flushes and compactions, the resident memory, and how often a node was marked as down.

import type { BenchmarkRun, ClusterBenchmark } from '../cluster/benchmark-run.ts';
import { ratioTable } from '../cluster/comparison-table.ts';
import { fixed, megabytes, table } from '../cluster/markdown.ts';
import { type Measurement, type Trial, waitUntilIdle } from '../cluster/measurement.ts';
import { LOAD_DEFAULTS } from '../cluster/options.ts';
import { checkPagesCanBeDropped, warmPageCache, withColdPageCache } from '../cluster/page-cache.ts';
import { KvorumSystem, RivalSystem, type System } from '../cluster/systems.ts';
import { LoadFigures } from '../load/load-figures.ts';
import { runOpenLoop } from '../load/open-loop.ts';
import type { Workload } from '../load/request.ts';
import { scrambledZipfian, uniform } from '../workloads/distributions.ts';
import { type Records, uniformReads, uniformWrites } from '../workloads/records.ts';
import { seededRandom } from '../workloads/seeded-random.ts';

interface Row {
  readonly command: 'GET' | 'SET';
  readonly pipeline: number;
  /** How keys are chosen; by default uniformly among the existing keys. */
  readonly keys?: 'Zipfian' | 'new keys';
  /** The state of the page cache; by default it holds all tables. */
  readonly cache?: 'cold';
}

interface LoadedSystem {
  readonly system: System;
  readonly records: Records;
}

/**
 * Only rows with the same command and page cache share their rounds. Reads are first, because the
 * compactions that follow writes would slow the other system. The cold rows are adjacent, so that
 * the tables are read back from the device only once.
 */
const ROWS = {
  get16: { command: 'GET', pipeline: 16 },
  get: { command: 'GET', pipeline: 1 },
  'get16-cold': { command: 'GET', pipeline: 16, cache: 'cold' },
  'get16-zipf-cold': { command: 'GET', pipeline: 16, keys: 'Zipfian', cache: 'cold' },
  'set16-cold': { command: 'SET', pipeline: 16, cache: 'cold' },
  set16: { command: 'SET', pipeline: 16 },
  insert16: { command: 'SET', pipeline: 16, keys: 'new keys' },
} satisfies Record<string, Row>;
const NAMES = [...(Object.keys(ROWS) as (keyof typeof ROWS)[]), 'sustained'] as const;

/** The rival is loaded in transactions of this size; with a sync for each SET it takes minutes. */
const KEYS_PER_TRANSACTION = 200;
/** The maximum waits for the compactions that are due after the load, and after short rounds. */
const SETTLE_MS_MAX = { load: 15_000, rounds: 3_000 };
/** The tables are read again after this time, because a virtual machine may evict idle pages. */
const WARM_PAGES_MS = 8_000;
/** The reads during sustained writes. Their rate is low, so that they do not queue behind reads. */
const SUSTAINED_READS = { connections: 12, perSecond: 1_000, tickMs: 2, drainMs: 5_000 };

export const largeData: ClusterBenchmark = {
  name: 'large-data',
  summary: 'more data than memory, compared with Kvrocks',
  defaults: {
    only: NAMES.join(),
    systems: '3,kvrocks',
    keys: '1000000',
    'value-bytes': '400',
    ...LOAD_DEFAULTS,
    memory: '128mb',
    'warm-seconds': '12',
    rounds: '9',
    seconds: '1',
    minutes: '0.15',
  },
  async measure(run) {
    const { options } = run;
    const names = options.subset('only', NAMES);
    const rows = names.flatMap((name): Row[] => (name === 'sustained' ? [] : [ROWS[name]]));
    const seconds = names.includes('sustained') ? 60 * options.positive('minutes') : undefined;
    if (rows.some(({ cache }) => cache === 'cold')) await checkPagesCanBeDropped();
    const loaded: LoadedSystem[] = [];
    for (const system of await run.startSystems()) {
      const perTransaction = system instanceof RivalSystem ? KEYS_PER_TRANSACTION : undefined;
      loaded.push({ system, records: await run.loadRecords(system, perTransaction) });
    }
    await settle(loaded, SETTLE_MS_MAX.load);
    const results = new Map<string, Measurement[]>();
    for (const similar of Map.groupBy(rows, (row) => `${row.command} ${row.cache}`).values()) {
      const workloads = new Map(
        similar.map((row) => [labelOf(row), loaded.map((each) => createTrial(run, each, row))]),
      );
      for (const [label, measured] of await run.compareAll(workloads)) results.set(label, measured);
    }
    const conditions = `${run.dataConditions}, ${run.loadConditions}`;
    const lines = rows.length > 0 ? ratioTable(conditions, results) : [`${conditions}.`];
    return [...lines, '', ...(await describeServers(run, loaded, seconds))];
  },
};

function labelOf({ command, pipeline, keys, cache }: Row): string {
  return [`\`${command}\``, pipeline > 1 && `P=${pipeline}`, keys, cache]
    .filter(Boolean)
    .join(', ');
}

function createTrial(run: BenchmarkRun, { system, records }: LoadedSystem, row: Row): Trial {
  const trial = run.createTrial(system, workloadOf(row, records), row.pipeline);
  let warmedAtMs = Number.NEGATIVE_INFINITY;
  const runLoad = async (seconds: number) => {
    if (row.cache === 'cold') return await withColdPageCache(system, () => trial.runLoad(seconds));
    if (performance.now() - warmedAtMs > WARM_PAGES_MS) {
      await warmPageCache(system);
      warmedAtMs = performance.now();
    }
    return await trial.runLoad(seconds);
  };
  return { system, runLoad };
}

function workloadOf(row: Row, records: Records): Workload {
  const { command, keys } = row;
  if (keys === 'new keys') return () => records.insert();
  const random = seededRandom(JSON.stringify(row));
  const choose = keys === 'Zipfian' ? scrambledZipfian : uniform;
  if (command === 'GET') return () => records.read(choose(records.count, random));
  return () => records.write(choose(records.count, random));
}

async function settle(loaded: readonly LoadedSystem[], timeoutMs: number): Promise<void> {
  await Promise.all(loaded.map(({ system }) => waitUntilIdle(system, timeoutMs)));
}

/** Describes each system, after `seconds` of sustained writes unless that is undefined. */
async function describeServers(
  run: BenchmarkRun,
  loaded: readonly LoadedSystem[],
  seconds: number | undefined,
): Promise<string[]> {
  const rows = [['system', 'peak MB', 'disk MB', '`GET` p99', 'false downs']];
  for (const each of loaded) {
    const { system } = each;
    await settle(loaded, SETTLE_MS_MAX.rounds);
    const p99Ms = seconds === undefined ? Number.NaN : await readDuringWrites(run, each, seconds);
    const sizes = [system.peakResidentBytes(), (await system.diskUsage()).totalBytes];
    // No node is stopped during the run, so every "node down" is false.
    const downs = system instanceof KvorumSystem ? await system.countDowns() : Number.NaN;
    rows.push([system.name, ...sizes.map(megabytes), fixed(p99Ms), fixed(downs)]);
  }
  const reads = `p99, in ms, is for ${fixed(SUSTAINED_READS.perSecond)} reads a second`;
  const writes =
    seconds === undefined ? '' : ` The ${reads} during ${fixed(seconds)} s of peak writes.`;
  return [`Memory and disk are those of the largest server.${writes}`, '', ...table(rows)];
}

/** Writes existing keys at the peak rate, and returns the p99 of reads at a fixed rate. */
async function readDuringWrites(run: BenchmarkRun, loaded: LoadedSystem, seconds: number) {
  const { system, records } = loaded;
  run.activity = `${system.name}: sustained writes`;
  await warmPageCache(system);
  const reads = new LoadFigures();
  const readLoad = { ...SUSTAINED_READS, seconds, figuresFor: () => reads };
  const [writes] = await Promise.all([
    run.createTrial(system, uniformWrites(records), 16).runLoad(seconds),
    runOpenLoop(system, uniformReads(records), readLoad),
  ]);
  run.recordProblems(run.activity, writes.figures);
  run.recordProblems(`${system.name}: reads during sustained writes`, reads);
  return reads.quantileMs(0.99);
}
