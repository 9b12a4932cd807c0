// npm run bench: measures Kvorum and comparable systems in the same run on the same machine.
//
//   npm run bench -- --help                    lists the benchmarks
//   npm run bench                              runs all parts of the standard run
//   npm run bench -- in-memory --only set16    runs one benchmark; its --help lists its options
//
// Absolute figures depend on the machine and its load, so ratios within a run are more reliable.

import './measured-program.ts';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { KvorumError, messageOf } from '../src/base/errors.ts';
import { run as antiEntropy } from './anti-entropy.ts';
import { USAGE as AUTOSCALE_USAGE, run as autoscale } from './autoscale/autoscale.ts';
import { run as backup } from './backup.ts';
import { aging } from './cluster/aging.ts';
import { applications } from './cluster/applications.ts';
import { type ClusterBenchmark, runClusterBenchmark } from './cluster/benchmark-run.ts';
import { collections } from './cluster/collections.ts';
import { consolePicture } from './cluster/console-picture.ts';
import { everyday, rollingRestart } from './cluster/everyday.ts';
import { expiry } from './cluster/expiry.ts';
import { keyCount } from './cluster/key-count.ts';
import { nodeDown } from './cluster/node-down.ts';
import { soak } from './cluster/soak.ts';
import { USAGE as COST_USAGE, run as cost } from './cost/cost.ts';
import { distance } from './distance/distance.ts';
import { run as engine } from './engine/engine.ts';
import { run as feed } from './feed.ts';
import { run as filters } from './filters.ts';
import { run as follow } from './follow.ts';
import { run as gossip } from './gossip.ts';
import { run as idle } from './idle.ts';
import { explainBusyMachine, measureMachineLoad } from './idle-machine.ts';
import { largeNode } from './large-node/large-node.ts';
import { loading } from './large-node/loading.ts';
import { transfer } from './large-node/transfer.ts';
import { USAGE as VALUE_FILES_USAGE, run as valueFiles } from './large-node/value-files.ts';
import { describeMachine } from './machine.ts';
import { args } from './measured-program.ts';
import { run as overload } from './overload.ts';
import { blocking } from './parts/blocking.ts';
import { growth } from './parts/growth.ts';
import { hotKey } from './parts/hot-key.ts';
import { localReads } from './parts/local-reads.ts';
import { processes } from './parts/processes.ts';
import { run as rebuild } from './rebuild.ts';
import { run as restart } from './restart.ts';
import { run as ring } from './ring.ts';
import { USAGE as SEARCH_USAGE, run as search } from './search.ts';
import { run as slow } from './slow.ts';
import { IS_PART, PARTS, runAllParts, runPart } from './standard-run.ts';
import { USAGE as STATES_USAGE, run as states } from './states/states.ts';
import { UsageError } from './usage-error.ts';
import { run as versions } from './versions.ts';

interface Benchmark {
  readonly summary: string;
  run(print: (line: string) => void, options: readonly string[]): Promise<void>;
  /** The options of a benchmark that has no help text of its own; empty if it accepts none. */
  readonly usage?: string;
}

const STANDARD = withSections(PARTS);
const SEPARATE = withSections([transfer, loading, distance]);

const ON_CLUSTER = [
  keyCount,
  applications,
  collections,
  blocking,
  hotKey,
  localReads,
  processes,
  everyday,
  rollingRestart,
  aging,
  nodeDown,
  expiry,
  growth,
  largeNode,
  soak,
  consolePicture,
];

const OTHERS: Readonly<Record<string, Benchmark>> = {
  ...Object.fromEntries(ON_CLUSTER.map((each) => [each.name, onCluster(each)])),
  cost: {
    run: cost,
    summary: 'the heap bytes, network bytes and CPU time of each command, and their sources',
    usage: COST_USAGE,
  },
  states: {
    run: states,
    summary: 'the cost of each command on edited keys, beside writers, and with a node down',
    usage: STATES_USAGE,
  },
  idle: {
    run: idle,
    summary: 'the CPU time of three nodes without clients',
    usage: '[--seconds 60]',
  },
  overload: { run: overload, summary: 'goodput and latency beyond the peak rate' },
  slow: { run: slow, summary: 'client latency while one node is slow' },
  rebuild: { run: rebuild, summary: 'a node joins, or loses its disk, under load' },
  autoscale: {
    run: autoscale,
    summary: 'a cluster under CPU quotas grows, serves the load, and shrinks',
    usage: AUTOSCALE_USAGE,
  },
  backup: {
    run: backup,
    summary: 'backups, a restore, an export, and the pause of writers',
    usage: '[--keys 520000] [--nodes 3] [--snapshots 20]',
  },
  follow: {
    run: follow,
    summary: 'the rate, cutover time and memory of an import that follows Valkey',
    usage: '[--keys 1000000] [--commands 300000] [--nodes 3] [--short-expiries]',
  },
  feed: {
    run: feed,
    summary: 'the delay of the change feed, and the cost of an absent consumer',
    usage: '[--keys 500000] [--nodes 3] [--seconds 20] [--rounds 10]',
  },
  search: {
    run: search,
    summary: 'an index: the time to build and to reload it, its memory, and its latency',
    usage: SEARCH_USAGE,
  },
  restart: { run: restart, summary: 'the time from kill -9 to the first reply' },
  engine: { run: engine, summary: 'the storage engine compared with LevelDB, LMDB and RocksDB' },
  'value-files': {
    run: valueFiles,
    summary: 'the engine with medium values in tables, and in value files',
    usage: VALUE_FILES_USAGE,
  },
  filters: { run: filters, summary: 'membership filters for tables', usage: '' },
  versions: { run: versions, summary: 'the cost of versions and contexts', usage: '' },
  'anti-entropy': {
    run: antiEntropy,
    summary: 'the cost of comparing and repairing replicas',
    usage: '[--keys 1000000]',
  },
  gossip: { run: gossip, summary: 'failure detection time by cluster size' },
  ring: { run: ring, summary: 'the balance of planned rings', usage: '' },
};

const BENCHMARKS = new Map(Object.entries({ ...STANDARD, ...SEPARATE, ...OTHERS }));

// The words after `cost` are kinds of commands.
const firstOption = args.findIndex((arg, at) => arg.startsWith('-') || args[at - 1] === 'cost');
const names = firstOption < 0 ? args : args.slice(0, firstOption);
const options = firstOption < 0 ? [] : args.slice(firstOption);

const unknown = names.find((name) => !BENCHMARKS.has(name));
if (unknown !== undefined) {
  console.error(`there is no benchmark "${unknown}"\n${help()}`);
  process.exitCode = 2;
} else if (names.length === 0 && options.includes('--help')) {
  console.log(help());
} else {
  if (options.includes('--write') && !IS_PART) await exitIfMachineIsBusy();
  cleanUpOnExit();
  if (names.length === 0) await runAllParts(options);
  for (const name of names) {
    await runBenchmark(name, BENCHMARKS.get(name) as Benchmark);
    console.log();
  }
}

async function exitIfMachineIsBusy(): Promise<void> {
  const reason = explainBusyMachine(await measureMachineLoad());
  if (reason === undefined) return;
  console.error(
    `--write publishes no figures from a busy machine, and ${reason}. ` +
      'Stop the other programs and wait two minutes, or run without --write.',
  );
  process.exit(2);
}

/** Stops the servers and deletes their data even if the run is interrupted. */
function cleanUpOnExit(): void {
  const directory = mkdtempSync(join(tmpdir(), 'kvorum-bench-'));
  process.env.TMPDIR = directory;
  process.on('exit', () => rmSync(directory, { recursive: true, force: true, maxRetries: 5 }));
  // Exit handlers, which also kill the servers, do not run if a signal terminates the process.
  process.once('SIGINT', () => process.exit(130)).once('SIGTERM', () => process.exit(143));
}

/** Returns benchmarks that write their section of the benchmarks page if they get --write. */
function withSections(parts: readonly ClusterBenchmark[]): Readonly<Record<string, Benchmark>> {
  return Object.fromEntries(
    parts.map((part): [string, Benchmark] => [
      part.name,
      { summary: part.summary, run: (print, options) => runPart(part, print, options) },
    ]),
  );
}

function onCluster(benchmark: ClusterBenchmark): Benchmark {
  return {
    summary: benchmark.summary,
    async run(print, options) {
      if (!options.includes('--help')) print(describeMachine());
      await runClusterBenchmark(benchmark, print, options);
    },
  };
}

/** Reports a failure and returns, so that the remaining benchmarks still run. */
async function runBenchmark(name: string, benchmark: Benchmark): Promise<void> {
  const command = `npm run bench -- ${name}`;
  if (benchmark.usage !== undefined && options.includes('--help')) {
    console.log(`${command} ${benchmark.usage}`.trimEnd());
    return;
  }
  try {
    if (benchmark.usage === '') parseArgs({ args: options });
    await benchmark.run(console.log, options);
  } catch (error) {
    const isUsage = isUsageError(error);
    if (isUsage) console.error(`${messageOf(error)}\n${command} --help lists the options`);
    else console.error(`${name} failed:`, error);
    process.exitCode = isUsage ? 2 : 1;
  }
}

function isUsageError(error: unknown): boolean {
  if (error instanceof KvorumError) return error.code === 'BAD_OPTION';
  const { code } = Object(error) as { readonly code?: unknown };
  return error instanceof UsageError || String(code).startsWith('ERR_PARSE_ARGS_');
}

function help(): string {
  const list = (benchmarks: typeof STANDARD) => {
    return Object.entries(benchmarks).map(
      ([name, { summary }]) => `  ${name.padEnd(16)}${summary}`,
    );
  };
  return [
    'npm run bench -- [NAME …] [options]; NAME --help lists the options of a benchmark',
    '--program FILE measures the nodes of another build, such as dist/program/kvorum.js',
    '\nThe parts of the standard run, which takes 35 minutes or more and runs if no name is given.',
    'On an idle machine, --write puts their results into docs/reference/benchmarks.md.',
    ...list(STANDARD),
    '\nSeparate runs, which also accept --write:',
    ...list(SEPARATE),
    '\nOther benchmarks:',
    ...list(OTHERS),
  ].join('\n');
}
