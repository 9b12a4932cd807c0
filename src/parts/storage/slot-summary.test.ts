import { deepEqual, equal, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { hasCode } from '../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import type { Growth } from './engine-key.ts';
import { SlotCounts, Summary } from './slot-summary.ts';

const place = (keyspace: number, slot: number) => {
  return { keyspace: keyspace as KeyspaceNumber, slot: slot as Slot };
};

function bytesOf(counts: SlotCounts): Buffer {
  const writer = new ByteWriter();
  counts.writeTo(writer);
  return writer.copy();
}

const keyspaces = fc.constantFrom(0, 1, 255);
const slots = fc.oneof(fc.constantFrom(0, 1, 16_383), fc.nat(16_383));
const growths = fc.constantFrom<Growth>(-1, 0, 1, 1, 1);

test('counts are sums of growth, and a sealed summary restores them', async () => {
  const steps = fc.array(fc.tuple(keyspaces, slots, growths), { maxLength: 300 });
  const property = fc.property(steps, (steps) => {
    const summary = new Summary();
    const { counts } = summary;
    const sums = new Map<string, number>();
    for (const [keyspace, slot, growth] of steps) {
      const sum = sums.get(`${keyspace} ${slot}`) ?? 0;
      if (sum + growth < 0) continue;
      counts.grow(place(keyspace, slot), growth);
      sums.set(`${keyspace} ${slot}`, sum + growth);
    }
    const sealed = summary.sealed();
    for (const [keyspace, slot] of steps) counts.grow(place(keyspace, slot), 1);
    const back = Summary.from(sealed);
    for (const [name, sum] of sums) {
      const [keyspace = 0, slot = 0] = name.split(' ').map(Number);
      const at = place(keyspace, slot);
      equal(back.counts.of(at.keyspace, at.slot), sum, name);
      ok(sealed.keyspaces.includes(keyspace));
    }
    const total = [...sums.values()].reduce((all, sum) => all + sum, 0);
    equal(sealed.liveKeys, total);
    deepEqual(back.sealed(), sealed);
  });
  await fc.assert(property, { numRuns: 200 });
});

test('16,384 slots of up to 127 keys take 32 KiB, and empty counts take one byte', () => {
  const counts = new SlotCounts();
  equal(bytesOf(counts).length, 1);
  for (let slot = 0; slot < 16_384; slot++) {
    for (let key = 0; key <= slot % 127; key++) counts.grow(place(0, slot), 1);
  }
  equal(bytesOf(counts).length, 1 + 1 + 3 + 2 * 16_384);
});

test('invalid count encodings are rejected with BAD_BYTES', () => {
  const bad = (error: unknown) => hasCode(error, 'BAD_BYTES');
  const rows = [
    [],
    [1],
    [1, 0, 2, 5, 1],
    [1, 0, 1, 0x80, 0x80, 0x01, 1],
    [1, 0, 2, 0xff, 0x7f, 1, 0, 1],
  ];
  for (const row of rows) {
    throws(() => SlotCounts.readFrom(new ByteReader(Buffer.from(row))), bad, String(row));
  }
});
