// Measures backups, a restore and an export, and how long a snapshot makes writers wait.
//
//   npm run bench -- backup                   three nodes with 500,000 keys of 400 bytes
//   npm run bench -- backup --nodes 6
//   npm run bench -- backup --keys 50000      for the memory at a tenth of the data
//
// Each writer sends one command after the other. Its longest wait around a snapshot is shown beside
// its longest wait in an equally long period without a snapshot.

import { equal, ok } from 'node:assert/strict';
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { formatByteSize } from '../src/base/size-text.ts';
import { ReplyError } from '../src/tools/client/reply-parser.ts';
import { BulkKeys } from '../test/support/clients/bulk-keys.ts';
import { BulkLoad } from '../test/support/clients/bulk-load.ts';
import {
  type RunningCluster,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../test/support/cluster-fixture.ts';
import { describeMachine } from './machine.ts';
import { median } from './median.ts';

const VALUE_BYTES = 400;
const TINY_WRITES = 5_000;
const ELEMENTS_PER_COMMAND = 1_000;
/** A module that makes a command print its peak memory when it ends. It needs Linux. */
const MEMORY_REPORTER = `
  import { readFileSync } from 'node:fs';
  process.on('exit', () => console.error(/VmHWM.*/.exec(readFileSync('/proc/self/status'))[0]));`;
const WRITERS = 12;
const WARM_UP_MS = 5_000;
const PERIOD_MS = 500;

export async function run(print: (line: string) => void, args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      keys: { type: 'string', default: '500000' },
      nodes: { type: 'string', default: '3' },
      snapshots: { type: 'string', default: '20' },
    },
  });
  const printRow = (label: string, figure: string) => print(label.padEnd(52) + figure.padStart(28));
  print(describeMachine());
  const cluster = await startCluster({ nodes: Number(values.nodes) });
  try {
    const { httpUrl } = cluster.nodes[0] as RunningNode;
    const keys = new BulkKeys({ count: Number(values.keys), valueBytes: VALUE_BYTES, seed: 1 });
    const ports = cluster.nodes.map(({ port }) => port);
    const startMs = performance.now();
    await new BulkLoad(keys, ports).write();
    const writeSeconds = (performance.now() - startMs) / 1_000;
    printRow(`clients write ${keys.count} keys`, `${writeSeconds.toFixed(1)} s`);
    await measureLongestWait(cluster, () => sleep(WARM_UP_MS));
    await measureCommands(cluster, { keys, writeSeconds, printRow });
    const quiet: number[] = [];
    const paused: number[] = [];
    for (let round = 0; round < Number(values.snapshots); round++) {
      quiet.push(await measureLongestWait(cluster, () => sleep(PERIOD_MS)));
      paused.push(await measureLongestWait(cluster, () => takeSnapshot(httpUrl)));
    }
    if (paused.length === 0) return;
    printRow('longest wait of a writer: median (worst) period', formatWaits(quiet));
    printRow('  with a snapshot in each period', formatWaits(paused));
  } finally {
    await cluster.stop();
  }
}

interface LoadedKeys {
  readonly keys: BulkKeys;
  readonly writeSeconds: number;
  readonly printRow: (label: string, figure: string) => void;
}

async function measureCommands(
  cluster: RunningCluster,
  { keys, writeSeconds, printRow }: LoadedKeys,
) {
  const directory = join(cluster.directory, 'backup');
  const redis = await cluster.connect(0);
  let storedBytes = 0;
  const backUp = async (label: string) => {
    const { figure } = await measureCommand(cluster, ['backup', directory]);
    const files = await Promise.all(
      (await readdir(directory)).map((name) => stat(join(directory, name))),
    );
    const addedBytes = files.reduce((sum, { size }) => sum + size, 0) - storedBytes;
    storedBytes += addedBytes;
    printRow(label, `${formatByteSize(addedBytes)}, ${figure}`);
  };
  const exported = await measureCommand(cluster, ['export', join(cluster.directory, 'export')]);
  printRow('export: time, memory', exported.figure);
  await backUp('first backup: stored, time, memory');
  const writes = Array.from({ length: TINY_WRITES }, (_, at) => {
    return redis.send('SET', keys.key(Math.floor((at * keys.count) / TINY_WRITES)), 'x');
  });
  ok((await Promise.all(writes)).every((reply) => reply === 'OK'));
  await backUp(`  after ${TINY_WRITES} tiny writes`);

  const target = await startCluster({ nodes: cluster.nodes.length });
  const restored = await measureCommand(target, ['restore', directory]).finally(() =>
    target.stop(),
  );
  printRow('restore of both into a new cluster: time, memory', restored.figure);
  printRow('  ÷ clients writing the same keys', (restored.seconds / writeSeconds).toFixed(2));

  for (let from = 0; from < keys.count; from += ELEMENTS_PER_COMMAND) {
    const elements = Array.from({ length: ELEMENTS_PER_COMMAND }, (_, at) => keys.key(from + at));
    equal(await redis.send('RPUSH', 'list', ...elements), from + ELEMENTS_PER_COMMAND);
  }
  await backUp(`backup after a new list of ${keys.count} elements`);
  equal(await redis.send('LSET', 'list', Math.floor(keys.count / 2), 'x'), 'OK');
  await backUp('  after one changed element');
  await redis.close();
}

async function measureCommand({ nodes }: RunningCluster, words: readonly string[]) {
  const env = {
    NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(MEMORY_REPORTER)}`,
  };
  const startMs = performance.now();
  const { code, stderr } = await runKvorum([...words, '--url', `${nodes[0]?.httpUrl}`], { env });
  const seconds = (performance.now() - startMs) / 1_000;
  equal(code, 0, stderr);
  const peakBytes = 1024 * Number(/VmHWM:\s*(\d+)/.exec(stderr)?.[1]);
  return { seconds, figure: `${seconds.toFixed(1)} s, ${formatByteSize(peakBytes)}` };
}

/** Takes a snapshot in the middle of a period, and releases it. */
async function takeSnapshot(httpUrl: string): Promise<void> {
  await sleep(PERIOD_MS / 2);
  const response = await fetch(`${httpUrl}/v1/snapshots`, { method: 'POST' });
  const body = await response.text();
  ok(response.ok, body);
  await sleep(PERIOD_MS / 2);
  await (
    await fetch(`${httpUrl}/v1/snapshots/${JSON.parse(body).id}`, { method: 'DELETE' })
  ).text();
}

/** Returns the longest time for which a plain or logged write has waited during `work`. */
async function measureLongestWait(cluster: RunningCluster, work: () => Promise<void>) {
  let isFinished = false;
  let longestMs = 0;
  const writers = Array.from({ length: WRITERS }, async (_, index) => {
    const redis = await cluster.connect(index % cluster.nodes.length);
    while (!isFinished) {
      const startMs = performance.now();
      const reply = await redis.send(index < WRITERS / 2 ? 'SET' : 'INCRBY', `writer${index}`, 1);
      if (reply instanceof ReplyError) throw new Error(`a writer got the error ${reply.text}`);
      longestMs = Math.max(longestMs, performance.now() - startMs);
    }
    await redis.close();
  });
  await Promise.all([...writers, work().finally(() => (isFinished = true))]);
  return longestMs;
}

function formatWaits(waitsMs: readonly number[]): string {
  return `${median(waitsMs).toFixed(0)} (${Math.max(...waitsMs).toFixed(0)}) ms`;
}
