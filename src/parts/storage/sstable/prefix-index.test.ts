import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import { at } from '../../../../test/support/storage/test-engine.ts';
import { drain, entry, lines, TestTables } from '../../../../test/support/storage/test-table.ts';
import { SLOT_COUNT } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import { isCorruption } from '../storage-errors.ts';
import { engineKeyOf, type TableEntry, tableKeyOf, tableName } from '../table-entry.ts';
import { narrowRanges } from './prefix-index.ts';
import { isProgress, PrefixRanges } from './prefix-ranges.ts';
import type { Table } from './table-reader.ts';

type Place = readonly [key: string, slot: number, keyspace?: number];

function entriesAt(places: readonly Place[], valueBytes: number): TableEntry[] {
  const keys = new Set(places.map((place) => tableKeyOf(at(...place)).toString('latin1')));
  const value = Buffer.alloc(valueBytes);
  return [...keys].sort().map((key) => entry(key, value));
}

/** Consecutive numbers get distant slots, as they do by hashing. */
function numberedKeys(count: number, slots = SLOT_COUNT): Place[] {
  return Array.from({ length: count }, (_, index) => {
    return [`key:${String(index).padStart(6, '0')}`, (index * 7_919) % slots];
  });
}

function rangesOf(prefix: string, keyspace = 0): PrefixRanges {
  return new PrefixRanges(keyspace, Buffer.from(prefix, 'latin1'), SlotSet.ALL);
}

async function scan(table: Table, ranges: PrefixRanges): Promise<TableEntry[]> {
  const from = tableKeyOf(at('', 0, ranges.keyspace));
  const to = tableKeyOf(at('', SLOT_COUNT, ranges.keyspace));
  const found = await drain(table.cursor(from, to, { ranges }));
  ok(found.every(({ key }, index) => index === 0 || key.compare(found[index - 1]!.key) > 0));
  return found.filter((each) => !isProgress(each));
}

function select(entries: readonly TableEntry[], { keyspace, prefix }: PrefixRanges): TableEntry[] {
  return entries.filter((each) => {
    const { key, keyspace: own } = engineKeyOf(each.key);
    return own === keyspace && prefix.equals(key.subarray(0, prefix.length));
  });
}

async function withTable(entries: TableEntry[], check: (table: Table) => Promise<void>) {
  const tests = new TestTables();
  await tests.run(async () => {
    await tests.write(1, entries);
    await check(await tests.open(1));
  });
}

test('a cursor finds exactly the keys with a prefix, with an index and without', async () => {
  // The long words exceed the lengths of a short head, and together the indexed part of a key.
  const word = fc.constantFrom('a', 'b', '\0', '\xff', 'c'.repeat(20), 'd'.repeat(130));
  const key = fc.array(word, { maxLength: 5 }).map((words) => words.join(''));
  const slot = fc.oneof(fc.nat(3), fc.nat(300), fc.constant(SLOT_COUNT - 1));
  const places = fc.array(fc.tuple(key, slot, fc.nat(1)), {
    minLength: 1,
    maxLength: 300,
    size: 'max',
  });
  const prefixes = fc.array(fc.tuple(key, fc.nat(20)), { minLength: 12, maxLength: 12 });
  const format = fc.constantFrom(6 as const, 7 as const, 7 as const);
  const property = fc.property(places, prefixes, format, async (places, prefixes, format) => {
    const tests = new TestTables();
    const entries = entriesAt(places, 700);
    await tests.run(async () => {
      await (format === 6 ? tests.writeFormat6(1, entries) : tests.write(1, entries));
      const table = await tests.open(1);
      for (const [text, cutBytes] of prefixes) {
        const prefix = text.slice(0, Math.max(1, text.length - (cutBytes % 3))) || 'a';
        const ranges = rangesOf(prefix, cutBytes % 2);
        deepEqual(lines(await scan(table, ranges)), lines(select(entries, ranges)));
      }
      await table.verify();
    });
  });
  await fc.assert(property, casesOf(60));
});

test('the index names about the slots of the matches, in all blocks and sections', async () => {
  const entries = entriesAt(numberedKeys(70_000), 0);
  const slots = new Map(numberedKeys(70_000).map(([key, slot]) => [key, slot]));
  await withTable(entries, async (table) => {
    const pieces = await table.open();
    for (let tens = 0; tens < 7_000; tens += 3) {
      const prefix = `key:${String(tens).padStart(5, '0')}`;
      const named = new Set<number>((await narrowRanges(pieces, rangesOf(prefix))).slots);
      for (let last = 0; last < 10; last++) ok(named.has(slots.get(`${prefix}${last}`) as number));
      ok(named.size <= 12, `${named.size} slots for ${prefix}`);
    }
    for (const prefix of ['a', 'key:1', 'z']) {
      equal((await narrowRanges(pieces, rangesOf(prefix))).slots.size, 0);
    }
    const { reads } = table.stats();
    equal((await scan(table, rangesOf('key:'))).length, entries.length);
    ok(table.stats().reads - reads < 30, 'a wide prefix reads large stretches');
  });
});

test('a cursor reads a block for each match, or without an index for each slot', async () => {
  const tests = new TestTables();
  const entries = entriesAt(numberedKeys(4_000, 200), 1_000);
  const blocksRead: number[] = [];
  await tests.run(async () => {
    for (const format of [6, 7] as const) {
      await (format === 6 ? tests.writeFormat6(format, entries) : tests.write(format, entries));
      const table = await tests.open(format);
      equal((await scan(table, rangesOf('key:00123'))).length, 10);
      blocksRead.push(Math.round(table.stats().bytesRead / 4_100));
    }
  });
  const [without, withIndex] = blocksRead as [number, number];
  ok(without >= 200 && without <= 300, `${without} of 1,000 blocks`);
  ok(withIndex <= 10 + 5, `${withIndex} blocks`);
});

test('the index takes a few bytes for a key, and almost none within a hash tag', async () => {
  const tests = new TestTables();
  const measure = async (places: readonly Place[], number: number) => {
    const entries = entriesAt(places, 0);
    const without = await tests.writeFormat6(number, entries);
    return ((await tests.write(number + 1, entries)).bytes - without.bytes) / entries.length;
  };
  await tests.run(async () => {
    const plain = numberedKeys(5_000);
    const withLongEnds = plain.map(([key, slot]): Place => [`${key}:${'x'.repeat(100)}`, slot]);
    const tagged = plain.map(([key], index): Place => [`{${index % 50}}${key}`, index % 50]);
    ok((await measure(withLongEnds, 1)) < 4.5);
    ok((await measure(tagged, 3)) < 0.1);
  });
});

test('a damaged index fails a scan and a check, instead of hiding keys', async () => {
  const tests = new TestTables();
  const entries = entriesAt(numberedKeys(20), 10);
  await tests.run(async () => {
    await tests.write(1, entries);
    const { prefixIndex } = (await (await tests.open(1)).open()).outline;
    ok(prefixIndex !== undefined);
    // The only block of the index lies directly before its directory.
    for (const offset of [prefixIndex.offset - 10, prefixIndex.offset + 3]) {
      tests.machine.directory.flipBit(tableName(1), offset, 0);
      const table = await tests.open(1);
      await rejects(scan(table, rangesOf('key:00001')), isCorruption);
      await rejects(table.verify(), isCorruption);
      tests.machine.directory.flipBit(tableName(1), offset, 0);
    }
  });
});
