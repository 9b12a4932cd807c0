// Directed tests of the rules of the replicated log (docs/internals/replicated-log.md).
// Anti-entropy is off after the start, so that only the log can have brought about what they
// observe.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber, Slot } from '../../../../../src/base/ids.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { encodePayload } from '../../../../../src/dynamo/protocol/payload.ts';
import { LATEST as keyspace } from '../../../../cluster/cluster.ts';
import { KEY as key, requestsIn, startLedGroup as started } from '../../../../cluster/led-group.ts';
import { started as startCluster } from '../../../../cluster/led-slot.ts';
import { submit } from '../../../../cluster/test-transactions.ts';

test('pipelined commands of all nodes run once each, in the order of their streams', async () => {
  const { world, cluster, edit, read } = await started(4);
  const writing = cluster.names.flatMap((name) => {
    const stream = {};
    return Array.from({ length: 10 }, (_, i) => edit(name, 'append', ` ${name}:${i}`, stream));
  });
  deepEqual(new Set(await world.settle(Promise.all(writing))), new Set(['ok']));
  const words = (await read('n1')).split(' ');
  for (const name of cluster.names) {
    const own = words.filter((word) => word.startsWith(name)).map((word) => word.slice(3));
    equal(own.join(''), '0123456789');
  }
});

test('the groups of a node share frames and syncs, and idle groups send nothing', async () => {
  const keyspaces = Array.from({ length: 12 }, (_, index) => {
    return { ...DEFAULT_KEYSPACE, number: index as KeyspaceNumber, name: `group-${index}` };
  });
  const { world, node } = await startCluster({ keyspaces });
  const change = { kind: 'edit', name: 'append', words: [key] } as const;
  const measure = async (groups: number) => {
    const cost = { frames: 0, syncs: -node('n1').metrics().engine.syncs };
    world.network.onFrame = (_from, _to, frame) => {
      cost.frames += Number(requestsIn(frame).some(({ kind }) => kind.startsWith('log-')));
    };
    const writing = keyspaces.slice(0, groups).map(async ({ number }) => {
      equal((await node('n1').write({ keyspace: number, key, change })).kind, 'ok');
    });
    await world.settle(Promise.all(writing));
    await world.runFor(1_000);
    cost.syncs += node('n1').metrics().engine.syncs;
    return cost;
  };
  await measure(keyspaces.length);
  const [one, all, none] = [await measure(1), await measure(keyspaces.length), await measure(0)];
  ok(all.frames < 2 * one.frames && all.syncs < 2 * one.syncs, JSON.stringify({ one, all }));
  equal(none.frames, 0);
});

test('a busy leader runs the same commands in fewer batches, also with a node down', async () => {
  const { world, cluster, node, edit, read } = await started();
  for (const to of ['n2', 'n3']) world.network.setLink('n1', to, { delayMsMin: 2 });
  const countBatches = async (busyShare: number) => {
    world.node('n1').quartz.setBusy(busyShare);
    await world.runFor(1_000);
    const before = node('n1').metrics().log.batches;
    const writing = Array.from({ length: 300 }, async (_, i) => {
      await world.sleep(i);
      equal(await edit('n1', 'append', '.'), 'ok');
    });
    await world.settle(Promise.all(writing));
    return node('n1').metrics().log.batches - before;
  };
  void world.sleep(1_100).then(() => cluster.crash('n3'));
  await countBatches(0.9);
  // Offered batches never overlap, so only separate checks show the difference.
  const [idle, busy] = [await countBatches(0.1), await countBatches(0.9)];
  ok(busy < 0.75 * idle, `${busy} batches when busy, and ${idle} when idle`);
  equal(await read('n2'), '0'.padEnd(1 + 3 * 300, '.'));
});

test('a command sees a plain write that was acknowledged without its leader', async () => {
  const { world, node, append, read } = await started();
  world.network.setLink('n2', 'n1', { delayMsMin: 300 });
  const change = { kind: 'put', value: Buffer.from('plain'), expiresAt: 0 } as const;
  equal((await world.settle(node('n2').write({ keyspace, key, change }))).kind, 'ok');
  equal(await append('n1', '+'), 'ok');
  await world.runFor(400);
  equal(await read('n3'), 'plain+');
  equal(node('n1').metrics().log.reruns.newer, 1);
});

test('plain reads find an acknowledged command without its leader', async () => {
  // With a greater W, the reply would wait for the followers anyway.
  const { world, cluster, edit, read } = await started(3, { ...DEFAULT_KEYSPACE, w: 1 });
  for (const to of ['n2', 'n3']) world.network.setLink('n1', to, { delayMsMin: 20 });
  equal(await world.settle(edit('n1', 'append', '1')), 'ok');
  world.network.isolate('n1');
  cluster.crash('n1');
  deepEqual([await read('n2'), await read('n3')], ['01', '01']);
});

test('an entry that only the leader had is never seen, and is replaced', async () => {
  const { world, cluster, node, edit, append, read, restart } = await started();
  const links = ['n2', 'n3'];
  world.network.onFrame = (from, to, frame) => {
    if (from === 'n1' && frame.includes('0lost'))
      world.network.setLink(from, to, { lossChance: 1 });
  };
  equal(await world.settle(edit('n1', 'append', 'lost')), 'indeterminate');
  const own = await world.settle(node('n1').get({ keyspace, key, r: 1 }));
  equal(own.kind === 'found' && String(own.values[0]?.value), '0');
  cluster.crash('n1');
  world.network.onFrame = undefined;
  for (const to of links) world.network.setLink('n1', to, { lossChance: 0 });
  equal(await append('n2', '1'), 'ok');
  await restart('n1');
  equal(await append('n1', '2'), 'ok');
  equal(await read('n1'), '012');
});

test('commands resume within a second after the leader has crashed', async () => {
  const { world, cluster, append, read } = await started();
  cluster.crash('n1');
  const fromMs = world.nowMs;
  await world.runFor(5);
  deepEqual([await append('n2', '1'), await append('n3', '2')], ['ok', 'ok']);
  ok(world.nowMs - fromMs < 1_000);
  equal(await read('n3'), '012');
});

test('a leader that was paused loses nothing of its successor', async () => {
  const { world, append, read, whenDown } = await started();
  world.node('n1').pause();
  await whenDown('n2', 'n1');
  equal(await append('n2', '1'), 'ok');
  world.node('n1').resume();
  equal(await append('n1', '2'), 'ok');
  equal(await read('n3'), '012');
});

test('a member that has skipped entries can lead', async () => {
  const { world, cluster, node, append, read, restart, whenDown } = await started();
  cluster.crash('n3');
  equal(await append('n1', '1'), 'ok');
  await world.runFor(200);
  // The new leader has trimmed the entry that n3 is missing.
  await world.settle(cluster.stop('n1'));
  await restart('n1');
  await restart('n3');
  const other = { keyspace, key: Buffer.from('other'), change: { kind: 'delete' } } as const;
  await world.settle(node('n1').write(other));
  await world.runFor(600);
  await world.settle(cluster.stop('n1'));
  await whenDown('n3', 'n1');
  equal(await append('n3', '2'), 'ok');
  deepEqual([node('n3').metrics().groupsLed, node('n3').metrics().log.reruns.newer], [1, 1]);
  equal(await read('n2'), '012');
});

test('a member with a lost disk does not make a majority with one that is behind', async () => {
  const { world, cluster, append, read, restart } = await started();
  cluster.crash('n3');
  equal(await append('n1', '1'), 'ok');
  cluster.crash('n1');
  cluster.crash('n2');
  world.node('n2').wipeDisk();
  await restart('n2');
  await restart('n3');
  equal(await append('n3', 'x'), 'not-applied');
  await restart('n1');
  equal(await append('n3', '2'), 'ok');
  equal(await read('n1'), '012');
});

test('a node that cannot reach the leader relays through another member', async () => {
  const { world, node, append, read, whenDown } = await started();
  world.network.partition(['n1'], ['n3']);
  await whenDown('n3', 'n1');
  for (const text of ['1', '2', '3', '4']) {
    equal(await append(Number(text) % 2 === 1 ? 'n1' : 'n3', text), 'ok');
  }
  equal(await read('n2'), '01234');
  equal(node('n3').metrics().log.electionsWon, 0);
});

test('increments with and without a majority add up', async () => {
  const { world, node, edit, whenDown } = await started(3, { ...DEFAULT_KEYSPACE, w: 1, r: 1 });
  world.network.isolate('n3');
  await whenDown('n3', 'n1');
  await whenDown('n3', 'n2');
  const add = (name: string, amount: string) => world.settle(edit(name, 'add', amount));
  deepEqual(
    [await add('n1', '1'), await add('n3', '10'), await add('n2', '100')],
    ['ok', 'ok', 'ok'],
  );
  deepEqual([node('n2').metrics().log.direct, node('n3').metrics().log.direct], [0, 1]);
  world.network.healAll();
  await world.runFor(2_000);
  const sum = await world.settle(node('n2').get({ keyspace, key, r: 'all' }));
  equal(sum.kind === 'found' && String(sum.values[0]?.value), '111');
});

test('flushes and purges remove logged writes, and spare later ones', async () => {
  const { world, cluster, node, append, read } = await started();
  equal(await world.settle(node('n2').flush(keyspace)), true);
  equal(await read('n3'), 'missing');
  equal(await append('n1', '1'), 'ok');
  equal(await read('n3'), '1');
  await world.settle(node('n3').write({ keyspace, key, change: { kind: 'delete' } }));
  await world.runUntil(() =>
    cluster.running().every((each) => each.metrics().purging.erased === 1),
  );
  equal(await append('n2', '2'), 'ok');
  equal(await read('n3'), '2');
});

test('a result that is longer than a frame reaches the node of its client', async () => {
  const { world, node } = await started();
  const result = Buffer.alloc(25 * 1024 * 1024, 'result');
  node('n1').transactions.setRunner(() => result);
  const request = { keyspace, slot: 0 as Slot, transaction: Buffer.from('any') };
  const outcome = await world.settle(submit(node('n2'), request));
  ok(outcome.kind === 'executed' && encodePayload(outcome.result).equals(result));
});
