// Directed tests of snapshots: what they show after later changes, and what failures do to them.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { readContents } from '../../../../../src/cluster/keyspace/slot-reads/part-contents.ts';
import { SNAPSHOT_LEASE_MS } from '../../../../../src/cluster/keyspace/snapshot/snapshot-member.ts';
import type { TakenSnapshot } from '../../../../../src/cluster/keyspace/snapshot/take-snapshot.ts';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { loseRequests } from '../../../../cluster/led-group.ts';
import { readSnapshot, restoreIntoNewCluster } from '../../../../cluster/take-backup.ts';
import { membersFrom, PageScenario } from '../../../../scenarios/test-page-scenario.ts';

const WITHOUT_REPAIR = { antiEntropyMs: 3_600_000 };

test('a snapshot outlasts later writes, a flush, a swap, and the restart of a node', async () => {
  const scenario = await PageScenario.begin();
  const members = membersFrom(0, 700, 900);
  await scenario.add('n1', 'large', members);
  equal(await scenario.send('n1', 'SET', 'brief', 'old', 'PX', 500), 'OK');
  const taken = await take(scenario);
  equal(await scenario.send('n2', 'ZREMRANGEBYRANK', 'large', 0, 99), 100);
  equal(await scenario.send('n2', 'FLUSHALL'), 'OK');
  equal(await scenario.send('n2', 'SWAPDB', 0, 1), 'OK');
  await scenario.crash('n1');
  await scenario.start('n1');
  await rejects(read(scenario, taken, 'n1'), { code: 'SNAPSHOT_LOST' });
  deepEqual(await readStrings(scenario, taken, 'n3'), { brief: 'old' });
  const restored = await restoreIntoNewCluster(await read(scenario, taken, 'n3'));
  const reply = await restored.world.settle(restored.connect('n1').send('ZRANGE', 'large', 0, -1));
  ok(String(reply) === String(members));

  await scenario.crash('n3');
  await rejects(read(scenario, taken, 'n2'), { code: 'SNAPSHOT_LOST' });
});

test('a later purge hides no key that a replica had not received at the snapshot', async () => {
  const scenario = await PageScenario.begin(3, WITHOUT_REPAIR);
  const heal = loseRequests(
    scenario.world,
    ({ kind }, _, to) => kind.startsWith('store') && to === 'n3',
  );
  equal(await scenario.send('n1', 'SET', 'key', 'value'), 'OK');
  const taken = await take(scenario);
  heal();
  equal(await scenario.send('n1', 'DEL', 'key'), 1);
  await scenario.world.runFor(20_000);
  equal((await scenario.world.settle(scenario.cluster.durableContents('n3'))).objects.size, 0);
  deepEqual(await readStrings(scenario, taken, 'n3'), { key: 'value' });
});

test('no snapshot is taken while only a minority has applied an acknowledged write', async () => {
  const scenario = await PageScenario.begin(3, WITHOUT_REPAIR);
  const { world } = scenario;
  equal(await scenario.send('n1', 'INCR', 'count'), 1);
  await world.runFor(200);
  // The followers get the entry, but do not learn that it is committed.
  const heal = loseRequests(world, (request) => {
    return request.kind === 'log-append' && request.entries.length === 0;
  });
  equal(await scenario.send('n1', 'INCR', 'count'), 2);
  world.after(1_000, 'the commit arrives', heal);
  const taken = await take(scenario);
  await scenario.crash('n1');
  deepEqual(await readStrings(scenario, taken, 'n2'), { count: '2' });
});

test('a snapshot has a flush on all nodes or on none', async () => {
  const scenario = await PageScenario.begin(6);
  const { world } = scenario;
  const writes = Array.from({ length: 60 }, (_, index) => ['SET', `key${index}`, 'value']);
  await scenario.sendAll('n1', writes);
  await world.runFor(100);
  const flusher = nodeOf(scenario, 'n6');
  for (const name of ['n2', 'n3', 'n4', 'n5'])
    world.network.setLink('n6', name, { delayMsMin: 300 });
  const flushing = flusher.flush(DEFAULT_KEYSPACE.number);
  await world.runUntil(() => flusher.metrics().engine.liveDrops > 0);
  deepEqual(await readStrings(scenario, await take(scenario), 'n1'), {});
  ok(await world.settle(flushing));
});

for (const round of ['snapshot-take', 'snapshot-resume']) {
  test(`clients get no error if the coordinator dies before ${round}`, async () => {
    const scenario = await PageScenario.begin();
    const { cluster, world } = scenario;
    equal(await scenario.send('n2', 'INCR', 'count'), 1);
    let hasReachedRound = false;
    loseRequests(world, ({ kind }) => kind === round && (hasReachedRound = true));
    void nodeOf(scenario, 'n1').snapshots.take();
    await world.runUntil(() => hasReachedRound);
    cluster.crash('n1');
    const { gate } = nodeOf(scenario, 'n2');
    equal(await scenario.send('n2', 'GET', 'count'), '1');
    ok(gate.writePause !== undefined, 'plain reads are served during the pause');
    // An overloaded node would reject a client that keeps sending.
    const client = cluster.connect('n2');
    const replies = [];
    for (let sent = 0; sent < 100; sent++) {
      replies.push(client.send('INCR', 'count'));
      await world.runFor(3);
    }
    equal((await world.settle(Promise.all(replies))).at(-1), 101);
  });
}

test('a node that hangs is left out before any write pauses', async () => {
  const scenario = await PageScenario.begin();
  equal(await scenario.send('n1', 'INCR', 'count'), 1);
  scenario.world.node('n3').pause();
  const paused: string[] = [];
  loseRequests(scenario.world, ({ kind }, _, to) => {
    if (kind === 'snapshot-pause') paused.push(to);
    return false;
  });
  deepEqual(await readStrings(scenario, await take(scenario), 'n2'), { count: '1' });
  deepEqual(paused, ['n2']);
});

test('a slow node is left out, unless a quorum needs it', async () => {
  const scenario = await PageScenario.begin();
  const { network } = scenario.world;
  equal(await scenario.send('n1', 'INCR', 'count'), 1);
  network.setLink('n3', 'n1', { delayMsMin: 400 });
  deepEqual(await readStrings(scenario, await take(scenario), 'n2'), { count: '1' });
  deepEqual(countSnapshots(scenario), [1, 1, 0]);
  for (const name of ['n2', 'n3']) network.setLink(name, 'n1', { delayMsMin: 100 });
  await scenario.world.runFor(1_000);
  await take(scenario);
  deepEqual(countSnapshots(scenario), [2, 2, 1]);
});

test('a snapshot has no half of a RENAME, a MOVE or a short pipeline', async () => {
  const scenario = await PageScenario.begin();
  const { cluster, world } = scenario;
  await scenario.sendAll('n1', [
    ['SET', 'left', 'moving'],
    ['RPUSH', 'list', 'moving'],
  ]);
  let isFinished = false;
  const repeat = async (name: string, linesOf: (round: number) => readonly string[]) => {
    const client = cluster.connect(name);
    for (let round = 1; !isFinished; round++) {
      await client.sendTogether(linesOf(round).map((line) => line.split(' ')));
    }
  };
  const clients = [
    repeat('n1', () => ['RENAME left right', 'RENAME right left']),
    repeat('n2', (round) => ['INCR first', `SET second ${round}`]),
    repeat('n3', (round) => [`MOVE list ${round % 2}`, `SELECT ${round % 2}`]),
  ];
  const { snapshots } = nodeOf(scenario, 'n1');
  for (let round = 0; round < 8; round++) {
    await world.runFor(10 + round);
    const all = await world.settle(snapshots.take());
    const [zero, one] = all.keyspaces.map((keyspace) => ({ ...all, keyspaces: [keyspace] }));
    const { first, second, ...kept } = await readStrings(scenario, zero as TakenSnapshot, 'n2');
    const moved = await readStrings(scenario, one as TakenSnapshot, 'n2');
    ok(Number(first) >= Number(second), `SET ${second} has overtaken INCR ${first}`);
    equal(Object.keys(kept).length + Object.keys(moved).length, 2);
    await world.settle(snapshots.release(all.id));
  }
  isFinished = true;
  await world.settle(Promise.all(clients));
});

test('a snapshot has no half of a flush that deletes key by key', async () => {
  const scenario = await PageScenario.begin();
  const { cluster, world } = scenario;
  await scenario.sendAll(
    'n1',
    Array.from({ length: 4_000 }, (_, index) => ['SET', index, 'value']),
  );
  await scenario.crash('n3');
  for (const name of ['n1', 'n2']) world.node(name).directory.setPace({ syncMs: 40 });
  const flushing = cluster.connect('n2').send('FLUSHDB');
  await world.runFor(50);
  await rejects(take(scenario), /a FLUSHDB was running/);
  equal(await world.settle(flushing), 'OK');
  equal(Object.keys(await readStrings(scenario, await take(scenario), 'n1')).length, 0);
});

test('snapshots are limited in number, and end with their leases', async () => {
  const scenario = await PageScenario.begin(2);
  const { world } = scenario;
  const [renewed] = await world.settle(
    Promise.all(['n1', 'n2', 'n1', 'n2'].map((name) => nodeOf(scenario, name).snapshots.take())),
  );
  const renewFor = async (ms: number) => {
    for (const endMs = world.nowMs + ms; world.nowMs < endMs; await world.runFor(5_000)) {
      await world.settle(nodeOf(scenario, 'n2').snapshots.renew((renewed as TakenSnapshot).id));
    }
  };
  await rejects(take(scenario), { code: 'OVERLOADED' });
  await renewFor(20_000);
  await take(scenario);
  deepEqual(countSnapshots(scenario), [2, 2]);
  await renewFor(SNAPSHOT_LEASE_MS + 5_000);
  deepEqual(countSnapshots(scenario), [1, 1]);
  await world.runFor(SNAPSHOT_LEASE_MS);
  deepEqual(countSnapshots(scenario), [0, 0]);
});

test('a node gives its snapshot up when its disk becomes full', async () => {
  const scenario = await PageScenario.begin();
  equal(await scenario.send('n1', 'SET', 'key', 'value'), 'OK');
  const taken = await take(scenario);
  scenario.world.node('n3').directory.setCapacity(1);
  await scenario.world.runFor(15_000);
  deepEqual(countSnapshots(scenario), [1, 1, 0]);
  deepEqual(await readStrings(scenario, taken, 'n1'), { key: 'value' });
});

test('a snapshot needs a read quorum, and tells if it had no majority', async () => {
  const loose = { ...DEFAULT_KEYSPACE, number: 1 as never, name: 'loose', r: 1, w: 1 };
  const scenario = await PageScenario.begin(3, { keyspaces: [DEFAULT_KEYSPACE, loose] });
  await scenario.sendAll('n1', [
    ['SELECT', 1],
    ['INCR', 'count'],
  ]);
  await scenario.crash('n3');
  deepEqual((await take(scenario, 'loose')).withoutMajority, []);
  await scenario.crash('n2');
  await rejects(take(scenario), { code: 'NOT_ENOUGH_REPLICAS' });
  const taken = await take(scenario, 'loose');
  deepEqual(taken.withoutMajority, taken.keyspaces);
  deepEqual(await readStrings(scenario, taken, 'n1'), { count: '1' });
});

function nodeOf({ cluster }: PageScenario, name: string): Node {
  return cluster.node(name) as Node;
}

function countSnapshots({ cluster }: PageScenario): number[] {
  return cluster.names.map((name) => (cluster.node(name) as Node).metrics().snapshots);
}

function take(scenario: PageScenario, keyspace = 'default'): Promise<TakenSnapshot> {
  return scenario.world.settle(nodeOf(scenario, 'n1').snapshots.take(keyspace));
}

function read(scenario: PageScenario, taken: TakenSnapshot, name: string) {
  return scenario.world.settle(readSnapshot(taken, (request) => request(nodeOf(scenario, name))));
}

/** Returns the keys that have no pages, with their values. */
async function readStrings(scenario: PageScenario, taken: TakenSnapshot, name: string) {
  const strings: Record<string, string> = {};
  for (const [{ number }, parts] of await read(scenario, taken, name)) {
    for (const found of readContents(number, Buffer.concat(parts), taken.wallMs)) {
      if ('values' in found) strings[String(found.key)] = String(found.values[0]?.value);
    }
  }
  return strings;
}
