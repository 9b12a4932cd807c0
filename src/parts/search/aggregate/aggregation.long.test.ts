// The steps of an aggregation, which documents it reads, and what it keeps in memory.

import { deepEqual, equal, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import * as fc from 'fast-check';
import { AggregateRun, aggregate } from '../../../../test/support/search/aggregate-fixture.ts';
import { SearchFixture, toBlob, toHash, toJson } from '../../../../test/support/search-fixture.ts';
import { until } from '../../../../test/support/until.ts';
import { finish } from '../../datatypes/steps.ts';
import { DocumentStore } from '../document-store.ts';
import { SearchError } from '../option-reader.ts';
import { RowBatch } from './aggregation.ts';
import { PIECE_BYTES } from './map-keys.ts';
import { findTagField } from './tag-values.ts';
import { measureCell } from './values.ts';

const VECTOR = 'VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2';

function createShop(): SearchFixture {
  const schema = `SCHEMA name TEXT SORTABLE kind TAG price NUMERIC at ${VECTOR}`;
  return new SearchFixture(schema, {
    a: toHash({
      name: 'Racer',
      kind: 'Road, Light',
      price: '900.50',
      at: toBlob(1, 0),
      note: 'new',
    }),
    b: toHash({ name: 'Tourer', kind: 'Road', price: 600, at: toBlob(0, 3) }),
    c: toHash({ name: 'Folder', kind: 'City', price: 300, at: toBlob(0, 2) }),
    d: toHash({ name: 'Frame' }),
  });
}

function createLargeIndex(count: number): SearchFixture {
  const fixture = new SearchFixture('SCHEMA n NUMERIC kind TAG');
  for (let n = 0; n < count; n++) {
    fixture.put(`k${n}`, toHash({ n, kind: `Kind${n % 3}`, note: `note${n}` }));
  }
  return fixture;
}

test('a row shows what was loaded, used or computed, in that order', () => {
  const shop = createShop();
  const first = (steps: string) => Object.entries(aggregate(shop, 'racer', steps)[0] ?? {}).flat();
  deepEqual(first(''), []);
  deepEqual(first('LOAD 7 @__key note AS remark @price nothing name'), [
    ...['__key', 'a', 'remark', 'new', 'price', '900.5', 'name', 'Racer'],
  ]);
  deepEqual(first('FILTER `@name == "racer" && @price`'), ['name', 'racer', 'price', '900.5']);
  deepEqual(first('SORTBY 1 @name LOAD 1 name'), ['name', 'Racer']);
  deepEqual(first('APPLY @price*2 AS price APPLY @price+1'), ['price', '1801', '@price+1', '1802']);
  const [whole] = aggregate(shop, 'racer LOAD * SORTBY 1 @price APPLY upper(@note) AS note');
  deepEqual(
    [Object.keys(whole ?? {}), whole?.price, whole?.note],
    [['price', 'note', 'name', 'kind', 'at'], '900.50', 'NEW'],
  );
});

test('JSON values are loaded as Redis loads them', () => {
  const document = { kind: 'Röad', tags: ['x', 'y'], isNew: true, size: 2.5, none: null };
  const fixture = new SearchFixture(
    'ON JSON SCHEMA $.kind AS kind TAG $.tags AS tags TAG $.tags[*] AS each TAG ' +
      '$.tags AS sorted TAG SORTABLE $.isNew AS isNew TAG $.size AS size NUMERIC',
    { a: toJson(document) },
  );
  const kind = Buffer.from('Röad').toString('latin1');
  const run = new AggregateRun(fixture, '* LOAD 3 kind each size SORTBY 1 @sorted');
  deepEqual([run.take(), run.readKeys], [[{ kind, each: 'x', size: '2.5', sorted: 'x' }], []]);
  deepEqual(aggregate(fixture, '* LOAD 7 tags isNew $.none $.other $.size AS n SORTBY 1 @sorted'), [
    { tags: '["x","y"]', isNew: '1', '$.none': null, n: '2.5', sorted: 'x' },
  ]);
  deepEqual(aggregate(fixture, '* LOAD 2 each size APPLY @size*2 AS twice DIALECT 3'), [
    { each: '["x","y"]', size: '[2.5]', twice: '5' },
  ]);
  const text = Buffer.from(JSON.stringify(document)).toString('latin1');
  deepEqual(aggregate(fixture, '* LOAD *'), [{ $: text }]);
  deepEqual(aggregate(fixture, '* LOAD * DIALECT 3'), [{ $: `[${text}]` }]);
});

test('reducers have generated names, and results for groups without values', () => {
  const shop = createShop();
  const reduce = (query: string, reducer: string) =>
    Object.entries(aggregate(shop, query, 'GROUPBY 0 REDUCE', reducer)[0] ?? {})[0];
  const results = {
    'COUNT 0': ['4', '1'],
    'COUNT_DISTINCT 1 @kind': ['3', '0'],
    'COUNT_DISTINCTISH 1 @kind': ['3', '0'],
    'sum 1 price': ['1800.5', 'nan'],
    'AVG 1 @price': ['600.166666667', 'nan'],
    'MIN 1 @price': ['300', 'inf'],
    'MAX 1 @price': ['900.5', '-inf'],
    'STDDEV 1 @price': ['300.250034693', '0'],
    'QUANTILE 2 @price 0.5': ['600', 'nan'],
    'TOLIST 1 @kind': [['Road, Light', 'Road', 'City'], []],
    'FIRST_VALUE 1 @kind': ['Road, Light', null],
    'FIRST_VALUE 3 @name BY @price': ['folder', 'frame'],
    'FIRST_VALUE 4 @name BY @price DESC': ['racer', 'frame'],
  };
  for (const [reducer, expected] of Object.entries(results)) {
    deepEqual([reduce('*', reducer)?.[1], reduce('frame', reducer)?.[1]], expected, reducer);
  }
  equal(reduce('*', 'QUANTILE 2 @price 0.5')?.[0], '__generated_aliasquantileprice,0.5');
  deepEqual(aggregate(shop, 'nothing GROUPBY 0 REDUCE COUNT 0'), []);
});

test('RANDOM_SAMPLE draws distinct rows from the whole group', () => {
  const [row] = aggregate(
    createLargeIndex(1_000),
    '* GROUPBY 0 REDUCE RANDOM_SAMPLE 2 @n 100 AS s',
  );
  const sample = [row?.s].flat().map(Number);
  const lowerHalf = sample.filter((n) => n < 500).length;
  equal(new Set(sample).size, 100);
  ok(lowerHalf > 30 && lowerHalf < 70, `${lowerHalf} of 100 are from the lower half`);
});

test('a row with lists joins a group for each combination', () => {
  const steps = 'APPLY split(@kind) AS kind APPLY `split("x,y")` AS side GROUPBY 2 @kind @side';
  const rows = aggregate(createShop(), '@kind:{road}', steps, 'REDUCE COUNT 0 AS n');
  deepEqual(
    rows.map((row) => Object.values(row).join(' ')),
    ['Light x 1', 'Light y 1', 'Road x 2', 'Road y 2'],
  );
});

test('vector queries yield their distances, and ADDSCORES the scores', () => {
  const shop = createShop();
  const origin = ['DIALECT 2 PARAMS 2 v', toBlob(0, 0)];
  deepEqual(aggregate(shop, '`*=>[KNN 2 @at $v]` LOAD 1 __key', ...origin), [
    { __at_score: '1', __key: 'a' },
    { __at_score: '4', __key: 'c' },
  ]);
  const range = '`@at:[VECTOR_RANGE 5 $v]=>{$YIELD_DISTANCE_AS: far}`';
  deepEqual(aggregate(shop, range, 'GROUPBY 0 REDUCE SUM 1 @far AS sum', ...origin), [
    { sum: '5' },
  ]);
  const hybrid = '`(~@name:folder)=>[KNN 3 @at $v AS far]` SCORER BM25STD ADDSCORES LOAD 1 name';
  const [best, ...others] = aggregate(shop, hybrid, 'SORTBY 2 @__score DESC', ...origin);
  const score = shop.search('@name:folder', 'WITHSCORES').listRows()[0]?.score ?? 0;
  deepEqual(best, { far: '4', __score: `${Number(score.toPrecision(12))}`, name: 'Folder' });
  equal(others.length, 2);
});

test('SORTBY and LIMIT act together, and the total counts the rows before them', () => {
  const fixture = createLargeIndex(30);
  const list = (steps: string) => {
    const run = new AggregateRun(fixture, '* LOAD 1 @n', steps);
    return [
      run
        .take()
        .map(({ n }) => n)
        .join(' '),
      run.aggregation.total,
    ];
  };
  deepEqual(list('SORTBY 2 @n DESC'), ['29 28 27 26 25 24 23 22 21 20', 30]);
  deepEqual(list('LIMIT 1 2 SORTBY 2 @n DESC'), ['28 27', 30]);
  deepEqual(list('FILTER @n<20 SORTBY 2 @n DESC MAX 5 LIMIT 0 2'), ['19 18', 20]);
  deepEqual(list('SORTBY 2 @n DESC MAX 3 SORTBY 1 @n'), ['27 28 29', 30]);
  deepEqual(list('SORTBY 4 @n DESC MAX 1'), ['29', 30]);
  deepEqual(list('LIMIT 9 3'), ['9 10 11', 30]);
  deepEqual(list('FILTER @n%2 LIMIT 0 2'), ['1 3', undefined]);
  deepEqual(list('FILTER @n%2 LIMIT 0 2 WITHCOUNT'), ['1 3', 15]);
  deepEqual(list('FILTER @n%2 SORTBY 1 @n LIMIT 0 0'), ['', 15]);
  deepEqual(list('LIMIT 0 5 GROUPBY 1 @kind REDUCE COUNT 0 AS n SORTBY 1 @n MAX 2'), ['1 2', 3]);
});

test('an aggregation reads only the documents whose values it needs and lacks', () => {
  const fixture = createLargeIndex(1_000);
  const longKind = 'x'.repeat(200);
  fixture.put('long', toHash({ n: -1, kind: longKind }));
  const listReads = (steps: string) => {
    const run = new AggregateRun(fixture, '*', steps);
    run.take();
    return run.readKeys;
  };
  deepEqual(listReads('LOAD * GROUPBY 0 REDUCE AVG 1 @n'), []);
  deepEqual(listReads('LOAD * LIMIT 0 0'), []);
  deepEqual(listReads('GROUPBY 1 @kind'), ['long']);
  deepEqual(aggregate(fixture, '* GROUPBY 1 @kind').at(-1), { kind: longKind });
  deepEqual(listReads('LOAD * SORTBY 2 @n DESC LIMIT 1 2'), ['k998', 'k997']);
  deepEqual(listReads('LOAD 1 note LIMIT 5 2'), ['k5', 'k6']);
  deepEqual(listReads('LOAD * FILTER @n==7'), ['k7']);
  equal(listReads('LOAD 1 note GROUPBY 1 @note').length, 1_001);
});

test('a document that changes before it is read is tested again, and its row follows it', () => {
  const fixture = createLargeIndex(10);
  fixture.stored.delete('k0');
  fixture.stored.set('k1', toHash({ n: 99, note: 'fails the query' }));
  fixture.stored.set('k2', toHash({ n: 8, note: 'fails the filter' }));
  fixture.stored.set('k3', toHash({ n: 4.5, note: 'moved' }));
  const steps = 'LOAD 1 note APPLY @n*2 AS twice FILTER @twice<16 SORTBY 1 @twice MAX 3';
  const run = new AggregateRun(fixture, '`@n:[0 50]`', steps);
  deepEqual(run.take(), [
    { note: 'note4', n: '4', twice: '8' },
    { note: 'moved', n: '4.5', twice: '9' },
    { note: 'note5', n: '5', twice: '10' },
  ]);
  equal(run.aggregation.total, 5);
});

test('memory grows with the groups and the page, and not with the matches', () => {
  const fixture = createLargeIndex(10_000);
  const measure = (steps: string) => {
    const run = new AggregateRun(fixture, '*', steps);
    run.take();
    equal(run.bytes, run.aggregation.bytes);
    return run.peakBytes;
  };
  ok(measure('GROUPBY 1 @kind REDUCE AVG 1 @n') < 10_000);
  ok(measure('LOAD * SORTBY 2 @n DESC') < 30_000);
  for (const reducer of ['TOLIST 1 @n', 'COUNT_DISTINCT 1 @n', 'QUANTILE 2 @n 1']) {
    ok(measure(`GROUPBY 0 REDUCE ${reducer}`) > 80_000, reducer);
  }
  ok(measure('GROUPBY 1 @n LIMIT 0 1') > 1_000_000);
});

test('long values are told apart exactly, by keys that V8 hashes', (t) => {
  const piece = 'x'.repeat(PIECE_BYTES);
  const texts = ['1', piece, `${piece}a`, `a${piece}${piece}`, `b${piece}${piece}`, piece + piece];
  const fixture = new SearchFixture('SCHEMA n NUMERIC');
  for (const [n, text] of [...texts, ...texts].entries()) fixture.put(`k${n}`, toHash({ text }));
  const additions = [t.mock.method(Map.prototype, 'set'), t.mock.method(Set.prototype, 'add')];
  const groups = aggregate(fixture, '* LOAD 1 text GROUPBY 1 @text REDUCE COUNT 0 AS size');
  const reducers = 'REDUCE COUNT_DISTINCT 1 @text AS size REDUCE TOLIST 1 @text AS texts';
  const reduced = aggregate(fixture, '* LOAD 1 text GROUPBY 0', reducers);
  const keys = additions.flatMap(({ mock }) => mock.calls.map((call) => call.arguments[0]));
  t.mock.restoreAll();
  deepEqual(
    groups,
    texts.toSorted().map((text) => ({ text, size: '2' })),
  );
  deepEqual(reduced, [{ size: `${texts.length}`, texts }]);
  ok(keys.every((key) => typeof key !== 'string' || key.length < 2 * PIECE_BYTES));
});

test('a long list is measured once, however many cells refer to it', (t) => {
  const list = Array<number>(10_000).fill(1);
  const read = t.mock.fn(() => 1);
  Object.defineProperty(list, 0, { get: read });
  ok(measureCell(Array<number[]>(100).fill(list)) > 100 * 80_000);
  equal(read.mock.callCount(), 1);
});

test('a cursor does not keep an index that has been dropped', async (t) => {
  const openSnapshot = t.mock.method(DocumentStore.prototype, 'openSnapshot');
  const openCursor = (steps: string) => {
    const cursor = new AggregateRun(createLargeIndex(10), '*', steps, 'WITHCURSOR');
    cursor.take({ rowsMax: 1 });
    return cursor.aggregation;
  };
  const cursors = ['LOAD 1 n', 'LOAD 1 note', 'GROUPBY 1 @n', 'SORTBY 1 @n'].map(openCursor);
  const stores = openSnapshot.mock.calls.map((call) => new WeakRef(call.this as DocumentStore));
  equal(stores.length, cursors.length);
  openSnapshot.mock.resetCalls();
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  await until('the indexes are collected', () => {
    collect();
    return stores.every((store) => store.deref() === undefined);
  });
  ok(cursors.every(({ isDone }) => !isDone));
});

test('a waiting or closed aggregation keeps no replaced document in the index', () => {
  const fixture = createLargeIndex(5_000);
  const cursor = new AggregateRun(fixture, '* LOAD 2 n note WITHCURSOR');
  deepEqual(cursor.take({ rowsMax: 1 }), [{ n: '0', note: 'note0' }]);
  equal(cursor.take({ bytesMax: 1_000 }).length, 3);
  deepEqual(cursor.take({ bytesMax: 1 }), [{ n: '4', note: 'note4' }]);
  ok(cursor.readKeys.length < 50);
  const abandoned = new AggregateRun(fixture, '* GROUPBY 1 @n');
  ok(!abandoned.aggregation.fill(new RowBatch(), abandoned).next().done);
  abandoned.aggregation.close();
  for (const key of [...fixture.stored.keys()]) fixture.delete(key);
  equal(fixture.index.postingCount, 0);
});

test('FT.TAGVALS lists the tags of the visible documents', () => {
  const shop = createShop();
  shop.put('old', toHash({ kind: 'Antique,Road' }), 5);
  const list = (nowMs: number, mayRead?: (key: string) => boolean) => {
    const field = findTagField(shop.index.definition, 'kind');
    return finish(shop.index.listTags(field, { nowMs, mayRead, memory: { add() {} } })).tags;
  };
  deepEqual(list(0), ['antique', 'city', 'light', 'road']);
  deepEqual(list(5), ['city', 'light', 'road']);
  deepEqual(
    list(0, (key) => key === 'b'),
    ['road'],
  );
  throws(() => findTagField(shop.index.definition, 'price'), /Not a tag field/);
  throws(() => findTagField(shop.index.definition, 'other'), /No such field/);
});

test('FT.TAGVALS lists long tags whole', () => {
  const shop = createShop();
  const start = 'x'.repeat(4_096);
  shop.put('long', toHash({ kind: `${start}1,${start}2` }));
  const field = findTagField(shop.index.definition, 'kind');
  const { tags } = finish(shop.index.listTags(field, { nowMs: 0, memory: { add() {} } }));
  deepEqual(tags, ['city', 'light', 'road', `${start}1`, `${start}2`]);
});

test('SORTBY without keys keeps all rows, unless it has MAX', () => {
  const fixture = createLargeIndex(30);
  const counts = {
    'SORTBY 0': 30,
    'SORTBY 0 MAX 0': 30,
    'SORTBY 0 MAX 12': 12,
    'SORTBY 2 MAX 5': 5,
  };
  for (const [steps, count] of Object.entries(counts)) {
    equal(aggregate(fixture, '*', steps).length, count, steps);
  }
  equal(aggregate(fixture, '* SORTBY 0 LIMIT 5 20').length, 20);
});

test('dialect 3 shows all values of a sortable field that has several', () => {
  const schema = '$.a AS a TAG SORTABLE $.a[*] AS each TAG SORTABLE $.n AS n NUMERIC SORTABLE';
  const fixture = new SearchFixture(`ON JSON SCHEMA ${schema}`, {
    many: toJson({ a: ['x', 'y'], n: [2, 1] }),
    one: toJson({ a: 'z', n: 3 }),
  });
  const listGroups = (name: string, dialect: number) => {
    return aggregate(fixture, `* GROUPBY 1 @${name} DIALECT`, dialect).map((row) => row[name]);
  };
  deepEqual(listGroups('a', 3), ['[["x","y"]]', 'z']);
  deepEqual(listGroups('each', 3), ['["x","y"]', null]);
  deepEqual(listGroups('n', 3), ['[[2,1]]', '3']);
  deepEqual(listGroups('a', 2), ['x', 'z']);
});

test('a time may be written as redis-py writes a float', () => {
  const run = new AggregateRun(createShop(), '* TIMEOUT 500.0 WITHCURSOR MAXIDLE 1500.0');
  const { search, cursor } = run.aggregation.plan.request;
  deepEqual([search.timeoutMs, cursor?.idleMsMax], [500, 1_500]);
});

test('bad steps are refused, and what Kvorum lacks is refused by name', () => {
  const refusals = {
    'GROUPBY 1 kind': /Unknown property `kind`. Did you mean `@kind`/,
    'GROUPBY 1 @other': /^No such property `other`/,
    'GROUPBY 2 @kind @kind': /^Property `kind` specified more than once/,
    'GROUPBY 1 @kind SORTBY 1 @price': /^Property `price` not loaded nor in schema/,
    'GROUPBY 0 LOAD 1 kind': /^LOAD cannot be applied after projectors or reducers/,
    'GROUPBY 0 REDUCE MODE 0': /^No such reducer: MODE/,
    'GROUPBY 0 REDUCE HLL 1 @kind': /not support the reducer HLL/,
    'GROUPBY 0 REDUCE COUNT 1 @kind': /^Count accepts 0 values only/,
    'GROUPBY 0 REDUCE SUM 0': /^Missing arguments for SUM/,
    'GROUPBY 0 REDUCE SUM 2 @price x': /^Unknown argument `x` at position 1 for SUM/,
    'GROUPBY 0 REDUCE QUANTILE 2 @price 50': /^Percentage must be between/,
    'GROUPBY 0 REDUCE RANDOM_SAMPLE 2 @price 1001': /^Sample size too large/,
    'SORTBY 2 @price UP': /^MISSING ASC or DESC after sort field \(UP\)/,
    [`SORTBY 9 ${'@price '.repeat(9)}`]: /^Cannot sort by more than 8 fields/,
    'LIMIT 0': /^LIMIT requires two arguments/,
    'LIMIT 1 0': /must be 0 when `num` is 0/,
    'LOAD 2 kind AS': /must be accompanied with NAME/,
    'WITHCURSOR COUNT 0': /^Bad arguments for COUNT/,
    WITHSCHEMA: /not support WITHSCHEMA in FT.AGGREGATE/,
    'LANGUAGE german': /not support LANGUAGE GERMAN/,
    'VERBATIM RETURN 0': /^Unknown argument `RETURN` at position 2 for <main>/,
    ['FILTER 1 '.repeat(257)]: /may have 256 steps/,
    [`LOAD 1 ${'x'.repeat(300_000)}`]: /262144 bytes in all/,
    [`LOAD 3000 ${Array.from({ length: 3_000 }, (_, at) => `f${at}`).join(' ')}`]:
      /2048 properties/,
  };
  const shop = createShop();
  for (const [steps, message] of Object.entries(refusals)) {
    throws(() => aggregate(shop, '*', steps), { message }, steps.slice(0, 50));
  }
});

test('random arguments have a result, or are refused', async () => {
  const phrases =
    'LOAD *|LOAD 1 @at|LOAD 3 $..a AS price|GROUPBY 0|GROUPBY 1 @kind|GROUPBY 2 @x @price|' +
    'GROUPBY 0 REDUCE TOLIST 1 @kind AS x|GROUPBY 1 @kind REDUCE FIRST_VALUE 3 x BY x AS price|' +
    'REDUCE RANDOM_SAMPLE 2 x 0|REDUCE STDDEV 1 x|APPLY split(@kind) AS x|APPLY NULL AS x|' +
    'FILTER exists(@price)|SORTBY 0|SORTBY 2 @x DESC|SORTBY 1 @price MAX 1|LIMIT 0 0|LIMIT 1 2|' +
    'WITHCURSOR|WITHCOUNT|ADDSCORES|DIALECT 3';
  const phrase = fc.constantFrom(...phrases.split('|'));
  const word = fc.constantFrom(...phrases.split(/[| ]/), '-1', '9999999999999999999');
  const fixtures = [
    createShop(),
    new SearchFixture('ON JSON SCHEMA $.kind AS kind TAG $.price AS price NUMERIC SORTABLE', {
      a: toJson({ kind: ['x', 'y'], price: [null, 1], a: { a: null } }),
      b: toJson({ kind: 'x,y', price: [] }),
    }),
  ];
  let results = 0;
  await fc.assert(
    fc.property(
      fc.constantFrom(0, 1),
      fc.array(fc.oneof({ arbitrary: phrase, weight: 9 }, word), { maxLength: 6 }),
      (which, steps) => {
        try {
          aggregate(fixtures[which] as SearchFixture, '*', ...steps);
          results += 1;
        } catch (error) {
          if (!(error instanceof SearchError)) throw error;
        }
      },
    ),
    { numRuns: 2_000 },
  );
  ok(results > 400, `${results} pipelines had a result`);
});
