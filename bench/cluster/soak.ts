// Runs the session store workload for many minutes at a fixed rate (open loop). It shows whether
// throughput, latency, disk usage and memory stay constant while sessions are created and expire.

import { LoadFigures } from '../load/load-figures.ts';
import { runOpenLoop } from '../load/open-loop.ts';
import { seededRandom } from '../workloads/seeded-random.ts';
import { SessionWorkload } from '../workloads/sessions.ts';
import type { BenchmarkRun, ClusterBenchmark } from './benchmark-run.ts';
import { fixed, megabytes, table } from './markdown.ts';
import { LOAD_DEFAULTS } from './options.ts';
import type { System } from './systems.ts';

/** The run is reported in this many periods: five minutes each by default. */
const PERIODS = 6;
const SAMPLES_PER_PERIOD = 30;

interface Sample {
  readonly elapsedMs: number;
  readonly cpuMs: number;
  readonly residentBytes: number;
  readonly liveBytes: number;
  readonly totalBytes: number;
  readonly logBytes: number;
}

export const soak: ClusterBenchmark = {
  name: 'soak',
  summary: 'the session store for 30 minutes at half its peak rate',
  defaults: {
    nodes: '3',
    minutes: '30',
    rate: 'half',
    'value-bytes': '1000',
    'ttl-seconds': '60',
    ...LOAD_DEFAULTS,
    memory: '64mb',
    pipeline: '1',
    seconds: '5',
  },
  measure,
};

async function measure(run: BenchmarkRun): Promise<string[]> {
  const { options, valueBytes } = run;
  const seconds = 60 * options.positive('minutes');
  const periodMs = (1_000 * seconds) / PERIODS;
  const ttlMs = Math.ceil(1_000 * options.positive('ttl-seconds'));
  const pipeline = options.integer('pipeline');
  let perSecond = options.text('rate') === 'half' ? undefined : options.integer('rate');
  let origin = '';
  const system = await run.startKvorum();
  const sessions = new SessionWorkload({ ttlMs, valueBytes, random: seededRandom('sessions') });
  if (perSecond === undefined) {
    const trial = run.createTrial(system, sessions.next, pipeline);
    const { rate } = await run.measure('peak rate', trial);
    perSecond = Math.ceil(rate / 2);
    origin = `, half the closed-loop rate of ${fixed(rate)} at pipeline depth ${pipeline}`;
  }
  const periods = Array.from({ length: PERIODS }, () => new LoadFigures());
  const startMs = performance.now();
  const sampling = [takeSample(system, sessions, 0)];
  const sampler = setInterval(() => {
    const elapsedMs = performance.now() - startMs;
    run.activity = `minute ${fixed(elapsedMs / 60_000, 1)} of ${options.text('minutes')}`;
    sampling.push(takeSample(system, sessions, elapsedMs));
  }, periodMs / SAMPLES_PER_PERIOD);
  try {
    await runOpenLoop(system, sessions.next, {
      connections: options.integer('connections', 1, 10_000),
      perSecond,
      seconds,
      tickMs: 1,
      drainMs: 10_000,
      figuresFor: (_, offsetMs) => {
        return periods[Math.min(PERIODS - 1, Math.floor(offsetMs / periodMs))] as LoadFigures;
      },
    });
  } finally {
    clearInterval(sampler);
  }
  const samples = await Promise.all(sampling);
  const total = periods.reduce((sum, period) => sum.plus(period));
  run.recordProblems(system.name, total);
  const [first, last] = [periods[0], periods.at(-1)] as [LoadFigures, LoadFigures];
  const copiesPerNode = Math.min(1, 3 / system.servers.length);
  return [
    `${system.name}, \`--memory ${options.text('memory')}\`; sessions of ${fixed(valueBytes)} ` +
      `bytes live for ${options.text('ttl-seconds')} s. Open loop at ${fixed(perSecond)} ` +
      `operations per second${origin}.`,
    'Sizes are for one node, at the sample of each period with the highest disk usage.',
    '',
    ...periodTable(periods, { samples, periodMs, copiesPerNode }),
    '',
    `Last period ÷ first period: rate ${fixed(last.done / first.done, 2)}, ` +
      `p99 ${fixed(last.quantileMs(0.99) / first.quantileMs(0.99), 2)}.`,
  ];
}

async function takeSample(
  system: System,
  sessions: SessionWorkload,
  elapsedMs: number,
): Promise<Sample> {
  return {
    elapsedMs,
    cpuMs: system.cpuMs(),
    residentBytes: system.peakResidentBytes(),
    liveBytes: sessions.measureLiveBytes(),
    ...(await system.diskUsage()),
  };
}

interface Sampling {
  readonly samples: readonly Sample[];
  readonly periodMs: number;
  /** The share of all keys that one node stores. */
  readonly copiesPerNode: number;
}

function periodTable(periods: readonly LoadFigures[], sampling: Sampling): string[] {
  const { periodMs, copiesPerNode } = sampling;
  const minutes = (index: number) => Number(((index * periodMs) / 60_000).toFixed(2));
  const rows = periods.map((figures, index) => {
    const rate = figures.done / (periodMs / 1_000);
    const cells = [
      `${minutes(index)}–${minutes(index + 1)}`,
      fixed(rate),
      fixed(figures.quantileMs(0.5), 1),
      fixed(figures.quantileMs(0.99), 1),
      fixed(figures.failed + figures.wrong),
    ];
    const samples = sampling.samples.filter((s) => Math.floor(s.elapsedMs / periodMs) === index);
    const [first, last] = [samples[0], samples.at(-1)];
    if (first === undefined || last === undefined) return cells;
    const cores = (last.cpuMs - first.cpuMs) / (last.elapsedMs - first.elapsedMs);
    const fullest = samples.reduce((most, each) =>
      each.totalBytes > most.totalBytes ? each : most,
    );
    const { totalBytes, logBytes } = fullest;
    const liveBytes = fullest.liveBytes * copiesPerNode;
    return [
      ...cells,
      fixed((1e6 * cores) / rate, 1),
      ...[last.residentBytes, liveBytes, totalBytes, logBytes].map(megabytes),
      fixed((totalBytes - logBytes) / liveBytes, 2),
    ];
  });
  const load = ['minutes', 'ops/s', 'p50 ms', 'p99 ms', 'errors', 'server µs'];
  const sizes = ['peak resident MB', 'live MB', 'disk MB', 'of which log', '(disk − log) ÷ live'];
  return table([[...load, ...sizes], ...rows]);
}
