// Repeatedly kills all three nodes at once under load (`kill -9`), restarts them on the same
// directories, and checks that every acknowledged write survived. `npm run kill -- --rounds 20`
// prints one line per round and exits with code 1 as soon as a write is lost. `npm test` runs one
// round.
//
// The moment of the kill is random. Every other round kills the nodes once more while they start,
// because recovery must survive that too. Every round checks all writes since the first, so that it
// finds losses of earlier rounds.

import { randomInt } from 'node:crypto';
import { parseArgs } from 'node:util';
import { Ledger } from '../../support/clients/ledger.ts';
import { findWrongReads, Load } from '../../support/clients/load.ts';
import {
  type RunningCluster,
  type RunningNode,
  startCluster,
} from '../../support/cluster-fixture.ts';
import { metricsOf } from '../../support/node-metrics.ts';

export interface RoundResult {
  readonly round: number;
  readonly acknowledged: number;
  /** Number of writes whose outcome was unknown when the nodes died. */
  readonly open: number;
  /** Wrong reads: missing values, and values that should not be there. */
  readonly wrong: readonly string[];
  /** Errors other than a broken connection. */
  readonly errors: readonly string[];
  /** Milliseconds from the first start until all nodes are ready. */
  readonly restartMs: number;
  /** Number of torn bytes that the restart truncated from the ends of the logs. */
  readonly cutBytes: number;
}

const NODES = [0, 1, 2];
/** One writer for each node, and three writers that use all nodes in turn. */
const WRITERS = [[0], [1], [2], NODES, [1, 2, 0], [2, 1, 0]];
const ACKNOWLEDGED_MAX = 2_500;
const DELAY_MS_MAX = 30;
const KILLED_TWICE_EVERY = 2;
/** Maximum delay before a starting node is killed. A node needs about 500 ms to become ready. */
const START_MS_MAX = 800;
const BROKEN = /^cannot talk to /;

export interface RoundOptions {
  readonly rounds: number;
  /** Called while all nodes are down. The canary test uses it to destroy data. */
  readonly sabotage?: () => Promise<void>;
}

/** Runs the rounds and yields their results. Stops after the first round with wrong reads. */
export async function* killAllRounds(
  cluster: RunningCluster,
  { rounds, sabotage }: RoundOptions,
): AsyncGenerator<RoundResult> {
  const ledger = new Ledger();
  for (let round = 1; round <= rounds; round++) {
    const figures = await killAllOnce(cluster, ledger, round, sabotage);
    yield figures;
    if (figures.wrong.length > 0) return;
  }
}

async function killAllOnce(
  cluster: RunningCluster,
  ledger: Ledger,
  round: number,
  sabotage?: () => Promise<void>,
): Promise<RoundResult> {
  const before = { ...ledger.counts };
  const load = new Load({ cluster, ledger, writers: WRITERS, readers: NODES });
  await load.waitForMoreWrites(randomInt(1, ACKNOWLEDGED_MAX));
  await sleepRandomly(DELAY_MS_MAX);
  const killed = killAll(cluster);
  await load.stop();
  await killed;
  if (round % KILLED_TWICE_EVERY === 0) await killWhileStarting(cluster);
  await sabotage?.();

  const startedAt = performance.now();
  await Promise.all(NODES.map((node) => cluster.restart(node)));
  const restartMs = performance.now() - startedAt;
  const wrong = await Promise.all(NODES.map((node) => findWrongReads(cluster, node, ledger)));
  const errors = load.complaints.filter(({ text }) => !BROKEN.test(text));
  return {
    round,
    acknowledged: ledger.counts.acknowledged - before.acknowledged,
    open: ledger.counts.open - before.open,
    wrong: [...load.wrongReads, ...wrong.flat()],
    errors: errors.map(({ text }) => text),
    restartMs,
    cutBytes: await cutBytes(cluster),
  };
}

async function killAll(cluster: RunningCluster): Promise<void> {
  await Promise.all(NODES.map((node) => cluster.kill(node)));
}

async function killWhileStarting(cluster: RunningCluster): Promise<void> {
  const starts = Promise.allSettled(NODES.map((node) => cluster.restart(node)));
  await sleepRandomly(START_MS_MAX);
  await killAll(cluster);
  await starts;
}

function sleepRandomly(msMax: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, randomInt(msMax)));
}

async function cutBytes(cluster: RunningCluster): Promise<number> {
  const cut = cluster.nodes.map(async (node: RunningNode) => {
    return (await metricsOf(node))('kvorum_engine_cut_bytes');
  });
  return (await Promise.all(cut)).reduce((sum, bytes) => sum + bytes, 0);
}

function formatRound({ round, acknowledged, open, wrong, errors, ...rest }: RoundResult): string {
  const figures = [
    `round ${String(round).padStart(3)}`,
    `${String(acknowledged).padStart(5)} acknowledged`,
    `${String(open).padStart(3)} open`,
    `${wrong.length} wrong`,
    `${errors.length} errors`,
    `ready again in ${rest.restartMs.toFixed(0).padStart(4)} ms`,
    `${rest.cutBytes} bytes truncated`,
  ];
  const details = [...wrong, ...new Set(errors)].map((text) => `  ${text}\n`);
  return `${figures.join(' · ')}\n${details.join('')}`;
}

async function main(): Promise<void> {
  const { values } = parseArgs({ options: { rounds: { type: 'string', default: '20' } } });
  const cluster = await startCluster({ nodes: NODES.length });
  let acknowledged = 0;
  let wrong = 0;
  const restartsMs: number[] = [];
  try {
    for await (const figures of killAllRounds(cluster, { rounds: Number(values.rounds) })) {
      process.stdout.write(formatRound(figures));
      acknowledged += figures.acknowledged;
      wrong += figures.wrong.length;
      restartsMs.push(figures.restartMs);
    }
  } finally {
    await cluster.stop();
  }
  const slowest = Math.max(...restartsMs).toFixed(0);
  const mean = (restartsMs.reduce((sum, ms) => sum + ms, 0) / restartsMs.length).toFixed(0);
  process.stdout.write(
    `${restartsMs.length} rounds: ${acknowledged} acknowledged, ${wrong} wrong; ` +
      `ready again in ${mean} ms on average, ${slowest} ms at most\n`,
  );
  process.exitCode = wrong === 0 ? 0 : 1;
}

// True for `node test/cluster/faults/kill-all.ts` and for bin/run.js, which chooses the runtime.
if (process.argv[1] === import.meta.filename) await main();
