// An intent that stays open: its marks hold the requests for its keys, and nothing else suffers.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { hashOf } from '../../../../../src/dynamo/replication/replica/key-marks.ts';
import { CommitScenario, expectSuccess } from '../../../../scenarios/test-commit-scenario.ts';

test('the survivors end a transaction whose coordinator dies before any step', async () => {
  const scenario = await CommitScenario.begin();
  let count = 0;
  for (const step of ['prepare', 'decide', 'commit', 'forget'] as const) {
    void scenario.transfer();
    await scenario.hold(step);
    scenario.cluster.crash(scenario.coordinator);
    ok(scenario.countOpen() > 0, step);
    await scenario.recover();
    if (step === 'commit' || step === 'forget') count += 1;
    await scenario.expectTransfers(count);
    await scenario.revive(scenario.coordinator);
    await scenario.world.runFor(1_000);
  }
});

test('plain requests and listings wait for the intent of an acknowledged transaction', async () => {
  const scenario = await CommitScenario.begin({ requestMs: 3_000 });
  const { b, cluster, participant, world } = scenario;
  await scenario.leaveIntentOpen([
    ['SET', `${b}new`, 1],
    ['SET', `${b}raced`, 'earlier'],
  ]);
  const reads = cluster.names.map((name) => scenario.request(name, [['GET', b]]));
  const listing = scenario.request(scenario.coordinator, [['KEYS', '*new']]);
  const count = scenario.request(participant.third, [['DBSIZE']]);
  const write = scenario.request(participant.third, [['SET', `${b}raced`, 'later']]);
  await world.runFor(400);
  scenario.release();
  deepEqual(await world.settle(Promise.all(reads)), Array(6).fill('11'));
  deepEqual(await world.settle(Promise.all([listing, count, write])), [[`${b}new`], 5, 'OK']);
  equal(await scenario.run('n1', 'GET', `${b}raced`), 'later');
});

test('only the keys of an undecided intent fail, and the error names the cause', async () => {
  const scenario = await CommitScenario.begin();
  const { b, coordinator, participant, world } = scenario;
  const [written, colliding] = findCollision(b);
  await scenario.leaveIntentOpen([
    ['GET', `${b}read`],
    ['SET', written, 1],
  ]);
  for (const node of [coordinator, participant.leader, participant.third]) {
    await scenario.expectUndecided(node, 'GET', b);
    await scenario.expectUndecided(node, 'SET', b, 0);
    await scenario.expectUndecided(node, 'INCR', b);
    await scenario.expectUndecided(node, 'KEYS', '*');
    equal(await scenario.run(node, 'GET', `${b}read`), null);
    equal(await scenario.run(node, 'GET', colliding), null);
    equal(await scenario.run(node, 'SET', `${b}other`, 1), 'OK');
    equal(await scenario.run(node, 'INCR', `${b}other`), 2);
    deepEqual(await scenario.run(node, 'KEYS', '*other'), [`${b}other`]);
    await scenario.expectUndecided(node, 'DBSIZE');
  }
  // A key in the same message does not wait either.
  const pipeline = scenario.request(coordinator, [
    ['SET', b, 0],
    ['SET', `${b}other`, 3],
  ]);
  equal(await world.settle(pipeline, 200), 'OK');
  await scenario.recover();
  await scenario.expectTransfers(1);
});

test('an intent is logged again when the log fills, and survives restarts', async () => {
  const scenario = await CommitScenario.begin();
  const { b, cluster, participant, world } = scenario;
  await scenario.leaveIntentOpen();
  await scenario.appendEntries(600);
  equal(scenario.sentIntents, 3);

  // Neither an idle group nor a waiting request causes entries or elections.
  const sent = { entries: 0, votes: 0, appends: 0 };
  await world.runFor(100);
  scenario.isLost = (request, _, to) => {
    if (to !== participant.follower) return false;
    if (request.kind === 'log-vote') sent.votes += 1;
    if (request.kind !== 'log-append') return false;
    sent.appends += 1;
    sent.entries += request.entries.length;
    return false;
  };
  const endMs = world.nowMs + 3_000;
  await scenario.expectUndecided(participant.third, 'GET', b);
  await world.runFor(endMs - world.nowMs);
  deepEqual([sent.entries, sent.votes], [0, 0]);
  ok(sent.appends <= 20, `${sent.appends} appends`);

  for (const name of participant.members) cluster.crash(name);
  await world.settle(Promise.all(participant.members.map((name) => cluster.start(name))));
  await world.runFor(1_000);
  for (const name of participant.members) await scenario.expectUndecided(name, 'GET', b);
  await scenario.recover();
  await scenario.expectTransfers(1);
});

test('a member that gets no entries gives up its mark once the others have it', async () => {
  const scenario = await CommitScenario.begin();
  const { b, participant, world } = scenario;
  const { follower, leader, third } = participant;
  // Only the leader and the third member log the intent, and then the followers change places.
  scenario.isLost = ({ kind }, _, to) => kind === 'log-append' && to === follower;
  await scenario.leaveIntentOpen();
  await world.runFor(100);
  scenario.isLost = ({ kind }, _, to) => kind === 'log-append' && to === third;
  await world.runFor(2_000);
  await scenario.expectUndecided(third, 'GET', b);
  await world.runFor(1_500);
  await scenario.expectUndecided(third, 'GET', b);
  scenario.release();
  await world.runFor(3_000);
  equal(await scenario.run(third, 'SET', b, 'later'), 'OK');
  equal(await scenario.run(leader, 'GET', b), 'later');
});

test('a barrier takes no mark away that the read quorums need', async () => {
  const scenario = await CommitScenario.begin();
  const { b, participant, world } = scenario;
  const { follower, third } = participant;
  scenario.isLost = ({ kind }, _, to) => kind === 'log-append' && to === follower;
  await scenario.leaveIntentOpen();
  await world.runFor(100);
  scenario.isLost = ({ kind }, _, to) => kind === 'log-append' && [follower, third].includes(to);
  for (let round = 0; round < 4; round++) {
    await scenario.expectUndecided(third, 'GET', b);
    await world.runFor(500);
  }
});

test('repair and purging go on beside an open intent', async () => {
  const scenario = await CommitScenario.begin();
  const { b, participant, world } = scenario;
  const { leader, third } = participant;
  const deleted = participant.tags[1] as string;
  await scenario.leaveIntentOpen();
  await scenario.kill(third);
  world.node(third).directory.wipe();
  equal(await scenario.run(leader, 'SET', deleted, 1), 'OK');
  equal(await scenario.run(leader, 'DEL', deleted), 1);
  await scenario.revive(third);
  await world.runUntil(() => scenario.cluster.isRebuilt(), 20_000);
  await world.runUntil(() => scenario.node(third).metrics().purging.erased > 0, 20_000);
  // The erasure is counted before it is durable.
  await world.runFor(200);
  deepEqual([...(await scenario.readDisk(third)).objects.keys()], [`0/${b}`]);
  await scenario.recover();
  await scenario.expectTransfers(1);
});

test('a plain write between the lock and the intent ranks after the transaction', async () => {
  const scenario = await CommitScenario.begin();
  const { b, coordinator, participant, world } = scenario;
  const reply = scenario.transfer();
  await scenario.delay('prepare');
  equal(await scenario.run(participant.follower, 'SET', b, 'brief', 'PX', 500), 'OK');
  await scenario.hold('commit', 'inquire');
  expectSuccess(await world.settle(reply));
  // The expired value must not be purged in this time.
  await world.runFor(6_000);
  await scenario.recover();
  equal(await scenario.run(coordinator, 'GET', b), null);
});

test('a member that skips entries marks only the intents that are open', async () => {
  const scenario = await CommitScenario.begin();
  const { b, participant } = scenario;
  const { follower, leader, third } = participant;
  await scenario.leaveIntentOpen();
  await scenario.kill(third);
  await scenario.appendEntries(300);
  // The next leader has retained no entries for the third member.
  await scenario.kill(leader);
  await scenario.revive(third);
  equal(await scenario.run(follower, 'INCR', `${b}count`), 301);
  await scenario.world.runFor(1_500);
  await scenario.expectUndecided(third, 'SET', b, 0);
  await scenario.recover();
  for (const name of [follower, third]) await scenario.restart(name);
  await scenario.revive(leader);
  await scenario.recover();
  await scenario.expectTransfers(1);
});

/** Returns two keys with this hash tag whose marks have the same hash. */
function findCollision(tag: string): [string, string] {
  const keys = new Map<number, string>();
  for (let index = 0; ; index++) {
    const key = tag + Math.imul(index, 0x9e3779b1).toString(36);
    const hash = hashOf({ bytes: Buffer.from(key), from: 0, length: key.length });
    const other = keys.get(hash);
    if (other !== undefined) return [key, other];
    keys.set(hash, key);
  }
}
