// Measures single commands on new clusters of different sizes, compared with Valkey. The data fits
// in memory.

import type { Workload } from '../load/request.ts';
import { uniform } from '../workloads/distributions.ts';
import { MixedCommands } from '../workloads/mixed-commands.ts';
import type { Records } from '../workloads/records.ts';
import { seededRandom } from '../workloads/seeded-random.ts';
import type { BenchmarkRun, ClusterBenchmark } from './benchmark-run.ts';
import { comparisonTable } from './comparison-table.ts';
import { fixed } from './markdown.ts';
import type { Measurement } from './measurement.ts';

interface Load {
  readonly label: string;
  readonly pipeline: number;
  workload(records: Records): Workload;
}

const mixed = () => new MixedCommands(seededRandom('mixed'));

/** Plain commands are first, because the other commands age the cluster. */
const LOADS = {
  set16: { label: '`SET`, P=16', pipeline: 16, workload: uniformWrites },
  get16: { label: '`GET`, P=16', pipeline: 16, workload: uniformReads },
  set: { label: '`SET`, P=1', pipeline: 1, workload: uniformWrites },
  get: { label: '`GET`, P=1', pipeline: 1, workload: uniformReads },
  del: { label: '`SET` + `DEL`, P=1', pipeline: 1, workload: () => mixed().setAndDelete },
  incr: { label: '`INCR`, P=1', pipeline: 1, workload: () => mixed().increment },
  hot: { label: '`INCR` of one key, P=16', pipeline: 16, workload: () => mixed().incrementOneKey },
  multi: { label: '`MULTI`, P=1', pipeline: 1, workload: () => mixed().transaction },
  eval: { label: '`EVAL`, P=1', pipeline: 1, workload: () => mixed().script },
} satisfies Record<string, Load>;

const NAMES = Object.keys(LOADS) as (keyof typeof LOADS)[];

/** The defaults of all benchmarks of plain GET and SET. */
export const PLAIN_DEFAULTS = {
  keys: '100000',
  'value-bytes': '100',
  memory: 'default',
  connections: '50',
  'connect-to': 'all',
  rounds: '3',
  seconds: '2',
};

export const commands: ClusterBenchmark = {
  name: 'commands',
  title: 'Single commands on a new cluster',
  defaults: {
    only: NAMES.join(','),
    systems: '3,6,valkey',
    ...PLAIN_DEFAULTS,
    seconds: '1.5',
    valkey: 'auto',
  },
  async measure(run) {
    const names = run.options.subset('only', NAMES);
    const loaded = [];
    for (const system of await run.startSystems()) {
      loaded.push({ system, records: await run.loadRecords(system) });
    }
    const results = new Map<string, Measurement[]>();
    for (const { label, pipeline, workload } of names.map((name): Load => LOADS[name])) {
      const trials = loaded.map(({ system, records }) => ({ system, workload: workload(records) }));
      for (const trial of trials) await run.warmUp(label, trial, pipeline);
      results.set(label, await run.compare(label, trials, pipeline));
    }
    return [plainConditions(run), '', ...comparisonTable(results)];
  },
};

export function uniformWrites(records: Records): Workload {
  const random = seededRandom('writes');
  return () => records.write(uniform(records.count, random));
}

export function uniformReads(records: Records): Workload {
  const random = seededRandom('reads');
  return () => records.read(uniform(records.count, random));
}

export function plainConditions({ options, valueBytes, loadConditions }: BenchmarkRun): string {
  const keys = `${fixed(options.integer('keys'))} uniformly chosen keys`;
  const memory = options.text('memory');
  const setting = memory === 'default' ? 'the default `--memory`' : `\`--memory ${memory}\``;
  return `${keys} with ${fixed(valueBytes)}-byte values, ${setting}; ${loadConditions}`;
}
