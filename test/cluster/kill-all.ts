// Kills all three nodes at once under load (`kill -9`), restarts them on the same directories, and
// checks that every acknowledged write is there; again and again. `npm run kill -- --rounds 20`
// prints a line per round and ends with exit code 1 as soon as something is lost. `npm test` runs
// one round.
//
// The moment of the kill is random. Every other round kills the nodes once more while they start,
// because recovery must survive that too. Every round checks all writes since the first, so that it
// finds losses of earlier rounds.

import { randomInt } from 'node:crypto';
import { parseArgs } from 'node:util';
import { type RunningCluster, type RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { Ledger } from '../support/ledger.ts';
import { Load, mistakesThrough } from '../support/load.ts';
import { metricsOf } from '../support/node-metrics.ts';

export interface RoundFigures {
  readonly round: number;
  readonly acknowledged: number;
  /** Writes with unknown outcome when the nodes died. */
  readonly open: number;
  /** Wrong reads: missing values, and values that should not be there. */
  readonly wrong: readonly string[];
  /** Errors other than a broken connection. */
  readonly errors: readonly string[];
  /** Milliseconds from the first start until all nodes are ready. */
  readonly restartMs: number;
  /** Torn bytes at the ends of logs, which the restart removed. */
  readonly cutBytes: number;
}

const NODES = [0, 1, 2];
/** One writer for each node, and three writers that use all nodes in turn. */
const WRITERS = [[0], [1], [2], NODES, [1, 2, 0], [2, 1, 0]];
const ACKNOWLEDGED_MAX = 2_500;
const DELAY_MS_MAX = 30;
const KILLED_TWICE_EVERY = 2;
/** A node that starts is ready after some 500 ms. */
const START_MS_MAX = 800;
const BROKEN = /^cannot talk to /;

export interface RoundOptions {
  readonly rounds: number;
  /** Called while all nodes are down: for a canary. */
  readonly sabotage?: () => Promise<void>;
}

/** Stops after the first round with wrong reads. */
export async function* killAllRounds(
  cluster: RunningCluster,
  { rounds, sabotage }: RoundOptions,
): AsyncGenerator<RoundFigures> {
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
): Promise<RoundFigures> {
  const before = { ...ledger.counts };
  const load = new Load({ cluster, ledger, writers: WRITERS, readers: NODES });
  await load.more(randomInt(1, ACKNOWLEDGED_MAX));
  await someTime(DELAY_MS_MAX);
  const killed = killAll(cluster);
  await load.stop();
  await killed;
  if (round % KILLED_TWICE_EVERY === 0) await killWhileStarting(cluster);
  await sabotage?.();

  const startedAt = performance.now();
  await Promise.all(NODES.map((node) => cluster.restart(node)));
  const restartMs = performance.now() - startedAt;
  const wrong = await Promise.all(NODES.map((node) => mistakesThrough(cluster, node, ledger)));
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
  await someTime(START_MS_MAX);
  await killAll(cluster);
  await starts;
}

function someTime(msMax: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, randomInt(msMax)));
}

async function cutBytes(cluster: RunningCluster): Promise<number> {
  const cut = cluster.nodes.map(async (node: RunningNode) => {
    return (await metricsOf(node))('kvorum_engine_cut_bytes');
  });
  return (await Promise.all(cut)).reduce((sum, bytes) => sum + bytes, 0);
}

function lineOf({ round, acknowledged, open, wrong, errors, ...rest }: RoundFigures): string {
  const figures = [
    `round ${String(round).padStart(3)}`,
    `${String(acknowledged).padStart(5)} acknowledged`,
    `${String(open).padStart(3)} open`,
    `${wrong.length} wrong`,
    `${errors.length} errors`,
    `ready again in ${rest.restartMs.toFixed(0).padStart(4)} ms`,
    `${rest.cutBytes} bytes cut`,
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
      process.stdout.write(lineOf(figures));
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

// True for `node test/cluster/kill-all.ts` and for bin/run.js, which chooses the runtime.
if (process.argv[1] === import.meta.filename) await main();
