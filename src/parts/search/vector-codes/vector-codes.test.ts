// Whether the bounds of distances are true for any vectors, and narrow for vectors like real ones.

import { deepEqual, equal, ok, throws } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { SimRandom } from '../../../../sim/world/sim-random.ts';
import { SearchFixture, toBlob, toHash } from '../../../../test/support/search-fixture.ts';
import { DocumentTable } from '../selection/document-table.ts';
import { joinVectors, METRICS, measureDistance, type VectorSpace } from '../vectors.ts';
import { WorkMeter } from '../work-meter.ts';
import { ROW } from './code-multiplier.ts';
import { DistanceBounds } from './distance-bounds.ts';
import { VectorCodes } from './vector-codes.ts';

type Shape = (random: SimRandom, at: number) => number;

const noise: Shape = (random) => random.unit() + random.unit() - 1;
const SHAPES = {
  noise,
  'a large common part': (random, at) => (at === 3 ? 200 : 3 * Math.sin(at)) + noise(random, at),
  'a few large elements': (random, at) => noise(random, at) * (at % 16 === 0 ? 4 : 1),
  bytes: (random) => random.between(0, 255),
  'mostly zeros': (random) => (random.chance(0.2) ? random.unit() : 0),
} satisfies Record<string, Shape>;
const EXTREME_SHAPES: readonly Shape[] = [
  () => 0,
  () => 1,
  (random) => random.pick([-1, 1]),
  (random, at) => 1e7 + noise(random, at),
  (random, at) => noise(random, at) * 10 ** random.between(-20, 17),
  ...[1e-320, 1e-160, 1e-42, 1e-22, 1e17, 1e30, 1e200].map(
    (factor): Shape =>
      (random, at) =>
        factor * noise(random, at),
  ),
  (random, at) => (at === 5 ? random.pick([Number.NaN, Number.POSITIVE_INFINITY]) : 1),
];

function createElements(random: SimRandom, shape: Shape, dimensions: number): number[] {
  return Array.from({ length: dimensions }, (_, at) => shape(random, at));
}

/** Writes and deletes vectors of two shapes, and returns how many distances were bounded. */
function checkBounds(random: SimRandom, space: VectorSpace, writes: number): number {
  const all = [...Object.values(SHAPES), ...EXTREME_SHAPES];
  const shapes = [random.pick(all), random.pick(all)];
  const create = (shape: Shape, count: number) =>
    joinVectors(
      space,
      Array.from({ length: count }, () => createElements(random, shape, space.dimensions)),
    );
  const vectors = new Map<number, ReturnType<typeof create>>();
  const codes = new VectorCodes(space, (number) => vectors.get(number));
  for (let write = 0; write < writes; write++) {
    const number = random.between(1, 150);
    codes.delete(number);
    vectors.delete(number);
    if (random.chance(0.1)) continue;
    const shape = shapes[Number(random.chance(write < writes / 2 ? 0.05 : 0.95))] as Shape;
    vectors.set(number, create(shape, random.pick([1, 1, 1, 3])));
    codes.add(number);
  }
  let boundedCount = 0;
  const stored = [...vectors].sort(([one], [other]) => one - other);
  const known = random.pick(stored)[1].slice(0, space.dimensions);
  for (const query of [known, ...[...shapes, noise].map((shape) => create(shape, 1))]) {
    const bounds = new DistanceBounds(codes, query, new WorkMeter());
    for (const [number, joined] of stored) {
      const lower = bounds.findLower(number);
      const upper = bounds.findUpper(number);
      if (Number.isNaN(lower) && Number.isNaN(upper)) continue;
      const distance = measureDistance(space, query, joined);
      ok(lower <= distance && distance <= upper, `${lower} ≤ ${distance} ≤ ${upper}`);
      boundedCount += 1;
    }
  }
  for (const number of vectors.keys()) codes.delete(number);
  deepEqual([codes.isEmpty, codes.bufferBytes], [true, 4 * space.dimensions]);
  return boundedCount;
}

test('every distance is within its bounds, while vectors are replaced and the center moves', () => {
  const random = new SimRandom(1);
  let boundedCount = 0;
  for (let round = 0; round < 150; round++) {
    const space: VectorSpace = {
      elementType: random.pick(['FLOAT32', 'FLOAT64']),
      metric: random.pick(METRICS),
      dimensions: random.pick([16, 17, 32, 45, 64]),
    };
    boundedCount += checkBounds(random, space, random.between(20, 500));
  }
  ok(boundedCount > 40_000, `${boundedCount} distances had bounds`);
});

test('canary: the check detects rows that understate their error', (t) => {
  const { setFloat64 } = DataView.prototype;
  t.mock.method(
    DataView.prototype,
    'setFloat64',
    function (this: DataView, at: number, value: number) {
      setFloat64.call(this, at, at === ROW.error ? value / 4 : value, true);
    },
  );
  const random = new SimRandom(1);
  const space: VectorSpace = { elementType: 'FLOAT32', metric: 'L2', dimensions: 16 };
  throws(() => {
    for (let round = 0; round < 20; round++) checkBounds(random, space, 100);
  }, /≤/);
});

test('the products of long vectors do not overflow, and their block is read in parts', () => {
  for (const dimensions of [516, 517, 4_000, 32_768]) {
    const space: VectorSpace = { elementType: 'FLOAT32', metric: 'IP', dimensions };
    const createVector = (element: number) => new Float32Array(dimensions).fill(element);
    const codes = new VectorCodes(space, (number) => createVector(number - 10));
    for (let number = 0; number < 20; number++) codes.add(number);
    const bounds = new DistanceBounds(codes, createVector(1), new WorkMeter());
    for (let number = 0; number < 20; number++) {
      const distance = 1 - dimensions * (number - 10);
      const lower = bounds.findLower(number);
      const upper = bounds.findUpper(number);
      ok(lower <= distance && distance <= upper && upper - lower < 1, `${lower} to ${upper}`);
    }
  }
});

const DIMENSIONS = 48;
const DOCUMENTS = 4_000;

function fill(fixture: SearchFixture, random: SimRandom, shape: Shape): void {
  for (let number = 0; number < DOCUMENTS; number++) {
    fixture.put(`k${number}`, toHash({ v: toBlob(...createElements(random, shape, DIMENSIONS)) }));
  }
}

function createFixture(metric: string): SearchFixture {
  return new SearchFixture(
    `SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM ${DIMENSIONS} DISTANCE_METRIC ${metric}`,
  );
}

/** A query reads a document in order to measure it. */
function countReads(t: TestContext, search: () => void): number {
  const getDocument = t.mock.method(DocumentTable.prototype, 'getDocument');
  search();
  const count = getDocument.mock.callCount();
  getDocument.mock.restore();
  return count;
}

function checkFewAreMeasured(t: TestContext, fixture: SearchFixture, elements: number[]): void {
  const options = ['DIALECT 2 PARAMS 2 v', toBlob(...elements)];
  let radius = 0;
  const nearestReads = countReads(t, () => {
    const rows = fixture.search('*=>[KNN 10 @v $v]', ...options).listRows();
    radius = rows[9]?.distances[0] as number;
  });
  // The page keeps 74 spare hits, and reads each hit once more.
  const measured = nearestReads - 84;
  ok(measured >= 84 && measured < 200, `KNN has measured ${measured} vectors`);
  if (radius < 0) return;
  const rangeReads = countReads(t, () => {
    equal(fixture.search(`@v:[VECTOR_RANGE ${radius} $v]`, ...options, 'LIMIT 0 0').total, 10);
  });
  ok(rangeReads < 50, `VECTOR_RANGE has measured ${rangeReads} vectors`);
}

for (const [at, [name, shape]] of Object.entries(SHAPES).entries()) {
  const metric = METRICS[(at + 1) % METRICS.length] as string;
  test(`a search by ${metric} measures few of the vectors with ${name}`, (t) => {
    const random = new SimRandom(name);
    const fixture = createFixture(metric);
    fill(fixture, random, shape);
    checkFewAreMeasured(t, fixture, createElements(random, shape, DIMENSIONS));
  });
}

test('the bounds become narrow again when another model replaces all vectors', (t) => {
  const random = new SimRandom(2);
  const fixture = createFixture('L2');
  const moved: Shape = (_, at) => 500 * Math.cos(at) + noise(random, at);
  fill(fixture, random, SHAPES['a large common part']);
  const bytes = fixture.index.vectorBytes;
  fill(fixture, random, moved);
  checkFewAreMeasured(t, fixture, createElements(random, moved, DIMENSIONS));
  ok(fixture.index.vectorBytes < 1.01 * bytes, 'the memory of the codes is used again');
  for (let number = 0; number < DOCUMENTS; number++) {
    if (number % 10 > 0) fixture.delete(`k${number}`);
  }
  ok(fixture.index.vectorBytes < 0.17 * bytes, 'scattered deletes return memory');
  for (const key of [...fixture.index.keys()]) fixture.delete(key);
  equal(fixture.index.vectorBytes, 0);
});
