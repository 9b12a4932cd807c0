// Where the processor time of a request goes: three nodes, and then one alone, are profiled while
// they serve, and what their main threads do is added up by part of the program.
//
//   npm run bench -- profile [--seconds 5] [--write]
//
// The profiler looks a thousand times a second at what a thread is doing, even if it waits for a
// processor at that moment. That happens mostly in system calls, so the part of the sockets is a
// little too large.

import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { showProgress } from '../bin/progress.js';
import { startCluster } from '../test/cluster-fixture.ts';
import { uniformReads, uniformWrites } from './cluster/commands.ts';
import { runTimed } from './figures-page.ts';
import { runClosedLoop } from './load/closed-loop.ts';
import { threadMs } from './load/processor-time.ts';
import { Records } from './workloads/records.ts';

const HELP = `npm run bench -- profile
  --seconds 5        of each load
  --write            into docs/benchmarks.md`;

const CONNECTIONS = 50;
const KEYS = 20_000;
/** Until the compilers are done with most of the code, and all keys are written. */
const WARM_UP_SECONDS = 6;

const LOADS: readonly { readonly command: 'SET' | 'GET'; readonly pipeline: number }[] = [
  { command: 'SET', pipeline: 1 },
  { command: 'SET', pipeline: 16 },
  { command: 'GET', pipeline: 1 },
  { command: 'GET', pipeline: 16 },
];

/** What is profiled, by number of nodes. */
const CLUSTERS: ReadonlyMap<number, string> = new Map([
  [3, 'µs of a request on three nodes together, N=3 R=2 W=2, 50 connections to one of them'],
  [1, 'µs of a request on one node alone, 50 connections'],
]);

/** The source, not the built program: only there each part has files of its own. */
const PROGRAM = fileURLToPath(new URL('../src/cli/kvorum.ts', import.meta.url));

/** The first whose pattern is in the place of a function. Functions of V8 and libuv have none. */
const PARTS: readonly (readonly [name: string, place: RegExp])[] = [
  ['sockets and event loop', /^$|^node:|\/src\/host\//],
  ['Redis protocol', /\/src\/server\//],
  ['replication', /\/src\/replication\//],
  ['versions', /\/src\/causality\//],
  ['messages between nodes', /\/src\/node\//],
  ['storage', /\/src\/storage\//],
  ['the rest', /./],
];
/** The names of profiles end with the numbers of process, thread and file. */
const MAIN_THREAD = /\.0\.\d+\.cpuprofile$/;
const GARBAGE = 'garbage collector, main thread';
const OTHER_THREADS = 'other threads: compilers, garbage, disk';

interface Profile {
  readonly nodes: readonly {
    readonly id: number;
    readonly callFrame: { readonly functionName: string; readonly url: string };
  }[];
  /** Microseconds of the monotonic clock. */
  readonly startTime: number;
  readonly samples: readonly number[];
  readonly timeDeltas: readonly number[];
}

/** Microseconds of one request, by part. */
type Shares = Map<string, number>;

export function run(print: (line: string) => void, args?: readonly string[]): Promise<void> {
  const measure = async (seconds: number) => {
    const tables: string[][] = [];
    for (const [nodes, title] of CLUSTERS) {
      const columns: Shares[] = [];
      for (const load of LOADS) columns.push(await profiled(load, nodes, seconds));
      tables.push([title, ...tableOf(columns)]);
    }
    return tables.flatMap((table, place) => (place === 0 ? table : ['', ...table]));
  };
  const title = 'Where the processor time of a request goes';
  return runTimed({ name: 'profile', title, help: HELP, seconds: '5', measure }, print, args);
}

async function profiled(
  load: (typeof LOADS)[number],
  nodes: number,
  seconds: number,
): Promise<Shares> {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-profile-'));
  const runtimeFlags = ['--cpu-prof', `--cpu-prof-dir=${directory}`];
  const cluster = await startCluster({ nodes, program: PROGRAM, runtimeFlags });
  const endProgress = showProgress(
    `${load.command} P=${load.pipeline}, nodes: ${nodes}`,
    () => 'profiled',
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
    const usOf = (part: keyof typeof after) => (1_000 * (after[part] - before[part])) / done;
    for (const index of cluster.nodes.keys()) await cluster.kill(index, 'SIGTERM');
    const shares: Shares = new Map();
    const files = await readdir(directory);
    for (const file of files.filter((each) => MAIN_THREAD.test(each))) {
      const profile = JSON.parse(await readFile(join(directory, file), 'utf8')) as Profile;
      addUp(profile, { fromUs, untilUs }, shares);
    }
    if (!shares.has('Redis protocol')) throw new Error('the profiles name no part of the program');
    const sum = [...shares.values()].reduce((one, other) => one + other, 0);
    for (const [part, us] of shares) shares.set(part, (us / sum) * usOf('main'));
    return shares.set(OTHER_THREADS, usOf('others'));
  } finally {
    endProgress('done');
    await cluster.stop();
    await rm(directory, { recursive: true, force: true });
  }
}

function nowUs(): number {
  return Number(process.hrtime.bigint() / 1_000n);
}

function addUp(
  { nodes, samples, startTime, timeDeltas }: Profile,
  { fromUs, untilUs }: { readonly fromUs: number; readonly untilUs: number },
  shares: Shares,
): void {
  const parts = new Map(nodes.map(({ id, callFrame }) => [id, partOf(callFrame)]));
  let us = startTime;
  for (const [place, id] of samples.entries()) {
    const delta = timeDeltas[place] as number;
    us += delta;
    const part = parts.get(id);
    if (part === undefined || us < fromUs || us > untilUs) continue;
    shares.set(part, (shares.get(part) ?? 0) + delta);
  }
}

/** Undefined while the thread has nothing to do. */
function partOf({ functionName, url }: Profile['nodes'][number]['callFrame']): string | undefined {
  if (functionName === '(idle)') return undefined;
  if (functionName === '(garbage collector)') return GARBAGE;
  return PARTS.find(([, place]) => place.test(url))?.[0];
}

function tableOf(columns: readonly Shares[]): string[] {
  const names = [...PARTS.map(([name]) => name), GARBAGE, OTHER_THREADS];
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
