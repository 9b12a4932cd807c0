// Measures short commands and the YCSB workloads A and B beside Valkey, and collections beside
// Kvrocks. All rows share one cluster and their rounds, so each row samples about ten minutes of a
// machine whose speed changes from minute to minute.

import type { BenchmarkRun, ClusterBenchmark } from '../cluster/benchmark-run.ts';
import { type Results, ratioTable } from '../cluster/comparison-table.ts';
import { fixed } from '../cluster/markdown.ts';
import type { Trial } from '../cluster/measurement.ts';
import type { System } from '../cluster/systems.ts';
import type { Records } from '../workloads/records.ts';
import { seededRandom } from '../workloads/seeded-random.ts';
import {
  createKeyIds,
  prepareKeys,
  SHORT_COMMANDS,
  type ShortCommandName,
  shortWorkload,
  writePlainKeys,
} from '../workloads/short-commands.ts';
import { ycsbWorkload } from '../workloads/ycsb.ts';
import { COMMAND_DEFAULTS } from './commands.ts';

type RowName = ShortCommandName | 'a' | 'b';

const YCSB_LABELS = { a: 'YCSB A, 50% reads', b: 'YCSB B, 95% reads' };
const NAMES = [...Object.keys(SHORT_COMMANDS), 'a', 'b'] as RowName[];
/** These rows run only with --only, because their ratios are close to those of INCR and HSET. */
const OPTIONAL: readonly RowName[] = ['hot', 'del', 'hsetex'];
const BESIDE_KVROCKS: readonly RowName[] = [
  'hset16',
  'hgetall16',
  'hget16',
  'zscore16',
  'list',
  'zadd',
  'hset',
];

export const inMemory: ClusterBenchmark = {
  name: 'in-memory',
  summary: 'short commands and YCSB, compared with Valkey and Kvrocks',
  defaults: {
    only: NAMES.filter((name) => !OPTIONAL.includes(name)).join(),
    systems: '3,valkey,kvrocks',
    ...COMMAND_DEFAULTS,
    'value-bytes': '1000',
    memory: '1gb',
    rounds: '9',
    seconds: '0.7',
    'warm-seconds': '30',
    valkey: 'auto',
  },
  async measure(run) {
    const names = run.options.subset('only', NAMES);
    const systems = await run.startSystems();
    const kvrocks = systems.slice(1).find(({ name }) => name.startsWith('Kvrocks'));
    const workloads = new Map<string, Trial[]>();
    for (const system of systems) {
      const own = names.filter((name) => system !== kvrocks || BESIDE_KVROCKS.includes(name));
      for (const [label, trial] of await prepareTrials(run, system, own)) {
        workloads.set(label, [...(workloads.get(label) ?? []), trial]);
      }
    }
    const results = await run.compareAll(workloads);
    const keys = `${fixed(run.options.integer('keys'))} keys`;
    const conditions = `${keys}, \`--memory ${run.options.text('memory')}\`, ${run.loadConditions}`;
    const others = systems.filter((system) => system !== kvrocks);
    const lines = ratioTable(conditions, selectSystems(results, others));
    if (kvrocks === undefined) return lines;
    const collections = selectSystems(results, [systems[0] as System, kvrocks]);
    if (collections.size === 0) return lines;
    return [
      ...lines,
      '',
      ...ratioTable('Collections beside Kvrocks, in the same rounds', collections),
    ];
  },
};

/** Writes the keys that the rows read, and maps the label of each row to its trial. */
async function prepareTrials(run: BenchmarkRun, system: System, names: readonly RowName[]) {
  const ids = createKeyIds(run.options.integer('keys'));
  const trials = new Map<string, Trial>();
  let records: Records | undefined;
  await writePlainKeys(system, ids);
  for (const name of names) {
    if (name === 'a' || name === 'b') {
      records ??= await run.loadRecords(system);
      const workload = ycsbWorkload(name, records, seededRandom(name));
      trials.set(YCSB_LABELS[name], run.createTrial(system, workload, 1));
    } else {
      const command = SHORT_COMMANDS[name];
      await prepareKeys(system, command, ids);
      const workload = shortWorkload(command, ids);
      trials.set(command.label, run.createTrial(system, workload, command.pipeline));
    }
  }
  return trials;
}

/** Returns the measurements of these systems, in the rows that all of them have run. */
function selectSystems(results: Results, systems: readonly System[]): Results {
  const rows = [...results].map(([label, measurements]) => {
    return [label, measurements.filter(({ system }) => systems.includes(system))] as const;
  });
  return new Map(rows.filter(([, measurements]) => measurements.length === systems.length));
}
