// A leader that hangs or is cut off from one member is replaced or bypassed before gossip reports
// it as down, and a leader that is only slow keeps its term. All times are virtual.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { Waiters } from '../../../../../src/log/leader/blocking/waiters.ts';
import { loseRequests } from '../../../../cluster/led-group.ts';
import type { Value } from '../../../../cluster/redis-client.ts';
import { QueueScenario } from '../../../../scenarios/test-queue-scenario.ts';

const RESUMED_MS_MAX = 650;
const PAUSE_MS = 100;

/** Starts three nodes with the request timeout of real nodes. */
const start = () => QueueScenario.start(3, { requestMs: 3_000 });

/**
 * Increments a counter from each of the nodes while `fault` runs, and asserts that every command
 * succeeds and runs once. Returns the longest wait for a reply, and the number of elections.
 */
async function incrementDuring(s: QueueScenario, nodes: string[], fault: () => Promise<void>) {
  const { cluster, world } = s;
  const countElections = () =>
    cluster.running().reduce((sum, node) => sum + node.metrics().log.electionsWon, 0);
  const electionsBefore = countElections();
  await s.run('n1', 'DEL count');
  const replies: Value[] = [];
  let [isOver, longestMs] = [false, 0];
  const clients = nodes.map(async (name) => {
    const client = cluster.connect(name);
    while (!isOver) {
      const fromMs = world.nowMs;
      replies.push(await client.send('INCR', 'count'));
      longestMs = Math.max(longestMs, world.nowMs - fromMs);
      await world.sleep(PAUSE_MS);
    }
    client.close();
  });
  await world.runFor(300);
  await fault();
  isOver = true;
  await world.settle(Promise.all(clients));
  deepEqual(
    replies.toSorted((a, b) => Number(a) - Number(b)),
    replies.map((_, index) => index + 1),
  );
  equal(await s.run(nodes[0] as string, 'GET count'), `${replies.length}`);
  return { longestMs, elections: countElections() - electionsBefore };
}

test('writes resume soon after the leader is paused, and run once', async () => {
  for (const nodes of [['n2', 'n3'], ['n3']]) {
    const s = await start();
    const { longestMs, elections } = await incrementDuring(s, nodes, async () => {
      // The leader stops when it has sent an entry, so a command is committed without a reply.
      let frames = 0;
      s.world.network.onFrame = (from, _, frame) => {
        if (from !== 'n1' || !frame.includes('count') || ++frames !== 3) return;
        s.world.after(0, 'the leader is paused', () => s.world.node('n1').pause());
      };
      await s.world.runFor(3_000);
      s.world.node('n1').resume();
      await s.world.runFor(500);
    });
    ok(longestMs > 400 && longestMs <= RESUMED_MS_MAX, `a command took ${longestMs} ms`);
    equal(elections, 1);
  }
});

test('writes resume soon after any link is cut, under the same leader', async () => {
  const s = await start();
  for (const link of ['n1 n2', 'n1 n3', 'n2 n3']) {
    const { longestMs, elections } = await incrementDuring(s, ['n1', 'n2', 'n3'], async () => {
      const [one, other] = link.split(' ') as [string, string];
      s.world.network.partition([one], [other]);
      await s.world.runFor(6_000);
      s.world.network.healAll();
      await s.world.runFor(2_000);
    });
    ok(longestMs <= RESUMED_MS_MAX, `without the link ${link}, a command took ${longestMs} ms`);
    equal(elections, 0);
  }
});

test('a leader keeps its term through stalls of any node, and over slow links', async () => {
  const s = await start();
  const { cluster, world } = s;
  const countLost = () => cluster.node('n2')?.metrics().peers.requestsLost;
  const lostBefore = countLost();
  const { elections } = await incrementDuring(s, ['n2'], async () => {
    for (const [name, ms] of [
      // Each stall that the leader has survived gives it more time.
      ['n1', 250],
      ['n1', 550],
      ['n1', 800],
      ['n1', 800],
      ['n2', 1_300],
    ] as const) {
      world.network.setQuality({ delayMsMin: 30 });
      // The node stalls while the command of n2 is on its way.
      let isSent = false;
      world.network.onFrame = (from, _, frame) =>
        (isSent ||= from === 'n2' && frame.includes('count'));
      await world.runUntil(() => isSent);
      world.node(name).pause();
      await world.runFor(ms);
      world.node(name).resume();
      await world.runFor(500);
    }
    // A command takes longer than a silence lasts, but the leader responds meanwhile.
    world.network.setQuality({ delayMsMin: 220 });
    await world.runFor(5_000);
    world.network.setQuality({ delayMsMin: 1 });
  });
  equal(elections, 0);
  equal(countLost(), lostBefore, 'n2 has given up a request to its leader');
});

test('MSET and DEL resume soon through any node, whichever node is frozen', async () => {
  const s = await QueueScenario.start(5, { requestMs: 3_000 });
  const { names } = s.cluster;
  for (const node of names) {
    for (const frozen of names.filter((name) => name !== node)) {
      await s.run(node, 'MSET a 0 b 0');
      await s.world.runFor(300);
      s.world.node(frozen).pause();
      const fromMs = s.world.nowMs;
      deepEqual([await s.run(node, 'MSET a 1 b 2'), await s.run(node, 'DEL a b')], ['OK', 2]);
      const tookMs = s.world.nowMs - fromMs;
      ok(tookMs <= RESUMED_MS_MAX, `${node} has waited ${tookMs} ms for ${frozen}`);
      await s.world.runFor(1_500);
      s.world.node(frozen).resume();
      await s.world.runFor(1_000);
    }
  }
});

test('stalls of all nodes fail no command, and soon cause no elections', async () => {
  const s = await start();
  const { names } = s.cluster;
  const stallInTurn = async () => {
    for (const name of [...names, ...names, ...names]) {
      s.world.node(name).pause();
      await s.world.runFor(700);
      s.world.node(name).resume();
      await s.world.runFor(300);
    }
  };
  const { elections } = await incrementDuring(s, [...names], stallInTurn);
  ok(elections <= names.length, `${elections} elections`);
  equal((await incrementDuring(s, [...names], stallInTurn)).elections, 0);
});

test('a leader that cannot be replaced is not given up early', async () => {
  const s = await start();
  s.cluster.crash('n3');
  await s.world.runFor(3_000);
  const countLost = () => s.cluster.node('n2')?.metrics().peers.requestsLost;
  const lostBefore = countLost();
  await incrementDuring(s, ['n2'], async () => {
    s.world.node('n1').pause();
    await s.world.runFor(900);
    s.world.node('n1').resume();
  });
  equal(countLost(), lostBefore);
});

test('the next leader pops nothing for a client that has left during the silence', async (t) => {
  const s = await start();
  const waiter = await s.block('n2', 'BLPOP left 0');
  s.world.node('n1').pause();
  const pushing = s.startPipeline('n3', 'RPUSH left x');
  await s.world.runFor(300);
  const adding = t.mock.method(Waiters.prototype, 'add');
  waiter.client.close();
  await s.world.runFor(2_500);
  deepEqual(await s.world.settle(pushing), [1]);
  deepEqual(await s.run('n3', 'LRANGE left 0 -1'), ['x']);
  const resent = adding.mock.calls.filter(({ arguments: [, wait] }) => wait.keys.length > 0);
  equal(resent.length, 0, 'the waiter must not race with its cancellation');
});

test('members that are rebuilding wait for a silent leader that has the only copy', async () => {
  const s = await start();
  const { cluster, world } = s;
  await s.run('n1', 'INCRBY count 41');
  await world.runFor(3_000);
  loseRequests(world, ({ kind }) => kind === 'compare-digests');
  for (const name of ['n2', 'n3']) {
    cluster.crash(name);
    world.node(name).wipeDisk();
  }
  await world.settle(Promise.all([cluster.start('n2'), cluster.start('n3')]));
  await world.runFor(1_000);
  for (const name of ['n1', 'n2']) await s.run(name, 'INCR other');
  await world.runFor(100);
  world.node('n1').pause();
  const replies = s.startPipeline('n2', 'INCR count');
  await world.runFor(1_400);
  world.node('n1').resume();
  deepEqual(await world.settle(replies), [42]);
  ok(cluster.slotsRebuilding('n2') && cluster.slotsRebuilding('n3'), 'a rebuild has ended');
});
