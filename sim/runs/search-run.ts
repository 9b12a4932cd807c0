// A simulation run in which clients query a search index under random faults and changes of
// membership. Each reply is compared with a model, and in the end each node's index with a scan.

import { DEFAULT_KEYSPACE } from '../../src/dynamo/protocol/keyspace.ts';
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

export async function runSearch(seed: number, options: SerialRunOptions = {}): Promise<Report> {
  const run = await prepareFaultRun(seed, options, (random) => ({
    keyspaces: [DEFAULT_KEYSPACE],
    storage: random.chance(0.5) ? COMPACTING_STORAGE : {},
  }));
  const { cluster, faults, progress, world } = run;
  const workload = new SearchWorkload(cluster);
  const endsAt = (endMs: number) => () => world.nowMs >= endMs;
  const findings: string[] = [];
  try {
    await world.settle(workload.prepare());
    await world.settle(workload.run(endsAt(world.nowMs + FILL_MS)));
    await world.runFor(SAVE_MS);
    run.startFaults();
    const running = workload.run(endsAt(world.nowMs + FAULTS_MS));
    await world.runFor(FAULTS_MS);
    await world.settle(Promise.all([faults.stop(), running]));
    await run.recover();
    await sendDueRequests(cluster, progress, [workload]);
    await world.settle(workload.check());
    await world.settle(cluster.closeAll());
  } catch (error) {
    findings.push(`the run itself failed: ${error instanceof Error ? error.stack : error}`);
  }
  return run.report([...findings, ...workload.findings], workload.counts);
}
