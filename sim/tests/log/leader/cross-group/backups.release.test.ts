// Backups have each transaction across groups whole or not at all, and restores replace its writes.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { readContents } from '../../../../../src/cluster/keyspace/slot-reads/part-contents.ts';
import type { TakenSnapshot } from '../../../../../src/cluster/keyspace/snapshot/take-snapshot.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { readSnapshot } from '../../../../cluster/take-backup.ts';
import { CommitScenario, expectSuccess } from '../../../../scenarios/test-commit-scenario.ts';

const keyspace = DEFAULT_KEYSPACE.number;

test('no snapshot is taken with an open intent, but an open decision is harmless', async () => {
  const scenario = await CommitScenario.begin();
  await scenario.leaveIntentOpen();
  await rejects(backUp(scenario), /stayed undecided/);
  await scenario.recover();
  const reply = scenario.transfer();
  await scenario.hold('forget');
  await scenario.hold('forget', 'commit');
  expectSuccess(await scenario.world.settle(reply));
  deepEqual(balancesIn(await backUp(scenario)).sort(), [12, 8]);
  equal(scenario.countOpen(), scenario.home.members.length);
});

for (const step of ['prepare', 'decide', 'commit'] as const) {
  test(`a snapshot needs only one attempt if "${step}" reaches a paused leader`, async () => {
    const scenario = await CommitScenario.begin();
    const { world } = scenario;
    const attempts = new Set<number>();
    scenario.isLost = (request) => {
      if (request.kind === 'snapshot-pause') attempts.add(request.id);
      return false;
    };
    const reply = scenario.transfer();
    await scenario.delay(step);
    deepEqual(balancesIn(await backUp(scenario)).sort(), step === 'commit' ? [11, 9] : [10, 10]);
    equal(attempts.size, 1);
    expectSuccess(await world.settle(reply));
    await scenario.expectTransfers(1);
  });
}

test('backups under steady transfers succeed, and keep the total', async () => {
  const scenario = await CommitScenario.begin();
  const { cluster, world } = scenario;
  const random = world.random.fork('accounts');
  let isRunning = true;
  let count = 0;
  const clients = cluster.names.map(async (name) => {
    while (isRunning) {
      const debit = ['DECR', `account${random.u32() % 20}`];
      const credit = ['INCR', `account${random.u32() % 20}`];
      expectSuccess(await scenario.request(name, [['MULTI'], debit, credit, ['EXEC']]));
      count += 1;
    }
  });
  const snapshots: TakenSnapshot[] = [];
  for (let round = 0; round < 4; round++) {
    await world.runFor(60);
    snapshots.push(await world.settle(scenario.node().snapshots.take('default')));
  }
  isRunning = false;
  await world.settle(Promise.all(clients));
  for (const taken of snapshots) {
    const total = balancesIn(await read(scenario, taken)).reduce((sum, each) => sum + each);
    equal(total, 20);
  }
  ok(count > 20, `${count} transfers`);
});

test('a restore does not pass over the keys of an acknowledged transaction', async () => {
  const scenario = await CommitScenario.begin();
  const saved = await backUp(scenario);
  const restore = async () => {
    const { backup } = scenario.node(scenario.coordinator);
    const { time } = await backup.survey(keyspace);
    for (const parts of saved) await backup.restore({ keyspace, extent: 'all', time, parts });
  };
  await scenario.leaveIntentOpen();
  await rejects(scenario.world.settle(restore()));
  await scenario.recover();
  await scenario.world.settle(restore());
  await scenario.expectTransfers(0);
});

async function backUp(scenario: CommitScenario): Promise<readonly Buffer[]> {
  const node = scenario.node(scenario.participant.third);
  return await read(scenario, await scenario.world.settle(node.snapshots.take('default')));
}

async function read(scenario: CommitScenario, taken: TakenSnapshot): Promise<readonly Buffer[]> {
  const node = scenario.node();
  const saved = await scenario.world.settle(readSnapshot(taken, (request) => request(node)));
  return [...saved.values()].flat();
}

function balancesIn(parts: readonly Buffer[]): number[] {
  const values = Array.from(readContents(keyspace, Buffer.concat(parts), 0), (found) => {
    return 'values' in found ? Number(String(found.values[0]?.value)) : Number.NaN;
  });
  return values.filter(Number.isInteger);
}
