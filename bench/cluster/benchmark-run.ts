// Shared code of the cluster benchmarks: it starts systems, runs loads on them in alternating
// rounds, reports failed operations and wrong replies, and stops the systems.

import { showProgress } from '../../scripts/progress.js';
import type { ClusterOptions } from '../../test/support/cluster-fixture.ts';
import { runClosedLoop } from '../load/closed-loop.ts';
import type { LoadFigures } from '../load/load-figures.ts';
import type { Workload } from '../load/request.ts';
import { MixedCommands } from '../workloads/mixed-commands.ts';
import { Records } from '../workloads/records.ts';
import { seededRandom } from '../workloads/seeded-random.ts';
import { VALUE_BYTES_MAX, VALUE_BYTES_MIN } from '../workloads/values.ts';
import { code, fixed } from './markdown.ts';
import { Measurement, type Trial } from './measurement.ts';
import { type Defaults, Options } from './options.ts';
import { KvorumSystem, type System, systemStarters } from './systems.ts';

export interface ClusterBenchmark {
  readonly name: string;
  readonly summary: string;
  readonly defaults: Defaults;
  /** Returns the conditions and results as lines of Markdown. */
  measure(run: BenchmarkRun): Promise<string[]>;
}

/** A system without a JIT compiler only has to fill its caches, which takes less time. */
const RIVAL_WARM_UP_SHARE = 0.2;
/** The code of a load is compiled when the JIT compilers use less of the servers' CPU time. */
const COMPILER_SHARE_MAX = 0.1;
/** V8 collects garbage on the same threads, so their share may never fall below the limit. */
const LEAD_IN_ROUNDS_MAX = 2;

/** Returns the results as lines of Markdown, or undefined if it has only printed the options. */
export async function runClusterBenchmark(
  benchmark: ClusterBenchmark,
  print: (line: string) => void,
  args: readonly string[],
): Promise<string[] | undefined> {
  const { name } = benchmark;
  const options = new Options(benchmark.defaults, args);
  if (options.isHelp) {
    print([`npm run bench -- ${name}`, ...options.helpLines].join('\n'));
    return undefined;
  }
  for (const option of options.unused) console.error(`${name} does not use --${option}`);
  options.validate();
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
  print([`## ${name}`, '', ...lines].join('\n'));
  if (run.hasWrongReplies) {
    console.error(`${name}: a server returned wrong replies`);
    process.exitCode = 1;
  }
  return lines;
}

export class BenchmarkRun {
  readonly options: Options;
  /** The text of the progress line. */
  activity = 'starting';
  /** List items that describe failed operations and wrong replies. */
  readonly problems: string[] = [];
  hasWrongReplies = false;
  readonly #systems: System[] = [];
  readonly #warmSystems = new Set<System>();

  constructor(options: Options) {
    this.options = options;
  }

  get valueBytes(): number {
    return this.options.integer('value-bytes', VALUE_BYTES_MIN, VALUE_BYTES_MAX);
  }

  get roundConditions(): string {
    return `${this.options.text('rounds')} rounds of ${this.options.text('seconds')} s`;
  }

  /** A phrase that states the concurrency and the duration of the measurements. */
  get loadConditions(): string {
    const { options, roundConditions: rounds } = this;
    if (options.declares('node-connections')) {
      return `${options.text('node-connections')} connections each, ${rounds}`;
    }
    const target = options.text('connect-to') === 'all' ? '' : ' to one node';
    return `${options.text('connections')} connections${target}, ${rounds}`;
  }

  /** A phrase that describes the records of loadRecords(). */
  get dataConditions(): string {
    const keys = `${fixed(this.options.integer('keys'))} keys of ${fixed(this.valueBytes)} bytes`;
    const memory = this.options.text('memory');
    return memory === 'default' ? keys : `${keys}, \`--memory ${memory}\``;
  }

  /** Starts the systems that --systems names. */
  async startSystems(): Promise<System[]> {
    const systems: System[] = [];
    for (const start of systemStarters(this.options)) systems.push(this.adopt(await start()));
    return systems;
  }

  /** Starts a Kvorum cluster. Its size is --nodes by default. */
  async startKvorum(setup: Partial<ClusterOptions> = {}): Promise<KvorumSystem> {
    const nodes = setup.nodes ?? this.options.integer('nodes', 1, 99);
    return this.adopt(await KvorumSystem.start({ ...setup, nodes }, this.options));
  }

  /** Makes a system stop with the benchmark. */
  adopt<Started extends System>(system: Started): Started {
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
    const trial = this.createTrial(system, aging, 4);
    return (await this.prepare('aging', trial, this.options.positive('age-seconds'))).done;
  }

  /** Returns a closed loop with the number of connections that the options name. */
  createTrial(system: System, workload: Workload, pipeline: number): Trial {
    const connections = this.options.declares('node-connections')
      ? this.options.integer('node-connections', 1, 1_000) * system.ports.length
      : this.options.integer('connections', 1, 10_000);
    const runLoad = (seconds: number) => {
      return runClosedLoop(system, workload, { connections, pipeline, seconds });
    };
    return { system, runLoad };
  }

  /** Runs a load that is verified but not measured, by default until it is complete. */
  async prepare(label: string, trial: Trial, seconds = Infinity): Promise<LoadFigures> {
    this.activity = `${trial.system.name}: ${label}`;
    const { figures } = await trial.runLoad(seconds);
    this.#recordWrongReplies(this.activity, figures);
    return figures;
  }

  /**
   * Warms each system up once, with its trials in equal shares. Every node compiles the same code,
   * so a larger cluster on the same cores needs more time.
   */
  async warmUp(trials: readonly Trial[]): Promise<void> {
    for (const [system, own] of Map.groupBy(trials, (trial) => trial.system)) {
      if (this.#warmSystems.has(system)) continue;
      this.#warmSystems.add(system);
      const share = system.hasJit ? Math.max(1, system.servers.length / 3) : RIVAL_WARM_UP_SHARE;
      const seconds = (share * this.options.positive('warm-seconds')) / own.length;
      for (const trial of own) await this.prepare('warm-up', trial, seconds);
    }
  }

  /**
   * Measures the trials in alternating rounds, so that all trials run under similar machine
   * conditions.
   */
  async compare(label: string, trials: readonly Trial[]): Promise<Measurement[]> {
    const rounds = this.options.integer('rounds');
    const seconds = this.options.positive('seconds');
    await this.warmUp(trials);
    for (const trial of trials) await this.#leadIn(label, trial, seconds);
    const measurements = trials.map(({ system }) => new Measurement(system));
    for (let round = 1; round <= rounds; round++) {
      for (const [index, { system, runLoad }] of trials.entries()) {
        this.activity = `${system.name}: ${label}, round ${round} of ${rounds}`;
        await measurements[index]?.addRound(() => runLoad(seconds));
      }
    }
    for (const { system, figures } of measurements) {
      this.recordProblems(`${system.name}: ${label}`, figures);
    }
    return measurements;
  }

  async measure(label: string, trial: Trial): Promise<Measurement> {
    return (await this.compare(label, [trial]))[0] as Measurement;
  }

  /** Runs unmeasured rounds of at most a second, because a new load makes V8 compile again. */
  async #leadIn(label: string, trial: Trial, seconds: number): Promise<void> {
    const { system } = trial;
    for (let round = 0; round < LEAD_IN_ROUNDS_MAX; round++) {
      const [cpuMs, compilerMs] = [system.cpuMs(), system.compilerMs()];
      await this.prepare(`${label}, lead-in`, trial, Math.min(1, seconds));
      const share = (system.compilerMs() - compilerMs) / (system.cpuMs() - cpuMs);
      if (!(share >= COMPILER_SHARE_MAX)) return;
    }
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
