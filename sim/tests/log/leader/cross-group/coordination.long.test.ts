// Directed tests of the rules by which nodes drive the core of atomic commit: those of
// leader/cross-group/ and locking/. The tests share a cluster, and use their own keys.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test as nodeTest, type TestContext } from 'node:test';
import { LOCK_LEASE_MS } from '../../../../../src/dynamo/protocol/messages/commit-messages.ts';
import { PARALLEL_BYTES_MAX } from '../../../../../src/log/leader/cross-group/batch-commit.ts';
import { NO_TERM } from '../../../../../src/log/leader/proposals/term-check.ts';
import { longTest } from '../../../../../test/support/inputs/test-repeats.ts';
import { advanceClusterTime } from '../../../../cluster/cluster-time-lead.ts';
import { ReplyError, type Value } from '../../../../cluster/redis-client.ts';
import { findLeftovers } from '../../../../runs/spread-keyspaces.ts';
import {
  type Commands,
  CommitScenario,
  expectSuccess,
} from '../../../../scenarios/test-commit-scenario.ts';

/** A transaction with one of these words takes this long, half of it before its commands. */
const RUN_MS = { lingering: 400, outlasting: 1.5 * LOCK_LEASE_MS };
/** Gives a group large writes, which makes it the home group. */
const PADDING = 'p'.repeat(PARALLEL_BYTES_MAX);

const scenario = await CommitScenario.begin({
  runMsOf: (bytes) => Object.entries(RUN_MS).find(([word]) => bytes.includes(word))?.[1] ?? 0,
});
const { a, b, cluster, coordinator, home, participant, world } = scenario;

/** Declares a test after which no lock or record may be left. */
function test(name: string, body: (t: TestContext) => Promise<void>): void {
  nodeTest(name, async (t) => {
    t.after(async () => {
      scenario.isLost = () => false;
      scenario.isDelayed = () => false;
      scenario.release();
      deepEqual(await findLeftovers(cluster), []);
    });
    await body(t);
  });
}

function transact(commands: Commands, node = coordinator): Promise<Value> {
  return scenario.request(node, [['MULTI'], ...commands, ['EXEC']]);
}

function incrementBoth(name: string): Commands {
  return [
    ['INCR', a + name],
    ['INCR', b + name],
    ['SET', `${a}padding`, PADDING],
  ];
}

function readBoth(name: string): Promise<Value> {
  return world.settle(
    transact([
      ['GET', a + name],
      ['GET', b + name],
    ]),
  );
}

test('a lock returns what the commands of the same batch have written', async () => {
  const repeat = async (count: number, send: () => Promise<Value>) => {
    for (let index = 0; index < count; index++) expectSuccess(await send());
  };
  const singles = [...cluster.names, ...cluster.names, ...cluster.names].map((name) => {
    return repeat(20, () => scenario.request(name, [['INCR', `${b}shared`]]));
  });
  await world.settle(
    Promise.all([...singles, repeat(20, () => transact(incrementBoth('shared')))]),
  );
  deepEqual(await readBoth('shared'), ['20', '380']);
});

test('collections that coordinators create in one slot at once have their own pages', async () => {
  const listOf = (name: string) => Array.from({ length: 30 }, () => name.repeat(300));
  const creating = cluster.names.map((name) => {
    return transact(
      [
        ['INCR', a + name],
        ['RPUSH', b + name, ...listOf(name)],
      ],
      name,
    );
  });
  for (const reply of await world.settle(Promise.all(creating))) deepEqual(reply, [1, 30]);
  for (const name of cluster.names) {
    deepEqual(await scenario.run(name, 'LRANGE', b + name, 0, -1), listOf(name));
  }
});

test('a transaction that outlasts its lease keeps its locks', async () => {
  const reply = await world.settle(transact(incrementBoth('outlasting')), 3 * RUN_MS.outlasting);
  deepEqual(reply, [1, 1, 'OK']);
});

test('a pipeline does not pass a key that stays locked', async () => {
  const first = transact(incrementBoth('locked'));
  await scenario.hold('commit', 'inquire');
  expectSuccess(await world.settle(first));
  // Commits are held, so this key is readable only if it is in the home group of its batch.
  const third = `${a}third`;
  const keys = [`${a}1`, `${b}2`, third, `${b}locked`, `${a}last`, `${b}last`];
  const pipeline = scenario.request(
    home.follower,
    keys.map((key) => (key === third ? ['APPEND', key, PADDING] : ['INCR', key])),
  );
  await world.runFor(600);
  deepEqual(await scenario.run(home.leader, 'MGET', third, `${a}last`), [PADDING, null]);
  scenario.release();
  equal(await world.settle(pipeline), 1);
  deepEqual(await readBoth('locked'), ['1', '2']);
});

test('a blocked client gets an element before the transaction that waits for its key', async () => {
  const list = `${b}jobs`;
  const blocked = scenario.request(participant.third, [['BLPOP', list, 5]]);
  await world.runFor(50);
  const pushing = transact([
    ['RPUSH', list, 'job'],
    ['SET', `${a}padding`, PADDING],
  ]);
  await scenario.delay('commit');
  const popping = transact(
    [
      ['LPOP', list],
      ['GET', a],
    ],
    home.follower,
  );
  const replies = await world.settle(Promise.all([pushing, blocked, popping]));
  deepEqual(replies, [
    [1, 'OK'],
    [list, 'job'],
    [null, '10'],
  ]);
});

test('the commit of a push serves a blocked client at once', async () => {
  const list = `${b}urgent`;
  // The leader also reviews its waiters once a second, which could serve only one of the rounds.
  for (const job of ['first', 'second']) {
    const served: Value[] = [];
    void scenario
      .request(participant.third, [['BLPOP', list, 5]])
      .then((reply) => served.push(reply));
    await world.runFor(50);
    const pushing = transact([
      ['RPUSH', list, job],
      ['SET', `${a}padding`, PADDING],
    ]);
    deepEqual(await world.settle(pushing), [1, 'OK']);
    await world.runFor(100);
    deepEqual(served, [[list, job]]);
  }
});

test('a transaction does not find a key that had expired when it was locked', async () => {
  // The last key is beyond those that are fetched ahead, so it is locked during the run.
  const missing = Array.from({ length: 1_000 }, (_, index) => `${a}lingering${index}`);
  const key = `${b}expiring`;
  equal(await scenario.run(coordinator, 'SET', key, 1, 'PX', RUN_MS.lingering / 4), 'OK');
  deepEqual(
    await world.settle(
      transact([
        ['EXISTS', ...missing],
        ['PERSIST', key],
      ]),
    ),
    [0, 0],
  );
});

test('the oracle "left over" detects an intent that nobody ends', async () => {
  const reply = transact(incrementBoth('left'));
  await scenario.hold('commit', 'inquire');
  expectSuccess(await world.settle(reply));
  match((await findLeftovers(cluster, 0)).join(), /^left over: .* 1 records and 1 locks/);
});

test('a transaction runs once if the answer to its decision is lost for good', async () => {
  const reply = transact(incrementBoth('unanswered'));
  await scenario.delay('decide');
  await world.runFor(10);
  world.network.cutAll([home.leader, home.follower], [coordinator]);
  const outcome = await world.settle(reply);
  world.network.healAll();
  await world.runFor(3_000);
  match(JSON.stringify(outcome), /INDETERMINATE/);
  deepEqual(await readBoth('unanswered'), ['1', '1']);
});

test('a copy into a group without a majority fails, and the coordinator goes on', async () => {
  const elements = Array.from({ length: 30 }, () => 'e'.repeat(2_000));
  equal(await scenario.run(coordinator, 'RPUSH', `${a}source`, ...elements), 30);
  for (const name of [participant.follower, participant.third]) world.network.isolate(name);
  // With REPLACE, the copy needs an id for its pages before it uses the destination key.
  const copy = [['COPY', `${a}source`, `${b}copy`, 'REPLACE']];
  match(JSON.stringify(await world.settle(transact(copy))), /NOT_ENOUGH_REPLICAS/);
  world.network.healAll();
  await world.runFor(5_000);
  deepEqual(await world.settle(transact(copy)), [1]);
});

test('a coordinator does not accept reads unless a majority confirms each term', async () => {
  scenario.isLost = (request, _from, to) => {
    const isFollower = to === participant.follower || to === participant.third;
    return isFollower && request.kind === 'log-check' && request.term === NO_TERM;
  };
  const reply = transact([['EXISTS', a, b]]);
  equal(await world.settle(Promise.race([reply, world.sleep(100)])), undefined);
  scenario.isLost = () => false;
  deepEqual(await world.settle(reply), [2]);
});

longTest('a leader without a majority does not confirm the reads of a transaction', async () => {
  const own = await CommitScenario.begin();
  const { follower, third } = own.participant;
  // While a member is down, the coordinator leaves the check of the terms to the leaders.
  own.cluster.crash(own.home.follower);
  await own.world.runFor(5_000);
  const reads = [['MULTI'], ['GET', own.a], ['GET', own.b], ['EXEC']];
  const reply = own.request(own.coordinator, reads);
  await own.delay('validate');
  for (const name of [follower, third]) own.cluster.crash(name);
  ok((await own.world.settle(reply)) instanceof ReplyError);
});

longTest('a leader does not complete a decision that only its own log has', async () => {
  const own = await CommitScenario.begin();
  const { leader } = own.home;
  own.isLost = (request, from) => request.kind === 'log-append' && from === leader;
  void own.transfer();
  await own.world.runUntil(
    () => own.cluster.node(leader)?.metrics().openTransactions.records === 1,
  );
  // The record then seems old enough to be recovered.
  for (const node of own.cluster.running()) advanceClusterTime(node, 2_000);
  await own.world.runFor(500);
  for (const name of [leader, own.coordinator]) own.cluster.crash(name);
  await own.world.settle(own.cluster.start(own.coordinator));
  await own.recover();
  await own.expectTransfers(0);
});
