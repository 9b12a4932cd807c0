// Shows that autoscaling helps. Each node has a CPU quota, so that more nodes bring more capacity
// even on one machine. The load rises above what three nodes can serve. The cluster calls a webhook
// for more machines, serves the load, and shrinks after the load has fallen.

import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import type { TopologyReport } from '../../src/cluster/node/control/members/member-changes.ts';
import type { MachineTarget } from '../../src/cluster/node/control/scaling/machines.ts';
import type { ScaleReport } from '../../src/cluster/node/control/scaling/scaler.ts';
import {
  type RunningCluster,
  type RunningNode,
  startCluster,
} from '../../test/support/cluster-fixture.ts';
import { fixed, table } from '../cluster/markdown.ts';
import { writePart } from '../figures-page.ts';
import { LoadFigures } from '../load/load-figures.ts';
import { describeMachine } from '../machine.ts';
import { UsageError } from '../usage-error.ts';
import { writeAll } from '../workloads/records.ts';
import { isOk, request, writePlainKeys } from '../workloads/short-commands.ts';
import { CpuQuotas } from './cpu-quotas.ts';
import { RoutedLoad, TAGS } from './routed-load.ts';
import { type ChartPoint, drawTimeChart } from './time-chart.ts';

export const USAGE = '[--share 0.25] [--overload 1.3] [--megabytes 60] [--write]';

type Print = (line: string) => void;

const NODES_MIN = 3;
const NODES_MAX = 6;
const INTERVAL_SECONDS = 2;
const LOW_SHARE = 0.05;
const DELAY_FLAGS = ['--scale-up-after', '8s', '--scale-down-after', '10s'];
/** The run takes less than nine minutes, even if the cluster reaches none of its goals. */
const PHASE_SECONDS = { warmUp: 8, peak: 12, quiet: 14, steady: 40, growthMax: 210, allMax: 450 };
const CHART = new URL('../../docs/autoscale.svg', import.meta.url);
const CHART_IMAGE = '![The load, the nodes and the latency over time](../autoscale.svg)';

interface ClusterState extends Pick<ChartPoint, 'nodes' | 'wanted' | 'isMoving'> {
  readonly why: string;
}

interface Interval extends ClusterState, Pick<ChartPoint, 'fromSeconds' | 'toSeconds'> {
  readonly phase: string;
  readonly figures: LoadFigures;
}

export async function run(print: Print, args: readonly string[]): Promise<void> {
  const { megabytes, overload, share, write } = parseOptions(args);
  print(describeMachine());
  const quotas = new CpuQuotas(NODES_MAX, share);
  const webhook = createServer().listen(0, '127.0.0.1').unref();
  await once(webhook, 'listening');
  const url = `http://127.0.0.1:${(webhook.address() as AddressInfo).port}/`;
  const flags = ['--scale', `${NODES_MIN}..${NODES_MIN}`, '--scale-webhook', url, ...DELAY_FLAGS];
  let cluster: RunningCluster | undefined;
  let experiment: Experiment | undefined;
  webhook.on('request', async (request, response) => {
    const target = (await json(request)) as MachineTarget;
    experiment?.provide(target);
    response.end();
  });
  try {
    cluster = await startCluster({ nodes: NODES_MIN, flags: [...flags, '--memory', '256mb'] });
    experiment = new Experiment(cluster, quotas, print);
    await experiment.fill(megabytes);
    const peak = await experiment.run(overload);
    const conditions =
      `Each node has ${share} cores, and the keys have ${megabytes} MB. ` +
      `Three nodes serve at most ${fixed(peak)} requests a second.`;
    const summary = [conditions, '', ...summarize(experiment.intervals)];
    print(['', ...summary].join('\n'));
    if (write) {
      writeFileSync(CHART, drawTimeChart(experiment.intervals.map(toChartPoint)));
      writePart('autoscale', [...summary, '', CHART_IMAGE], true);
    }
  } finally {
    webhook.close();
    await cluster?.stop();
  }
}

function parseOptions(args: readonly string[]) {
  const { values } = parseArgs({
    args: [...args],
    options: {
      share: { type: 'string', default: '0.25' },
      overload: { type: 'string', default: '1.3' },
      megabytes: { type: 'string', default: '60' },
      write: { type: 'boolean', default: false },
    },
  });
  const share = Number(values.share);
  const overload = Number(values.overload);
  const megabytes = Number(values.megabytes);
  if (!(share > 0 && share <= 1)) throw new UsageError('--share must be above 0 and at most 1');
  if (!(overload > 1)) throw new UsageError('--overload must be above 1');
  if (!(megabytes >= 0)) throw new UsageError('--megabytes must be 0 or more');
  return { share, overload, megabytes, write: values.write };
}

class Experiment {
  readonly intervals: Interval[] = [];
  readonly #cluster: RunningCluster;
  readonly #first: RunningNode;
  readonly #quotas: CpuQuotas;
  readonly #print: Print;
  readonly #load: RoutedLoad;
  readonly #stopped = new Set<string>();
  #provided: Promise<unknown> = Promise.resolve();
  #state: ClusterState = { nodes: NODES_MIN, wanted: NODES_MIN, isMoving: false, why: '' };
  #isRunning = true;

  constructor(cluster: RunningCluster, quotas: CpuQuotas, print: Print) {
    this.#cluster = cluster;
    this.#first = cluster.nodes[0] as RunningNode;
    this.#quotas = quotas;
    this.#print = print;
    this.#load = new RoutedLoad(this.#first.port);
  }

  /** Starts and stops nodes as the autoscaler demands. A node starts without its quota. */
  provide({ nodes: wanted, gone }: MachineTarget): void {
    const cluster = this.#cluster;
    const add = async () => this.#quotas.limit(await cluster.join());
    this.#provided = this.#provided.then(async () => {
      if (!this.#isRunning) return;
      for (const node of cluster.nodes) {
        if (!gone.includes(node.name) || this.#stopped.has(node.name)) continue;
        this.#stopped.add(node.name);
        await node.kill('SIGTERM');
      }
      const length = wanted - (cluster.nodes.length - this.#stopped.size);
      await Promise.all(Array.from({ length }, add));
    });
  }

  /** Writes the keys of the load, and other keys whose values do not compress. */
  async fill(megabytes: number): Promise<void> {
    const endpoint = { ports: this.#cluster.nodes.map(({ port }) => port) };
    const write = (index: number) => {
      return request(['SET', `other:${index}`, randomBytes(1_000).toString('latin1')], isOk);
    };
    await writeAll(endpoint, { count: 1_000 * megabytes, write });
    await writePlainKeys(endpoint, TAGS);
  }

  /** Returns the peak rate of the first nodes. */
  async run(overload: number): Promise<number> {
    const { allMax, growthMax, quiet } = PHASE_SECONDS;
    const peak = await this.#measurePeak();
    const watching = this.#watch();
    try {
      while (this.#seconds < quiet) await this.#offer('before', LOW_SHARE * peak);
      const connection = await this.#cluster.connect(0);
      await connection.send('CONFIG', 'SET', 'scale', `${NODES_MIN}..${NODES_MAX}`);
      connection.close();
      const isGrown = (nodes: number) => nodes > NODES_MIN;
      await this.#offerUntil(['growing', 'grown'], overload * peak, isGrown, quiet + growthMax);
      const isShrunk = (nodes: number) => nodes === NODES_MIN;
      await this.#offerUntil(['shrinking', 'shrunk'], LOW_SHARE * peak, isShrunk, allMax);
      await sleep(1_000);
    } finally {
      this.#isRunning = false;
      await Promise.all([watching, this.#provided]);
      this.#load.close();
    }
    const wrong = this.intervals.find(({ figures }) => figures.wrong > 0);
    if (wrong !== undefined) throw new Error(wrong.figures.lastWrongReply);
    return peak;
  }

  async #measurePeak(): Promise<number> {
    await this.#load.refreshRoutes();
    await this.#load.offer(Infinity, PHASE_SECONDS.warmUp);
    for (const node of this.#cluster.nodes) this.#quotas.limit(node);
    // The best interval counts, because compactions of the new data slow down some of them.
    let peak = 0;
    for (let seconds = 0; seconds < PHASE_SECONDS.peak; seconds += INTERVAL_SECONDS) {
      const { done } = await this.#load.offer(Infinity, INTERVAL_SECONDS);
      peak = Math.max(peak, done / INTERVAL_SECONDS);
    }
    return peak;
  }

  get #seconds(): number {
    return this.intervals.length * INTERVAL_SECONDS;
  }

  /** Offers a rate until the cluster has rested at its goal for a while, or the time is up. */
  async #offerUntil(
    [changing, changed]: readonly [string, string],
    rate: number,
    isGoal: (nodes: number) => boolean,
    endSeconds: number,
  ): Promise<void> {
    for (let steady = 0; steady < PHASE_SECONDS.steady && this.#seconds < endSeconds;) {
      const { isMoving, nodes, wanted } = this.#state;
      const hasMoved = this.intervals.some((each) => each.phase === changing && each.isMoving);
      const isAtGoal = hasMoved && !isMoving && nodes === wanted && isGoal(nodes);
      steady = isAtGoal ? steady + INTERVAL_SECONDS : 0;
      await this.#offer(isAtGoal ? changed : changing, rate);
    }
  }

  async #offer(phase: string, rate: number): Promise<void> {
    const fromSeconds = this.#seconds;
    const wasMoving = this.#state.isMoving;
    const figures = await this.#load.offer(rate, INTERVAL_SECONDS);
    const { nodes, why } = this.#state;
    const isMoving = wasMoving || this.#state.isMoving;
    const toSeconds = fromSeconds + INTERVAL_SECONDS;
    this.intervals.push({ ...this.#state, isMoving, fromSeconds, toSeconds, phase, figures });
    const failures = `${fixed(figures.failed)} of ${fixed(figures.due)} requests fail`;
    this.#print(`${fixed(toSeconds).padStart(4)} s  ${nodes} nodes, ${failures}; ${why}`);
  }

  async #watch(): Promise<void> {
    while (this.#isRunning) {
      const { wanted, why = '' } = await this.#fetch<ScaleReport>('scale');
      const { members, moves } = await this.#fetch<TopologyReport>('topology');
      const present = members.filter(({ state }) => state !== 'gone' && state !== 'lost');
      const isMoving = moves !== undefined || present.some(({ state }) => state !== 'in');
      if (isMoving || this.#state.isMoving) await this.#load.refreshRoutes();
      this.#state = { nodes: present.length, wanted, isMoving, why };
      await sleep(1_000);
    }
  }

  async #fetch<Body>(path: string): Promise<Body> {
    return (await (await fetch(`${this.#first.httpUrl}/v1/${path}`)).json()) as Body;
  }
}

function toChartPoint({ figures, ...interval }: Interval): ChartPoint {
  return {
    ...interval,
    offered: figures.due / INTERVAL_SECONDS,
    served: figures.done / INTERVAL_SECONDS,
    medianMs: figures.quantileMs(0.5),
    p99Ms: figures.quantileMs(0.99),
  };
}

function summarize(intervals: readonly Interval[]): string[] {
  const rows = [...Map.groupBy(intervals, ({ phase }) => phase)].map(([phase, own]) => {
    const figures = own.reduce((sum, each) => sum.plus(each.figures), new LoadFigures());
    const seconds = own.length * INTERVAL_SECONDS;
    return [
      phase,
      fixed(seconds),
      fixed(own.filter(({ isMoving }) => isMoving).length * INTERVAL_SECONDS),
      `${own.at(-1)?.nodes}`,
      fixed(figures.due / seconds),
      `${fixed((100 * figures.done) / figures.due, 1)} %`,
      fixed(figures.quantileMs(0.5), 1),
      fixed(figures.quantileMs(0.99)),
    ];
  });
  const header = [
    'phase',
    'seconds',
    'moving',
    'nodes',
    'offered',
    'served',
    'median ms',
    'p99 ms',
  ];
  return table([header, ...rows]);
}
