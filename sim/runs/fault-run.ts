// The set-up and the report that the runs of backups and of the change feed share: a cluster of
// three to six nodes under random faults and changes of membership. With `isSpread`, it has six
// nodes, and the coordinators of its transactions across groups die just after their replies.

import { RedisCluster, type RedisClusterOptions } from '../cluster/redis-cluster.ts';
import { loseCommits } from '../faults/commit-faults.ts';
import { DiskLossGuard } from '../faults/disk-loss-guard.ts';
import { describeFaults, generateFaultProfile } from '../faults/fault-profile.ts';
import { Faults } from '../faults/faults.ts';
import { DiskInspector } from '../oracles/disk-inspector.ts';
import { History } from '../oracles/history.ts';
import { watchProgress } from '../workloads/workload.ts';
import { SimWorld } from '../world/sim-host.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { Coverage } from './coverage.ts';
import { waitForRecovery } from './recovery.ts';
import type { Report } from './scenario.ts';
import { EXCLUDED, type SerialRunOptions, waitUntilRebuilt } from './serial-run.ts';
import { decideFirstTopology, keepSpread, SPREAD_NODES } from './spread-keyspaces.ts';

type Counts = Pick<Report, 'acknowledged' | 'writes' | 'reads' | 'readsFailed'>;

/** Starts the cluster. The caller calls startFaults(), and stops them. */
export async function prepareFaultRun(
  seed: number,
  options: SerialRunOptions,
  chooseSettings: (random: SimRandom) => Pick<RedisClusterOptions, 'keyspaces' | 'storage'>,
) {
  const coverage = new Coverage();
  const world = new SimWorld(seed, { hear: (line) => coverage.addLogLine(line) });
  const random = world.random.fork('scenario');
  const profile = { ...generateFaultProfile(random), ...options.faultProfile, ...EXCLUDED };
  const { isSpread } = options;
  const size = options.nodes ?? (isSpread ? SPREAD_NODES : random.pick([3, 4, 5, 6]));
  const settings = chooseSettings(random);
  const cluster = await RedisCluster.started(world, size, {
    ...settings,
    ...(isSpread && settings.keyspaces && { keyspaces: settings.keyspaces.map(keepSpread) }),
    balancesLeaders: true,
    onEnd: (node, name) => {
      coverage.addMetrics(node.metrics());
      if (node.metrics().slotsRebuilding > 0) lossGuard.noteRebuilding(name);
    },
  });
  const progress = watchProgress(cluster);
  const history = new History();
  const parts = { world, cluster, history, inspector: new DiskInspector(cluster, history) };
  const lossGuard: DiskLossGuard = new DiskLossGuard(parts);
  const faults = new Faults({ ...parts, lossGuard, dataCenters: undefined }, profile);
  if (isSpread) await decideFirstTopology(cluster);

  const startFaults = () => {
    faults.start();
    if (isSpread) loseCommits(world, faults);
  };

  /** Waits until the cluster is healthy after the faults, and returns its nodes. */
  const recover = async () => {
    const nodes = { world, cluster, history, names: cluster.names };
    await waitForRecovery(nodes);
    await faults.moves.settle();
    await waitUntilRebuilt(nodes);
    return nodes;
  };

  const report = (ownFindings: readonly string[], counts: Counts): Report => {
    const findings = [...ownFindings, ...history.violations, ...progress.findings()];
    const { moves, wiped } = faults;
    const evidence = { history, faults: faults.counts, wiped, moves: moves.counts };
    coverage.addEvidence({ ...evidence, disks: new Map() });
    return {
      seed,
      hash: world.traceHash(),
      faultProfile: describeFaults(profile),
      findings,
      nodes: cluster.names.length,
      ...counts,
      progress: progress.counts(),
      sessionReads: 0,
      inspections: 0,
      faults: faults.counts,
      coverage: coverage.counts,
      events: world.eventCount(),
      virtualMs: world.nowMs,
      tail: findings.length === 0 ? [] : world.traceLines(),
    };
  };

  return { cluster, faults, progress, random, recover, report, startFaults, world };
}
