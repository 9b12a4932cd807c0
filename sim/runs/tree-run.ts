// A simulation run for the storage of collections: the workloads of tree-workload.ts,
// queue-workload.ts and document-workload.ts in keyspaces of all kinds, under random faults and
// membership changes. At rest, every disk must have exactly the pages that its heads refer to
// (oracles/page-oracle.ts).

import { DEFAULT_KEYSPACE, type Keyspace } from '../../src/dynamo/protocol/keyspace.ts';
import type { EngineOptions } from '../../src/parts/storage/open-engine.ts';
import { RedisCluster } from '../cluster/redis-cluster.ts';
import { aimAtCommits } from '../faults/commit-faults.ts';
import { DiskLossGuard } from '../faults/disk-loss-guard.ts';
import { describeFaults, generateFaultProfile } from '../faults/fault-profile.ts';
import { Faults } from '../faults/faults.ts';
import { DiskInspector } from '../oracles/disk-inspector.ts';
import { History } from '../oracles/history.ts';
import { checkPages } from '../oracles/page-oracle.ts';
import { DocumentWorkload } from '../workloads/document-workload.ts';
import { LINEAR } from '../workloads/linearizable-clients.ts';
import { QueueWorkload } from '../workloads/queue-workload.ts';
import { TreeWorkload } from '../workloads/tree-workload.ts';
import { sendDueRequests, watchProgress } from '../workloads/workload.ts';
import { SimWorld } from '../world/sim-host.ts';
import { Coverage } from './coverage.ts';
import { waitForRecovery } from './recovery.ts';
import type { Report } from './scenario.ts';
import { EXCLUDED, type TimedRunOptions, waitUntilRebuilt } from './serial-run.ts';
import {
  decideFirstTopology,
  findLeftovers,
  keepSpread,
  SPREAD_NODES,
  watchSpread,
} from './spread-keyspaces.ts';

const FAULTS_MS = 10_000;
const REST_STEP_MS = 10_000;
const REST_MS_MAX = 120_000;
/** Most pages are then in tables, so that the executor reads them from the disk. */
export const SMALL_STORAGE: EngineOptions = {
  memtableBytesMax: 128 * 1024,
  blockCacheBytes: 4_096,
  sealedMax: 6,
};

export async function runTrees(seed: number, options: TimedRunOptions = {}): Promise<Report> {
  const { faultsMs = FAULTS_MS, isSpread = false } = options;
  const coverage = new Coverage();
  const world = new SimWorld(seed, { hear: (line) => coverage.addLogLine(line) });
  const random = world.random.fork('scenario');
  const profile = { ...generateFaultProfile(random), ...options.faultProfile, ...EXCLUDED };
  const conflictRule = random.pick(['latest', 'latest', 'siblings'] as const);
  const keyspaces: Keyspace[] = [{ ...DEFAULT_KEYSPACE, conflictRule }, LINEAR];
  const size = options.nodes ?? (isSpread ? SPREAD_NODES : random.pick([3, 3, 4, 5]));
  const cluster = await RedisCluster.started(world, size, {
    keyspaces: isSpread ? keyspaces.map(keepSpread) : keyspaces,
    storage: random.chance(0.5) ? SMALL_STORAGE : {},
    balancesLeaders: true,
    onEnd: (node, name) => {
      coverage.addMetrics(node.metrics());
      if (node.metrics().slotsRebuilding > 0) lossGuard.noteRebuilding(name);
    },
  });
  const progress = watchProgress(cluster, isSpread);
  const listSpreadFindings = isSpread ? watchSpread(cluster, coverage) : () => [];
  const history = new History();
  const parts = { world, cluster, history, inspector: new DiskInspector(cluster, history) };
  const lossGuard: DiskLossGuard = new DiskLossGuard(parts);
  const faults = new Faults({ ...parts, lossGuard, dataCenters: undefined }, profile);
  const pickDatabase = () => random.pick([...keyspaces, DEFAULT_KEYSPACE]).number;
  const workload = new TreeWorkload(cluster, pickDatabase(), isSpread);
  const queues = new QueueWorkload(cluster, pickDatabase(), isSpread);
  const documents = new DocumentWorkload(cluster, pickDatabase(), isSpread);
  const findings: string[] = [];
  try {
    if (isSpread) await decideFirstTopology(cluster);
    await world.settle(queues.prepare());
    faults.start();
    if (isSpread) aimAtCommits(world, faults);
    const endMs = world.nowMs + faultsMs;
    const stopping = world.sleep(faultsMs).then(() => faults.stop());
    const running = [workload, queues, documents].map((each) =>
      each.run(() => world.nowMs >= endMs),
    );
    await world.settle(Promise.all([...running, stopping]));
    const nodes = { world, cluster, history, names: cluster.names };
    await waitForRecovery(nodes);
    await faults.moves.settle();
    await waitUntilRebuilt(nodes);
    await sendDueRequests(cluster, progress, [workload]);
    await world.settle(Promise.all([workload.check(), queues.check(), documents.check()]));
    findings.push(...(await findLeftovers(cluster)), ...(await checkPagesAtRest(cluster)));
    await world.settle(cluster.closeAll());
  } catch (error) {
    findings.push(`the run itself failed: ${error instanceof Error ? error.stack : error}`);
  }
  findings.push(...workload.findings, ...history.violations, ...cluster.topologyHistory.violations);
  findings.push(
    ...queues.findings,
    ...documents.findings,
    ...progress.findings(),
    ...listSpreadFindings(),
  );
  const { operations } = workload;
  return {
    ...{ seed, hash: world.traceHash(), faultProfile: describeFaults(profile), findings },
    nodes: cluster.names.length,
    acknowledged: operations.filter(({ outcome }) => outcome === 'ok').length,
    writes: operations.length,
    progress: progress.counts(),
    reads: operations.filter(({ seen }) => seen !== undefined).length,
    ...{ readsFailed: 0, sessionReads: 0, inspections: 0 },
    faults: faults.counts,
    coverage: coverage.counts,
    events: world.eventCount(),
    virtualMs: world.nowMs,
    tail: findings.length === 0 ? [] : world.traceLines(),
  };
}

/** Gives repair and the sweepers time, and returns what the page oracle still finds. */
export async function checkPagesAtRest(cluster: RedisCluster, restMsMax = REST_MS_MAX) {
  const { world } = cluster;
  for (let waitedMs = 0; ; waitedMs += REST_STEP_MS) {
    const findings: string[] = [];
    for (const name of cluster.names) {
      const image = await world.settle(cluster.durableContents(name));
      findings.push(...checkPages(name, image, cluster.node(name)?.wallMs() ?? 0));
    }
    if (findings.length === 0 || waitedMs >= restMsMax) return findings;
    await world.runFor(REST_STEP_MS);
  }
}
