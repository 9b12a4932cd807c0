// Shows that autoscaling helps. Each node gets a fixed share of a core, so that more nodes bring
// more capacity even on one machine. Cluster clients offer more pipelined SETs than three nodes can
// serve. The cluster calls a webhook for more machines, serves the load, and shrinks when it ends.

import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import type { MachineTarget } from '../src/node/control/scaling/machines.ts';
import type { ScaleReport, TopologyReport } from '../src/node/store.ts';
import {
  type RunningCluster,
  type RunningNode,
  startCluster,
} from '../test/support/cluster-fixture.ts';
import { fixed } from './cluster/markdown.ts';
import { runClosedLoop } from './load/closed-loop.ts';
import { take } from './load/request.ts';
import { createTags, fetchRoutes } from './load/slot-routing.ts';
import { describeMachine } from './machine.ts';
import { limitProcessor, withProcessorShare } from './processor-share.ts';
import { UsageError } from './usage-error.ts';
import { SHORT_COMMANDS, shortWorkload } from './workloads/short-commands.ts';

export const USAGE = '[--share 0.15] [--overload 1.3]';

type Print = (line: string) => void;

const NODES_MIN = 3;
const NODES_MAX = 6;
const TAGS = createTags(10_000);
const INTERVAL_SECONDS = 5;
const LOAD = { connections: 16, pipeline: 16, seconds: INTERVAL_SECONDS };
const WARM_UP_INTERVALS = 2;
const STEADY_INTERVALS = 3;
/** The first cooldown of the autoscaler, 2.5 times the first delay, covers the warm-up. */
const DELAY_FLAGS = ['--scale-up-after', '16s', '--scale-down-after', '16s'];
const SERVED_SHARE_MIN = 0.99;
const PHASE_MS_MAX = 300_000;

export async function run(print: Print, args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      share: { type: 'string', default: '0.15' },
      overload: { type: 'string', default: '1.3' },
    },
  });
  const share = Number(values.share);
  const overload = Number(values.overload);
  if (!(share > 0 && share <= 1)) throw new UsageError('--share must be above 0 and at most 1');
  if (!(overload > 1)) throw new UsageError('--overload must be above 1');
  print(describeMachine());
  const webhook = createServer().listen(0, '127.0.0.1').unref();
  await once(webhook, 'listening');
  const url = `http://127.0.0.1:${(webhook.address() as AddressInfo).port}/`;
  const flags = ['--scale', `${NODES_MIN}..${NODES_MAX}`, '--scale-webhook', url, ...DELAY_FLAGS];
  let experiment: Experiment | undefined;
  webhook.on('request', async (request, response) => {
    const target = (await json(request)) as MachineTarget;
    experiment?.provide(target);
    response.end();
  });
  const cluster = await startCluster({ nodes: NODES_MIN, flags, ...withProcessorShare(share) });
  try {
    experiment = new Experiment(cluster, print);
    await experiment.run(overload);
  } finally {
    webhook.close();
    await cluster.stop();
  }
}

class Experiment {
  readonly #cluster: RunningCluster;
  readonly #first: RunningNode;
  readonly #print: Print;
  readonly #stopped = new Set<string>();
  #provided: Promise<unknown> = Promise.resolve();

  constructor(cluster: RunningCluster, print: Print) {
    this.#cluster = cluster;
    this.#first = cluster.nodes[0] as RunningNode;
    this.#print = print;
  }

  /** Starts and stops nodes as the autoscaler demands. */
  provide({ nodes: wanted, gone }: MachineTarget): void {
    const cluster = this.#cluster;
    this.#provided = this.#provided.then(async () => {
      for (const node of cluster.nodes.filter(({ name }) => gone.includes(name))) {
        this.#stopped.add(node.name);
        await node.kill('SIGTERM');
      }
      const length = wanted - (cluster.nodes.length - this.#stopped.size);
      await Promise.all(Array.from({ length }, () => cluster.join().then(limitProcessor)));
    });
  }

  async run(overload: number): Promise<void> {
    for (let count = 0; count < WARM_UP_INTERVALS; count++) await this.#offer(Infinity);
    for (const node of this.#cluster.nodes) limitProcessor(node);
    let peak = 0;
    for (let count = 0; count < STEADY_INTERVALS; count++) {
      peak = Math.max(peak, await this.#offer(Infinity));
    }
    const rate = overload * peak;
    this.#print(`${NODES_MIN} nodes serve at most ${fixed(peak)} SETs a second.`);
    await this.#runUntil('has grown and serves the load', rate, (nodes, served) => {
      return nodes > NODES_MIN && served >= SERVED_SHARE_MIN * rate;
    });
    await this.#runUntil('has shrunk', peak / 50, (nodes) => nodes === NODES_MIN);
    await this.#provided;
  }

  /** Prints a line for each interval, until a goal has held for several intervals at rest. */
  async #runUntil(goal: string, rate: number, isMet: (nodes: number, served: number) => boolean) {
    this.#print(`\nClients offer ${fixed(rate)} SETs a second.`);
    const startMs = performance.now();
    for (let steadyCount = 0; steadyCount < STEADY_INTERVALS; ) {
      const served = await this.#offer(rate);
      const { nodes, why = '' } = await this.#fetch<ScaleReport>('scale');
      const { moves } = await this.#fetch<TopologyReport>('topology');
      const passedMs = performance.now() - startMs;
      const figures = `${nodes} nodes serve ${fixed((100 * served) / rate).padStart(3)} %`;
      this.#print(`${fixed(passedMs / 1_000).padStart(4)} s  ${figures}  ${why}`);
      steadyCount = moves === undefined && isMet(nodes, served) ? steadyCount + 1 : 0;
      if (passedMs > PHASE_MS_MAX) throw new Error(`timed out waiting until the cluster ${goal}`);
    }
    this.#print(`The cluster ${goal}.`);
  }

  /**
   * Offers the requests of one interval at its start, and drops those that are unsent at its end.
   * Returns the rate that was served.
   */
  async #offer(perSecond: number): Promise<number> {
    const routes = await fetchRoutes(this.#first.port, TAGS);
    const startMs = performance.now();
    const loops = [...routes].map(([port, tags]) => {
      const count = (perSecond * INTERVAL_SECONDS * tags.length) / TAGS.length;
      const workload = take(count, shortWorkload(SHORT_COMMANDS.set16, tags));
      return runClosedLoop({ ports: [port] }, workload, LOAD);
    });
    const [results] = await Promise.all([Promise.all(loops), sleep(1_000 * INTERVAL_SECONDS)]);
    const done = results.reduce((sum, { figures }) => sum + figures.done, 0);
    return (1_000 * done) / (performance.now() - startMs);
  }

  async #fetch<Body>(path: string): Promise<Body> {
    return (await (await fetch(`${this.#first.httpUrl}/v1/${path}`)).json()) as Body;
  }
}
