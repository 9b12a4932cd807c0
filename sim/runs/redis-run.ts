// A simulation run in which clients speak RESP to three nodes and use transactions, scripts,
// pub/sub, keyspace events and client caches, while faults are injected one at a time. Each
// workload defines its own oracles.

import { DEFAULT_KEYSPACE } from '../../src/dynamo/protocol/keyspace.ts';
import { RedisCluster } from '../cluster/redis-cluster.ts';
import { SerialFaults } from '../faults/serial-faults.ts';
import { slowDownProcessors } from '../faults/slow-processors.ts';
import { History } from '../oracles/history.ts';
import { CacheWorkload } from '../workloads/cache-workload.ts';
import { ChannelWorkload } from '../workloads/channel-workload.ts';
import { LedgerWorkload } from '../workloads/ledger-workload.ts';
import { LINEAR } from '../workloads/linearizable-clients.ts';
import { ScriptMessageWorkload } from '../workloads/script-message-workload.ts';
import { sendDueRequests, type Workload, watchProgress } from '../workloads/workload.ts';
import { SimWorld } from '../world/sim-host.ts';
import { Coverage } from './coverage.ts';
import { deliverHints, waitForRecovery } from './recovery.ts';
import type { Report, ScenarioOptions } from './scenario.ts';

const FAULTS_MS = 8_000;
/**
 * Wait before the workloads begin, because a newly started cluster grants no lease for three
 * seconds.
 */
const WARM_UP_MS = 3_000;

interface RedisRunOptions extends Pick<ScenarioOptions, 'faultProfile'> {
  /** The time for which faults are injected. */
  readonly faultsMs?: number | undefined;
}

/** Of a fault profile, this run uses only `hasSlowProcessors`. */
export async function runRedis(
  seed: number,
  { faultProfile, faultsMs = FAULTS_MS }: RedisRunOptions = {},
): Promise<Report> {
  const coverage = new Coverage();
  const world = new SimWorld(seed, { hear: (line) => coverage.addLogLine(line) });
  const cluster = await RedisCluster.started(world, 3, {
    keyspaces: [DEFAULT_KEYSPACE, LINEAR],
    storage: {},
    balancesLeaders: true,
    onEnd: (node) => coverage.addMetrics(node.metrics()),
  });
  const progress = watchProgress(cluster);
  const ledgers = [DEFAULT_KEYSPACE, LINEAR].map(({ number }) => {
    return new LedgerWorkload(cluster, number);
  });
  const channels = new ChannelWorkload(cluster);
  const scripts = new ScriptMessageWorkload(cluster);
  const workloads: readonly Workload[] = [
    ...ledgers,
    channels,
    scripts,
    new CacheWorkload(cluster),
  ];
  const faults = new SerialFaults({
    ...{ world, cluster, random: world.random.fork('faults'), mayLoseDisks: true },
    beforeCrash: (name) => scripts.beginScript(name),
    afterPowerCut: () => channels.enableEvents(),
  });
  const history = new History();
  const findings: string[] = [];
  const runWithFaultsAndCheck = async () => {
    let isFinished = false;
    if (faultProfile?.hasSlowProcessors) void slowDownProcessors(world, cluster, () => isFinished);
    const injectFaults = async () => {
      await faults.injectFor(faultsMs);
      isFinished = true;
    };
    await world.settle(
      Promise.all([injectFaults(), ...workloads.map((each) => each.run(() => isFinished))]),
    );
    const nodes = { world, cluster, history, names: cluster.names };
    await waitForRecovery(nodes);
    await sendDueRequests(cluster, progress, ledgers);
    await deliverHints(nodes);
    await world.settle(Promise.all(workloads.map((each) => each.check())));
  };
  try {
    await world.runFor(WARM_UP_MS);
    await world.settle(Promise.all(workloads.map((each) => each.prepare())));
    if (workloads.every((each) => each.findings.length === 0)) await runWithFaultsAndCheck();
    await world.settle(cluster.closeAll());
  } catch (error) {
    findings.push(`the run itself failed: ${error instanceof Error ? error.stack : error}`);
  }
  findings.push(...workloads.flatMap((each) => each.findings), ...history.violations);
  findings.push(...progress.findings());
  const operations = ledgers.flatMap((ledger) => ledger.operations);
  const reads = operations.filter(({ kind }) => kind === 'read');
  const writes = operations.filter(({ kind }) => kind !== 'read');
  return {
    ...{ seed, hash: world.traceHash(), faultProfile: 'Redis clients', nodes: 3, findings },
    acknowledged: writes.filter(({ outcome }) => outcome === 'ok').length,
    writes: writes.length,
    progress: progress.counts(),
    reads: reads.length,
    readsFailed: reads.filter(({ outcome }) => outcome !== 'ok').length,
    sessionReads: 0,
    inspections: 0,
    faults: faults.counts,
    coverage: coverage.counts,
    events: world.eventCount(),
    virtualMs: world.nowMs,
    tail: findings.length === 0 ? [] : world.traceLines(),
  };
}
