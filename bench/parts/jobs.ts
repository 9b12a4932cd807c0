// Measures BullMQ: producers add jobs to one queue while a worker completes them.

import type { ClusterBenchmark } from '../cluster/benchmark-run.ts';
import { ratioTable } from '../cluster/comparison-table.ts';
import type { Trial } from '../cluster/measurement.ts';
import { LOAD_DEFAULTS } from '../cluster/options.ts';
import type { System } from '../cluster/systems.ts';
import { LoadFigures } from '../load/load-figures.ts';
import { JobQueue, loadBullmq } from '../workloads/job-queue.ts';

export const jobs: ClusterBenchmark = {
  name: 'jobs',
  summary: 'BullMQ, compared with Valkey',
  defaults: {
    systems: '3,valkey',
    jobs: '500',
    ...LOAD_DEFAULTS,
    rounds: '9',
    'warm-seconds': '25',
    valkey: 'auto',
  },
  async measure(run) {
    const { options } = run;
    const [count, concurrency] = [options.integer('jobs'), options.integer('connections')];
    const bullmq = loadBullmq();
    const systems = await run.startSystems();
    await using cleanup = new AsyncDisposableStack();
    const trials: Trial[] = [];
    for (const system of systems) {
      const queues: JobQueue[] = [];
      for (const port of system.ports) {
        const queue = new JobQueue(bullmq, { port, concurrency });
        queues.push(cleanup.adopt(queue, (each) => each.close()));
        // The first job makes Kvorum unpartition the keyspace, which should not happen under load.
        await queue.pass(1, new LoadFigures());
      }
      trials.push(createTrial(system, queues, count));
    }
    const results = new Map([['BullMQ', await run.compare('BullMQ', trials)]]);
    return ratioTable(`Concurrency ${concurrency}, ${run.roundConditions}`, results);
  },
};

/** Every round passes as many jobs through each node, because only one node leads the queues. */
function createTrial(system: System, queues: readonly JobQueue[], count: number): Trial {
  const runLoad = async (seconds: number) => {
    const figures = new LoadFigures();
    const startMs = performance.now();
    while (performance.now() < startMs + 1_000 * seconds) {
      for (const queue of queues) await queue.pass(count, figures);
    }
    return { figures, seconds: (performance.now() - startMs) / 1_000 };
  };
  return { system, runLoad };
}
