import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { ByteSpan } from '../../../base/bytes.ts';
import { BlockIndex, DirectoryWriter, INDEX_BLOCKS } from './block-index.ts';
import { compactIndex, findInCompactIndex } from './compact-index.ts';

interface Block {
  readonly separator: Buffer;
  readonly gap: number;
  readonly length: number;
}

function encodeIndex(blocks: readonly Block[]): Buffer {
  const stored: Buffer[] = [];
  const writer = new DirectoryWriter((payload) => ({ offset: stored.push(payload), length: 1 }));
  let end = 0;
  for (const { gap, length, separator } of blocks) {
    writer.addBlock(separator, { offset: end + gap, length }, { marks: 0, sequenceMax: 1 });
    end += gap + length;
  }
  writer.endIndex();
  return stored[0] as Buffer;
}

/** Keys that are often prefixes of each other, and often share more than 15 bytes. */
const keys = fc
  .array(fc.constantFrom('\0', 'a', 'b', '\xff', 'a'.repeat(14), 'b'.repeat(140)), { maxLength: 5 })
  .map((parts) => parts.join(''));
const blocks = fc.record({
  text: keys,
  gap: fc.constantFrom(0, 0, 0, 1, 5_000, 2 ** 32),
  length: fc.oneof(fc.integer({ min: 4_000, max: 4_200 }), fc.integer({ min: 8, max: 2 ** 31 })),
});

test('a compact index finds the same block as the index', async () => {
  const lists = fc.uniqueArray(blocks, {
    selector: ({ text }) => text,
    minLength: 1,
    maxLength: 40,
  });
  const property = fc.property(lists, fc.array(keys, { maxLength: 30 }), (list, others) => {
    const payload = encodeIndex(
      list
        .map((block) => ({ ...block, separator: Buffer.from(block.text, 'latin1') }))
        .sort((one, other) => one.separator.compare(other.separator)),
    );
    const index = new BlockIndex().pointAt(payload);
    const compact = compactIndex(payload);
    const span = new ByteSpan();
    span.pointAt(Buffer.concat([Buffer.of(9), compact, Buffer.of(9)]), 1, compact.length);
    for (const text of [...others, ...list.map((block) => block.text)]) {
      const key = Buffer.from(text, 'latin1');
      const found = { offset: -1, length: -1 };
      findInCompactIndex(span, key, found);
      deepEqual(found, index.extent(index.find(key)));
    }
  });
  await fc.assert(property, { numRuns: 300 });
});

test('a compact index of numbered keys takes at most 8 bytes a block', () => {
  const list = Array.from({ length: INDEX_BLOCKS }, (_, at) => {
    const separator = Buffer.from(`\0\0\x07user:${100_000_000 + 65_537 * at}`.slice(0, -2));
    return { separator, gap: 0, length: 4_100 + ((37 * at) % 100) };
  });
  const { length } = compactIndex(encodeIndex(list));
  ok(length <= 8 * INDEX_BLOCKS, `${length} bytes`);
});
