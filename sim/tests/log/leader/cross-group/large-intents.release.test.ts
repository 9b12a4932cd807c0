// Open intents that are larger together than a log may be.

import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { CommitScenario, expectSuccess } from '../../../../scenarios/test-commit-scenario.ts';

const INTENT_COUNT = 8;
const VALUE = Buffer.alloc(9 * 1024 * 1024, 'v');

test('72 MiB of open intents stop no command, and are not written again and again', async () => {
  const scenario = await CommitScenario.begin({ requestMs: 3_000 });
  const { a, b, coordinator, participant, world } = scenario;
  await scenario.leaveIntentOpen();
  for (let index = 0; index < INTENT_COUNT; index++) {
    const writes = [
      ['SET', `${a}key of the home group`.padEnd(200), VALUE],
      ['SET', `${b}${index}`, VALUE],
    ];
    expectSuccess(
      await world.settle(scenario.request(coordinator, [['MULTI'], ...writes, ['EXEC']])),
    );
  }
  equal(scenario.sentIntents, 1 + INTENT_COUNT);
  await scenario.appendEntries(300);
  await world.runFor(5_000);
  equal(scenario.sentIntents, 2 * (1 + INTENT_COUNT));
  await scenario.recover();
  equal(await scenario.run(participant.leader, 'STRLEN', `${b}0`), VALUE.length);
});
