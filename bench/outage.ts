// Measures the cost of a node outage and how long the cluster takes to recover from it.
//
//   npm run bench -- outage                        3 and 5 nodes, N=3, one node down for a minute
//   npm run bench -- outage --outage 600           ten minutes
//
// One node is killed (SIGKILL) under a steady load through two other nodes, and restarted later.
// The cluster is steady again when the p99 of a second is at most 1.3 times the healthy p99. After
// the restart, the benchmark measures the time until all hints are delivered and all replicas are
// in sync. The load is an open loop, and shares the cores with the nodes.

import { parseArgs } from 'node:util';
import {
  type RunningCluster,
  type RunningNode,
  startCluster,
} from '../test/support/cluster-fixture.ts';
import { metricsOf } from '../test/support/node-metrics.ts';
import { until } from '../test/support/until.ts';
import { fillKeys, type LoadResult, runLoad } from './load/background-load.ts';
import { describeMachine } from './machine.ts';

const HELP = `npm run bench -- outage
  --rate 1500        requests per second, half of them reads
  --outage 60        the duration of the outage in seconds`;

type Print = (line: string) => void;

const CONNECTIONS = 4;
const DEADLINE_MS = 1_000;
const HEALTHY_SECONDS = 5;
const STEADY_RATIO = 1.3;
const WAIT_OPTIONS = { msMax: 900_000 };

export async function run(print: Print, args: readonly string[] = []): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      rate: { type: 'string', default: '1500' },
      outage: { type: 'string', default: '60' },
      help: { type: 'boolean', default: false },
    },
  });
  if (values.help) return print(HELP);
  const [rate, outage] = [Number(values.rate), Number(values.outage)];
  print(describeMachine());
  print(`${rate} requests per second, half of them reads; N=3 R=2 W=2, synced`);
  for (const nodes of [3, 5]) {
    await withCluster(nodes, (cluster) => new Outage(cluster, rate, print).run(outage));
  }
}

async function withCluster(nodes: number, body: (cluster: RunningCluster) => Promise<void>) {
  const cluster = await startCluster({ nodes });
  try {
    await body(cluster);
  } finally {
    await cluster.stop();
  }
}

class Outage {
  readonly #cluster: RunningCluster;
  readonly #rate: number;
  readonly #report: Print;
  readonly #victim: number;
  #failed = 0;
  #due = 0;

  constructor(cluster: RunningCluster, rate: number, report: Print) {
    this.#cluster = cluster;
    this.#rate = rate;
    this.#report = report;
    this.#victim = cluster.nodes.length - 1;
  }

  async run(seconds: number): Promise<void> {
    const { nodes } = this.#cluster;
    await fillKeys((nodes[0] as RunningNode).port);
    await this.#load(2);
    const healthyMs = p99(await this.#load(HEALTHY_SECONDS));
    [this.#failed, this.#due] = [0, 0];
    this.#row(`${nodes.length} nodes: p99 with all nodes up`, `${healthyMs.toFixed(1)} ms`);
    await this.#cluster.kill(this.#victim);
    await this.#untilSteady(healthyMs, seconds);
    this.#row('  failed requests', `${this.#failed} of ${this.#due}`);
    await this.#restartVictim();
  }

  async #untilSteady(healthyMs: number, seconds: number): Promise<void> {
    let steadyAt: number | undefined;
    const firstMs: string[] = [];
    for (let second = 1; second <= seconds; second++) {
      const ms = p99(await this.#load(1));
      if (firstMs.length < 3) firstMs.push(ms.toFixed(1));
      if (steadyAt === undefined && ms <= STEADY_RATIO * healthyMs) steadyAt = second;
    }
    this.#row('  p99 in the first seconds of the outage', `${firstMs.join(', ')} ms`);
    this.#row(`  p99 within ${STEADY_RATIO} × of normal in second`, `${steadyAt ?? 'none'}`);
  }

  async #restartVictim(): Promise<void> {
    const { nodes } = this.#cluster;
    const victim = nodes[this.#victim] as RunningNode;
    const others = nodes.filter((node) => node !== victim);
    const hints = await countPendingHints(victim, others);
    const startMs = Date.now();
    await this.#cluster.restart(this.#victim);
    this.#row('  ready again after', seconds(Date.now() - startMs));
    const load = this.#load(HEALTHY_SECONDS);
    await until(
      'hints delivered',
      async () => (await countPendingHints(victim, others)) === 0,
      WAIT_OPTIONS,
    );
    const elapsedMs = Date.now() - startMs;
    const perSecond = Math.round((1_000 * hints) / elapsedMs).toLocaleString('en');
    const delivered = `${seconds(elapsedMs)}, ${perSecond} per second`;
    this.#row(`  ${hints.toLocaleString('en')} hints delivered after`, delivered);
    const afterRestartMs = p99(await load);
    this.#row('  p99 in the seconds after the restart', `${afterRestartMs.toFixed(1)} ms`);
    const quietMs = Date.now();
    await until('all replicas are in sync', () => isInSync(victim, others, quietMs), WAIT_OPTIONS);
    this.#row('  all replicas in sync after', seconds(Date.now() - startMs));
  }

  async #load(seconds: number): Promise<LoadResult> {
    const ports = this.#cluster.nodes.slice(0, 2).map(({ port }) => port);
    const options = { ports, connectionsPerPort: CONNECTIONS, perSecond: this.#rate, seconds };
    const result = await runLoad({ ...options, deadlineMs: DEADLINE_MS }, Math.random);
    for (const { due, done } of [result.get, result.set]) {
      this.#due += due;
      this.#failed += due - done;
    }
    return result;
  }

  #row(label: string, figure: string): void {
    this.#report(row(label, figure));
  }
}

async function countPendingHints(
  { name }: RunningNode,
  others: readonly RunningNode[],
): Promise<number> {
  const sample = `kvorum_hints_pending{node="${name}"}`;
  const metrics = await Promise.all(others.map((node) => metricsOf(node)));
  return metrics.reduce((sum, metric) => sum + metric(sample, 0), 0);
}

/** Whether anti-entropy has found `node` in sync with every other node since `sinceMs`. */
async function isInSync(
  node: RunningNode,
  others: readonly RunningNode[],
  sinceMs: number,
): Promise<boolean> {
  const metric = await metricsOf(node);
  return others.every(({ name }) => {
    const sample = `kvorum_antientropy_in_sync_timestamp_seconds{node="${name}"}`;
    return metric(sample, 0) * 1_000 > sinceMs;
  });
}

function p99({ get, set }: LoadResult): number {
  return Math.max(get.quantileMs(0.99), set.quantileMs(0.99));
}

function seconds(ms: number): string {
  return `${(ms / 1_000).toFixed(1)} s`;
}

function row(label: string, figure: string): string {
  return label.padEnd(44) + figure.padStart(32);
}
