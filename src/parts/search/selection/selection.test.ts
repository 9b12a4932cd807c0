// Compares pages, counts and neighbors with a scan of a model, on an index that is large enough for
// every way of selecting: postings, bitmaps, rankings that drop items, and the codes of vectors.
// The queries have rights, expiries and INKEYS, and documents are written during their pauses.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { SimRandom } from '../../../../sim/world/sim-random.ts';
import {
  SearchFixture,
  toBlob,
  toHash,
  toJson,
  type Word,
} from '../../../../test/support/search-fixture.ts';
import { finish } from '../../datatypes/steps.ts';
import { TermWatches } from '../term-watches.ts';
import { DocumentTable } from './document-table.ts';
import { Ranking } from './ranking.ts';

const DIMENSIONS = 16;
const KEYS = 1_500;
const NOW_MS = 1_000;
const WORDS = ['red', 'blue', 'bike', 'bell'];

interface Item {
  readonly title: string[];
  readonly body: string[];
  readonly kind: string;
  readonly prices: number[];
  /** Unlike the prices, it is a single number, so its ranges are read from a column. */
  readonly weight: number | undefined;
  /** Small integers make the distances exact, and often equal. */
  readonly points: number[][];
  readonly expiresAtMs: number | undefined;
}

interface Filter {
  readonly text: string;
  matches(item: Item): boolean;
}

type Entry = [string, Item];

function measure({ points }: Item, from: readonly number[]): number | undefined {
  const sumSquares = (point: number[]) =>
    point.reduce((sum, element, at) => sum + (element - from[at]!) ** 2, 0);
  return points.length === 0 ? undefined : Math.min(...points.map(sumSquares));
}

/** Sorts by a value, and then by key. Items without the value come last. */
function sortBy(entries: Entry[], sign: number, getValue: (item: Item) => unknown): Entry[] {
  const compare = (one: unknown, other: unknown) => Number(one! > other!) - Number(one! < other!);
  return entries
    .map((entry) => ({ entry, value: getValue(entry[1]) }))
    .sort(
      (one, other) =>
        Number(one.value === undefined) - Number(other.value === undefined) ||
        sign * (compare(one.value, other.value) || compare(one.entry[0], other.entry[0])),
    )
    .map(({ entry }) => entry);
}

class Trial {
  readonly random: SimRandom;
  readonly model = new Map<string, Item>();
  readonly fixture = new SearchFixture(
    'ON JSON SCHEMA $.title AS title TEXT $.body AS body TEXT $.kind AS kind TAG ' +
      '$.prices[*] AS price NUMERIC INDEXMISSING $.weight AS weight NUMERIC ' +
      `$.points[*] AS point VECTOR FLAT 6 TYPE FLOAT32 DIM ${DIMENSIONS} DISTANCE_METRIC L2`,
  );
  readonly #hasExpiries: boolean;
  readonly origin: number[];

  constructor(seed: number, hasExpiries: boolean) {
    this.random = new SimRandom(seed);
    this.#hasExpiries = hasExpiries;
    this.origin = this.createPoint();
    for (let count = 0; count < 2 * KEYS; count++) this.write();
  }

  createPoint(): number[] {
    return Array.from({ length: DIMENSIONS }, () => 100 + this.random.between(-4, 4));
  }

  pickKey(): string {
    return `k${1_000 + this.random.between(0, KEYS)}`;
  }

  write(): void {
    const { random, fixture, model } = this;
    const key = this.pickKey();
    if (random.chance(0.1)) {
      model.delete(key);
      fixture.delete(key);
      return;
    }
    const createSome = <Element>(create: () => Element) =>
      Array.from({ length: random.pick([0, 1, 1, 1, 2]) }, create);
    const item: Item = {
      title: createSome(() => random.pick(WORDS)),
      body: createSome(() => random.pick(WORDS)),
      kind: random.chance(0.7) ? 'common' : `rare${random.between(0, 40)}`,
      prices: createSome(() => random.between(0, 200) / 2),
      weight: random.chance(0.9) ? random.between(0, 100) : undefined,
      points: createSome(() => this.createPoint()),
      expiresAtMs: this.#hasExpiries ? random.pick([undefined, NOW_MS, NOW_MS + 1]) : undefined,
    };
    model.set(key, item);
    const source = toJson({ ...item, title: item.title.join(' '), body: item.body.join(' ') });
    fixture.put(key, source, item.expiresAtMs);
  }

  createFilter(depth: number): Filter {
    const { random } = this;
    if (depth === 0 || random.chance(0.3)) return this.#createLeaf();
    const one = this.createFilter(depth - 1);
    const other = this.createFilter(random.between(0, Math.min(1, depth - 1)));
    return random.pick<Filter>([
      { text: `(${one.text} ${other.text})`, matches: (x) => one.matches(x) && other.matches(x) },
      { text: `(${one.text} | ${other.text})`, matches: (x) => one.matches(x) || other.matches(x) },
      { text: `(${one.text} ~${other.text})`, matches: one.matches },
      { text: `(-${one.text})`, matches: (x) => !one.matches(x) },
    ]);
  }

  #createLeaf(): Filter {
    const { random, origin } = this;
    const word = random.pick(WORDS);
    const kind = `rare${random.between(0, 40)}`;
    const min = random.between(0, 100);
    const max = min + random.pick([0, 1, 30, 100]);
    const radius = random.between(80, 220);
    return random.pick<Filter>([
      { text: word, matches: ({ title, body }) => [...title, ...body].includes(word) },
      { text: `@title:${word}`, matches: ({ title }) => title.includes(word) },
      { text: '@body:"red bike"', matches: ({ body }) => body.join() === 'red,bike' },
      { text: '@kind:{common}', matches: (item) => item.kind === 'common' },
      { text: `@kind:{${kind}}`, matches: (item) => item.kind === kind },
      { text: '@kind:{rare1*}', matches: (item) => item.kind.startsWith('rare1') },
      {
        text: `@price:[${min} (${max}]`,
        matches: ({ prices }) => prices.some((price) => price >= min && price < max),
      },
      {
        text: `@weight:[(${min} ${max}]`,
        matches: ({ weight = -1 }) => weight > min && weight <= max,
      },
      { text: 'ismissing(@price)', matches: ({ prices }) => prices.length === 0 },
      {
        text: `@point:[VECTOR_RANGE ${radius} $origin]`,
        matches: (item) => (measure(item, origin) ?? Number.NaN) <= radius,
      },
    ]);
  }

  /** Returns the total and the keys. The documents change during the pauses after the snapshot. */
  search(query: string, options: readonly Word[], mayRead?: (key: string) => boolean) {
    const { fixture } = this;
    // Nothing is left to reclaim, so the first step opens the snapshot.
    fixture.delete('none');
    const stored = new Map(fixture.stored);
    const steps = fixture.index.search(fixture.parse(query, ...options), {
      nowMs: NOW_MS,
      mayRead,
    });
    let step = steps.next();
    for (; !step.done; step = steps.next()) this.write();
    const page = step.value;
    for (const key of page.wantedKeys(KEYS)) finish(page.accept(key, stored.get(key)));
    return { total: page.total, keys: page.listRows().map(({ key }) => key) };
  }
}

function checkQuery(trial: Trial): number {
  const { random, model } = trial;
  const filter = random.chance(0.1)
    ? { text: '*', matches: () => true }
    : trial.createFilter(random.pick([0, 1, 2, 3, 12]));
  const mayRead = random.chance(0.2) ? (key: string) => !key.endsWith('7') : undefined;
  const keys = random.chance(0.1) ? Array.from({ length: 400 }, () => trial.pickKey()) : undefined;
  let expected = [...model].filter(
    ([key, item]) =>
      filter.matches(item) &&
      item.expiresAtMs !== NOW_MS &&
      mayRead?.(key) !== false &&
      keys?.includes(key) !== false,
  );
  const point = trial.createPoint();
  const options = ['DIALECT 2 PARAMS 4 origin', toBlob(...trial.origin), 'v', toBlob(...point)];
  if (keys !== undefined) options.push(`INKEYS ${keys.length} ${keys.join(' ')}`);
  if (random.chance(0.5)) options.push('WITHSCORES');
  let query = filter.text;
  const isNearest = random.chance(0.4);
  if (isNearest) {
    const count = random.pick([0, 1, 10, 300]);
    query += `=>[KNN ${count} @point $v]`;
    const located = expected.filter(([, { points }]) => points.length > 0);
    expected = sortBy(located, 1, (item) => measure(item, point)).slice(0, count);
  }
  if (!isNearest || random.chance(0.3)) {
    const sign = random.pick([1, -1]);
    const isByPrice = random.chance(0.7);
    options.push(`SORTBY ${isByPrice ? 'price' : 'kind'} ${sign > 0 ? 'ASC' : 'DESC'}`);
    expected = sortBy(expected, sign, ({ prices, kind }) => (isByPrice ? prices[0] : kind));
  }
  const offset = random.pick([0, 0, random.between(0, expected.length + 5)]);
  const limit = random.pick([0, 10, 10, 40]);
  deepEqual(
    trial.search(query, [...options, `LIMIT ${offset} ${limit}`], mayRead),
    { total: expected.length, keys: expected.slice(offset, offset + limit).map(([key]) => key) },
    query,
  );
  return expected.length;
}

for (const hasExpiries of [false, true]) {
  test(`queries return what a scan finds, ${hasExpiries ? 'with' : 'without'} expiries`, () => {
    const trial = new Trial(Number(hasExpiries), hasExpiries);
    const totals = Array.from({ length: 200 }, () => checkQuery(trial));
    ok(totals.filter((total) => total > 0 && total < 40).length > 30, 'some queries find few');
    ok(totals.filter((total) => total > 550).length > 20, 'some queries find many');
  });
}

test('a page by score is a part of the list of all matches', () => {
  const { fixture } = new Trial(2, false);
  for (const query of ['*', 'red | bell | @kind:{common}']) {
    const all = fixture.list(query, 'NOCONTENT LIMIT 0 9999').split(' ');
    for (const offset of [0, 300, all.length - 5]) {
      equal(fixture.list(query, 'LIMIT', offset, 10), all.slice(offset, offset + 10).join(' '));
    }
  }
});

test('a sorted page tests no document, and a count reads no document', (t) => {
  const fixture = new SearchFixture('SCHEMA kind TAG price NUMERIC text TEXT');
  for (let n = 0; n < 4_000; n++) {
    fixture.put(`k${n}`, toHash({ kind: n % 10 > 0 ? 'a' : 'b', price: n % 100, text: 'bikes' }));
  }
  const scan = t.mock.method(TermWatches.prototype, 'scan');
  const getDocument = t.mock.method(DocumentTable.prototype, 'getDocument');
  const totals = {
    '*': 4_000,
    '@kind:{a}': 3_600,
    '@price:[50 79]': 1_200,
    'bike -@kind:{b} (@price:[0 9] | @price:[90 99])': 720,
  };
  for (const [query, total] of Object.entries(totals)) {
    getDocument.mock.resetCalls();
    equal(fixture.search(query, 'DIALECT 2 LIMIT 0 0').total, total);
    equal(getDocument.mock.callCount(), 0, query);
    for (const offset of [0, total / 2]) {
      scan.mock.resetCalls();
      const options = ['DIALECT 2 SORTBY price LIMIT', offset, 10];
      equal(fixture.search(query, ...options).total, total);
      equal(scan.mock.callCount(), 0, query);
      fixture.search(query, ...options, 'WITHSCORES');
      equal(scan.mock.callCount(), 10 + 256, 'the page and its spare hits get scores');
    }
  }
});

test('a ranking compares each item a few times, in any order and at any depth', () => {
  const count = 50_000;
  const orders: Record<string, (at: number) => number> = {
    ascending: (at) => at,
    descending: (at) => count - 1 - at,
    scattered: (at) => (at * 30_011) % count,
    'up and down': (at) => (at < count / 2 ? 2 * at : 2 * (count - at) - 1),
  };
  for (const [name, getItem] of Object.entries(orders)) {
    for (const offset of [0, count / 2]) {
      let comparisons = 0;
      let held = 0;
      const ranking = new Ranking<number>({
        capacity: offset + 3,
        order(one, other) {
          comparisons += 1;
          return one - other;
        },
        onResize: (change) => (held += change),
      });
      for (let at = 0; at < count; at++) {
        const steps = ranking.add(getItem(at));
        if (steps !== undefined) finish(steps);
      }
      ok(held <= 1.5 * offset + 300, `the ranking holds ${held} items`);
      deepEqual(finish(ranking.takeFrom(offset)).sort(), [offset, offset + 1, offset + 2]);
      ok(comparisons < 12 * count, `${name}, from ${offset}: ${comparisons} comparisons`);
      equal(held, 3);
    }
  }
});
