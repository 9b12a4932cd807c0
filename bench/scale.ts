// How long a cluster takes to grow when its traffic doubles.
//
//   npm run bench -- scale
//
// Three nodes that may become six get twice as many requests, which are too many for them. The
// cluster says how many nodes it wants, and they are started at once, as an operator's machines
// would be. It is calm when no slot moves and no node is busy for more than 70 % of the time.
//
// All nodes share this machine, so more of them are no faster. How busy one is follows from its
// number of requests (`scale-requests`).

import { parseArgs } from 'node:util';
import type { ClusterStatus, ScaleReport, TopologyReport } from '../src/node/store.ts';
import { BulkKeys } from '../test/bulk-keys.ts';
import { BulkLoad } from '../test/bulk-load.ts';
import { type RunningCluster, type RunningNode, startCluster } from '../test/cluster-fixture.ts';
import { FiguresPage } from './figures-page.ts';
import { fillKeys, runLoad } from './load/background-load.ts';
import { describeMachine } from './machine.ts';

const HELP = `npm run bench -- scale
  --keys 1000000     of 100 bytes
  --after 120        seconds for which the load must be high (scale-up-after)
  --write            into docs/benchmarks.md`;

type Print = (line: string) => void;

const NODES = 3;
/** Requests a second that keep a node fully busy. */
const FULL = 500;
/** The first nodes are busy for half of the time. */
const RATE = (NODES * FULL) / 2;
const SPAN = { connectionsPerPort: 2, seconds: 5, deadlineMs: 1_000 };
const CALM_SPANS = 4;
const BUSY_MAX = 0.7;
const POLL_MS = 500;
/** A cluster that has just started wants no other number for so many times `--after`. */
const REST = 2.6;
const SPANS_MAX = 240;

export async function run(print: Print, args: readonly string[] = []): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      keys: { type: 'string', default: '1000000' },
      after: { type: 'string', default: '120' },
      write: { type: 'boolean', default: false },
      help: { type: 'boolean', default: false },
    },
  });
  if (values.help) return print(HELP);
  const page = new FiguresPage();
  const [keys, after] = [Number(values.keys), Number(values.after)];
  print(describeMachine());
  const lines: string[] = [];
  const say = (what: string, figure: string) => {
    const line = what.padEnd(56) + figure.padStart(36);
    lines.push(line);
    print(line);
  };
  const flags = ['--scale', `${NODES}..${2 * NODES}`, '--scale-requests', String(FULL)];
  const cluster = await startCluster({
    nodes: NODES,
    flags: [...flags, '--scale-up-after', `${after}s`],
  });
  try {
    await new Doubling(cluster, say).run(keys, REST * 1_000 * after);
  } finally {
    await cluster.stop();
  }
  if (!values.write) return;
  const title = 'Twice as many requests, and the cluster grows';
  const command = `bench -- scale --keys ${keys} --after ${after}`;
  page.write({ name: 'scale', title, command, lines });
}

class Doubling {
  readonly #cluster: RunningCluster;
  readonly #say: (what: string, figure: string) => void;
  /** Of the nodes that are ready. */
  readonly #ports: number[];

  constructor(cluster: RunningCluster, say: (what: string, figure: string) => void) {
    this.#cluster = cluster;
    this.#say = say;
    this.#ports = cluster.nodes.map(({ port }) => port);
  }

  async run(count: number, restMs: number): Promise<void> {
    const ports = [...this.#ports];
    const keys = new BulkKeys({ count, valueBytes: 100, seed: 1 });
    await new BulkLoad(keys, ports).write();
    await fillKeys(ports[0] as number);
    // Whoever decides would take these writes for traffic, for minutes.
    for (const index of ports.keys()) {
      await this.#cluster.kill(index, 'SIGTERM');
      await this.#cluster.restart(index);
    }
    const restedMs = Date.now() + restMs;
    const isOver = (spans: number) => () => spans-- <= 0;
    await this.#load(RATE, () => Date.now() >= restedMs);
    const nodes = `${NODES} nodes with ${count.toLocaleString('en')} keys`;
    this.#say(
      `${nodes}, ${RATE} requests a second: p99`,
      await this.#load(RATE, isOver(CALM_SPANS)),
    );

    const fromMs = Date.now();
    const since = () => `${((Date.now() - fromMs) / 1_000).toFixed(1)} s`;
    let isCalm = false;
    const growing = this.#grow(since).then(() => {
      isCalm = true;
    });
    const meanwhile = await this.#load(2 * RATE, () => isCalm);
    await growing;
    this.#say('  p99 meanwhile', meanwhile);
    this.#say('  p99 afterwards', await this.#load(2 * RATE, isOver(CALM_SPANS)));
  }

  /** Starts as many nodes as the cluster wants, and waits until it is calm. */
  async #grow(since: () => string): Promise<void> {
    const { nodes } = this.#cluster;
    let wanted = nodes.length;
    while (wanted <= nodes.length) {
      await pause();
      wanted = (await this.#ask<ScaleReport>('scale')).wanted;
    }
    this.#say(`${2 * RATE} requests a second: ${wanted} nodes wanted after`, since());
    while (nodes.length < wanted) this.#ports.push((await this.#cluster.join()).port);
    this.#say('  the new ones are ready after', since());
    while (!(await this.#isCalm(wanted))) await pause();
    this.#say('  they have their share, and no node is too busy, after', since());
  }

  async #isCalm(wanted: number): Promise<boolean> {
    const { members } = await this.#ask<ClusterStatus>('status');
    const { moves } = await this.#ask<TopologyReport>('topology');
    const serving = members.filter(({ slots }) => slots > 0);
    const isCalm = serving.every(({ health }) => (health.load.busyPercent ?? 0) <= 100 * BUSY_MAX);
    return serving.length === wanted && moves === undefined && isCalm;
  }

  async #ask<Answer>(what: string): Promise<Answer> {
    const { httpUrl } = this.#cluster.nodes[0] as RunningNode;
    return (await (await fetch(`${httpUrl}/v1/${what}`)).json()) as Answer;
  }

  /** Loads all nodes, each span those that are there, and says what the clients noticed. */
  async #load(perSecond: number, isOver: () => boolean): Promise<string> {
    const p99s: number[] = [];
    let failed = 0;
    while (!isOver() && p99s.length < SPANS_MAX) {
      const ports = [...this.#ports];
      const { get, set } = await runLoad({ ...SPAN, ports, perSecond }, Math.random);
      const all = get.plus(set);
      p99s.push(all.quantileMs(0.99));
      failed += all.due - all.done;
    }
    const sorted = p99s.toSorted((a, b) => a - b);
    const usual = sorted[sorted.length >> 1]?.toFixed(1);
    return `${usual} (at most ${sorted.at(-1)?.toFixed(1)}) ms; ${failed} failed`;
  }
}

function pause(): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, POLL_MS));
}
