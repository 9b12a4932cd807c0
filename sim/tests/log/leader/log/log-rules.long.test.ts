// Plays the schedules in which a rule of the replicated log matters, and which random seeds reach
// too rarely.

import { deepEqual, equal, notEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { FILLING, SWITCHING } from '../../../../../src/cluster/topology/topology.ts';
import { actorOf } from '../../../../../src/dynamo/causality/dot.ts';
import { fromMillis } from '../../../../../src/dynamo/causality/hybrid-clock.ts';
import { encodeObject } from '../../../../../src/dynamo/causality/object-format.ts';
import { firstPositionOf, termAt } from '../../../../../src/dynamo/causality/position.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import type { Request } from '../../../../../src/dynamo/protocol/messages/messages.ts';
import { slotOf } from '../../../../../src/dynamo/ring/slot.ts';
import { LATEST as keyspace, TINY_STORAGE } from '../../../../cluster/cluster.ts';
import { FakePeer } from '../../../../cluster/fake-peer.ts';
import { KEY as key, loseRequests, startLedGroup } from '../../../../cluster/led-group.ts';
import {
  type Item,
  registerRunner,
  submit,
  transact,
} from '../../../../cluster/test-transactions.ts';

const LINEARIZABLE = { ...DEFAULT_KEYSPACE, isLinearizable: true, isSloppy: false };
const GROUP = { keyspace, members: [0, 1, 2] };
const NO_ITEMS = Buffer.alloc(0);

/** Starts a cluster in which only n1 runs, and the test plays n3. */
async function startWithFakePeer(definition = DEFAULT_KEYSPACE) {
  const fixture = await startLedGroup(3, definition);
  const { cluster, node, world } = fixture;
  for (const name of ['n2', 'n3']) cluster.crash(name);
  const peer = new FakePeer(world, cluster, 'n3');
  let requestId = 0;
  const send = async (request: Request) => {
    await world.settle(peer.send('n1', { kind: 'request', requestId: ++requestId, request }));
    await world.runFor(100);
    return peer.replies.pop();
  };
  const powerCut = async () => {
    cluster.crash('n1');
    await world.settle(cluster.start('n1'));
    // A node that has started votes only after it has given up on the silent members.
    await world.runFor(2_500);
  };
  const later = termAt(node('n1').wallMs()) + 100;
  const isVoted = async (term: number, last = firstPositionOf(term - 1)) => {
    const reply = await send({ kind: 'log-vote', ...GROUP, term, last });
    return reply?.kind === 'log-voted' && reply.isGranted;
  };
  const isAppended = async (term: number) => {
    const previous = firstPositionOf(term - 1);
    const entries = [{ position: firstPositionOf(term), epoch: 1, items: NO_ITEMS }];
    const positions = { previous, committed: previous, settled: previous, maySkip: true };
    const reply = await send({
      kind: 'log-append',
      ...GROUP,
      ...positions,
      term,
      epoch: 1,
      entries,
    });
    return reply?.kind === 'log-appended' && reply.isMatched;
  };
  return { ...fixture, peer, send, powerCut, later, isVoted, isAppended };
}

test('a vote is durable, is given once, and fences earlier terms', async () => {
  const { world, powerCut, later, isVoted, isAppended } = await startWithFakePeer();
  equal(await isVoted(later, 1), false, 'the log of the candidate is older');
  world.node('n1').directory.failNextSync();
  equal(await isVoted(later), false, 'the sync has failed');
  await powerCut();
  equal(await isVoted(later + 5), true);
  await powerCut();
  deepEqual([await isVoted(later + 5), await isAppended(later + 4)], [false, false]);
  equal(await isAppended(later + 5), true);
});

test('a follower confirms only durable entries', async () => {
  const { world, later, isAppended } = await startWithFakePeer();
  equal(await isAppended(later), true);
  world.node('n1').directory.failNextSync();
  equal(await isAppended(later + 2), false);
});

test('a new leader executes nothing before it has applied all earlier entries', async () => {
  // A single node has no follower whose check could make up for that.
  const { world, cluster, node, restart } = await startLedGroup(1);
  // So many keys are applied in several steps.
  const items = Array.from({ length: 9_000 }, (_, index): Item => [`{k}${index}`, 'first']);
  void transact(node('n1'), keyspace, items);
  await world.runUntil(() => node('n1').countKeysInSlot(keyspace, slotOf(key)) > 1);
  cluster.crash('n1');
  await restart('n1');
  const { seen } = await world.settle(transact(node('n1'), keyspace, [['{k}0'], ['{k}8999']]));
  deepEqual(seen, ['first', 'first']);
});

test('a deposed leader learns of the later term from the check of its read', async () => {
  const { world, append, read, whenDown } = await startLedGroup(3, LINEARIZABLE);
  world.network.isolate('n1');
  for (const name of ['n2', 'n3']) await whenDown(name, 'n1');
  equal(await append('n2', '1'), 'ok');
  loseRequests(world, ({ kind }, _, to) => kind === 'log-append' && to === 'n1');
  world.network.rejoin('n1');
  await world.runFor(6_000);
  equal(await read('n1'), '01');
});

test('an entry of an earlier term is committed only with one of the current term', async () => {
  const { world, node, edit, read } = await startLedGroup();
  // The entry is so large that it travels without the first entry of the next term.
  const large = 'x'.repeat(1024 * 1024);
  loseRequests(world, ({ kind }) => kind === 'log-append');
  const appending = edit('n1', 'append', large);
  await world.runUntil(() => node('n1').metrics().log.electionsWon > 1);
  const holders = new Set<string>();
  const heal = loseRequests(world, (request, _, to) => {
    if (request.kind !== 'log-append') return false;
    if (request.entries.some(({ items }) => items.length > 0)) holders.add(to);
    return holders.has(to) && request.entries.every(({ items }) => items.length === 0);
  });
  await world.runUntil(() => holders.size === 2, 20_000);
  await world.runFor(100);
  // A quorum read would wait for the undecided entry.
  const own = await world.settle(node('n1').get({ keyspace, key, r: 1 }));
  const length = own.kind === 'found' && own.values[0]?.value.length;
  deepEqual([await appending, length], ['indeterminate', 1]);
  heal();
  await world.runFor(3_000);
  equal((await read('n2')).length, 1 + large.length);
});

test('an entry that only its leader has applied outlives that leader', async () => {
  const { world, cluster, append, read, restart } = await startLedGroup();
  cluster.crash('n3');
  const heal = loseRequests(world, (each) => each.kind === 'log-append' && !each.entries.length);
  equal(await append('n1', '1'), 'ok');
  await world.runFor(1_000);
  for (const name of ['n1', 'n2']) cluster.crash(name);
  heal();
  for (const name of ['n1', 'n3']) await restart(name);
  equal(await read('n1', {}), '01');
  await world.runFor(200);
  cluster.crash('n1');
  await restart('n2');
  equal(await read('n3', {}), '01');
});

test('a member with an old, unsettled log gets a leader for an idle group', async () => {
  const { world, cluster, append, restart } = await startLedGroup();
  equal(await append('n1', '1'), 'ok');
  const heal = loseRequests(world, ({ kind }, _, to) => kind === 'log-append' && to === 'n3');
  equal(await append('n1', '2'), 'ok');
  await world.runFor(2_000);
  cluster.crash('n1');
  await restart('n1');
  heal();
  await world.runFor(5_000);
  let votes = 0;
  loseRequests(world, ({ kind }) => {
    votes += Number(kind === 'log-vote');
    return false;
  });
  await world.runFor(2_000);
  equal(votes, 0);
});

test('a purge watermark does not cover an entry that is only logged', async () => {
  const { world, cluster, node, read } = await startLedGroup();
  await world.settle(node('n1').write({ keyspace, key, change: { kind: 'delete' } }));
  await world.runFor(20);
  const heal = loseRequests(world, ({ kind }) => kind === 'log-append');
  // The entry is too large for an offer, so the leader logs it alone.
  const padding: Item = [`{${key}}padding`, 'x'.repeat(256 * 1024)];
  const writing = transact(node('n1'), keyspace, [[`${key}`, 'logged'], padding]);
  const isPurged = (each: Node) => each.metrics().purging.erased === 1;
  await world.runUntil(() => cluster.running().every(isPurged), 20_000);
  heal();
  await world.settle(writing);
  await world.runFor(3_000);
  equal(await read('n2'), 'logged');
});

test('a flush covers an entry that a follower applies later', async () => {
  const { world, node, append } = await startLedGroup();
  const heal = loseRequests(world, ({ kind }, _, to) => kind === 'log-append' && to === 'n3');
  equal(await append('n1', '1'), 'ok');
  // The commit must not share a frame with the flush, which would be lost with it.
  await world.runFor(20);
  equal(await world.settle(node('n1').flush(keyspace)), true);
  heal();
  await world.runFor(3_000);
  equal((await world.settle(node('n3').get({ keyspace, key, r: 'all' }))).kind, 'missing');
});

test('a command whose reply is lost is not sent again', async () => {
  const { world, edit, append, read } = await startLedGroup();
  equal(await append('n2', '1'), 'ok');
  const appending = edit('n2', 'append', '2');
  world.network.setLink('n1', 'n2', { lossChance: 1 });
  await world.runFor(100);
  world.network.healAll();
  world.network.reset('n2', 'n1');
  await world.settle(appending);
  equal(await read('n3'), '012');
});

test('a command is not sent again if no leader remembers whether it has run', async () => {
  const { world, cluster, edit, append, read } = await startLedGroup();
  equal(await append('n2', '1'), 'ok');
  world.network.setLink('n1', 'n2', { lossChance: 1 });
  const appending = edit('n2', 'append', '2');
  // The restarts do not overlap, so that n2 has a majority for its reply look-up.
  for (const name of ['n3', 'n1']) {
    await world.runFor(200);
    cluster.crash(name);
    await world.settle(cluster.start(name));
  }
  world.network.healAll();
  equal(await world.settle(appending), 'indeterminate');
  equal(await read('n3'), '012');
});

test('fencing tokens are greater than the timestamps of values from before the log', async () => {
  const { world, cluster, node, peer, send, restart } = await startWithFakePeer(LINEARIZABLE);
  const old = Buffer.from('old');
  const time = fromMillis(node('n1').wallMs() + 3_600_000);
  const dot = { actor: actorOf(peer.number, 5), counter: 1 };
  const siblings = [{ dot, time, expiresAt: 0, isTombstone: false, value: old }];
  const object = encodeObject({ context: [dot], siblings });
  const stored = await send({ kind: 'store-copy', keyspace, slot: slotOf(old), key: old, object });
  equal(stored?.kind, 'stored');
  cluster.crash('n3');
  await restart('n2');
  const change = { kind: 'put', value: Buffer.from('new'), expiresAt: 0 } as const;
  const outcome = await world.settle(node('n2').write({ keyspace, key: old, change }));
  ok(outcome.kind === 'ok' && (outcome.receipt.token ?? 0) > time, JSON.stringify(outcome));
});

test('a full restore undoes a linearizable write from before the log', async () => {
  const { world, node, peer, send, restart } = await startWithFakePeer(LINEARIZABLE);
  await restart('n2');
  // A node that has started votes only after it has given up on the silent members.
  await world.runFor(5_000);
  const key = Buffer.from('old');
  const slot = slotOf(key);
  const { backup } = node('n1');
  const { parts } = await world.settle(backup.copies({ keyspace, slots: [slot] }));
  const dot = { actor: actorOf(peer.number, 5), counter: 1 };
  const siblings = [{ dot, time: fromMillis(1), expiresAt: 0, isTombstone: false, value: key }];
  const object = encodeObject({ context: [dot], siblings });
  equal((await send({ kind: 'store-copy', keyspace, slot, key, object }))?.kind, 'stored');
  const { time } = await world.settle(backup.survey(keyspace));
  const restored = await world.settle(backup.restore({ keyspace, extent: 'all', time, parts }));
  deepEqual(restored, { written: 0, deleted: 1, left: 0 });
  equal((await world.settle(node('n1').get({ keyspace, key }))).kind, 'missing');
});

test('a migration waits for the unsettled entries of its groups', async () => {
  const { world, cluster, node, edit, read } = await startLedGroup();
  // The followers get the entry, so that every later leader has it, but never learn its fate.
  const heal = loseRequests(world, (each) => {
    return each.kind === 'log-append' && each.entries.every(({ items }) => items.length === 0);
  });
  void edit('n1', 'append', '1');
  ok(await world.settle(cluster.join('n4')));
  await world.runUntil(() => cluster.topology.placement.moving !== undefined, 60_000);
  await world.runFor(8_000);
  // Marks would hold up the next stage too, so only the reported epochs show the barrier.
  const { health } = node('n4').metrics();
  for (const name of ['n1', 'n2', 'n3']) {
    ok((health.get(name)?.epoch as number) < cluster.topology.epoch, `${name} reports the epoch`);
  }
  const stages = cluster.topology.placement.moving?.stages;
  notEqual(stages, undefined);
  ok(stages?.every((stage) => stage <= FILLING));
  heal();
  await world.runUntil(() => cluster.topology.placement.moving === undefined, 60_000);
  equal(await read('n4', {}), '01');
});

test('a group executes nothing in a new slot until the former group has stopped', async () => {
  const { world, cluster, node } = await startLedGroup();
  ok(await world.settle(cluster.join('n4')));
  const isSwitching = () => cluster.topology.placement.moving?.stages.includes(SWITCHING) === true;
  await world.runUntil(isSwitching, 60_000);
  const heal = loseRequests(
    world,
    (each) => each.kind === 'log-append' && !each.members.includes(3),
  );
  const moved = Array.from({ length: 1_000 }, (_, index) => `key ${index}`).find((each) => {
    const isOnNewcomer = cluster.readers(`${keyspace}/${each}`).flat().includes('n4');
    return (
      isOnNewcomer && cluster.topology.stageOf(keyspace, slotOf(Buffer.from(each))) === SWITCHING
    );
  });
  ok(moved !== undefined);
  await world.runFor(50);
  const write = async () =>
    (await world.settle(transact(node('n4'), keyspace, [[moved, 'v']]))).kind;
  equal(await write(), 'not-applied');
  heal();
  await world.runFor(3_000);
  equal(await write(), 'executed');
});

test('tombstones of a group with later terms are purged after their slots have moved', async () => {
  const { world, cluster, node } = await startLedGroup();
  const keys = Array.from({ length: 20 }, (_, index) => Buffer.from(`key ${index}`));
  // Each flush begins a new term.
  for (let flushes = 0; flushes < 10; flushes++) {
    await world.settle(transact(node('n1'), keyspace, [['k', 'v']]));
    equal(await world.settle(node('n1').flush(keyspace)), true);
  }
  const heal = loseRequests(world, ({ kind }) => kind === 'open-purge');
  for (const each of keys) {
    await world.settle(transact(node('n1'), keyspace, [[`${each}`, 'v']]));
    await world.settle(node('n1').write({ keyspace, key: each, change: { kind: 'delete' } }));
  }
  ok(await world.settle(cluster.join('n4')));
  const isMoved = ({ topology }: Node) => {
    return topology.placement.moving === undefined && topology.slotCounts.every((n) => n > 0);
  };
  await world.runUntil(() => cluster.running().every(isMoved), 120_000);
  heal();
  await world.runFor(10_000);
  const { objects } = await world.settle(cluster.durableContents('n4'));
  deepEqual([...objects.keys()], []);
});

test('a leader whose syncs hang makes way for another member', async () => {
  const { world, node, append, read } = await startLedGroup();
  world.node('n1').directory.setPace({ syncMs: 1e9 });
  for (let count = 0; count < 8; count++) {
    equal(await append('n2', '1'), 'ok');
    await world.runFor(200);
  }
  equal(node('n1').metrics().groupsLed, 0);
  equal(await read('n3'), '011111111');
});

test('a leader whose reads hang makes way for another member', async () => {
  const { world, node, append, read } = await startLedGroup(3, DEFAULT_KEYSPACE, TINY_STORAGE);
  // These writes push the key out of the memtables and the cache.
  for (let count = 0; count < 100; count++) {
    await world.settle(transact(node('n1'), keyspace, [[`other ${count}`, 'some value']]));
  }
  await world.runFor(200);
  world.node('n1').directory.setPace({ readMs: 1e9, memoryShare: 0 });
  const outcomes: string[] = [];
  for (let count = 0; count < 4; count++) outcomes.push(await append('n2', '1'));
  deepEqual([outcomes[0], outcomes.at(-1)], ['not-applied', 'ok']);
  equal(await read('n3'), `0${'1'.repeat(outcomes.filter((each) => each === 'ok').length)}`);
});

test('a new leader that cannot apply earlier entries makes way for another member', async () => {
  const fixture = await startLedGroup(3, DEFAULT_KEYSPACE, TINY_STORAGE);
  const { world, cluster, node, append, edit } = fixture;
  for (let count = 0; count < 100; count++) {
    await world.settle(transact(node('n1'), keyspace, [[`other ${count}`, 'some value']]));
  }
  await world.runFor(200);
  world.node('n2').directory.setPace({ readMs: 1e9, memoryShare: 0 });
  equal(await append('n1', '1'), 'ok');
  cluster.crash('n1');
  await world.runFor(300);
  const starting = cluster.start('n1');
  void edit('n2', 'append', '2');
  await world.settle(starting);
  await world.runUntil(() => node('n2').metrics().groupsLed === 1, 2_000);
  const outcomes: string[] = [];
  for (let count = 0; count < 4; count++) outcomes.push(await append('n3', '3'));
  equal(outcomes.at(-1), 'ok');
  // The watchdog would end the leadership too, but later, and without naming the disk.
  const warning = world.logLines().find(({ event }) => event === 'leader stepped down');
  equal(warning?.fields?.why, 'its disk hangs');
});

test('a delete whose leader is lost is not repeated behind a later command', async () => {
  const { world, cluster, node, append, edit, read } = await startLedGroup();
  equal(await append('n2', '1'), 'ok');
  const stream = {};
  loseRequests(world, ({ kind }, _, to) => kind === 'log-execute' && to === 'n1');
  const deleting = node('n2').write({ keyspace, key, change: { kind: 'delete' }, stream });
  const appending = edit('n2', 'append', '2', stream);
  await world.runFor(5);
  cluster.crash('n1');
  const [deleted, appended] = await world.settle(Promise.all([deleting, appending]));
  deepEqual([deleted.kind, appended], ['ok', 'ok']);
  equal(await read('n3'), '2');
});

test('the commands behind a refused command are refused too', async () => {
  const { world, node, edit, read } = await startLedGroup();
  // A node runs no transaction until its server has started.
  node('n1').transactions.setRunner(undefined as never);
  const stream = {};
  const transaction = Buffer.from(JSON.stringify([[`${key}`, 'first']]));
  const running = submit(node('n2'), {
    keyspace,
    slot: slotOf(key),
    transaction,
    stream,
  });
  const appending = edit('n2', 'append', ' second', stream);
  await world.runFor(50);
  await registerRunner(node('n1'));
  await world.settle(Promise.all([running, appending]));
  equal(await read('n3'), 'first second');
});
