import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { crc32 as zlibCrc32 } from 'node:zlib';
import { SimRandom } from '../../sim/world/sim-random.ts';
import { crc32, createFoldingCrc } from './checksum.ts';

test('the checksum equals that of zlib for any length, offset and seed', () => {
  const random = new SimRandom(1);
  const bytes = random.bytes(70_000);
  const nearLimits = [0, 1500, 16_350, 17_880, 32_740].flatMap((from) => {
    return Array.from({ length: 64 }, (_, more) => from + more);
  });
  const others = Array.from({ length: 500 }, () => random.between(0, 69_000));
  for (const length of [...nearLimits, ...others]) {
    const message = bytes.subarray(random.between(0, 1000)).subarray(0, length);
    const seed = random.pick([0, 0xffff_ffff, random.u32()]);
    equal(crc32(message, seed), zlibCrc32(message, seed), `${length} bytes, seed ${seed}`);
  }
});

test('this Node.js folds long messages', () => {
  ok(createFoldingCrc() !== undefined);
});

test('a process without WebAssembly does not fold', (t) => {
  const { WebAssembly } = globalThis as unknown as { WebAssembly: { Module(): void } };
  t.mock.method(WebAssembly, 'Module', () => {
    throw new RangeError('out of memory');
  });
  equal(createFoldingCrc(), undefined);
});
