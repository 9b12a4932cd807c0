// Migrations on small disks: full nodes hand their slots over, a receiver pauses before it is full,
// and a cancellation ends the copying. The tests change the topology directly, as an operator does
// who overrides the check for room.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Disk } from '../../../../src/base/host/host.ts';
import {
  withCancelledMigration,
  withChangedMember,
} from '../../../../src/cluster/topology/steps.ts';
import { ARRIVED } from '../../../../src/cluster/topology/topology.ts';
import type { Saboteur } from '../../../cluster/cluster.ts';
import { checkAfterMove, watchMove } from '../../../oracles/space-oracle.ts';
import {
  DATA_KINDS,
  DISK_BYTES,
  DiskScenario,
  type DiskScenarioOptions,
  LARGE_DISK_BYTES,
  RESERVE_BYTES,
} from '../../../scenarios/test-disk-scenario.ts';

const CURED = { fits: true, hadRoomMeanwhile: true, violations: [] };
const PAUSED = { fits: false, hadRoomMeanwhile: true, violations: [] };
const KEY_BY_KEY = { transferEntriesMin: Number.POSITIVE_INFINITY };

async function join(scenario: DiskScenario, name: string): Promise<void> {
  ok(await scenario.world.settle(scenario.cluster.join(name)));
  await scenario.untilMoving();
}

/** Lets one of four nodes leave, whose data the three others have no room for. */
async function beginOversizedLeave(options: DiskScenarioOptions = {}): Promise<DiskScenario> {
  const setup = { nodes: 4, kind: 'large values', diskBytes: LARGE_DISK_BYTES } as const;
  const scenario = await DiskScenario.begin({ ...setup, ...options });
  const { cluster, world } = scenario;
  await scenario.fillTo(0.72);
  const leaving = { membership: 'leaving' } as const;
  await world.settle(cluster.change((now) => withChangedMember(now, cluster.idOf('n4'), leaving)));
  await scenario.untilMoving();
  return scenario;
}

function countReceivedKeys(scenario: DiskScenario, name: string): number {
  return scenario.node(name).repairScheduler.counters.keysFetched;
}

for (const kind of DATA_KINDS) {
  test(`a new node cures three disks that are full of ${kind}`, async () => {
    const options = { kind, diskBytes: LARGE_DISK_BYTES, moveBytesPerSecond: 300_000 };
    const scenario = await DiskScenario.begin(options);
    await scenario.fillUp(2);
    await join(scenario, 'n4');
    deepEqual(await watchMove(scenario), CURED);
    deepEqual([...scenario.errors], ['MISCONF']);
    const { bytesReceived } = scenario.node('n4').repairScheduler.transfer;
    ok(bytesReceived > scenario.countLiveBytes('n4') / 2, 'full nodes send tables');
  });

  test(`a new node cures one disk that is full of ${kind}, and has missed writes`, async () => {
    const smallBytes = 0.6 * LARGE_DISK_BYTES;
    const options = { kind, diskBytes: LARGE_DISK_BYTES, otherDiskBytes: { n1: smallBytes } };
    const scenario = await DiskScenario.begin(options);
    await scenario.fillUp(1);
    await scenario.fillTo(0.57);
    ok(scenario.countLiveBytes('n1') > smallBytes - RESERVE_BYTES);
    await join(scenario, 'n4');
    const { violations, fits } = await watchMove(scenario);
    deepEqual({ violations, fits }, { violations: [], fits: true });
    deepEqual([...scenario.errors], []);
  });
}

test('a new node cures six full disks', async () => {
  const diskBytes = LARGE_DISK_BYTES;
  const scenario = await DiskScenario.begin({ nodes: 6, kind: 'large values', diskBytes });
  await scenario.fillUp(5);
  await join(scenario, 'n7');
  deepEqual((await watchMove(scenario)).violations, []);
  equal(scenario.isMoving, false);
});

test('little data moves to a disk with less than twice its reserve free', async () => {
  const scenario = await DiskScenario.begin();
  await scenario.fillTo(0.015);
  scenario.leaveFree('n4', 1.9 * RESERVE_BYTES);
  await join(scenario, 'n4');
  const { violations, fits } = await watchMove(scenario);
  deepEqual({ violations, fits }, { violations: [], fits: true });
});

test('a join ends although the old nodes that gain slots stay short of space', async () => {
  const scenario = await DiskScenario.begin({ nodes: 4 });
  await scenario.fillTo(0.38);
  for (const name of scenario.cluster.names) scenario.leaveFree(name, 0.7 * RESERVE_BYTES);
  await scenario.world.runFor(3_000);
  await join(scenario, 'n5');
  deepEqual((await watchMove(scenario)).violations, []);
  equal(scenario.isMoving, false);
});

for (const kind of ['small values', 'collections'] as const) {
  test(`disks without room for deletes hand over their ${kind}`, async () => {
    const scenario = await DiskScenario.begin({ kind });
    await scenario.fillTo(0.4);
    for (const name of scenario.cluster.names) scenario.leaveFree(name, 0.45 * RESERVE_BYTES);
    await scenario.world.runFor(3_000);
    await join(scenario, 'n4');
    deepEqual((await watchMove(scenario)).violations, []);
  });
}

for (const [how, options] of Object.entries({ 'as tables': {}, 'key by key': KEY_BY_KEY })) {
  test(`a move ${how} pauses before it fills the disks, and resumes with room`, async () => {
    const scenario = await beginOversizedLeave(options);
    deepEqual(await watchMove(scenario), PAUSED);
    for (const name of scenario.cluster.names) {
      scenario.cluster.machineOf(name).directory.setCapacity(1.5 * LARGE_DISK_BYTES);
    }
    deepEqual((await watchMove(scenario)).violations, []);
    deepEqual(scenario.listPausedNodes(), []);
  });
}

test('a rebuild pauses before it fills the disk, and resumes with room', async () => {
  const scenario = await DiskScenario.begin();
  const { cluster, world } = scenario;
  await scenario.fillTo(0.4);
  cluster.crash('n2');
  const { directory } = cluster.machineOf('n2');
  cluster.machineOf('n2').wipeDisk();
  directory.foreignBytes = 0.7 * DISK_BYTES;
  await world.settle(cluster.start('n2'));
  await world.runFor(30_000);
  deepEqual(scenario.listPausedNodes(), ['n2']);
  equal(scenario.node('n2').metrics().engine.state, 'open');
  directory.foreignBytes = 0;
  await world.pollUntil(() => cluster.isRebuilt(), 10_000);
});

const RECEIVER_FATES: Record<string, (scenario: DiskScenario) => void> = {
  'has room': () => undefined,
  'is full': (scenario) => scenario.leaveFree('n3', 0.4 * RESERVE_BYTES),
  'is down': ({ cluster }) => cluster.crash('n3'),
};

for (const [fate, befall] of Object.entries(RECEIVER_FATES)) {
  test(`a cancellation stops the copying and frees the space if a receiver ${fate}`, async () => {
    const scenario = await beginOversizedLeave({ moveBytesPerSecond: 100_000 });
    const { cluster, world } = scenario;
    await world.pollUntil(() => countReceivedKeys(scenario, 'n3') > 30, 30_000);
    befall(scenario);
    await world.runFor(1_500);
    await world.settle(cluster.change(withCancelledMigration));
    const received = countReceivedKeys(scenario, 'n1');
    await world.pollUntil(() => !scenario.isMoving, fate === 'is down' ? 20_000 : 2_000);
    if (fate === 'is down') await world.settle(cluster.start('n3'));
    deepEqual(await checkAfterMove(scenario), []);
    equal(countReceivedKeys(scenario, 'n1'), received);
    deepEqual(await scenario.findWrongKeys(), []);
  });
}

test('a paused move is cancelled after some of its slots have arrived', async () => {
  const scenario = await beginOversizedLeave();
  deepEqual(await watchMove(scenario), PAUSED);
  const { cluster, world } = scenario;
  const { moving } = cluster.topology.placement;
  ok(moving?.stages.includes(ARRIVED));
  await world.settle(cluster.change(withCancelledMigration));
  deepEqual((await watchMove(scenario)).violations, []);
});

/** Returns a saboteur that replaces some operations of the disks. */
function replaceOnDisks(create: (disk: Disk, name: string) => Partial<Disk>): Saboteur {
  return (host, name) => {
    const replaced = create(host.disk, name);
    const disk = new Proxy(host.disk, {
      get: (target, key: keyof Disk) => replaced[key] ?? target[key]?.bind(target),
    });
    return { ...host, disk };
  };
}

test('the oracle detects nodes that take the space of clients', async () => {
  const saboteur = replaceOnDisks((disk) => ({
    space: async () => ({ ...(await disk.space()), freeBytes: LARGE_DISK_BYTES }),
  }));
  const { violations } = await watchMove(await beginOversizedLeave({ saboteur }));
  match(violations.join(), /writes were refused during the move/);
});

test('the oracle detects a move that stands still although it fits', async () => {
  const saboteur = replaceOnDisks((disk, name) => ({
    space: async () => ({
      ...(await disk.space()),
      ...(name === 'n4' && { freeBytes: RESERVE_BYTES }),
    }),
  }));
  const scenario = await DiskScenario.begin({ saboteur });
  await scenario.fillTo(0.1);
  await join(scenario, 'n4');
  deepEqual((await watchMove(scenario)).violations, ['the move fits, but has not ended']);
});

test('the oracle detects nodes that keep the files of their released slots', async () => {
  let keepsFiles = false;
  const saboteur = replaceOnDisks((disk) => ({
    remove: async (file) =>
      keepsFiles && file.startsWith('table') ? undefined : disk.remove(file),
  }));
  const scenario = await DiskScenario.begin({ saboteur });
  await scenario.fillTo(0.2);
  keepsFiles = true;
  await join(scenario, 'n4');
  match((await watchMove(scenario)).violations.join(), /n1 uses \d+ bytes for \d+ live bytes/);
});
