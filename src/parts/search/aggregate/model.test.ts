// Compares random aggregations with a plain scan of a model, on hashes and on JSON, at once and in
// batches. The model has its own rules: each step is generated as words and a function of a list.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import {
  AggregateRun,
  type PrintedRow,
} from '../../../../test/support/search/aggregate-fixture.ts';
import { SearchFixture, toHash, toJson } from '../../../../test/support/search-fixture.ts';
import { RowLoader } from './row-loader.ts';
import { type Cell, UNREAD } from './values.ts';

/** The index does not hold `note`, and only the start of the longest color. */
interface Item {
  readonly color: string | undefined;
  readonly size: number | undefined;
  readonly weight: number;
  readonly note: string;
  readonly place: string;
}

type ModelValue = string | number | null | undefined | readonly ModelValue[];
type ModelRow = Readonly<Record<string, ModelValue>>;

interface ModelStep {
  readonly words: string;
  run(rows: readonly ModelRow[]): readonly ModelRow[];
}

const COLORS = [
  'red',
  'Red',
  'red, blue',
  'blue',
  `${'long'.repeat(40)}1`,
  `${'long'.repeat(40)}2`,
];
const small = fc.integer({ min: -4, max: 4 });
const item: fc.Arbitrary<Item> = fc.record({
  color: fc.option(fc.constantFrom(...COLORS), { nil: undefined }),
  size: fc.option(small, { nil: undefined }),
  weight: small.map((quarters) => quarters / 4),
  note: fc.constantFrom('x', 'y', 'x,y', 'y,z,x'),
  place: fc.constantFrom(0, 1, 2, 3).map((degrees) => `${degrees},0`),
});
/** The length of a degree of the equator. */
const DEGREE_METERS = (6_372_797.560856 * Math.PI) / 180;

function keep(words: string, isKept: (row: ModelRow) => boolean): ModelStep {
  return { words, run: (rows) => rows.filter(isKept) };
}

function apply(
  expression: string,
  name: string,
  compute: (row: ModelRow) => ModelValue,
): ModelStep {
  return {
    words: `APPLY \`${expression}\` AS ${name}`,
    run: (rows) => rows.map((row) => ({ ...row, [name]: compute(row) })),
  };
}

const query = fc.oneof(
  fc.constant(keep('*', () => true)),
  small.map((min) => keep(`\`@size:[${min} inf]\``, ({ size }) => Number(size) >= min)),
  fc.constant(keep('`@place:[0 0 150 km]`', ({ place }) => String(place) < '2')),
);

const rowStep = fc.oneof(
  small.map((max) => keep(`FILTER @weight*4<${max}`, ({ weight }) => Number(weight) * 4 < max)),
  fc.constant(keep('FILTER `!exists(@size) || @size % 2`', ({ size }) => Number(size) % 2 !== 0)),
  fc.constant(keep('FILTER `contains(@note, "x")`', ({ note }) => String(note).includes('x'))),
  fc.constant(apply('1 - @weight', 'weight', ({ weight }) => 1 - Number(weight))),
  fc.constant(apply('case(exists(@size), @size, 9)', 'size', ({ size }) => size ?? 9)),
  fc.constant(
    apply('floor(geodistance(@place, 0, 0) / 1000)', 'size', ({ place }) => {
      return Math.floor((Number.parseInt(String(place), 10) * DEGREE_METERS) / 1_000);
    }),
  ),
);

function compare(one: ModelValue, other: ModelValue): number {
  return one === other ? 0 : (one as string) < (other as string) ? -1 : 1;
}

/** The last property must be unique. */
function arrange(names: readonly string[], unique: readonly string[]): fc.Arbitrary<ModelStep> {
  const keys = fc.array(fc.tuple(fc.constantFrom(...names), fc.constantFrom(1, -1)), {
    maxLength: 2,
  });
  return fc.tuple(keys, fc.nat(3), fc.integer({ min: 1, max: 40 })).map(([some, offset, count]) => {
    const all = some.length === 0 ? [] : [...some, ...unique.map((name) => [name, 1] as const)];
    const order = (one: ModelRow, other: ModelRow) => {
      const orders = all.map(([name, sign]) => {
        const [left, right] = [one, other].map((row) => row[name]);
        // A missing value is last, and the null key of a group is the least value.
        if (left === undefined || right === undefined)
          return compare(+(left === undefined), +(right === undefined));
        if (left === null || right === null)
          return sign * compare(+(left !== null), +(right !== null));
        return sign * compare(left, right);
      });
      return orders.find((each) => each !== 0) ?? 0;
    };
    const words = all.map(([name, sign]) => `@${name} ${sign > 0 ? 'ASC' : 'DESC'}`).join(' ');
    const sorting = all.length > 0 ? `SORTBY ${2 * all.length} ${words}` : '';
    return {
      words: `${sorting} LIMIT ${offset} ${count}`,
      run: (rows) => rows.toSorted(order).slice(offset, offset + count),
    };
  });
}

function listValues(rows: readonly ModelRow[], name: string): ModelValue[] {
  return rows.map((row) => row[name]).filter((value) => value !== undefined);
}

function addUp(values: readonly ModelValue[]): number {
  return values.length === 0 ? Number.NaN : (values as number[]).reduce((sum, each) => sum + each);
}

const REDUCERS: Readonly<Record<string, (rows: readonly ModelRow[]) => ModelValue>> = {
  'COUNT_DISTINCT 1 @color': (rows) => new Set(listValues(rows, 'color')).size,
  'SUM 1 @size': (rows) => addUp(listValues(rows, 'size')),
  'AVG 1 @size': (rows) => addUp(listValues(rows, 'size')) / listValues(rows, 'size').length,
  'MIN 1 @size': (rows) => Math.min(...(listValues(rows, 'size') as number[])),
  'MAX 1 @weight': (rows) => Math.max(...(listValues(rows, 'weight') as number[])),
  'STDDEV 1 @weight': (rows) => {
    const weights = listValues(rows, 'weight') as number[];
    const squares = weights.map((weight) => (weight - addUp(weights) / weights.length) ** 2);
    return Math.sqrt(addUp(squares) / Math.max(1, weights.length - 1));
  },
  'QUANTILE 2 @weight 0.5': (rows) =>
    listValues(rows, 'weight').sort(compare)[(rows.length - 1) >> 1],
  'TOLIST 1 @size': (rows) => [...new Set(listValues(rows, 'size'))],
  'FIRST_VALUE 1 @color': (rows) => rows[0]?.color ?? null,
  'FIRST_VALUE 4 @__key BY @weight DESC': (rows) =>
    rows.toSorted((one, other) => compare(other.weight, one.weight))[0]?.__key,
};

/** A key is a property, or `part`, which has each part of the note. */
function group(names: readonly string[], reducers: readonly string[]): ModelStep {
  const keyWords = `${names.length} ${names.map((name) => `@${name}`).join(' ')}`;
  const reducerWords = reducers.map((reducer, at) => `REDUCE ${reducer} AS r${at}`).join(' ');
  const splitting = names.includes('part') ? 'APPLY split(@note) AS part' : '';
  return {
    words: `${splitting} GROUPBY ${keyWords} REDUCE COUNT 0 AS count ${reducerWords}`,
    run(rows) {
      const parted = rows.flatMap<ModelRow>((row) =>
        splitting ? `${row.note}`.split(',').map((part) => ({ ...row, part })) : row,
      );
      const groups = Map.groupBy(parted, (row: ModelRow) =>
        JSON.stringify(names.map((name) => [name, row[name] ?? null])),
      );
      const results: ModelRow[] = [...groups].map(([keys, members]) => ({
        ...Object.fromEntries(JSON.parse(keys)),
        count: members.length,
        ...Object.fromEntries(reducers.map((each, at) => [`r${at}`, REDUCERS[each]?.(members)])),
      }));
      for (const name of names.toReversed()) {
        results.sort(({ [name]: left }, { [name]: right }) =>
          left === null || right === null
            ? +(left === null) - +(right === null)
            : compare(left, right),
        );
      }
      return results;
    },
  };
}

function optional(step: fc.Arbitrary<ModelStep>): fc.Arbitrary<ModelStep[]> {
  return fc.array(step, { maxLength: 1 });
}

const REGROUPING: ModelStep = {
  words: 'GROUPBY 1 @count REDUCE COUNT 0 AS groups',
  run: (rows) =>
    [...Map.groupBy(rows, ({ count }) => count)]
      .map(([count, { length }]) => ({ count, groups: length }))
      .sort((one, other) => compare(one.count, other.count)),
};

const groupSteps = fc
  .tuple(
    fc.shuffledSubarray(['color', 'size', 'part'], { maxLength: 2 }),
    fc.subarray(Object.keys(REDUCERS), { maxLength: 4 }),
  )
  .chain(([names, reducers]) =>
    fc.tuple(
      fc.constant(group(names, reducers)),
      optional(fc.constant(keep('FILTER @count>1', ({ count }) => Number(count) > 1))),
      optional(arrange(['count', ...names], names)),
      optional(fc.constant(REGROUPING)),
    ),
  )
  .map((steps) => steps.flat());

const pipeline = fc
  .tuple(
    query,
    fc.constant<ModelStep>({ words: 'LOAD 5 __key color size weight place', run: (rows) => rows }),
    fc.array(rowStep, { maxLength: 2 }),
    optional(arrange(['color', 'size', 'weight', 'note'], ['__key'])),
    fc.array(rowStep, { maxLength: 1 }),
    fc.oneof(fc.constant([]), groupSteps),
  )
  .map((steps) => steps.flat());

const SCHEMA = { color: 'TAG', size: 'NUMERIC', weight: 'NUMERIC SORTABLE', place: 'GEO' };

function createFixture(isJson: boolean): SearchFixture {
  const fields = Object.entries(SCHEMA).map(
    ([name, kind]) => `${isJson ? `$.${name} AS` : ''} ${name} ${kind}`,
  );
  return new SearchFixture(`ON ${isJson ? 'JSON' : 'HASH'} SCHEMA ${fields.join(' ')}`);
}

/** Makes a printed value and a value of the model comparable, with nine decimals. */
function simplify(value: ModelValue): unknown {
  if (Array.isArray(value)) return value.map(simplify);
  if (value === null) return null;
  const text = `${value}`.replace(/^(-?)inf$/, '$1Infinity').replace('nan', 'NaN');
  return Number.isFinite(Number(text)) ? Math.round(Number(text) * 1e9) + 0 : text;
}

function simplifyRow(row: ModelRow | PrintedRow): unknown {
  const entries = Object.entries(row).filter(([, value]) => value !== undefined);
  return Object.fromEntries(entries.map(([name, value]) => [name, simplify(value)]));
}

/** Returns the number of aggregations that had several rows. */
async function compareWithModel(): Promise<number> {
  const write = fc.tuple(fc.integer({ min: 10, max: 60 }), fc.option(item, { freq: 6 }));
  const writes = fc.array(write, { minLength: 20, maxLength: 80, size: 'max' });
  const pipelines = fc.array(fc.tuple(pipeline, fc.integer({ min: 1, max: 9 })), {
    minLength: 10,
    maxLength: 12,
  });
  let withSeveralRows = 0;
  await fc.assert(
    fc.property(fc.boolean(), writes, pipelines, (isJson, written, all) => {
      const fixture = createFixture(isJson);
      const model = new Map<string, ModelRow>();
      for (const [number, content] of written) {
        const key = `k${number}`;
        if (content === null) {
          model.delete(key);
          fixture.delete(key);
        } else {
          model.set(key, { ...content, __key: key });
          const fields = JSON.parse(JSON.stringify(content));
          fixture.put(key, isJson ? toJson(fields) : toHash(fields));
        }
      }
      const documents = [...model.keys()].sort().map((key) => model.get(key) as ModelRow);
      for (const [steps, rowsMax] of all) {
        const [queryWords, ...stepWords] = steps.map(({ words }) => words);
        const note = isJson ? 'LOAD 3 $.note AS note' : 'LOAD 1 note';
        const words = [queryWords, note, ...stepWords].join(' ');
        const expected = steps.reduce<readonly ModelRow[]>((rows, { run }) => run(rows), documents);
        const rows = new AggregateRun(fixture, words).take();
        deepEqual(rows.map(simplifyRow), expected.map(simplifyRow), words);
        const cursor = new AggregateRun(fixture, words, 'WITHCURSOR');
        const batches: PrintedRow[] = [];
        while (!cursor.aggregation.isDone) batches.push(...cursor.take({ rowsMax }));
        deepEqual(batches, rows, words);
        equal(cursor.bytes, cursor.aggregation.bytes);
        if (rows.length > 1) withSeveralRows += 1;
      }
    }),
    { numRuns: 25, endOnFailure: true },
  );
  return withSeveralRows;
}

test('aggregations have the rows of a plain scan', async () => {
  const withSeveralRows = await compareWithModel();
  ok(withSeveralRows > 100, `${withSeveralRows} aggregations had several rows`);
});

test('canary: the comparison detects a cut value that passes for the whole', async (t) => {
  const { takeFromIndex } = RowLoader.prototype;
  function takeCutValues(this: RowLoader, ...parameters: Parameters<typeof takeFromIndex>): Cell[] {
    const [store, , document] = parameters;
    const color = store.getSortValue(document, 0);
    // The slot 2 follows those of the note and the key.
    const cells = takeFromIndex.apply(this, parameters);
    return cells.map((cell, slot) => (slot === 2 && cell === UNREAD ? color : cell));
  }
  t.mock.method(RowLoader.prototype, 'takeFromIndex', takeCutValues);
  await rejects(compareWithModel, /Property failed/);
});
