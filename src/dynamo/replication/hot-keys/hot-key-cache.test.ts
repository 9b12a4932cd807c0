import { deepEqual, equal, ok } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { testContext } from '../../../../test/support/replication/test-context.ts';
import { ByteSpan, ByteWriter } from '../../../base/bytes.ts';
import { KeySpan } from '../../../parts/storage/engine.ts';
import { MemoryBudget } from '../../../parts/storage/memory-budget.ts';
import { BlockCache } from '../../../parts/storage/sstable/block-cache.ts';
import { actorOf } from '../../causality/dot.ts';
import { encodeObject, writeVersion } from '../../causality/object-format.ts';
import { EMPTY_OBJECT, writeSibling } from '../../causality/siblings.ts';
import { BatchItems } from '../../protocol/messages/batch-items.ts';
import type { OutgoingRequest } from '../../protocol/peers.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import { hashOf } from '../replica/key-marks.ts';
import { type HotKey, HotKeyCache, READS_UNTIL_HOT } from './hot-key-cache.ts';
import { ObjectFetches } from './object-fetches.ts';
import { RepeatedItems } from './repeated-items.ts';

function keyOf(name: string): KeySpan {
  const key = new KeySpan();
  key.pointAt(Buffer.from(name));
  return key;
}

function setUp(t: TestContext) {
  const memory = new MemoryBudget(16 * 1024 * 1024, new BlockCache(0));
  const calls: OutgoingRequest[] = [];
  const peers = { sendRequest: (_: unknown, call: OutgoingRequest) => void calls.push(call) };
  const context = testContext({ engine: { memory }, peers });
  const hotKeys = new HotKeyCache(context);
  t.after(() => hotKeys.close());
  const heat = (name: string, reads = READS_UNTIL_HOT) => {
    return Array.from({ length: reads }, () => hotKeys.recordRead(keyOf(name))).at(-1) as HotKey;
  };
  return { calls, context, heat, hotKeys, memory, usage: () => memory.usage()['hot-keys'] ?? 0 };
}

test('cold keys take no memory, and a popular key among them becomes hot for a while', (t) => {
  const { hotKeys, usage } = setUp(t);
  const readCold = (i: number) => equal(hotKeys.recordRead(keyOf(`k${i % 20_000}`)), undefined);
  for (let i = 0; i < 2_000; i++) {
    readCold(i);
    if (i % 200 === 0) hotKeys.recordRead(keyOf('popular'));
  }
  ok(usage() > 0);
  for (let i = 0; i < 100_000; i++) readCold(i);
  equal(usage(), 0);
});

test('a key does not pass for a hot key with the same hash', (t) => {
  const { heat, hotKeys } = setUp(t);
  equal(hashOf(keyOf('declinate')), hashOf(keyOf('macallums')));
  ok(heat('declinate'));
  equal(hotKeys.recordRead(keyOf('macallums')), undefined);
});

test('hot keys stay within their memory, and only a more popular key displaces a copy', (t) => {
  const { heat, hotKeys, memory, usage } = setUp(t);
  const object = new ByteSpan();
  object.pointAt(Buffer.alloc(400_000));
  const keys = [heat('a'), heat('b'), heat('c')];
  const listKept = () => keys.map(({ copy }) => copy !== undefined);
  for (const hot of keys) hotKeys.keep(hot, object, 1);
  deepEqual(listKept(), [true, true, false]);
  hotKeys.keep(heat('c', 20), object, 1);
  deepEqual(listKept(), [false, true, true]);
  for (let i = 0; i < 1_000; i++) heat(`k${i}`);
  ok(usage() > 2 * object.length && usage() <= memory.indexBytesMax, `${usage()} bytes`);
});

test('reads share an item only within a batch, and only for the same version', () => {
  const repeated = new RepeatedItems();
  const indexesOf = (reads: readonly string[]) => {
    const batch = repeated.beginBatch();
    const items = new BatchItems();
    return reads.map(([key = '', version = '']) => {
      const at = items.begin(keyOf(key), 1);
      items.end(at, at + items.buffer.write(version, at));
      return repeated.deduplicateLast(batch, items);
    });
  };
  deepEqual(indexesOf(['a1', 'b1', 'a1', 'a2', 'a2', 'b1', 'a']), [0, 1, 0, 2, 2, 1, 3]);
  deepEqual(indexesOf(['c1', 'b1', 'd1']), [0, 1, 2]);
});

function encodeWrite(counter: number) {
  const dot = { actor: actorOf(1, 1), counter };
  const sibling = { dot, time: counter, expiresAt: 0, isTombstone: false, value: Buffer.from('v') };
  const stored = writeSibling(EMPTY_OBJECT, [], sibling);
  const version = new ByteWriter();
  writeVersion(version, stored);
  return { object: encodeObject(stored), version: version.copy() };
}

test('a transfer serves only the reads that have found its version, while it is quick', (t) => {
  const { calls, context, heat, hotKeys } = setUp(t);
  const coordinator = { forwarder: { hedger: { slowAfterMs: (_) => 30 } } } as Coordinator;
  const fetches = new ObjectFetches({ context, coordinator, hotKeys });
  const hot = heat('k');
  const results: (Buffer | undefined)[] = [];
  const request = (counter: number) => {
    const { version } = encodeWrite(counter);
    fetches.request({ hot, member: 1, version }, (object) => results.push(object));
  };
  const { object } = encodeWrite(1);
  for (const counter of [1, 1, 2]) request(counter);
  equal(calls.length, 2);
  for (const call of calls.splice(0)) call.onResponse(1, { kind: 'object', object });
  deepEqual(results.splice(0), [object, object, undefined]);
  request(3);
  calls[0]?.onSlow?.();
  request(3);
  calls[0]?.onResponse(1, { kind: 'object', object: encodeWrite(3).object });
  deepEqual(results, [undefined, undefined]);
  deepEqual(hot.copy, encodeWrite(3));
});
