// Measures how soon a consumer of the change feed gets a write, and what an absent consumer costs.
//
//   npm run bench -- feed                     three nodes with 500,000 keys of 400 bytes
//
// Rounds with and without the absent consumer alternate, so that both meet the same compactions.

import { randomBytes, randomInt } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { connect, type KvorumClient } from '../src/tools/client/kvorum-client.ts';
import { BulkKeys } from '../test/support/clients/bulk-keys.ts';
import { BulkLoad } from '../test/support/clients/bulk-load.ts';
import { startCluster } from '../test/support/cluster-fixture.ts';
import { runClosedLoop } from './load/closed-loop.ts';
import { command, expectOk } from './load/request.ts';
import { describeMachine } from './machine.ts';
import { median } from './median.ts';

const VALUE_BYTES = 400;
const VALUE = randomBytes(VALUE_BYTES / 2).toString('hex');
const WRITES_PER_SECOND = 1_000;
const WARM_UP_WRITES = 3_000;
const PEAK_LOAD = { connections: 48, pipeline: 16, seconds: 2 };

export async function run(print: (line: string) => void, args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      keys: { type: 'string', default: '500000' },
      nodes: { type: 'string', default: '3' },
      seconds: { type: 'string', default: '20' },
      rounds: { type: 'string', default: '10' },
    },
  });
  const printRow = (label: string, figure: string) => print(label.padEnd(72) + figure.padStart(20));
  print(describeMachine());
  const cluster = await startCluster({ nodes: Number(values.nodes) });
  try {
    const count = Number(values.keys);
    const ports = cluster.nodes.map(({ port }) => port);
    await new BulkLoad(new BulkKeys({ count, valueBytes: VALUE_BYTES, seed: 1 }), ports).write();
    const kv = await connect({ nodes: cluster.nodes.map(({ url }) => url), timeoutMs: 60_000 });
    try {
      await measureDelays(kv, WARM_UP_WRITES, 'warm-up:');
      const delaysMs = await measureDelays(
        kv,
        Number(values.seconds) * WRITES_PER_SECOND,
        'timed:',
      );
      const p99 = delaysMs.sort((a, b) => a - b)[Math.floor(0.99 * delaysMs.length)] as number;
      printRow(
        "from a write's reply to the consumer at 1,000 writes/s: median, p99",
        `${median(delaysMs).toFixed(0)}, ${p99.toFixed(0)} ms`,
      );
      const ratios = await compareRates(kv, Number(values.rounds), () => measurePeak(ports, count));
      if (ratios.length === 0) return;
      const range = `${Math.min(...ratios).toFixed(2)} to ${Math.max(...ratios).toFixed(2)}`;
      printRow(
        'peak rate of SET with an absent consumer ÷ without: median (range)',
        `${median(ratios).toFixed(2)} (${range})`,
      );
    } finally {
      await kv.close();
    }
  } finally {
    await cluster.stop();
  }
}

/** Each write has its own key, so that the feed cannot skip it. */
async function measureDelays(kv: KvorumClient, writes: number, prefix: string): Promise<number[]> {
  const feed = kv.changes('reader', { from: 'now' });
  await feed.next();
  const arrivalsMs = new Map<string, number>();
  const read = async () => {
    for await (const change of feed) {
      const key = change.kind === 'string' ? String(change.key) : '';
      if (key.startsWith(prefix) && !arrivalsMs.has(key)) arrivalsMs.set(key, performance.now());
      if (arrivalsMs.size === writes) return;
    }
  };
  const write = async (_: unknown, index: number) => {
    await sleep((1_000 * index) / WRITES_PER_SECOND);
    await kv.put(`${prefix}${index}`, VALUE);
    return performance.now();
  };
  const [repliesMs] = await Promise.all([
    Promise.all(Array.from({ length: writes }, write)),
    read(),
  ]);
  await kv.removeConsumer('reader');
  return repliesMs.map(
    (replyMs, index) => (arrivalsMs.get(`${prefix}${index}`) as number) - replyMs,
  );
}

/** Returns for each round the rate with an absent consumer, divided by the rate without. */
async function compareRates(kv: KvorumClient, rounds: number, measure: () => Promise<number>) {
  const ratios: number[] = [];
  let before = await measure();
  for (let round = 0; round < rounds; round++) {
    await Array.fromAsync(kv.changes('absent', { from: 'now', untilCaughtUp: true }));
    const rate = await measure();
    await kv.removeConsumer('absent');
    const after = await measure();
    ratios.push((2 * rate) / (before + after));
    before = after;
  }
  return ratios;
}

async function measurePeak(ports: readonly number[], keys: number): Promise<number> {
  const set = () => {
    return {
      text: command('SET', `peak:${randomInt(keys)}`, VALUE),
      isWrite: true,
      verify: expectOk,
    };
  };
  const { figures, seconds } = await runClosedLoop({ ports }, set, PEAK_LOAD);
  return figures.done / seconds;
}
