// Holds the round trips of a job queue. As in BullMQ, a worker has one connection, on which it runs
// a script for each of its concurrent jobs. `npm run bench -- cost job` measures the library
// itself.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { requestsIn } from '../../../../cluster/led-group.ts';
import { RedisCluster } from '../../../../cluster/redis-cluster.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const FINISH_JOB = `
  local id = redis.call('INCR', KEYS[1])
  redis.call('XADD', KEYS[1] .. ':events', '*', 'event', 'completed', 'id', id)
  return id`;
const CONCURRENCY = 4;
const SCRIPT_MS = 0.8;
const ROUNDS = 80;
const JOBS = Array.from({ length: CONCURRENCY }, () => ['EVAL', FINISH_JOB, 1, '{queue}']);

/** Starts a cluster with a worker that is connected to a follower. */
async function start() {
  const world = new SimWorld(1);
  const counts = { runs: 0, checks: 0, entries: 0, commits: 0 };
  const runMsOf = () => {
    counts.runs += 1;
    return SCRIPT_MS;
  };
  const options = { keyspaces: [DEFAULT_KEYSPACE], storage: {}, runMsOf };
  const cluster = await RedisCluster.started(world, 3, options);
  world.network.setQuality({ delayMsMin: 0.1, delayMsMean: 0, tailChance: 0 });
  for (const name of cluster.names) await world.settle(cluster.connect(name).sendTogether(JOBS));
  const follower = cluster.names.find((name) => {
    return (cluster.node(name) as Node).metrics().groupsLed === 0;
  }) as string;
  await world.runFor(100);
  counts.runs = 0;
  world.network.onFrame = (_from, to, frame) => {
    for (const request of requestsIn(frame)) {
      if (request.kind === 'log-check') counts.checks += 1;
      if (request.kind !== 'log-append' || to !== follower) continue;
      counts[request.entries.length > 0 ? 'entries' : 'commits'] += 1;
    }
  };
  return { counts, worker: cluster.connect(follower), world };
}

test('each script of a worker runs once, and most commits travel with an entry', async (t) => {
  const { counts, worker, world } = await start();
  for (let round = 0; round < ROUNDS; round++) await world.settle(worker.sendTogether(JOBS));
  t.diagnostic(JSON.stringify(counts));
  const { commits, ...others } = counts;
  deepEqual(others, { runs: ROUNDS * CONCURRENCY, checks: 0, entries: ROUNDS });
  ok(commits < ROUNDS / 2, `${commits} commits were sent alone`);
});

test('a client that reads after its scripts never waits for a held commit', async (t) => {
  const { worker, world } = await start();
  let heldReads = 0;
  for (let round = 0; round < ROUNDS; round++) {
    const ids = await world.settle(worker.sendTogether(JOBS));
    const fromMs = world.nowMs;
    equal(await world.settle(worker.send('GET', '{queue}')), String(ids.at(-1)));
    heldReads += Number(world.nowMs - fromMs > 4);
  }
  t.diagnostic(`${heldReads} held reads`);
  ok(heldReads === 0, `${heldReads} reads have waited for a held commit`);
});
