// The check for room and the freeing of space agree: a change that an operator requests is refused
// if it does not fit, and otherwise ends and leaves little but the live data on the disks.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import type { Confirmation } from '../../../../src/cluster/node/control/members/member-changes.ts';
import { DEFAULT_KEYSPACE } from '../../../../src/dynamo/protocol/keyspace.ts';
import { watchMove } from '../../../oracles/space-oracle.ts';
import {
  DATA_KINDS,
  DISK_BYTES,
  DiskScenario,
  LARGE_DISK_BYTES,
  RESERVE_BYTES,
} from '../../../scenarios/test-disk-scenario.ts';

const LACKS_ROOM = { code: 'CONFIRMATION_REQUIRED', message: /the disk of n\d lacks \d/ };

async function expectMove(scenario: DiskScenario, { fits }: { fits: boolean }): Promise<void> {
  await scenario.untilMoving();
  const report = await watchMove(scenario);
  deepEqual({ fits: report.fits, violations: report.violations }, { fits, violations: [] });
}

function setPartition(scenario: DiskScenario, to: 'none' | 'slots', confirmation?: Confirmation) {
  const { members } = scenario.node('n1');
  return scenario.world.settle(members.setPartition(DEFAULT_KEYSPACE.name, to, confirmation));
}

/** Returns the bytes that a node has on its disk beyond its live data. */
function countExcessBytes(scenario: DiskScenario, name: string): number {
  return scenario.cluster.machineOf(name).directory.usedBytes() - scenario.countLiveBytes(name);
}

for (const kind of DATA_KINDS) {
  test(`a join leaves no overwritten or deleted ${kind} behind`, async () => {
    const scenario = await DiskScenario.begin({ kind });
    await scenario.fillTo(0.4);
    await scenario.change(Math.round(scenario.values.size / 3));
    ok(await scenario.world.settle(scenario.cluster.join('n4')));
    await expectMove(scenario, { fits: true });
  });
}

for (const kind of ['small values', 'large values'] as const) {
  test(`a leave takes the space of overwritten ${kind} while clients write`, async () => {
    const scenario = await DiskScenario.begin({ nodes: 4, kind, diskBytes: LARGE_DISK_BYTES });
    await scenario.fillTo(0.4);
    await scenario.change(Math.round(scenario.values.size / 4));
    await scenario.world.runFor(2_000);
    // The free space alone has no room for the slots of n4 and the reserve of moves.
    for (const name of ['n1', 'n2', 'n3']) {
      const excessBytes = countExcessBytes(scenario, name);
      ok(excessBytes > RESERVE_BYTES, `${name} has only ${excessBytes} dead bytes`);
      const gainedBytes =
        scenario.countLiveBytes(name, () => [name]) - scenario.countLiveBytes(name);
      scenario.leaveFree(name, 1.2 * gainedBytes + 3 * RESERVE_BYTES - excessBytes);
    }
    await scenario.world.runFor(1_200);
    await scenario.world.settle(scenario.node('n1').members.leave('n4', { isLost: false }));
    await expectMove(scenario, { fits: true });
  });
}

test('a plan does not count on the dead data that stays', async () => {
  const scenario = await DiskScenario.begin({ nodes: 4, kind: 'large values' });
  await scenario.fillTo(0.4);
  await scenario.change(8);
  await scenario.fillTo(0.42);
  ok(scenario.node('n1').metrics().engine.deadBytes > 0);
  const { disks } = await scenario.world.settle(
    scenario.node('n1').members.preview({ remove: 'n4' }),
  );
  const { changeBytes = 0, usedBytes = 0, usedBytesAfter } = disks[0] ?? {};
  equal(usedBytesAfter, usedBytes + changeBytes);
});

for (const kind of ['collections', 'large values'] as const) {
  test(`N is raised and lowered again with ${kind}`, async () => {
    const scenario = await DiskScenario.begin({ nodes: 4, kind });
    await scenario.fillTo(0.3);
    await scenario.setCopies(4);
    await expectMove(scenario, { fits: true });
    await scenario.setCopies(3, { isConfirmed: true });
    await expectMove(scenario, { fits: true });
  });

  test(`a keyspace of ${kind} is gathered and spread again`, async () => {
    const scenario = await DiskScenario.begin({ nodes: 5, kind });
    await scenario.fillTo(0.3);
    await setPartition(scenario, 'none');
    await expectMove(scenario, { fits: true });
    await setPartition(scenario, 'slots');
    await expectMove(scenario, { fits: true });
  });
}

const OVERSIZED_CHANGES = {
  'a higher N': (scenario, confirmation) => scenario.setCopies(4, confirmation),
  gathering: (scenario, confirmation) => setPartition(scenario, 'none', confirmation),
} satisfies Record<string, (scenario: DiskScenario, confirmation: Confirmation) => unknown>;

for (const [name, request] of Object.entries(OVERSIZED_CHANGES)) {
  test(`${name} without room is refused, pauses if forced, and is cancelled`, async () => {
    const scenario = await DiskScenario.begin({ nodes: 4, kind: 'large values' });
    await scenario.fillTo(0.72);
    await rejects(request(scenario, {}), LACKS_ROOM);
    await request(scenario, { isConfirmed: true });
    await expectMove(scenario, { fits: false });
    await scenario.world.settle(scenario.node('n1').members.cancelPlan());
    await expectMove(scenario, { fits: true });
  });
}

test('spreading is refused while a receiver lacks room, and then cures full disks', async () => {
  const scenario = await DiskScenario.begin({ nodes: 4, kind: 'large values' });
  await setPartition(scenario, 'none');
  await scenario.world.runFor(5_000);
  await scenario.fillUp(2);
  const spare = scenario.cluster.names.find((name) => scenario.countLiveBytes(name) === 0);
  ok(spare !== undefined);
  scenario.leaveFree(spare, DISK_BYTES / 2);
  await scenario.world.runFor(2_000);
  await rejects(setPartition(scenario, 'slots'), LACKS_ROOM);
  scenario.cluster.machineOf(spare).directory.foreignBytes = 0;
  await scenario.world.runFor(2_000);
  await setPartition(scenario, 'slots');
  await expectMove(scenario, { fits: true });
});

test('a lower N cures full disks', async () => {
  const scenario = await DiskScenario.begin({ nodes: 4, kind: 'large values' });
  await scenario.fillUp(3);
  // A write is undecided if some of its replicas become full while it is on its way.
  scenario.errors.clear();
  await scenario.setCopies(2, { isConfirmed: true });
  await expectMove(scenario, { fits: true });
});
