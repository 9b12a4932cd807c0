// A simulation run that takes backups under random faults and membership changes, while the clients
// of backup-workload.ts write. Each backup is then restored into a new cluster, and checked there.
// Backups are incremental. While one is running, others read their snapshots like an export.
// A backup may fail during the faults, but must succeed after them, and leave no snapshot behind.

import { hasCode, KvorumError } from '../../src/base/errors.ts';
import { SNAPSHOT_LEASE_MS } from '../../src/cluster/keyspace/snapshot/snapshot-member.ts';
import { DEFAULT_KEYSPACE } from '../../src/dynamo/protocol/keyspace.ts';
import { PAGE_MISSING } from '../../src/log/leader/write-set/write-set-pages.ts';
import { BackupChain, registerConsumer } from '../cluster/backup-chain.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';
import {
  type CallNode,
  readSnapshot,
  restoreIntoNewCluster,
  type SavedParts,
} from '../cluster/take-backup.ts';
import { BackupWorkload } from '../workloads/backup-workload.ts';
import { callAny, sendDueRequests } from '../workloads/workload.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { prepareFaultRun } from './fault-run.ts';
import type { Report } from './scenario.ts';
import type { SerialRunOptions } from './serial-run.ts';
import { SMALL_STORAGE } from './tree-run.ts';

const FAULTS_MS = 8_000;
const BACKUP_INTERVAL_MS = 1_000;
const REQUEST_ATTEMPTS = 6;
const REQUEST_TIMEOUT_MS = 15_000;
/** A write that fallbacks have acknowledged may be missing from a backup, as from any read. */
const STRICT_KEYSPACE = { ...DEFAULT_KEYSPACE, isSloppy: false };

interface Backup {
  readonly begunMs: number;
  readonly saved: SavedParts;
}

/** In the report, `reads` counts the backups. */
export async function runBackups(seed: number, options: SerialRunOptions = {}): Promise<Report> {
  const run = await prepareFaultRun(seed, options, (random) => ({
    keyspaces: [STRICT_KEYSPACE],
    storage: random.chance(0.5) ? SMALL_STORAGE : {},
  }));
  const { cluster, faults, progress, random, world } = run;
  const workload = new BackupWorkload(cluster, { thinkMs: 60, isConnected: false });
  const attempts: Promise<Backup | KvorumError>[] = [];
  let idleChain: BackupChain | undefined = new BackupChain();
  const beginBackup = () => {
    const chain = idleChain;
    idleChain = undefined;
    attempts.push(backUp(cluster, random, chain).finally(() => (idleChain ??= chain)));
  };
  const findings: string[] = [];
  let failures = 0;
  try {
    await world.settle(workload.prepare());
    await world.settle(registerConsumer(cluster));
    faults.start();
    const endMs = world.nowMs + FAULTS_MS;
    const running = workload.run(() => world.nowMs >= endMs);
    while (world.nowMs < endMs) {
      beginBackup();
      await world.runFor(random.between(0, 2 * BACKUP_INTERVAL_MS));
    }
    await world.settle(Promise.all([faults.stop(), running]));
    await run.recover();
    await world.settle(Promise.all(attempts));
    const isReleased = () => cluster.running().every((node) => node.metrics().snapshots === 0);
    for (let ms = 0; ms < 2 * SNAPSHOT_LEASE_MS && !isReleased(); ms += 1_000)
      await world.runFor(1_000);
    if (!isReleased()) findings.push('leaked snapshot: a node keeps a snapshot beyond its lease');
    await progress.waitUntilDue();
    beginBackup();
    await sendDueRequests(cluster, progress, [workload]);
    const backups = await world.settle(Promise.all(attempts));
    const last = backups.at(-1);
    if (last instanceof KvorumError) findings.push(`no backup after the faults: ${last.message}`);
    await world.settle(cluster.closeAll());
    for (const backup of backups) {
      if (backup instanceof KvorumError) failures += 1;
      else {
        const restored = await restoreIntoNewCluster(backup.saved);
        findings.push(...(await workload.check(restored, backup.begunMs)));
      }
    }
  } catch (error) {
    findings.push(`the run itself failed: ${error instanceof Error ? error.stack : error}`);
  }
  const { acknowledged, sent } = workload.counts;
  return run.report(findings, {
    acknowledged,
    writes: sent,
    reads: attempts.length,
    readsFailed: failures,
  });
}

/** Sends each request to a random node, and slowly, so that faults occur between the pages. */
async function backUp(
  cluster: RedisCluster,
  random: SimRandom,
  chain: BackupChain | undefined,
): Promise<Backup | KvorumError> {
  const { world } = cluster;
  const call: CallNode = async (request) => {
    for (let attempts = 1; ; attempts++) {
      await world.sleep(random.between(0, 200));
      try {
        return await callAny(cluster, { random, timeoutMs: REQUEST_TIMEOUT_MS }, request);
      } catch (error) {
        if (!isFault(error) || attempts === REQUEST_ATTEMPTS) throw error;
      }
    }
  };
  try {
    let begunMs = 0;
    const taken = await call((node) => {
      begunMs = world.nowMs;
      return node.snapshots.take(STRICT_KEYSPACE.name);
    });
    try {
      const incremental = await chain?.extend(taken, call);
      return { begunMs, saved: incremental?.saved ?? (await readSnapshot(taken, call)) };
    } finally {
      await call((node) => node.snapshots.release(taken.id));
    }
  } catch (error) {
    if (!isFault(error)) throw error;
    return error;
  }
}

/** Whether an injected fault explains the error. A missing page, for example, is a bug. */
function isFault(error: unknown): error is KvorumError {
  return error instanceof KvorumError && error !== PAGE_MISSING && !hasCode(error, 'BAD_BYTES');
}
