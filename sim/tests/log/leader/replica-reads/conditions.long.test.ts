// Tests each condition of a read without the leader.

import { deepEqual, equal, match, notEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { DEFAULT_KEYSPACE, PRESETS } from '../../../../../src/dynamo/protocol/keyspace.ts';
import type { Request } from '../../../../../src/dynamo/protocol/messages/messages.ts';
import { loseRequests, requestsIn } from '../../../../cluster/led-group.ts';
import { decideFirstTopology } from '../../../../runs/spread-keyspaces.ts';
import {
  CommitScenario,
  expectSuccess,
  stepsIn,
  textOf,
} from '../../../../scenarios/test-commit-scenario.ts';
import {
  measure,
  QUIET_MS,
  ReplicaReadScenario,
  writeLargeHash,
} from '../../../../scenarios/test-replica-read-scenario.ts';
import { withSeparateCheck } from '../../../../scenarios/test-separate-check.ts';
import type { SimWorld } from '../../../../world/sim-host.ts';

/** The pause of a real node. By default, a simulated node purges an expired key almost at once. */
const PURGE_PAUSE_MS = 5_000;
const LINEARIZABLE = {
  keyspaces: [{ ...DEFAULT_KEYSPACE, isLinearizable: true, isSloppy: false }],
};

/** Delays the frames with these requests, and lets other frames overtake them. */
function delayRequests(
  { network }: SimWorld,
  delayMsMin: number,
  isSlow: (request: Request) => boolean,
): void {
  network.onFrame = (from, to, frame) => {
    network.setLink(
      from,
      to,
      requestsIn(frame).some(isSlow) ? { delayMsMin, reorderChance: 1 } : {},
    );
  };
}

/** Has n1 and n2 apply writes of which n3 learns nothing. */
async function writeWithoutN3(s: ReplicaReadScenario, ...commands: readonly string[]) {
  s.world.network.partition(['n1'], ['n3']);
  await s.writeAndRest(...commands);
}

/** Gives n2 a disk that lacks a write which only n1 has too, and cuts n1 off. */
async function restoreN2(s: ReplicaReadScenario): Promise<void> {
  const { cluster, world } = s;
  const { directory } = world.node('n2');
  await world.runUntil(() => cluster.isRebuilt());
  await s.writeAndRest('HSET other f first');
  world.network.partition(['n3'], ['n1', 'n2']);
  await world.runFor(QUIET_MS);
  const files = directory.backup();
  await s.writeAndRest('HSET small f new');
  cluster.crash('n2');
  directory.restore(files);
  world.network.healAll();
  world.network.partition(['n1'], ['n2', 'n3']);
  await world.settle(cluster.start('n2'));
  await world.runFor(10_000);
  // A new leader ends the marks of the restart. Nobody can know yet that the value is old.
  await s.run('n2', 'HSET other f v');
  await world.runFor(QUIET_MS);
  await s.expectWithoutLeader('n2', 'HGET small f', 'old');
}

/** Lets n1 tell n2 of the rollback, and nothing else. */
async function exposeRollback({ cluster, world }: ReplicaReadScenario): Promise<void> {
  world.network.heal('n1', 'n2');
  world.network.heal('n2', 'n1');
  await world.runUntil(() => cluster.slotsRebuilding('n2') !== 0, 10_000);
  world.network.partition(['n1'], ['n2']);
}

test('a replica that has missed writes returns no old or missing collection', async () => {
  const s = await ReplicaReadScenario.start();
  await writeWithoutN3(s, 'HSET small f new', 'HSET created f new');
  for (const key of ['small', 'created']) equal(await s.run('n3', `HGET ${key} f`), 'new');
});

test('a current head does not vouch for its pages', async () => {
  const s = await ReplicaReadScenario.start();
  await writeWithoutN3(s, 'HSET large f new');
  // A quorum read repairs the head.
  await s.run('n3', 'EXISTS large');
  await s.world.runFor(100);
  await s.expectWithoutLeader('n3', 'HLEN large', 601);
  equal(await s.run('n3', 'HGET large f'), 'new');
});

test('a read finds an acknowledged write that no live replica has applied', async () => {
  const s = await ReplicaReadScenario.start();
  await writeWithoutN3(s, 'HSET other f v');
  loseRequests(s.world, (request, from) => {
    return from === 'n1' && request.kind === 'log-append' && request.entries.length === 0;
  });
  equal(await s.run('n1', 'HSET small f new'), 0);
  s.cluster.crash('n1');
  const reads = ['n2', 'n3'].map((name) => s.startPipeline(name, 'HGET small f'));
  deepEqual(await s.world.settle(Promise.all(reads)), [['new'], ['new']]);
});

test('with R = 1, a read of a collection still finds every write', async () => {
  const s = await ReplicaReadScenario.start(3, { keyspaces: [{ ...DEFAULT_KEYSPACE, r: 1 }] });
  await writeWithoutN3(s, 'HSET small f new');
  equal(await s.run('n3', 'HGET small f'), 'new');
});

test('with R = 1, a majority confirms a read of a collection, on any node', async () => {
  const keyspaces = [{ ...DEFAULT_KEYSPACE, ...PRESETS['fast-read'](3) }];
  const s = await ReplicaReadScenario.start(6, { keyspaces });
  for (const name of s.cluster.names) {
    const { requests } = await s.recordTraffic(() => {
      return s.expectWithoutLeader(name, 'HGET small f', 'old');
    });
    const asked = requests.filter(({ kind }) => kind === 'compare-many' || kind === 'read-many');
    equal(asked.length, s.cluster.holders('0/small').includes(name) ? 1 : 2, name);
  }
});

test('a linearizable keyspace is read on its leader', async () => {
  const s = await ReplicaReadScenario.start(3, LINEARIZABLE);
  await s.expectOnLeader('n2', 'HGET small f', 'old');
});

test('a restored disk counts toward no read', async () => {
  const s = await ReplicaReadScenario.start();
  await restoreN2(s);
  await exposeRollback(s);
  for (const name of ['n2', 'n3']) notEqual(await s.run(name, 'HGET small f'), 'old', name);
});

test('a restored node confirms no read before it has heard the live members', async () => {
  const s = await ReplicaReadScenario.start(6);
  const { cluster, world } = s;
  const holders = cluster.holders('0/small');
  const [witness, restored, stale] = holders as [string, string, string];
  const outsider = cluster.names.find((name) => !holders.includes(name)) as string;
  const others = (...names: string[]) => cluster.names.filter((name) => !names.includes(name));
  await world.runUntil(() => cluster.isRebuilt());
  // A restart marks the keys of the last entry.
  await s.writeAndRest('HSET {small}other f v');
  world.network.partition([witness, restored], others(witness, restored));
  await world.runFor(QUIET_MS);
  const files = world.node(restored).directory.backup();
  equal(await s.run(witness, 'HSET small f new'), 0);
  await world.runFor(QUIET_MS);
  cluster.crash(restored);
  world.node(restored).directory.restore(files);
  world.network.healAll();
  world.network.partition([witness], others(witness));
  await world.runFor(10_000);
  await world.settle(cluster.start(restored));
  await world.runFor(200);
  const reads = [restored, stale, outsider].map((name) => s.startPipeline(name, 'HGET small f'));
  await world.runFor(50);
  world.network.healAll();
  deepEqual(await world.settle(Promise.all(reads)), [['new'], ['new'], ['new']]);
});

test('a read is discarded if its node learns meanwhile that its disk was restored', async () => {
  const s = await ReplicaReadScenario.start(3, { requestMs: 10_000 });
  await restoreN2(s);
  s.world.node('n3').pause();
  const reading = s.startPipeline('n2', 'HGET small f');
  await s.world.runFor(10);
  await exposeRollback(s);
  s.world.node('n3').resume();
  notEqual((await s.world.settle(reading))[0], 'old');
});

test('the leader decides about due fields, and about a key that is just expiring', async () => {
  const s = await ReplicaReadScenario.start(3, { purgePauseMs: PURGE_PAUSE_MS });
  const node = s.cluster.node('n2') as Node;
  const endMs = Math.ceil(node.wallMs()) + 3_000;
  await s.writeAndRest(`PEXPIREAT small ${endMs}`, `HPEXPIREAT large ${endMs} FIELDS 1 f`);
  for (const key of ['small', 'large']) await s.expectWithoutLeader('n2', `HGET ${key} f`, 'old');
  await s.world.runFor(endMs - node.wallMs() - 100);
  await s.expectWithoutLeader('n2', 'HGET small f', 'old');
  // The leader cannot expire the field before the read has begun.
  s.world.node('n1').pause();
  await s.world.runFor(endMs - node.wallMs() + 10);
  const reading = s.startPipeline('n2', 'HLEN large');
  await s.world.runFor(150);
  s.world.node('n1').resume();
  deepEqual(await s.world.settle(reading), [600]);
  await s.world.runFor(600);
  await s.expectOnLeader('n2', 'HGET small f', null);
});

test('a key does not vanish while a slow transaction removes its expiry', async () => {
  const s = await CommitScenario.begin({ purgePauseMs: PURGE_PAUSE_MS, requestMs: 3_000 });
  const { a, b, coordinator, participant, world } = s;
  const key = `${b}hash`;
  await s.run(participant.leader, 'HSET', key, 'f', 'old');
  await s.run(participant.leader, 'PEXPIRE', key, 100);
  delayRequests(world, 800, (request) => stepsIn(request).includes('prepare'));
  const writing = s.request(coordinator, [['MULTI'], ['INCR', a], ['PERSIST', key], ['EXEC']]);
  await world.runFor(700);
  const read = await s.run(participant.follower, 'HGET', key, 'f');
  deepEqual([await world.settle(writing), read], [[11, 1], 'old']);
});

test('an expired key is not purged while an earlier PERSIST has its lock', async () => {
  const s = await CommitScenario.begin({ requestMs: 3_000 });
  const { a, b, coordinator, participant, world } = s;
  const key = `${b}hash`;
  await s.run(participant.leader, ...writeLargeHash(key, 60).split(' '));
  await s.run(participant.leader, 'PEXPIRE', key, 100);
  delayRequests(world, 900, (request) => stepsIn(request).includes('prepare'));
  const writing = s.request(coordinator, [['MULTI'], ['INCR', a], ['PERSIST', key], ['EXEC']]);
  await world.runFor(850);
  const read = await s.run(participant.follower, 'HLEN', key);
  deepEqual(await world.settle(writing), [11, 1]);
  await world.runFor(3_000);
  const values = (await s.run(participant.leader, 'HVALS', key)) as unknown[];
  equal(values.length, 61, 'no page is lost');
  equal(read, 61, 'the key is never missing');
});

/** Reads a key after its expiry, while requests of this kind hold up an earlier PERSIST. */
async function readDuringSlowPersist(slowKind: Request['kind']) {
  const s = await ReplicaReadScenario.start(3, { requestMs: 10_000 });
  await s.writeAndRest(`PEXPIRE small ${QUIET_MS + 100}`);
  delayRequests(s.world, 1_500, ({ kind }) => kind === slowKind);
  const writing = s.startPipeline('n1', withSeparateCheck('PERSIST small'));
  await s.world.runFor(1_300);
  loseRequests(s.world, ({ kind }, _, to) => kind === 'compare-many' && to === 'n1');
  const read = await s.run('n2', 'HGET small f');
  return [await s.world.settle(writing), read];
}

test('a key that expires while an earlier PERSIST awaits its check stays expired', async () => {
  deepEqual(await readDuringSlowPersist('log-check'), [[0], null]);
});

test('an expired key is not purged while an earlier PERSIST awaits its check', async () => {
  const s = await ReplicaReadScenario.start(3, { requestMs: 10_000 });
  await s.writeAndRest(`PEXPIRE small ${QUIET_MS + 100}`);
  // The first check finds the key live. It also finds a write, which leads to a slow second check.
  loseRequests(s.world, ({ kind }, _, to) => kind === 'store-many' && to === 'n1');
  await s.run('n2', 'SET {small}next {small}slow');
  delayRequests(s.world, 1_500, (each) => each.kind === 'log-check' && each.items.includes('slow'));
  const follow = "redis.call('GET',redis.call('GET',KEYS[2])or(KEYS[2]))";
  const script = `${follow};return(redis.call('PERSIST',KEYS[1]))`;
  const writing = s.startPipeline('n1', `EVAL ${script} 2 small {small}next`);
  await s.world.runFor(1_300);
  loseRequests(s.world, ({ kind }, _, to) => kind === 'compare-many' && to === 'n1');
  const read = await s.run('n2', 'HGET small f');
  deepEqual([await s.world.settle(writing), read], [[1], 'old']);
});

test('an expired key is not purged while an earlier PERSIST awaits its entry', async () => {
  deepEqual(await readDuringSlowPersist('log-append'), [[1], 'old']);
});

test('a fetched head does not expire on its way if the key has lost its expiry', async () => {
  const s = await ReplicaReadScenario.start(6);
  const holders = s.cluster.holders('0/small');
  const node = s.cluster.names.find((name) => !holders.includes(name)) as string;
  await s.writeAndRest(`PEXPIRE small ${QUIET_MS + 800}`);
  for (const from of holders) s.world.network.setLink(from, node, { delayMsMin: 20 });
  const reading = s.startPipeline(node, 'HGET small f');
  await s.world.runFor(10);
  s.world.node(node).pause();
  equal(await s.run(holders[0] as string, 'PERSIST small'), 1);
  await s.world.runFor(1_400);
  s.world.node(node).resume();
  deepEqual(await s.world.settle(reading), ['old']);
});

test('no node reads a head that has outlived a flush, not even a new node', async () => {
  const keyspaces = [{ ...DEFAULT_KEYSPACE, partition: 'none' } as const];
  const s = await ReplicaReadScenario.start(3, { keyspaces });
  const { cluster, world } = s;
  await decideFirstTopology(cluster);
  await s.writeAndRest('COPY large second');
  // The last step of the flush reaches n1 and n2 after they have written the heads again.
  let isDelayed = false;
  world.network.onFrame = (from, to, frame) => {
    if (!requestsIn(frame).some(({ kind }) => kind === 'flush')) return;
    world.network.setLink(from, to, { delayMsMin: 1_800 });
    isDelayed = true;
  };
  const flushing = (cluster.node('n3') as Node).flush(DEFAULT_KEYSPACE.number);
  await world.runUntil(() => isDelayed);
  await world.runFor(1_100);
  deepEqual(await s.pipeline('n1', 'HSET large f new', 'HSET second f new'), [0, 0]);
  world.network.healAll();
  loseRequests(world, ({ kind }) => kind === 'begin-flush');
  equal(await world.settle(flushing), false);
  await world.runFor(2_000);
  equal(await s.run('n2', 'HLEN large'), 0);
  ok(await world.settle(cluster.join('n4')));
  await world.runFor(3_000);
  equal(await s.run('n4', 'HLEN second'), 0);
});

test('a migrating slot is read on its leader', async () => {
  const s = await ReplicaReadScenario.start();
  const { cluster, world } = s;
  await decideFirstTopology(cluster);
  const keys = Array.from({ length: 200 }, (_, at) => `key${at}`);
  await s.writeAndRest(...keys.map((key) => `HSET ${key} f old`));
  loseRequests(world, ({ kind }) => kind === 'copy-slots' || kind === 'compare-digests');
  ok(await world.settle(cluster.join('n4')));
  const findKey = (holders: number) =>
    keys.find((key) => cluster.holders(`0/${key}`).length === holders);
  await world.runUntil(() => cluster.topology.placement.moving !== undefined);
  await world.runFor(3_000);
  await s.expectOnLeader('n2', `HGET ${findKey(4)} f`, 'old');
  await s.expectWithoutLeader('n2', `HGET ${findKey(3)} f`, 'old');
});

test('a read is discarded if the topology changes meanwhile', async () => {
  const s = await ReplicaReadScenario.start();
  const { cluster, world } = s;
  await decideFirstTopology(cluster);
  await world.runFor(QUIET_MS);
  delayRequests(world, 300, ({ kind }) => kind === 'compare-many');
  const reading = measure(cluster, 'n2', 'HGET small f');
  await world.runFor(10);
  const library = "#!lua name=one\nredis.register_function('one', function() return 1 end)";
  equal(await s.send('n2', 'FUNCTION', 'LOAD', library), 'one');
  const { confirmed, replies } = await world.settle(reading);
  deepEqual([confirmed, replies], [0, ['old']]);
});

test('the read after a write with an unknown outcome decides that write', async () => {
  const s = await ReplicaReadScenario.start();
  const client = s.cluster.connect('n2');
  const heal = loseRequests(s.world, ({ kind }) => kind === 'log-append');
  match(textOf(await s.send(client, 'HSET', 'small', 'f', 'new')), /INDETERMINATE/);
  s.world.node('n1').pause();
  const reading = client.send('HGET', 'small', 'f');
  await s.world.runFor(150);
  s.world.node('n1').resume();
  heal();
  const read = await s.world.settle(reading);
  deepEqual((await s.pipeline('n1', 'MULTI', 'HGET small f', 'EXEC')).at(-1), [read]);
});

/** Leaves a write in the log of n1 alone, and reads its key while no leader can decide it. */
async function readAfterLostWrite(s: ReplicaReadScenario, by: 'writer' | 'other', afterMs: number) {
  const { cluster, world } = s;
  const writer = cluster.connect('n2');
  loseRequests(world, ({ kind }) => kind === 'log-append');
  const writing = writer.send('HSET', 'small', 'f', 'new');
  await world.runFor(100);
  const heal = loseRequests(world, ({ kind }, _, to) => {
    return kind.startsWith('log-') || (kind === 'compare-many' && to === 'n1');
  });
  match(textOf(await world.settle(writing)), /INDETERMINATE/);
  await world.runFor(afterMs);
  const reader = by === 'writer' ? writer : cluster.connect('n2');
  match(textOf(await s.send(reader, 'HGET', 'small', 'f')), /CLUSTERDOWN/);
  heal();
  await world.runFor(QUIET_MS);
  const read = await s.send(reader, 'HGET', 'small', 'f');
  deepEqual((await s.pipeline('n1', 'MULTI', 'HGET small f', 'EXEC')).at(-1), [read]);
}

test('a write with an unknown outcome never follows a much later read of its client', async () => {
  await readAfterLostWrite(await ReplicaReadScenario.start(), 'writer', 65_000);
});

test('in a linearizable keyspace, no read of any client overtakes an undecided write', async () => {
  await readAfterLostWrite(await ReplicaReadScenario.start(3, LINEARIZABLE), 'other', 0);
});

test('a read that has waited for a write with an unknown outcome goes to the leader', async () => {
  const s = await ReplicaReadScenario.start(3, { requestMs: 1_000 });
  await s.writeAndRest('RPUSH jobs job');
  loseRequests(s.world, ({ kind }, _, to) => {
    return kind === 'log-append' || (kind === 'compare-many' && to === 'n1');
  });
  const commands = ['BLMOVE jobs {jobs}active LEFT LEFT 0', 'LLEN {jobs}active'];
  const { confirmed, replies } = await s.measure('n2', ...commands);
  match(replies.map(textOf).join(), /INDETERMINATE/);
  equal(confirmed, 0);
});

test('a node without a replica confirms the pages that it has fetched earlier', async () => {
  const s = await ReplicaReadScenario.start(6, {
    keyspaces: [{ ...DEFAULT_KEYSPACE, order: 'key' }],
  });
  const node = s.cluster.names.find((name) => !s.cluster.holders('0/large').includes(name))!;
  await s.heatLargeHash(node);
  await s.writeAndRest('HSET large f new');
  await s.expectWithoutLeader(node, 'HGET large f', 'new');
  await s.writeAndRest('DEL large', 'HSET large f7 small');
  await s.expectWithoutLeader(node, 'HGET large f7', 'small');
});

test('the reads of a pipeline keep their order across groups', async () => {
  const s = await CommitScenario.begin();
  const { a, b, cluster, coordinator, home, participant, world } = s;
  for (const from of participant.members) {
    world.network.setLink(from, coordinator, { delayMsMin: 50 });
  }
  world.network.onFrame = undefined;
  const cases = [
    { key: `${b}1`, read: `HLEN ${a}hash`, write: ['HSET', `${a}hash`, 'f', 'v'] },
    { key: `${b}2`, read: `EXISTS ${a}text ${a}none`, write: ['INCR', `${a}text`] },
  ];
  for (const { key, read, write } of cases) {
    const reading = measure(cluster, coordinator, `HLEN ${key}`, read, `HLEN ${key}`);
    await world.runFor(5);
    await s.run(participant.leader, 'HSET', key, 'f', 'v');
    await s.run(home.leader, ...write);
    const { replies } = await world.settle(reading);
    deepEqual(replies.slice(1), [1, 1], 'a read that follows the later write finds the earlier');
  }
});

test('a read finds a transaction across groups whose intents are still open', async () => {
  const s = await CommitScenario.begin({ requestMs: 3_000 });
  const keys = [`${s.a}hash`, `${s.b}hash`];
  const writes = keys.map((key) => ['HSET', key, 'f', 'new']);
  const reply = s.request(s.coordinator, [['MULTI'], ...writes, ['EXEC']]);
  await s.hold('commit', 'inquire');
  expectSuccess(await s.world.settle(reply));
  const reads = s.cluster.names.flatMap((name) => {
    return keys.map((key) => s.request(name, [['HGET', key, 'f']]));
  });
  await s.world.runFor(400);
  s.release();
  deepEqual(await s.world.settle(Promise.all(reads)), Array(12).fill('new'));
});

test('a read does not see an element that is reserved for a blocked client', async () => {
  const s = await CommitScenario.begin();
  const { a, b, coordinator, participant, world } = s;
  const popping = s.request(coordinator, [['BLPOP', `${a}list`, `${b}list`, 0]]);
  await world.runFor(200);
  world.node(coordinator).pause();
  equal(await s.run(participant.leader, 'RPUSH', `${b}list`, 'job'), 1);
  await world.runFor(150);
  const reading = s.request(participant.follower, [['LLEN', `${b}list`]]);
  await world.runFor(20);
  world.node(coordinator).resume();
  deepEqual(await world.settle(Promise.all([reading, popping])), [0, [`${b}list`, 'job']]);
});

test('a read does not see a reserved element in a copy that has arrived late', async () => {
  const s = await CommitScenario.begin();
  const { a, b, coordinator, home, participant, world } = s;
  const popping = s.request(coordinator, [['BLPOP', `${a}list`, `${b}list`, 0]]);
  await world.runFor(200);
  world.node(coordinator).pause();
  equal(await s.run(participant.leader, 'RPUSH', `${b}list`, 'job'), 1);
  await world.runFor(700);
  world.network.onFrame = undefined;
  for (const member of participant.members) {
    world.network.setLink(member, home.follower, { delayMsMin: 400 });
  }
  const reading = s.request(home.follower, [['LLEN', `${b}list`]]);
  await world.runFor(20);
  world.node(coordinator).resume();
  deepEqual(await world.settle(Promise.all([reading, popping])), [0, [`${b}list`, 'job']]);
});
