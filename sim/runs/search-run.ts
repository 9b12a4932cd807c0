// A simulation run in which clients query a search index under random faults and changes of
// membership. Each reply is compared with a model, and in the end each node's index with a scan.
// Further clients check that no query sees a part of a transaction.

import { DEFAULT_KEYSPACE } from '../../src/dynamo/protocol/keyspace.ts';
import { QueriedTransfersWorkload } from '../workloads/queried-transfers-workload.ts';
import { SearchWorkload } from '../workloads/search-workload.ts';
import { sendDueRequests } from '../workloads/workload.ts';
import { prepareFaultRun } from './fault-run.ts';
import { COMPACTING_STORAGE } from './feed-run.ts';
import type { Report } from './scenario.ts';
import type { SerialRunOptions } from './serial-run.ts';

const FILL_MS = 1_500;
/** The nodes save their indexes within this time. */
const SAVE_MS = 6_000;
const FAULTS_MS = 8_000;
const TRANSFER_THINK_MS_MAX = 160;

export async function runSearch(seed: number, options: SerialRunOptions = {}): Promise<Report> {
  const run = await prepareFaultRun(seed, options, (random) => ({
    keyspaces: [DEFAULT_KEYSPACE],
    storage: random.chance(0.5) ? COMPACTING_STORAGE : {},
  }));
  const { cluster, faults, progress, world } = run;
  const workload = new SearchWorkload(cluster);
  const transfers = new QueriedTransfersWorkload(cluster, { thinkMsMax: TRANSFER_THINK_MS_MAX });
  const runUntil = (endMs: number) =>
    Promise.all([workload, transfers].map((each) => each.run(() => world.nowMs >= endMs)));
  const findings: string[] = [];
  try {
    await world.settle(workload.prepare());
    await world.settle(transfers.prepare());
    await world.settle(runUntil(world.nowMs + FILL_MS));
    await world.runFor(SAVE_MS);
    run.startFaults();
    const running = runUntil(world.nowMs + FAULTS_MS);
    await world.runFor(FAULTS_MS);
    await world.settle(Promise.all([faults.stop(), running]));
    await run.recover();
    await sendDueRequests(cluster, progress, [workload, transfers]);
    await world.settle(workload.check());
    await world.settle(transfers.check());
    await world.settle(cluster.closeAll());
  } catch (error) {
    findings.push(`the run itself failed: ${error instanceof Error ? error.stack : error}`);
  }
  return run.report([...findings, ...workload.findings, ...transfers.findings], workload.counts);
}
