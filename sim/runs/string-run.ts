// A simulation run for strings in pages, under random faults and changes of membership. One string
// has counters in different pages, and each edit increments one of them and their total.
//
//   torn string    the counters of a read do not add up to its total
//   stale string   a total lacks an edit that was acknowledged before the read began

import { DEFAULT_KEYSPACE } from '../../src/dynamo/protocol/keyspace.ts';
import type { RedisClient } from '../cluster/redis-client.ts';
import { LINEAR } from '../workloads/linearizable-clients.ts';
import { connectToAny, outcomeOf, sendDueRequests, withinTimeout } from '../workloads/workload.ts';
import { prepareFaultRun } from './fault-run.ts';
import type { Report } from './scenario.ts';
import { checkPagesAtRest, SMALL_STORAGE } from './tree-run.ts';

const FAULTS_MS = 8_000;
const PAUSE_MS = 60;
/** The byte offsets of the counters. The first spans two segments. */
const COUNTERS = [4_095, 20_000, 100_000, 266_000];
const TOTAL = 280_000;
const OFFSETS = [...COUNTERS, TOTAL];

export async function runStrings(seed: number): Promise<Report> {
  const run = await prepareFaultRun(seed, {}, (random) => {
    return { keyspaces: [DEFAULT_KEYSPACE, LINEAR], storage: random.pick([SMALL_STORAGE, {}]) };
  });
  const { cluster, faults, progress, random, world } = run;
  const database = seed % 4 === 0 ? LINEAR.number : DEFAULT_KEYSPACE.number;
  const counts = { acknowledged: 0, writes: 0, reads: 0, readsFailed: 0 };
  const findings: string[] = [];

  const edit = async (client: RedisClient) => {
    const words = [random.pick(COUNTERS), TOTAL].flatMap((at) => ['INCRBY', 'u16', 8 * at, 1]);
    counts.writes += 1;
    if (outcomeOf(await client.send('BITFIELD', 'k', ...words)) === 'ok') counts.acknowledged += 1;
  };
  const read = async (client: RedisClient) => {
    const { acknowledged } = counts;
    const fields = OFFSETS.flatMap((at) => ['GET', 'u16', 8 * at]);
    const reply = await client.send(
      ...(random.chance(0.2) ? ['GET', 'k'] : ['BITFIELD_RO', 'k', ...fields]),
    );
    counts.reads += 1;
    if (outcomeOf(reply) !== 'ok') {
      counts.readsFailed += 1;
      return;
    }
    const values = Array.isArray(reply) ? reply.map(Number) : parseCounters(reply as string | null);
    const total = values.pop() as number;
    const sum = values.reduce((a, b) => a + b);
    if (sum !== total) findings.push(`torn string: ${values.join(' + ')} is not ${total}`);
    if (total < acknowledged) findings.push(`stale string: ${total} of ${acknowledged} edits`);
  };
  const workloads = [edit, edit, read, read].map((step) => ({
    async run(isFinished: () => boolean) {
      while (!isFinished()) {
        const client = await connectToAny(cluster, random, database);
        await withinTimeout(world, client, step(client));
        client.close();
        await world.sleep(PAUSE_MS);
      }
    },
  }));

  faults.start();
  const endMs = world.nowMs + FAULTS_MS;
  const stopping = world.sleep(FAULTS_MS).then(() => faults.stop());
  const running = workloads.map((each) => each.run(() => world.nowMs >= endMs));
  await world.settle(Promise.all([...running, stopping]));
  await run.recover();
  await sendDueRequests(cluster, progress, workloads);
  findings.push(...(await checkPagesAtRest(cluster)));
  await world.settle(cluster.closeAll());
  return run.report(findings, counts);
}

function parseCounters(value: string | null): number[] {
  const bytes = value === null ? undefined : Buffer.from(value, 'latin1');
  return OFFSETS.map((at) => bytes?.readUInt16BE(at) ?? 0);
}
