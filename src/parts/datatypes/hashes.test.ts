// What a comparison with a server cannot show about expiring fields: their expiry at any moment,
// scans during changes, and the number of pages that an operation uses.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SimRandom } from '../../../sim/world/sim-random.ts';
import { MemoryPages, TINY_PAGES } from '../../../test/support/datatypes/test-pages.ts';
import { checkTrees } from '../../../test/support/datatypes/test-tree-check.ts';
import { Collection } from './collection.ts';
import { DEFAULT_ENCODING_LIMITS } from './encoding-limits.ts';
import { ExpiringFields } from './expiring-fields.ts';
import { Hash } from './hashes.ts';
import { decodeHead, encodeHead } from './head.ts';

const VALUE = Buffer.from('v');
const LIMITS = { ...DEFAULT_ENCODING_LIMITS, hashEntries: 8 };
const nameOf = (number: number) => Buffer.from(`f${number}`);

test('a hash agrees with a map while fields expire, also if the clock steps back', () => {
  const random = new SimRandom(1);
  const pages = new MemoryPages();
  const model = new Map<string, { value: string; expiresAt: number | undefined }>();
  let head = Collection.create('hash', pages, TINY_PAGES).save();
  let nowMs = 1_000;
  let expiredMax = 0;
  for (let step = 0; step < 3_000; step++) {
    const collection = Collection.open(head, pages, TINY_PAGES);
    nowMs += random.chance(0.01) ? random.pick([-30, 30, 99]) : random.between(0, 1);
    const due = [...model].filter(([, { expiresAt = Infinity }]) => expiresAt <= nowMs);
    for (const [name] of due) model.delete(name);
    if (collection.expiries !== undefined) {
      const fields = new ExpiringFields(collection);
      assert.equal(fields.expire(nowMs), due.length > 0);
      if (random.chance(0.1)) fields.free(3);
    }
    const expiredCount = collection.expiries?.expiredCount ?? 0;
    expiredMax = Math.max(expiredMax, expiredCount);
    const hash = new Hash(collection, LIMITS);
    const [name, value] = [nameOf(random.between(0, 60)), `${step}`];
    const change = random.pick(['expiring', 'expiring', 'expiring', 'lasting', 'delete', 'none']);
    if (change === 'delete') assert.equal(hash.delete(name), model.delete(`${name}`));
    else if (change === 'lasting') {
      const added = hash.setAll([{ key: name, value: Buffer.from(value) }]);
      assert.equal(added, model.has(`${name}`) ? 0 : 1);
      model.set(`${name}`, { value, expiresAt: undefined });
    } else if (change === 'expiring') {
      const wantedMs = nowMs + random.between(1, 80);
      hash.set(name, Buffer.from(value), wantedMs);
      const expiresAt = hash.find(name)?.expiresAt as number;
      assert.ok(expiresAt === wantedMs || (expiredCount > 0 && expiresAt > wantedMs));
      model.set(`${name}`, { value, expiresAt });
    }
    assert.equal(hash.size, model.size);
    assert.equal(hash.get(name)?.toString(), model.get(`${name}`)?.value);
    const middle = random.between(0, hash.size);
    const all = [...hash.slice(0, middle), ...hash.slice(middle)];
    const found = all.map(
      ({ key, value, expiresAt }) => [`${key}`, { value: `${value}`, expiresAt }] as const,
    );
    assert.deepEqual(new Map(found), model);
    if (middle < all.length) assert.deepEqual(hash.pick([middle, 0]), [all[middle], all[0]]);
    head = collection.save();
    assert.equal(checkTrees(head, (page) => pages.read(page)).size, pages.stored.size);
  }
  assert.ok(expiredMax > 5, 'expired fields have stayed in the trees');
});

test('a scan returns each field once, while fields gain and lose expiries', () => {
  for (const format of [1, 2] as const) {
    const pages = new MemoryPages();
    const empty = decodeHead(Collection.create('hash', pages).save());
    const collection = Collection.open(encodeHead({ ...empty, format }), pages, TINY_PAGES);
    const hash = new Hash(collection, LIMITS);
    const names = Array.from({ length: 300 }, (_, number) => nameOf(number));
    for (const [at, name] of names.entries()) {
      hash.set(name, VALUE, at % 2 === 0 ? 9 : undefined);
      hash.set(nameOf(1_000 + at), VALUE, 5);
    }
    new ExpiringFields(collection).expire(5);
    assert.equal(decodeHead(collection.save()).format, format);
    const seen: string[] = [];
    for (let cursor = 0, steps = 0; steps === 0 || cursor !== 0; steps++) {
      const step = hash.scan(cursor, 10);
      seen.push(...step.elements.map(({ key }) => `${key}`));
      cursor = step.cursor;
      for (const name of names.filter((_, at) => at % 7 === steps % 7)) {
        hash.set(name, VALUE, hash.find(name)?.expiresAt === undefined ? 9 : undefined);
      }
    }
    assert.deepEqual(seen.sort(), names.map(String).sort());
  }
});

test('a hash that has lost its last expiry is stored like one that never had any', () => {
  const headAfter = (...expiries: (number | undefined)[]) => {
    const collection = Collection.create('hash', new MemoryPages());
    for (const expiresAt of expiries) new Hash(collection).set(nameOf(1), VALUE, expiresAt);
    return collection.save().toString('hex');
  };
  assert.equal(headAfter(undefined), '0200000100010506010201663176');
  assert.equal(headAfter(9, undefined), headAfter(undefined));
});

test('any number of fields expires with a few pages, and writes free them', () => {
  const pages = new MemoryPages();
  const collection = Collection.create('hash', pages);
  const hash = new Hash(collection);
  for (let number = 0; number < 20_000; number++) hash.set(nameOf(number), VALUE, 1 + number);
  collection.save();
  pages.reads = pages.writes = 0;
  new ExpiringFields(collection).expire(19_000);
  assert.equal(hash.size, 1_000);
  assert.equal(hash.get(nameOf(5)), undefined);
  collection.save();
  assert.ok(pages.reads < 12 && pages.writes === 0, `${pages.reads} reads, ${pages.writes} writes`);
  for (let number = 0; number < 500; number++) hash.set(nameOf(-number - 1), VALUE, 30_000);
  assert.equal(collection.expiries?.expiredCount, 18_000);
});
