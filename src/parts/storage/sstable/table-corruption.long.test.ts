import { deepEqual, equal, match, ok, rejects, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import {
  drain,
  entriesUpTo,
  entry,
  lookUp,
  removal,
  START,
  spanOf,
  TestTables,
} from '../../../../test/support/storage/test-table.ts';
import { crc32 } from '../../../base/checksum.ts';
import { hasCode } from '../../../base/errors.ts';
import type { EntryKind, TableEntry } from '../table-entry.ts';
import { tableName } from '../table-entry.ts';
import { BlockWriter, entriesOf, findInBlock } from './block.ts';
import { BlockCache } from './block-cache.ts';
import { checkIndex } from './block-index.ts';
import { checkPartition } from './filter.ts';
import { decodeProperties, FOOTER_BYTES, TABLE_FORMAT } from './sstable-format.ts';

const isCorruption = (error: unknown) => hasCode(error, 'CORRUPTION');
const isRejection = (error: unknown) => isCorruption(error) || hasCode(error, 'NEWER_FORMAT');

/** Several blocks in a small file: the values compress to almost nothing. */
const SMALL = ['a', 'b', 'c', 'd'].map((key) => entry(key, key.repeat(8192)));
/** One block that is not compressed. */
const PLAIN = [...entriesUpTo(20, 5), removal('k00100', 300)];

/**
 * Checks that every read of a table returns the correct result or an error. Returns the number of
 * errors.
 */
async function countReadErrors(tests: TestTables, number: number, entries: readonly TableEntry[]) {
  const absent = Buffer.from('nothing like it');
  let table: Awaited<ReturnType<TestTables['open']>>;
  try {
    table = await tests.open(number, new BlockCache(1e6));
  } catch (error) {
    ok(isRejection(error), String(error));
    return 1;
  }
  let errors = 0;
  const check = async (sendRequest: () => unknown, expected: unknown) => {
    try {
      deepEqual(await sendRequest(), expected);
    } catch (error) {
      if (!isCorruption(error)) throw error;
      errors += 1;
    }
  };
  for (const expected of entries) await check(() => lookUp(table, expected.key), expected);
  await check(() => lookUp(table, absent), undefined);
  await check(() => drain(table.cursor(START, undefined, { fillCache: false })), entries);
  await check(() => table.verify(), undefined);
  await table.close();
  return errors;
}

for (const [name, entries] of Object.entries({ SMALL, PLAIN })) {
  test(`every flipped bit is detected and never gives a wrong result: ${name}`, async () => {
    const tests = new TestTables();
    const options = { compression: entries === SMALL };
    const { bytes } = await tests.run(() => tests.write(1, entries, options));
    ok(bytes < 700, `${bytes} bytes are too many to flip each bit`);
    equal(await tests.run(() => countReadErrors(tests, 1, entries)), 0);
    for (let bit = 0; bit < 8 * bytes; bit++) {
      tests.machine.directory.flipBit(tableName(1), bit >> 3, bit & 7);
      const errors = await tests.run(() => countReadErrors(tests, 1, entries));
      ok(errors >= 1, `bit ${bit & 7} of byte ${bit >> 3} went unnoticed`);
      tests.machine.directory.flipBit(tableName(1), bit >> 3, bit & 7);
    }
  });

  test(`a table that is too short or too long is rejected: ${name}`, async () => {
    const tests = new TestTables();
    await tests.run(async () => {
      await tests.write(1, entries, { compression: entries === SMALL });
      const whole = tests.bytesOf(1);
      for (let length = 0; length < whole.length; length++) {
        await tests.replace(tableName(1), whole.subarray(0, length));
        await rejects(tests.open(1), isCorruption, `cut to ${length} bytes`);
      }
      for (const more of [Buffer.from('x'), whole, whole.subarray(-FOOTER_BYTES)]) {
        await tests.replace(tableName(1), Buffer.concat([whole, more]));
        await rejects(tests.open(1), isCorruption);
        await tests.replace(tableName(1), Buffer.concat([more, whole]));
        await rejects(tests.open(1), isCorruption);
      }
    });
  });
}

test('a table that is truncated while open is reported as corrupt, not empty', async () => {
  const tests = new TestTables();
  await tests.run(async () => {
    await tests.write(1, entriesUpTo(1000, 100));
    const table = await tests.open(1);
    await lookUp(table, Buffer.from('k00050'));
    const file = await tests.disk.open(tableName(1));
    await file.truncate(10_000);
    await rejects(async () => lookUp(table, Buffer.from('k00999')), isCorruption);
    await rejects(drain(table.cursor(START, undefined)), isCorruption);
    await rejects(table.verify(), isCorruption);
    equal((await lookUp(table, Buffer.from('k00000')))?.sequence, 1);
  });
});

test('a corrupt block fails every read of its keys, and of no other keys', async () => {
  const tests = new TestTables();
  await tests.run(async () => {
    await tests.write(1, entriesUpTo(1000, 100));
    const table = await tests.open(1);
    tests.machine.directory.flipBit(tableName(1), 9000);
    let errors = 0;
    for (let n = 0; n < 1000; n++) {
      const key = Buffer.from(`k${String(n).padStart(5, '0')}`);
      const pending = (async () => lookUp(table, key))();
      const found = await pending.catch((error) => error);
      if (found instanceof Error) ok(isCorruption(found));
      else equal(found?.sequence, n + 1);
      errors += found instanceof Error ? 1 : 0;
    }
    ok(errors > 30 && errors < 45, `${errors} keys of one block`);
    const wrong = await table.verify().catch((error) => error);
    match(wrong.message, /table-0000000001\.kvtable: at offset 8\d\d\d: the checksum is wrong/);
  });
});

test('a valid block at the wrong offset or in the wrong file is corrupt', async () => {
  const tests = new TestTables();
  await tests.run(async () => {
    // Random keys of one length share nothing, so that all blocks but the last are of one length.
    const keyOf = (n: number) => Buffer.from([n, n ^ 85]).toString('latin1');
    const entries = Array.from({ length: 256 }, (_, n) => entry(keyOf(n), 'v'.repeat(200)));
    await tests.write(1, entries);
    await tests.write(2, entries);
    const one = tests.bytesOf(1);
    const two = tests.bytesOf(2);
    const table = await tests.open(1);
    await lookUp(table, (entries[0] as TableEntry).key);
    const length = table.stats().bytesRead;
    const expectWrong = async (number: number, bytes: Buffer) => {
      await tests.replace(tableName(number), bytes);
      const corruptTable = await tests.open(number);
      await rejects(async () => lookUp(corruptTable, (entries[0] as TableEntry).key), isCorruption);
      await rejects(corruptTable.verify(), isCorruption);
    };
    await expectWrong(2, Buffer.concat([one.subarray(0, length), two.subarray(length)]));
    const [first, second] = [one.subarray(0, length), one.subarray(length, 2 * length)];
    await expectWrong(1, Buffer.concat([second, first, one.subarray(2 * length)]));
    await expectWrong(1, Buffer.concat([second, second, one.subarray(2 * length)]));
    await tests.replace(tableName(2), one);
    await rejects(tests.open(2), /the footer belongs to table 1/);
  });
});

test('a newer format version is rejected', async () => {
  const tests = new TestTables();
  await tests.run(async () => {
    await tests.write(1, PLAIN);
    const bytes = Buffer.from(tests.bytesOf(1));
    const footer = bytes.subarray(-FOOTER_BYTES);
    footer.writeUInt32BE(TABLE_FORMAT + 1, 24);
    footer.writeUInt32BE(crc32(footer.subarray(0, 28)), 28);
    await tests.replace(tableName(1), bytes);
    await rejects(tests.open(1), (error) => hasCode(error, 'NEWER_FORMAT'));
  });
});

test('random bytes are rejected as a table', async () => {
  const tests = new TestTables();
  const bytes = fc.uint8Array({ maxLength: 200 });
  await fc.assert(
    fc.property(bytes, fc.boolean(), async (random, hasFooter) => {
      const footer = Buffer.alloc(hasFooter ? FOOTER_BYTES : 0);
      if (hasFooter) {
        // The footer gets a correct checksum, so that the parts before it are checked.
        footer.writeUIntBE(random.length & ~1, 2, 6);
        footer.writeUInt32BE(1, 20);
        footer.writeUInt32BE(TABLE_FORMAT, 24);
        footer.writeUInt32BE(crc32(footer.subarray(0, 28)), 28);
        footer.writeUInt32BE(0x4b565442, 32);
      }
      await tests.run(async () => {
        await tests.replace(tableName(1), Buffer.concat([random, footer]));
        await rejects(tests.open(1), isCorruption);
      });
    }),
    { numRuns: 300 },
  );
});

test('a record must be a value, a removal without a value, or a pointer', () => {
  const kinds = { value: 0, removal: 1, pointer: 2, none: 3 };
  for (const [name, kind] of Object.entries(kinds)) {
    for (const value of ['', 'x']) {
      const writer = new BlockWriter();
      writer.add(spanOf({ ...entry('k', value, 7), kind: kind as EntryKind }), 0);
      const block = writer.finish();
      const isGood = name === 'removal' ? value === '' : name !== 'none';
      for (const parse of [entriesOf, (bytes: Buffer) => findInBlock(bytes, Buffer.from('k'))]) {
        if (isGood) deepEqual([parse(block)].flat(), [{ ...entry('k', value, 7), kind }]);
        else
          throws(
            () => parse(block),
            (error) => hasCode(error, 'BAD_BYTES'),
            `${name} ${value}`,
          );
      }
    }
  }
});

test('parsers terminate on arbitrary bytes and throw only BAD_BYTES', async () => {
  const parsers: Record<string, (bytes: Buffer) => unknown> = {
    index: (bytes) => checkIndex(bytes, 100),
    filter: checkPartition,
    properties: decodeProperties,
    entries: entriesOf,
    find: (bytes) => findInBlock(bytes, Buffer.from('key')),
  };
  const small = fc.array(fc.constantFrom(0, 1, 2, 3, 4, 10, 127, 128, 255), { maxLength: 60 });
  const bytes = fc.oneof(small, fc.array(fc.nat(255), { maxLength: 60 }));
  for (const [name, parse] of Object.entries(parsers)) {
    await fc.assert(
      fc.property(bytes, (random) => {
        try {
          parse(Buffer.from(random));
        } catch (error) {
          ok(hasCode(error, 'BAD_BYTES'), `${name}: ${error}`);
        }
      }),
      { numRuns: 2000 },
    );
  }
});
