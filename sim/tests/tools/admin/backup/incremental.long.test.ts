// Directed tests of incremental backups. Each backup must have the same objects as a full backup of
// the same snapshot.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { sumBytes } from '../../../../../src/base/lists/sums.ts';
import { readContents } from '../../../../../src/cluster/keyspace/slot-reads/part-contents.ts';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import {
  BackupChain,
  type ChainedBackup,
  registerConsumer,
} from '../../../../cluster/backup-chain.ts';
import { loseRequests } from '../../../../cluster/led-group.ts';
import {
  type CallNode,
  readSnapshot,
  restoreIntoNewCluster,
  type SavedParts,
} from '../../../../cluster/take-backup.ts';
import { membersFrom, PageScenario } from '../../../../scenarios/test-page-scenario.ts';

const WITHOUT_REPAIR = { antiEntropyMs: 3_600_000 };

async function begin(...options: Parameters<typeof PageScenario.begin>) {
  const scenario = await PageScenario.begin(...options);
  const { cluster, world } = scenario;
  await world.settle(registerConsumer(cluster));
  const chain = new BackupChain();
  const callOn =
    (name: string): CallNode =>
    (request) =>
      request(cluster.node(name) as Node);
  /** `wrap` may disturb the requests of the incremental backup. */
  const backUp = async (name = 'n1', wrap = (call: CallNode) => call) => {
    const { snapshots } = cluster.node(name) as Node;
    const taken = await world.settle(snapshots.take('default'));
    const backup = await world.settle(chain.extend(taken, wrap(callOn(name))));
    const full = await world.settle(new BackupChain().extend(taken, callOn(name)));
    deepEqual(backup.objects, full.objects);
    equal(
      countPages(backup.saved),
      countPages(await world.settle(readSnapshot(taken, callOn(name)))),
    );
    await world.settle(snapshots.release(taken.id));
    return backup;
  };
  /** Writes keys of one slot. */
  const fill = (count: number, value: string) => {
    return scenario.sendAll(
      'n1',
      Array.from({ length: count }, (_, index) => ['SET', `{a}${index}`, value]),
    );
  };
  return { scenario, world, backUp, fill };
}

function countPages(saved: SavedParts): number {
  const contents = [...saved].flatMap(([{ number }, all]) => [
    ...readContents(number, Buffer.concat(all), 0),
  ]);
  return contents.reduce((sum, each) => sum + ('pages' in each ? each.pages.length : 0), 0);
}

async function askRestored({ saved }: ChainedBackup, ...words: (string | number)[]) {
  const restored = await restoreIntoNewCluster(saved);
  return String(await restored.world.settle(restored.connect('n1').send(...words)));
}

test('a backup fetches only changed and purged keys, also after restarts', async () => {
  const { scenario, world, backUp, fill } = await begin(5);
  await fill(100, 'old');
  equal((await backUp()).fetched.keys, 100);
  await scenario.send('n1', 'SET', '{a}1', 'new');
  await scenario.send('n1', 'DEL', '{a}2');
  await world.runFor(15_000);
  for (const name of ['n1', 'n2', 'n3']) {
    await scenario.crash(name);
    await scenario.start(name);
  }
  const second = await backUp('n2');
  equal(second.fetched.keys, 2);
  equal(await askRestored(second, 'MGET', '{a}1', '{a}2', '{a}3'), 'new,,old');
  equal((await backUp()).fetched.bytes, 0);
});

test('a change of a collection costs its pages, and unused pages are not restored', async () => {
  const { scenario, backUp } = await begin(1);
  const members = membersFrom(0, 700, 900);
  await scenario.add('n1', '{a}large', members);
  ok((await backUp()).fetched.bytes > 1_000_000);
  await scenario.send('n1', 'ZREM', '{a}large', members.pop() as string);
  await scenario.send('n1', 'RENAME', '{a}large', '{a}renamed');
  const second = await backUp();
  ok(second.fetched.bytes < 50_000, `${second.fetched.bytes} bytes`);
  ok((await askRestored(second, 'ZRANGE', '{a}renamed', 0, -1)) === String(members));
  await scenario.send('n1', 'RPUSH', '{a}list', ...members);
  await scenario.send('n1', 'LTRIM', '{a}list', 0, 9);
  await scenario.send('n1', 'DEL', '{a}renamed');
  ok(
    (await askRestored(await backUp(), 'LRANGE', '{a}list', 0, -1)) ===
      String(members.slice(0, 10)),
  );
});

test('a backup after a flush has no key from before it', async () => {
  const { scenario, backUp, fill } = await begin();
  await fill(5, 'old');
  await backUp();
  await scenario.send('n1', 'FLUSHDB');
  await fill(1, 'new');
  equal((await backUp()).objects.length, 1);
});

test('a node lists no changes if it may have discarded removals', async () => {
  const { scenario, world, backUp, fill } = await begin(1);
  await fill(5, 'old');
  await backUp();
  const { consumers } = (scenario.cluster.node('n1') as Node).feed;
  await world.settle(consumers.remove(consumers.find('backup')?.id ?? 0));
  await fill(1, 'new');
  equal((await backUp()).fetched.keys, 5);
});

test('a backup merges the changes of replicas that differ', async () => {
  const { world, backUp, fill } = await begin(3, WITHOUT_REPAIR);
  await fill(50, 'old');
  await world.runFor(100);
  await backUp('n3');
  const heal = loseRequests(world, ({ kind }, _, to) => kind.startsWith('store') && to === 'n3');
  await fill(2, 'new');
  equal((await backUp('n3')).fetched.keys, 2);
  await fill(1, 'newer');
  equal((await backUp('n3')).fetched.keys, 1);
  heal();
});

test('a backup does not continue from the position of a lost disk', async () => {
  const { scenario, world, backUp, fill } = await begin();
  for (let round = 0; round < 20; round++) await fill(50, 'old');
  await world.runFor(100);
  await backUp();
  await fill(2, 'new');
  await scenario.crash('n3');
  world.node('n3').wipeDisk();
  await scenario.start('n3');
  await world.runUntil(() => scenario.cluster.isRebuilt(), 60_000);
  equal((await backUp('n3')).fetched.keys, 2);
});

test('a slot begins again as a whole if its delta cannot continue', async () => {
  const { scenario, world, backUp, fill } = await begin(3, WITHOUT_REPAIR);
  await fill(30, 'old');
  await world.runFor(100);
  const heal = loseRequests(world, ({ kind }, _, to) => kind.startsWith('store') && to === 'n3');
  await fill(1, 'missed');
  await backUp();
  await fill(20, 'x'.repeat(50_000));
  let requests = 0;
  const { fetched } = await backUp('n1', (call) => (request) => {
    if (++requests === 3) scenario.cluster.crash('n3');
    return call(request);
  });
  ok(fetched.keys > 30 && fetched.keys < 50, `${fetched.keys} keys`);
  heal();
});

test('the files of a backup stay few and small, however many backups precede it', async () => {
  const { scenario, world, backUp, fill } = await begin(1);
  await fill(100, 'x'.repeat(5_000));
  for (let round = 0; round < 24; round++) {
    await fill(round < 12 ? 1 : 60, String(round).padEnd(5_000));
    await scenario.send('n1', 'DEL', `{a}${99 - round}`);
    await world.runFor(3_000);
    const { files } = await backUp();
    ok(
      files.length <= 9 && sumBytes(files) < 2_200_000,
      `${files.length} files, ${sumBytes(files)} bytes`,
    );
  }
});
