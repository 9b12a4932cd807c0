// No failure leaves a key locked, or a transaction across groups half done.

import { equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import {
  CommitScenario,
  expectSuccess,
  textOf,
} from '../../../../scenarios/test-commit-scenario.ts';

const LOST = { isLost: true, isConfirmed: true };

for (const step of ['decide', 'commit'] as const) {
  test(`keys wait for a home group that loses its majority before "${step}"`, async () => {
    const scenario = await CommitScenario.begin();
    const { b, cluster, home, participant } = scenario;
    void scenario.transfer();
    await scenario.hold(step, 'inquire');
    cluster.crash(scenario.coordinator);
    await scenario.kill(home.leader);
    scenario.release();
    // The next leader of the participant finds the intent in its log.
    await scenario.kill(participant.leader);
    await scenario.expectUndecided(participant.follower, 'GET', b);
    await scenario.expectUndecided(participant.third, 'DEL', b);
    await scenario.expectUndecided(participant.third, 'BLPOP', b, 0);
    equal(await scenario.run(participant.third, 'INCR', `${b}other`), 1);
    await scenario.world.settle(cluster.start(home.leader));
    await scenario.recover();
    await scenario.expectTransfers(step === 'commit' ? 1 : 0);
  });
}

test('a participant without a majority takes no direct write of a marked key', async () => {
  const scenario = await CommitScenario.begin();
  const { a, b, coordinator, participant } = scenario;
  await scenario.leaveIntentOpen();
  await scenario.kill(participant.leader);
  await scenario.kill(participant.follower);
  scenario.release();
  await scenario.expectUndecided(participant.third, 'INCR', b);
  await scenario.expectUndecided(participant.third, 'SET', b, 0);
  await scenario.expectUndecided(coordinator, 'GET', b);
  equal(await scenario.run(participant.third, 'INCR', `${b}other`), 1);
  equal(await scenario.run(coordinator, 'INCRBY', a, 0), 9);
  match(textOf(await scenario.world.settle(scenario.transfer())), /too few replicas/);
  await scenario.revive(participant.leader);
  await scenario.recover();
  await scenario.expectTransfers(1);
});

for (const side of ['home', 'participant'] as const) {
  test(`the last member of the ${side} group commits when the others are lost`, async () => {
    const scenario = await CommitScenario.begin();
    const { follower, leader, third } = scenario[side];
    await scenario.leaveIntentOpen();
    await scenario.world.runFor(100);
    for (const name of [leader, third]) await scenario.kill(name);
    scenario.release();
    for (const name of [leader, third]) {
      await scenario.world.settle(scenario.node(follower).members.leave(name, LOST));
      scenario.cluster.dismiss(name);
    }
    await scenario.recover();
    await scenario.untilAtRest();
    await scenario.expectTransfers(1);
  });

  test(`no record stays open when the whole ${side} group is lost`, async () => {
    const scenario = await CommitScenario.begin();
    const { members } = scenario[side];
    const other = side === 'home' ? scenario.participant : scenario.home;
    await scenario.leaveIntentOpen();
    for (const name of members) await scenario.kill(name);
    scenario.release();
    const survivor = scenario.node(other.leader);
    // The participant's members are a majority of the voters.
    if (side === 'participant')
      await scenario.world.settle(survivor.members.recover(members, LOST));
    else {
      for (const name of members) await scenario.world.settle(survivor.members.leave(name, LOST));
    }
    await scenario.recover();
    const balance = await scenario.run(other.leader, 'INCRBY', other.tags[0] as string, 0);
    equal(balance, side === 'home' ? 10 : 9);
  });
}

test('leaders whose disks are rolled back forget neither a decision nor an intent', async () => {
  const scenario = await CommitScenario.begin();
  const { cluster, home, participant, world } = scenario;
  const leaders = [home.leader, participant.leader];
  const backups = leaders.map((name) => world.node(name).directory.backup());
  const lagging = [home.third, participant.third];
  scenario.isLost = ({ kind }, _, to) => kind === 'log-append' && lagging.includes(to);
  await scenario.leaveIntentOpen();
  await world.runFor(300);
  for (const name of [...leaders, scenario.coordinator]) cluster.crash(name);
  for (const [index, name] of leaders.entries())
    world.node(name).directory.restore(backups[index]!);
  scenario.isLost = () => false;
  scenario.release();
  await world.settle(
    Promise.all([...leaders, scenario.coordinator].map((name) => cluster.start(name))),
  );
  await scenario.recover();
  await scenario.expectTransfers(1);
});

test('a replica with a new disk counts only when it has the open intents back', async () => {
  const scenario = await CommitScenario.begin();
  const { b, participant, world } = scenario;
  const { follower, third } = participant;
  scenario.isLost = ({ kind }, _, to) => kind === 'log-append' && to === follower;
  await scenario.leaveIntentOpen();
  await world.runFor(100);
  scenario.isLost = ({ kind }, _, to) => kind === 'log-append' && [follower, third].includes(to);
  await scenario.kill(third);
  world.node(third).directory.wipe();
  await world.settle(scenario.cluster.start(third));
  await world.runFor(8_000);
  await scenario.expectUndecided(third, 'GET', b);
  scenario.isLost = () => false;
  await scenario.recover();
  await scenario.until(() => scenario.cluster.isRebuilt());
  await scenario.expectTransfers(1);
});

test('full disks finish a decided transaction, and refuse the next as a whole', async () => {
  const reserve = { kind: 'bytes', bytes: 400_000 } as const;
  const scenario = await CommitScenario.begin({ storage: { reserve, segmentBytesMax: 16_000 } });
  const { a, b, participant, world } = scenario;
  await scenario.leaveIntentOpen();
  for (const name of participant.members) {
    const { directory } = world.node(name);
    directory.setCapacity(directory.usedBytes() + 0.9 * reserve.bytes);
  }
  await scenario.until(() => {
    return participant.members.every(
      (name) => scenario.node(name).metrics().engine.state === 'disk-full',
    );
  });
  await scenario.recover();
  match(textOf(await world.settle(scenario.transfer())), /disk space/);
  await scenario.expectTransfers(1);
  const deleting = scenario.request('n1', [['MULTI'], ['DEL', a], ['DEL', b], ['EXEC']]);
  equal(textOf(await world.settle(deleting)), '1,1');
});

test('with W=all, the reply waits until every replica has the writes', async () => {
  const scenario = await CommitScenario.begin();
  await scenario.create('everywhere', { w: 'all', r: 1 });
  await scenario.use('everywhere');
  const { b, participant, world } = scenario;
  scenario.isDelayed = ({ kind }, _, to) => kind === 'log-append' && to === participant.third;
  expectSuccess(await world.settle(scenario.transfer()));
  equal(await scenario.run(participant.third, 'GET', b), '11');

  // A replica that fails after the decision leaves the outcome unknown, but no key locked.
  const reply = scenario.transfer();
  await scenario.hold('commit');
  await scenario.kill(participant.third);
  await scenario.recover();
  match(textOf(await world.settle(reply)), /INDETERMINATE/);
  match(textOf(await world.settle(scenario.transfer())), /too few replicas/);
  equal(await scenario.run(participant.leader, 'GET', b), '12');
});

test('a coordinator that stops finishes its transactions first', async () => {
  const scenario = await CommitScenario.begin();
  const { cluster, world } = scenario;
  const reply = scenario.transfer();
  await scenario.delay('prepare');
  ok(await world.settle(cluster.stop(scenario.coordinator)));
  expectSuccess(await world.settle(reply));
  equal(scenario.countOpen(), 0);
  await scenario.expectTransfers(1);
});

test('leaders that stop leave their open records to the next leaders', async () => {
  const scenario = await CommitScenario.begin({ requestMs: 3_000 });
  const { cluster, home, participant, world } = scenario;
  await scenario.leaveIntentOpen();
  const stopping = [home.leader, participant.leader].map((name) => cluster.stop(name));
  await world.settle(Promise.all(stopping), 1_000);
  await scenario.recover();
  await scenario.expectTransfers(1);
});
