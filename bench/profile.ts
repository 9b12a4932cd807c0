// Measures the CPU time of a request by subsystem. A three-node cluster and a single node are
// profiled under load, and the samples of their main threads are summed by subsystem.
//
//   npm run bench -- profile [--seconds 5]
//
// The profiler samples a thread a thousand times per second, even while the thread waits for a
// core. That happens mostly in system calls, so the share of the sockets is slightly overstated.

import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { showProgress } from '../scripts/progress.js';
import { startCluster } from '../test/support/cluster-fixture.ts';
import { runClosedLoop } from './load/closed-loop.ts';
import { threadMs } from './load/processor-time.ts';
import { Records, uniformReads, uniformWrites } from './workloads/records.ts';

const CONNECTIONS = 50;
const KEYS = 20_000;
/** The warm-up is long enough for the JIT compiler to optimize most of the code. */
const WARM_UP_SECONDS = 6;

const LOADS: readonly { readonly command: 'SET' | 'GET'; readonly pipeline: number }[] = [
  { command: 'SET', pipeline: 1 },
  { command: 'SET', pipeline: 16 },
  { command: 'GET', pipeline: 1 },
  { command: 'GET', pipeline: 16 },
];

/** The title of each table, by number of nodes. */
const CLUSTERS: ReadonlyMap<number, string> = new Map([
  [3, 'µs per request, summed over three nodes; N=3 R=2 W=2, 50 connections to one node'],
  [1, 'µs per request on a single node, 50 connections'],
]);

/** Runs from source, because the bundle does not keep the file names of the subsystems. */
const PROGRAM = fileURLToPath(new URL('../src/cli/kvorum.ts', import.meta.url));

/** The first pattern that matches a function's URL applies. V8 and libuv frames have no URL. */
const SUBSYSTEMS: readonly (readonly [name: string, pattern: RegExp])[] = [
  ['sockets and event loop', /^$|^node:|\/src\/host\//],
  ['Redis protocol', /\/src\/server\//],
  ['replication', /\/src\/replication\//],
  ['versions', /\/src\/causality\//],
  ['messages between nodes', /\/src\/node\//],
  ['storage', /\/src\/storage\//],
  ['other', /./],
];
/** A profile's file name ends with the process id, the thread id and a sequence number. */
const MAIN_THREAD = /\.0\.\d+\.cpuprofile$/;
const GARBAGE_COLLECTOR = 'garbage collector, main thread';
const OTHER_THREADS = 'other threads: JIT, GC, disk';

interface Profile {
  readonly nodes: readonly {
    readonly id: number;
    readonly callFrame: { readonly functionName: string; readonly url: string };
  }[];
  /** Start time of the profile, in microseconds of the monotonic clock. */
  readonly startTime: number;
  readonly samples: readonly number[];
  readonly timeDeltas: readonly number[];
}

/** Microseconds per request, by subsystem. */
type Shares = Map<string, number>;

export async function run(print: (line: string) => void, args: readonly string[]): Promise<void> {
  const options = { seconds: { type: 'string', default: '5' } } as const;
  const seconds = Number(parseArgs({ args: [...args], options }).values.seconds);
  for (const [nodes, title] of CLUSTERS) {
    const columns: Shares[] = [];
    for (const load of LOADS) columns.push(await profileLoad(load, nodes, seconds));
    for (const line of [title, ...formatTable(columns), '']) print(line);
  }
}

async function profileLoad(
  load: (typeof LOADS)[number],
  nodes: number,
  seconds: number,
): Promise<Shares> {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-profile-'));
  const runtimeFlags = ['--cpu-prof', `--cpu-prof-dir=${directory}`];
  const cluster = await startCluster({ nodes, program: PROGRAM, runtimeFlags });
  const endProgress = showProgress(
    `${load.command} P=${load.pipeline}, nodes: ${nodes}`,
    () => 'profiling',
  );
  try {
    const pids = cluster.nodes.map(({ pid }) => pid as number);
    const endpoint = { ports: [cluster.nodes[0]?.port as number] };
    const records = new Records('key:', { count: KEYS, valueBytes: 100 });
    await records.load(endpoint);
    const workload = (load.command === 'SET' ? uniformWrites : uniformReads)(records);
    const options = { connections: CONNECTIONS, pipeline: load.pipeline, seconds };
    await runClosedLoop(endpoint, workload, { ...options, seconds: WARM_UP_SECONDS });
    const before = threadMs(pids);
    const fromUs = nowUs();
    const { done, wrong, lastWrongReply } = (await runClosedLoop(endpoint, workload, options))
      .figures;
    if (wrong > 0) throw new Error(lastWrongReply);
    const untilUs = nowUs();
    const after = threadMs(pids);
    const usPerRequest = (subsystem: keyof typeof after) =>
      (1_000 * (after[subsystem] - before[subsystem])) / done;
    for (const index of cluster.nodes.keys()) await cluster.kill(index, 'SIGTERM');
    const shares: Shares = new Map();
    const files = await readdir(directory);
    for (const file of files.filter((each) => MAIN_THREAD.test(each))) {
      const profile = JSON.parse(await readFile(join(directory, file), 'utf8')) as Profile;
      addSamples(profile, { fromUs, untilUs }, shares);
    }
    if (!shares.has('Redis protocol'))
      throw new Error('the profiles contain no samples of Kvorum’s source files');
    const sum = [...shares.values()].reduce((one, other) => one + other, 0);
    for (const [subsystem, us] of shares) shares.set(subsystem, (us / sum) * usPerRequest('main'));
    return shares.set(OTHER_THREADS, usPerRequest('others'));
  } finally {
    endProgress('done');
    await cluster.stop();
    await rm(directory, { recursive: true, force: true });
  }
}

function nowUs(): number {
  return Number(process.hrtime.bigint() / 1_000n);
}

function addSamples(
  { nodes, samples, startTime, timeDeltas }: Profile,
  { fromUs, untilUs }: { readonly fromUs: number; readonly untilUs: number },
  shares: Shares,
): void {
  const subsystems = new Map(nodes.map(({ id, callFrame }) => [id, subsystemOf(callFrame)]));
  let us = startTime;
  for (const [index, id] of samples.entries()) {
    const delta = timeDeltas[index] as number;
    us += delta;
    const subsystem = subsystems.get(id);
    if (subsystem === undefined || us < fromUs || us > untilUs) continue;
    shares.set(subsystem, (shares.get(subsystem) ?? 0) + delta);
  }
}

/** Returns the subsystem of a profiler sample, or undefined for samples of an idle thread. */
function subsystemOf({
  functionName,
  url,
}: Profile['nodes'][number]['callFrame']): string | undefined {
  if (functionName === '(idle)') return undefined;
  if (functionName === '(garbage collector)') return GARBAGE_COLLECTOR;
  return SUBSYSTEMS.find(([, pattern]) => pattern.test(url))?.[0];
}

function formatTable(columns: readonly Shares[]): string[] {
  const names = [...SUBSYSTEMS.map(([name]) => name), GARBAGE_COLLECTOR, OTHER_THREADS];
  const row = (name: string, values: readonly string[]) => {
    return name.padEnd(42) + values.map((value) => value.padStart(10)).join('');
  };
  const sums = columns.map((shares) => [...shares.values()].reduce((one, other) => one + other, 0));
  return [
    row(
      '',
      LOADS.map(({ command, pipeline }) => `${command} P=${pipeline}`),
    ),
    ...names.map((name) =>
      row(
        name,
        columns.map((shares) => (shares.get(name) ?? 0).toFixed(1)),
      ),
    ),
    row(
      'all',
      sums.map((sum) => sum.toFixed(1)),
    ),
  ];
}
