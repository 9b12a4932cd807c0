// Compares random queries with a scan of a model, while documents are written, replaced, deleted,
// saved and loaded. The model has its own rules: each query is generated as a text and a predicate.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { SearchFixture, toBlob, toHash, toJson } from '../../../test/support/search-fixture.ts';
import { finish } from '../datatypes/steps.ts';
import { SearchIndex } from './search-index.ts';

const STEMS = {
  walk: 'walk',
  walks: 'walk',
  walking: 'walk',
  wall: 'wall',
  cats: 'cat',
  cat: 'cat',
  stalk: 'stalk',
} as const;
const STOP_WORD = 'the';
const MAP_LATITUDE_MAX = 85.05112878;
const EARTH_RADIUS_METERS = 6372797.560856;

type Word = keyof typeof STEMS;

type Place = readonly [longitude: number, latitude: number];

interface Item {
  readonly words: readonly (Word | typeof STOP_WORD)[];
  readonly tags: readonly string[];
  readonly size: number | undefined;
  readonly point: readonly [number, number] | undefined;
  /** A hash has at most one place. */
  readonly places: readonly Place[];
}

interface Filter {
  readonly text: string;
  matches(item: Item): boolean;
}

const word = fc.constantFrom(...(Object.keys(STEMS) as Word[]));
const tag = fc.constantFrom('red', 'Red', 'rose', 'blue', 'dark blue', 'a-b', 'x', 'y', 'z');
const small = fc.integer({ min: -8, max: 8 });
const point = fc.tuple(small, small);
const longitude = fc.oneof(
  fc.constantFrom(-180, -179.999, 0, 179.999, 180),
  fc.integer({ min: -18_000, max: 18_000 }).map((hundredths) => hundredths / 100),
);
const latitude = fc.oneof(
  fc.constantFrom(-MAP_LATITUDE_MAX, -85, 0, 85, MAP_LATITUDE_MAX),
  fc.integer({ min: -8_500, max: 8_500 }).map((hundredths) => hundredths / 100),
);
const place: fc.Arbitrary<Place> = fc.tuple(longitude, latitude);
const center = fc.tuple(longitude, fc.oneof(latitude, latitude, fc.constantFrom(-90, -88, 87, 90)));
const radiusMeters = fc.oneof(
  fc.integer({ min: 0, max: 25 }).map((exponent) => 2 ** exponent),
  fc.integer({ min: 1, max: 210 }).map((count) => count * 100_000),
);
const item: fc.Arbitrary<Item> = fc.record({
  words: fc.array(fc.oneof(word, word, fc.constant(STOP_WORD)), { maxLength: 4 }),
  tags: fc.array(tag, { maxLength: 2 }),
  size: fc.option(small, { nil: undefined }),
  point: fc.option(point, { nil: undefined }),
  places: fc.array(place, { maxLength: 2 }),
});

function measure(from: readonly number[], to: readonly number[]): number {
  return (from[0]! - to[0]!) ** 2 + (from[1]! - to[1]!) ** 2;
}

/** Computes the Levenshtein distance with the table of Wagner and Fischer. */
function countEdits(from: string, to: string): number {
  let row = Array.from({ length: to.length + 1 }, (_, at) => at);
  for (const letter of from) {
    const next = [row[0]! + 1];
    for (const [at, other] of [...to].entries()) {
      next.push(Math.min(next[at]! + 1, row[at + 1]! + 1, row[at]! + Number(letter !== other)));
    }
    row = next;
  }
  return row.at(-1)!;
}

/** Moves a coordinate to the center of its cell, as Redis does. */
function snap(degrees: number, limit: number): number {
  const width = (2 * limit) / 2 ** 26;
  return Math.min(
    limit,
    (Math.floor(((degrees + limit) / (2 * limit)) * 2 ** 26) + 0.5) * width - limit,
  );
}

/** Measures the angle between two vectors in space, whereas the index uses the haversine. */
function measureMeters(from: Place, [east, north]: Place): number {
  const toVector = (degrees: Place) => {
    const [x, y] = degrees.map((each) => (each * Math.PI) / 180) as [number, number];
    return [Math.cos(y) * Math.cos(x), Math.cos(y) * Math.sin(x), Math.sin(y)];
  };
  const one = toVector(from);
  const other = toVector([snap(east, 180), snap(north, MAP_LATITUDE_MAX)]);
  const difference = Math.hypot(...one.map((each, at) => each - other[at]!));
  const sum = Math.hypot(...one.map((each, at) => each + other[at]!));
  return 2 * Math.atan2(difference, sum) * EARTH_RADIUS_METERS;
}

const circle = fc.tuple(center, radiusMeters).map(([from, radius]) => ({
  text: `@places:[${from.join(' ')} ${radius} m]`,
  matches: ({ places }: Pick<Item, 'places'>) =>
    places.some((each) => measureMeters(from, each) <= radius),
}));

const leaf: fc.Arbitrary<Filter> = fc.oneof(
  word.map((sought) => ({
    text: sought,
    matches: ({ words }: Item) => words.some((each) => STEMS[each as Word] === STEMS[sought]),
  })),
  fc.array(word, { minLength: 1, maxLength: 2 }).map((phrase) => ({
    text: `"${phrase.join(' ')}"`,
    matches: ({ words }: Item) =>
      ` ${words.filter((each) => each !== STOP_WORD).join(' ')} `.includes(` ${phrase.join(' ')} `),
  })),
  fc.constantFrom('wal*', 'walk*', '*alk', '*al*', 'ca*').map((pattern) => ({
    text: `@words:${pattern}`,
    matches: ({ words }: Item) =>
      words.some((each) => new RegExp(`^${pattern.replaceAll('*', '.*')}$`).test(each)),
  })),
  fc
    .tuple(fc.stringMatching(/^[acklstw]{2,6}$/), fc.constantFrom('%', '%%', '%%%'))
    .map(([sought, signs]) => ({
      text: `${signs}${sought}${signs}`,
      matches: ({ words }: Item) =>
        words.some((each) => each !== STOP_WORD && countEdits(each, sought) <= signs.length),
    })),
  fc.array(tag, { minLength: 1, maxLength: 3 }).map((sought) => ({
    text: `@tags:{${sought.map((each) => each.replace('-', '\\-')).join('|')}}`,
    matches: ({ tags }: Item) =>
      tags.some((each) => sought.some((other) => other.toLowerCase() === each.toLowerCase())),
  })),
  fc.tuple(small, small, fc.boolean()).map(([min, max, isOpen]) => ({
    text: isOpen ? `@size:[(${min} (${max}]` : `@size:[${min} ${max}]`,
    matches: ({ size = Number.NaN }: Item) =>
      isOpen ? min < size && size < max : min <= size && size <= max,
  })),
  circle,
  fc.constant({ text: 'ismissing(@size)', matches: ({ size }: Item) => size === undefined }),
  fc.nat(60).map((radius) => ({
    text: `@point:[VECTOR_RANGE ${radius} $origin]`,
    matches: (each: Item) => each.point !== undefined && measure(each.point, [0, 0]) <= radius,
  })),
);

const { filter } = fc.letrec<{ filter: Filter }>((tie) => {
  const parts = fc.array(tie('filter'), { minLength: 2, maxLength: 3 });
  const all = parts.map((filters) => ({
    text: `(${filters.map(({ text }) => text).join(' ')})`,
    matches: (each: Item) => filters.every(({ matches }) => matches(each)),
  }));
  const any = parts.map((filters) => ({
    text: `(${filters.map(({ text }) => text).join(' | ')})`,
    matches: (each: Item) => filters.some(({ matches }) => matches(each)),
  }));
  const none = tie('filter').map(({ text, matches }) => ({
    text: `-${text}`,
    matches: (each: Item) => !matches(each),
  }));
  return { filter: fc.oneof({ maxDepth: 3 }, leaf, leaf, all, any, none) };
});

const key = fc.nat(39).map((number) => `k${10 + number}`);
const operation = fc.oneof(
  { weight: 12, arbitrary: fc.record({ key, item }) },
  { weight: 3, arbitrary: fc.record({ deleted: key }) },
  { weight: 5, arbitrary: fc.record({ filter, offset: fc.nat(3), count: fc.nat(12), point }) },
  { weight: 1, arbitrary: fc.constant('reload' as const) },
);

function createFixture(isJson: boolean): SearchFixture {
  const at = (name: string) => (isJson ? `$.${name} AS ${name}` : name);
  return new SearchFixture(
    `ON ${isJson ? 'JSON' : 'HASH'} SCHEMA ${at('words')} TEXT ${at('tags')} TAG ` +
      `${at('size')} NUMERIC INDEXMISSING ${at('places')} GEO ` +
      `${at('point')} VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2`,
  );
}

function toSource({ words, tags, size, point, places }: Item, isJson: boolean) {
  if (isJson) {
    return toJson({ words: words.join(', '), tags, size, point, places: places.map(String) });
  }
  return toHash({
    words: words.join(' '),
    tags: tags.join(' ,'),
    ...(size === undefined ? {} : { size }),
    ...(point === undefined ? {} : { point: toBlob(...point) }),
    ...(places[0] === undefined ? {} : { places: places[0].join(' ') }),
  });
}

/** Sorts by a number, and then by key. */
function rank(items: readonly [string, Item][], toNumber: (item: Item) => number): string[] {
  return items
    .toSorted(([a, one], [b, other]) => toNumber(one) - toNumber(other) || (a < b ? -1 : 1))
    .map(([name]) => name);
}

test('queries return what a scan of a model finds', async () => {
  let selectiveQueries = 0;
  const operations = fc.array(operation, { minLength: 60, maxLength: 120 });
  await fc.assert(
    fc.property(fc.boolean(), operations, (isJson, steps) => {
      const fixture = createFixture(isJson);
      const model = new Map<string, Item>();
      for (const step of steps) {
        if (step === 'reload') fixture.reload();
        else if ('item' in step) {
          const places = isJson ? step.item.places : step.item.places.slice(0, 1);
          model.set(step.key, { ...step.item, places });
          fixture.put(step.key, toSource(step.item, isJson));
        } else if ('deleted' in step) {
          model.delete(step.deleted);
          fixture.delete(step.deleted);
        } else {
          const { filter, offset, count, point } = step;
          const options = ['DIALECT 2 PARAMS 4 origin', toBlob(0, 0), 'v', toBlob(...point)];
          const matches = [...model].filter(([, each]) => filter.matches(each));
          if (matches.length > 0 && matches.length < model.size) selectiveQueries += 1;
          const page = fixture.search(filter.text, ...options, 'SORTBY size LIMIT', offset, count);
          equal(page.total, matches.length, filter.text);
          deepEqual(
            page.listRows().map((row) => row.key),
            rank(matches, ({ size }) => size ?? 99).slice(offset, offset + count),
          );
          const located = matches.filter(([, each]) => each.point !== undefined);
          const nearest = rank(located, (each) => measure(each.point!, point)).slice(0, count);
          const query = `${filter.text}=>[KNN ${count} @point $v]`;
          equal(fixture.list(query, ...options, 'LIMIT 0 99'), nearest.join(' '), query);
        }
      }
      equal(fixture.index.size, model.size);
      for (const name of model.keys()) fixture.delete(name);
      deepEqual([fixture.index.postingCount, fixture.index.wordCount], [0, 0]);
    }),
    { numRuns: 40 },
  );
  ok(selectiveQueries > 200, `${selectiveQueries} queries selected a part of the documents`);
});

test('a circle has the places of a scan, also at the poles and the antimeridian', async () => {
  const fixture = new SearchFixture('SCHEMA places GEO');
  const places = await fc.sample(place, { numRuns: 600 });
  for (const [at, each] of places.entries()) fixture.put(`k${at}`, toHash({ places: `${each}` }));
  // With so many other documents, even the largest circle is searched by its cells.
  for (let at = 0; at < 1_000; at++) fixture.put(`other${at}`, toHash({ name: 'no place' }));
  let selectiveQueries = 0;
  await fc.assert(
    fc.property(circle, ({ text, matches }) => {
      const { length } = places.filter((each) => matches({ places: [each] }));
      equal(fixture.search(text, 'LIMIT 0 0').total, length, text);
      if (length > 0 && length < places.length) selectiveQueries += 1;
    }),
    { numRuns: 400 },
  );
  ok(selectiveQueries > 200, `${selectiveQueries} circles had a part of the places`);
});

test('a paused query or save sees the documents of its first step, whatever is written', () => {
  const count = 3_000;
  const fixture = new SearchFixture('SCHEMA text TEXT n NUMERIC');
  const write = (number: number, round: number) =>
    fixture.put(
      `k${number}`,
      toHash({ text: `word${round}x${number} common`, n: round * count + number }),
    );
  for (let number = 0; number < count; number++) write(number, 0);
  let round = 0;
  const overwriteAll = () => {
    round += 1;
    for (let number = 0; number < count; number++) write(number, round);
  };
  for (const query of ['common', 'word*', '@n:[0 inf]']) {
    const steps = fixture.index.search(fixture.parse(query), { nowMs: 0 });
    ok(!steps.next().done, `${query} pauses`);
    overwriteAll();
    equal(finish(steps).total, count, query);
  }
  const savedRound = round;
  const copy = new SearchIndex(fixture.index.definition);
  for (const chunk of fixture.index.save()) {
    finish(copy.load(chunk));
    if (round === savedRound) overwriteAll();
  }
  const request = fixture.parse(`word${savedRound}x*`, 'LIMIT 0 0');
  deepEqual([finish(copy.search(request, { nowMs: 0 })).total, copy.size], [count, count]);

  const abandoned = fixture.index.search(fixture.parse('word*'), { nowMs: 0 });
  finish(fixture.index.delete('none'));
  abandoned.next();
  overwriteAll();
  equal(fixture.index.wordCount, 2 * count + 1);
  abandoned.return(undefined as never);
  equal(fixture.search('common').total, count);
  equal(fixture.index.wordCount, count + 1);
});
