import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { hasCode } from '../../base/errors.ts';
import { decodeHead, encodeHead, type Head, IS_HASHED } from './head.ts';

const SIZES = [0, 1, 127, 128, 16_384, 2 ** 40];

function headWith(treeCount: number, metadata: Buffer): Head {
  const roots = SIZES.slice(SIZES.length - treeCount).map((size, at) => {
    return { node: Buffer.alloc(1 + 50 * at, at), count: size, bytes: 3 * size };
  });
  const expiries = treeCount === 3 ? { nextMs: 1, lastMs: 2, expiredCount: 3 } : undefined;
  return {
    format: 2,
    type: 'hash',
    encoding: 'listpack',
    expiries,
    nextPage: 300,
    metadata,
    roots,
  };
}

const HEADS = [Buffer.alloc(0), IS_HASHED, Buffer.of(2), Buffer.alloc(200, 1)].flatMap((metadata) =>
  SIZES.map((_, treeCount) => headWith(treeCount, metadata)),
);

test('a head is decoded as it was encoded, with any number of trees', () => {
  for (const head of HEADS) deepEqual(decodeHead(encodeHead(head, 2), 2), head);
});

test('a truncated head is refused, unless it ends between two trees', () => {
  for (const head of HEADS) {
    const bytes = encodeHead(head);
    for (let length = 0; length < bytes.length; length++) {
      const truncated = bytes.subarray(0, length);
      try {
        deepEqual(encodeHead(decodeHead(truncated)), truncated);
      } catch (error) {
        ok(hasCode(error, 'BAD_BYTES'), error as Error);
      }
    }
  }
});
