// Measures what transactions and pipelines cost when their keys are in several replica groups.

import { runKvorum } from '../../test/support/cluster-fixture.ts';
import type { BenchmarkRun, ClusterBenchmark } from '../cluster/benchmark-run.ts';
import { fixed, table } from '../cluster/markdown.ts';
import type { Measurement, Trial } from '../cluster/measurement.ts';
import type { System } from '../cluster/systems.ts';
import { runClosedLoop } from '../load/closed-loop.ts';
import { command, type Request } from '../load/request.ts';
import { hasLength, request, writeSession } from '../workloads/short-commands.ts';
import { COMMAND_DEFAULTS } from './commands.ts';

/** A bulk load sends this many commands before it waits for their replies. */
const BULK_COMMANDS = 10_000;

export const acrossGroups: ClusterBenchmark = {
  name: 'across-groups',
  summary: 'transactions and a bulk load across the replica groups of six nodes',
  defaults: { ...COMMAND_DEFAULTS, seconds: '2', 'warm-seconds': '15' },
  async measure(run) {
    const six = await run.startKvorum({ nodes: 6 });
    const url = six.servers[0]?.url as string;
    const { code, stderr } = await runKvorum(['keyspace', 'spread', 'default', '--url', url]);
    if (code !== 0) throw new Error(stderr);
    const count = run.options.integer('keys');
    const anyAccount = () => `account:${Math.floor(Math.random() * count)}`;
    const transferWithin = (tag: string) => transfer(`{${tag}}:from`, `{${tag}}:to`);
    const transfers = await compare(run, 'transfers: any two accounts, or one hash tag', [
      run.createTrial(six, () => transfer(anyAccount(), anyAccount()), 1),
      run.createTrial(six, () => transferWithin(anyAccount()), 1),
    ]);
    const three = await run.startKvorum({ nodes: 3 });
    const loads = [six, three].map(createBulkLoad);
    const bulkLoad = await compare(run, 'one pipeline of `HSET`s: six nodes, or three', loads);
    const head = ['work', 'across groups', 'within a group', '÷', 'µs'];
    const conditions = `${fixed(count)} accounts, ${run.loadConditions}.`;
    return [conditions, '', ...table([head, transfers, bulkLoad])];
  },
};

async function compare(run: BenchmarkRun, label: string, trials: Trial[]): Promise<string[]> {
  const [across, within] = (await run.compare(label, trials)) as [Measurement, Measurement];
  const costs = `${fixed(across.serverUs)}/${fixed(within.serverUs)}`;
  return [
    label,
    fixed(across.rate),
    fixed(within.rate),
    fixed(across.rate / within.rate, 2),
    costs,
  ];
}

function transfer(from: string, to: string): Request {
  const exec = request(['EXEC'], hasLength(2));
  const queued = command('DECRBY', from, '1') + command('INCRBY', to, '1');
  return { ...exec, text: command('MULTI') + queued + exec.text, commandCount: 4 };
}

function createBulkLoad(system: System): Trial {
  let count = 0;
  const workload = () => writeSession(`${count++}`);
  const runLoad = (seconds: number) => {
    return runClosedLoop(system, workload, { connections: 1, pipeline: BULK_COMMANDS, seconds });
  };
  return { system, runLoad };
}
