import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { BlockCache, type TableCache } from './block-cache.ts';

const block = (fill: string) => Buffer.alloc(800, fill);
/** Creates a cache with room for `blocks` blocks of 800 bytes and their headers. */
const roomFor = (blocks: number) => new BlockCache(816 * blocks);

test('a block that was hit survives one eviction', () => {
  const cache = roomFor(4);
  const table = cache.forTable(1, 1001);
  const present = () => [0, 1, 2, 3, 4, 5, 6, 7].filter((n) => table.has(n)).join('');
  for (const n of [0, 1, 2, 3]) table.put(n, block(String(n)));
  table.get(0);
  table.get(2);
  table.peek(3);
  table.put(4, block('4'));
  equal(present(), '024');
  deepEqual(table.get(2), block('2'));
  table.put(5, block('5'));
  table.put(6, block('6'));
  equal(present(), '26');
  equal(cache.stats().bytes, 2 * 816);
});

test('cached blocks stay intact through evictions, drops and limit changes', () => {
  const cache = new BlockCache(400_000);
  const tables = [1, 2, 3].map((number) => cache.forTable(number, 200));
  const bytesOf = (table: number, n: number) =>
    Buffer.alloc(1 + ((n * 997) % 6000), `${table}:${n}`);
  let limit = 400_000;
  for (let step = 0; step < 6000; step++) {
    const at = step % 3;
    const table = tables[at] as TableCache;
    const n = (step * step) % (step % 2 === 0 ? 13 : 199);
    const cached = table.get(n);
    if (cached === undefined) table.put(n, bytesOf(at, n));
    else ok(cached.equals(bytesOf(at, n)), `step ${step}`);
    if (step % 701 === 0) {
      cache.drop(table.number);
      tables[at] = cache.forTable(table.number, 200);
    }
    if (step % 500 === 0) {
      limit = (step * 7919) % 500_000;
      cache.limitTo(limit);
    }
    ok(cache.allocatedBytes <= Math.min(limit, 400_000));
  }
  const { hits, misses, blocks } = cache.stats();
  ok(hits > 1000 && misses > 1000, `${hits} hits, ${misses} misses`);
  equal(blocks, tables.flatMap(({ addresses }) => [...addresses].filter(Boolean)).length);
});

test('the size limit holds for any block size, and oversized blocks are skipped', () => {
  const cache = new BlockCache(10_000);
  const table = cache.forTable(1, 1001);
  let kept = 0;
  for (let n = 0; n < 500; n++) {
    table.put(n, Buffer.alloc((n * 37) % 3000));
    if (n % 3 === 0) table.get((n * 7) % (n + 1));
    ok(cache.stats().bytes <= 10_000);
    kept = cache.stats().blocks;
  }
  ok(kept >= 2);
  table.put(1000, Buffer.alloc(10_000));
  equal(table.peek(1000), undefined);
  equal(cache.stats().blocks, kept);
});

test("tables have separate blocks, and a drop removes only one table's blocks", () => {
  const cache = roomFor(10);
  const [one, two] = [cache.forTable(1, 1001), cache.forTable(2, 40)];
  for (const n of [0, 1, 2]) {
    one.put(n, block('1'));
    two.put(n, block('2'));
  }
  equal(two.get(0)?.toString('latin1', 0, 1), '2');
  cache.drop(1);
  cache.drop(1);
  deepEqual([one.peek(0), two.peek(2)?.length], [undefined, 800]);
  one.put(0, block('x'));
  equal(cache.stats().blocks, 3);
  equal(cache.stats().hits, 1);
  for (let n = 10; n < 23; n++) two.put(n, block('2'));
  equal(cache.stats().blocks, 10);
});
