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
import { isSteady, type WarmUpRound } from './steady-state.ts';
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
/** A workload that causes much garbage collection may never count as steady. */
const WARM_UP_ROUNDS_MAX = 8;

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
    const connections = this.options.integer('connections', 1, 10_000);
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
   * Measures workloads, which are given by their labels with a trial for each system. A round runs
   * every trial once, so a slow period of the machine affects few rounds of any workload.
   */
  async compareAll(
    workloads: ReadonlyMap<string, readonly Trial[]>,
  ): Promise<Map<string, Measurement[]>> {
    const rounds = this.options.integer('rounds');
    const seconds = this.options.positive('seconds');
    const results = new Map<string, Measurement[]>();
    await this.warmUp([...workloads.values()].flat());
    for (const [label, trials] of workloads) {
      for (const trial of trials) await this.#runUntilSteady(label, trial, Math.min(1, seconds));
      results.set(
        label,
        trials.map(({ system }) => new Measurement(system)),
      );
    }
    for (let round = 1; round <= rounds; round++) {
      for (const [label, trials] of workloads) {
        for (const [index, { system, runLoad }] of trials.entries()) {
          this.activity = `${system.name}: ${label}, round ${round} of ${rounds}`;
          await results.get(label)?.[index]?.addRound(() => runLoad(seconds));
        }
      }
    }
    for (const [label, measurements] of results) {
      for (const { system, figures } of measurements) {
        this.recordProblems(`${system.name}: ${label}`, figures);
      }
    }
    return results;
  }

  async compare(label: string, trials: readonly Trial[]): Promise<Measurement[]> {
    return (await this.compareAll(new Map([[label, trials]]))).get(label) as Measurement[];
  }

  async measure(label: string, trial: Trial): Promise<Measurement> {
    return (await this.compare(label, [trial]))[0] as Measurement;
  }

  /** Runs unmeasured rounds, because a new workload makes V8 compile again. */
  async #runUntilSteady(label: string, trial: Trial, seconds: number): Promise<void> {
    const { system } = trial;
    const allowed = Math.min(WARM_UP_ROUNDS_MAX, this.options.positive('warm-seconds') / seconds);
    const rounds: WarmUpRound[] = [];
    do {
      const cpuBeforeMs = system.cpuMs();
      const compilerBeforeMs = system.compilerMs();
      const { done } = await this.prepare(`${label}, warm-up`, trial, seconds);
      const cpuMs = system.cpuMs() - cpuBeforeMs;
      const compilerShare = (system.compilerMs() - compilerBeforeMs) / cpuMs;
      rounds.push({ cpuUs: (1_000 * cpuMs) / done, compilerShare });
    } while (system.hasJit && !isSteady(rounds) && rounds.length < allowed);
  }

  recordProblems(label: string, figures: LoadFigures): void {
    this.#recordWrongReplies(label, figures);
    if (figures.failed === 0) return;
    const share = `${fixed(figures.failed)} of ${fixed(figures.due)}`;
    console.error(`${label}: the last error was ${figures.lastError}`);
    const kind = /^[A-Z]{3,}\b/.exec(figures.lastError)?.[0];
    const example = kind === undefined ? 'without a reply' : `with ${code(kind)}`;
    this.problems.push(`- ${label}: ${share} requests failed, the last ${example}.`);
  }

  #recordWrongReplies(label: string, { wrong, lastWrongReply }: LoadFigures): void {
    if (wrong === 0) return;
    this.hasWrongReplies = true;
    const example = code(lastWrongReply);
    this.problems.push(`- **${label}: ${fixed(wrong)} incorrect replies**, such as ${example}`);
  }
}
