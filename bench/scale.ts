// Measures how long a cluster takes to scale out when its traffic doubles.
//
//   npm run bench -- scale
//
// A cluster that may scale from three to six nodes is overloaded by twice its usual traffic. It
// reports its desired size, and the missing nodes are started immediately. The cluster is stable
// when no slot is moving and no node's utilization exceeds 70 %.
//
// All nodes share this machine, so more nodes are no faster. A node's utilization is derived from
// its request rate (`scale-requests`).

import { parseArgs } from 'node:util';
import type { ClusterStatus, ScaleReport, TopologyReport } from '../src/node/store.ts';
import { BulkKeys } from '../test/support/bulk-keys.ts';
import { BulkLoad } from '../test/support/bulk-load.ts';
import {
  type RunningCluster,
  type RunningNode,
  startCluster,
} from '../test/support/cluster-fixture.ts';
import { fillKeys, runLoad } from './load/background-load.ts';
import { describeMachine } from './machine.ts';

const HELP = `npm run bench -- scale
  --keys 1000000     the number of keys, with 100-byte values
  --after 120        seconds for which the load must be high (scale-up-after)`;

type Print = (line: string) => void;

const NODES = 3;
/** The request rate at which a node counts as fully utilized. */
const NODE_CAPACITY = 500;
/** The initial nodes are 50 % utilized at this rate. */
const RATE = (NODES * NODE_CAPACITY) / 2;
const INTERVAL = { connectionsPerPort: 2, seconds: 5, deadlineMs: 1_000 };
const STEADY_INTERVALS = 4;
const BUSY_MAX = 0.7;
const POLL_MS = 500;
/** After its start, a cluster does not scale for this multiple of `--after`. */
const COOLDOWN_FACTOR = 2.6;
const INTERVALS_MAX = 240;

export async function run(print: Print, args: readonly string[] = []): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      keys: { type: 'string', default: '1000000' },
      after: { type: 'string', default: '120' },
      help: { type: 'boolean', default: false },
    },
  });
  if (values.help) return print(HELP);
  const [keys, after] = [Number(values.keys), Number(values.after)];
  print(describeMachine());
  const report = (label: string, figure: string) => print(label.padEnd(56) + figure.padStart(36));
  const flags = ['--scale', `${NODES}..${2 * NODES}`, '--scale-requests', String(NODE_CAPACITY)];
  const cluster = await startCluster({
    nodes: NODES,
    flags: [...flags, '--scale-up-after', `${after}s`],
  });
  try {
    await new Doubling(cluster, report).run(keys, COOLDOWN_FACTOR * 1_000 * after);
  } finally {
    await cluster.stop();
  }
}

class Doubling {
  readonly #cluster: RunningCluster;
  readonly #report: (label: string, figure: string) => void;
  /** The client ports of the nodes that are ready. */
  readonly #ports: number[];

  constructor(cluster: RunningCluster, report: (label: string, figure: string) => void) {
    this.#cluster = cluster;
    this.#report = report;
    this.#ports = cluster.nodes.map(({ port }) => port);
  }

  async run(count: number, cooldownMs: number): Promise<void> {
    const ports = [...this.#ports];
    const keys = new BulkKeys({ count, valueBytes: 100, seed: 1 });
    await new BulkLoad(keys, ports).write();
    await fillKeys(ports[0] as number);
    // Restart the nodes, or the autoscaler would count these writes as traffic for minutes.
    for (const index of ports.keys()) {
      await this.#cluster.kill(index, 'SIGTERM');
      await this.#cluster.restart(index);
    }
    const cooldownEndMs = Date.now() + cooldownMs;
    const isDone = (intervals: number) => () => intervals-- <= 0;
    await this.#load(RATE, () => Date.now() >= cooldownEndMs);
    const nodes = `${NODES} nodes with ${count.toLocaleString('en')} keys`;
    this.#report(
      `${nodes}, ${RATE} requests per second: p99`,
      await this.#load(RATE, isDone(STEADY_INTERVALS)),
    );

    const startMs = Date.now();
    const since = () => `${((Date.now() - startMs) / 1_000).toFixed(1)} s`;
    let isStable = false;
    const growing = this.#grow(since).then(() => {
      isStable = true;
    });
    const meanwhile = await this.#load(2 * RATE, () => isStable);
    await growing;
    this.#report('  p99 meanwhile', meanwhile);
    this.#report('  p99 afterwards', await this.#load(2 * RATE, isDone(STEADY_INTERVALS)));
  }

  /** Starts the nodes that the cluster requests, and waits until it is stable. */
  async #grow(since: () => string): Promise<void> {
    const { nodes } = this.#cluster;
    let wanted = nodes.length;
    while (wanted <= nodes.length) {
      await pause();
      wanted = (await this.#fetch<ScaleReport>('scale')).wanted;
    }
    this.#report(`${2 * RATE} requests per second: ${wanted} nodes requested after`, since());
    while (nodes.length < wanted) this.#ports.push((await this.#cluster.join()).port);
    this.#report('  the new nodes are ready after', since());
    while (!(await this.#isStable(wanted))) await pause();
    this.#report('  the cluster is balanced and stable after', since());
  }

  async #isStable(wanted: number): Promise<boolean> {
    const { members } = await this.#fetch<ClusterStatus>('status');
    const { moves } = await this.#fetch<TopologyReport>('topology');
    const serving = members.filter(({ slots }) => slots > 0);
    const isStable = serving.every(
      ({ health }) => (health.load.busyPercent ?? 0) <= 100 * BUSY_MAX,
    );
    return serving.length === wanted && moves === undefined && isStable;
  }

  async #fetch<Body>(path: string): Promise<Body> {
    const { httpUrl } = this.#cluster.nodes[0] as RunningNode;
    return (await (await fetch(`${httpUrl}/v1/${path}`)).json()) as Body;
  }

  /**
   * Sends load to the nodes that are ready in each interval, and returns the formatted latency and
   * failures.
   */
  async #load(perSecond: number, isDone: () => boolean): Promise<string> {
    const p99s: number[] = [];
    let failed = 0;
    while (!isDone() && p99s.length < INTERVALS_MAX) {
      const ports = [...this.#ports];
      const { get, set } = await runLoad({ ...INTERVAL, ports, perSecond }, Math.random);
      const all = get.plus(set);
      p99s.push(all.quantileMs(0.99));
      failed += all.due - all.done;
    }
    const sorted = p99s.toSorted((a, b) => a - b);
    const medianMs = sorted[sorted.length >> 1]?.toFixed(1);
    return `${medianMs} (at most ${sorted.at(-1)?.toFixed(1)}) ms; ${failed} failed`;
  }
}

function pause(): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, POLL_MS));
}
