// npm run bench -- cost: prints the heap bytes, the traffic, the syncs and the CPU time of each
// kind of command, and where the heap bytes and the CPU time are spent.

import { parseArgs } from 'node:util';
import { showProgress } from '../../scripts/progress.js';
import { fixed, table } from '../cluster/markdown.ts';
import { UsageError } from '../usage-error.ts';
import { COMMAND_KINDS } from './command-kinds.ts';
import {
  CONNECTIONS,
  type Cost,
  CostMeter,
  ENTRY_POINTS,
  JOBS,
  REPLICAS,
  ROLES,
} from './cost-meter.ts';
import { cpuSamples, GROUPINGS, heapSamples, type Sample, sumShares } from './profile-shares.ts';

const KINDS = { ...COMMAND_KINDS, job: JOBS };
type KindName = keyof typeof KINDS;
const NAMES = Object.keys(KINDS) as KindName[];
const DEFAULT_NAMES = Object.keys(COMMAND_KINDS) as KindName[];

export const USAGE = `[KIND …] [options]
  KIND              ${NAMES.join(', ')}
                    mget and mset have 20 keys, exec has two counters, and list is LPUSH with RPOP
                    job is an empty job of BullMQ; the default is all other kinds
  --top 10          the number of functions, files, folders and stages; 0 takes no profiles
  --cpu             also lists where the main thread spends its time; a busy machine
                    overstates the share of system calls
  --profile leader  the node that is profiled: leader or follower
  --connect leader  the node to which the clients connect: leader, follower or all
  --nodes 3         with more nodes, each leads a group and forwards most commands
  --pipeline 16     the number of operations that a connection sends at once
  --connections 50  the number of connections; 1 with --pipeline 1 is a lone client
  --scale 1         multiplies the number of operations; CPU times settle at about 5
  --memory 1gb      the memory of each node`;

const OPTIONS = {
  top: { type: 'string', default: '10' },
  cpu: { type: 'boolean', default: false },
  profile: { type: 'string', default: 'leader' },
  connect: { type: 'string', default: 'leader' },
  nodes: { type: 'string', default: '3' },
  pipeline: { type: 'string', default: '16' },
  connections: { type: 'string', default: `${CONNECTIONS}` },
  scale: { type: 'string', default: '1' },
  memory: { type: 'string', default: '1gb' },
} as const;

const HEADER = [
  'kind',
  'leader: heap bytes',
  'main thread, µs',
  'other threads, µs',
  'follower: heap bytes',
  'main thread, µs',
  'bytes between nodes',
  'bytes logged',
  'frames',
  'syncs',
  'commands in a batch',
];

export async function run(print: (line: string) => void, args: readonly string[]): Promise<void> {
  const options = parseOptions(args);
  const rows = [HEADER];
  const meter = await CostMeter.start(options);
  try {
    for (const name of options.names) {
      const endProgress = showProgress(name, () => 'measuring');
      const load = { ...options, kind: KINDS[name] };
      const cost = await meter
        .warmUp(load)
        .then(() => meter.measure(load))
        .finally(() => endProgress('done'));
      rows.push(formatCost(name, cost));
      if (options.top === 0) continue;
      for (const line of await profile(meter, name, cost, options)) print(line);
    }
  } finally {
    await meter.stop();
  }
  const { connect, connections, nodes, pipeline } = options;
  const target = connect === 'all' ? `all ${nodes} nodes` : `a ${connect} among ${nodes} nodes`;
  const jobs = options.names.includes('job') ? `; jobs have a concurrency of ${CONNECTIONS}` : '';
  print(`Per operation; ${connections} connections to ${target}, P=${pipeline}${jobs}\n`);
  for (const line of table(rows)) print(line);
}

function parseOptions(args: readonly string[]) {
  const { values, positionals } = parseArgs({
    args: [...args],
    options: OPTIONS,
    allowPositionals: true,
  });
  const names = positionals.map((name) => parseChoice('a kind', name, NAMES));
  return {
    names: names.length === 0 ? DEFAULT_NAMES : names,
    top: parseNumber('--top', values.top, 0),
    cpu: values.cpu,
    profile: parseChoice('--profile', values.profile, ROLES),
    connect: parseChoice('--connect', values.connect, ENTRY_POINTS),
    nodes: Math.floor(parseNumber('--nodes', values.nodes, REPLICAS)),
    pipeline: parseNumber('--pipeline', values.pipeline, 1),
    connections: Math.floor(parseNumber('--connections', values.connections, 1)),
    scale: parseNumber('--scale', values.scale, 0.01),
    memory: values.memory,
  };
}

function parseChoice<Choice extends string>(
  what: string,
  text: string,
  choices: readonly Choice[],
): Choice {
  if (choices.includes(text as Choice)) return text as Choice;
  throw new UsageError(`${what} must be one of ${choices.join(', ')}, not "${text}"`);
}

function parseNumber(flag: string, text: string, min: number): number {
  const number = Number(text);
  if (Number.isFinite(number) && number >= min) return number;
  throw new UsageError(`${flag} must be a number of at least ${min}, not "${text}"`);
}

/** Profiling disturbs the counts, so each profile gets a separate round of operations. */
async function profile(
  meter: CostMeter,
  name: KindName,
  cost: Cost,
  { top, cpu, profile: role, ...load }: ReturnType<typeof parseOptions>,
): Promise<string[]> {
  const roles = await meter.findRoles();
  const work = () => meter.send({ ...load, kind: KINDS[name] }, roles);
  const { heapBytes, mainThreadUs } = cost[role];
  const allocations = heapSamples(await roles[role].profileHeap(work));
  const lines = formatShares(`${name}: heap bytes of the ${role}`, allocations, top, (share) =>
    fixed(share * heapBytes),
  );
  if (!cpu) return lines;
  const ticks = cpuSamples(await roles[role].profileCpu(work));
  return lines.concat(
    formatShares(`${name}: µs of the ${role}`, ticks, top, (share) =>
      fixed(share * mainThreadUs, 2),
    ),
  );
}

function formatShares(
  title: string,
  samples: readonly Sample[],
  top: number,
  format: (share: number) => string,
): string[] {
  return GROUPINGS.flatMap((grouping) => {
    const largest = sumShares(samples, grouping).slice(0, top);
    const lines = largest.map(([name, share]) => `${format(share).padStart(8)}  ${name}`);
    return [`${title}, by ${grouping}`, ...lines, ''];
  });
}

function formatCost(name: KindName, cost: Cost): string[] {
  const { leader, follower, peerBytes, loggedBytes, frames, syncs, batchSize } = cost;
  return [
    name,
    fixed(leader.heapBytes),
    fixed(leader.mainThreadUs, 1),
    fixed(leader.otherThreadsUs, 1),
    fixed(follower.heapBytes),
    fixed(follower.mainThreadUs, 1),
    fixed(peerBytes),
    fixed(loggedBytes),
    fixed(frames, 3),
    fixed(syncs, 3),
    fixed(batchSize, 1),
  ];
}
