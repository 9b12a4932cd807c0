// Measures blocking commands beside Valkey: what a worker with many queues costs other clients, how
// the rate of jobs depends on the number of queues, and what happens when many clients block at
// the same moment.

import { setTimeout as sleep } from 'node:timers/promises';
import type { BenchmarkRun, ClusterBenchmark } from '../cluster/benchmark-run.ts';
import { fixed, table } from '../cluster/markdown.ts';
import type { Measurement, Trial } from '../cluster/measurement.ts';
import { LOAD_DEFAULTS } from '../cluster/options.ts';
import { RivalSystem, type System } from '../cluster/systems.ts';
import { BlockedWorkers, nameQueues } from '../workloads/blocked-workers.ts';
import { createKeyIds, SHORT_COMMANDS, shortWorkload } from '../workloads/short-commands.ts';
import { createOpenTrial } from './latency.ts';

/** Each row has a label, and a figure for each system. */
type Rows = string[][];

const COUNTERS = 1_000;
/** The replicas of a rival and the connections of earlier rounds count against its limit too. */
const SPARE_CONNECTIONS = 1_000;

const MEASUREMENTS = { latency: measureLatency, jobs: measureJobs, burst: measureBurst };

export const blocking: ClusterBenchmark = {
  name: 'blocking',
  summary: 'workers that wait on many queues, and many blocked clients, compared with Valkey',
  defaults: {
    only: 'latency,jobs,burst',
    systems: '3,valkey',
    'idle-queues': '1000',
    queues: '20',
    'blocked-clients': '10000',
    rate: '1000',
    ...LOAD_DEFAULTS,
    connections: '30',
    'warm-seconds': '12',
    seconds: '2',
    'wait-seconds': '5',
    valkey: 'auto',
  },
  async measure(run) {
    const names = run.options.subset('only', ['latency', 'jobs', 'burst']);
    const systems = await run.startSystems();
    const rows = [['work', ...systems.map(({ name }) => name)]];
    for (const name of names) rows.push(...(await MEASUREMENTS[name](run, systems)));
    const rate = `${fixed(run.options.integer('rate'))} \`INCR\` a second`;
    return [`${rate}, ${run.loadConditions}.`, '', ...table(rows)];
  },
};

async function measureLatency(run: BenchmarkRun, systems: readonly System[]): Promise<Rows> {
  const queues = nameQueues(run.options.integer('idle-queues'));
  const workload = shortWorkload(SHORT_COMMANDS.incr, createKeyIds(COUNTERS));
  const alone = systems.map((system) => createOpenTrial(run, system, workload));
  const beside = alone.map((trial) => addIdleWorker(trial, queues));
  const besideLabel = `\`INCR\` beside a worker on ${fixed(queues.length)} queues`;
  const workloads = new Map([
    ['`INCR` alone', alone],
    [besideLabel, beside],
  ]);
  // The latencies themselves are figures of the part `latency`.
  const ratios = divideFigures(await run.compareAll(workloads), ({ figures }) => {
    return figures.quantileMs(0.99);
  });
  return [[`p99 of ${besideLabel} ÷ alone`, ...ratios]];
}

function addIdleWorker(trial: Trial, queues: readonly string[]): Trial {
  const { system } = trial;
  let round = 0;
  const runLoad = async (duration: number) => {
    // The worker uses the nodes in turn, because only one of them leads its queues.
    const port = system.ports[round++ % system.ports.length] as number;
    await using workers = new BlockedWorkers({ ports: [port] });
    for (const worker of await workers.connect(1)) void workers.work(worker, queues);
    const { figures, seconds } = await trial.runLoad(duration);
    return { figures: figures.plus(workers.figures), seconds };
  };
  return { system, runLoad };
}

async function measureJobs(run: BenchmarkRun, systems: readonly System[]): Promise<Rows> {
  const workerCount = run.options.integer('connections');
  const many = run.options.integer('queues', 2);
  const createTrials = (queueCount: number) => {
    return systems.map((system) => createJobTrial(system, { workerCount, queueCount }));
  };
  const workloads = new Map([
    [`jobs a second, ${workerCount} workers on one queue`, createTrials(1)],
    [`jobs a second, ${workerCount} workers on ${many} queues`, createTrials(many)],
  ]);
  const results = await run.compareAll(workloads);
  const rates = Array.from(results, ([label, measurements]) => {
    return [label, ...measurements.map(({ rate }) => fixed(rate))];
  });
  return [...rates, [`${many} queues ÷ one queue`, ...divideFigures(results, ({ rate }) => rate)]];
}

/** There are never more jobs on their way than workers, so the workers keep having to wait. */
function createJobTrial(system: System, size: { workerCount: number; queueCount: number }): Trial {
  const runLoad = async (seconds: number) => {
    const queues = nameQueues(size.queueCount);
    await using workers = new BlockedWorkers(system);
    for (const worker of await workers.connect(size.workerCount)) void workers.work(worker, queues);
    const producers = await workers.connect(size.workerCount);
    const { figures } = workers;
    const startMs = performance.now();
    const loops = producers.map(async (producer) => {
      while (performance.now() < startMs + 1_000 * seconds) {
        await workers.passJob(producer, queues[figures.due % queues.length] as string);
      }
    });
    await Promise.all(loops);
    return { figures, seconds: (performance.now() - startMs) / 1_000 };
  };
  return { system, runLoad };
}

async function measureBurst(run: BenchmarkRun, systems: readonly System[]): Promise<Rows> {
  const count = run.options.integer('blocked-clients');
  const label = `${fixed(count)} clients block at once`;
  const errors = [`${label}, errors`];
  const durations = ['seconds to serve these clients'];
  for (const system of systems) {
    run.activity = `${system.name}: ${label}`;
    const { figures, seconds } = await runBurst(run, system, count);
    run.recordProblems(run.activity, figures);
    errors.push(fixed(figures.failed + figures.wrong));
    durations.push(fixed(seconds, 1));
  }
  return [errors, durations];
}

/** Each client blocks on one of the queues. After --wait-seconds, a job is pushed for each. */
async function runBurst({ options }: BenchmarkRun, system: System, count: number) {
  if (system instanceof RivalSystem) {
    await system.send(['CONFIG', 'SET', 'maxclients', count + SPARE_CONNECTIONS]);
  }
  const queues = nameQueues(options.integer('queues'));
  const selectQueue = (index: number) => queues[index % queues.length] as string;
  await using workers = new BlockedWorkers(system);
  const producers = await workers.connect(options.integer('connections'));
  const clients = await workers.connect(count);
  for (const [index, each] of clients.entries()) void workers.takeJob(each, [selectQueue(index)]);
  await sleep(1_000 * options.positive('wait-seconds'));
  const { figures } = workers;
  const startMs = performance.now();
  const loops = producers.map(async (producer) => {
    while (figures.due < count) await workers.passJob(producer, selectQueue(figures.due));
  });
  await Promise.all(loops);
  return { figures, seconds: (performance.now() - startMs) / 1_000 };
}

/** Divides each system's figure for the second of two workloads by its figure for the first. */
function divideFigures(
  results: ReadonlyMap<string, readonly Measurement[]>,
  readFigure: (measurement: Measurement) => number,
): string[] {
  const [first = [], second = []] = Array.from(results.values(), (each) => each.map(readFigure));
  return second.map((figure, index) => fixed(figure / (first[index] as number), 2));
}
