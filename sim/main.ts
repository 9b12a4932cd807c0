// npm run sim: runs the simulator over many seeds. Prints each violated guarantee with the command
// that replays it, and the situations that no seed has reached.
//
//   npm run sim -- --seed 42            one seed; prints its last events when it fails
//   npm run sim -- --seeds 500          500 seeds on all cores
//   npm run sim -- --seeds 500 --from 1
//   npm run sim -- --power-cuts         the whole cluster loses power again and again
//   npm run sim -- --moves              members come and go in every run
//   npm run sim -- --keyspaces          like --moves, and keyspaces change in every run
//   npm run sim -- --nodes 12           a cluster of this size; with --moves and --serial too
//   npm run sim -- --short              much shorter runs with few clients; with --moves too
//   npm run sim -- --feed               consumers of the change feed under all faults
//   npm run sim -- --search             queries of a search index under all faults
//   npm run sim -- --backups            backups under all faults; with --moves too
//   npm run sim -- --trees              the pages of collections under all faults; with --moves too
//   npm run sim -- --redis              clients speak RESP: transactions, scripts, pub/sub, caches
//   npm run sim -- --serial             strict serializability under all faults; with --moves too
//   npm run sim -- --serial --spread    transactions across groups; also --trees, --feed, --search
//   npm run sim -- --leases             most reads go to one node; with --moves and --spread too
//   npm run sim -- --slow               computation takes time; with all of the above but --short
//   npm run sim -- --routine            only routine events, which no client may notice
//   npm run sim -- --routine --events join,pause
//   npm run sim -- --data-centers       links flap, and data centers are away or lost for good
//   npm run sim -- --data-centers --layout 2+2+1 --events cut,loss
//   npm run sim -- --active-active      each data center writes under all faults; with --moves too
//   npm run sim -- --raft               random schedules of the Raft model, on one core
//   npm run sim -- --mutants            puts each known bug into the code; a test must notice it.
//                                       If none does, it looks for a seed that shows the bug
//   npm run sim -- --mutants --write    also records in mutants/killers.json which test did
//   npm run sim -- --refresh            the same, only for killers that are missing or may be stale
//   npm run sim -- --mutant NAME        one known bug; --test FILE proposes a directed test

import { availableParallelism } from 'node:os';
import { Command, Option } from 'commander';
import { messageOf } from '../src/base/errors.ts';
import { formatCounterexample } from './models/model-search.ts';
import { searchRandomly } from './models/raft/random-search.ts';
import { mayBeStale, readKillers, writeKillers } from './mutants/killers.ts';
import type { Mutant } from './mutants/mutant.ts';
import { MUTANTS, mutantNamed } from './mutants/mutants.ts';
import { findDetectingSeed, findKiller, workerRequestFor } from './runs/mutant-hunt.ts';
import { POWER_CUTS } from './runs/power-cuts.ts';
import type { Report } from './runs/scenario.ts';
import { formatReportLine, Tally } from './runs/tally.ts';
import type { WorkerRequest } from './runs/worker.ts';
import { runWorkers } from './runs/worker-pool.ts';

interface Options {
  readonly seed?: string;
  readonly seeds?: string;
  readonly from?: string;
  readonly powerCuts?: boolean;
  readonly moves?: boolean;
  readonly keyspaces?: boolean;
  readonly nodes?: string;
  readonly short?: boolean;
  readonly redis?: boolean;
  readonly serial?: boolean;
  readonly replicaReads?: boolean;
  readonly leases?: boolean;
  readonly feed?: boolean;
  readonly search?: boolean;
  readonly backups?: boolean;
  readonly load?: boolean;
  readonly trees?: boolean;
  readonly spread?: boolean;
  readonly slow?: boolean;
  readonly routine?: boolean;
  readonly dataCenters?: boolean;
  readonly activeActive?: boolean;
  readonly layout?: string;
  readonly events?: string;
  readonly log?: boolean;
  readonly raft?: boolean;
  readonly mutant?: string;
  readonly mutants?: boolean;
  readonly refresh?: boolean;
  readonly test?: string;
  readonly write?: boolean;
}

const PROGRESS_EVERY = 50;
const MOVES = { faultProfile: { hasMoves: true } };
const KEYSPACES = { nodes: 5, faultProfile: { hasMoves: true, hasAlteredKeyspaces: true } };

const program = new Command('sim')
  .description(
    'Simulates whole clusters in virtual time, injects faults and checks all guarantees.',
  )
  .option('--seed <n>', 'run this one seed and print its trace hash')
  .option('--seeds <n>', 'number of seeds (default: 500; for mutants, at most 40 each)')
  .option('--from <n>', 'the first seed (default: a number from the clock, printed)')
  .option('--power-cuts', 'inject only whole-cluster power cuts, many per run')
  .option('--keyspaces', 'add membership and keyspace changes to every run, on five nodes')
  .option('--moves', 'add membership changes to the random faults of every run')
  .option('--nodes <n>', 'the number of nodes at the start (default: three to five)')
  .option('--short', 'much shorter runs with a few linearizable and counter clients')
  .option('--redis', 'clients speak RESP: transactions, scripts, pub/sub, events and caches')
  .option('--serial', 'check that transactions, scripts and counters are strictly serializable')
  .option('--feed', 'check that a copy from the change feed equals its keyspace')
  .option('--search', 'check that queries of an index agree with a scan of a model')
  .option('--backups', 'check that each backup is a state that the cluster has had')
  .option('--load', 'check that a load as tables has every key, and yields to clients')
  .option('--trees', 'check that collections keep their members and leave no pages behind')
  .option('--replica-reads', 'with --serial: check the reads of collections without the leader')
  .option('--leases', 'most reads go to one node: check what it answers alone')
  .option('--spread', 'with --serial, --trees, --feed or --search: transactions across groups')
  .addOption(
    new Option('--slow', 'slow processors: time limits strike in the middle of work').conflicts([
      'short',
      'raft',
    ]),
  )
  .option('--routine', 'no faults, but restarts, joins and the like, which no client may notice')
  .option('--data-centers', 'links flap, and data centers are away or lost for good')
  .option('--active-active', 'check that concurrent writes of data centers merge as documented')
  .option('--layout <copies>', 'with data centers: such as 2+2+1, or 2/3+1 for 2 on 3 nodes')
  .option('--events <names>', 'with --routine or --data-centers: these events, separated by commas')
  .option('--log', 'with --routine, --data-centers or --active-active: print the log lines')
  .option('--raft', 'check only the Raft core, in its model, and print a short trace of a failure')
  .option('--mutant <name>', 'inject this known bug into the code first')
  .option('--mutants', 'try all known bugs, and print what detected each')
  .option('--refresh', 'find and record the killers that are missing or stale')
  .option('--test <file>', 'with --mutant: look for a failing test in this file first')
  .option('--write', 'with --mutant or --mutants: update sim/mutants/killers.json');

program.parse();
const options = program.opts<Options>();
const isHunt = options.mutants || options.refresh || options.mutant !== undefined;
const count = Number(options.seeds ?? (isHunt ? 40 : 500));
const from = Number(options.from ?? Date.now() % 1_000_000_000);
const [first, seeds] = options.seed === undefined ? [from, count] : [Number(options.seed), 1];
const huntsFrom = Number(options.from ?? 1);
const preset = options.powerCuts
  ? POWER_CUTS
  : options.keyspaces
    ? KEYSPACES
    : options.moves
      ? MOVES
      : undefined;
const scenario = options.slow
  ? { ...preset, faultProfile: { ...preset?.faultProfile, hasSlowProcessors: true } }
  : preset;
const order: WorkerRequest = {
  mutant: options.mutant,
  scenario: options.nodes === undefined ? scenario : { ...scenario, nodes: Number(options.nodes) },
  isShort: options.short,
  isRedis: options.redis,
  isSerial: options.serial || options.leases,
  hasLeases: options.leases,
  isFeed: options.feed,
  isSearch: options.search,
  isBackups: options.backups,
  isLoad: options.load,
  isTrees: options.trees,
  isSpread: options.spread,
  isReadingReplicas: options.replicaReads,
  activeActive: options.activeActive
    ? { layout: options.layout, printsLog: options.log }
    : undefined,
  ...(options.mutant === undefined ? {} : workerRequestFor(mutantNamed(options.mutant))),
};
if (options.raft) runRaftModel();
else if (options.routine) await runRoutineSeeds();
else if (options.dataCenters) await runDataCenterSeeds();
else if (options.mutants) await runMutants(MUTANTS);
else if (options.refresh) await runMutants(MUTANTS.filter(needsRefresh));
else if (options.seed !== undefined) await runOne(Number(options.seed));
else if (options.mutant !== undefined) await runMutants([mutantNamed(options.mutant)]);
else await runMany();

async function runOne(seed: number): Promise<void> {
  const left = [seed];
  const done = (report: Report) => {
    for (const line of report.tail) console.log(line);
    print(report);
  };
  await runWorkers({ order, take: () => left.pop(), done }, 1);
}

async function runMany(): Promise<void> {
  console.log(`${count} seeds from ${from}`);
  const tally = new Tally();
  const startMs = Date.now();
  const seconds = () => (Date.now() - startMs) / 1000;
  let next = from;
  const take = () => (next < from + count ? next++ : undefined);
  const done = (report: Report) => {
    tally.add(report);
    if (report.findings.length > 0) print(report);
    if (tally.seeds % PROGRESS_EVERY === 0) console.log(`  ${tally.progress(count, seconds())}`);
  };
  await runWorkers({ order, take, done });
  for (const line of [...tally.coverage(), ...tally.summary(seconds())]) console.log(line);
}

async function runRoutineSeeds(): Promise<void> {
  const { runRoutineCommand } = await import('./routine/routine-command.ts');
  const nodes = options.nodes === undefined ? undefined : Number(options.nodes);
  const choices = { nodes, events: options.events?.split(','), printsLog: options.log };
  process.exitCode = await runRoutineCommand({ first, count: seeds }, choices);
}

async function runDataCenterSeeds(): Promise<void> {
  const { runDataCenterCommand } = await import('./data-centers/data-center-command.ts');
  const { events, layout, log } = options;
  const choices = { layout, events: events?.split(','), printsLog: log };
  process.exitCode = await runDataCenterCommand({ first, count: seeds }, choices);
}

function runRaftModel(): void {
  let states = 0;
  for (let seed = first; seed < first + seeds; seed++) {
    const run = searchRandomly(seed);
    states += run.states;
    if (run.counterexample === undefined) continue;
    const trace = formatCounterexample(run.shrink(run.counterexample));
    console.log(`seed ${seed}, ${run.end.members.length} members: ${trace}`);
    process.exitCode = 1;
    return;
  }
  console.log(`${seeds} seeds from ${first}: ${states} states without a violation`);
}

function print(report: Report): void {
  console.log(formatReportLine(report));
  for (const finding of report.findings) console.log(`  ${finding}`);
  if (report.findings.length === 0) return;
  process.exitCode = 1;
  const { backups, powerCuts, moves, redis, serial, short, trees } = options;
  const kinds = [
    redis && '--redis',
    serial && '--serial',
    options.feed && '--feed',
    options.search && '--search',
    backups && '--backups',
    options.load && '--load',
    trees && '--trees',
    options.activeActive && '--active-active',
    options.layout && `--layout ${options.layout}`,
    options.spread && '--spread',
    options.replicaReads && '--replica-reads',
    options.leases && '--leases',
    options.slow && '--slow',
    short && '--short',
    options.keyspaces && '--keyspaces',
    options.nodes && `--nodes ${options.nodes}`,
    moves ? '--moves' : powerCuts && '--power-cuts',
  ];
  const order = ['npm run sim --', `--seed ${report.seed}`, ...kinds.filter(Boolean)];
  console.log(`  replay: ${order.join(' ')}`);
}

function needsRefresh({ name }: Mutant): boolean {
  const killer = readKillers().get(name);
  return killer === undefined || mayBeStale(killer);
}

async function runMutants(mutants: readonly Mutant[]): Promise<void> {
  const left = [...mutants];
  let killed = 0;
  const work = async () => {
    for (let mutant = left.shift(); mutant !== undefined; mutant = left.shift()) {
      if (await tryMutant(mutant)) killed += 1;
    }
  };
  await Promise.all(Array.from({ length: availableParallelism() }, work));
  console.log(`${killed} of ${mutants.length} killed`);
  if (killed < mutants.length) process.exitCode = 1;
}

/** Resolves with whether the mutant was killed. */
async function tryMutant(mutant: Mutant): Promise<boolean> {
  const startMs = Date.now();
  const print = (result: string) => {
    const seconds = ((Date.now() - startMs) / 1000).toFixed(1);
    console.log(`${mutant.name.padEnd(80)} ${seconds.padStart(6)} s  ${result}`);
  };
  const recorded = readKillers().get(mutant.name);
  try {
    const killer = await findKiller(mutant, { recorded, file: options.test });
    if (killer === undefined) {
      const found = await findDetectingSeed(mutant, { fromSeed: huntsFrom, seedsMax: count });
      const hint =
        found === undefined ? '' : ` the tests; seed ${found.seed} finds "${found.oracle}"`;
      print(`SURVIVED${hint}`);
      return false;
    }
    print(`${killer.file}${killer === recorded ? '' : ' (new)'}`);
    if (options.write || options.refresh) {
      const known = [...readKillers()].filter(([name]) => MUTANTS.some((m) => m.name === name));
      writeKillers(new Map([...known, [mutant.name, killer]]));
    }
    return true;
  } catch (error) {
    print(`FAILED: ${messageOf(error)}`);
    return false;
  }
}
