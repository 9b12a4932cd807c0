// A simulation run that loads tables under random faults and membership changes, beside the clients
// of load-workload.ts. Afterwards every key must be right, the replicas must converge, and each
// disk must have exactly the pages that its heads refer to.

import { PAGES_KEPT_MS } from '../../src/cluster/keyspace/bulk-load/batch-coordinator.ts';
import { KEYSPACES } from '../cluster/cluster.ts';
import { LINEAR } from '../workloads/linearizable-clients.ts';
import { LoadWorkload } from '../workloads/load-workload.ts';
import { sendDueRequests } from '../workloads/workload.ts';
import { prepareFaultRun } from './fault-run.ts';
import { compareAll, deliverHints } from './recovery.ts';
import type { Report } from './scenario.ts';
import type { SerialRunOptions } from './serial-run.ts';
import { checkPagesAtRest, SMALL_STORAGE } from './tree-run.ts';

const FAULTS_MS = 8_000;
const ALL_KEYSPACES = [...KEYSPACES, LINEAR];

/** In the report, `reads` counts the attempts to load a batch. */
export async function runLoad(seed: number, options: SerialRunOptions = {}): Promise<Report> {
  const run = await prepareFaultRun(seed, options, (random) => ({
    keyspaces: ALL_KEYSPACES,
    storage: random.chance(0.5) ? SMALL_STORAGE : {},
  }));
  const { cluster, faults, progress, random, world } = run;
  const workload = new LoadWorkload(cluster, random.pick(ALL_KEYSPACES));
  const findings: string[] = [];
  try {
    await world.settle(workload.prepare());
    faults.start();
    const running = Promise.all([workload.load(), workload.runClients()]);
    // The failure is reported when the workload is awaited.
    running.catch(() => undefined);
    await world.runFor(FAULTS_MS);
    await world.settle(faults.stop());
    const nodes = await run.recover();
    await world.settle(running);
    await world.settle(workload.end());
    await deliverHints(nodes);
    await compareAll(nodes);
    findings.push(...(await checkPagesAtRest(cluster, 2 * PAGES_KEPT_MS)));
    findings.push(...(await world.settle(workload.check())));
    await sendDueRequests(cluster, progress, [workload]);
    await world.settle(cluster.closeAll());
  } catch (error) {
    findings.push(`the run itself failed: ${error instanceof Error ? error.stack : error}`);
  }
  const { acknowledged, attempts, batches, commands } = workload.counts;
  const counts = { acknowledged, writes: commands, reads: attempts };
  return run.report(findings, { ...counts, readsFailed: attempts - batches });
}
