// Parallel commits beside snapshots, flushes, restored disks and write quorums above a majority.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { test as nodeTest, type TestContext } from 'node:test';
import type { Value } from '../../../../cluster/redis-client.ts';
import { CommitScenario, stepsIn } from '../../../../scenarios/test-commit-scenario.ts';

const s = await CommitScenario.begin();
const { cluster, world } = s;

/** Declares a test that starts with both keys at 10, and whose network faults end with it. */
function test(name: string, body: (t: TestContext) => Promise<void>): void {
  nodeTest(name, async (t) => {
    t.after(() => {
      s.isLost = () => false;
      s.isDelayed = () => false;
    });
    await s.run(s.home.leader, 'GETSET', s.a, 10);
    await s.run(s.participant.leader, 'GETSET', s.b, 10);
    await body(t);
  });
}

function transfer(): Promise<Value> {
  return s.request(s.coordinator, [['MULTI'], ['DECR', s.a], ['INCR', s.b], ['EXEC']]);
}

/** Makes a transfer that leaves a decision in the group of a, and an intent in the group of b. */
async function commitInOneGroup(): Promise<void> {
  s.isLost = (request, _from, to) => {
    return stepsIn(request).includes(s.participant.members.includes(to) ? 'commit' : 'inquire');
  };
  deepEqual(await world.settle(transfer()), [9, 11]);
  equal(await s.run(s.home.leader, 'GET', s.a), '9');
}

async function recover(): Promise<void> {
  s.isLost = () => false;
  await s.recover();
}

test('the explanation of a locked key names the nodes of all other groups', async () => {
  const { a, b, coordinator, home } = s;
  const c = Array.from({ length: 200 }, (_, index) => `{${index}}`).find((tag) => {
    return s.holdersOf(tag).filter((name) => home.members.includes(name)).length === 2;
  }) as string;
  void s.request(coordinator, [['MSET', a, 1, b, 1, c, 1]]);
  await s.hold('commit', 'inquire');
  const explanation = String(await s.run(coordinator, 'KV.EXPLAIN', b));
  await recover();
  const deciders = /decided by (.*)/.exec(explanation)?.[1]?.split(', ');
  deepEqual(new Set(deciders), new Set([...home.members, ...s.holdersOf(c)]));
});

test('no snapshot is taken while only one group has logged its writes', async () => {
  await commitInOneGroup();
  await rejects(world.settle(s.node().snapshots.take('default')), /stayed undecided/);
  await recover();
  await s.expectTransfers(1);
});

test('a transaction runs once if a snapshot pauses a leader between the votes', async () => {
  let voteCount = 0;
  s.isDelayed = (request, _from, to) => {
    const isVote = to === s.participant.leader && stepsIn(request).includes('prepare');
    return isVote && ++voteCount === 1;
  };
  const reply = transfer();
  await world.runUntil(() => voteCount > 0);
  await world.settle(s.node(s.participant.third).snapshots.take('default'));
  deepEqual(await world.settle(reply), [9, 11]);
  ok(voteCount > 1, 'the paused leader has voted against the first attempt');
  await s.expectTransfers(1);
});

test('a flush erases a transaction whose writes only one group has logged', async () => {
  await commitInOneGroup();
  equal(await s.run(s.participant.third, 'FLUSHDB'), 'OK');
  await recover();
  deepEqual(await s.run(s.coordinator, 'KEYS', '*'), []);
});

test('the votes of an acknowledged transaction outlast the disks of both leaders', async () => {
  const leaders = [s.home.leader, s.participant.leader];
  const backups = leaders.map((name) => world.node(name).directory.backup());
  const lagging = [s.home.third, s.participant.third];
  s.isLost = ({ kind }, _from, to) => kind === 'log-append' && lagging.includes(to);
  const reply = transfer();
  await s.hold('commit', 'inquire');
  deepEqual(await world.settle(reply), [9, 11]);
  await world.runFor(300);
  const crashed = [...leaders, s.coordinator];
  for (const name of crashed) cluster.crash(name);
  for (const [index, name] of leaders.entries()) {
    world.node(name).directory.restore(backups[index]!);
  }
  await world.settle(Promise.all(crashed.map((name) => cluster.start(name))));
  await recover();
  await s.expectTransfers(1);
});

test('with W=all, the writes wait for every replica, and the votes do not', async () => {
  await s.create('everywhere', { w: 'all', r: 1 });
  await s.use('everywhere');
  const { a, b, coordinator, participant } = s;
  s.isDelayed = ({ kind }, _from, to) => kind === 'log-append' && to === participant.third;
  deepEqual(await world.settle(transfer()), [9, 11]);
  equal(await s.run(participant.third, 'GET', b), '11');

  s.isLost = s.isDelayed;
  const reply = s.request(coordinator, [['MULTI'], ['DECR', a], ['GET', b], ['EXEC']]);
  deepEqual(await world.settle(reply), [8, '11']);
});
