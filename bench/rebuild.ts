// Measures how long a node takes to receive its data from its peers, and the client latency during
// the transfer.
//
//   npm run bench -- rebuild                       a fourth node joins; one million keys
//   npm run bench -- rebuild --keys 10000000
//
// Then one of the nodes loses its disk. Clients read and write at a steady rate through two of the
// original nodes. Latency is measured in intervals of five seconds. The load generator and the
// nodes share the cores of this machine.

import { rm } from 'node:fs/promises';
import { parseArgs } from 'node:util';
import { BulkKeys } from '../test/support/clients/bulk-keys.ts';
import { BulkLoad } from '../test/support/clients/bulk-load.ts';
import {
  type RunningCluster,
  type RunningNode,
  startCluster,
} from '../test/support/cluster-fixture.ts';
import { metricsOf } from '../test/support/node-metrics.ts';
import { fillKeys, runLoad } from './load/background-load.ts';
import { describeMachine } from './machine.ts';

const HELP = `npm run bench -- rebuild
  --keys 1000000     the number of keys in the three-node cluster
  --bytes 100        the size of a value
  --rate 1000        requests per second, half of them reads`;

type Print = (line: string) => void;

const INTERVAL_SECONDS = 5;
const STEADY_INTERVALS = 4;
const POLL_MS = 200;
const LOAD = { connectionsPerPort: 4, seconds: INTERVAL_SECONDS, deadlineMs: 1_000 };

export async function run(print: Print, args: readonly string[] = []): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      keys: { type: 'string', default: '1000000' },
      bytes: { type: 'string', default: '100' },
      rate: { type: 'string', default: '1000' },
      help: { type: 'boolean', default: false },
    },
  });
  if (values.help) return print(HELP);
  const [keys, bytes, rate] = [values.keys, values.bytes, values.rate].map(Number) as Numbers;
  print(describeMachine());
  const cluster = await startCluster({ nodes: 3 });
  try {
    await new Rebuild(cluster, { keys, bytes, rate }, print).run();
  } finally {
    await cluster.stop();
  }
}

type Numbers = [number, number, number];

interface RebuildOptions {
  readonly keys: number;
  readonly bytes: number;
  readonly rate: number;
}

class Rebuild {
  readonly #cluster: RunningCluster;
  readonly #keys: number;
  readonly #bytes: number;
  readonly #rate: number;
  readonly #report: Print;

  constructor(cluster: RunningCluster, options: RebuildOptions, report: Print) {
    this.#cluster = cluster;
    this.#keys = options.keys;
    this.#bytes = options.bytes;
    this.#rate = options.rate;
    this.#report = report;
  }

  async run(): Promise<void> {
    const first = this.#cluster.nodes[0] as RunningNode;
    const ports = this.#cluster.nodes.map(({ port }) => port);
    const keys = new BulkKeys({ count: this.#keys, valueBytes: this.#bytes, seed: 1 });
    await new BulkLoad(keys, ports).write();
    await fillKeys(first.port);
    this.#report(
      `${count(this.#keys)} keys; ${this.#rate} requests per second, half of them reads`,
    );
    await this.#loadUntil(() => this.#isIdle());
    await this.#loadUntil(async () => false, 1);
    const baseline = await this.#loadUntil(async () => false, STEADY_INTERVALS);
    this.#row('client p99 before: median (worst) interval', formatIntervals(baseline));
    await this.#join(first);
    await this.#loseDisk();
  }

  /** Whether all flushes and compactions have finished. */
  async #isIdle(): Promise<boolean> {
    const all = await Promise.all(this.#cluster.nodes.map((node) => metricsOf(node)));
    const jobs = ['kvorum_engine_sealed_memtables', 'kvorum_engine_compactions_running'];
    return all.every((metric) => jobs.every((name) => metric(name) === 0));
  }

  async #join(first: RunningNode): Promise<void> {
    const startMs = Date.now();
    const joiningNode = await this.#cluster.join();
    this.#row('a fourth node joins: ready after', seconds(Date.now() - startMs));
    let firstMs = 0;
    const intervals = await this.#loadUntil(async () => {
      const { members, moves } = (await fetchTopology(first)) as TopologyResponse;
      const member = members.find(({ name }) => name === joiningNode.name);
      if (firstMs === 0 && member !== undefined && member.slots > 0) firstMs = Date.now() - startMs;
      return moves === undefined && firstMs > 0;
    });
    const elapsedMs = intervals.endedMs - startMs;
    this.#row('  it serves its first slots after', seconds(firstMs));
    this.#row(
      '  it has its share of the data after',
      `${seconds(elapsedMs)}, ${this.#formatRate(elapsedMs)}`,
    );
    this.#row('  client p99 meanwhile', formatIntervals(intervals));
    // Four processes share the cores from here on, which raises latency even without transfers.
    this.#row(
      '  client p99 afterwards',
      formatIntervals(await this.#loadUntil(async () => false, STEADY_INTERVALS)),
    );
  }

  async #loseDisk(): Promise<void> {
    const victim = this.#cluster.nodes[2] as RunningNode;
    await this.#cluster.kill(2);
    await rm(victim.directory, { recursive: true });
    const startMs = Date.now();
    await this.#cluster.restart(2);
    this.#row('a node loses its disk: ready again after', seconds(Date.now() - startMs));
    const intervals = await this.#loadUntil(async () => {
      return (await metricsOf(victim))('kvorum_refilling_slots') === 0;
    });
    const elapsedMs = intervals.endedMs - startMs;
    this.#row(
      '  it has all its data again after',
      `${seconds(elapsedMs)}, ${this.#formatRate(elapsedMs)}`,
    );
    this.#row('  client p99 meanwhile', formatIntervals(intervals));
  }

  /** Sends load to the first two nodes until `isDone`, or for at most `intervalsMax` intervals. */
  async #loadUntil(
    isDone: () => Promise<boolean>,
    intervalsMax = Number.POSITIVE_INFINITY,
  ): Promise<Intervals> {
    const ports = this.#cluster.nodes.slice(0, 2).map(({ port }) => port);
    const [reads, writes]: [number[], number[]] = [[], []];
    let [endedMs, failed] = [0, 0];
    const watching = (async () => {
      while (!(await isDone()) && reads.length < intervalsMax) await pause();
      endedMs = Date.now();
    })();
    while (endedMs === 0 && reads.length < intervalsMax) {
      const { get, set } = await runLoad({ ...LOAD, ports, perSecond: this.#rate }, Math.random);
      reads.push(get.quantileMs(0.99));
      writes.push(set.quantileMs(0.99));
      failed += get.due - get.done + set.due - set.done;
    }
    await watching;
    return { reads, writes, endedMs, failed };
  }

  /** With three replicas on four nodes, a node receives three quarters of the keys. */
  #formatRate(ms: number): string {
    return `${count(Math.round((750 * this.#keys) / ms))} keys per second`;
  }

  #row(label: string, figure: string): void {
    this.#report(label.padEnd(48) + figure.padStart(44));
  }
}

interface Intervals {
  /** The 99th percentiles of reads and of writes in milliseconds, one for each interval. */
  readonly reads: readonly number[];
  readonly writes: readonly number[];
  readonly failed: number;
  readonly endedMs: number;
}

interface TopologyResponse {
  readonly members: readonly { readonly name: string; readonly slots: number }[];
  readonly moves?: unknown;
}

async function fetchTopology({ httpUrl }: RunningNode): Promise<unknown> {
  const response = await fetch(`${httpUrl}/v1/topology`);
  return await response.json();
}

function formatIntervals({ reads, writes, failed }: Intervals): string {
  const [get, set] = [reads, writes].map((p99s) => {
    const sorted = p99s.toSorted((a, b) => a - b);
    return `${sorted[sorted.length >> 1]?.toFixed(1)} (${sorted.at(-1)?.toFixed(1)})`;
  });
  return `GET ${get}, SET ${set} ms; ${failed} failed`;
}

function pause(): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, POLL_MS));
}

function count(number: number): string {
  return number.toLocaleString('en');
}

function seconds(ms: number): string {
  return `${(ms / 1_000).toFixed(1)} s`;
}
