// Each kind of change is refused if the disks have no room for it: see topology/disk-room.ts.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { copiesOf } from '../../../../../../src/cluster/topology/keyspace-copies.ts';
import { member } from '../../../../../cluster/cluster.ts';
import type { RedisClusterOptions } from '../../../../../cluster/redis-cluster.ts';
import { KeyspaceScenario } from '../../../../../scenarios/test-keyspace-scenario.ts';

const KEYS = 1_200;
const VALUE_BYTES = 2_000;
const DATA_BYTES = KEYS * VALUE_BYTES;
const RESERVE_BYTES = 50_000;
const STORAGE = {
  memtableBytesMax: 64 * 1024,
  releasedWaitMs: 100,
  reserve: { kind: 'bytes', bytes: RESERVE_BYTES },
} as const;
const NO_ROOM = { code: 'CONFIRMATION_REQUIRED', message: /^the disk of n\d lacks \d/ };
const STAYS = { isLost: false };

/** Tables cannot compress these values. */
function createValue(number: number, outputLength = VALUE_BYTES): Buffer {
  return createHash('shake256', { outputLength }).update(`${number}`).digest();
}

async function startFilled(size: number, options: RedisClusterOptions = {}) {
  const scenario = await KeyspaceScenario.start(size, { storage: STORAGE, ...options });
  for (let number = 0; number < KEYS; number++) {
    equal(await scenario.send('n1', 'SET', `key:${number}`, createValue(number)), 'OK');
  }
  await scenario.world.runFor(5_000);
  return scenario;
}

/** Leaves this share of one copy of the data free on each disk, beside the reserve of moves. */
async function leaveFree({ cluster, world }: KeyspaceScenario, share: number): Promise<void> {
  for (const name of cluster.names) {
    const { directory } = world.node(name);
    directory.setCapacity(directory.usedBytes() + 2 * RESERVE_BYTES + share * DATA_BYTES);
  }
  await world.runFor(2_000);
}

function requestJoin(scenario: KeyspaceScenario, freeBytes: number, processes = 1) {
  const space = { id: 'new', totalBytes: freeBytes, freeBytes, reservedBytes: RESERVE_BYTES };
  const storage = { disk: { ...space, liveBytes: 0, deadBytes: 0 }, processes };
  const keyspaces = copiesOf(scenario.node().topology.configured);
  const joining = scenario.node().members.join({ ...member('n9'), keyspaces, storage });
  return scenario.world.settle(joining);
}

test('each change that does not fit is refused, until it is confirmed', async () => {
  const scenario = await startFilled(4);
  const { cluster, world } = scenario;
  const { members } = scenario.node();
  await leaveFree(scenario, 0.1);
  const { epoch } = cluster.topology;
  await rejects(world.settle(members.leave('n4', STAYS)), NO_ROOM);
  await rejects(world.settle(members.setCapacity('n2', 3)), NO_ROOM);
  await rejects(world.settle(members.setPartition('default', 'none')), NO_ROOM);
  await rejects(scenario.alter('default', { n: 4 }), NO_ROOM);
  await rejects(requestJoin(scenario, DATA_BYTES / 2), NO_ROOM);
  equal(cluster.topology.epoch, epoch);

  await scenario.kill('n4');
  await rejects(world.settle(members.leave('n4', { isLost: true })), NO_ROOM);
  const forced = await world.settle(members.leave('n4', { isLost: true, isConfirmed: true }));
  equal(forced.kind, 'decided');
});

test('a plan foretells the disks, and a leave that just fits ends', async () => {
  const scenario = await startFilled(4);
  const { world } = scenario;
  const { members } = scenario.node();
  await leaveFree(scenario, 0.35);
  const { disks, shortages } = await world.settle(members.preview({ remove: 'n4' }));
  deepEqual(shortages, []);
  for (const { changeBytes, node } of disks) {
    const keys = scenario.copiesOf(0)[scenario.cluster.names.indexOf(node)]!;
    const ratio = changeBytes / VALUE_BYTES / (node === 'n4' ? -keys : KEYS - keys);
    ok(ratio > 0.95 && ratio < 1.1, `${node} changes by ${ratio} times the true size`);
  }
  equal(disks.length, 4);
  await world.settle(members.leave('n4', STAYS));
  await scenario.until(() => members.report().members.some(({ state }) => state === 'gone'));
  equal(await scenario.send('n1', 'SET', 'afterwards', '1'), 'OK');
});

test('a plan knows where the large values of one hash tag go', async () => {
  const scenario = await KeyspaceScenario.start(4, { storage: STORAGE });
  for (let number = 0; number < 20; number++) {
    await scenario.sendIn('2', 'n1', 'SET', `{tag}:${number}`, createValue(number, 50_000));
  }
  for (let number = 0; number < 200; number++) await scenario.send('n1', 'SET', `${number}`, '1');
  await scenario.world.runFor(5_000);
  const copies = scenario.copiesOf(2);
  const [holder, spare] = [20, 0].map((keys) => scenario.cluster.names[copies.indexOf(keys)]!);
  const { disks } = await scenario.world.settle(
    scenario.node().members.preview({ remove: holder! }),
  );
  const gaining = disks.filter(({ changeBytes }) => changeBytes > 100_000);
  deepEqual(
    gaining.map(({ changeBytes, node }) => [node, Math.round(changeBytes / 200_000)]),
    [[spare, 5]],
  );
});

test('spreading is refused if a node without the keyspace has no room', async () => {
  const scenario = await startFilled(4);
  const { world } = scenario;
  const { members } = scenario.node();
  await world.settle(members.setPartition('default', 'none'));
  await scenario.until(() => members.report().partitions[0]?.state === 'unpartitioned');
  await world.runFor(30_000);
  await leaveFree(scenario, 0.1);
  const { nodes } = members.report().partitions[0]!;
  const spare = scenario.cluster.names.find((name) => !nodes.includes(name));
  const message = new RegExp(`^the disk of ${spare} lacks [^;]*$`);
  await rejects(world.settle(members.setPartition('default', 'slots')), { message });
});

test('full disks take a new node, if it has room for all its processes', async () => {
  const scenario = await startFilled(4);
  await leaveFree(scenario, -0.03);
  await rejects(requestJoin(scenario, 0.85 * DATA_BYTES, 2), NO_ROOM);
  equal((await requestJoin(scenario, 0.85 * DATA_BYTES)).kind, 'decided');
});

test('a plan checks the disks of the live nodes while a node is down', async () => {
  const scenario = await startFilled(4);
  await leaveFree(scenario, 0.1);
  await scenario.kill('n2');
  const preview = await scenario.world.settle(scenario.node().members.preview({ remove: 'n4' }));
  const down = preview.disks.find(({ node }) => node === 'n2');
  ok(down !== undefined && down.changeBytes > 0 && down.totalBytes === undefined);
  deepEqual(preview.shortages.map((text) => /n\d/.exec(text)?.[0]).sort(), ['n1', 'n3']);
});

test('of two concurrent leaves that fit only one at a time, one is refused', async () => {
  const scenario = await startFilled(5);
  await leaveFree(scenario, 0.3);
  const leaves = ['n4', 'n5'].map((name) => scenario.node(name).members.leave(name, STAYS));
  const results = await scenario.world.settle(Promise.allSettled(leaves));
  const refusals = results.flatMap((each) => (each.status === 'rejected' ? each.reason : []));
  equal(refusals.length, 1);
  match(refusals[0].message, NO_ROOM.message);
});

test('a lower maximum removes a node only when the other disks have room', async () => {
  const machines = {
    problem: undefined,
    chooseLeaver: (names: readonly string[]) => names.at(-1),
    reconcile: () => undefined,
    close: () => Promise.resolve(),
  };
  const rules = { min: 4, max: 4, upAfterMs: 1_000, downAfterMs: 1_000 };
  const scenario = await startFilled(4, { scaling: { rules, machines } });
  const { cluster, world } = scenario;
  await leaveFree(scenario, 0.1);
  for (const node of cluster.running()) node.setScaleRange({ min: 3, max: 3 });
  await world.runFor(40_000);
  equal(scenario.node().scale.nodes, 4);
  match(scenario.node().scale.why ?? '', /a node has yet to leave, but the disk of n\d lacks/);
  await leaveFree(scenario, 1);
  await scenario.until(() => scenario.node().scale.nodes === 3);
});
