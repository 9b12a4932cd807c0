// How the work of queries grows with the index, and whether its count of memory is true.

import { equal, ok } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { SearchFixture, toBlob, toHash, type Word } from '../../../test/support/search-fixture.ts';
import { finish } from '../datatypes/steps.ts';
import { WorkMeter } from './work-meter.ts';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

function fill({ index }: SearchFixture, from: number, to: number, fieldsOf: FieldsOf): void {
  for (let number = from; number < to; number++) {
    finish(index.put(`document:${number}`, toHash(fieldsOf(number))));
  }
}

type FieldsOf = (number: number) => Record<string, Word>;

function countWork(t: TestContext, fixture: SearchFixture, query: string): number {
  const charge = t.mock.method(WorkMeter.prototype, 'charge');
  equal(fixture.search(query, 'LIMIT 0 0 DIALECT 2').total, 10, query);
  const units = charge.mock.calls.reduce((sum, call) => sum + call.arguments[0], 0);
  charge.mock.restore();
  return units;
}

test('a query with ten results costs the same with 10,000 documents as with 100,000', (t) => {
  const fixture = new SearchFixture('SCHEMA group TAG kind TAG n NUMERIC text TEXT at GEO');
  const fieldsOf: FieldsOf = (n) => {
    const group = `g${Math.floor(n / 10)}x`;
    // The groups lie on a grid with a spacing of 1 km, and their members are 1 m apart.
    const at = `${(Math.floor(n / 10) % 30) / 100},${Math.floor(n / 300) / 100 + (n % 10) / 1e5}`;
    return { group, kind: 'same', n, text: `common ${group}`, at };
  };
  const queries = [
    '@group:{g77x}',
    '@kind:{same} @n:[-inf +inf] -@group:{g1x} common @group:{g77x}',
    '@n:[770 779] @kind:{same}',
    'g77x* | missing',
    '@at:[0.1 0.1 100 m]',
    '@at:[0 0 inf km] @group:{g77x}',
  ];
  fill(fixture, 0, 10_000, fieldsOf);
  const small = queries.map((query) => countWork(t, fixture, query));
  fill(fixture, 10_000, 100_000, fieldsOf);
  for (const [at, query] of queries.entries())
    equal(countWork(t, fixture, query), small[at], query);

  for (const query of ['*', '-missing', '*7x', '@n:[0 inf]']) {
    const steps = fixture.index.search(fixture.parse(query), { nowMs: 0 });
    ok([...steps].length >= 10, `${query} pauses often`);
  }
});

/** A few words are common and most are rare, as in prose. */
function createText(number: number, words: number): string {
  const ranks = Array.from({ length: words }, (_, at) => {
    const share = (Math.imul(number * words + at + 1, 0x9e37_79b1) >>> 0) / 2 ** 32;
    return Math.floor(20_000 ** share);
  });
  return ranks.map((rank) => `w${rank.toString(36)}${rank % 3 === 0 ? 'ating' : ''}`).join(' ');
}

function measureMemory(): number {
  collectGarbage();
  collectGarbage();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}

const SHAPES: Record<string, FieldsOf> = {
  'id TAG kind TAG': (n) => ({ id: `Customer-${n}-of-the-shop`, kind: `k${n % 7}` }),
  'at NUMERIC price NUMERIC': (n) => ({ at: 1e12 + n, price: (n % 5_000) / 8 }),
  'text TEXT': (n) => ({ text: createText(n, 30) }),
  'v VECTOR FLAT 6 TYPE FLOAT32 DIM 128 DISTANCE_METRIC IP': (n) => ({
    v: toBlob(...new Array<number>(128).fill(n)),
  }),
};

for (const [schema, fieldsOf] of Object.entries(SHAPES)) {
  test(`the counted memory of ${schema} is that of the heap, also after overwrites`, () => {
    const count = 20_000;
    const before = measureMemory();
    const fixture = new SearchFixture(`SCHEMA ${schema}`);
    for (const round of [0, 1]) {
      fill(fixture, 0, count, (number) => fieldsOf(round * count + number));
      const ratio = fixture.index.memoryBytes / (measureMemory() - before);
      ok(ratio > 0.85 && ratio < 1.25, `the count is ${ratio.toFixed(2)} times the real memory`);
    }
    const full = fixture.index.memoryBytes;
    for (const key of [...fixture.index.keys()]) fixture.delete(key);
    ok(fixture.index.memoryBytes < 0.1 * full && fixture.index.memoryBytes >= 0);
  });
}
