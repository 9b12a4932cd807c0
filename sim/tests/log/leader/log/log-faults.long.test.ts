// Tests the replicated log where it meets other mechanisms: retries, direct writes, lost members,
// full disks, cold keys and outdated topologies.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import type { Change, WriteRequest } from '../../../../../src/dynamo/protocol/request.ts';
import { type ClusterOptions, LATEST } from '../../../../cluster/cluster.ts';
import { loseRequests } from '../../../../cluster/led-group.ts';
import { started } from '../../../../cluster/led-slot.ts';

const keyspace = LATEST;
const DELETE: Change = { kind: 'delete' };

const putOf = (text: string): Change => ({ kind: 'put', value: Buffer.from(text), expiresAt: 0 });
const appendOf = (text: string): Change => {
  return { kind: 'edit', name: 'append', words: [Buffer.from(text)] };
};

async function start(size: number, options: ClusterOptions = {}) {
  const fixture = await started({ keyspaces: [DEFAULT_KEYSPACE], ...options }, size);
  const { cluster, node, world } = fixture;
  const send = async (name: string, change: Change, key = 'k') => {
    const request: WriteRequest = { keyspace, key: Buffer.from(key), change };
    return await node(name).write(request);
  };
  const write = async (...args: Parameters<typeof send>) => {
    return (await world.settle(send(...args))).kind;
  };
  const read = async (name: string, key = 'k') => {
    const outcome = await world.settle(node(name).get({ keyspace, key: Buffer.from(key) }));
    return outcome.kind === 'found' ? String(outcome.values[0]?.value) : outcome.kind;
  };
  const whenDown = (observer: string, ...names: string[]) => {
    return world.runUntil(() => names.every((name) => !cluster.wouldSendTo(observer, name)));
  };
  const primaries = cluster.holders(`${keyspace}/k`) as [string, string, string];
  const outsider = cluster.names.find((name) => !primaries.includes(name)) as string;
  return { ...fixture, send, write, read, whenDown, primaries, outsider };
}

test('a delete whose reply is lost is not applied twice, whatever the clocks say', async () => {
  const { world, cluster, send, write, read } = await start(3);
  equal(await write('n1', appendOf('old')), 'ok');
  equal(await write('n2', appendOf('er')), 'ok');
  world.node('n2').quartz.jump(3_600_000);
  world.network.setLink('n1', 'n2', { delayMsMin: 300 });
  const deleting = send('n2', DELETE);
  await world.runFor(30);
  equal(await read('n3'), 'missing');
  equal(await write('n3', appendOf('new')), 'ok');
  world.network.reset('n1', 'n2');
  world.network.healAll();
  cluster.crash('n1');
  equal((await world.settle(deleting)).kind, 'ok');
  equal(await read('n3'), 'new');
});

test('a delete is repeated through a node without the key if its leader never got it', async () => {
  const { world, cluster, send, write, read, primaries, outsider } = await start(4);
  const [leader, follower] = primaries;
  equal(await write(leader, appendOf('0')), 'ok');
  equal(await write(outsider, appendOf('1')), 'ok');
  world.network.cut(outsider, leader);
  const deleting = send(outsider, DELETE);
  await world.runFor(20);
  cluster.crash(leader);
  world.network.reset(outsider, leader);
  equal((await world.settle(deleting)).kind, 'ok');
  equal(await read(follower), 'missing');
});

test('a primary that reaches the majority through a fallback makes no direct write', async () => {
  const { world, write, read, whenDown, primaries, outsider } = await start(4);
  const [alone, ...others] = primaries;
  equal(await write(others[0], appendOf('0')), 'ok');
  world.network.partition([alone], others);
  await whenDown(alone, ...others);
  deepEqual(
    [await write(others[0], appendOf('1')), await write(alone, appendOf('2'))],
    ['ok', 'ok'],
  );
  // The primary is now isolated, but takes the fallback for alive.
  world.network.partition([alone], [outsider]);
  equal(await write(others[0], appendOf('3')), 'ok');
  ok((await write(alone, appendOf('x'))) !== 'ok');
  world.network.healAll();
  await world.runFor(3_000);
  equal(await read(alone), '0123');
});

test('a member with a new disk leads after the other members are declared lost', async () => {
  const { world, cluster, node, write, read } = await start(3);
  equal(await write('n1', appendOf('0')), 'ok');
  await world.runFor(200);
  // After the restart of its leader, the group is idle and has no leader.
  await world.settle(cluster.stop('n1'));
  cluster.crash('n3');
  world.node('n3').wipeDisk();
  // n3 gets its data back, but not its log.
  const stopLosing = loseRequests(world, ({ kind }) => kind === 'log-vote');
  await world.settle(Promise.all([cluster.start('n1'), cluster.start('n3')]));
  await world.runFor(5_000);
  for (const name of ['n1', 'n2']) cluster.crash(name);
  stopLosing();
  await world.runFor(3_000);
  await world.settle(node('n3').members.recover(['n1', 'n2'], { isConfirmed: true }));
  // The slots move only after the former group has passed a barrier.
  await world.runUntil(() => node('n3').topology.keyspace(keyspace).n === 1, 20_000);
  equal(await write('n3', appendOf('1')), 'ok');
  equal(await read('n3'), '01');
});

test('WAIT does not wait for a follower whose disk is full', async () => {
  const storage = { reserve: { kind: 'bytes', bytes: 100_000 } } as const;
  const { world, node, send, write } = await start(3, { storage });
  equal(await write('n1', appendOf('0')), 'ok');
  const { directory } = world.node('n3');
  directory.setCapacity(directory.usedBytes() + 50_000);
  await world.runUntil(() => node('n3').metrics().engine.state === 'disk-full');
  await world.runFor(1_000);
  const outcome = await world.settle(send('n1', appendOf('1')));
  ok(outcome.kind === 'ok');
  const request = {
    receipt: outcome.receipt,
    needed: 3,
    timeoutMs: 60_000,
    isCancelled: () => false,
  };
  equal(await world.settle(node('n1').transactions.countCopies(request), 2_000), 2);
});

test('commands on many large keys do not load them again for each batch', async () => {
  const storage = { memtableBytesMax: 4_000_000, blockCacheBytes: 4_096 };
  const { world, cluster, node, send, write } = await start(1, { storage });
  const keys = Array.from({ length: 40 }, (_, index) => `k${index}`);
  for (const key of keys) equal(await write('n1', putOf('v'.repeat(700_000)), key), 'ok');
  await world.settle(cluster.stop('n1'));
  await world.settle(cluster.start('n1'));
  world.node('n1').directory.setPace({ memoryShare: 0 });
  const outcomes = await world.settle(Promise.all(keys.map((key) => send('n1', DELETE, key))));
  deepEqual(new Set(outcomes.map(({ kind }) => kind)), new Set(['ok']));
  const { batches } = node('n1').metrics().log;
  ok(batches < 10, `${batches} batches`);
});

test('a node with a new disk does not lead the group that its slots have left', async () => {
  const { world, cluster, node, send, write, read } = await start(3);
  for (const name of ['n4', 'n5']) await world.settle(cluster.join(name));
  const isAtRest = () => {
    return cluster.running().every(({ topology: { placement } }) => {
      return placement.moving === undefined && placement.owners.includes(4);
    });
  };
  await world.runUntil(isAtRest, 60_000);
  await world.runFor(2_000);
  const keys = Array.from({ length: 100 }, (_, index) => `k${index}`);
  const holdersOf = (key: string) => String(cluster.holders(`${keyspace}/${key}`).sort());
  const key = keys.find((each) => holdersOf(each) === 'n1,n4,n5') as string;
  equal(await write('n4', putOf('0'), key), 'ok');
  cluster.crash('n1');
  world.node('n1').wipeDisk();
  // The node starts with the first topology, and does not get the current one yet.
  const stopLosing = loseRequests(world, ({ kind }) => kind === 'exchange-topology');
  for (const name of ['n4', 'n5']) world.network.partition(['n1'], [name]);
  await world.settle(cluster.start('n1'));
  await world.runFor(300);
  equal(node('n1').topology.epoch, 1);
  const outcome = await world.settle(send('n1', appendOf('1'), key));
  stopLosing();
  world.network.healAll();
  equal(await read('n4', key), outcome.kind === 'ok' ? '01' : '0');
});

test('a leader that is elected during a flush carries no old value over', async () => {
  const { world, node, send, write, read } = await start(3);
  equal(await write('n1', putOf('old')), 'ok');
  // The first command, and with it the first election, comes just before the last step.
  let appending: Promise<unknown> | undefined;
  loseRequests(world, ({ kind }) => {
    if (kind === 'flush') appending ??= world.sleep(0).then(() => send('n2', appendOf('new')));
    return false;
  });
  const observe = world.network.onFrame;
  world.network.onFrame = (from, to, frame) => {
    observe?.(from, to, frame);
    if (from === 'n1' || to === 'n1') world.network.setLink(from, to, { delayMsMin: 30 });
  };
  equal(await world.settle(node('n1').flush(keyspace)), true);
  await world.settle(appending);
  equal(await read('n3'), 'new');
});

test('commands fail at once while one member is down and another is rebuilding', async () => {
  const { world, cluster, node, send, write, whenDown } = await start(3);
  equal(await write('n1', appendOf('0')), 'ok');
  // In a cluster that has just started, the rebuild would take no time.
  await world.runFor(3_000);
  cluster.crash('n2');
  world.node('n2').wipeDisk();
  await world.settle(cluster.start('n2'));
  await world.runFor(600);
  cluster.crash('n3');
  await whenDown('n1', 'n3');
  const outcome = await world.settle(send('n1', appendOf('1')), 100);
  ok(outcome.kind === 'not-applied');
  match(String(outcome.why?.message), /being rebuilt/);
  equal(node('n1').metrics().log.electionsWon, 1);
});

test('a member whose commit log has failed still reports to a member with a new disk', async () => {
  const { world, cluster, write, read } = await start(3);
  equal(await write('n1', appendOf('0')), 'ok');
  await world.runFor(1_000);
  world.node('n3').directory.failNextSync();
  equal(await write('n1', putOf('plain'), 'other'), 'ok');
  await world.runUntil(() => cluster.isPoisoned('n3'));
  cluster.crash('n2');
  world.node('n2').wipeDisk();
  await world.settle(cluster.start('n2'));
  await world.runFor(200);
  await world.runUntil(() => cluster.slotsRebuilding('n2') === 0);
  equal(await write('n1', appendOf('1')), 'ok');
  equal(await read('n2'), '01');
});
