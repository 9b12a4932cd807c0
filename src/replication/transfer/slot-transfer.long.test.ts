import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { SimWorld } from '../../../sim/world/sim-host.ts';
import { Side, Traffic } from '../../../test/support/replication/test-sides.ts';
import { OWNER } from '../../../test/support/storage/test-engine.ts';
import { ByteReader } from '../../base/bytes.ts';
import { KvorumError } from '../../base/errors.ts';
import { ALL_SLOTS, type Slot } from '../../base/ids.ts';
import { actorOf } from '../../causality/dot.ts';
import { encodeObject, readVersion } from '../../causality/object-format.ts';
import { DEFAULT_KEYSPACE } from '../../protocol/keyspace.ts';
import { pageKey } from '../../protocol/page-keys.ts';
import { slotOf } from '../../ring/slot.ts';
import { openEngine } from '../../storage/open-engine.ts';
import { isLargeSlot } from '../replica/local-pages.ts';
import { handleCopySlots, SlotCopier } from './slot-copier.ts';

const KEYSPACE = DEFAULT_KEYSPACE;

interface Written {
  /** Writes this page in the slot of the key, instead of the key. */
  readonly page?: number;
  readonly counter?: number;
  readonly bytes?: number;
  readonly expiresAt?: number;
  readonly isTombstone?: boolean;
}

/** Two nodes: one has an empty disk and must rebuild all slots, and the other has the data. */
class DiskLossScenario {
  readonly world: SimWorld;
  readonly one: Side;
  readonly two: Side;

  private constructor(world: SimWorld, one: Side, two: Side) {
    this.world = world;
    this.one = one;
    this.two = two;
    one.meet(two);
    two.meet(one);
  }

  static async open(): Promise<DiskLossScenario> {
    const world = new SimWorld(1);
    const sides: Side[] = [];
    for (const self of [0, 1]) {
      const host = world.node(`n${self}`).boot();
      const engine = await world.settle(openEngine(host, OWNER));
      sides.push(new Side(self, engine, host.clock));
    }
    const [one, two] = sides as [Side, Side];
    await world.settle(one.context.rebuild.load());
    return new DiskLossScenario(world, one, two);
  }

  async put(side: Side, name: string, written: Written = {}): Promise<void> {
    const { counter = 1, bytes = 100, expiresAt = 0, isTombstone = false } = written;
    const [slot, { page }] = [slotOf(Buffer.from(name)), written];
    const key = page === undefined ? Buffer.from(name) : pageKey({ slot, id: 1, page });
    const at = { keyspace: KEYSPACE.number, slot, key };
    const dot = { actor: actorOf(9, 1), counter };
    const value = Buffer.alloc(isTombstone ? 0 : bytes, name);
    const sibling = { dot, time: counter, expiresAt, isTombstone, value };
    await side.replica.merge(KEYSPACE, at, encodeObject({ context: [dot], siblings: [sibling] }));
  }

  /** Returns the number of messages that were exchanged. */
  async copy(bytesPerSecond?: number): Promise<number> {
    this.one.traffic = new Traffic();
    await this.world.settle(new SlotCopier(this.one.context, bytesPerSecond).run(), 600_000);
    return this.one.traffic.messages;
  }

  async contents({ context }: Side): Promise<string[]> {
    const range = { keyspace: KEYSPACE.number, ...ALL_SLOTS };
    const scan = context.engine.scan(range, { entriesMax: 10_000, bytesMax: 2 ** 30 });
    const { entries, next } = await this.world.settle(Promise.resolve(scan));
    equal(next, undefined);
    return entries.map(
      ({ key, value }) => `${key} ${JSON.stringify(readVersion(new ByteReader(value)))}`,
    );
  }
}

test("an empty node copies all of its peer's data in few messages", async () => {
  const loss = await DiskLossScenario.open();
  const { one, two, world } = loss;
  for (let n = 0; n < 3_000; n++) await loss.put(two, `key-${n}`);
  // A single slot with more data than fits in one response.
  for (let n = 0; n < 3_000; n++) await loss.put(two, `{tag}-${n}`, { bytes: 500 });
  await loss.put(two, '', { bytes: 0 });
  await loss.put(two, 'deleted', { isTombstone: true });
  await loss.put(two, 'expiring', { expiresAt: world.nowMs + 1e9 });
  await loss.put(two, 'large', { bytes: 3 * 1024 * 1024 });
  const messages = await loss.copy();
  ok(messages < 400, `${messages} messages`);
  const copied = await loss.contents(one);
  equal(copied.length, 6_004);
  deepEqual(copied, await loss.contents(two));
});

test('local keys are merged, and slots that are half full are left to anti-entropy', async () => {
  const loss = await DiskLossScenario.open();
  const { one, two } = loss;
  for (let n = 0; n < 100; n++) await loss.put(two, `{tag}-${n}`, { counter: 2 });
  for (let n = 0; n < 40; n++) await loss.put(one, `{tag}-${n}`, { counter: n < 20 ? 1 : 3 });
  await loss.copy();
  const versions = await loss.contents(one);
  const ofCounter = (counter: number) =>
    versions.filter((each) => each.includes(`"counter":${counter}`)).length;
  deepEqual([ofCounter(1), ofCounter(2), ofCounter(3)], [0, 80, 20]);
  equal(await loss.copy(), 2);
});

test('a slot with a large collection is large, and is copied although it has its key', async () => {
  const loss = await DiskLossScenario.open();
  const { one, two } = loss;
  for (const side of [one, two]) await loss.put(side, 'jobs');
  for (let page = 1; page <= 200; page++) await loss.put(two, 'jobs', { page });
  await loss.put(one, 'jobs', { page: 200 });
  const at = { keyspace: KEYSPACE.number, slot: slotOf(Buffer.from('jobs')) };
  const isLarge = () => loss.world.settle(isLargeSlot(one.engine, at, 1_000));
  equal(await isLarge(), false);
  await loss.copy();
  equal(await isLarge(), true);
  deepEqual(one.engine.digests(at.keyspace)?.words, two.engine.digests(at.keyspace)?.words);
});

test('copying pauses for client load, but less if the slots are under-replicated', async () => {
  const tookMs = async (hasClients: boolean, primaries: readonly number[]) => {
    const loss = await DiskLossScenario.open();
    for (let n = 0; n < 10_000; n++) await loss.put(loss.two, `key-${n}`);
    await loss.world.runFor(1_000);
    Object.assign(loss.one.context.view, {
      hasClients: () => hasClients,
      primaries: () => primaries,
    });
    const fromMs = loss.world.nowMs;
    await loss.copy();
    equal((await loss.contents(loss.one)).length, 10_000);
    return loss.world.nowMs - fromMs;
  };
  const alone = await tookMs(false, [1]);
  const [lost, joining] = [await tookMs(true, [0, 1]), await tookMs(true, [1])];
  ok(alone < lost && 1.2 * lost < joining, `${[alone, lost, joining]} ms of virtual time`);
});

test('copying obeys its rate limit and pauses while requests are being rejected', async () => {
  const loss = await DiskLossScenario.open();
  const { one, two, world } = loss;
  for (let n = 0; n < 2_000; n++) await loss.put(two, `key-${n}`, { bytes: 5_000 });
  const { admission } = one.context;
  for (;;) {
    try {
      admission.enter('write', 0);
    } catch {
      break;
    }
  }
  const fromMs = world.nowMs;
  await loss.copy(1024 * 1024);
  ok(world.nowMs - fromMs > 5_000, `${world.nowMs - fromMs} ms`);
  equal((await loss.contents(one)).length, 2_000);
});

test('a write that the engine rejects while the copier yields is retried later', async (t) => {
  const loss = await DiskLossScenario.open();
  const { one, two } = loss;
  for (let n = 0; n < 10; n++) await loss.put(two, `{tag}-${n}`);
  const { clock } = one.context;
  const monotonicMs = clock.monotonicMs.bind(clock);
  let busyMs = 0;
  t.mock.method(clock, 'monotonicMs', () => monotonicMs() + busyMs);
  // An overloaded engine declines the fast path, and then rejects the write. The attempt takes so
  // long that the copier yields before it awaits the write.
  t.mock.method(one.engine, 'put', () => 0, { times: 1 });
  const rejectWrite = () => {
    busyMs += 1;
    throw new KvorumError('OVERLOADED', 'the memtables are full', 'Retry the request.');
  };
  const write = t.mock.method(one.engine, 'write', rejectWrite, { times: 1 });
  const copying = new SlotCopier(one.context).run();
  await loss.world.runUntil(() => write.mock.callCount() > 0);
  // Node.js reports unhandled rejections only between real ticks.
  await setImmediate();
  await loss.world.settle(copying);
  deepEqual(await loss.contents(one), await loss.contents(two));
});

test('a large slot is copied although it has more keys here than the average slot', async () => {
  const loss = await DiskLossScenario.open();
  for (let n = 0; n < 4_000; n++) await loss.put(loss.two, `{tag}-${n}`);
  for (let n = 0; n < 1_000; n++) await loss.put(loss.one, `{tag}-${n}`);
  await loss.copy();
  equal((await loss.contents(loss.one)).length, 4_000);
});

test('one request does not pass over all erased keys of a large slot', async () => {
  const { two, world } = await DiskLossScenario.open();
  const at = { keyspace: KEYSPACE.number, slot: 7 as Slot };
  const removalOf = (n: number) =>
    ({ ...at, kind: 'removal', key: Buffer.from(`${n}`), growth: 0 }) as const;
  two.engine.write(Array.from({ length: 40_000 }, (_, n) => removalOf(n)));
  const from = { slot: at.slot, after: undefined };
  const copying = handleCopySlots(two.context, { ...at, from, toSlot: at.slot });
  ok((await world.settle(copying)).next !== undefined);
});
