// Measures what most users see: a light, steady mixture of commands on nodes that have just
// started, and the same load while the nodes restart one at a time. The systems run one after the
// other, so that a stall of one does not delay another.

import { LoadFigures } from '../load/load-figures.ts';
import { type OpenLoopOptions, runOpenLoop } from '../load/open-loop.ts';
import type { Workload } from '../load/request.ts';
import { createKeyIds, SHORT_COMMANDS, writePlainKeys } from '../workloads/short-commands.ts';
import type { BenchmarkRun, ClusterBenchmark } from './benchmark-run.ts';
import { watchHeaps } from './heap-trend.ts';
import { fixed, joinCells, megabytes, table } from './markdown.ts';
import { KvorumSystem, type System, systemStarters } from './systems.ts';

const { get, set, incr, hset } = SHORT_COMMANDS;
const MIXTURE = [...Array.from({ length: 8 }, () => get), set, incr, hset];
const MIXTURE_TEXT = '`GET`, `SET`, `INCR` and `HSET` as 8:1:1:1';

export const EVERYDAY_DEFAULTS = {
  keys: '10000',
  memory: 'default',
  connections: '60',
  'connect-to': 'all',
};
/** The periods that are reported separately begin at these seconds after the start. */
const PERIOD_STARTS = [0, 10, 60];
const LATENCY_COLUMNS = ['p50', 'p99', 'slowest'];

export const everyday: ClusterBenchmark = {
  name: 'everyday',
  summary: 'CPU time and latency of a light load from a cold start, compared with Valkey',
  defaults: {
    systems: '3,valkey',
    rates: '500,5000',
    seconds: '300',
    ...EVERYDAY_DEFAULTS,
    valkey: 'auto',
  },
  async measure(run) {
    const { options } = run;
    const rates = options.text('rates').split(',').map(Number);
    if (!rates.every((rate) => rate > 0)) throw options.invalid('rates', 'a list such as 500,5000');
    const starters = systemStarters(options);
    const seconds = options.positive('seconds');
    const names = new Set<string>();
    const rows = [['rate', 'seconds', 'µs', ...LATENCY_COLUMNS, 'resident MB']];
    const heapRows = [['system', 'rate', 'first minute', 'last minute']];
    for (const perSecond of rates) {
      const periods: Period[] = [];
      for (const start of starters) {
        const system = run.adopt(await start());
        names.add(system.name);
        const workload = await prepareWorkload(run, system);
        if (system instanceof KvorumSystem) await system.restartAll();
        const [measured, heaps] = await Promise.all([
          measurePeriods(run, system, { workload, perSecond }),
          system instanceof KvorumSystem ? watchHeaps(system.servers, seconds) : undefined,
        ]);
        periods.push(...measured);
        if (heaps !== undefined) {
          const sizes = [heaps[0], heaps.at(-1)].map((bytes = Number.NaN) => megabytes(bytes));
          heapRows.push([system.name, fixed(perSecond), ...sizes]);
        }
        await run.stopSystems();
      }
      rows.push(...joinPeriods(periods).map((row) => [fixed(perSecond), ...row]));
    }
    return [
      `${MIXTURE_TEXT}. Latencies are in milliseconds. Cells show ${[...names].join('/')}.`,
      '',
      ...table(rows, 2),
      '',
      "The largest heap's minimum within a minute, in MB, including uncollected garbage:",
      '',
      ...table(heapRows),
    ];
  },
};

export const rollingRestart: ClusterBenchmark = {
  name: 'rolling-restart',
  summary: 'latency of a light load while the nodes restart one at a time',
  defaults: {
    systems: '3',
    rate: '500',
    'warm-seconds': '20',
    seconds: '15',
    ...EVERYDAY_DEFAULTS,
  },
  async measure(run) {
    const perSecond = run.options.integer('rate');
    const names: string[] = [];
    const periods: Period[] = [];
    for (const start of systemStarters(run.options)) {
      const system = run.adopt(await start());
      if (!(system instanceof KvorumSystem) || system.servers.length < 3) {
        throw run.options.invalid('systems', 'a list of Kvorum clusters of three or more nodes');
      }
      const workload = await prepareWorkload(run, system);
      const measured = await measureRestarts(run, system, { workload, perSecond });
      names.push(system.name);
      for (const [label, figures] of Object.entries(measured)) {
        periods.push({ label, cells: [...latencyCells(figures), fixed(figures.failed)] });
      }
      run.recordProblems(system.name, measured['whole restart']);
      await run.stopSystems();
    }
    return [
      `${names.join('/')} at ${fixed(perSecond)} requests a second. Clients leave a node before ` +
        `it stops, and return ${run.options.text('seconds')} s before the next stops.`,
      '',
      ...table([['period', ...LATENCY_COLUMNS, 'failed'], ...joinPeriods(periods)]),
    ];
  },
};

/** The figures of one system in one period. */
interface Period {
  readonly label: string;
  readonly cells: readonly string[];
}

/** Returns a row for each period, in which each cell has the figures of all systems. */
function joinPeriods(periods: readonly Period[]): string[][] {
  const byLabel = Map.groupBy(periods, ({ label }) => label);
  return Array.from(byLabel, ([label, own]) => [
    label,
    ...joinCells(own.map(({ cells }) => cells)),
  ]);
}

interface Load {
  readonly workload: Workload;
  readonly perSecond: number;
}

export async function prepareWorkload(
  { options }: BenchmarkRun,
  system: System,
): Promise<Workload> {
  const ids = createKeyIds(options.integer('keys'));
  await writePlainKeys(system, ids);
  const anyOf = <Item>(items: readonly Item[]) => {
    return items[Math.floor(Math.random() * items.length)] as Item;
  };
  return () => anyOf(MIXTURE).create(anyOf(ids));
}

async function measurePeriods(run: BenchmarkRun, system: System, { workload, perSecond }: Load) {
  const seconds = run.options.positive('seconds');
  const starts = PERIOD_STARTS.filter((start) => start < seconds);
  const periods = starts.map(() => new LoadFigures());
  const sample = () => ({ cpuMs: system.cpuMs(), residentBytes: system.residentBytes() });
  const samples = [sample()];
  run.activity = `${system.name}: ${fixed(perSecond)} requests a second`;
  await runOpenLoop(system, workload, {
    ...scheduleOf(run, perSecond),
    seconds,
    figuresFor(_, offsetMs) {
      const index = starts.findLastIndex((start) => 1_000 * start <= offsetMs);
      samples[index] ??= sample();
      return periods[index] as LoadFigures;
    },
  });
  samples.push(sample());
  return periods.map((figures, index) => {
    const period = `${starts[index]}–${starts[index + 1] ?? seconds}`;
    run.recordProblems(`${system.name} at ${fixed(perSecond)}, seconds ${period}`, figures);
    const { cpuMs = Number.NaN, residentBytes = Number.NaN } = samples[index + 1] ?? {};
    const cpuUs = (1_000 * (cpuMs - (samples[index]?.cpuMs ?? Number.NaN))) / figures.done;
    const cells = [fixed(cpuUs), ...latencyCells(figures), megabytes(residentBytes)];
    return { label: period, cells };
  });
}

async function measureRestarts(run: BenchmarkRun, system: KvorumSystem, load: Load) {
  const { options } = run;
  const before = new LoadFigures();
  const away = new LoadFigures();
  const back = new LoadFigures();
  const ports = system.servers.map(({ port }) => port);
  const send = (to: readonly number[], figures: LoadFigures, end: LoadEnd) => {
    const schedule = { ...scheduleOf(run, load.perSecond), ...end, figuresFor: () => figures };
    return runOpenLoop({ ports: to }, load.workload, schedule);
  };
  const seconds = options.positive('seconds');
  run.activity = `${system.name}: warming up`;
  await send(ports, new LoadFigures(), { seconds: options.positive('warm-seconds') });
  await send(ports, before, { seconds });
  for (const index of ports.keys()) {
    run.activity = `${system.name}: restarting node ${index + 1}`;
    const ready = new AbortController();
    const untilReady = { seconds: Number.POSITIVE_INFINITY, signal: ready.signal };
    await Promise.all([
      send(ports.toSpliced(index, 1), away, untilReady),
      system.restartNode(index).finally(() => ready.abort()),
    ]);
    await send(ports, back, { seconds });
  }
  return { before, 'node away': away, 'node back': back, 'whole restart': away.plus(back) };
}

type LoadEnd = Pick<OpenLoopOptions, 'seconds' | 'signal'>;

export function scheduleOf({ options }: BenchmarkRun, perSecond: number) {
  return { connections: options.integer('connections'), perSecond, tickMs: 1, drainMs: 5_000 };
}

function latencyCells(figures: LoadFigures): string[] {
  return [0.5, 0.99, 1].map((quantile) => fixed(figures.quantileMs(quantile), 1));
}
