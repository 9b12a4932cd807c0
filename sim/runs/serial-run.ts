// A simulation run for the replicated log. Redis clients run the workloads of serial-workload.ts
// and sequence-workload.ts in an eventual and a linearizable keyspace, under the faults of a random
// profile, membership changes included. The final values are read while one node is down, so the
// remaining majority must have every acknowledged change and must serve it. The runs for reads
// without the leader and for read leases have the same phases, and other workloads.

import { crc32 } from 'node:zlib';
import { DEFAULT_KEYSPACE, type Keyspace } from '../../src/dynamo/protocol/keyspace.ts';
import { TINY_STORAGE } from '../cluster/cluster.ts';
import { RedisCluster } from '../cluster/redis-cluster.ts';
import { aimAtCommits } from '../faults/commit-faults.ts';
import { DiskLossGuard, isHealthy } from '../faults/disk-loss-guard.ts';
import {
  describeFaults,
  type FaultProfile,
  generateFaultProfile,
} from '../faults/fault-profile.ts';
import { Faults } from '../faults/faults.ts';
import { aimAtHolder } from '../faults/lease-faults.ts';
import { DiskInspector } from '../oracles/disk-inspector.ts';
import { History } from '../oracles/history.ts';
import { LeaseWorkload } from '../workloads/lease-workload.ts';
import { LedgerWorkload } from '../workloads/ledger-workload.ts';
import { LINEAR } from '../workloads/linearizable-clients.ts';
import { ReplicaReadWorkload } from '../workloads/replica-read-workload.ts';
import { SequenceWorkload } from '../workloads/sequence-workload.ts';
import { SerialWorkload } from '../workloads/serial-workload.ts';
import { sendDueRequests, type Workload, watchProgress } from '../workloads/workload.ts';
import { SimWorld } from '../world/sim-host.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { Coverage } from './coverage.ts';
import { type RecoveredNodes, waitForRecovery } from './recovery.ts';
import type { Report, ScenarioOptions } from './scenario.ts';
import {
  decideFirstTopology,
  findLeftovers,
  keepSpread,
  SPREAD_NODES,
  watchSpread,
} from './spread-keyspaces.ts';

const FAULTS_MS = 10_000;
const SAMPLE_MS = 700;
const REBUILD_MS_MAX = 60_000;
/** Tiny memtables and tables double the run time, but make the executor read from the disk. */
const TINY_CHANCE = 0.3;
/**
 * The log tolerates the loss of acknowledged entries only if another member can tell the node of
 * it. These faults do not wait for such a member.
 */
export const EXCLUDED: Partial<FaultProfile> = { hasHiddenRollbacks: false, hasRot: false };

/** The nodes are busy in the runs whose seeds are multiples of this. */
const BUSY_EVERY = 3;

export interface SerialRunOptions extends Pick<ScenarioOptions, 'faultProfile' | 'nodes'> {
  /** Whether the keys of the workloads stay in several replica groups (spread-keyspaces.ts). */
  readonly isSpread?: boolean | undefined;
  /** Whether replica-read-workload.ts runs instead. `reads` then counts the confirmed reads. */
  readonly isReadingReplicas?: boolean | undefined;
  /**
   * Whether that workload and lease-workload.ts run instead, in a keyspace with the defaults.
   * `reads` then counts the local reads.
   */
  readonly hasLeases?: boolean | undefined;
}

export interface TimedRunOptions extends SerialRunOptions {
  /** The time for which faults are injected. */
  readonly faultsMs?: number | undefined;
}

export async function runSerial(seed: number, options: TimedRunOptions = {}): Promise<Report> {
  const { faultsMs = FAULTS_MS } = options;
  const { hasLeases = false, isReadingReplicas = hasLeases, isSpread = false } = options;
  const coverage = new Coverage();
  let replicaReads = 0;
  let lossGuard: DiskLossGuard | undefined;
  const world = new SimWorld(seed, {
    hear: (line) => {
      coverage.addLogLine(line);
      if (line.event === 'damaged slots dropped') lossGuard?.recordCorruption(line.node);
    },
  });
  const random = world.random.fork('scenario');
  const profile = { ...generateFaultProfile(random), ...options.faultProfile, ...EXCLUDED };
  const conflictRule = random.pick(['latest', 'latest', 'siblings'] as const);
  const strict = { ...DEFAULT_KEYSPACE, conflictRule, isSloppy: false };
  const keyspaces: Keyspace[] = [hasLeases ? DEFAULT_KEYSPACE : strict, LINEAR];
  const size = isSpread ? SPREAD_NODES : random.pick([3, 3, 3, 4, 5]);
  const cluster = await RedisCluster.started(world, options.nodes ?? size, {
    keyspaces: isSpread ? keyspaces.map(keepSpread) : keyspaces,
    storage: random.chance(TINY_CHANCE) ? { ...TINY_STORAGE, sealedMax: 6 } : {},
    runMsOf,
    balancesLeaders: true,
    onEnd: (node, name) => {
      coverage.addMetrics(node.metrics());
      const { fastPath } = node.metrics();
      replicaReads += hasLeases ? fastPath.leases.localReads : fastPath.replicaReads.confirmed;
      if (node.metrics().slotsRebuilding > 0) lossGuard?.noteRebuilding(name);
    },
  });
  // Busy leaders run their batches in waves, and hold their commits longer.
  if (seed % BUSY_EVERY === 0) for (const machine of world.nodes()) machine.quartz.setBusy(0.5);
  const progress = watchProgress(cluster, isSpread);
  const listSpreadFindings = isSpread ? watchSpread(cluster, coverage) : () => [];
  const history = new History();
  const parts = { world, cluster, history, inspector: new DiskInspector(cluster, history) };
  lossGuard = new DiskLossGuard(parts);
  const faults = new Faults({ ...parts, lossGuard, dataCenters: undefined }, profile);
  const areDisksIntact = () => !faults.hasDestroyed;
  const serial = keyspaces.map(
    (keyspace) => new SerialWorkload(cluster, { keyspace, areDisksIntact, isSpread }),
  );
  const sequence = new SequenceWorkload(cluster, {
    keyspace: keyspaces[0] as Keyspace,
    areDisksIntact,
    isSpread,
  });
  const leases = hasLeases ? new LeaseWorkload(cluster) : undefined;
  const findHolder = leases && (() => leases.favorite);
  const workloads: Workload[] = isReadingReplicas
    ? [new ReplicaReadWorkload(cluster, findHolder), ...(leases ? [leases] : [])]
    : [...serial, sequence];
  if (isSpread && !hasLeases)
    workloads.push(new LedgerWorkload(cluster, random.pick(keyspaces).number, isSpread));
  const findings: string[] = [];
  try {
    if (isSpread) await decideFirstTopology(cluster);
    else if (cluster.names.length > 3) await chooseModes(cluster, keyspaces, random);
    // The ledger subscribes to messages. Unlike TCP, a lossy network would deliver some twice.
    if (hasLeases || (isSpread && !profile.hasLossyNetwork))
      await world.settle(Promise.all(workloads.map((each) => each.prepare())));
    faults.start();
    if (isSpread && !hasLeases) aimAtCommits(world, faults);
    const endMs = world.nowMs + faultsMs;
    const isFinished = () => world.nowMs >= endMs;
    const running = Promise.all([
      ...workloads.map((each) => each.run(isFinished)),
      findHolder && aimAtHolder(cluster, faults, { findHolder, isFinished }),
      sampleDisks(cluster, serial, isFinished),
      world.sleep(faultsMs).then(() => faults.stop()),
    ]);
    await world.settle(running);
    const nodes = { world, cluster, history, names: cluster.names };
    await waitForRecovery(nodes);
    await faults.moves.settle();
    await waitUntilRebuilt(nodes);
    cluster.crash(random.pick(cluster.names));
    await sendDueRequests(cluster, progress, workloads);
    await world.settle(Promise.all(workloads.map((each) => each.check())));
    findings.push(...(await findLeftovers(cluster)));
    await world.settle(cluster.closeAll());
  } catch (error) {
    findings.push(`the run itself failed: ${error instanceof Error ? error.stack : error}`);
  }
  findings.push(...workloads.flatMap((each) => each.findings), ...progress.findings());
  findings.push(...history.violations, ...cluster.topologyHistory.violations);
  findings.push(...listSpreadFindings());
  const { counts, moves, wiped } = faults;
  coverage.addEvidence({ history, faults: counts, disks: new Map(), wiped, moves: moves.counts });
  const transactions = serial.flatMap((each) => each.history);
  return {
    ...{ seed, hash: world.traceHash(), faultProfile: describeFaults(profile), findings },
    nodes: cluster.names.length,
    acknowledged: transactions.filter(({ outcome }) => outcome === 'ok').length,
    writes: transactions.length,
    progress: progress.counts(),
    reads: isReadingReplicas ? replicaReads : sequence.checked,
    ...{ readsFailed: 0, sessionReads: 0, inspections: 0 },
    faults: counts,
    coverage: coverage.counts,
    events: world.eventCount(),
    virtualMs: world.nowMs,
    tail: findings.length === 0 ? [] : world.traceLines(),
  };
}

/** On more than three nodes, an operator chooses most modes. */
async function chooseModes(
  cluster: RedisCluster,
  keyspaces: readonly Keyspace[],
  random: SimRandom,
): Promise<void> {
  const { world } = cluster;
  const modes = world.random.fork('modes');
  for (const { name } of keyspaces) {
    const mode = random.chance(0.3) ? modes.pick(['slots', 'auto'] as const) : 'none';
    if (mode === 'auto') continue;
    await world.settle(Promise.resolve(cluster.running()[0]?.members.setPartition(name, mode)));
  }
}

/** Makes one transaction in 32 so slow that it counts as large, in each of its runs. */
function runMsOf(transaction: Buffer): number {
  const hash = crc32(transaction);
  return hash % 32 === 0 ? 60 + ((hash >>> 8) % 100) : 0;
}

/** Shows the workloads what the disks hold, one random disk at a time. */
async function sampleDisks(
  cluster: RedisCluster,
  workloads: readonly SerialWorkload[],
  isFinished: () => boolean,
): Promise<void> {
  const random = cluster.world.random.fork('samples');
  while (!isFinished()) {
    await cluster.world.sleep(random.exponential(SAMPLE_MS));
    const name = random.pick(cluster.names);
    const image = await cluster.durableContents(name);
    for (const workload of workloads) workload.sample(name, image);
  }
}

export async function waitUntilRebuilt(nodes: RecoveredNodes): Promise<void> {
  const { cluster, names, world } = nodes;
  const endMs = world.nowMs + REBUILD_MS_MAX;
  while (!names.every((name) => isHealthy(cluster, world, name))) {
    if (world.nowMs > endMs) throw new Error('not rebuilt');
    await waitForRecovery(nodes);
  }
}
