// Runs BullMQ, Sidekiq, Celery and RQ on their default settings against three nodes: 10,000 jobs
// each, all at once, while the leader is killed twice. job-features.long.test.ts tests their usual
// features. Each program in test/libraries/jobs/ has these roles:
//
//   example          uses the library's features and checks the results
//   add FIRST END    adds a job for each number of the range, and fails if one is not acknowledged
//   a worker         appends the number of each job to DONE_FILE
//
// The clients use a node that stays up. Sidekiq and RQ remove a job from its queue as they fetch
// it, so with any server they lose that job if their own connection breaks at that moment.
//
// A second test runs the libraries on six nodes, through a node that has none of their keys. A
// third test runs them in a keyspace that is spread, and a fourth gives Sidekiq and Celery 200
// queues, which the variable QUEUES lists for their clients.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import type { StatusPage } from '../../src/server/http/admin/status-routes.ts';
import {
  type RunningCluster,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../support/cluster-fixture.ts';
import { installLibraries } from '../support/install-libraries.ts';
import { LibraryRun, POLL_MS, STALL_MS_MAX } from '../support/library-run.ts';
import { metricsOf } from '../support/node-metrics.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';
import { configureQueues, LIBRARIES, TOOLS } from './test-job-libraries.ts';

const JOBS = Number(process.env.KVORUM_JOBS ?? 10_000);
const KILLS = 2;
/** On six nodes, each library runs batches of this size for as long as a change takes. */
const BATCH_JOBS = 50;
const SPREAD_JOBS = 300;
const POLLS_IN_FLIGHT = 50;
/** Celery has four lists for each queue, so its BRPOP names 800 keys. */
const MANY_QUEUES = 200;

test('job queues lose no job when the leader dies', requires(...TOOLS), async (t) => {
  const folder = join(installLibraries(t), 'jobs');
  const cluster = await startCluster({ nodes: 3, owner: t });
  const runs = LIBRARIES.map((library) => new LibraryRun(t, library, folder));
  for (let round = 0; round < KILLS; round++) {
    const [first, end] = [round, round + 1].map((each) => Math.round((each * JOBS) / KILLS));
    const counts = await runRound(cluster, runs, { first: first as number, end: end as number });
    t.diagnostic(`the leader was killed after ${counts.join(', ')} jobs`);
  }
  for (const run of runs) {
    const done = run.doneJobs();
    deepEqual(new Set(done), new Set(Array.from({ length: JOBS }, (_, number) => number)));
    t.diagnostic(`${run.name}: ${JOBS} jobs are done, and ${done.length - JOBS} ran twice`);
  }
});

test('job queues lose no job on six nodes', requires(...TOOLS), runOnSixNodes);

test('job queues lose no job when spread', requires(...TOOLS), runSpread);

test('workers wait on 200 queues', requires(...TOOLS), runOnManyQueues);

/** Each queue gets two jobs, while another client increments a counter. */
async function runOnManyQueues(t: TestContext): Promise<void> {
  const folder = join(installLibraries(t), 'jobs');
  const cluster = await startCluster({ nodes: 3, owner: t });
  const [workerNode, clientNode] = cluster.nodes as [RunningNode, RunningNode];
  const runs = configureQueues(MANY_QUEUES).map((library) => new LibraryRun(t, library, folder));
  const stops = runs.map((run) => run.startWorkers(workerNode));
  const jobs = Array.from({ length: 2 * MANY_QUEUES }, (_, number) => number);
  let isDone = false;
  const runJobs = async () => {
    // After the first job, the workers wait on empty queues.
    await Promise.all(runs.map((run) => run.runJobs(clientNode, 0, 1)));
    await Promise.all(runs.map((run) => run.runJobs(clientNode, 1, jobs.length)));
  };
  const increment = async () => {
    const connection = await cluster.connect(2);
    for (let count = 1; !isDone; count++) equal(await connection.send('INCR', 'visits'), count);
    await connection.close();
  };
  await Promise.all([runJobs().finally(() => (isDone = true)), increment()]);
  await Promise.all(stops.map((stop) => stop()));
  for (const run of runs) {
    const done = run.doneJobs().sort((a, b) => a - b);
    deepEqual(done, jobs, run.name);
  }
}

/** Each library has keys in several replica groups. Two of the five nodes are killed in turn. */
async function runSpread(t: TestContext): Promise<void> {
  const folder = join(installLibraries(t), 'jobs');
  const cluster = await startCluster({ nodes: 5, owner: t });
  const node = cluster.nodes[0] as RunningNode;
  const { code, stderr } = await runKvorum(['keyspace', 'spread', 'default', '--url', node.url]);
  equal(code, 0, stderr);
  const runs = LIBRARIES.map((library) => new LibraryRun(t, library, folder));
  const stops = runs.map((run) => run.startWorkers(node));
  await Promise.all(runs.map((run) => run.runJobs(node, 0, 1)));
  const killNodes = async () => {
    for (const index of [1, 3]) {
      await Promise.all(runs.map((run) => run.untilDone(index * 10)));
      await cluster.kill(index);
      await cluster.restart(index);
      await node.sees(cluster.nodes.length);
    }
  };
  await Promise.all([killNodes(), ...runs.map((run) => run.runJobs(node, 1, SPREAD_JOBS))]);
  await Promise.all(stops.map((stop) => stop()));
  ok((await metricsOf(node))('kvorum_cross_group_commits_total') > 0);
  const numbers = new Set(Array.from({ length: SPREAD_JOBS }, (_, number) => number));
  for (const run of runs) deepEqual(new Set(run.doneJobs()), numbers, run.name);
}

async function runOnSixNodes(t: TestContext): Promise<void> {
  const folder = join(installLibraries(t), 'jobs');
  const cluster = await startCluster({ nodes: 6, owner: t });
  const kvorum = async (node: RunningNode, ...args: string[]) => {
    const { code, stdout, stderr } = await runKvorum([...args, '--url', node.url]);
    equal(code, 0, stderr);
    return stdout;
  };
  await kvorum(cluster.nodes[0] as RunningNode, 'keyspace', 'gather', 'default', '--wait');
  const replicas = await kvorum(cluster.nodes[0] as RunningNode, 'explain', 'probe');
  const outsider = cluster.nodes.find(({ name }) => !replicas.includes(`${name}:`)) as RunningNode;
  const runs = LIBRARIES.map((library) => new LibraryRun(t, library, folder));
  const stops = runs.map((run) => run.startWorkers(outsider));
  const runJobsDuring = async (change: () => Promise<void>) => {
    await Promise.all(runs.map((run) => run.runBatch(outsider, 1)));
    let isChanged = false;
    const runBatches = async (run: LibraryRun) => {
      while (!isChanged) await run.runBatch(outsider, BATCH_JOBS);
    };
    await Promise.all([change().finally(() => (isChanged = true)), ...runs.map(runBatches)]);
  };

  const leader = await findLeader(cluster);
  // BullMQ runs a job again if the node of its worker dies.
  const [bullmq] = runs as [LibraryRun];
  stops.push(bullmq.startWorkers(cluster.nodes[leader] as RunningNode));
  await runJobsDuring(async () => {
    await bullmq.untilDone(BATCH_JOBS / 2);
    await cluster.kill(leader);
    await cluster.restart(leader);
  });
  await stops.pop()?.();
  await runJobsDuring(async () => {
    const { name } = cluster.nodes[await findLeader(cluster)] as RunningNode;
    await kvorum(outsider, 'leave', name);
    const hasLeft = async () => {
      const { members, moves } = (await (
        await fetch(`${outsider.httpUrl}/v1/status`)
      ).json()) as StatusPage;
      return moves === undefined && members.every((member) => member.name !== name);
    };
    await until(`${name} has left`, hasLeft, { msMax: STALL_MS_MAX, everyMs: POLL_MS });
  });
  await Promise.all(stops.map((stop) => stop()));
  for (const run of runs) {
    const done = run.doneJobs();
    const count = new Set(done).size;
    t.diagnostic(`${run.name}: ${count} jobs are done, and ${done.length - count} ran twice`);
  }
}

/**
 * Runs a range of jobs with each library, and kills the leader when the fastest library has done a
 * third of them. Returns how many jobs each library had done by then.
 */
async function runRound(
  cluster: RunningCluster,
  runs: readonly LibraryRun[],
  { first, end }: { readonly first: number; readonly end: number },
): Promise<number[]> {
  const leader = await findLeader(cluster);
  const stopPolling = keepPolling(cluster, leader);
  const follower = cluster.nodes[(leader + 1) % cluster.nodes.length] as RunningNode;
  const stops = runs.map((run) => run.startWorkers(follower));
  // One job shows that a library is ready, so that the kill finds all of them at work.
  await Promise.all(runs.map((run) => run.runJobs(follower, first, first + 1)));
  const third = first + Math.ceil((end - first) / 3);
  const killLeader = async () => {
    await Promise.race(runs.map((run) => run.untilDone(third)));
    await stopPolling();
    equal(await findLeader(cluster), leader);
    await cluster.kill(leader);
    return runs.map((run) => run.doneJobs().length);
  };
  const [counts] = await Promise.all([
    killLeader(),
    ...runs.map((run) => run.runJobs(follower, first + 1, end)),
  ]);
  await Promise.all(stops.map((stop) => stop()));
  await cluster.restart(leader);
  return counts;
}

/**
 * Gives the leader a client of its own, because the leadership would otherwise follow the workers
 * to their node. Returns the function that stops this client.
 */
function keepPolling(cluster: RunningCluster, leader: number): () => Promise<void> {
  let isStopped = false;
  const polling = cluster.connect(leader).then(async (connection) => {
    const poll = () => connection.send('LPOP', 'probe');
    while (!isStopped) await Promise.all(Array.from({ length: POLLS_IN_FLIGHT }, poll));
    await connection.close();
  });
  return () => {
    isStopped = true;
    return polling;
  };
}

async function findLeader(cluster: RunningCluster): Promise<number> {
  const executed = () =>
    Promise.all(
      cluster.nodes.map(async (node) => (await metricsOf(node))('kvorum_leader_commands_total')),
    );
  const before = await executed();
  const connection = await cluster.connect(0);
  await connection.send('LPOP', 'probe');
  await connection.close();
  return (await executed()).findIndex((count, index) => count > (before[index] as number));
}
