// Measures the commands that need a leader beside redis-server with two synced replicas, with the
// CPU time that a request costs the leader and a follower, and how long faults of the leader stall
// these commands.

import { runClosedLoop } from '../load/closed-loop.ts';
import { processorMs } from '../load/processor-time.ts';
import { take } from '../load/request.ts';
import { median } from '../median.ts';
import { JobQueue, loadBullmq } from '../workloads/job-queue.ts';
import { COMMAND_ROWS, type CommandRow, KEY_COUNT } from '../workloads/leader-commands.ts';
import type { BenchmarkRun, ClusterBenchmark } from './benchmark-run.ts';
import { FAULTS, measureFaults } from './leader-faults.ts';
import { fixed, table } from './markdown.ts';
import { findLeader, KvorumSystem, type System } from './systems.ts';
import { warmUp } from './warm-up.ts';

const ROWS = [...(Object.keys(COMMAND_ROWS) as (keyof typeof COMMAND_ROWS)[]), 'jobs', 'latency'];
const ALL_ROWS = [...ROWS, ...Object.keys(FAULTS)];
const HEADER = ['work', 'Kvorum', 'rival', '÷', 'leader µs', 'follower µs'];

interface Pair {
  readonly run: BenchmarkRun;
  readonly kvorum: KvorumSystem;
  readonly rival: System;
}

/** Runs one round on a system, and returns the number of its operations. */
type Round = (system: System) => Promise<number>;

export const targets: ClusterBenchmark = {
  name: 'targets',
  title: 'Commands that need a leader',
  defaults: {
    only: ALL_ROWS.join(),
    systems: '3,valkey',
    jobs: '1000',
    memory: 'default',
    connections: '50',
    'connect-to': 'all',
    rounds: '3',
    seconds: '1',
    valkey: 'redis-server',
  },
  async measure(run) {
    const names = run.options.subset('only', ALL_ROWS);
    const compared = names.filter((name) => ROWS.includes(name));
    const faults = Object.entries(FAULTS).flatMap(([name, fault]) =>
      names.includes(name) ? [fault] : [],
    );
    const lines = compared.length > 0 ? await measureBesideRival(run, compared) : [];
    if (faults.length === 0) return lines;
    await run.stopSystems();
    if (lines.length > 0) lines.push('');
    return [...lines, ...(await measureFaults(run, faults))];
  },
};

async function measureBesideRival(run: BenchmarkRun, names: readonly string[]): Promise<string[]> {
  const [kvorum, rival] = await run.startSystems();
  if (!(kvorum instanceof KvorumSystem) || rival === undefined) {
    throw run.options.invalid('systems', 'a Kvorum cluster and a rival, such as 3,valkey');
  }
  const pair = { run, kvorum, rival };
  const rows: string[][] = [];
  for (const name of names) {
    if (name === 'jobs') rows.push(await measureJobs(pair));
    else if (name === 'latency') rows.push(await measureLatency(pair));
    else rows.push(await measureCommand(pair, COMMAND_ROWS[name as keyof typeof COMMAND_ROWS]));
  }
  const conditions = `Operations per second; the rival is ${rival.name}. ${run.loadConditions}`;
  return [conditions, '', ...table([HEADER, ...rows])];
}

async function measureCommand(pair: Pair, row: CommandRow): Promise<string[]> {
  const { run, kvorum, rival } = pair;
  const { label, pipeline, workload } = row;
  for (const system of row === COMMAND_ROWS.get ? [kvorum, rival] : []) {
    const writes = take(KEY_COUNT, COMMAND_ROWS.set.workload);
    await run.prepare(label, { system, workload: writes }, { pipeline });
  }
  const connections = run.options.integer('connections');
  const load = { connections, pipeline, seconds: run.options.positive('seconds') };
  return await compare(pair, label, async (system) => {
    const { figures } = await runClosedLoop(system, workload, load);
    run.recordProblems(`${system.name}: ${label}`, figures);
    return figures.done;
  });
}

async function measureJobs(pair: Pair): Promise<string[]> {
  const { options } = pair.run;
  const [count, concurrency] = [options.integer('jobs'), options.integer('connections')];
  const bullmq = await loadBullmq();
  const queues = new Map<System, JobQueue>();
  for (const system of [pair.kvorum, pair.rival]) {
    queues.set(system, new JobQueue(bullmq, { port: system.ports[0] as number, concurrency }));
  }
  try {
    return await compare(pair, 'BullMQ jobs', async (system) => {
      await queues.get(system)?.pass(count);
      return count;
    });
  } finally {
    await Promise.all([...queues.values()].map((queue) => queue.close()));
  }
}

/** Warms both systems up, and measures them in alternating rounds. */
async function compare({ run, kvorum, rival }: Pair, label: string, round: Round) {
  const time = async (system: System) => {
    run.activity = `${system.name}: ${label}`;
    const startMs = performance.now();
    const count = await round(system);
    return { count, rate: (1_000 * count) / (performance.now() - startMs) };
  };
  for (const system of [kvorum, rival]) await warmUp(system, async () => (await time(system)).rate);
  // If no node leads a group yet, all nodes have the same role.
  const leader = (await findLeader(kvorum.servers)) ?? kvorum.servers[0];
  const followers = kvorum.servers.filter((node) => node !== leader);
  const readCpuMs = () => ({
    leader: processorMs([leader?.pid as number]),
    follower: processorMs(followers.map(({ pid }) => pid as number)) / followers.length,
  });
  const rates = { own: [] as number[], rival: [] as number[] };
  const sums = { count: 0, leaderMs: 0, followerMs: 0 };
  for (let left = run.options.integer('rounds'); left > 0; left--) {
    const before = readCpuMs();
    const { count, rate } = await time(kvorum);
    const after = readCpuMs();
    sums.count += count;
    sums.leaderMs += after.leader - before.leader;
    sums.followerMs += after.follower - before.follower;
    rates.own.push(rate);
    rates.rival.push((await time(rival)).rate);
  }
  const [own, theirs] = [median(rates.own), median(rates.rival)];
  const costs = [sums.leaderMs, sums.followerMs].map((ms) => fixed((1_000 * ms) / sums.count));
  return [label, fixed(own), fixed(theirs), fixed(own / theirs, 2), ...costs];
}

/** Compares the median latencies of one connection, as a mean over the nodes. */
async function measureLatency({ run, kvorum, rival }: Pair): Promise<string[]> {
  const load = { connections: 1, pipeline: 1, seconds: run.options.positive('seconds') };
  const sumOfMedians = async (system: System, { label, workload }: CommandRow) => {
    const { ports, waitsForReplica } = system;
    run.activity = `${system.name}: latency`;
    await warmUp(system, async () => (await runClosedLoop(system, workload, load)).figures.done);
    let sumMs = 0;
    for (const port of ports) {
      const { figures } = await runClosedLoop({ ports: [port], waitsForReplica }, workload, load);
      run.recordProblems(`${system.name}: latency of ${label}`, figures);
      sumMs += figures.quantileMs(0.5);
    }
    return sumMs;
  };
  const cells = ['latency of a lone INCR ÷ a lone SET'];
  for (const system of [kvorum, rival]) {
    const incrementMs = await sumOfMedians(system, COMMAND_ROWS.incr);
    cells.push(fixed(incrementMs / (await sumOfMedians(system, COMMAND_ROWS.set)), 2));
  }
  return cells;
}
