// Measures GET and SET with more data than memory beside Kvrocks, with uniform and Zipfian keys and
// with a warm and a cold page cache. Then it measures the latency of reads while sustained writes
// cause flushes and compactions, the resident memory, and how often a node was marked as down.

import { runClosedLoop } from '../load/closed-loop.ts';
import { LoadFigures } from '../load/load-figures.ts';
import { runOpenLoop } from '../load/open-loop.ts';
import type { Workload } from '../load/request.ts';
import { scrambledZipfian, uniform } from '../workloads/distributions.ts';
import type { Records } from '../workloads/records.ts';
import { seededRandom } from '../workloads/seeded-random.ts';
import type { BenchmarkRun, ClusterBenchmark } from './benchmark-run.ts';
import { PLAIN_DEFAULTS, uniformReads, uniformWrites } from './commands.ts';
import { fixed, megabytes, table } from './markdown.ts';
import { COLUMNS, waitUntilIdle } from './measurement.ts';
import {
  checkPagesCanBeDropped,
  readDeviceBytes,
  warmPageCache,
  withColdPageCache,
} from './page-cache.ts';
import { KvorumSystem, RivalSystem, type System } from './systems.ts';

interface Row {
  readonly command: 'GET' | 'SET';
  readonly pipeline: number;
  /** How keys are chosen. All but `new` choose among the existing keys. */
  readonly keys: 'uniform' | 'Zipfian' | 'new';
  readonly cache: 'warm' | 'cold';
}

interface LoadedSystem {
  readonly system: System;
  readonly records: Records;
}

/** Reads are first, because the compactions that follow writes would slow the other system. */
const ROWS: Readonly<Record<string, Row>> = {
  get16: { command: 'GET', pipeline: 16, keys: 'uniform', cache: 'warm' },
  get: { command: 'GET', pipeline: 1, keys: 'uniform', cache: 'warm' },
  'get16-zipf': { command: 'GET', pipeline: 16, keys: 'Zipfian', cache: 'warm' },
  'get-zipf': { command: 'GET', pipeline: 1, keys: 'Zipfian', cache: 'warm' },
  'get16-cold': { command: 'GET', pipeline: 16, keys: 'uniform', cache: 'cold' },
  'get-cold': { command: 'GET', pipeline: 1, keys: 'uniform', cache: 'cold' },
  'get16-zipf-cold': { command: 'GET', pipeline: 16, keys: 'Zipfian', cache: 'cold' },
  set16: { command: 'SET', pipeline: 16, keys: 'uniform', cache: 'warm' },
  'set16-zipf': { command: 'SET', pipeline: 16, keys: 'Zipfian', cache: 'warm' },
  'set16-cold': { command: 'SET', pipeline: 16, keys: 'uniform', cache: 'cold' },
  insert16: { command: 'SET', pipeline: 16, keys: 'new', cache: 'warm' },
};
const NAMES = [...Object.keys(ROWS), 'sustained'];

/** The rival is loaded in transactions of this size; with a sync for each SET it takes minutes. */
const KEYS_PER_TRANSACTION = 200;
/** The maximum wait for the compactions that are due after a load. */
const SETTLE_MS_MAX = 30_000;
/** The reads during sustained writes. Their rate is low, so that they do not queue behind reads. */
const SUSTAINED_READS = { connections: 12, perSecond: 1_000, tickMs: 2, drainMs: 5_000 };

export const largeData: ClusterBenchmark = {
  name: 'large-data',
  title: 'More data than memory',
  defaults: {
    only: NAMES.join(),
    systems: '3,kvrocks',
    ...PLAIN_DEFAULTS,
    keys: '1000000',
    'value-bytes': '400',
    memory: '128mb',
    minutes: '0.3',
  },
  async measure(run) {
    const { options } = run;
    const names = options.subset('only', NAMES);
    const rows = names.flatMap((name) => ROWS[name] ?? []);
    const sustainedSeconds = 60 * options.positive('minutes');
    if (rows.some(({ cache }) => cache === 'cold')) await checkPagesCanBeDropped();
    const loaded: LoadedSystem[] = [];
    for (const system of await run.startSystems()) {
      const perTransaction = system instanceof RivalSystem ? KEYS_PER_TRANSACTION : undefined;
      loaded.push({ system, records: await run.loadRecords(system, perTransaction) });
      await waitUntilIdle(system, SETTLE_MS_MAX);
    }
    const data = `${fixed(options.integer('keys'))} keys, ${fixed(run.valueBytes)}-byte values`;
    const lines = [`${data}, \`--memory ${options.text('memory')}\`; ${run.loadConditions}`];
    if (rows.length > 0) lines.push('', ...(await measureRates(run, loaded, rows)));
    if (names.includes('sustained')) {
      lines.push('', ...(await measureSustainedWrites(run, loaded, sustainedSeconds)));
    }
    return [...lines, '', ...(await describeServers(loaded))];
  },
};

async function measureRates(
  run: BenchmarkRun,
  loaded: readonly LoadedSystem[],
  rows: readonly Row[],
): Promise<string[]> {
  const body: string[][] = [];
  const warmCommands = new Set<Row['command']>();
  for (const row of rows) {
    const { command, pipeline, keys, cache } = row;
    const label = `\`${command}\`, P=${pipeline}, ${keys}, ${cache}`;
    const deviceBytes = loaded.map(() => 0);
    const trials = loaded.map(({ system, records }, index) => ({
      system,
      workload: workloadOf(row, records),
      async runRound(round: () => Promise<void>) {
        if (cache === 'warm') await warmPageCache(system);
        const bytesBefore = readDeviceBytes(system);
        await (cache === 'warm' ? round() : withColdPageCache(system, round));
        (deviceBytes[index] as number) += readDeviceBytes(system) - bytesBefore;
      },
    }));
    for (const trial of warmCommands.has(command) ? [] : trials) {
      await warmPageCache(trial.system);
      await run.warmUp(label, trial, pipeline);
    }
    warmCommands.add(command);
    const measurements = await run.compare(label, trials, pipeline);
    const rival = measurements.find(({ system }) => system instanceof RivalSystem);
    for (const [index, measurement] of measurements.entries()) {
      const { system, cells, figures, rate } = measurement;
      const deviceKb = fixed((deviceBytes[index] as number) / 1_024 / figures.done, 1);
      const ratio = rival === undefined || rival === measurement ? '' : fixed(rate / rival.rate, 2);
      body.push([index === 0 ? label : '', system.name, ...cells, deviceKb, ratio]);
    }
  }
  return table([['workload', 'system', ...COLUMNS, 'device KB', '÷ Kvrocks'], ...body], 2);
}

function workloadOf(row: Row, records: Records): Workload {
  const { command, keys } = row;
  if (keys === 'new') return () => records.insert();
  const random = seededRandom(JSON.stringify(row));
  const choose = keys === 'uniform' ? uniform : scrambledZipfian;
  if (command === 'GET') return () => records.read(choose(records.count, random));
  return () => records.write(choose(records.count, random));
}

/** Writes existing keys at the peak rate, and meanwhile reads at a fixed rate. */
async function measureSustainedWrites(
  run: BenchmarkRun,
  loaded: readonly LoadedSystem[],
  seconds: number,
): Promise<string[]> {
  const load = { connections: run.options.integer('connections'), pipeline: 16, seconds };
  const body: string[][] = [];
  for (const { system, records } of loaded) {
    run.activity = `${system.name}: sustained writes`;
    for (const each of loaded) await waitUntilIdle(each.system, SETTLE_MS_MAX);
    await warmPageCache(system);
    const reads = new LoadFigures();
    const readLoad = { ...SUSTAINED_READS, seconds, figuresFor: () => reads };
    const [writes] = await Promise.all([
      runClosedLoop(system, uniformWrites(records), load),
      runOpenLoop(system, uniformReads(records), readLoad),
    ]);
    run.recordProblems(run.activity, writes.figures);
    run.recordProblems(`${system.name}: reads during sustained writes`, reads);
    const latencies = [0.5, 0.99, 1].map((quantile) => fixed(reads.quantileMs(quantile), 1));
    body.push([system.name, fixed(writes.figures.done / writes.seconds), ...latencies]);
  }
  const header = ['system', '`SET`/s', '`GET` p50 ms', '`GET` p99 ms', '`GET` max ms'];
  const conditions =
    `\`SET\` of existing keys at P=16 for ${fixed(seconds)} s, and meanwhile ` +
    `${fixed(SUSTAINED_READS.perSecond)} \`GET\`s a second in an open loop:`;
  return [conditions, '', ...table([header, ...body])];
}

/** No node is stopped during the run, so every "node down" is false. */
async function describeServers(loaded: readonly LoadedSystem[]): Promise<string[]> {
  const rows = [['system', 'resident MB', 'peak resident MB', 'disk MB', 'false "node down"']];
  for (const { system } of loaded) {
    const { totalBytes } = await system.diskUsage();
    const sizes = [system.residentBytes(), system.peakResidentBytes(), totalBytes].map(megabytes);
    const downs = system instanceof KvorumSystem ? fixed(await system.countDowns()) : '';
    rows.push([system.name, ...sizes, downs]);
  }
  return table(rows);
}
