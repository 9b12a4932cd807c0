// The command-line options of the cluster benchmarks. They share one parser, so that one command
// can run several benchmarks; each benchmark declares the options that it uses and their defaults.

import { parseArgs } from 'node:util';
import { byteSize } from '../../src/tools/config/node-setting.ts';
import { UsageError } from '../usage-error.ts';

const DESCRIPTIONS = {
  only: 'the workloads or systems to run',
  systems: 'Kvorum clusters by their number of nodes, valkey, kvrocks, or another kvorum.js',
  nodes: 'the number of nodes',
  layouts: 'the numbers of servers in the data centers, one layout for each measurement',
  'round-trip-ms': 'the round trip between data centers',
  processes: 'the number of processes that is compared with one process',
  keys: 'the number of keys',
  'more-keys': 'the number of keys in the second measurement',
  elements: 'the sizes of the collections',
  jobs: 'the number of jobs that are added before the queue is drained',
  queues: 'the number of queues that get jobs',
  'idle-queues': 'the number of empty queues on which one worker waits',
  'blocked-clients': 'the number of clients that block at the same moment',
  'value-bytes': 'the size of a value',
  memory: 'the --memory of each node, or "default"',
  maxmemory: 'the size limit of the cache; "half" is half the size of the values',
  data: 'the total size of the values',
  sizes: 'the total sizes of the values, one for each measurement',
  connections: 'the number of client connections',
  'node-connections': 'the number of client connections to each node or process',
  'connect-to': 'the nodes that clients connect to: all or one',
  pipeline: 'the number of requests that a connection sends at once',
  rounds: 'the number of measurements of each system and workload',
  seconds: 'the duration of one measurement',
  'warm-seconds': 'the duration of the unmeasured load on a new cluster of three nodes',
  'age-seconds': 'the duration of the deletes, expiries, counters, transactions and scripts',
  'wait-seconds': 'the time between the event and the measurement',
  'down-after-ms': "the down-after-milliseconds of Valkey's Sentinels",
  'ttl-seconds': 'the time to live of a value',
  overwrites: 'the number of random overwrites before the measurement, as a share of the keys',
  minutes: 'the duration of the sustained load',
  rate: 'operations per second; "half" is half the measured peak rate',
  rates: 'operations per second, one rate for each measurement',
  valkey: 'the path of valkey-server; "auto" tries $TEST_TOOL_VALKEY9, .kvorum/tools and PATH',
} as const;

export type OptionName = keyof typeof DESCRIPTIONS;
export type Defaults = Readonly<Partial<Record<OptionName, string>>>;

/** The defaults of all benchmarks that measure a closed loop on a Kvorum cluster. */
export const LOAD_DEFAULTS = {
  memory: 'default',
  connections: '50',
  'connect-to': 'all',
  'warm-seconds': '15',
  rounds: '3',
  seconds: '1.5',
};

export class Options {
  readonly isHelp: boolean;
  readonly #defaults: Defaults;
  readonly #given: Defaults;

  constructor(defaults: Defaults, args: readonly string[]) {
    const strings = Object.keys(DESCRIPTIONS).map((name) => [name, { type: 'string' }] as const);
    const { values } = parseArgs({
      args: [...args],
      options: {
        ...Object.fromEntries(strings),
        help: { type: 'boolean', default: false },
      },
    });
    const { help, ...given } = values;
    this.isHelp = help;
    this.#defaults = defaults;
    this.#given = given;
  }

  get helpLines(): string[] {
    return Object.entries(this.#defaults).map(([name, value]) => {
      return `  ${`--${name} ${value}`.padEnd(24)}  ${DESCRIPTIONS[name as OptionName]}`;
    });
  }

  /** The given options that the benchmark does not use. */
  get unused(): string[] {
    return Object.keys(this.#given).filter((name) => !(name in this.#defaults));
  }

  /** Checks the options that are first needed long after the servers have started. */
  validate(): void {
    const declared = (...names: OptionName[]) => names.filter((name) => name in this.#defaults);
    for (const name of declared('keys', 'connections', 'pipeline', 'rounds')) this.integer(name);
    for (const name of declared('queues', 'blocked-clients')) this.integer(name);
    for (const name of declared('seconds', 'warm-seconds', 'age-seconds')) this.positive(name);
  }

  declares(name: OptionName): boolean {
    return name in this.#defaults;
  }

  defaultOf(name: OptionName): string {
    const fallback = this.#defaults[name];
    if (fallback === undefined) throw new Error(`the benchmark does not declare --${name}`);
    return fallback;
  }

  text(name: OptionName): string {
    const fallback = this.defaultOf(name);
    return this.#given[name] ?? fallback;
  }

  positive(name: OptionName): number {
    const value = Number(this.text(name));
    if (!Number.isFinite(value) || value <= 0) throw this.invalid(name, 'a positive number');
    return value;
  }

  integer(name: OptionName, min = 1, max = 100_000_000): number {
    const value = Number(this.text(name));
    if (Number.isInteger(value) && value >= min && value <= max) return value;
    throw this.invalid(name, `an integer from ${min} to ${max}`);
  }

  bytes(name: OptionName): number {
    return byteSize({ value: this.text(name), from: `--${name}` }, 1);
  }

  /** Returns the elements of `choices` that a comma-separated option names, in their own order. */
  subset<Choice extends string>(name: OptionName, choices: readonly Choice[]): Choice[] {
    const named = this.text(name).toLowerCase().split(',');
    if (named.some((each) => !choices.includes(each as Choice))) {
      throw this.invalid(name, `a comma-separated list of ${choices.join(', ')}`);
    }
    return choices.filter((choice) => named.includes(choice));
  }

  invalid(name: OptionName, expected: string): UsageError {
    return new UsageError(`--${name} must be ${expected}, not "${this.text(name)}"`);
  }
}
