// Sends more requests than three nodes can serve: an open loop at one, two and three times the
// peak rate, half reads and half writes (N=3 R=2 W=2, synced), as from many independent users.
//
//   npm run bench -- overload
//   npm run bench -- overload --seconds 10 --deadline 500
//
//   goodput     replies within the deadline per second, and as a percentage of the peak
//   shed        rejected with TRYAGAIN and not executed
//   late        answered after the deadline, or not at all
//   downs       how often a node marked a peer as down; these are all false positives
//
// If taskset is installed, the load generator runs alone on the last core and the nodes share the
// other cores. Without taskset, the generator competes with the nodes, which then get less CPU time
// at three times the peak rate than at the peak.

import { spawnSync } from 'node:child_process';
import { availableParallelism } from 'node:os';
import { parseArgs } from 'node:util';
import {
  type NodeSite,
  type RunningCluster,
  startCluster,
} from '../test/support/cluster-fixture.ts';
import { metricsOf } from '../test/support/node-metrics.ts';
import { fillKeys, type LoadResult, runLoad } from './load/background-load.ts';
import type { LoadFigures } from './load/load-figures.ts';
import { describeMachine } from './machine.ts';

const HELP = `npm run bench -- overload
  --seconds 8        the duration of each phase
  --deadline 500     milliseconds after which a reply counts as late
  --connections 24   the number of connections to each node
  --peak 0           the peak goodput per second; 0 measures it first`;

const FIRST_RATE = 4_000;
const STEP = 1.2;
const STEP_SECONDS = 4;
/** The warm-up is long enough for the JIT compiler to optimize the code. */
const WARM_UP_SECONDS = 15;
/**
 * The search for the peak ends when this share of requests or less is answered in time, twice in a
 * row.
 */
const PAST_PEAK = 0.8;
const MULTIPLES = [1, 2, 3];
const RECOVERY_SECONDS_MAX = 15;
/** The cluster has recovered when it answers this share of a second's requests in time. */
const RECOVERED = 0.99;

export async function run(print: (line: string) => void, args: readonly string[] = []) {
  const { values } = parseArgs({
    args: [...args],
    options: {
      seconds: { type: 'string', default: '8' },
      deadline: { type: 'string', default: '500' },
      connections: { type: 'string', default: '24' },
      peak: { type: 'string', default: '0' },
      help: { type: 'boolean', default: false },
    },
  });
  if (values.help) return print(HELP);
  print(describeMachine());
  const sites = pinToCores(3);
  print(
    sites === undefined
      ? 'the generator shares the cores of the nodes'
      : 'the generator has its own core',
  );
  const runtimeFlags = ['--max-old-space-size=512'];
  const cluster = await startCluster({ nodes: 3, runtimeFlags, ...(sites && { sites }) });
  try {
    await fillKeys(cluster.nodes[0]?.port as number);
    const bench = new OverloadBenchmark(cluster, print, {
      connections: Number(values.connections),
      deadlineMs: Number(values.deadline),
    });
    await bench.run(Number(values.peak), Number(values.seconds));
  } finally {
    await cluster.stop();
  }
}

interface OverloadOptions {
  readonly connections: number;
  readonly deadlineMs: number;
}

class OverloadBenchmark {
  readonly #cluster: RunningCluster;
  readonly #print: (line: string) => void;
  readonly #options: OverloadOptions;
  #state = 1;

  constructor(cluster: RunningCluster, print: (line: string) => void, options: OverloadOptions) {
    this.#cluster = cluster;
    this.#print = print;
    this.#options = options;
  }

  async run(knownPeak: number, seconds: number): Promise<void> {
    this.#print(row('', ['due/s', 'goodput/s', 'of peak', 'p50 ms', 'p99 ms', 'shed', 'late']));
    await this.#load(FIRST_RATE, WARM_UP_SECONDS);
    const peak = knownPeak === 0 ? await this.#findPeak() : knownPeak;
    for (const multiple of MULTIPLES) {
      const result = await this.#load(peak * multiple, seconds);
      this.#printResult(`${multiple}×`, result, seconds, peak);
    }
    this.#print(`recovery  ${await this.#recoverySeconds(peak / 2)}`);
    await this.#printNodeMetrics();
  }

  /**
   * Raises the rate until the nodes fall behind, and returns the highest goodput.
   */
  async #findPeak(): Promise<number> {
    let peak = 0;
    let misses = 0;
    for (let rate = FIRST_RATE; misses < 2; rate *= STEP) {
      const result = await this.#load(rate, STEP_SECONDS);
      const goodput = inTime(result) / STEP_SECONDS;
      peak = Math.max(peak, goodput);
      this.#printResult('ramp', result, STEP_SECONDS, peak);
      misses = goodput < PAST_PEAK * rate ? misses + 1 : 0;
    }
    return peak;
  }

  /**
   * Measures the seconds from the end of the overload until a moderate load is served normally for
   * one second.
   */
  async #recoverySeconds(rate: number): Promise<string> {
    for (let second = 1; second <= RECOVERY_SECONDS_MAX; second++) {
      const result = await this.#load(rate, 1);
      const due = result.get.due + result.set.due;
      if (inTime(result) >= RECOVERED * due) return `within ${second} s at half the peak`;
    }
    return `not within ${RECOVERY_SECONDS_MAX} s at half the peak`;
  }

  #load(rate: number, seconds: number): Promise<LoadResult> {
    const { connections: connectionsPerPort, deadlineMs } = this.#options;
    const ports = this.#cluster.nodes.map(({ port }) => port);
    const options = { ports, connectionsPerPort, perSecond: Math.round(rate), seconds, deadlineMs };
    return runLoad(options, () => this.#random());
  }

  #printResult(name: string, result: LoadResult, seconds: number, peak: number): void {
    for (const [kind, figures] of [['all', combine(result)], ...Object.entries(result)] as const) {
      if (name === 'ramp' && kind !== 'all') continue;
      this.#print(row(`${name} ${kind}`, formatCells(figures, seconds, peak)));
      if (figures.lastError !== '') this.#print(`     ${figures.lastError}`);
    }
  }

  async #printNodeMetrics(): Promise<void> {
    let downs = 0;
    for (const node of this.#cluster.nodes) {
      const metrics = await metricsOf(node);
      const refused = (kind: string) => metrics(`kvorum_requests_refused_total{class="${kind}"}`);
      const limit = metrics('kvorum_requests_under_way_limit');
      downs += metrics('kvorum_member_downs_total');
      const counts = `rejected ${refused('read')} reads, ${refused('write')} writes`;
      this.#print(`${node.name}         ${counts}; concurrency limit ${limit}`);
    }
    this.#print(`downs      ${downs}`);
  }

  #random(): number {
    this.#state = (Math.imul(this.#state, 1_664_525) + 1_013_904_223) >>> 0;
    return this.#state / 2 ** 32;
  }
}

/**
 * Pins this process to the last core, and returns sites that run the nodes on the other cores.
 * Returns undefined without taskset.
 */
function pinToCores(nodes: number): NodeSite[] | undefined {
  const last = availableParallelism() - 1;
  const moved = spawnSync('taskset', ['-cp', `${last}`, `${process.pid}`]);
  if (last === 0 || moved.status !== 0) return undefined;
  const launcher = ['taskset', '-c', last === 1 ? '0' : `0-${last - 1}`];
  const site = { host: '127.0.0.1', peerHost: '127.0.0.1', launcher };
  return new Array<NodeSite>(nodes).fill(site);
}

function inTime({ get, set }: LoadResult): number {
  return get.inTime + set.inTime;
}

function combine({ get, set }: LoadResult): LoadFigures {
  return get.plus(set);
}

function formatCells(figures: LoadFigures, seconds: number, peak: number): string[] {
  const { due, inTime, shed } = figures;
  const late = due - inTime - shed;
  const perSecond = inTime / seconds;
  return [
    (due / seconds).toFixed(0),
    perSecond.toFixed(0),
    `${((100 * perSecond) / peak).toFixed(0)} %`,
    figures.quantileMs(0.5).toFixed(1),
    figures.quantileMs(0.99).toFixed(1),
    `${shed}`,
    `${late}`,
  ];
}

function row(name: string, cells: readonly string[]): string {
  return [name.padEnd(10), ...cells.map((cell) => cell.padStart(10))].join('');
}
