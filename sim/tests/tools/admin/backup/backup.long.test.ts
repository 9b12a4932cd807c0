// Tests backups of simulated clusters: what a backup contains, and how a restore changes a cluster
// that already has data.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { ByteReader } from '../../../../../src/base/bytes.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../../../../src/base/ids.ts';
import {
  RestoreBatches,
  type SavedKey,
} from '../../../../../src/cluster/keyspace/restore/restore-batches.ts';
import type { RestoreExtent } from '../../../../../src/cluster/keyspace/restore/restorer.ts';
import { readPart } from '../../../../../src/cluster/keyspace/slot-reads/slot-part.ts';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { fromMillis } from '../../../../../src/dynamo/causality/hybrid-clock.ts';
import type { VersionVector } from '../../../../../src/dynamo/causality/version-vector.ts';
import type { CopyPosition } from '../../../../../src/dynamo/protocol/messages/messages.ts';
import type { Change } from '../../../../../src/dynamo/protocol/request.ts';
import { seedsFrom } from '../../../../../test/support/inputs/test-repeats.ts';
import { KEYSPACES, LATEST, SIBLINGS, SimCluster } from '../../../../cluster/cluster.ts';
import { LINEAR } from '../../../../workloads/linearizable-clients.ts';
import { WALL_MS_AT_START } from '../../../../world/sim-clock.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const ALL = Array.from({ length: SLOT_COUNT }, (_, slot) => slot as Slot);

type Restored = Awaited<ReturnType<Node['backup']['restore']>>;

class BackupScenario {
  readonly world: SimWorld;
  readonly cluster: SimCluster;

  /**
   * By default anti-entropy is effectively off, so replicas stay divergent until a read repairs
   * them.
   */
  constructor(size: number, seed = 1, antiEntropyMs = 3_600_000) {
    this.world = new SimWorld(seed);
    const keyspaces = [...KEYSPACES, LINEAR];
    this.cluster = new SimCluster(this.world, size, { storage: {}, antiEntropyMs, keyspaces });
  }

  async open(): Promise<this> {
    const { world, cluster } = this;
    await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
    await this.waitForMembers(cluster.names.length);
    return this;
  }

  /** Waits until every running node sees `count` members alive. */
  async waitForMembers(count: number): Promise<void> {
    const { running } = this.cluster;
    const nodes = () => running.call(this.cluster);
    await this.world.runUntil(() => nodes().every((n) => n.membersAlive === count));
  }

  node(name: string): Node {
    return this.cluster.node(name) as Node;
  }

  async write(key: string, change: Change, options: object = {}, name = 'n1'): Promise<string> {
    const request = { keyspace: LATEST, key: Buffer.from(key), change, ...options };
    return (await this.world.settle(this.node(name).write(request), 5_000)).kind;
  }

  put(key: string, value: string, options: object = {}, name = 'n1'): Promise<string> {
    const change = { kind: 'put', value: Buffer.from(value), expiresAt: 0 } as const;
    return this.write(key, change, options, name);
  }

  async read(key: string, keyspace = LATEST, name = 'n1'): Promise<[string[], VersionVector]> {
    const request = { keyspace, key: Buffer.from(key) };
    const found = await this.world.settle(this.node(name).get(request), 5_000);
    if (found.kind === 'no-answer') return [['no answer'], []];
    const values = found.kind === 'found' ? found.values.map(({ value }) => `${value}`) : [];
    return [values, found.context];
  }

  /** Fetches all slots of a keyspace in the same way as `kvorum backup`. */
  async backup(keyspace = LATEST, name = 'n1'): Promise<Buffer> {
    return await this.world.settle(this.copies(keyspace, name), 60_000);
  }

  async copies(keyspace: KeyspaceNumber, name: string): Promise<Buffer> {
    const pages: Buffer[] = [];
    let from: CopyPosition | undefined;
    do {
      const page = await this.node(name).backup.copies({ keyspace, slots: ALL, from });
      pages.push(Buffer.from(page.parts));
      from = page.next;
    } while (from !== undefined);
    return Buffer.concat(pages);
  }

  /** Returns the timestamp for a restore that starts at this moment. */
  async time(name = 'n1'): Promise<number> {
    return (await this.world.settle(this.node(name).backup.survey(LATEST), 5_000)).time;
  }

  async restore(
    parts: Buffer,
    extent: RestoreExtent,
    { keyspace = LATEST, name = 'n1', time = 0 } = {},
  ): Promise<Restored> {
    const order = { keyspace, extent, time: time || (await this.time(name)), parts };
    return await this.world.settle(this.node(name).backup.restore(order), 60_000);
  }

  /** Restores the linearizable keyspace, and calls `interfere` between the reads and the writes. */
  async restoreSlowly(
    t: TestContext,
    backup: { readonly parts: Buffer; readonly extent: RestoreExtent },
    interfere: () => Promise<unknown>,
  ): Promise<Restored> {
    const [hasRead, mayWrite] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const { write } = RestoreBatches.prototype;
    async function writeLate(this: RestoreBatches, keys: readonly SavedKey[], before: number) {
      hasRead.resolve();
      await mayWrite.promise;
      return await write.call(this, keys, before);
    }
    t.mock.method(RestoreBatches.prototype, 'write', writeLate);
    const order = { ...backup, keyspace: LINEAR.number, time: await this.time() };
    const restoring = this.node('n1').backup.restore(order);
    await this.world.settle(hasRead.promise, 60_000);
    await interfere();
    mayWrite.resolve();
    return await this.world.settle(restoring, 60_000);
  }
}

function keysIn(parts: Buffer): number {
  const reader = new ByteReader(parts);
  let keys = 0;
  while (reader.left > 0) keys += readPart(reader).keys;
  return keys;
}

test('a backup has all acknowledged writes, even via a node that was down', async () => {
  const site = await new BackupScenario(3).open();
  for (let i = 0; i < 30; i++) equal(await site.put(`k${i}`, 'old'), 'ok');
  site.cluster.crash('n3');
  await site.waitForMembers(2);
  for (let i = 0; i < 10; i++) equal(await site.put(`k${i}`, 'new'), 'ok');
  for (let i = 10; i < 20; i++) equal(await site.write(`k${i}`, { kind: 'delete' }), 'ok');
  equal(keysIn(await site.backup()), 20);
  await site.world.settle(site.cluster.start('n3'));
  await site.waitForMembers(3);
  const saved = await site.backup(LATEST, 'n3');
  equal(keysIn(saved), 20);

  const other = await new BackupScenario(4, 2).open();
  deepEqual(await other.restore(saved, 'missing'), { written: 20, deleted: 0, left: 0 });
  for (let i = 0; i < 30; i++) {
    const values = i < 10 ? ['new'] : i < 20 ? [] : ['old'];
    deepEqual((await other.read(`k${i}`, LATEST, 'n4'))[0], values, `k${i}`);
  }
});

test('a restore preserves siblings and expiry times', async () => {
  const site = await new BackupScenario(3).open();
  const siblings = { keyspace: SIBLINGS, context: [], w: 3 };
  for (const value of ['one', 'two', 'three']) equal(await site.put('k', value, siblings), 'ok');
  const expiresAt = site.node('n1').wallMs() + 60_000;
  const change = { kind: 'put', value: Buffer.from('brief'), expiresAt } as const;
  for (const key of ['a', 'b']) await site.write(key, change, { keyspace: SIBLINGS });
  const saved = await site.backup(SIBLINGS);

  const other = await new BackupScenario(4, 2).open();
  await other.restore(saved, 'missing', { keyspace: SIBLINGS });
  deepEqual((await other.read('k', SIBLINGS))[0], ['three', 'two', 'one']);
  const found = await other.world.settle(
    other.node('n2').get({ keyspace: SIBLINGS, key: Buffer.from('a') }),
  );
  equal(found.kind === 'found' && found.values[0]?.expiresAt, expiresAt);

  await other.world.runFor(120_000);
  const late = await other.restore(saved, 'all', { keyspace: SIBLINGS });
  deepEqual(late, { written: 0, deleted: 0, left: 3, expired: 2 });
  deepEqual((await other.read('b', SIBLINGS))[0], []);
});

test('a full restore undoes writes and deletes, and removes newer keys', async () => {
  const site = await new BackupScenario(3).open();
  for (const key of ['same', 'changed', 'deleted']) await site.put(key, 'old');
  const saved = await site.backup();
  await site.put('changed', 'new');
  await site.write('deleted', { kind: 'delete' });
  await site.put('later', 'new');
  await site.world.runFor(10_000);
  const time = await site.time('n2');
  await site.put('during', 'new', {}, 'n3');

  deepEqual(await site.restore(saved, 'missing'), { written: 1, deleted: 0, left: 4 });
  deepEqual((await site.read('changed'))[0], ['new']);
  await site.write('deleted', { kind: 'delete' });
  const before = await site.restore(saved, 'all', { time, name: 'n2' });
  equal(before.deleted, 1);
  deepEqual((await site.read('changed', LATEST, 'n3'))[0], ['old']);
  deepEqual((await site.read('later', LATEST, 'n3'))[0], []);
  deepEqual((await site.read('during', LATEST, 'n3'))[0], ['new']);
  // The key was deleted after this restore's timestamp, so it stays deleted.
  deepEqual((await site.read('deleted', LATEST, 'n3'))[0], []);
  await site.restore(saved, 'all', { name: 'n3' });
  deepEqual((await site.read('deleted'))[0], ['old']);
  deepEqual((await site.read('during'))[0], []);
});

test('a full restore replaces linearizable keys with terms ahead of the clock', async () => {
  const site = await new BackupScenario(3).open();
  const keyspace = LINEAR.number;
  await site.put('{slot}changed', 'old', { keyspace });
  const saved = await site.backup(keyspace);
  const clocks = site.cluster.names.map((name) => site.world.node(name).quartz);
  for (const name of site.cluster.names) site.cluster.crash(name);
  for (const clock of clocks) clock.setSkew(3_600_000);
  await site.open();
  await site.world.runFor(2_000);
  equal(await site.put('{slot}changed', 'new', { keyspace }), 'ok');
  equal(await site.put('{slot}later', 'new', { keyspace }), 'ok');
  const time = fromMillis(WALL_MS_AT_START + site.world.nowMs);
  const restored = await site.restore(saved, 'all', { keyspace, time });
  deepEqual(restored, { written: 1, deleted: 1, left: 0 });
  deepEqual((await site.read('{slot}changed', keyspace))[0], ['old']);
  deepEqual((await site.read('{slot}later', keyspace))[0], []);
});

for (const extent of ['missing', 'all'] as const) {
  test(`a linearizable key is restored despite a concurrent purge: ${extent}`, async (t) => {
    const site = await new BackupScenario(3).open();
    const keyspace = LINEAR.number;
    equal(await site.put('k', 'saved', { keyspace }), 'ok');
    const parts = await site.backup(keyspace);
    equal(await site.write('k', { kind: 'delete' }, { keyspace }), 'ok');
    const waitForPurge = () => site.world.runFor(30_000);
    const restored = await site.restoreSlowly(t, { parts, extent }, waitForPurge);
    deepEqual(restored, { written: 1, deleted: 0, left: 0 });
    deepEqual((await site.read('k', keyspace))[0], ['saved']);
  });
}

test('a linearizable key is restored if its newer value expires meanwhile', async (t) => {
  const site = await new BackupScenario(3).open();
  const keyspace = LINEAR.number;
  equal(await site.put('k', 'saved', { keyspace }), 'ok');
  const parts = await site.backup(keyspace);
  const expiresAt = site.node('n1').wallMs() + 5_000;
  const change = { kind: 'put', value: Buffer.from('mistake'), expiresAt } as const;
  equal(await site.write('k', change, { keyspace }), 'ok');
  const expire = () => site.world.runFor(6_000);
  const restored = await site.restoreSlowly(t, { parts, extent: 'all' }, expire);
  deepEqual(restored, { written: 1, deleted: 0, left: 0 });
  deepEqual((await site.read('k', keyspace))[0], ['saved']);
});

test('a restore of missing keys keeps a linearizable key that a client creates', async (t) => {
  const site = await new BackupScenario(3).open();
  const keyspace = LINEAR.number;
  equal(await site.put('k', 'saved', { keyspace }), 'ok');
  const parts = await site.backup(keyspace);
  equal(await site.write('k', { kind: 'delete' }, { keyspace }), 'ok');
  const create = () => site.put('k', 'client', { keyspace });
  const restored = await site.restoreSlowly(t, { parts, extent: 'missing' }, create);
  deepEqual(restored, { written: 0, deleted: 0, left: 1 });
  deepEqual((await site.read('k', keyspace))[0], ['client']);
});

test('a write with a pre-restore context is concurrent with the restored value', async () => {
  const site = await new BackupScenario(3).open();
  const there = { keyspace: SIBLINGS };
  await site.put('k', 'saved', there);
  const saved = await site.backup(SIBLINGS);
  await site.put('k', 'mistake', there);
  const [, context] = await site.read('k', SIBLINGS);
  equal((await site.restore(saved, 'all', there)).written, 1);
  deepEqual((await site.read('k', SIBLINGS))[0], ['saved']);

  const condition = 'unchanged';
  equal(await site.put('k', 'late', { ...there, context, condition }), 'condition-failed');
  equal(await site.put('k', 'late', { ...there, context }), 'ok');
  deepEqual((await site.read('k', SIBLINGS))[0], ['late', 'saved']);
});

test('a restore writes strings in batches, through any node', async (t) => {
  const site = await new BackupScenario(1).open();
  for (let i = 0; i < 200; i++) await site.put(`k${i}`, 'saved');
  const other = await new BackupScenario(6, 2).open();
  await other.world.runUntil(() => other.cluster.isRebuilt(), 60_000);
  const write = t.mock.method(other.node('n1'), 'write');
  equal((await other.restore(await site.backup(), 'missing')).written, 200);
  equal(write.mock.callCount(), 0);
  for (let i = 0; i < 200; i++) deepEqual((await other.read(`k${i}`))[0], ['saved']);
});

test('a restore keeps a write that arrives after it has read the key', async (t) => {
  const site = await new BackupScenario(3).open();
  await site.put('k', 'saved');
  const saved = await site.backup();
  await site.world.runUntil(() => site.cluster.isRebuilt(), 60_000);
  await site.put('k', 'mistake');
  const { write } = RestoreBatches.prototype;
  const change = { kind: 'put', value: Buffer.from('client'), expiresAt: 0 } as const;
  async function writeLate(this: RestoreBatches, keys: readonly SavedKey[], before: number) {
    for (const { at } of keys) await site.node('n1').write({ ...at, change });
    return await write.call(this, keys, before);
  }
  t.mock.method(RestoreBatches.prototype, 'write', writeLate);
  deepEqual(await site.restore(saved, 'all'), { written: 0, deleted: 0, left: 1 });
  deepEqual((await site.read('k'))[0], ['client']);
});

test('a second attempt completes an interrupted restore', async () => {
  const site = await new BackupScenario(3).open();
  const siblings = { keyspace: SIBLINGS, context: [], w: 3 };
  for (const value of ['one', 'two']) await site.put('k', value, siblings);
  const saved = await site.backup(SIBLINGS);
  const other = await new BackupScenario(3, 2).open();
  const time = await other.time();
  await other.put('k', 'one', siblings);
  for (const extent of ['missing', 'all'] as const) {
    await other.restore(saved, extent, { keyspace: SIBLINGS, time });
    deepEqual((await other.read('k', SIBLINGS))[0], ['two', 'one']);
  }
});

test('a backup under load has every write that was acknowledged before it began', async () => {
  for (const seed of seedsFrom(1, 3)) {
    const site = await new BackupScenario(4, seed, 500).open();
    const { world } = site;
    await world.runUntil(() => site.cluster.isRebuilt(), 60_000);
    const acknowledged = new Map<string, number>();
    let isFinished = false;
    const client = async (number: number) => {
      for (let i = 1; !isFinished; i++) {
        const key = `k${number}-${i % 5}`;
        const node = site.cluster.running()[number % 3] as Node;
        const change = { kind: 'put', value: Buffer.from(`${i}`), expiresAt: 0 } as const;
        const outcome = await node.write({ keyspace: LATEST, key: Buffer.from(key), change });
        if (outcome.kind === 'ok') acknowledged.set(key, i);
        await world.sleep(1);
      }
    };
    const clients = Array.from({ length: 12 }, (_, number) => client(number));
    await world.runFor(100);
    const before = new Map(acknowledged);
    const name = `n${1 + (seed % 3)}`;
    const copying = site.copies(LATEST, name);
    await world.runFor(1);
    site.cluster.crash('n4');
    const saved = await world.settle(
      copying.catch(() => site.copies(LATEST, name)),
      60_000,
    );
    isFinished = true;
    await world.settle(Promise.all(clients), 60_000);

    const other = await new BackupScenario(3, seed).open();
    await other.restore(saved, 'missing');
    ok(before.size > 50);
    for (const [key, value] of before) {
      const [found] = (await other.read(key))[0];
      ok(Number(found) >= value, `seed ${seed}: ${key} is ${found}, but ${value} was acknowledged`);
    }
  }
});
