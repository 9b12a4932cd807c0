// How long a node takes to get its data from others, and what clients notice of it meanwhile.
//
//   npm run bench -- rebuild                       a fourth node joins three with a million keys
//   npm run bench -- rebuild --keys 10000000
//
// Then one of the nodes loses its disk. Clients read and write at a steady rate through the nodes
// that were there first. Their figures are those of spans of five seconds. Load and nodes share the
// cores of this machine.

import { rm } from 'node:fs/promises';
import { parseArgs } from 'node:util';
import { BulkKeys } from '../test/bulk-keys.ts';
import { BulkLoad } from '../test/bulk-load.ts';
import { type RunningCluster, type RunningNode, startCluster } from '../test/cluster-fixture.ts';
import { metricsOf } from '../test/node-metrics.ts';
import { FiguresPage } from './figures-page.ts';
import { fillKeys, runLoad } from './load/background-load.ts';
import { describeMachine } from './machine.ts';

const HELP = `npm run bench -- rebuild
  --keys 1000000     in a cluster of three
  --bytes 100        of each value
  --rate 1000        requests a second, half of them reads
  --write            into docs/benchmarks.md`;

type Print = (line: string) => void;

const KEYS = '1000000';
const BYTES = '100';
const SPAN_SECONDS = 5;
const CALM_SPANS = 4;
const POLL_MS = 200;
const LOAD = { connectionsPerPort: 4, seconds: SPAN_SECONDS, deadlineMs: 1_000 };

export async function run(print: Print, args: readonly string[] = []): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      keys: { type: 'string', default: KEYS },
      bytes: { type: 'string', default: BYTES },
      rate: { type: 'string', default: '1000' },
      write: { type: 'boolean', default: false },
      help: { type: 'boolean', default: false },
    },
  });
  if (values.help) return print(HELP);
  const page = new FiguresPage();
  const [keys, bytes, rate] = [values.keys, values.bytes, values.rate].map(Number) as Numbers;
  print(describeMachine());
  const lines: string[] = [];
  const say = (line: string) => {
    lines.push(line);
    print(line);
  };
  const cluster = await startCluster({ nodes: 3 });
  try {
    await new Rebuild(cluster, { keys, bytes, rate }, say).run();
  } finally {
    await cluster.stop();
  }
  if (!values.write) return;
  const isUsual = values.keys === KEYS && values.bytes === BYTES;
  const size = values.bytes === BYTES ? '' : ` of ${count(bytes)} bytes`;
  const what = isUsual ? '' : `, ${count(keys)} keys${size}`;
  const title = `A node joins, and one loses its disk${what}`;
  const command = `bench -- rebuild --keys ${keys} --bytes ${bytes} --rate ${rate}`;
  const name = isUsual ? 'rebuild' : `rebuild ${keys}${size && ` ${bytes}`}`;
  page.write({ name, title, command, lines });
}

type Numbers = [number, number, number];

interface Plan {
  readonly keys: number;
  readonly bytes: number;
  readonly rate: number;
}

class Rebuild {
  readonly #cluster: RunningCluster;
  readonly #keys: number;
  readonly #bytes: number;
  readonly #rate: number;
  readonly #say: Print;

  constructor(cluster: RunningCluster, plan: Plan, say: Print) {
    this.#cluster = cluster;
    this.#keys = plan.keys;
    this.#bytes = plan.bytes;
    this.#rate = plan.rate;
    this.#say = say;
  }

  async run(): Promise<void> {
    const first = this.#cluster.nodes[0] as RunningNode;
    const ports = this.#cluster.nodes.map(({ port }) => port);
    const keys = new BulkKeys({ count: this.#keys, valueBytes: this.#bytes, seed: 1 });
    await new BulkLoad(keys, ports).write();
    await fillKeys(first.port);
    this.#say(`${count(this.#keys)} keys; ${this.#rate} requests a second, half of them reads`);
    await this.#spans(() => this.#isAtRest());
    await this.#spans(async () => false, 1);
    const calm = await this.#spans(async () => false, CALM_SPANS);
    this.#row('p99 of clients before: median (worst) of spans', spanText(calm));
    await this.#join(first);
    await this.#loseDisk();
  }

  /** Whether the flushes and compactions are over that the keys have caused. */
  async #isAtRest(): Promise<boolean> {
    const all = await Promise.all(this.#cluster.nodes.map((node) => metricsOf(node)));
    const jobs = ['kvorum_engine_sealed_memtables', 'kvorum_engine_compactions_running'];
    return all.every((metric) => jobs.every((name) => metric(name) === 0));
  }

  async #join(first: RunningNode): Promise<void> {
    const fromMs = Date.now();
    const newcomer = await this.#cluster.join();
    this.#row('a fourth node joins: ready after', seconds(Date.now() - fromMs));
    let firstMs = 0;
    const spans = await this.#spans(async () => {
      const { members, moves } = (await topologyOf(first)) as TopologyAnswer;
      const own = members.find(({ name }) => name === newcomer.name);
      if (firstMs === 0 && own !== undefined && own.slots > 0) firstMs = Date.now() - fromMs;
      return moves === undefined && firstMs > 0;
    });
    const tookMs = spans.endedMs - fromMs;
    this.#row('  it serves its first slots after', seconds(firstMs));
    this.#row(
      '  it has its share of the data after',
      `${seconds(tookMs)}, ${this.#rateIn(tookMs)}`,
    );
    this.#row('  p99 of clients meanwhile', spanText(spans));
    // Four processes share the cores from here on, which clients notice also when nothing moves.
    this.#row(
      '  p99 of clients afterwards',
      spanText(await this.#spans(async () => false, CALM_SPANS)),
    );
  }

  async #loseDisk(): Promise<void> {
    const victim = this.#cluster.nodes[2] as RunningNode;
    await this.#cluster.kill(2);
    await rm(victim.directory, { recursive: true });
    const fromMs = Date.now();
    await this.#cluster.restart(2);
    this.#row('a node loses its disk: ready again after', seconds(Date.now() - fromMs));
    const spans = await this.#spans(async () => {
      return (await metricsOf(victim))('kvorum_refilling_slots') === 0;
    });
    const tookMs = spans.endedMs - fromMs;
    this.#row('  it has everything again after', `${seconds(tookMs)}, ${this.#rateIn(tookMs)}`);
    this.#row('  p99 of clients meanwhile', spanText(spans));
  }

  /** Loads the first two nodes until `isOver`, or for so many spans. */
  async #spans(isOver: () => Promise<boolean>, most = Number.POSITIVE_INFINITY): Promise<Spans> {
    const ports = this.#cluster.nodes.slice(0, 2).map(({ port }) => port);
    const [reads, writes]: [number[], number[]] = [[], []];
    let [endedMs, failed] = [0, 0];
    const watching = (async () => {
      while (!(await isOver()) && reads.length < most) await pause();
      endedMs = Date.now();
    })();
    while (endedMs === 0 && reads.length < most) {
      const { get, set } = await runLoad({ ...LOAD, ports, perSecond: this.#rate }, Math.random);
      reads.push(get.quantileMs(0.99));
      writes.push(set.quantileMs(0.99));
      failed += get.due - get.done + set.due - set.done;
    }
    await watching;
    return { reads, writes, endedMs, failed };
  }

  /** Three of four nodes have each key. */
  #rateIn(ms: number): string {
    return `${count(Math.round((750 * this.#keys) / ms))} keys a second`;
  }

  #row(what: string, figure: string): void {
    this.#say(what.padEnd(48) + figure.padStart(44));
  }
}

interface Spans {
  /** The 99th percentiles of reads and of writes in milliseconds, one for each span. */
  readonly reads: readonly number[];
  readonly writes: readonly number[];
  readonly failed: number;
  readonly endedMs: number;
}

interface TopologyAnswer {
  readonly members: readonly { readonly name: string; readonly slots: number }[];
  readonly moves?: unknown;
}

async function topologyOf({ httpUrl }: RunningNode): Promise<unknown> {
  const response = await fetch(`${httpUrl}/v1/topology`);
  return await response.json();
}

function spanText({ reads, writes, failed }: Spans): string {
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
