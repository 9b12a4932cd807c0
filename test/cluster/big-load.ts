// Tests a cluster with more data than memory. Three real nodes take millions of keys over the Redis
// protocol. One of them is killed with `kill -9` during a compaction, restarts under load, and is
// killed again when all keys are written. Then every key is read through every node and verified by
// its checksum.
//
//   npm run load -- --keys 5000000                  the full test; exit code 1 if anything is wrong
//   npm run load -- --keys 200000 --memory 12mb     a small one
//
// The nodes get little memory (`--memory`, and the settings for small nodes in
// docs/operating/install.md), and the peak of each process is compared with a limit well below its
// data. The page cache of the system is not included. To limit that as well, run the test in a
// control group, for example with `systemd-run --user --scope -p MemoryMax=2G`.
//
// Two signs show that the kill came during a compaction: the metrics of the node, and incomplete
// tables in its directory. If it was too late, the node is killed again.

import { randomInt } from 'node:crypto';
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { showProgress } from '../../scripts/progress.js';
import { openNodeDisk } from '../../src/base/host/disk/node-disk.ts';
import { silentLog } from '../../src/base/host/node-log.ts';
import { checkDirectory } from '../../src/parts/storage/directory-check.ts';
import { BulkKeys } from '../support/clients/bulk-keys.ts';
import { BulkLoad, type LoadVerdict, verifyThrough } from '../support/clients/bulk-load.ts';
import { type RunningCluster, type RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { metricsOf } from '../support/node-metrics.ts';
import { processMemory } from '../support/process-memory.ts';
import { until } from '../support/until.ts';
import type { BigLoadFigures, BigLoadOptions, Kill, Progress } from './big-load-report.ts';
import { formatResults, listFailures } from './big-load-report.ts';

export const VICTIM = 1;
/**
 * Fraction of the keys that is written before the kill: some compactions have run, and most of the
 * load is still to come.
 */
const KILL_AFTER_SHARE = 0.4;
const KILLS_MAX = 10;
/** Timeout for long waits, which take minutes with the largest load. */
const LOAD_MS_MAX = 3_600_000;
const RUNNING = 'kvorum_engine_compactions_running';

/** Runs the test. `cluster` must have three nodes that are ready and empty. */
export async function runBigLoad(
  cluster: RunningCluster,
  options: BigLoadOptions,
): Promise<BigLoadFigures> {
  const keys = new BulkKeys({ ...options, count: options.keys });
  const ports = cluster.nodes.map(({ port }) => port);
  const load = new BulkLoad(keys, ports);
  try {
    return await runUnderLoad(load, cluster, keys, options);
  } finally {
    load.stop();
  }
}

async function runUnderLoad(
  load: BulkLoad,
  cluster: RunningCluster,
  keys: BulkKeys,
  options: BigLoadOptions,
): Promise<BigLoadFigures> {
  const { keys: count, progress = silent } = options;
  const ports = cluster.nodes.map(({ port }) => port);
  const peaks = new PeakMemory(cluster);
  const finishProgress = progress('load', () => `${load.acknowledged.toLocaleString('en')} keys`);
  const fromMs = performance.now();
  load.isHeldOpen = true;
  const written = load.write();
  const isFarEnough = () => load.acknowledged >= count * KILL_AFTER_SHARE;
  await until('enough keys are written', isFarEnough, { msMax: LOAD_MS_MAX });
  const kill = await killInCompaction(cluster, peaks, options, () => load.acknowledged);
  const underLoadMs = await restart(cluster);
  load.isHeldOpen = false;
  await written;
  const writesPerSecond = (load.acknowledged * 1000) / (performance.now() - fromMs);
  finishProgress(`${load.acknowledged.toLocaleString('en')} keys`);
  const counts = await countsOf(cluster);
  peaks.update();
  await cluster.kill(VICTIM);
  const atTheEndMs = await restart(cluster);
  const { verdicts, perSecond } = await verifyAll(ports, keys, progress);
  peaks.update();
  return {
    writesPerSecond,
    readsPerSecond: perSecond,
    errors: load.errors,
    kill,
    restartMs: [underLoadMs, atTheEndMs],
    verdicts,
    peakBytes: peaks.bytes,
    ...counts,
  };
}

/** Kills the victim during a compaction. */
async function killInCompaction(
  cluster: RunningCluster,
  peaks: PeakMemory,
  { checkEveryMs }: BigLoadOptions,
  acknowledged: () => number,
): Promise<Kill> {
  const victim = cluster.nodes[VICTIM] as RunningNode;
  for (let kills = 1; ; kills++) {
    // Retries once, because a connection may be reset while other tests open thousands of
    // connections.
    const metrics = () => metricsOf(victim).catch(() => metricsOf(victim));
    const isCompacting = async () => (await metrics())(RUNNING) > 0;
    await until('a compaction runs', isCompacting, { everyMs: checkEveryMs, msMax: LOAD_MS_MAX });
    peaks.update();
    const keysBefore = acknowledged();
    await cluster.kill(VICTIM);
    const { findings } = await doctor(victim);
    const halfWrittenTables = findings.filter(
      ({ file, verdict }) => verdict === 'leftover' && file.endsWith('.kvtable'),
    ).length;
    const damage = findings
      .filter(({ verdict }) => verdict === 'damaged')
      .map(({ file, what }) => `${file}: ${what}`);
    if (halfWrittenTables > 0 || damage.length > 0 || kills === KILLS_MAX) {
      return { kills, keysBefore, halfWrittenTables, damage };
    }
    await cluster.restart(VICTIM);
  }
}

async function doctor({ directory }: RunningNode) {
  return checkDirectory({ disk: await openNodeDisk(directory), log: silentLog });
}

async function restart(cluster: RunningCluster): Promise<number> {
  const fromMs = performance.now();
  await cluster.restart(VICTIM);
  return performance.now() - fromMs;
}

async function verifyAll(ports: readonly number[], keys: BulkKeys, progress: Progress) {
  const fromMs = performance.now();
  const verdicts: LoadVerdict[] = [];
  for (const [node, port] of ports.entries()) {
    let done = 0;
    const finishProgress = progress(`verify through n${node + 1}`, () => done.toLocaleString('en'));
    verdicts.push(
      await verifyThrough(port, keys, (count) => {
        done = count;
      }),
    );
    finishProgress(`${done.toLocaleString('en')} keys`);
  }
  const seconds = (performance.now() - fromMs) / 1000;
  return { verdicts, perSecond: (keys.count * ports.length) / seconds };
}

async function countsOf({ nodes }: RunningCluster) {
  const samples = await Promise.all(nodes.map((node) => metricsOf(node)));
  return {
    flushes: samples.map((sample) => sample('kvorum_engine_flushes_total')),
    compactions: samples.map((sample) => sample('kvorum_engine_compactions_total')),
    diskBytes: await Promise.all(nodes.map(({ directory }) => bytesUnder(directory))),
  };
}

async function bytesUnder(directory: string): Promise<number> {
  const names = await readdir(directory);
  const sizes = names.map(async (name) => {
    // A compaction may have just removed the file.
    const found = await stat(join(directory, name)).catch(() => undefined);
    return found?.size ?? 0;
  });
  return (await Promise.all(sizes)).reduce((sum, size) => sum + size, 0);
}

/** Peak resident memory of each node, over all its processes. */
class PeakMemory {
  readonly bytes: number[];
  readonly #nodes: readonly RunningNode[];

  constructor({ nodes }: RunningCluster) {
    this.#nodes = nodes;
    this.bytes = nodes.map(() => 0);
  }

  /**
   * Records the current peaks. Must be called before a process exits, because the kernel then
   * discards its statistics.
   */
  update(): void {
    for (const [index, { pid }] of this.#nodes.entries()) {
      const peak = processMemory(pid)?.peakBytes ?? Number.NaN;
      this.bytes[index] = Math.max(this.bytes[index] as number, peak);
    }
  }
}

/**
 * Makes glibc return free memory to the system above 128 KiB. Without this setting, glibc may raise
 * that threshold at run time.
 */
const MALLOC_TRIM_ENV = { MALLOC_TRIM_THRESHOLD_: '131072' };

const silent: Progress = () => () => undefined;

async function main(): Promise<void> {
  const { values } = parseArgs({
    options: {
      keys: { type: 'string', default: '5000000' },
      'value-bytes': { type: 'string', default: '100' },
      memory: { type: 'string', default: '48mb' },
      heap: { type: 'string', default: '96' },
      young: { type: 'string', default: '4' },
      cap: { type: 'string', default: '300' },
    },
  });
  const cluster = await startCluster({
    nodes: 3,
    flags: ['--memory', values.memory],
    runtimeFlags: [`--max-old-space-size=${values.heap}`, `--max-semi-space-size=${values.young}`],
    env: MALLOC_TRIM_ENV,
  });
  const keys = Number(values.keys);
  const valueBytes = Number(values['value-bytes']);
  try {
    const seed = randomInt(2 ** 31);
    const options = { keys, valueBytes, seed, checkEveryMs: 20, progress: showProgress };
    const figures = await runBigLoad(cluster, options);
    const failures = listFailures(figures, keys, Number(values.cap) * 1e6);
    const lines = [...formatResults(figures, options), ...failures.map((each) => `WRONG: ${each}`)];
    process.stdout.write(`${lines.join('\n')}\n`);
    process.exitCode = failures.length === 0 ? 0 : 1;
  } finally {
    await cluster.stop();
  }
}

// True for `node test/cluster/big-load.ts` and for bin/run.js, which chooses the runtime.
if (process.argv[1] === import.meta.filename) await main();
