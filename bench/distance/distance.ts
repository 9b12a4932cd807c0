// Measures what the distance between data centers costs: the latency of a client in the leader's
// data center and of a client in another, the time until a write is visible there, and the bytes
// that cross. The systems run one after the other behind the same relays (long-links.ts), with one
// request or one pipeline at a time.

import { equal } from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../test/support/until.ts';
import type { BenchmarkRun, ClusterBenchmark } from '../cluster/benchmark-run.ts';
import { requireEtcd } from '../cluster/etcd-system.ts';
import { fixed, table } from '../cluster/markdown.ts';
import type { Options } from '../cluster/options.ts';
import { requireValkey } from '../cluster/systems.ts';
import { median } from '../median.ts';
import {
  type DistantClient,
  type DistantSystem,
  type Setup,
  startEtcd,
  startKvorum,
  startValkey,
} from './distant-systems.ts';
import { LongLinks } from './long-links.ts';

const DATA_CENTERS = ['east', 'west', 'north'];
const SYSTEMS = ['kvorum', 'active-active', 'valkey', 'etcd'] as const;
const LAYOUT = /^[1-5](\+[1-5]){1,2}$/;
const SIDES = ['near', 'far'] as const;
const SMALL_VALUE_BYTES = 16;
const LARGE_VALUE_BYTES = 1_000;
/** The first rounds are not measured, because they compile code and open connections. */
const WARM_ROUNDS = 2;
/** Copies that no client waits for have crossed after this many round trips. */
const SETTLING_ROUND_TRIPS = 10;
/** The bytes are counted for batches of this many writes. */
const BATCH_WRITES = 200;
/** A measurement is repeated if the leader moves, as it may soon after its first election. */
const ATTEMPTS_MAX = 4;
const VISIBILITY_POLLING = { everyMs: 1 };

type Starter = (setup: Setup) => Promise<DistantSystem>;

interface Figures {
  readonly name: string;
  /** For each side, the median latency of each kind of request. */
  readonly latenciesMs: readonly (readonly number[])[];
  /** The median time until the far client has read a plain write, and a logged write. */
  readonly visibilityMs: readonly number[];
  readonly idleBytesPerSecond: number;
  /** How often the value of a plain write crosses, and how often that of a logged write does. */
  readonly crossings: readonly number[];
}

export const distance: ClusterBenchmark = {
  name: 'distance',
  summary: 'latency and traffic between data centers, compared with Valkey and etcd',
  defaults: {
    only: SYSTEMS.join(),
    layouts: '3+3,2+2+1',
    'round-trip-ms': '80',
    rounds: '5',
    pipeline: '1000',
    keys: '1000',
    seconds: '8',
    valkey: 'auto',
  },
  async measure(run) {
    const { options } = run;
    const layouts = options.text('layouts').split(',');
    if (!layouts.every((layout) => LAYOUT.test(layout))) {
      throw options.invalid('layouts', 'a comma-separated list of layouts such as 3+3 or 2+2+1');
    }
    const roundTripMs = options.integer('round-trip-ms', 2, 1_000);
    const starters = listStarters(options);
    const pipeline = `pipeline of ${fixed(options.integer('pipeline'))}`;
    const requests = ['local read', 'latest read', 'plain write', 'logged write', pipeline];
    const latencies = [['layout', 'system', 'client', ...requests]];
    const visibility = [['layout', 'system', 'plain write', 'logged write']];
    const traffic = [['layout', 'system', 'idle, KB/s', 'plain write', 'logged write']];
    const formatLatency = (ms: number) => fixed(ms, ms < 10 ? 1 : 0);
    for (const layout of layouts) {
      for (const start of starters) {
        const figures = await measureSystem(run, layout, start);
        const label = [layout.replaceAll('+', ' + '), figures.name];
        for (const [index, side] of SIDES.entries()) {
          latencies.push([
            ...label,
            side,
            ...(figures.latenciesMs[index] ?? []).map(formatLatency),
          ]);
        }
        visibility.push([...label, ...figures.visibilityMs.map(formatLatency)]);
        const crossings = figures.crossings.map((each) => fixed(each, 1));
        traffic.push([...label, fixed(figures.idleBytesPerSecond / 1_000, 1), ...crossings]);
      }
    }
    return [
      `A round trip between data centers takes ${roundTripMs} ms. Medians of ` +
        `${options.text('rounds')} requests in milliseconds:`,
      '',
      ...table(latencies, 3),
      '',
      'From the start of a write of the near client until the far client has read it:',
      '',
      ...table(visibility, 2),
      '',
      `Traffic between data centers in ${options.text('seconds')} s without requests, and for ` +
        `${fixed(options.integer('keys'))} writes of the near client as a multiple of their`,
      `random values of ${fixed(LARGE_VALUE_BYTES)} bytes:`,
      '',
      ...table(traffic, 2),
    ];
  },
};

/** Throws before any server starts if a rival is missing. */
function listStarters(options: Options): Starter[] {
  return options.subset('only', SYSTEMS).map((name) => {
    if (name === 'kvorum') return (setup) => startKvorum('local-quorum', setup);
    if (name === 'active-active') return (setup) => startKvorum(name, setup);
    if (name === 'valkey') {
      const program = requireValkey(options);
      return (setup) => startValkey(program, setup);
    }
    requireEtcd();
    return startEtcd;
  });
}

async function measureSystem(run: BenchmarkRun, layout: string, start: Starter): Promise<Figures> {
  const { options } = run;
  const dataCenters = layout.split('+').flatMap((count, index) => {
    return Array<string>(Number(count)).fill(DATA_CENTERS[index] as string);
  });
  await using cleanup = new AsyncDisposableStack();
  const links = new LongLinks(dataCenters, options.integer('round-trip-ms'));
  cleanup.defer(() => links.close());
  run.activity = `${layout}: starting`;
  const system = await start({ dataCenters, links, defer: (stop) => cleanup.defer(stop) });
  run.activity = `${layout}: ${system.name}`;
  for (let attempt = 1; attempt <= ATTEMPTS_MAX; attempt++) {
    const leader = await system.findLeader();
    const near = await system.connect(leader);
    const far = await system.connect(dataCenters.findIndex((name) => name !== dataCenters[leader]));
    const latenciesMs = await measureLatencies([near, far], options);
    const visibilityMs = await measureVisibility({ near, far }, options);
    const traffic = await measureTraffic(near, links, options);
    if (dataCenters[await system.findLeader()] === dataCenters[leader]) {
      return { name: system.name, latenciesMs, visibilityMs, ...traffic };
    }
    console.error(`${run.activity}: the leader has moved to another data center`);
  }
  throw new Error(`the leader of ${system.name} has moved in each of ${ATTEMPTS_MAX} attempts`);
}

/** The clients take turns, so that a slow period of the machine affects both. */
async function measureLatencies(
  clients: readonly DistantClient[],
  options: Options,
): Promise<number[][]> {
  const [first] = clients as readonly [DistantClient];
  const value = createValue(SMALL_VALUE_BYTES);
  await first.writePlain(['plain'], () => value);
  await first.writeLogged(['logged'], () => value);
  for (const client of clients) {
    await until('the value has arrived', async () => (await client.readLocal('plain')) === value);
  }
  const requests: readonly ((client: DistantClient) => Promise<void>)[] = [
    async (client) => equal(await client.readLocal('plain'), value),
    async (client) => equal(await client.readLatest('logged'), value),
    (client) => client.writePlain([createKey()], () => value),
    (client) => client.writeLogged([createKey()], () => value),
    (client) => client.writeLogged(createKeys(options.integer('pipeline')), () => value),
  ];
  for (let round = 0; round < WARM_ROUNDS; round++) {
    for (const request of requests.toReversed()) await Promise.all(clients.map(request));
  }
  const samples = clients.map(() => requests.map((): number[] => []));
  for (const [kind, request] of requests.entries()) {
    for (let round = 0; round < options.integer('rounds'); round++) {
      for (const [side, client] of clients.entries()) {
        const startMs = performance.now();
        await request(client);
        samples[side]?.[kind]?.push(performance.now() - startMs);
      }
    }
  }
  return samples.map((kinds) => kinds.map(median));
}

/** The far client polls with local reads for a plain write, and with latest reads for the other. */
async function measureVisibility(
  { near, far }: Record<(typeof SIDES)[number], DistantClient>,
  options: Options,
): Promise<number[]> {
  const kinds = [
    { write: near.writePlain, read: far.readLocal },
    { write: near.writeLogged, read: far.readLatest },
  ];
  const medians: number[] = [];
  for (const { read, write } of kinds) {
    const samples: number[] = [];
    for (let round = 0; round < options.integer('rounds'); round++) {
      const key = createKey();
      const value = createValue(SMALL_VALUE_BYTES);
      const startMs = performance.now();
      const watch = async () => {
        const isVisible = async () => (await read(key)) === value;
        await until('the write is visible', isVisible, VISIBILITY_POLLING);
        samples.push(performance.now() - startMs);
      };
      await Promise.all([write([key], () => value), watch()]);
    }
    medians.push(median(samples));
  }
  return medians;
}

async function measureTraffic(
  client: DistantClient,
  links: LongLinks,
  options: Options,
): Promise<Pick<Figures, 'idleBytesPerSecond' | 'crossings'>> {
  const settle = () => sleep(SETTLING_ROUND_TRIPS * options.integer('round-trip-ms'));
  const countBytesDuring = async (work: () => Promise<void>) => {
    const bytesBefore = links.crossedBytes;
    await work();
    return links.crossedBytes - bytesBefore;
  };
  await settle();
  const seconds = options.positive('seconds');
  const idleBytesPerSecond = (await countBytesDuring(() => sleep(1_000 * seconds))) / seconds;
  const count = options.integer('keys');
  const crossings: number[] = [];
  for (const write of [client.writePlain, client.writeLogged]) {
    const bytes = await countBytesDuring(async () => {
      for (let done = 0; done < count; done += BATCH_WRITES) {
        const keys = createKeys(Math.min(BATCH_WRITES, count - done));
        await write(keys, () => createValue(LARGE_VALUE_BYTES));
      }
      await settle();
    });
    crossings.push(bytes / (count * LARGE_VALUE_BYTES));
  }
  return { idleBytesPerSecond, crossings };
}

function createKey(): string {
  return `key:${createValue(SMALL_VALUE_BYTES)}`;
}

function createKeys(count: number): string[] {
  return Array.from({ length: count }, createKey);
}

/** Returns text without repetitions, which the compression of Kvorum cannot shorten. */
function createValue(bytes: number): string {
  return randomBytes(bytes).toString('base64url').slice(0, bytes);
}
