// Shared code of the cluster benchmarks: it starts systems, runs loads on them in alternating
// rounds, reports failed operations and wrong replies, and stops the systems.

import { showProgress } from '../../scripts/progress.js';
import { FiguresPage } from '../figures-page.ts';
import { type ClosedLoopOptions, runClosedLoop } from '../load/closed-loop.ts';
import type { LoadFigures } from '../load/load-figures.ts';
import type { Workload } from '../load/request.ts';
import { MixedCommands } from '../workloads/mixed-commands.ts';
import { Records } from '../workloads/records.ts';
import { seededRandom } from '../workloads/seeded-random.ts';
import { VALUE_BYTES_MAX, VALUE_BYTES_MIN } from '../workloads/values.ts';
import { code, fixed } from './markdown.ts';
import { Measurement } from './measurement.ts';
import { type Defaults, Options } from './options.ts';
import { KvorumSystem, type System, systemStarters } from './systems.ts';
import { warmUp } from './warm-up.ts';

export interface ClusterBenchmark {
  readonly name: string;
  readonly title: string;
  readonly defaults: Defaults;
  /** Returns the conditions and results as lines of Markdown. */
  measure(run: BenchmarkRun): Promise<string[]>;
}

export interface Trial {
  readonly system: System;
  readonly workload: Workload;
  /** Runs each measured round of compare() under the conditions of the trial. */
  readonly runRound?: (round: () => Promise<void>) => Promise<void>;
}

/** The duration of the unmeasured load before the first round, as a share of a round. */
const WARM_UP_SHARE = 0.5;

export async function runClusterBenchmark(
  benchmark: ClusterBenchmark,
  print: (line: string) => void,
  args: readonly string[],
): Promise<void> {
  const { name, title } = benchmark;
  const options = new Options(benchmark.defaults, args);
  if (options.isHelp) return print([`npm run bench -- ${name}`, ...options.helpLines].join('\n'));
  for (const option of options.unused) console.error(`${name} does not use --${option}`);
  options.validate();
  const page = new FiguresPage();
  const run = new BenchmarkRun(options);
  const endProgress = showProgress(name, () => run.activity);
  let lines: string[];
  try {
    lines = await benchmark.measure(run);
  } finally {
    await run.stopSystems();
    endProgress('finished');
  }
  if (run.problems.length > 0) lines.push('', ...run.problems);
  const command = [`bench -- ${name}`, ...options.reproducingArgs].join(' ');
  const section = { name, title, command, lines, isMarkdown: true };
  print(page.format(section));
  if (options.isWrite) page.write(section);
  if (!run.hasWrongReplies) return;
  console.error(`${name}: a server returned wrong replies`);
  process.exitCode = 1;
}

export class BenchmarkRun {
  readonly options: Options;
  /** The text of the progress line. */
  activity = 'starting';
  /** List items that describe failed operations and wrong replies. */
  readonly problems: string[] = [];
  hasWrongReplies = false;
  readonly #systems: System[] = [];

  constructor(options: Options) {
    this.options = options;
  }

  get valueBytes(): number {
    return this.options.integer('value-bytes', VALUE_BYTES_MIN, VALUE_BYTES_MAX);
  }

  /** A sentence that states the concurrency and the duration of the measurements. */
  get loadConditions(): string {
    const { options } = this;
    const nodes = options.text('connect-to') === 'all' ? 'spread over all nodes' : 'to one node';
    const rounds = `${options.text('rounds')} × ${options.text('seconds')} s`;
    return `${options.text('connections')} connections ${nodes}; rounds: ${rounds}.`;
  }

  /** Starts the systems that --systems names. */
  async startSystems({
    valkeyReplicas,
  }: {
    valkeyReplicas?: number;
  } = {}): Promise<readonly System[]> {
    const starters = systemStarters(this.options, valkeyReplicas);
    for (const start of starters) this.#systems.push(await start());
    return this.#systems;
  }

  /** Starts a Kvorum cluster with the number of nodes that --nodes names. */
  async startKvorum(nodesMin = 1): Promise<KvorumSystem> {
    const nodes = this.options.integer('nodes', nodesMin, 99);
    const system = await KvorumSystem.start(nodes, this.options);
    this.#systems.push(system);
    return system;
  }

  async stopSystems(): Promise<void> {
    await Promise.all(this.#systems.splice(0).map((system) => system.stop()));
  }

  /** Writes the number of records that --keys names. See Records.load() for the second argument. */
  async loadRecords(system: System, perTransaction?: number): Promise<Records> {
    const count = this.options.integer('keys');
    this.activity = `${system.name}: writing ${fixed(count)} keys`;
    const records = new Records('user', { count, valueBytes: this.valueBytes });
    await records.load(system, perTransaction);
    return records;
  }

  /** Runs the aging workload for --age-seconds, and returns the number of its operations. */
  async age(system: System): Promise<number> {
    const { aging } = new MixedCommands(seededRandom('aging'));
    const load = { pipeline: 4, seconds: this.options.positive('age-seconds') };
    return (await this.prepare('aging', { system, workload: aging }, load)).done;
  }

  /** Runs a load that is verified but not measured. */
  async prepare(
    label: string,
    { system, workload }: Trial,
    load: Omit<ClosedLoopOptions, 'connections'>,
  ): Promise<LoadFigures> {
    this.activity = `${system.name}: ${label}`;
    const connections = this.options.integer('connections', 1, 10_000);
    const { figures } = await runClosedLoop(system, workload, { ...load, connections });
    this.#recordWrongReplies(this.activity, figures);
    return figures;
  }

  /**
   * Runs unmeasured rounds until the rate is steady. Each node compiles the
   * same code, so a larger cluster on the same cores takes longer to reach its steady rate.
   */
  async warmUp(label: string, trial: Trial, pipeline: number): Promise<void> {
    const load = { pipeline, seconds: this.options.positive('seconds') };
    const runRound = async () => (await this.prepare(`${label}, warm-up`, trial, load)).done;
    await warmUp(trial.system, runRound);
  }

  /**
   * Measures the trials in alternating rounds, so that all trials run under similar machine
   * conditions.
   */
  async compare(label: string, trials: readonly Trial[], pipeline: number): Promise<Measurement[]> {
    const rounds = this.options.integer('rounds');
    const seconds = this.options.positive('seconds');
    const load = { connections: this.options.integer('connections', 1, 10_000), pipeline, seconds };
    for (const trial of trials) {
      await this.prepare(`${label}, warm-up`, trial, {
        pipeline,
        seconds: seconds * WARM_UP_SHARE,
      });
    }
    const measurements = trials.map(({ system }) => new Measurement(system));
    for (let round = 1; round <= rounds; round++) {
      for (const [index, { system, workload, runRound }] of trials.entries()) {
        this.activity = `${system.name}: ${label}, round ${round} of ${rounds}`;
        const addRound = () => (measurements[index] as Measurement).addRound(workload, load);
        await (runRound === undefined ? addRound() : runRound(addRound));
      }
    }
    for (const { system, figures } of measurements) {
      this.recordProblems(`${system.name}: ${label}`, figures);
    }
    return measurements;
  }

  async measure(label: string, trial: Trial, pipeline: number): Promise<Measurement> {
    return (await this.compare(label, [trial], pipeline))[0] as Measurement;
  }

  recordProblems(label: string, figures: LoadFigures): void {
    this.#recordWrongReplies(label, figures);
    if (figures.failed === 0) return;
    const share = `${fixed(figures.failed)} of ${fixed(figures.due)}`;
    this.problems.push(`- ${label}: ${share} failed, such as ${code(figures.lastError)}`);
  }

  #recordWrongReplies(label: string, { wrong, lastWrongReply }: LoadFigures): void {
    if (wrong === 0) return;
    this.hasWrongReplies = true;
    const example = code(lastWrongReply);
    this.problems.push(`- **${label}: ${fixed(wrong)} incorrect replies**, such as ${example}`);
  }
}
