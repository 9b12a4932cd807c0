// A cluster of the previous release with a gigabyte of data is upgraded node by node, and then
// takes a fourth node, which gets its slots as tables. BullMQ runs throughout, and its nodes
// restart too. UPGRADED_MEGABYTES sets another size.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { BulkKeys } from '../support/clients/bulk-keys.ts';
import { BulkLoad, verifyThrough } from '../support/clients/bulk-load.ts';
import { PROGRAM, type RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { installRelease, PREVIOUS_RELEASE } from '../support/earlier-release.ts';
import { installLibraries } from '../support/install-libraries.ts';
import { BULLMQ, LibraryRun } from '../support/library-run.ts';
import { untilMembersAre } from '../support/machine-processes.ts';
import { metricsOf } from '../support/node-metrics.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';
import { waitUntilSafeToStop } from './upgrade-clients.ts';

const PREREQUISITES = requires('the git history');
const DATA_BYTES = Number(process.env.UPGRADED_MEGABYTES ?? 1_000) * 1e6;
const VALUE_BYTES = 1_000;
/** One of four nodes holds three quarters of the keys, give or take the chance of their slots. */
const TABLE_SHARE_MIN = 0.7;
/** Tables bypass the commit log, which takes only the jobs and keys that arrive one by one. */
const LOGGED_SHARE_MAX = 0.1;
/** The jobs have their own keyspace, so that they cannot make the cluster gather the data. */
const JOB_DATABASE = 2;
const JOBS_PER_STEP = 50;

test('a cluster with much data is upgraded, and takes a fourth node', PREREQUISITES, async (t) => {
  const program = await installRelease(PREVIOUS_RELEASE, t);
  const bullmq = new LibraryRun(t, BULLMQ, join(installLibraries(t), 'jobs'));
  const cluster = await startCluster({ nodes: 3, owner: t, program, joiningProgram: PROGRAM });
  const [first, second] = cluster.nodes as [RunningNode, RunningNode];
  const keys = new BulkKeys({ count: DATA_BYTES / VALUE_BYTES, valueBytes: VALUE_BYTES, seed: 1 });
  const ports = cluster.nodes.map(({ port }) => port);
  const load = new BulkLoad(keys, ports);
  t.after(() => load.stop());
  await t.test('the previous release stores the data', () => load.write());

  const untilMoreJobs = () => bullmq.untilDone(bullmq.doneJobs().length + JOBS_PER_STEP);
  const stopWorkers = bullmq.startWorkers({ url: `${second.url}/${JOB_DATABASE}` });
  await bullmq.runJobsDuring({ url: `${first.url}/${JOB_DATABASE}` }, async () => {
    await t.test('each node is upgraded', async () => {
      for (const [index, node] of cluster.nodes.entries()) {
        await waitUntilSafeToStop(cluster, index);
        await node.kill('SIGTERM');
        equal(node.exitCode, 0);
        node.program = PROGRAM;
        await node.start();
        await untilMoreJobs();
      }
      await until('the release is recorded', () => first.log.includes('cluster release recorded'));
    });
    await t.test('the fourth node gets its share as tables', async (t) => {
      const fourth = await cluster.join();
      await untilMembersAre(fourth, ['n1', 'n2', 'n3', 'n4']);
      const metrics = await metricsOf(fourth);
      const tableBytes = metrics('kvorum_move_received_bytes_total');
      const loggedBytes = metrics('kvorum_engine_written_bytes_total{by="log"}');
      t.diagnostic(JSON.stringify({ tableBytes, loggedBytes }));
      ok(tableBytes > TABLE_SHARE_MIN * DATA_BYTES);
      ok(loggedBytes < LOGGED_SHARE_MAX * DATA_BYTES);
      await untilMoreJobs();
    });
  });
  await stopWorkers();

  await t.test('each job has run once', (t) => {
    const jobs = bullmq.doneJobs().sort((a, b) => a - b);
    t.diagnostic(`${jobs.length} jobs`);
    deepEqual(jobs, [...jobs.keys()]);
  });
  await t.test('the fourth node serves every value while the first is down', async () => {
    await waitUntilSafeToStop(cluster, 0);
    await first.kill('SIGTERM');
    const verdict = await verifyThrough((cluster.nodes[3] as RunningNode).port, keys);
    deepEqual(verdict, { right: keys.count, wrong: 0, missing: 0, unanswered: 0, examples: [] });
  });
});
