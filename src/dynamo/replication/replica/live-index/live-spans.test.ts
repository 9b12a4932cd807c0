// Tests the spans of a slot against a map of its keys, under random writes and divisions.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { type KeyLife, LiveSpans } from './live-spans.ts';

class ModelSlot {
  readonly spans = new LiveSpans({ isEmpty: false });
  readonly deaths = new Map<string, number>();
  nowMs = 1;
  isFull = false;

  write(life: KeyLife): void {
    this.deaths.set(life.key, life.deadFromMs);
    this.spans.noteWrite(life, this);
  }

  /** Divides one portion, which misses the writes. Returns false if no range is due. */
  divide(portionKeys: number, writes: readonly KeyLife[]): boolean {
    this.spans.removeExpiredKeys(this.nowMs);
    const [due] = this.spans.listDueRanges(this.nowMs);
    const range = due && this.spans.beginDivision(due.last);
    const rest = [...this.deaths.keys()].sort().filter((key) => range && key >= range.first);
    const keys = rest
      .slice(0, portionKeys)
      .map((key) => ({ key, deadFromMs: this.deaths.get(key)! }));
    const next = rest.length > portionKeys ? `${rest[portionKeys - 1]}\0` : undefined;
    for (const life of writes) this.write(life);
    if (range !== undefined) this.spans.endDivision(range, { keys, next }, this);
    return range !== undefined;
  }

  assertComplete(): void {
    for (const [key, deadFromMs] of this.deaths) {
      const span = this.spans.list.findFrom(key);
      ok(deadFromMs <= this.nowMs || (span && span.first <= key), JSON.stringify(key));
    }
  }
}

test('every live key is in a span, also with concurrent writes and without memory', async () => {
  const life = fc.record({
    key: fc.string({ unit: fc.constantFrom('\0', 'a', 'b', '\xff'), maxLength: 4 }),
    deadFromMs: fc.oneof(fc.constantFrom(0, Infinity), fc.nat(20)),
  });
  const step = fc.record({
    writes: fc.array(life, { maxLength: 40, size: 'max' }),
    portionKeys: fc.integer({ min: 1, max: 60 }),
    isFull: fc.boolean(),
  });
  const property = fc.property(fc.array(step, { maxLength: 20, size: 'max' }), (steps) => {
    const slot = new ModelSlot();
    for (const { writes, portionKeys, isFull } of steps) {
      slot.nowMs += 1;
      slot.isFull = isFull;
      slot.divide(portionKeys, writes);
      slot.assertComplete();
    }
  });
  await fc.assert(property);
});

test('adjacent live keys share a span, and the spans shrink as keys die', () => {
  const slot = new ModelSlot();
  const writeAll = (prefix: string, deadFromMs: number) => {
    for (let index = 0; index < 1_000; index++) slot.write({ key: prefix + index, deadFromMs });
  };
  const countSpans = () => {
    while (slot.divide(500, []));
    slot.assertComplete();
    return slot.spans.list.length;
  };
  writeAll('deleted', Infinity);
  writeAll('expiring', 10);
  equal(countSpans(), 4);
  writeAll('added', 10);
  equal(countSpans(), 1_004);
  writeAll('deleted', 0);
  equal(countSpans(), 1_002);
  slot.nowMs = 10;
  equal(countSpans(), 0);
  equal(slot.spans.list.bytes, 0);
});
