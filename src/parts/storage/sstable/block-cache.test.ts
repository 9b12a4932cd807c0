import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { ByteSpan } from '../../../base/bytes.ts';
import { BlockCache, type TableCache } from './block-cache.ts';

const block = (fill: string) => Buffer.alloc(800, fill);
/** Creates a cache with room for `blocks` blocks of 800 bytes and their headers. */
const roomFor = (blocks: number) => new BlockCache(816 * blocks);

/** Returns a block, which then survives `turns` evictions. */
function get(table: TableCache, number: number, turns = 1): Buffer | undefined {
  const span = new ByteSpan();
  return table.find(number, turns, span) ? span.view() : undefined;
}

test('a block survives as many evictions as it has turns', () => {
  const table = roomFor(4).addTable();
  table.put(0, block('0'), { isMetadata: false, turns: 3 });
  let puts = 0;
  while (table.has(0)) table.put(++puts, block('x'));
  // Each eviction makes room for three blocks.
  equal(puts, 3 * 4 + 1);
});

test('a block that was hit survives one eviction', () => {
  const cache = roomFor(4);
  const table = cache.addTable();
  const present = () => [0, 1, 2, 3, 4, 5, 6, 7].filter((n) => table.has(n)).join('');
  for (const n of [0, 1, 2, 3]) table.put(n, block(String(n)));
  get(table, 0);
  get(table, 2);
  get(table, 3, 0);
  table.put(4, block('4'));
  equal(present(), '024');
  deepEqual(get(table, 2), block('2'));
  table.put(5, block('5'));
  table.put(6, block('6'));
  equal(present(), '26');
  equal(cache.stats().bytes, 2 * 816);
});

test('cached blocks stay intact through evictions, drops and limit changes', () => {
  const cache = new BlockCache(400_000);
  const tables = [1, 2, 3].map(() => cache.addTable());
  const bytesOf = (table: number, n: number) =>
    Buffer.alloc(1 + ((n * 997) % 6000), `${table}:${n}`);
  let limit = 400_000;
  for (let step = 0; step < 6000; step++) {
    const at = step % 3;
    const table = tables[at] as TableCache;
    const n = (step * step) % (step % 2 === 0 ? 13 : 199);
    const cached = get(table, n);
    if (cached === undefined) table.countMiss();
    else table.countHit();
    if (cached === undefined) table.put(n, bytesOf(at, n), { isMetadata: n % 3 > 0, turns: 0 });
    else ok(cached.equals(bytesOf(at, n)), `step ${step}`);
    if (step % 701 === 0) {
      table.drop();
      tables[at] = cache.addTable();
    }
    if (step % 500 === 0) {
      limit = (step * 7919) % 500_000;
      cache.limitTo(limit);
    }
    ok(cache.allocatedBytes <= Math.min(limit, 400_000));
  }
  const { hits, misses, blocks } = cache.stats();
  ok(hits > 1000 && misses > 1000, `${hits} hits, ${misses} misses`);
  const numbers = Array.from({ length: 200 }, (_, n) => n);
  equal(blocks, tables.flatMap((table) => numbers.filter((n) => table.has(n))).length);
});

test('the size limit holds for any block size, and oversized blocks are skipped', () => {
  const cache = new BlockCache(10_000);
  const table = cache.addTable();
  let kept = 0;
  for (let n = 0; n < 500; n++) {
    table.put(n, Buffer.alloc((n * 37) % 3000));
    if (n % 3 === 0) get(table, (n * 7) % (n + 1));
    ok(cache.stats().bytes <= 10_000);
    kept = cache.stats().blocks;
  }
  ok(kept >= 2);
  table.put(1000, Buffer.alloc(10_000));
  equal(get(table, 1000, 0), undefined);
  equal(cache.stats().blocks, kept);
});

test("tables have separate blocks, and a drop removes only one table's blocks", () => {
  const cache = roomFor(10);
  const [one, two] = [cache.addTable(), cache.addTable()];
  for (const n of [0, 1, 2]) {
    one.put(n, block('1'));
    two.put(n, block('2'));
  }
  equal(get(two, 0)?.toString('latin1', 0, 1), '2');
  one.drop();
  one.drop();
  deepEqual([get(one, 0, 0), get(two, 2, 0)?.length], [undefined, 800]);
  one.put(0, block('x'));
  equal(cache.stats().blocks, 3);
  for (let n = 10; n < 23; n++) two.put(n, block('2'));
  equal(cache.stats().blocks, 10);
});

const METADATA = { isMetadata: true, turns: 3 };
const MIB = 1024 * 1024;
const upTo = (count: number) => Array.from({ length: count }, (_, n) => n);
const bytesOf = (n: number) => Buffer.alloc(500 + (n % 600), `${n},`);

test('blocks never displace metadata, which leaves them a sixteenth of the cache', () => {
  const cache = new BlockCache(MIB);
  const [metadata, blocks] = [cache.addTable(), cache.addTable()];
  for (const n of upTo(1_100)) {
    metadata.put(n, bytesOf(n), METADATA);
    for (const each of upTo(5)) blocks.put(5 * n + each, block('x'));
  }
  for (const n of upTo(1_100)) deepEqual(get(metadata, n, 0), bytesOf(n));
  for (const n of upTo(5_000)) metadata.put(n, bytesOf(n), METADATA);
  ok(!cache.hasRoomForMetadata(0) && metadata.bytes <= (15 / 16) * MIB);
  for (const n of upTo(50)) blocks.put(10_000 + n, block('x'));
  ok(blocks.has(10_049) && cache.allocatedBytes <= MIB);
});

test('the metadata of dropped tables makes room for metadata and for blocks', () => {
  const cache = new BlockCache(MIB);
  const kept = cache.addTable();
  for (let round = 0; round < 10; round++) {
    const dropped = cache.addTable();
    for (const n of upTo(800)) {
      dropped.put(n, bytesOf(n), METADATA);
      if (n % 40 === round) kept.put(n, bytesOf(n), { ...METADATA, turns: 0 });
    }
    dropped.drop();
  }
  const blocks = cache.addTable();
  for (const n of upTo(10_000)) blocks.put(n, block('x'));
  ok(blocks.bytes > MIB / 2, `${blocks.bytes} bytes of blocks`);
  for (const n of upTo(800)) deepEqual(get(kept, n), n % 40 < 10 ? bytesOf(n) : undefined);
  cache.limitTo(MIB / 2);
  equal(kept.blocks, 200);
  cache.limitTo(0);
  deepEqual([cache.stats().bytes, cache.allocatedBytes], [0, 0]);
});
