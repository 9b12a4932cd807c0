// Measures client latency on two nodes while the third node is faulty: it freezes (SIGSTOP leaves
// its connections open), resumes, and then replies up to 100 ms late (frozen for 100 of every 120
// ms). The faults are injected with signals, so the product needs no test hooks.
//
//   npm run bench -- slow
//   npm run bench -- slow --rate 2000 --seconds 6
//
// The first second of each fault has its own row, because it shows the cost of detection. N=3 R=2
// W=2, synced. The load is an open loop, and shares the cores with the nodes.

import { parseArgs } from 'node:util';
import {
  type RunningCluster,
  type RunningNode,
  startCluster,
} from '../test/support/cluster-fixture.ts';
import { metricsOf } from '../test/support/node-metrics.ts';
import { fillKeys, type LoadKind, type LoadResult, runLoad } from './load/background-load.ts';
import type { LoadFigures } from './load/load-figures.ts';
import { describeMachine } from './machine.ts';

const HELP = `npm run bench -- slow
  --rate 2000        requests per second, half of them reads
  --seconds 6        the duration of each phase`;

const CONNECTIONS = 8;
const STOPPED_MS = 100;
const RUNNING_MS = 20;
const LCG_MULTIPLIER = 1_664_525;

export async function run(print: (line: string) => void, args: readonly string[] = []) {
  const { values } = parseArgs({
    args: [...args],
    options: {
      rate: { type: 'string', default: '2000' },
      seconds: { type: 'string', default: '6' },
      help: { type: 'boolean', default: false },
    },
  });
  if (values.help) return print(HELP);
  print(describeMachine());
  print(`${values.rate} requests per second from the same cores, half of them reads`);
  const cluster = await startCluster({ nodes: 3 });
  try {
    await fillKeys(cluster.nodes[0]?.port as number);
    const bench = new SlowNodeBenchmark(
      cluster,
      Number(values.rate),
      Number(values.seconds),
      print,
    );
    await bench.run();
  } finally {
    process.kill(cluster.nodes[2]?.pid as number, 'SIGCONT');
    await cluster.stop();
  }
}

class SlowNodeBenchmark {
  readonly #cluster: RunningCluster;
  readonly #rate: number;
  readonly #seconds: number;
  readonly #print: (line: string) => void;
  readonly #random: () => number;
  #healthy: LoadResult | undefined;

  constructor(
    cluster: RunningCluster,
    rate: number,
    seconds: number,
    print: (line: string) => void,
  ) {
    this.#cluster = cluster;
    this.#rate = rate;
    this.#seconds = seconds;
    this.#print = print;
    let state = 1;
    this.#random = () => {
      state = (Math.imul(state, LCG_MULTIPLIER) + 1_013_904_223) >>> 0;
      return state / 2 ** 32;
    };
  }

  async run(): Promise<void> {
    const pid = this.#cluster.nodes[2]?.pid as number;
    this.#print(row('', ['p50 ms', 'p99 ms', 'p99.9 ms', 'max ms', 'p99 ratio', 'errors']));
    await this.#load(1);
    this.#healthy = await this.#phase('healthy', this.#seconds);
    process.kill(pid, 'SIGSTOP');
    await this.#phase('stopped, first second', 1);
    await this.#phase('stopped', this.#seconds);
    process.kill(pid, 'SIGCONT');
    await this.#phase('resumed, first second', 1);
    await this.#phase('healthy again', this.#seconds);
    const stutter = startStutter(pid);
    await this.#phase('slow, first second', 1);
    await this.#phase('slow', this.#seconds);
    stutter.stop();
    await this.#phase('recovered, first second', 1);
    await this.#phase('recovered', this.#seconds);
    await this.#printHedges();
  }

  async #phase(name: string, seconds: number): Promise<LoadResult> {
    const result = await this.#load(seconds);
    for (const kind of ['get', 'set'] as const) {
      this.#print(row(`${kind.toUpperCase()} ${name}`, this.#cells(kind, result[kind])));
      const { lastError } = result[kind];
      if (lastError !== '') this.#print(`     ${lastError}`);
    }
    return result;
  }

  #load(seconds: number): Promise<LoadResult> {
    const ports = this.#cluster.nodes.slice(0, 2).map(({ port }) => port);
    const options = { ports, connectionsPerPort: CONNECTIONS, perSecond: this.#rate, seconds };
    return runLoad({ ...options, deadlineMs: 1_000 }, this.#random);
  }

  #cells(kind: LoadKind, figures: LoadFigures): string[] {
    const quantiles = [0.5, 0.99, 0.999, 1].map((share) => figures.quantileMs(share));
    const healthyMs = this.#healthy?.[kind].quantileMs(0.99) ?? (quantiles[1] as number);
    const ratio = (quantiles[1] as number) / healthyMs;
    return [...quantiles.map((ms) => ms.toFixed(1)), ratio.toFixed(2), `${figures.failed}`];
  }

  async #printHedges(): Promise<void> {
    for (const node of this.#cluster.nodes.slice(0, 2) as RunningNode[]) {
      const metrics = await metricsOf(node);
      const hedges = (what: string) => metrics(`kvorum_read_hedges_total{what="${what}"}`);
      const reads = metrics('kvorum_reads_total{outcome="found"}');
      const share = ((100 * hedges('asked')) / reads).toFixed(1);
      const counts = `${hedges('asked')} hedges (${share} % of reads), ${hedges('won')} won`;
      this.#print(`${node.name}: ${counts}, ${hedges('denied')} denied, ${hedges('probe')} probes`);
    }
  }
}

/** Freezes the process most of the time, so that requests wait 50 ms on average. */
function startStutter(pid: number): { stop(): void } {
  let timer: NodeJS.Timeout;
  const stop = () => {
    process.kill(pid, 'SIGSTOP');
    timer = setTimeout(resume, STOPPED_MS);
  };
  const resume = () => {
    process.kill(pid, 'SIGCONT');
    timer = setTimeout(stop, RUNNING_MS);
  };
  stop();
  return {
    stop() {
      clearTimeout(timer);
      process.kill(pid, 'SIGCONT');
    },
  };
}

function row(name: string, cells: readonly string[]): string {
  return [name.padEnd(30), ...cells.map((cell) => cell.padStart(10))].join('');
}
