import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { SimWorld } from '../../../../sim/world/sim-host.ts';
import { Side, Traffic } from '../../../../test/support/replication/test-sides.ts';
import { OWNER } from '../../../../test/support/storage/test-engine.ts';
import { ByteReader } from '../../../base/bytes.ts';
import { ALL_SLOTS, type Slot } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import type { Engine } from '../../../parts/storage/engine.ts';
import { openEngine } from '../../../parts/storage/open-engine.ts';
import { corruption, diskFull } from '../../../parts/storage/storage-errors.ts';
import { PacedWindow } from '../../admission/paced-window.ts';
import { actorOf } from '../../causality/dot.ts';
import { encodeObject, readVersion } from '../../causality/object-format.ts';
import { DEFAULT_KEYSPACE } from '../../protocol/keyspace.ts';
import { slotOf } from '../../ring/slot.ts';
import { BaselineComparison } from './baseline-comparison.ts';
import type { ComparisonResult } from './comparison.ts';
import { SlotRepair } from './slot-repair.ts';

const KEYSPACE = DEFAULT_KEYSPACE;

class Pair {
  readonly world = new SimWorld(1);
  readonly one: Side;
  readonly two: Side;

  private constructor(world: SimWorld, one: Side, two: Side) {
    this.world = world;
    this.one = one;
    this.two = two;
    one.meet(two);
    two.meet(one);
  }

  /** `corruptSlot` is a slot that node `two` cannot read. */
  static async open(corruptSlot?: Slot): Promise<Pair> {
    const world = new SimWorld(1);
    const sides: Side[] = [];
    for (const self of [0, 1]) {
      const host = world.node(`n${self}`).boot();
      const engine = await world.settle(openEngine(host, OWNER));
      if (self === 1 && corruptSlot !== undefined) makeSlotUnreadable(engine, corruptSlot);
      sides.push(new Side(self, engine, host.clock));
    }
    return new Pair(world, sides[0] as Side, sides[1] as Side);
  }

  /** Node number `node` writes the key for the `counter`th time, on top of its earlier writes. */
  put(side: Side, key: string, counter = 1, node = 9): Promise<void> {
    return this.world.settle(this.#put(side, key, counter, node));
  }

  async #put(side: Side, key: string, counter: number, node: number): Promise<void> {
    const bytes = Buffer.from(key);
    const at = { keyspace: KEYSPACE.number, slot: slotOf(bytes), key: bytes };
    const dot = { actor: actorOf(node, 1), counter };
    const value = Buffer.from(`${key} ${counter}`);
    const sibling = { dot, time: counter, expiresAt: 0, isTombstone: false, value };
    const object = encodeObject({ context: [dot], siblings: [sibling] });
    await side.replica.merge(KEYSPACE, at, object, { source: 'other-nodes' });
  }

  /** Writes for one second: some keys to one side only, some to both sides. */
  async write(names: readonly string[]): Promise<void> {
    for (const [i, name] of names.entries()) {
      if (i % 3 !== 0) await this.#put(this.one, name, 2 + i, 5);
      if (i % 3 !== 1) await this.#put(this.two, name, 2 + i, 6);
      await this.world.sleep(1_000 / names.length);
    }
  }

  /** Runs a comparison from node `one`. Returns its result and the messages exchanged. */
  async compare(isComplete = true): Promise<{ result: ComparisonResult; traffic: Traffic }> {
    const { one, world } = this;
    one.traffic = new Traffic();
    const compared = { member: 1, keyspace: KEYSPACE, ...ALL_SLOTS };
    const result = await world.settle(one.comparison.run(compared));
    ok(result !== undefined);
    equal(result.isComplete, isComplete);
    return { result, traffic: one.traffic };
  }

  async contents(side: Side): Promise<string[]> {
    const range = { keyspace: KEYSPACE.number, ...ALL_SLOTS };
    const scan = side.context.engine.scan(range, { entriesMax: 10_000, bytesMax: 2 ** 30 });
    const { entries, next } = await this.world.settle(Promise.resolve(scan));
    equal(next, undefined);
    return entries.map(
      ({ key, value }) => `${key} ${JSON.stringify(readVersion(new ByteReader(value)))}`,
    );
  }

  get moved(): { sent: number; fetched: number } {
    const { keysSent, keysFetched } = this.one.comparison.counters;
    return { sent: keysSent, fetched: keysFetched };
  }
}

function makeSlotUnreadable(engine: Engine, corruptSlot: Slot): void {
  const scan = engine.scan.bind(engine);
  engine.scan = async (range, limits) => {
    if (range.fromSlot <= corruptSlot && range.toSlot >= corruptSlot)
      throw corruption('a table', 'rot');
    return scan(range, limits);
  };
}

/**
 * Generates keys in separate slots or with a shared hash tag, and the number of writes to each key
 * that each side has seen.
 */
const names = fc.oneof(
  fc.nat(40).map((n) => `key-${n}`),
  fc.nat(40).map((n) => `{tag}-${n}`),
);
const knowledge = fc.record({ one: fc.nat(2), two: fc.nat(2), isForked: fc.boolean() });
const scenarios = fc.dictionary(names, knowledge, { maxKeys: 40 });

test('exactly the keys that differ are transferred, and then both sides are equal', async () => {
  const check = fc.property(scenarios, async (scenario) => {
    const pair = await Pair.open();
    const expected = { sent: 0, fetched: 0 };
    for (const [name, { one, two, isForked }] of Object.entries(scenario)) {
      if (one > 0) await pair.put(pair.one, name, one);
      if (two > 0) await pair.put(pair.two, name, two, isForked ? 8 : 9);
      const isConcurrent = isForked && one > 0 && two > 0;
      if (isConcurrent || one > two) expected.sent += 1;
      if (isConcurrent || two > one) expected.fetched += 1;
    }
    await pair.compare();
    deepEqual(pair.moved, expected);
    deepEqual(await pair.contents(pair.one), await pair.contents(pair.two));
    const { result, traffic } = await pair.compare();
    deepEqual([result.differing, result.outOfSync.size, traffic.messages], [0, 0, 2]);
  });
  await fc.assert(check, { numRuns: 25 });
});

test('in a slot with many keys, a single difference is found through its bucket', async () => {
  const pair = await Pair.open();
  for (let n = 0; n < 1_000; n++) {
    for (const side of [pair.one, pair.two]) await pair.put(side, `{tag}-${n}`);
  }
  await pair.put(pair.two, '{tag}-500', 2);
  const { result, traffic } = await pair.compare();
  equal(result.differing, 1);
  deepEqual(pair.moved, { sent: 0, fetched: 1 });
  // Expected size: 3-byte fingerprints for one key in 32, plus 256 bytes of bucket digests.
  ok(traffic.bytesOf('compare-range-buckets', 'compare-ranges') < 256 + 200 + 4 * 50);
});

test('a large slot that is missing on one side is compared in several messages', async () => {
  const pair = await Pair.open();
  for (let n = 0; n < 5_000; n++) await pair.put(pair.two, `{tag}-${n}`);
  const { result } = await pair.compare();
  deepEqual([result.differing, result.slotsMissingData.size], [1, 0]);
  deepEqual(pair.moved, { sent: 0, fetched: 5_000 });
  deepEqual(await pair.contents(pair.one), await pair.contents(pair.two));
});

test('a slot that only this side has is sent completely, in batches', async () => {
  const pair = await Pair.open();
  for (let n = 0; n < 5_000; n++) await pair.put(pair.one, `{tag}-${n}`);
  const { traffic } = await pair.compare();
  deepEqual(pair.moved, { sent: 5_000, fetched: 0 });
  ok(traffic.messages < 300, `${traffic.messages} messages`);
  deepEqual(await pair.contents(pair.one), await pair.contents(pair.two));
});

test('a slot that only the peer is rebuilding is left for the peer to copy', async () => {
  const pair = await Pair.open();
  const { one, two, world } = pair;
  for (let n = 0; n < 100; n++) await pair.put(one, `key-${n}`);
  await world.settle(two.context.rebuild.load());
  const { result } = await pair.compare();
  deepEqual(pair.moved, { sent: 0, fetched: 0 });
  deepEqual([result.differing, result.outOfSync.size], [100, 100]);
  await world.settle(one.context.rebuild.load());
  await pair.compare();
  deepEqual(pair.moved, { sent: 100, fetched: 0 });
});

test('ten differences cost a few kilobytes, and concurrent writes are kept', async () => {
  const pair = await Pair.open();
  for (let n = 0; n < 2_000; n++) {
    for (const side of [pair.one, pair.two]) await pair.put(side, `key-${n}`);
  }
  for (let n = 0; n < 10; n++) await pair.put(n < 5 ? pair.one : pair.two, `key-${n * 200}`, 2);
  const { traffic } = await pair.compare();
  deepEqual(pair.moved, { sent: 5, fetched: 5 });
  ok(traffic.bytesOf('compare-digests') < 3_500, `${traffic.bytesOf('compare-digests')}`);
  const writing = pair.write(Array.from({ length: 60 }, (_, n) => `key-${n * 7}`));
  await pair.compare();
  await pair.world.settle(writing);
  await pair.compare();
  deepEqual(await pair.contents(pair.one), await pair.contents(pair.two));
});

test('a slot that the peer cannot read does not block the repair of other slots', async () => {
  const names = Array.from({ length: 40 }, (_, n) => `key-${n}`);
  const corruptSlot = slotOf(Buffer.from('key-20'));
  const pair = await Pair.open(corruptSlot);
  for (const name of names) await pair.put(pair.one, name);
  const { result, traffic } = await pair.compare(false);
  deepEqual(pair.moved, { sent: names.length - 1, fetched: 0 });
  deepEqual([[...result.slotsMissingData], [...result.outOfSync]], [[corruptSlot], [corruptSlot]]);
  // Five requests find the forty slots, which form three groups. A group with a corrupt slot needs
  // three requests.
  ok(traffic.messages <= 2 * (5 + 5 + names.length), `${traffic.messages} messages`);
});

test("a stale copy is dropped if the peer has purged the key's tombstone", async () => {
  const pair = await Pair.open();
  const { one, two, world } = pair;
  await pair.put(one, 'key');
  const at = { keyspace: KEYSPACE.number, slot: slotOf(Buffer.from('key')) };
  const purged = [{ actor: actorOf(9, 1), counter: 2 }];
  await world.settle(two.context.watermarks.raise(at.keyspace, [{ ...at, watermark: purged }], 1));
  const { result } = await pair.compare();
  equal(result.slotsMissingData.size, 0);
  equal(one.engine.countOf(KEYSPACE.number, at.slot), 0);
});

test('a slot whose keys the peer has rejected is repaired by the next comparison', async () => {
  const pair = await Pair.open();
  await pair.put(pair.one, 'key');
  const { engine } = pair.two;
  const { put, write } = engine;
  engine.put = () => 0;
  engine.write = () => {
    throw diskFull();
  };
  await pair.compare();
  deepEqual(await pair.contents(pair.two), []);
  Object.assign(engine, { put, write });
  await pair.compare();
  deepEqual(await pair.contents(pair.two), await pair.contents(pair.one));
});

test('a rejected key does not hold back the other keys of its batch', async () => {
  const pair = await Pair.open();
  for (let n = 0; n < 40; n++) await pair.put(pair.one, `key-${n}`);
  const { engine } = pair.two;
  const write = engine.write.bind(engine);
  engine.put = () => 0;
  engine.write = (changes, ...rest) => {
    if (changes.some(({ key }) => `${key}` === 'key-20')) throw diskFull();
    return write(changes, ...rest);
  };
  const { result } = await pair.compare();
  deepEqual([...result.outOfSync], [slotOf(Buffer.from('key-20'))]);
});

test('other work has its turn while many differing slots are examined', async () => {
  const pair = await Pair.open();
  for (let n = 0; n < 1_000; n++) await pair.put(pair.one, `key-${n}`);
  const { clock, engine } = pair.one.context;
  const scan = engine.scan.bind(engine);
  let scansInTurn = 0;
  let scansMax = 0;
  engine.scan = (range, limits) => {
    if (scansInTurn === 0) clock.after(0, () => (scansInTurn = 0));
    scansInTurn += 1;
    scansMax = Math.max(scansMax, scansInTurn);
    return scan(range, limits);
  };
  await pair.compare();
  ok(scansMax <= 128, `${scansMax} scans without a pause`);
});

test('a repair gives way to rejected clients, unless it gathers their keyspace', async () => {
  const measureMs = async (isOverloaded: boolean, isGathering: boolean) => {
    const pair = await Pair.open();
    for (let n = 0; n < 500; n++) await pair.put(pair.one, `key-${n}`);
    pair.one.context.budget.protect(() => ({
      requestsPerSecond: 0,
      isRejecting: isOverloaded,
      needsBackgroundWork: isGathering,
    }));
    pair.world.node('n0').processor.stepMs = 0.5;
    const fromMs = pair.world.nowMs;
    equal((await pair.compare()).result.outOfSync.size, 0);
    return pair.world.nowMs - fromMs;
  };
  const aloneMs = await measureMs(false, false);
  const withClientsMs = await measureMs(true, false);
  ok(withClientsMs > 2 * aloneMs, `${withClientsMs} and ${aloneMs} ms of virtual time`);
  equal(await measureMs(true, true), aloneMs);
});

test('a comparison of baselines reads no slot if hundreds of slots differ', async (t) => {
  const pair = await Pair.open();
  const keys = Array.from({ length: 400 }, (_, n) => `key-${n}`);
  for (const key of keys) await pair.put(pair.one, key);
  const { comparison, context, engine } = pair.one;
  const scans = t.mock.method(engine, 'scan').mock;
  const repair = new SlotRepair(context, new PacedWindow());
  const dependencies = { context, repair, baselines: comparison.baselines };
  const slots = [...new Set(keys.map((key) => slotOf(Buffer.from(key))))].sort((a, b) => a - b);
  const comparing = new BaselineComparison(dependencies, KEYSPACE, [1]).run(slots);
  equal((await pair.world.settle(comparing)).size, 0);
  equal(scans.callCount(), 0);
});

/** Returns a pair whose slot has `count` keys, of which each side misses or outdates a few. */
async function pairWithLargeSlot(count: number): Promise<Pair> {
  const pair = await Pair.open();
  for (let n = 0; n < count; n++) {
    if (n % 1_000 !== 1) await pair.put(pair.one, `{tag}-${n}`, n % 1_000 === 3 ? 2 : 1);
    if (n % 1_000 !== 2) await pair.put(pair.two, `{tag}-${n}`);
  }
  return pair;
}

test('each side reads a large slot at most twice, even if some requests fail', async () => {
  const count = 20_000;
  const pair = await pairWithLargeSlot(count);
  let entriesRead = 0;
  for (const { engine } of [pair.one, pair.two]) {
    const scan = engine.scan.bind(engine);
    let scans = 0;
    engine.scan = async (range, limits) => {
      scans += 1;
      if (engine === pair.two.engine && scans >= 30 && scans < 33) throw diskFull();
      const page = await scan(range, limits);
      entriesRead += page.entries.length;
      return page;
    };
  }
  await pair.compare();
  deepEqual(pair.moved, { sent: 40, fetched: 20 });
  ok(entriesRead < 4 * count, `${entriesRead} entries read`);
});

/** Returns a pair that has compared a slot of 500 keys. */
async function pairInSync(): Promise<Pair> {
  const pair = await Pair.open();
  for (let n = 0; n < 500; n++) {
    for (const side of [pair.one, pair.two]) await pair.put(side, `{tag}-${n}`);
  }
  await pair.compare();
  return pair;
}

const TAGGED = { keyspace: KEYSPACE.number, slot: slotOf(Buffer.from('tag')) };

/** Tells node `one` that it has just received the slot from node `two`. */
function noteTransfer({ one }: Pair): void {
  const { engine, syncPoints } = one.context;
  const peerSequences = syncPoints.peerSequences();
  const slots = SlotSet.of([TAGGED.slot]);
  syncPoints.noteTransferred({ ...TAGGED, slots, sequence: engine.lastSequence(), peerSequences });
}

/** Runs a comparison that must leave the slot in sync without listing all of its keys. */
async function compareChanges(pair: Pair): Promise<void> {
  const { result, traffic } = await pair.compare();
  deepEqual([result.outOfSync.size, traffic.bytesOf('compare-ranges')], [0, 0]);
  ok(traffic.bytesOf('compare-changes') < 500, `${traffic.bytesOf('compare-changes')} bytes`);
}

test('after a transfer, only the later writes are compared', async () => {
  const pair = await Pair.open();
  const { one, two } = pair;
  for (let n = 0; n < 500; n++) await pair.put(two, `{tag}-${n}`);
  for (let n = 0; n < 500; n++) await pair.put(one, `{tag}-${n}`);
  await pair.put(one, '{tag}-early');
  noteTransfer(pair);
  await pair.put(two, '{tag}-early');
  await pair.put(one, '{tag}-1', 2);
  await pair.put(two, '{tag}-2', 2);
  await compareChanges(pair);
  deepEqual(pair.moved, { sent: 1, fetched: 1 });
  deepEqual(await pair.contents(one), await pair.contents(two));
});

test('a wrong sync point loses nothing', async () => {
  const pair = await pairInSync();
  await pair.put(pair.one, '{tag}-1', 2);
  await pair.put(pair.two, '{tag}-2', 2);
  noteTransfer(pair);
  await pair.put(pair.two, '{tag}-3', 2);
  const { result } = await pair.compare();
  deepEqual([result.outOfSync.size, pair.moved], [0, { sent: 1, fetched: 2 }]);
  deepEqual(await pair.contents(pair.one), await pair.contents(pair.two));
});

test("the peer's sync point is used if this node has none, or one that is too late", async () => {
  for (const isTooLate of [false, true]) {
    const pair = await Pair.open();
    const { one, two, world } = pair;
    for (let n = 0; n < 500; n++) for (const side of [one, two]) await pair.put(side, `{tag}-${n}`);
    await world.settle(two.comparison.run({ member: 0, keyspace: KEYSPACE, ...ALL_SLOTS }));
    await pair.put(one, '{tag}-1', 2);
    if (isTooLate) noteTransfer(pair);
    await compareChanges(pair);
    deepEqual(await pair.contents(one), await pair.contents(two));
  }
});

test('keys that only one side has purged do not make a repair read their slot', async () => {
  for (const name of ['one', 'two'] as const) {
    const pair = await pairInSync();
    const at = { ...TAGGED, key: Buffer.from('{tag}-expired') };
    const dot = { actor: actorOf(7, 1), counter: 1 };
    const sibling = { dot, time: 1, expiresAt: 1, isTombstone: false, value: Buffer.from('v') };
    const object = encodeObject({ context: [dot], siblings: [sibling] });
    for (const { replica } of [pair.one, pair.two])
      await replica.merge(KEYSPACE, at, object, { source: 'other-nodes' });
    await pair.compare();
    const { context, replica } = pair[name];
    await pair.world.settle(
      context.watermarks.raise(at.keyspace, [{ ...at, watermark: [dot] }], 1),
    );
    ok(await replica.erase(at, 2, () => undefined));
    for (const counter of [2, 3]) {
      await pair.put(pair.one, '{tag}-1', counter);
      await compareChanges(pair);
    }
  }
});

test('a peer that rejects the changes does not make a repair read their slot', async () => {
  const pair = await pairInSync();
  await pair.put(pair.one, '{tag}-1', 2);
  const { engine } = pair.two;
  const { put, write } = engine;
  engine.put = () => 0;
  engine.write = () => {
    throw diskFull();
  };
  const { result, traffic } = await pair.compare();
  deepEqual([[...result.outOfSync], traffic.bytesOf('compare-ranges')], [[TAGGED.slot], 0]);
  Object.assign(engine, { put, write });
  await compareChanges(pair);
  deepEqual(await pair.contents(pair.two), await pair.contents(pair.one));
});
