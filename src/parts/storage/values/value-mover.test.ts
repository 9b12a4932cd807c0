import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { entry, pointerEntry, spanOf } from '../../../../test/support/storage/test-table.ts';
import { TestValues } from '../../../../test/support/storage/test-values.ts';
import type { ByteSpan } from '../../../base/bytes.ts';
import { ExpiryStripper, NO_EXPIRY } from '../expiry-filter.ts';
import type { TableEntry } from '../table-entry.ts';
import { openValueFile, ValueFile, valuesName } from './value-file.ts';
import { EXAMINED_BYTES_MAX, ValueMover } from './value-mover.ts';
import {
  decodePointer,
  encodePointer,
  metadataOfPointer,
  type ValuePointer,
} from './value-pointer.ts';

const VALUES = ['one', 'two', 'three', 'four'].map((text) => Buffer.from(text.repeat(100)));

/**
 * Writes all values to files 1 and 2, and creates a mover that moves the values of file 1 into new
 * files numbered from 10.
 */
async function setUp(tests: TestValues, fileBytesMax = 1e9) {
  const pointers = await tests.writeValues(1, VALUES);
  const others = await tests.writeValues(2, VALUES);
  const moves = { from: [1], numbersFrom: 10, numbersCount: 4, fileBytesMax, largeValueBytes: 1 };
  const entriesOf = (all: readonly ValuePointer[]) =>
    all.map((each) => pointerEntry('key', each, 5));
  return {
    mover: new ValueMover(tests.disk, moves),
    entries: entriesOf(pointers),
    others: entriesOf(others),
  };
}

async function readBack(tests: TestValues, { value }: TableEntry): Promise<string> {
  const pointer = decodePointer(value);
  const file = await openValueFile(tests.disk, pointer.file);
  try {
    return (await file.read(pointer)).toString();
  } finally {
    await file.close();
  }
}

test('only the values in evacuated files are moved', async () => {
  const tests = new TestValues();
  await tests.run(async () => {
    const { mover, entries, others } = await setUp(tests);
    ok(entries.every((each) => mover.needsRewrite(spanOf(each))));
    ok(![...others, entry('key', 'small')].some((each) => mover.needsRewrite(spanOf(each))));
    const kept: TableEntry[] = [];
    for (const each of [entries[3], entries[1]]) kept.push(await mover.move(each as TableEntry));
    const { files, bytesMoved, bytesWritten, unreadable } = await mover.finish();
    deepEqual(await Promise.all(kept.map((each) => readBack(tests, each))), [
      String(VALUES[3]),
      String(VALUES[1]),
    ]);
    deepEqual(
      kept.map(({ key, sequence }) => [String(key), sequence]),
      [
        ['key', 5],
        ['key', 5],
      ],
    );
    deepEqual([files, unreadable], [[10], []]);
    ok(bytesMoved < 150, 'repetitive values stay compressed');
    equal(bytesWritten, tests.valueBytesOf(10).length);
  });
});

test('a new value file is started when the current file is full', async () => {
  const tests = new TestValues();
  await tests.run(async () => {
    const { mover, entries } = await setUp(tests, 20);
    for (const each of entries) ok(mover.needsRewrite(spanOf(await mover.move(each))) === false);
    deepEqual((await mover.finish()).files, [10, 11, 12, 13]);
  });
});

test('an unreadable value stays in place while the other values move', async () => {
  const tests = new TestValues();
  await tests.run(async () => {
    const { mover, entries } = await setUp(tests);
    const bad = decodePointer((entries[1] as TableEntry).value);
    tests.machine.directory.flipBit(valuesName(1), bad.offset + 9);
    for (const [n, each] of entries.entries()) {
      const moved = await mover.move(each);
      equal(moved === each, n === 1);
    }
    deepEqual((await mover.finish()).unreadable, [1]);
  });
});

test('no values move out of a file that cannot be opened', async () => {
  const tests = new TestValues();
  await tests.run(async () => {
    const { mover, entries } = await setUp(tests);
    tests.machine.directory.flipBit(valuesName(1), tests.valueBytesOf(1).length - 1);
    for (const each of entries) equal(await mover.move(each), each);
    const { files, unreadable } = await mover.finish();
    deepEqual([files, unreadable], [[], [1]]);
  });
});

test('the new files can be removed before or after finish()', async () => {
  for (const isFinished of [true, false]) {
    const tests = new TestValues();
    await tests.run(async () => {
      const { mover, entries } = await setUp(tests, 20);
      const before = await tests.disk.list();
      for (const each of entries) await mover.move(each);
      if (isFinished) await mover.finish();
      ok((await tests.disk.list()).length > before.length);
      await mover.remove();
      deepEqual(await tests.disk.list(), before);
    });
  }
});

test('a format 3 pointer is examined once and gains its expiry and prefix', async () => {
  const tests = new TestValues();
  await tests.run(async () => {
    const { others } = await setUp(tests);
    const expiryOf = (_: unknown, value: ByteSpan) => (value.view().equals(VALUES[0]!) ? 10 : 30);
    const filter = {
      ...NO_EXPIRY,
      expiryOf,
      strip: () => Buffer.from('stub'),
      prefixLengthOf: () => 4,
    };
    const stripper = new ExpiryStripper(filter, 20);
    const moves = { from: [], numbersFrom: 10, numbersCount: 1, fileBytesMax: 1e9 };
    const mover = new ValueMover(tests.disk, { ...moves, largeValueBytes: 100 }, stripper);
    const [dead, alive] = others.map((each) => ({ ...each, value: each.value.subarray(0, -2) }));
    ok(dead && alive && mover.needsRewrite(spanOf(dead)) && mover.needsRewrite(spanOf(alive)));
    equal(String((await mover.move(dead)).value), 'stub');
    const examined = await mover.move(alive);
    deepEqual(decodePointer(examined.value), decodePointer(alive.value));
    deepEqual(
      [metadataOfPointer(examined.value).expiresAt, mover.needsRewrite(spanOf(examined))],
      [30, false],
    );
    deepEqual((await mover.finish()).files, []);

    const fromOthers = { ...moves, from: [decodePointer(alive.value).file], largeValueBytes: 100 };
    const moved = await new ValueMover(tests.disk, fromOthers, stripper).move(examined);
    equal(decodePointer(moved.value).file, 10);
    deepEqual(metadataOfPointer(moved.value), { expiresAt: 30, prefix: Buffer.from('twot') });
  });
});

test('format 4 pointers gain their prefixes, a limited amount of values in each job', async (t) => {
  const tests = new TestValues();
  await tests.run(async () => {
    const { others } = await setUp(tests);
    const old = { ...others[0]!, value: others[0]!.value.subarray(0, -1) };
    const moves = { from: [], numbersFrom: 10, numbersCount: 1, fileBytesMax: 1e9 };
    const moverFor = (prefixLength: number) => {
      const filter = { ...NO_EXPIRY, prefixLengthOf: () => prefixLength };
      const stripper = new ExpiryStripper(filter, 20);
      return new ValueMover(tests.disk, { ...moves, largeValueBytes: 100 }, stripper);
    };
    for (const prefix of [4, 0].map((length) => VALUES[0]!.subarray(0, length))) {
      const mover = moverFor(prefix.length);
      ok(mover.needsRewrite(spanOf(old)));
      const examined = await mover.move(old);
      deepEqual(decodePointer(examined.value), decodePointer(old.value));
      deepEqual(metadataOfPointer(examined.value).prefix, prefix);
      ok(
        !mover.needsRewrite(spanOf(examined)),
        'a value is examined once, even if it has no prefix',
      );
      deepEqual((await mover.finish()).files, []);
    }

    t.mock.method(ValueFile.prototype, 'read', () => VALUES[0]);
    const pointer = { ...decodePointer(old.value), pieceBytes: EXAMINED_BYTES_MAX };
    const mover = moverFor(4);
    await mover.move({ ...old, value: encodePointer(pointer).subarray(0, -1) });
    ok(!mover.needsRewrite(spanOf(old)));
    await mover.finish();
  });
});
