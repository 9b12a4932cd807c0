// Directed tests of the leaders in a linearizable keyspace. Each test plays one specific sequence
// of events.

import { deepEqual, equal, notDeepEqual, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { hasCode } from '../../../../../src/base/errors.ts';
import type { NodeId } from '../../../../../src/base/ids.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { advanceClusterTime } from '../../../../cluster/cluster-time-lead.ts';
import { findRoles, KEY, put, started, textOf } from '../../../../cluster/led-slot.ts';
import { type Item, transact } from '../../../../cluster/test-transactions.ts';
import { LINEAR } from '../../../../workloads/linearizable-clients.ts';
import { PlainPipeline } from '../../../../workloads/plain-pipeline.ts';

test('a leader that is overloaded stays the leader', async () => {
  const setting = await started();
  const { cluster, node, world } = setting;
  const { leader, next, last } = await findRoles(setting);
  for (const from of [next, last]) world.network.setLink(from, leader, { delayMsMin: 100 });
  const tryWrite = async (name: string, text: string) => {
    try {
      return (await node(name).write(put(Buffer.from(`{slot}${text}`), text))).kind;
    } catch (error) {
      ok(hasCode(error, 'OVERLOADED'), String(error));
      return 'refused';
    }
  };
  const begin = (count: number) => {
    return Array.from({ length: count }, (_, n) => tryWrite(leader, `${world.nowMs} ${n}`));
  };
  // This request arrives when all admission permits are taken. It holds a permit of its own node.
  const other = tryWrite(next, 'other');
  await world.runFor(50);
  const first = begin(1_100);
  await world.runFor(500);
  const later = begin(100);
  const outcomes = await world.settle(Promise.all([...first, ...later]));
  const count = (kind: string) => outcomes.filter((each) => each === kind).length;
  deepEqual([count('ok'), count('refused')], [1_124, 76]);
  equal(await world.settle(other), 'ok');
  deepEqual(
    [leader, next, last].map((name) => node(name).metrics().log.electionsWon),
    [1, 0, 0],
  );
  await world.settle(cluster.closeAll());
});

test('a lost offer is "indeterminate", and the next read settles it', async () => {
  const setting = await started();
  const { cluster, node, world } = setting;
  const { leader, next } = await findRoles(setting);
  const key = Buffer.from('{another slot}');
  world.network.isolate(leader);
  equal((await world.settle(node(leader).write(put(key, 'late')))).kind, 'indeterminate');
  world.network.rejoin(leader);
  await world.runFor(3_000);
  equal((await world.settle(node(next).get({ keyspace: LINEAR.number, key }))).kind, 'missing');
  await world.settle(cluster.closeAll());
});

test('an isolated leader writes nothing and reports "not-applied"', async () => {
  const setting = await started();
  const { cluster, node, world } = setting;
  const { leader, next } = await findRoles(setting);
  world.network.isolate(leader);
  await world.runFor(3_000);
  equal((await world.settle(node(leader).write(put(KEY, 'late')))).kind, 'not-applied');
  world.network.rejoin(leader);
  await world.runFor(3_000);
  equal(await world.settle(textOf(node(next))), 'first');
  await world.settle(cluster.closeAll());
});

test("a forwarded write still gets the leader's reply after a connection reset", async () => {
  const setting = await started();
  const { cluster, node, world } = setting;
  const { leader, next, last } = await findRoles(setting);
  const [keyspace, key] = [LINEAR.number, Buffer.from('{slot}late')];
  for (const to of [next, last]) world.network.setLink(leader, to, { delayMsMin: 100 });
  const transaction = transact(node(leader), keyspace, [[`${key}`], ['{slot}1', 'v']]);
  await world.runFor(1);
  const write = node(next).write({ ...put(key, 'late'), condition: 'absent' });
  await world.runFor(1);
  world.network.reset(next, leader);
  equal((await world.settle(write)).kind, 'ok');
  equal((await world.settle(transaction)).kind, 'executed');
  deepEqual(
    [leader, next, last].map((name) => node(name).metrics().log.electionsWon),
    [1, 0, 0],
  );
  await world.settle(cluster.closeAll());
});

test('a write that arrives too late is not applied, even if a clock jumps', async () => {
  const setting = await started();
  const { cluster, node, world } = setting;
  const { leader, next, last } = await findRoles(setting);
  const [keyspace, key] = [LINEAR.number, Buffer.from('{slot}late')];
  world.network.setQuality({ isLikeTcp: true });
  world.network.cut(next, leader);
  world.node(next).quartz.jump(50_000);
  equal((await world.settle(node(next).write(put(key, 'late')))).kind, 'indeterminate');
  world.network.heal(next, leader);
  for (let i = 0; i < 10; i++) {
    equal((await world.settle(node(last).get({ keyspace, key }))).kind, 'missing');
    await world.runFor(300);
  }
  await world.settle(cluster.closeAll());
});

test('a key that a rejected write saw as expired stays so under the next leader', async () => {
  const setting = await started();
  const { cluster, node, world } = setting;
  const { leader, next, last } = await findRoles(setting);
  const keyspace = LINEAR.number;
  const change = { kind: 'put', value: Buffer.from('v'), expiresAt: 0 } as const;
  advanceClusterTime(node(leader), 2_500);
  const expiresAt = node(leader).wallMs() + 50;
  const lock = { keyspace, key: KEY, change: { ...change, expiresAt } };
  equal((await world.settle(node(leader).write(lock))).kind, 'ok');
  const read = await world.settle(node(leader).get({ keyspace, key: KEY }));
  ok(read.kind === 'found');
  for (const from of [next, last]) world.network.setLink(from, leader, { delayMsMin: 60 });
  // The key expires while the write waits behind this transaction.
  const transaction = transact(node(leader), keyspace, [[`${KEY}`], ['{slot}1', 'v']]);
  await world.runFor(1);
  const refused = node(leader).write({ keyspace, key: KEY, change, condition: 'present' });
  equal((await world.settle(refused)).kind, 'condition-failed');
  await world.settle(transaction);
  cluster.crash(leader);
  const outcome = await world.settle(node(next).get({ keyspace, key: KEY }));
  ok(outcome.kind === 'missing');
  notDeepEqual(outcome.context, read.context, 'the expiry is logged, so no clock can undo it');
  await world.settle(cluster.closeAll());
});

test('a transaction that reads did not observe is not applied later', async () => {
  const setting = await started();
  const { cluster, node, world } = setting;
  const { network } = world;
  const { leader: first, next } = await findRoles(setting);
  const keyspace = LINEAR.number;
  const keys = ['{slot}a', '{slot}b'].map((key) => Buffer.from(key));
  const read = async (name: string) => {
    const found = await world.settle(
      Promise.all(keys.map((key) => node(name).get({ keyspace, key }))),
    );
    return found.map((each) => {
      ok(each.kind !== 'no-answer');
      return each;
    });
  };
  const kinds = async (name: string) => (await read(name)).map(({ kind }) => kind);

  // While the first leader is unreachable, the second leader is cut off with a logged entry.
  network.isolate(first);
  await world.runFor(3_000);
  const before = await read(next);
  const second = cluster.nameOf(before[0]?.receipt.nodes[0] as NodeId);
  network.onFrame = (_, __, frame) => {
    if (frame.includes('intended')) network.isolate(second);
  };
  const transaction = transact(
    node(second),
    keyspace,
    keys.map((key): Item => [`${key}`, 'intended']),
  );
  equal((await world.settle(transaction)).kind, 'indeterminate');

  // The first leader is back before the second.
  network.rejoin(first);
  await world.runFor(8_000);
  equal((await world.settle(node(first).get({ keyspace, key: KEY }))).kind, 'found');
  network.onFrame = undefined;
  network.rejoin(second);
  await world.runFor(10_000);
  for (let i = 0; i < 10; i++) {
    await world.runFor(10);
    const refused = node(first).write({ ...put(KEY, ''), condition: 'absent' });
    equal((await world.settle(refused)).kind, 'condition-failed');
  }
  deepEqual(await kinds(first), ['missing', 'missing']);
  cluster.crash(first);
  await world.runFor(3_000);
  deepEqual(await kinds(second), ['missing', 'missing']);
  await world.settle(cluster.closeAll());
});

test('a value that a read returns is durable on a majority of disks', async () => {
  const setting = await started();
  const { cluster, node, world } = setting;
  const { leader, next, last } = await findRoles(setting);
  const [keyspace, key] = [LINEAR.number, Buffer.from('{slot}late')];
  for (const name of [next, last]) world.node(name).directory.setPace({ syncMs: 100 });
  void node(leader).write(put(key, 'shown'));
  await world.runFor(1);
  equal(await world.settle(textOf(node(leader), key)), 'shown');
  const isOnDisk = async (name: string) => {
    const { logged, objects } = await cluster.durableContents(name);
    return objects.has(`${keyspace}/${key}`) || logged.has(`${keyspace}/${key}`);
  };
  const onDisk = await world.settle(Promise.all(cluster.names.map(isOnDisk)));
  ok(onDisk.filter((is) => is).length >= 2, `${onDisk}`);
  await world.settle(cluster.closeAll());
});

test('a node with a full disk starts even if its promised terms are unreadable', async () => {
  const { cluster, node, world } = await started({ storage: { memtableBytesMax: 16_384 } });
  for (let n = 0; n < 30; n++) {
    await world.settle(node('n1').write(put(Buffer.from(`k${n}`), 'v'.repeat(1_000))));
  }
  await world.runFor(5_000);
  await world.settle(cluster.stop('n2'));
  const { directory } = world.node('n2');
  const tables = directory.names().filter((name) => name.endsWith('.kvtable'));
  ok(tables.length > 0);
  for (const name of tables) directory.flipBit(name, directory.sizeOf(name) - 5);
  directory.setCapacity(1);
  await world.settle(cluster.start('n2'));
  ok(node('n2').metrics().slotsRebuilding > 0);
  directory.clearFaults();
  await world.runUntil(() => cluster.isRebuilt(), 60_000);
  await world.settle(cluster.closeAll());
});

test("a read succeeds although the leader's disk is full", async () => {
  const scenario = await started({
    antiEntropyMs: 3_600_000,
    hintLimits: { bytesMax: 0, windowMs: 0 },
    storage: { reserve: { kind: 'bytes', bytes: 100 } },
  });
  const { cluster, node, world } = scenario;
  const { leader, last } = await findRoles(scenario);
  // One replica differs, so the next leader must rewrite the key before serving a read of it.
  world.network.isolate(last);
  equal((await world.settle(node(leader).write(put(KEY, 'second')))).kind, 'ok');
  cluster.crash(leader);
  world.network.rejoin(last);
  await world.settle(cluster.start(leader));
  await world.runUntil(() => cluster.running().every((each) => each.membersAlive === 3));
  world.node(leader).directory.setCapacity(1);
  await world.runUntil(() => node(leader).metrics().engine.state === 'disk-full', 20_000);
  const read = await world.settle(node(leader).get({ keyspace: LINEAR.number, key: KEY }));
  equal(read.kind === 'found' && String(read.values[0]?.value), 'second');
  await world.settle(cluster.closeAll());
});

test('a returning leader acquires a new term for keys it has not read yet', async () => {
  const scenario = await started({
    antiEntropyMs: 3_600_000,
    purgePauseMs: 60_000,
    hintLimits: { bytesMax: 0, windowMs: 0 },
  });
  const { cluster, node, world } = scenario;
  const { leader, next, last } = await findRoles(scenario);
  const other = Buffer.from('{slot}other');
  const read = async (name: string, key: Buffer) => {
    const found = await world.settle(node(name).get({ keyspace: LINEAR.number, key }));
    return found.kind === 'found' ? String(found.values[0]?.value) : found.kind;
  };
  // The last node is missing two keys. The leader restarts and rewrites only the first key.
  world.network.isolate(last);
  for (const key of [KEY, other]) await world.settle(node(leader).write(put(key, 'second')));
  cluster.crash(leader);
  world.network.rejoin(last);
  await world.settle(cluster.start(leader));
  await world.runUntil(() => cluster.running().every((each) => each.membersAlive === 3));
  equal(await read(leader, KEY), 'second');
  // While the leader is unreachable, the other nodes promise a later term.
  world.network.isolate(leader);
  await world.runFor(3_000);
  equal(await read(next, KEY), 'second');
  world.network.rejoin(leader);
  // Connections that were cut stay silent until their next retransmission.
  await world.runFor(4_000);
  equal(await read(leader, other), 'second');
  await world.settle(cluster.closeAll());
});

test('a node rejects writes to a keyspace that is linearizable only on its peers', async () => {
  const eventual = { ...LINEAR, isLinearizable: false, isSloppy: true };
  const strayKeyspaces = { n3: [DEFAULT_KEYSPACE, eventual] };
  const { cluster, node, world } = await started({ strayKeyspaces });
  const read = async () => {
    const found = await world.settle(node('n1').get({ keyspace: LINEAR.number, key: KEY }));
    return found.kind === 'found' && String(found.values[0]?.value);
  };
  equal((await world.settle(node('n1').write(put(KEY, 'held')))).kind, 'ok');
  const why = { code: 'NOT_ENOUGH_REPLICAS', message: /is linearizable on n., n., but not on n3/ };
  await rejects(async () => node('n3').write(put(KEY, 'stolen')), why);
  await rejects(async () => node('n3').get({ keyspace: LINEAR.number, key: KEY }), why);
  ok(!new PlainPipeline(node('n3')).put(LINEAR.number, 'k', 'v'));
  equal(await read(), 'held');
  // Right after a restart, n3 does not know its peers' configuration yet, but the peers reject its
  // writes.
  cluster.crash('n3');
  await world.settle(cluster.start('n3'));
  const outcomes = new Set<string>();
  for (let i = 0; i < 50 && !outcomes.has('refused'); i++) {
    const writing = Promise.try(async () => node('n3').write(put(Buffer.from(`k${i}`), 'stolen')));
    outcomes.add(await world.settle(writing.then(({ kind }) => kind).catch(() => 'refused')));
    await world.runFor(10);
  }
  ok(outcomes.has('refused') && !outcomes.has('ok'), [...outcomes].join());
  equal(await read(), 'held');
  await world.settle(cluster.closeAll());
});

/**
 * Cuts off a leader and then crashes the followers that promised it the slot. `areLost` says
 * whether the crash loses their promises. The followers then accept a newer write, and the old
 * leader must not return the stale value.
 */
async function checkDeposedLeader(areLost: boolean): Promise<void> {
  const setting = await started();
  const { cluster, node, world } = setting;
  const { network } = world;
  const { leader, next, last } = await findRoles(setting);
  const others = [next, last];
  const read = async () => {
    const found = await world.settle(node(leader).get({ keyspace: LINEAR.number, key: KEY }));
    return found.kind === 'found' ? `${found.values[0]?.value}` : found.kind;
  };
  // Skew the leader's clock so that its next term is much later than the terms that the other nodes
  // derive from their clocks.
  cluster.crash(leader);
  world.node(leader).quartz.setSkew(100_000);
  await world.settle(cluster.start(leader));
  await world.runUntil(() => cluster.running().every((each) => each.membersAlive === 3));
  if (areLost) for (const name of others) world.node(name).directory.failNextSync();
  equal(await read(), areLost ? 'no-answer' : 'first');
  network.isolate(leader);
  for (const name of others) cluster.crash(name);
  for (const name of others) await world.settle(cluster.start(name));
  await world.runFor(5_000);
  equal((await world.settle(node(next).write(put(KEY, 'second')))).kind, 'ok');
  network.onFrame = (from, to, frame) => {
    const isLost = to === leader && frame.includes('second');
    network.setLink(from, to, isLost ? { lossChance: 1 } : {});
  };
  network.rejoin(leader);
  for (let i = 0; i < 5; i++) {
    await world.runFor(500);
    equal(await read(), 'no-answer');
  }
  network.onFrame = undefined;
  for (const name of others) network.setLink(name, leader, {});
  await world.runFor(1_000);
  equal(await read(), 'second');
  await world.settle(cluster.closeAll());
}

test('a leader relies only on durable promises', () => checkDeposedLeader(true));

test('a node remembers its promised term after a restart', () => checkDeposedLeader(false));
