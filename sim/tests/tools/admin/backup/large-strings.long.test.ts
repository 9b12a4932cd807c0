// Tests strings that are stored in pages in exports, restores and the change feed.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { withCollections } from '../../../../../src/cluster/keyspace/slot-reads/collection-parts.ts';
import { readContents } from '../../../../../src/cluster/keyspace/slot-reads/part-contents.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import type { CopyPosition } from '../../../../../src/dynamo/protocol/messages/messages.ts';
import { slotOf } from '../../../../../src/dynamo/ring/slot.ts';
import { isPagedString } from '../../../../../src/parts/datatypes/envelope.ts';
import { BackupChain } from '../../../../cluster/backup-chain.ts';
import { loseRequests, requestsIn } from '../../../../cluster/led-group.ts';
import { readSnapshot, restoreIntoNewCluster } from '../../../../cluster/take-backup.ts';
import { KeyspaceScenario } from '../../../../scenarios/test-keyspace-scenario.ts';
import { FeedConsumer } from '../../../../workloads/feed-consumer.ts';

const AT = { keyspace: DEFAULT_KEYSPACE.number, key: Buffer.from('k') };

/** Replaces each run of zeros with its length. */
function abbreviate(value: Buffer | string): string {
  return String(value).replace(/\0+/g, ({ length }) => `<${length}>`);
}

/** Returns the keys on each page of an export, for a reader that knows no paged strings. */
async function exportSlot(s: KeyspaceScenario): Promise<string[][]> {
  const { snapshots } = s.node();
  const target = { id: (await s.world.settle(snapshots.take('default'))).id, name: 'default' };
  const pages: string[][] = [];
  let from: CopyPosition | undefined;
  do {
    const request = { slots: [slotOf(AT.key)], from, isMerged: true };
    const { next, parts } = await s.world.settle(snapshots.copies(target, request));
    const keys = [...readContents(AT.keyspace, parts, 0)].filter((each) => 'values' in each);
    pages.push(
      keys.map(({ key, values }) => `${key} ${values.map(({ value }) => abbreviate(value))}`),
    );
    from = next;
  } while (from !== undefined);
  return pages.filter((keys) => keys.length > 0);
}

/** Backs the keyspace up and flushes it. Returns a function that restores the backup. */
async function backUpAndFlush(s: KeyspaceScenario): Promise<() => Promise<void>> {
  const { backup, snapshots } = s.node();
  const taken = await s.world.settle(snapshots.take('default'));
  const saved = await s.world.settle(readSnapshot(taken, (run) => run(s.node())));
  equal(await s.send('n1', 'FLUSHDB'), 'OK');
  return async () => {
    const { time } = await backup.survey(AT.keyspace);
    for (const parts of [...saved.values()].flat()) {
      await backup.restore({ keyspace: AT.keyspace, extent: 'missing', time, parts });
    }
  };
}

test('an export gets whole strings, in pages of a limited size', async () => {
  const s = await KeyspaceScenario.start(3);
  for (const name of 'abc') await s.send('n1', 'SETRANGE', `{k}${name}`, 700_000, name);
  await s.send('n1', 'SET', '{k}d', 'small');
  deepEqual(await exportSlot(s), [
    ['{k}a <700000>a', '{k}b <700000>b'],
    ['{k}c <700000>c', '{k}d small'],
  ]);
});

test('a paged string that has a sibling is exported, restored and followed', async (t) => {
  const s = await KeyspaceScenario.start(3);
  await s.send('n1', 'SETRANGE', 'k', 40_000, 'x');
  await s.alter('default', { 'conflict-rule': 'siblings' });
  await s.untilAtRest();
  const change = { kind: 'put', value: Buffer.from('new'), expiresAt: 0 } as const;
  const write = s.node().write({ ...AT, change, context: [], condition: 'present' });
  equal((await s.world.settle(write)).kind, 'ok');
  await s.world.runFor(500);
  const { objects } = await s.world.settle(s.cluster.durableContents('n1'));
  ok(objects.get('0/k')?.siblings.some(isPagedString));

  await t.test('export', async () => deepEqual(await exportSlot(s), [['k new,<40000>x']]));
  await t.test('feed', async () => {
    const consumer = new FeedConsumer(s.cluster);
    await s.world.settle(consumer.catchUp('n1'));
    deepEqual(consumer.copy.get('k')?.map(abbreviate), ['<40000>x', 'new']);
  });
  await t.test('restore', async () => {
    const taken = await s.world.settle(s.node().snapshots.take('default'));
    const backup = await s.world.settle(new BackupChain().extend(taken, (run) => run(s.node())));
    const other = await restoreIntoNewCluster(backup.saved);
    const restored = (await other.world.settle(other.durableContents('n1'))).objects.get('0/k');
    deepEqual(
      restored?.siblings.map(({ value }) => abbreviate(value)),
      ['<40000>x', 'new'],
    );
  });
});

test('a backup without a snapshot has all siblings, in pages of a limited size', async () => {
  const s = await KeyspaceScenario.start(3);
  const keys = ['{k}a', '{k}b', '{k}c'];
  for (const key of keys) await s.send('n1', 'SETRANGE', key, 700_000, 'x');
  await s.alter('default', { 'conflict-rule': 'siblings' });
  await s.untilAtRest();
  const change = { kind: 'put', value: Buffer.from('new'), expiresAt: 0 } as const;
  for (const key of keys) {
    const at = { ...AT, key: Buffer.from(key) };
    await s.world.settle(s.node().write({ ...at, change, context: [], condition: 'present' }));
  }
  await s.world.runFor(500);
  const { backup } = s.node();
  const saved: Buffer[] = [];
  let from: CopyPosition | undefined;
  do {
    const request = { keyspace: AT.keyspace, slots: [slotOf(AT.key)], from };
    const { next, parts } = await s.world.settle(backup.copies(request));
    const pieces = withCollections(AT.keyspace, parts, (cursor) =>
      backup.chunk(AT.keyspace, cursor),
    );
    saved.push(...(await s.world.settle(Array.fromAsync(pieces))));
    from = next;
  } while (from !== undefined);
  const keyspace = { ...DEFAULT_KEYSPACE, conflictRule: 'siblings' } as const;
  const other = await restoreIntoNewCluster(new Map([[keyspace, saved]]));
  const { objects } = await other.world.settle(other.durableContents('n1'));
  for (const key of keys) {
    const values = objects.get(`0/${key}`)?.siblings.map(({ value }) => abbreviate(value));
    deepEqual(values, ['<700000>x', 'new']);
  }
  equal(saved.length, 2);
});

test('a backup without a snapshot has whole strings, which every release restores', async () => {
  const s = await KeyspaceScenario.start(3);
  await s.send('n1', 'SETRANGE', 'k', 40_000, 'x');
  const request = { keyspace: AT.keyspace, slots: [slotOf(AT.key)] };
  const { parts } = await s.world.settle(s.node().backup.copies(request));
  const keys = [...readContents(AT.keyspace, parts, 0)].filter((each) => 'values' in each);
  deepEqual(
    keys.flatMap(({ values }) => values.map(({ value }) => abbreviate(value))),
    ['<40000>x'],
  );
});

test('the feed sends each change of a paged string without a pause', async () => {
  const s = await KeyspaceScenario.start(3);
  const consumer = new FeedConsumer(s.cluster);
  await s.send('n1', 'SET', 'k', 'a'.repeat(500_000));
  for (const suffix of 'xy') {
    await s.send('n1', 'APPEND', 'k', suffix);
    await s.world.settle(consumer.readPage('n1'));
    equal(consumer.copy.get('k')?.[0]?.at(-1), suffix);
  }
});

test('the feed counts the zeros of sparse strings toward the size of a page', async () => {
  const s = await KeyspaceScenario.start(3);
  for (const key of 'abc') await s.send('n1', 'SETRANGE', key, 2_100_000, 'x');
  const consumer = new FeedConsumer(s.cluster);
  await s.world.settle(consumer.readPage('n1'));
  equal(consumer.copy.size, 2);
});

test('under a merge function, an EXPIRE in the batch of a restore keeps the string', async () => {
  const s = await KeyspaceScenario.start(3);
  await s.send('n1', 'SETRANGE', 'k', 40_000, 'x');
  const restore = await backUpAndFlush(s);
  await s.alter('default', { 'conflict-rule': 'siblings' });
  await s.alter('default', { merge: 'max' });
  await s.untilAtRest();
  const change = { kind: 'expire', expiresAt: 2 ** 42 } as const;
  const expireOncePresent = async (delayMs: number) => {
    await s.world.sleep(delayMs);
    while ((await s.node().write({ ...AT, change })).kind !== 'ok') await s.world.sleep(delayMs);
  };
  const expiries = Array.from({ length: 20 }, (_, index) => expireOncePresent(index / 4));
  await s.world.settle(Promise.all([restore(), ...expiries]));
  equal(abbreviate(String(await s.send('n2', 'GET', 'k'))), '<40000>x');
});

test('a restored string that is edited during a slow flush does not outlive it', async () => {
  const s = await KeyspaceScenario.start(3);
  const { world } = s;
  for (const key of 'ab') await s.send('n1', 'SETRANGE', key, 40_000, 'x');
  const restore = await backUpAndFlush(s);
  await world.settle(restore());
  // The last step reaches n1 and n2 only after they have elected a leader again.
  const isDelayed = Promise.withResolvers<void>();
  world.network.onFrame = (from, to, frame) => {
    if (!requestsIn(frame).some(({ kind }) => kind === 'flush')) return;
    world.network.setLink(from, to, { delayMsMin: 1_800 });
    isDelayed.resolve();
  };
  const flushing = s.node('n3').flush(AT.keyspace);
  await world.settle(isDelayed.promise);
  await world.runFor(1_100);
  for (const key of 'ab') equal(await s.send('n1', 'APPEND', key, 'y'), 40_002);
  world.network.healAll();
  // The repetition of the flush, which would erase the heads, fails.
  const heal = loseRequests(world, ({ kind }) => kind === 'begin-flush');
  equal(await world.settle(flushing), false);
  heal();
  await world.runFor(2_000);
  equal(await s.send('n2', 'STRLEN', 'a'), 0);
  equal(await s.send('n2', 'GETRANGE', 'b', -2, -1), '');
});

test('a string that was restored after a flush is read without a leader', async () => {
  const s = await KeyspaceScenario.start(3);
  await s.send('n1', 'SETRANGE', 'k', 40_000, 'x');
  const restore = await backUpAndFlush(s);
  await s.world.settle(restore());
  await s.world.runFor(2_000);
  for (const name of ['n2', 'n3']) await s.kill(name);
  const read = await s.world.settle(s.node().get({ ...AT, r: 1 }));
  ok(read.kind === 'found');
  deepEqual(
    read.values.map(({ value }) => abbreviate(value)),
    ['<40000>x'],
  );
});

test('a string whose expiry is renewed is followed, exported and restored', async () => {
  const s = await KeyspaceScenario.start(3);
  const text = 'x'.repeat(40_000);
  const consumer = new FeedConsumer(s.cluster);
  await s.send('n1', 'SET', 'k', text);
  for (const expiry of [4e9, 4e9 + 1, 4e9 + 2]) {
    // The first two changes find the string whole, and the last finds it in pages.
    if (expiry === 4e9 + 2) await s.send('n1', 'SETRANGE', 'k', 0, 'x');
    await s.send('n2', 'EXPIREAT', 'k', expiry);
    await s.world.runFor(500);
    consumer.copy.delete('k');
    await s.world.settle(consumer.catchUp('n1'));
    deepEqual(consumer.copy.get('k'), [text]);
  }
  const { objects } = await s.world.settle(s.cluster.durableContents('n1'));
  ok(objects.get('0/k')?.siblings.some(isPagedString));
  deepEqual(await exportSlot(s), [[`k ${text}`]]);
  const restore = await backUpAndFlush(s);
  await s.world.settle(restore());
  equal(await s.send('n3', 'GET', 'k'), text);
  equal(await s.send('n3', 'EXPIRETIME', 'k'), 4e9 + 2);
});
