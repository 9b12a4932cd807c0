// Measures BullMQ: producers add jobs to one queue while a worker completes them. The rival is a
// single Valkey that syncs every write, because BullMQ does not send WAIT.

import { median } from '../median.ts';
import { JobQueue, loadBullmq } from '../workloads/job-queue.ts';
import type { BenchmarkRun, ClusterBenchmark } from './benchmark-run.ts';
import { fixed, table } from './markdown.ts';
import { RivalSystem, type System } from './systems.ts';

const WARM_UP_ROUNDS = 3;

interface Result {
  readonly system: System;
  readonly rates: number[];
  serverMs: number;
}

export const jobs: ClusterBenchmark = {
  name: 'jobs',
  title: 'BullMQ',
  defaults: {
    systems: '3,valkey',
    jobs: '3000',
    memory: 'default',
    connections: '50',
    'connect-to': 'one',
    rounds: '3',
    valkey: 'auto',
  },
  async measure(run) {
    const { options } = run;
    const [count, rounds] = [options.integer('jobs'), options.integer('rounds')];
    const results = await measureRounds(run, count, rounds);
    const valkey = results.find(({ system }) => system instanceof RivalSystem);
    const rows = results.map((result) => {
      const { system, rates, serverMs } = result;
      const hasRatio = valkey !== undefined && result !== valkey;
      const ratio = hasRatio ? fixed(median(rates) / median(valkey.rates), 2) : '';
      const serverUs = (1_000 * serverMs) / (count * rounds);
      return [system.name, fixed(median(rates)), fixed(serverUs), ratio];
    });
    const concurrency = options.text('connections');
    return [
      `Empty jobs, each added and completed; ${concurrency} concurrent producers and a worker of ` +
        `that concurrency; the rival has no replicas; rounds: ` +
        `${rounds} × ${fixed(count)} jobs.`,
      '',
      ...table([['system', 'jobs/s', 'server µs', '÷ Valkey'], ...rows], 1),
    ];
  },
};

async function measureRounds(run: BenchmarkRun, count: number, rounds: number): Promise<Result[]> {
  run.activity = 'installing BullMQ';
  const bullmq = await loadBullmq();
  const concurrency = run.options.integer('connections', 1, 10_000);
  const systems = await run.startSystems({ valkeyReplicas: 0 });
  const results = systems.map((system): Result => ({ system, rates: [], serverMs: 0 }));
  const queues = systems.map(({ ports }) => new JobQueue(bullmq, { port: ports[0]!, concurrency }));
  try {
    for (let round = 1 - WARM_UP_ROUNDS; round <= rounds; round++) {
      for (const [index, result] of results.entries()) {
        const { system } = result;
        run.activity = `${system.name}: ${round > 0 ? `round ${round} of ${rounds}` : 'warm-up'}`;
        const [beforeMs, serverBeforeMs] = [performance.now(), system.cpuMs()];
        await queues[index]?.pass(count);
        if (round <= 0) continue;
        result.rates.push((1_000 * count) / (performance.now() - beforeMs));
        result.serverMs += system.cpuMs() - serverBeforeMs;
      }
    }
  } finally {
    await Promise.all(queues.map((queue) => queue.close()));
  }
  return results;
}
