// A simulation run in which consumers follow the change feed under random faults and changes of
// membership. Each database has a consumer that reads all the time and often crashes, and a
// consumer that is away during the faults. A consumer that has caught up must have the keys that
// were created before its pass began. In the end each copy must equal its database.

import { isDeepStrictEqual } from 'node:util';
import { KvorumError } from '../../src/base/errors.ts';
import { DEFAULT_KEYSPACE, SIBLINGS_KEYSPACE } from '../../src/dynamo/protocol/keyspace.ts';
import { FeedConsumer } from '../workloads/feed-consumer.ts';
import { DATABASES, FeedWorkload } from '../workloads/feed-workload.ts';
import { sendDueRequests } from '../workloads/workload.ts';
import { prepareFaultRun } from './fault-run.ts';
import { deliverHints, waitForPurge } from './recovery.ts';
import type { Report } from './scenario.ts';
import type { SerialRunOptions } from './serial-run.ts';
import { SMALL_STORAGE } from './tree-run.ts';

/** Removals must reach the last level of the tables within a run. */
export const COMPACTING_STORAGE = { ...SMALL_STORAGE, memtableBytesMax: 24 * 1024 };
const FILL_MS = 1_500;
const FAULTS_MS = 8_000;
const CRASH_CHANCE = 0.2;

/** In the report, `reads` counts the pages that were requested during the faults. */
export async function runFeed(seed: number, options: SerialRunOptions = {}): Promise<Report> {
  const run = await prepareFaultRun(seed, options, (random) => ({
    keyspaces: [DEFAULT_KEYSPACE, SIBLINGS_KEYSPACE],
    storage: random.chance(0.7) ? COMPACTING_STORAGE : {},
  }));
  const { cluster, faults, progress, random, world } = run;
  const workload = new FeedWorkload(cluster);
  const createConsumers = (kind: string) => {
    return DATABASES.map(
      (database) => new FeedConsumer(cluster, { name: kind + database, database }),
    );
  };
  const eager = createConsumers('eager');
  const consumers = [...eager, ...createConsumers('absent')];
  const pages = { reads: 0, readsFailed: 0 };
  const findings: string[] = [];
  const follow = async (consumer: FeedConsumer, isFinished: () => boolean) => {
    /** The consumer's current pass has begun after this time. */
    let sinceMs: number | undefined;
    while (!isFinished()) {
      pages.reads += 1;
      const linesMax = random.chance(CRASH_CHANCE) ? random.between(0, 5) : undefined;
      const running = cluster.names.filter((name) => cluster.server(name) !== undefined);
      sinceMs ??= world.nowMs;
      const isCaughtUp = await consumer
        .readPage(random.pick(running.length > 0 ? running : cluster.names), linesMax)
        .catch((error) => {
          if (!(error instanceof KvorumError)) throw error;
          pages.readsFailed += 1;
        });
      if (isCaughtUp) {
        findings.push(...findMissedKeys(consumer, workload, sinceMs));
        sinceMs = undefined;
      }
      await world.sleep(random.between(0, 200));
    }
  };
  const endsAt = (endMs: number) => () => world.nowMs >= endMs;
  try {
    await world.settle(workload.run(endsAt(world.nowMs + FILL_MS)));
    for (const consumer of consumers) await world.settle(consumer.catchUp('n1'));
    run.startFaults();
    const isFinished = endsAt(world.nowMs + FAULTS_MS);
    const running = Promise.all([
      workload.run(isFinished),
      ...eager.map((each) => follow(each, isFinished)),
    ]);
    await world.runFor(FAULTS_MS);
    await world.settle(Promise.all([faults.stop(), running]));
    const nodes = await run.recover();
    await deliverHints(nodes);
    await waitForPurge(nodes);
    await progress.waitUntilDue();
    for (const consumer of consumers) {
      await world.settle(consumer.catchUp(random.pick(cluster.names)));
      const expected = await world.settle(workload.readDatabase(consumer.request.database));
      findings.push(...compareCopy(consumer, expected));
    }
    await sendDueRequests(cluster, progress, [workload]);
    await world.settle(cluster.closeAll());
  } catch (error) {
    findings.push(`the run itself failed: ${error instanceof Error ? error.stack : error}`);
  }
  findings.push(...consumers.flatMap((each) => each.findings));
  const { acknowledged, sent } = workload.counts;
  return run.report(findings, { acknowledged, writes: sent, ...pages });
}

function findMissedKeys({ copy, request }: FeedConsumer, workload: FeedWorkload, sinceMs: number) {
  return workload
    .listPermanentKeys(request.database, sinceMs)
    .filter((key) => !copy.has(key))
    .map((key) => `feed is behind: ${request.name} has caught up to ${sinceMs} ms without ${key}`);
}

function compareCopy({ copy, request }: FeedConsumer, expected: Map<string, string[]>): string[] {
  const show = (values: string[] = []) => `[${values.map((value) => value.slice(0, 20))}]`;
  return [...new Set([...copy.keys(), ...expected.keys()])]
    .filter((key) => !isDeepStrictEqual(copy.get(key), expected.get(key)))
    .map((key) => {
      const states = `${show(copy.get(key))} instead of ${show(expected.get(key))}`;
      return `feed copy differs: ${request.name} has ${key} = ${states}`;
    });
}
