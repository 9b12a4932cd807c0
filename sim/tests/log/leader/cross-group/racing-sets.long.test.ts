// Plain SETs beside the intents of their keys. A leader waits for tentative puts and also ends the
// intents, so no tentative put may wait for an intent.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { CommitScenario } from '../../../../scenarios/test-commit-scenario.ts';

test('a SET replaces an acknowledged MSET whose intent its coordinator has missed', async () => {
  const scenario = await CommitScenario.begin();
  const { a, b, coordinator, participant, world } = scenario;
  world.node(coordinator).quartz.setSkew(120_000);
  scenario.isLost = ({ kind }, _, to) => kind === 'log-append' && to === participant.third;
  const earlier = scenario.request(coordinator, [['MSET', a, 'earlier', b, 'earlier']]);
  await scenario.hold('commit', 'inquire');
  equal(await world.settle(earlier), 'OK');
  equal(await scenario.run(participant.third, 'SET', b, 'later'), 'OK');
  scenario.isLost = () => false;
  await scenario.recover();
  equal(await scenario.run(participant.leader, 'GET', b), 'later');
});

test('a repeated SET does not wait for an intent that has arrived meanwhile', async () => {
  const scenario = await CommitScenario.begin({ requestMs: 3_000 });
  const { a, b, coordinator, participant, world } = scenario;
  const { follower, third } = participant;
  scenario.isDelayed = ({ kind }, from, to) => {
    return kind === 'store-many' ? from === third : kind === 'log-check' && to === third;
  };
  const repeated = scenario.request(third, [['SET', b, 'repeated']]);
  await world.runFor(5);
  equal(await scenario.run(follower, 'SET', b, 'rival'), 'OK');
  void scenario.request(coordinator, [['MSET', a, 'both', b, 'both']]);
  await scenario.hold('commit', 'inquire');
  equal(await world.settle(repeated), 'OK');
  ok(scenario.countOpen() > 0, 'the intent is still open');
  await scenario.recover();
  equal(await scenario.run(follower, 'GET', b), 'repeated');
});
