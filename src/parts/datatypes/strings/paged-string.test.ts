import { deepEqual, equal, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { MemoryPages } from '../../../../test/support/datatypes/test-pages.ts';
import { mutants, readOrExpectedError } from '../../../../test/support/inputs/test-fuzz.ts';
import { type Edit, evaluateEdit, listReadRanges } from './edit.ts';
import type { NextValue } from './edited.ts';
import { cutExcerpt } from './excerpt.ts';
import { CHUNK_BYTES, PagedString, StringBuilder } from './paged-string.ts';

/** Offsets around the edges of chunks and of index pages. */
const offset = fc
  .tuple(fc.constantFrom(0, 1, 2, 63, 64, 65, 128), fc.integer({ min: -9, max: 9 }))
  .map(([chunk, distance]) => Math.max(0, chunk * CHUNK_BYTES + distance));
const bit = fc.tuple(offset, fc.nat(7)).map(([byte, within]) => 8 * byte + within);
const text = fc
  .tuple(fc.constantFrom('\0', 'x', 'ab\0'), fc.constantFrom(1, 7, CHUNK_BYTES))
  .map(([unit, count]) => unit.repeat(count));
const field = fc.tuple(
  fc.constantFrom('SET', 'INCRBY'),
  fc.constantFrom('u3', 'i64'),
  bit,
  fc.integer(),
);
const edit = fc.oneof(
  text.map((tail) => editOf('append', [tail])),
  fc.tuple(offset, text).map((words) => editOf('set-range', words)),
  fc.tuple(bit, fc.nat(1)).map((words) => editOf('set-bit', words)),
  fc.array(field, { minLength: 1, maxLength: 4 }).map((all) => editOf('bit-field', all.flat())),
);
const index = fc.oneof(
  offset,
  offset.map((each) => -1 - each),
);
const ranges = fc.array(fc.record({ start: index, end: index }), { maxLength: 3 });

function editOf(name: Edit['name'], words: readonly (string | number)[]): Edit {
  return { kind: 'edit', name, words: words.map((word) => Buffer.from(String(word))) };
}

test('a paged string answers and changes like a flat buffer', async () => {
  const property = fc.property(fc.array(fc.tuple(edit, ranges), { maxLength: 12 }), (steps) => {
    const pages = new MemoryPages();
    let paged = PagedString.EMPTY;
    let flat: Buffer = Buffer.alloc(0);
    for (const [change, wanted] of steps) {
      const expected = evaluateEdit(change, { value: flat, expiresAt: 0 });
      const before = paged.read(listReadRanges(change), pages);
      const { answer, next } = evaluateEdit(change, { ...before, expiresAt: 0 });
      deepEqual(answer, expected.answer);
      const { length, patch } = next as Required<NextValue>;
      paged = new PagedString(paged.edit(length, patch, pages));
      flat = (expected.next as NextValue).make();
      ok(paged.read(undefined, pages).value.equals(flat));
      ok(paged.read(wanted, pages).value.equals(cutExcerpt(flat, wanted).value));
    }
  });
  await fc.assert(property);
});

test('a builder that follows all edits ends with the bytes of its last head', async () => {
  const steps = fc.array(fc.tuple(edit, fc.nat(4)), { maxLength: 8 });
  const property = fc.property(steps, fc.option(ranges, { nil: undefined }), (edits, wanted) => {
    const pages = new MemoryPages();
    let paged = PagedString.EMPTY;
    let flat: Buffer = Buffer.alloc(0);
    const builder = new StringBuilder(paged, wanted);
    for (const [change, absent] of edits) {
      const next = evaluateEdit(change, { value: flat, expiresAt: 0 }).next as Required<NextValue>;
      paged = new PagedString(paged.edit(next.length, next.patch, pages));
      flat = next.make();
      builder.follow(paged);
      builder.fill((page) => (page === absent ? undefined : pages.read(page)));
    }
    ok(builder.finishFrom(pages).value.equals(wanted ? cutExcerpt(flat, wanted).value : flat));
  });
  await fc.assert(property);
});

test('a head rejects the pages of a later edit', () => {
  const pages = new MemoryPages();
  const first = new PagedString(PagedString.EMPTY.edit(9, (value) => value.set([1], 0), pages));
  first.edit(9, (value) => value.set([2], 0), pages);
  throws(() => first.read(undefined, pages), { code: 'CORRUPTION' });
});

test('zeros take no pages, apart from the first chunk and its index page', (t) => {
  const pages = new MemoryPages();
  const write = t.mock.method(pages, 'write');
  PagedString.EMPTY.edit(1e6, (value) => value.set(Buffer.alloc(500_000), 0), pages);
  equal(write.mock.callCount(), 2);
});

test('a damaged head or page is read or rejected', async () => {
  const pages = new MemoryPages();
  const head = PagedString.EMPTY.edit(9_000, (value) => value.set([1, 2, 3], 0), pages);
  const nodes = [head, pages.read(1), pages.read(2)];
  const property = fc.property(mutants(nodes), fc.nat(2), (damaged, at) => {
    const all = nodes.with(at, damaged);
    const read = () =>
      new StringBuilder(new PagedString(all[0]!), [{ start: 1, end: 5_000 }]).fill(
        (page) => all[page],
      );
    readOrExpectedError(read, ['BAD_BYTES']);
  });
  await fc.assert(property, { numRuns: 1_000 });
});
