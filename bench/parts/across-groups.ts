// Measures what transactions and pipelines cost when their keys are in several replica groups.

import { runKvorum } from '../../test/support/cluster-fixture.ts';
import type { ClusterBenchmark } from '../cluster/benchmark-run.ts';
import { ratioTable } from '../cluster/comparison-table.ts';
import { fixed } from '../cluster/markdown.ts';
import type { Trial } from '../cluster/measurement.ts';
import type { System } from '../cluster/systems.ts';
import { runClosedLoop } from '../load/closed-loop.ts';
import { command, type Request } from '../load/request.ts';
import { hasLength, request, writeSession } from '../workloads/short-commands.ts';
import { COMMAND_DEFAULTS } from './commands.ts';

/** A bulk load sends this many commands before it waits for their replies. */
const BULK_COMMANDS = 10_000;
const TRANSFERS = 'transfers: any two accounts, or one hash tag';
const BULK_LOAD = 'one pipeline of `HSET`s: six nodes, or three';

export const acrossGroups: ClusterBenchmark = {
  name: 'across-groups',
  summary: 'transactions and a bulk load across the replica groups of six nodes',
  defaults: { ...COMMAND_DEFAULTS, rounds: '7', 'warm-seconds': '25' },
  async measure(run) {
    const six = await run.startKvorum({ nodes: 6 });
    const url = six.servers[0]?.url as string;
    const { code, stderr } = await runKvorum(['keyspace', 'spread', 'default', '--url', url]);
    if (code !== 0) throw new Error(stderr);
    const count = run.options.integer('keys');
    const anyAccount = () => `account:${Math.floor(Math.random() * count)}`;
    const transferWithin = (tag: string) => transfer(`{${tag}}:from`, `{${tag}}:to`);
    const transfers = await run.compare(TRANSFERS, [
      run.createTrial(six, () => transfer(anyAccount(), anyAccount()), 1),
      run.createTrial(six, () => transferWithin(anyAccount()), 1),
    ]);
    const three = await run.startKvorum({ nodes: 3 });
    const bulkLoad = await run.compare(BULK_LOAD, [six, three].map(createBulkLoad));
    const results = new Map([
      [TRANSFERS, transfers],
      [BULK_LOAD, bulkLoad],
    ]);
    const conditions = `${fixed(count)} accounts, ${run.loadConditions}`;
    return ratioTable(conditions, results, ['across groups', 'within a group']);
  },
};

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
