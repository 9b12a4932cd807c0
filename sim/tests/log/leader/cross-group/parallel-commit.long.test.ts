// Small transactions, which all their groups decide in one step, and the clients of one wave.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test as nodeTest, type TestContext } from 'node:test';
import { REQUEST_MS } from '../../../../cluster/cluster.ts';
import { advanceClusterTime } from '../../../../cluster/cluster-time-lead.ts';
import type { Value } from '../../../../cluster/redis-client.ts';
import {
  type Commands,
  CommitScenario,
  stepsIn,
} from '../../../../scenarios/test-commit-scenario.ts';

const s = await CommitScenario.begin();
const { a, b, cluster, coordinator, home, participant, world } = s;
/** A hash tag of a third group, which has a majority among the members of the group of a. */
const c = Array.from({ length: 200 }, (_, index) => `{${index}}`).find((tag) => {
  return s.holdersOf(tag).filter((name) => home.members.includes(name)).length === 2;
}) as string;
await s.run(s.holdersOf(c).find((name) => home.members.includes(name)) as string, 'INCR', c);

/** Declares a test after which the shared cluster recovers. */
function test(name: string, body: (t: TestContext) => Promise<void>): void {
  nodeTest(name, async (t) => {
    t.after(async () => {
      s.isLost = () => false;
      world.network.healAll();
      await s.recover();
    });
    await body(t);
  });
}

function multi(name: string, ...keys: readonly string[]): Commands {
  return [['MULTI'], ...keys.map((key) => [name, key]), ['EXEC']];
}

function incrementBoth(name: string): Promise<Value> {
  return s.request(coordinator, multi('INCR', a + name, b + name));
}

function readBoth(name: string): Promise<Value> {
  return s.run(home.leader, 'MGET', a + name, b + name);
}

/** Sends commands to the coordinator so that they join one wave. Returns each last reply. */
function sendInOneWave(pipelines: readonly Commands[]): Promise<Value>[] {
  void s.request(coordinator, multi('INCR', `${a}opener`, `${c}opener`));
  return pipelines.map(async (commands) => {
    await world.sleep(0.5);
    const client = cluster.connect(coordinator);
    const replies = await client.sendTogether(commands);
    client.close();
    return replies.at(-1) as Value;
  });
}

function loseAtParticipant(...steps: readonly string[]): void {
  s.isLost = (request, _from, to) => {
    return (
      participant.members.includes(to) && stepsIn(request).some((step) => steps.includes(step))
    );
  };
}

test('a client that meets a lock does not delay the other clients of its wave', async () => {
  const holding = s.request(home.follower, multi('INCR', `${a}holder`, `${b}held`));
  s.isLost = (request, from) => from === home.follower && stepsIn(request).includes('commit');
  await world.settle(holding);
  const [waiting, free] = sendInOneWave([
    multi('INCR', `${a}waiter`, `${b}held`),
    multi('INCR', `${a}free`, `${b}free`),
  ]);
  deepEqual(await world.settle(Promise.race([waiting, free, world.sleep(100)])), [1, 1]);
  deepEqual(await world.settle(waiting!), [1, 2]);
});

test('a group that does not vote holds up no client that has not used it', async () => {
  loseAtParticipant('prepare', 'inquire');
  const script = "redis.call('INCR', KEYS[1]) return redis.call('INCR', ARGV[1])";
  const [stranger, computing, ...bystanders] = sendInOneWave([
    multi('INCR', `${a}stranger`, `${b}stranger`),
    [['EVAL', script, 2, `${a}script`, `${c}script`, `${b}computed`]],
    multi('INCR', `${a}multi`, `${c}multi`),
    [a, c, a, c, a, c].map((tag) => ['INCR', `${tag}pipeline`]),
  ]);
  deepEqual(await world.settle(Promise.all(bystanders), REQUEST_MS / 2), [[1, 1], 3]);
  deepEqual(await s.run(home.leader, 'MGET', `${a}multi`, `${a}pipeline`), ['1', '3']);
  await world.runFor(2_000 + 2 * REQUEST_MS);
  await s.expectUndecided(home.leader, 'GET', `${a}stranger`);
  s.isLost = () => false;
  await world.settle(Promise.all([stranger, computing]));
});

test('a busy node commits although a group is stuck and no wave follows', async (t) => {
  const { quartz } = world.node(coordinator);
  quartz.setBusy(0.9);
  t.after(() => quartz.setBusy(0));
  loseAtParticipant('prepare');
  const pairs = Array.from({ length: 12 }, (_, index) => [`${a}busy${index}`, `${c}busy${index}`]);
  const [stranger, ...bystanders] = sendInOneWave([
    multi('INCR', `${a}stuck`, `${b}stuck`),
    ...pairs.map((keys) => multi('INCR', ...keys)),
  ]);
  await world.settle(Promise.all(bystanders), 150);
  const reading = s.request(home.leader, multi('GET', ...pairs.flat()));
  deepEqual(await world.settle(reading, 100), Array(2 * pairs.length).fill('1'));
  s.isLost = () => false;
  await world.settle(stranger!);
});

test('one request commits the transactions of a wave in their common group', async (t) => {
  const { quartz } = world.node(coordinator);
  quartz.setBusy(0.9);
  t.after(() => quartz.setBusy(0));
  const steps: string[] = [];
  s.isLost = (request, from, to) => {
    if (from === coordinator && to === participant.leader) steps.push(...stepsIn(request));
    return false;
  };
  const pairs = [
    [`${a}first`, `${b}first`],
    [`${c}second`, `${b}second`],
  ];
  await world.settle(Promise.all(sendInOneWave(pairs.map((keys) => multi('INCR', ...keys)))));
  // The leaders would end the records by themselves only after a second.
  await world.runFor(400);
  deepEqual(steps, ['lock', 'lock', 'prepare', 'prepare', 'commit', 'forget']);
  equal(s.countOpen(), 0);
  deepEqual(await s.run(home.leader, 'MGET', ...pairs.flat()), ['1', '1', '1', '1']);
});

test('the survivors commit exactly if every group has its intent', async () => {
  for (const [step, value] of [
    ['prepare', null],
    ['commit', '1'],
    ['forget', '1'],
  ] as const) {
    loseAtParticipant(step);
    void incrementBoth(step);
    await world.runFor(150);
    cluster.crash(coordinator);
    ok(s.countOpen() > 0, step);
    s.isLost = () => false;
    await s.recover();
    // The ends of the intents are logged, but may not be applied yet.
    await world.runFor(50);
    deepEqual(await readBoth(step), [value, value]);
    await s.revive(coordinator);
    await world.runFor(1_000);
  }
});

test('a vote whose answer is lost is looked up, and the transaction runs once', async () => {
  await world.settle(incrementBoth('vote'));
  await s.recover();
  // The records seem old at once, so the groups forget the transaction before it is looked up.
  s.isLost = (request, _from, to) => {
    if (to !== participant.leader || !stepsIn(request).includes('prepare')) return false;
    s.isLost = () => false;
    world.network.cutAll(participant.members, [coordinator]);
    void world.sleep(20).then(async () => {
      for (const node of s.cluster.running()) advanceClusterTime(node, 2_000);
      while (s.countOpen() > 0) await world.sleep(10);
      world.network.healAll();
    });
    return false;
  };
  deepEqual(await world.settle(incrementBoth('vote')), [2, 2]);
  deepEqual(await readBoth('vote'), ['2', '2']);
});
