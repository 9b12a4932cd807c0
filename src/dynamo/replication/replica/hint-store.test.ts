import { deepEqual, equal, notDeepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { TestServer } from '../../../../test/support/storage/test-engine.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { DEFAULT_KEYSPACE, HINTS_KEYSPACE } from '../../protocol/keyspace.ts';
import { type Hint, HintStore, hintKeyOf, hintPut, hintRemoval, readHint } from './hint-store.ts';

const locations = fc.tuple(fc.nat(253), fc.nat(16_383), fc.uint8Array({ maxLength: 64 }));
const hints = fc
  .tuple(fc.nat(2 ** 21 - 1), fc.nat(2 ** 31 - 1), locations)
  .map(([target, sinceMs, [keyspace, slot, key]]): Hint => {
    const at = { keyspace: keyspace as KeyspaceNumber, slot: slot as Slot, key: Buffer.from(key) };
    return { target, at, sinceMs };
  });

test('a stored hint is read back unchanged', async () => {
  const check = fc.property(hints, (hint) => {
    const put = hintPut(hint);
    equal(put.keyspace, HINTS_KEYSPACE);
    deepEqual(readHint({ ...put, sequence: 1 }), hint);
  });
  await fc.assert(check);
});

test('two targets, keyspaces or keys never share a record', async () => {
  const check = fc.property(hints, hints, (a, b) => {
    const names = [a, b].map(({ target, at }) => [target, at.keyspace, at.key]);
    if (Buffer.from(JSON.stringify(names[0])).equals(Buffer.from(JSON.stringify(names[1])))) return;
    notDeepEqual(hintKeyOf(a.target, a.at).key, hintKeyOf(b.target, b.at).key);
  });
  await fc.assert(check);
});

test('a hint is stored in its documented format', () => {
  const at = { keyspace: 1 as KeyspaceNumber, slot: 0 as Slot, key: Buffer.from('k') };
  const put = hintPut({ target: 7, at, sinceMs: Date.UTC(2027, 0, 15, 8) });
  equal(`${put.key.toString('hex')} ${put.value.toString('hex')}`, '00000007016b 80a0f1c2b134');
});

test('hints that are unreadable at startup count as present and are loaded later', async () => {
  const server = new TestServer();
  const at = { keyspace: DEFAULT_KEYSPACE.number, slot: 5 as Slot, key: Buffer.from('k') };
  const engine = await server.restart({ blockCacheBytes: 0 });
  await server.settle(engine.write([hintPut({ target: 7, at, sinceMs: 1 })]).durable);
  engine.snapshot().release();
  await server.world.runUntil(() => engine.stats().flushes === 1);
  await server.settle(engine.close());
  const reopened = await server.restart({ blockCacheBytes: 0 });
  const { directory } = server.machine;
  const table = directory.names().find((name) => name.endsWith('.kvtable')) as string;
  const clock = server.world.node('other').boot().clock;
  const hintStore = new HintStore({
    clock,
    engine: reopened,
    view: { keyspaces: [DEFAULT_KEYSPACE] },
  });
  // Flipping a bit and flipping it back simulates a transient disk read error.
  directory.flipBit(table, 10);
  await server.settle(hintStore.load());
  directory.flipBit(table, 10);
  equal(hintStore.pending.size, 0);
  ok(!hintStore.isEmpty && (await hintStore.mayHaveHints(at.slot)));
  ok(!(await hintStore.mayHaveHints(6 as Slot)));
  ok(hintStore.mayLoadMore);
  await server.settle(hintStore.load());
  equal(hintStore.pending.get(7)?.count, 1);
  ok(!hintStore.mayLoadMore);
});

test('a hint is found after another hint was dropped during its delivery', async () => {
  const server = new TestServer();
  const engine = await server.restart();
  const { clock } = server.world.node('other').boot();
  const hintStore = new HintStore({ clock, engine, view: { keyspaces: [DEFAULT_KEYSPACE] } });
  const at = { keyspace: DEFAULT_KEYSPACE.number, slot: 5 as Slot, key: Buffer.from('k') };
  const dropped = { target: 7, at, sinceMs: 1 };
  engine.write([hintPut(dropped)]);
  engine.drop({ keyspace: HINTS_KEYSPACE, fromSlot: at.slot, toSlot: at.slot });
  const hint = { ...dropped, target: 8 };
  engine.write([hintPut(hint)]);
  hintStore.recordStored(hint);
  engine.write([hintRemoval(dropped)]);
  ok(await server.settle(hintStore.mayHaveHints(at.slot)));
});
