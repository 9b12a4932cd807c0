// Tests strings that are stored in pages in exports, restores and the change feed.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { isPagedString } from '../../src/datatypes/envelope.ts';
import { readContents } from '../../src/keyspace/slot-reads/part-contents.ts';
import type { CopyPosition } from '../../src/node/store.ts';
import { DEFAULT_KEYSPACE } from '../../src/protocol/keyspace.ts';
import { slotOf } from '../../src/ring/slot.ts';
import { FeedConsumer } from '../feed/feed-consumer.ts';
import { KeyspaceScenario } from '../redis/scenarios/test-keyspace-scenario.ts';
import { BackupChain } from './backup-chain.ts';
import { restoreIntoNewCluster } from './take-backup.ts';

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
