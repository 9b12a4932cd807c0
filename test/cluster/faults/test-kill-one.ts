// Kills one of three nodes under load (`kill -9`). Clients of the other two nodes are unaffected,
// no acknowledged write is lost, and the node receives the writes that it missed after it restarts.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import type { TestContext } from 'node:test';
import { Redis } from 'ioredis';
import type { ClusterNode } from '../../../src/tools/testing/start-cluster.ts';
import { Ledger } from '../../support/clients/ledger.ts';
import {
  findWrongReads,
  LONG_TIMEOUT,
  Load,
  type RequestFailure,
} from '../../support/clients/load.ts';
import { metricsOf } from '../../support/node-metrics.ts';
import type { TestCluster } from '../../support/test-cluster.ts';
import { until } from '../../support/until.ts';

const VICTIM = 1;
const VICTIM_NAME = 'n2';
const SURVIVORS = [0, 2];
const ALL = [0, 1, 2];
/** Maximum number of commands in flight: six writers with sixteen commands each. */
const IN_FLIGHT_MAX = 96;

export async function testKillOne(t: TestContext, cluster: TestCluster): Promise<void> {
  await t.test('ioredis clients see no errors, even on the killed node', () => {
    return testIoredisClients(cluster);
  });
  const ledger = new Ledger();
  const staleKeys = await writeStaleKeys(cluster);
  const load = new Load({
    cluster,
    ledger,
    writers: [[0], [1], [2], ALL, [1, 2, 0], SURVIVORS],
    readers: ALL,
  });
  await load.waitForMoreWrites(1_000);
  const victim = cluster.nodes[VICTIM] as ClusterNode;
  const before = await metricsOf(victim);
  await cluster.kill(VICTIM_NAME);
  await removeStaleKeys(cluster, staleKeys);
  await load.waitForMoreWrites(1_000);
  await load.stop();

  await t.test('clients of the other nodes got no errors', () => {
    // A DEL is forwarded to the first primary of its key, so it may have been in flight on the
    // victim.
    const isForwardedDelete = ({ command, text }: RequestFailure) => {
      return command === 'DEL' && text.startsWith('ERR indeterminate: ');
    };
    const errors = load.failuresOn(...SURVIVORS);
    const inFlight = errors.filter(isForwardedDelete);
    deepEqual(tally(errors.filter((each) => !isForwardedDelete(each))), {});
    ok(inFlight.length <= IN_FLIGHT_MAX, `${inFlight.length} deletes`);
    ok(load.reads > 0);
    deepEqual(load.wrongReads, []);
  });

  await t.test('every acknowledged write is readable through both other nodes', async () => {
    for (const node of SURVIVORS) deepEqual(await findWrongReads(cluster, node, ledger), []);
  });

  await t.test('the node restarts with its data, and no client gets an error', async () => {
    const writers = [...SURVIVORS.map((node) => [node]), SURVIVORS];
    const second = new Load({ cluster, ledger, writers, readers: SURVIVORS, prefix: 'second-' });
    await second.waitForMoreWrites(300);
    await cluster.restart(VICTIM_NAME);
    await second.waitForMoreWrites(300);
    await second.stop();
    deepEqual(tally(second.complaints), {});
    deepEqual(second.wrongReads, []);
    const after = await metricsOf(victim);
    const entries = 'kvorum_engine_entries';
    ok(after(entries) >= before(entries), `${after(entries)} of ${before(entries)} keys`);
    ok(after('kvorum_engine_recovered_batches') > 0);
  });

  await t.test('the other nodes deliver the writes that the node missed', async () => {
    const hintsMetric = `kvorum_hints_pending{node="${victim.name}"}`;
    for (const node of SURVIVORS) {
      await until('the hints are delivered', async () => {
        return (await metricsOf(cluster.nodes[node] as ClusterNode))(hintsMetric, 0) === 0;
      });
    }
    await assertGone(cluster, staleKeys);
    // Replicas may still differ in writes with unknown outcome; reads repair them.
    for (let pass = 0; (await countReadRepairs(cluster, VICTIM, ledger)) > 0; pass++) ok(pass < 20);
  });

  await t.test('another node may be killed now', async () => {
    await cluster.kill('n1');
    for (const node of [1, 2]) deepEqual(await findWrongReads(cluster, node, ledger), []);
  });

  await t.test('the node has all data after the other nodes lose their disks', async () => {
    await cluster.kill('n3');
    for (const node of SURVIVORS) {
      await rm((cluster.nodes[node] as ClusterNode).directory, { recursive: true });
    }
    await Promise.all(SURVIVORS.map((node) => cluster.restart(cluster.nodes[node] as ClusterNode)));
    deepEqual(await findWrongReads(cluster, VICTIM, ledger), []);
    await assertGone(cluster, staleKeys);
  });
  t.diagnostic(`${JSON.stringify(ledger.counts)}, ${load.reads} reads`);
  t.diagnostic(`through the victim: ${JSON.stringify(tally(load.failuresOn(VICTIM)))}`);
}

async function testIoredisClients(cluster: TestCluster): Promise<void> {
  const ledger = new Ledger({ hasDeletes: false });
  const failures: RequestFailure[] = [];
  let isStopped = false;
  const programs = ALL.map(async (node) => {
    const redis = new Redis((cluster.nodes[node] as ClusterNode).url);
    // Ignore connection errors, because ioredis reconnects automatically.
    redis.on('error', () => undefined);
    const loops = Array.from({ length: 32 }, async (_, i) => {
      while (!isStopped) {
        const attempt = ledger.begin(`p${node}-k${i}`);
        const [word = '', ...rest] = attempt.words;
        try {
          await redis.call(word, rest);
          ledger.settle(attempt, 'acknowledged');
        } catch (error) {
          ledger.settle(attempt, 'open');
          failures.push({ node, command: word, text: String(error) });
        }
        await ledger.pace.pause();
      }
    });
    await Promise.all(loops);
    redis.disconnect();
  });
  await ledger.waitForMoreWrites(300);
  await cluster.kill(VICTIM_NAME);
  await ledger.waitForMoreWrites(300);
  await cluster.restart(VICTIM_NAME);
  await ledger.waitForMoreWrites(300);
  isStopped = true;
  await ledger.pace.hurryUntil(Promise.all(programs));
  deepEqual(tally(failures), {});
  for (const node of ALL) deepEqual(await findWrongReads(cluster, node, ledger), []);
}

interface StaleKeys {
  readonly deleted: readonly string[];
  readonly expired: readonly string[];
}

/** Writes keys to the victim that will be deleted or expired when it returns. */
async function writeStaleKeys(cluster: TestCluster): Promise<StaleKeys> {
  const names = (word: string) => Array.from({ length: 20 }, (_, i) => `${word}-${i}`);
  const staleKeys = { deleted: names('deleted'), expired: names('expired') };
  const redis = await cluster.connect(VICTIM, LONG_TIMEOUT);
  const keys = [...staleKeys.deleted, ...staleKeys.expired];
  const replies = await Promise.all(keys.map((key) => redis.send('SET', key, 'old')));
  await redis.close();
  ok(replies.every((reply) => reply === 'OK'));
  return staleKeys;
}

async function removeStaleKeys(cluster: TestCluster, staleKeys: StaleKeys): Promise<void> {
  const redis = await cluster.connect(0, LONG_TIMEOUT);
  for (const key of staleKeys.deleted) equal(await redis.send('DEL', key), 1);
  for (const key of staleKeys.expired) equal(await redis.send('SET', key, 'new', 'PX', 1), 'OK');
  await redis.close();
}

async function assertGone(cluster: TestCluster, staleKeys: StaleKeys): Promise<void> {
  const redis = await cluster.connect(VICTIM, LONG_TIMEOUT);
  for (const key of [...staleKeys.deleted, ...staleKeys.expired]) {
    equal(await redis.send('GET', key), null, key);
  }
  await redis.close();
}

/** Reads every key through this node, and returns how many replicas the reads repaired. */
async function countReadRepairs(
  cluster: TestCluster,
  node: number,
  ledger: Ledger,
): Promise<number> {
  const repairs = async () => {
    return (await metricsOf(cluster.nodes[node] as ClusterNode))(
      'kvorum_read_repairs_total{result="sent"}',
    );
  };
  const before = await repairs();
  deepEqual(await findWrongReads(cluster, node, ledger), []);
  return (await repairs()) - before;
}

/** Counts errors by their text, without the parts that differ between errors of one kind. */
function tally(
  complaints: readonly Pick<RequestFailure, 'command' | 'text'>[],
): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const { command, text } of complaints) {
    const kind = `${command}: ${text.replaceAll(/\d+/g, 'N')}`;
    counts[kind] = (counts[kind] ?? 0) + 1;
  }
  return counts;
}
