// Transactions across groups that write faster than the disks of their leaders can flush.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { CommitScenario, expectSuccess } from '../../../../scenarios/test-commit-scenario.ts';

const TRANSFERS = 12;

test('leaders keep their terms when commit records meet a write stall', async () => {
  const storage = { memtableBytesMax: 32_768, sealedMax: 2 };
  // The stall lasts about a second, and a disk counts as hung after one request timeout.
  const scenario = await CommitScenario.begin({ storage, requestMs: 3_000 });
  const { a, b, cluster, coordinator, home, participant, world } = scenario;
  const leaders = [home.leader, participant.leader];
  const countElections = () => {
    return cluster.running().reduce((sum, node) => sum + node.metrics().log.electionsWon, 0);
  };
  const electionsBefore = countElections();
  for (const name of leaders) world.node(name).directory.setPace({ syncMs: 20 });
  for (let count = 0; count < TRANSFERS; count++) {
    const filling = ['SET', `${b}${count}`, 'x'.repeat(700 * count)];
    const padding = ['SET', `${a}padding`, 'p'.repeat(8_000 + 1_400 * count)];
    const transfer = [['MULTI'], ['DECR', a], ['INCR', b], filling, padding, ['EXEC']];
    expectSuccess(await world.settle(scenario.request(coordinator, transfer)));
  }
  equal(countElections(), electionsBefore);
  ok(leaders.some((name) => scenario.node(name).metrics().engine.writesRefused > 0));
  await scenario.expectTransfers(TRANSFERS);
});
