// What queries mean, by examples for each kind of field, dialect and option.

import { deepEqual, equal, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { SearchFixture, toBlob, toHash, toJson } from '../../../test/support/search-fixture.ts';
import { finish } from '../datatypes/steps.ts';

const DIALECT_2 = 'DIALECT 2';
const VECTOR = 'VECTOR HNSW 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 M 8';

function createShop(): SearchFixture {
  return new SearchFixture(
    `SCHEMA title TEXT WEIGHT 3 body TEXT code TEXT NOSTEM tags TAG price NUMERIC at ${VECTOR}`,
    {
      a: toHash({
        title: 'Running shoes',
        body: 'Light shoes for the long road',
        tags: 'Sport, out door',
        price: 80,
        at: toBlob(0, 0),
      }),
      b: toHash({
        title: 'Road bike',
        body: 'It runs on e\\-mail\nand Crème',
        tags: 'sport,a-b@c.d',
        price: '900.50',
        at: toBlob(3, 4),
      }),
      c: toHash({
        title: 'Lamp',
        body: 'A long light',
        code: 'running',
        price: -5,
        at: toBlob(1, 0),
      }),
      d: toHash({ title: 'Empty box' }),
    },
  );
}

function expectMatches(fixture: SearchFixture, options: string, cases: Record<string, string>) {
  for (const [query, keys] of Object.entries(cases))
    equal(fixture.find(query, options), keys, query);
}

test('words, phrases and patterns find text', () => {
  const shop = createShop();
  for (const options of ['', DIALECT_2]) {
    expectMatches(shop, options, {
      '*': 'a b c d',
      '': '',
      the: '',
      'the LONG': 'a c',
      run: 'a b',
      running: 'a b c',
      '@code:run': '',
      '"runs"': 'b',
      '"long road"': 'a',
      '"road long"': '',
      '"shoes shoes"': '',
      '"shoes for the long"': 'a',
      '@title:road': 'b',
      '@title|body:road': 'a b',
      '@title:(road | lamp)': 'b c',
      'e\\-mail CRÈME': 'b',
      mail: '',
      'li*': 'a c',
      'l*': '',
      '*ike': 'b',
      '*am*': 'c',
      '%lamb%': 'c',
      '%lmap%': '',
      '%%lmap%% | %bikes%': 'b c',
      '@title:%%%runxyzg%%%': 'a',
      '%creme%': 'b',
      'light -shoes': 'c',
      'light ~shoes': 'a c',
      '(road light) => {$slop: 2}': 'a',
      '(road light) => {$slop: 1}': '',
      '(light long) => {$inorder: true}': 'a',
    });
  }
  equal(shop.find("w'l?m*'", DIALECT_2), 'c');
  equal(shop.find('run', 'VERBATIM'), '');
  equal(shop.find('road', 'INFIELDS 1 body'), 'a');
  equal(shop.find('road', 'INKEYS 2 b c'), 'b');
  equal(shop.find('long light', 'SLOP 0 INORDER'), 'c');
  equal(shop.find('the long', 'NOSTOPWORDS'), '');
  equal(shop.find('$word', 'PARAMS 2 word Lamp', DIALECT_2), 'c');
});

test('case, characters and escapes are those of the text', () => {
  const offers = new SearchFixture('SCHEMA title TEXT code TAG', {
    a: toHash({ title: 'ΠΡΟΣΦΟΡΑ οδός', code: 'ΚΟΣΜΗΜΑ,ab-12' }),
    b: toHash({ title: 'café e\\-mail 東京都', code: 'C:\\dir,é' }),
  });
  expectMatches(offers, `${DIALECT_2} PARAMS 6 code ab\\-12 path C:\\dir word e\\-mail`, {
    'ΠΡΟΣ* προσ* *ΟΣΦ* ΟΔΌΣ @code:{ΚΟΣ*}': 'a',
    "w'caf?' w'?af*' w'??都' w'東?都'": 'b',
    "w'caf??' | w'京?都'": '',
    "@code:{w'??'}": 'b',
    '@code:{$code} @code:{$code*}': 'a',
    '@code:{$path} @code:{"C:\\dir"} $word': 'b',
  });
});

test('SORTABLE ignores case, except in JSON and in case-sensitive tags', () => {
  const cases = [
    ['SCHEMA name TEXT SORTABLE', toHash, 'apple Banana'],
    ['SCHEMA name TAG SORTABLE CASESENSITIVE', toHash, 'Banana apple'],
    ['ON JSON SCHEMA $.name AS name TEXT SORTABLE', toJson, 'Banana apple'],
  ] as const;
  for (const [definition, toSource, order] of cases) {
    const fruits = new SearchFixture(definition);
    for (const name of ['apple', 'Banana']) fruits.put(name, toSource({ name }));
    equal(fruits.list('*', 'SORTBY name'), order, definition);
  }
});

test('the dialects bind operators as those of Redis do', () => {
  const shop = createShop();
  const cases = [
    ['lamp | bike (road)', 'b', 'b c'],
    ['-light shoes', 'b c d', ''],
    ['@title:shoes light', '', 'a'],
    ['@title:lamp | light', 'c', 'a c'],
    ["'light long'", 'a c', ''],
  ] as const;
  for (const [query, first, second] of cases) {
    equal(shop.find(query), first, query);
    equal(shop.find(query, DIALECT_2), second, query);
  }
  equal(shop.find('@size:{big}'), '');
  throws(() => shop.find('@size:{big}', DIALECT_2), /Unknown field at offset 0 near size/);
  throws(() => shop.find('@price:{big}', DIALECT_2), /Expected a TAG field/);
});

test('tags and numbers filter documents', () => {
  const shop = createShop();
  expectMatches(shop, `${DIALECT_2} PARAMS 4 low 80 tag a-b@c.d`, {
    '@tags:{SPORT}': 'a b',
    '@tags:{ out   door | none }': 'a',
    '@tags:{a\\-b\\@c\\.d}': 'b',
    '@tags:{"a-b@c.d"}': 'b',
    '@tags:{$tag}': 'b',
    '@tags:{ou*}': 'a',
    '@tags:({none}|{out\\ door})': 'a',
    '-@tags:{sport}': 'c d',
    '@price:[-5 80]': 'a c',
    '@price:[(-5 (900.5]': 'a',
    '@price:[($low +inf]': 'b',
    '@price:[-inf -$low]': '',
    '@price:[8e1]': 'a',
    '@price>=80': 'a b',
    '@price < $low': 'c',
    '@price!=80': 'b c d',
    '@price:[0 100] | lamp': 'a c',
  });
  equal(shop.find('*', 'FILTER price (80 inf'), 'b');
});

test('locations are found within a radius', () => {
  const cities = new SearchFixture('SCHEMA at GEO INDEXMISSING SORTABLE hidden GEO NOINDEX', {
    catania: toHash({ at: '15.087269,37.502669', hidden: '15,37' }),
    palermo: toHash({ at: '13.361389 38.115556' }),
    suva: toHash({ at: '178.44, -18.14' }),
    nowhere: toHash({ name: 'Utopia' }),
  });
  for (const _ of ['built', 'loaded']) {
    expectMatches(cities, `${DIALECT_2} PARAMS 8 x 15 y 37 r 200 unit km`, {
      // GEODIST measures 166,274.15 m between the two cities.
      '@at:[15.087269 37.502669 166275 m]': 'catania palermo',
      '@at:[15.087269 37.502669 166.273 KM]': 'catania',
      '@at:[15.087269 37.502669 103.4 mi]': 'catania palermo',
      '@at:[15.087269 37.502669 545000 ft]': 'catania',
      '@at:[$x $y $r $unit]': 'catania palermo',
      '-@at:[$x $y 100 km]': 'nowhere palermo suva',
      '@at:[-179 -18 300 km]': 'suva',
      '@at:[0 90 5800 km]': 'palermo',
      '@at:[0 0 inf m]': 'catania palermo suva',
      '@hidden:[15 37 1 km]': '',
      'ismissing(@at)': 'nowhere',
    });
    equal(cities.find('@at:[15 37 100 km]'), 'catania');
    equal(cities.find('*', 'GEOFILTER at 15 37 200 km GEOFILTER at 13 38 99 km'), 'palermo');
    equal(cities.list('*', 'SORTBY at'), 'palermo catania suva nowhere');
    deepEqual(cities.read('@at:[178 -18 99 km]', 'RETURN 1 at'), [{ at: '178.44, -18.14' }]);
    cities.reload();
  }
});

test('a JSON field may have several locations, and a bad location is an indexing failure', () => {
  const chains = new SearchFixture('ON JSON SCHEMA $.at AS at GEO', {
    a: toJson({ at: ['10,50', null, '10.001,50', '-70,-30'] }),
    b: toJson({ at: '10,50' }),
    c: toJson({ at: null }),
  });
  expectMatches(chains, '', { '*': 'a b c', '@at:[10 50 1 km]': 'a b', '@at:[-70 -30 1 m]': 'a' });
  const failures = [
    ['', 'Invalid geo string'],
    ['10', 'Invalid geo string'],
    ['10,50,3', 'Invalid geo string'],
    [['10,50', 'north,east'], 'Invalid geo string'],
    ['10,86', 'Invalid geo coordinates: 10.000000, 86.000000'],
    ['-180.5,0', 'Invalid geo coordinates: -180.500000, 0.000000'],
    [[10, 50], 'Invalid JSON type for the GEO field at'],
  ] as const;
  for (const [at, reason] of failures) {
    chains.put('b', toJson({ at }));
    deepEqual([chains.find('*'), chains.index.failures.last], ['a c', { key: 'b', reason }]);
  }
});

test('empty and missing values are found if the field indexes them', () => {
  const people = new SearchFixture(
    'SCHEMA team TAG CASESENSITIVE SEPARATOR ; INDEXEMPTY INDEXMISSING ' +
      'age NUMERIC INDEXMISSING note TEXT',
    { a: toHash({ team: 'Red;x,y', age: 1 }), b: toHash({ team: '' }), c: toHash({ age: 0 }) },
  );
  for (const _ of ['built', 'loaded']) {
    expectMatches(people, DIALECT_2, {
      '@team:{Red}': 'a',
      '@team:{red}': '',
      '@team:{x\\,y}': 'a',
      '@team:{""}': 'b',
      'ismissing(@team)': 'c',
      'ismissing(@age)': 'b',
      '@age:[0 9]': 'a c',
    });
    equal(people.list('*', 'SORTBY age DESC'), 'a c b');
    people.reload();
  }
  throws(() => people.find('ismissing(@note)', DIALECT_2), /INDEXMISSING/);
  throws(() => people.find('@note:""', DIALECT_2), /INDEXEMPTY/);
});

test('text is ranked by BM25, with the weights of fields, clauses and documents', () => {
  const shop = createShop();
  equal(shop.list('road'), 'b a');
  equal(shop.list('(lamp => {$weight: 0.01}) | bike', DIALECT_2), 'b c');
  const texts = new SearchFixture('SCORE_FIELD boost SCHEMA text TEXT', {
    a: toHash({ text: 'cat cat dog' }),
    b: toHash({ text: 'dog' }),
    c: toHash({ text: 'cat cat dog', boost: 0.5 }),
    d: toHash({ text: 'bird' }),
  });
  const expected = (Math.log(1 + 2.5 / 2.5) * 2 * 2.2) / (2 + 1.2 * (0.25 + (0.75 * 3) / 2));
  const scores = texts
    .search('cat')
    .listRows()
    .map(({ score }) => score.toFixed(9));
  deepEqual(scores, [expected.toFixed(9), (expected / 2).toFixed(9)]);
});

test('each scorer has the formula of Redis', () => {
  const texts = new SearchFixture(
    'SCORE_FIELD boost SCHEMA title TEXT WEIGHT 2 text TEXT n NUMERIC',
    {
      a: toHash({ title: 'cat', text: 'cat owl owl dog', n: 1, boost: 0.5 }),
      b: toHash({ text: 'dog' }),
      c: toHash({ text: 'bird dog' }),
    },
  );
  // In `a`, "cat" has the frequency 3 and the rarity 2, and "dog" has 1 and 1. They are three
  // positions apart. Its length is 6, and the average length is 3.
  const standard = Math.log(1 + 2.5 / 1.5) * ((3 * 2.2) / (3 + 1.2 * (0.25 + 0.75 * 2)));
  const cases = [
    ['BM25STD', 'cat @n:[1 1]', 0.5 * standard],
    ['BM25STD.TANH', 'cat', Math.tanh((0.5 * standard) / 4)],
    ['BM25STD.TANH BM25STD_TANH_FACTOR 9', 'cat', Math.tanh((0.5 * standard) / 9)],
    ['BM25', 'cat dog', (0.5 * ((2 * 3) / (3 + 1.2 * 2) + 1 / (1 + 1.2 * 2))) / 3],
    ['TFIDF', 'cat dog', (0.5 * (2 * 3 + 1)) / 3 / 3],
    ['TFIDF', 'cat @n:[1 1]', (0.5 * (2 * 3 + 1)) / 3],
    ['TFIDF.DOCNORM', 'cat | dog | bird', (0.5 * (2 * 3 + 1)) / 6 / 3],
    ['DISMAX', '(cat | dog) owl', 3 + 2],
    ['DOCSCORE', 'cat dog', 0.5],
  ] as const;
  for (const [scorer, query, expected] of cases) {
    const [row] = texts.search(query, DIALECT_2, 'INKEYS 1 a WITHSCORES SCORER', scorer).listRows();
    equal(row?.score.toFixed(9), expected.toFixed(9), `${scorer} ${query}`);
  }
});

test('the distance between words lowers a score, except in the filter of KNN', () => {
  const shop = createShop();
  const options = ['WITHSCORES SCORER TFIDF PARAMS 2 v', toBlob(0, 0), DIALECT_2];
  const findScore = (query: string) => shop.search(query, ...options).listRows()[0]!.score;
  equal(findScore('(light road)=>[KNN 1 @at $v]'), 3 * findScore('light road'));
});

test('no scorer reveals forbidden keys', () => {
  for (const scorer of ['BM25STD.TANH', 'BM25', 'TFIDF', 'TFIDF.DOCNORM']) {
    const shop = createShop();
    shop.options = { nowMs: 0, mayRead: (key) => key === 'a' };
    const findScore = () =>
      shop.search('long road', 'WITHSCORES SCORER', scorer).listRows()[0]!.score;
    const before = findScore();
    for (const key of 'uvwxyz') shop.put(key, toHash({ body: 'road road road' }));
    equal(findScore(), before, scorer);
  }
});

test('results are sorted, paged and shaped', () => {
  const shop = createShop();
  equal(shop.list('*', 'SORTBY price'), 'c a b d');
  equal(shop.list('*', 'SORTBY @price DESC LIMIT 1 9'), 'a c d');
  equal(shop.list('*', 'SORTBY title LIMIT 0 3'), 'd c b');
  const counted = shop.search('*', 'LIMIT 0 0');
  deepEqual([counted.total, counted.listRows()], [4, []]);
  deepEqual(shop.read('bike', 'RETURN 5 price AS cost tags nothing'), [
    { cost: '900.5', tags: 'sport,a-b@c.d' },
  ]);
  deepEqual(shop.read('box'), [{ title: 'Empty box' }]);
  deepEqual(shop.read('box', 'NOCONTENT RETURN 1 title'), [{}]);
});

test('KNN and VECTOR_RANGE find the nearest vectors among the matches', () => {
  const shop = createShop();
  const options = ['PARAMS 4 k 2 v', toBlob(3, 3), DIALECT_2];
  equal(shop.list('*=>[KNN $k @at $v EF_RUNTIME 5]', ...options), 'b c');
  equal(shop.list('@price:[-inf 100] light => [KNN 9 @at $v]', ...options), 'c a');
  equal(shop.list('*=>[KNN 2 @at $v]', ...options, 'SORTBY price'), 'c b');
  deepEqual(shop.read('*=>[KNN 2 @at $v AS far]', ...options, 'RETURN 1 far SORTBY far DESC'), [
    { far: '13' },
    { far: '1' },
  ]);
  const range = '@at:[VECTOR_RANGE 13 $v]=>{$yield_distance_as: far; $epsilon: 0.1}';
  equal(shop.list(range, ...options, 'SORTBY far'), 'b c');
  equal(shop.find(`${range} @tags:{sport}`, ...options), 'b');
  throws(() => shop.find('*=>[KNN 1 @at $k]', ...options), /blob size \(1\).*expected size \(8\)/);
});

test('each element type and metric gives the distance of its definition', () => {
  // Each pair encodes the vectors (1, 2) and (3, 1).
  const blobs = {
    FLOAT32: ['0000803f00000040', '000040400000803f'],
    FLOAT64: ['000000000000f03f0000000000000040', '0000000000000840000000000000f03f'],
    FLOAT16: ['003c0040', '0042003c'],
    BFLOAT16: ['803f0040', '4040803f'],
    INT8: ['0102', '0301'],
    UINT8: ['0102', '0301'],
  } as const;
  for (const [type, [stored, sought]] of Object.entries(blobs)) {
    for (const [metric, expected] of Object.entries({ L2: 5, IP: -4, COSINE: 1 - Math.SQRT1_2 })) {
      const points = new SearchFixture(
        `SCHEMA v VECTOR FLAT 6 TYPE ${type} DIM 2 DISTANCE_METRIC ${metric}`,
        { a: toHash({ v: Buffer.from(stored, 'hex') }) },
      );
      points.reload();
      const [row] = points.read(
        '*=>[KNN 1 @v $v]',
        'PARAMS 2 v',
        Buffer.from(sought, 'hex'),
        DIALECT_2,
      );
      ok(Math.abs(Number(row?.__v_score) - expected) < 1e-6, `${type} ${metric}`);
    }
  }
});

test('all elements of long vectors count', () => {
  const elements = Array.from({ length: 23 }, (_, at) => at + 1);
  const points = new SearchFixture(
    'SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 23 DISTANCE_METRIC IP',
    {
      a: toHash({ v: toBlob(...elements) }),
    },
  );
  const rows = points.read(
    '*=>[KNN 1 @v $v AS far]',
    'RETURN 1 far PARAMS 2 v',
    toBlob(...elements),
    DIALECT_2,
  );
  deepEqual(rows, [{ far: `${1 - (23 * 24 * 47) / 6}` }]);
});

test('a page deep in many matches is exact, and survives deletions', () => {
  const numbers = new SearchFixture('SCHEMA n NUMERIC');
  for (let at = 0; at < 1_000; at++)
    numbers.put(`k${(at * 7) % 1_000}`, toHash({ n: (at * 7) % 1_000 }));
  equal(numbers.list('*', 'SORTBY n DESC LIMIT 300 2'), 'k699 k698');
  for (let n = 0; n < 200; n++) numbers.stored.delete(`k${n}`);
  const page = numbers.search('*', 'SORTBY n LIMIT 0 2');
  deepEqual([page.total, page.listRows().map(({ key }) => key)], [800, ['k200', 'k201']]);
});

test('JSON fields may have several values', () => {
  const first = { notes: ['red fox', 'blue sky'], tags: ['a,b', true, null], sizes: [1, 9] };
  const books = new SearchFixture(
    'ON JSON SCHEMA $.notes AS notes TEXT $.tags[*] AS meta.tags TAG $.sizes[*] AS size NUMERIC ' +
      `$.parts[*].at AS at ${VECTOR}`,
    {
      a: toJson(first),
      b: toJson({ notes: null, sizes: [5], parts: [{ at: [9, 9] }, { at: [1, 1] }] }),
      c: toJson({ parts: [{ at: [2, 2] }] }),
    },
  );
  expectMatches(books, DIALECT_2, {
    'fox blue': 'a',
    '"fox blue"': '',
    '@meta\\.tags:{a\\,b} @meta.tags:{true}': 'a',
    '@size:[4 6]': 'b',
    '@size:[9 9]': 'a',
  });
  equal(books.list('*=>[KNN 5 @at $v]', 'PARAMS 2 v', toBlob(0, 0), DIALECT_2), 'b c');
  deepEqual(books.read('fox'), [{ $: JSON.stringify(first) }]);
  deepEqual(books.read('fox', 'RETURN 4 size $.notes[1] AS sky'), [{ size: '1', sky: 'blue sky' }]);
  deepEqual(books.read('fox', 'RETURN 1 size DIALECT 3'), [{ size: '[1,9]' }]);
});

test('a document with a bad value, or of another type, leaves the index', () => {
  const shop = createShop();
  shop.put('a', toHash({ title: 'shoes', price: 'cheap' }));
  shop.put('b', toHash({ title: 'bike', at: toBlob(1, 2, 3) }));
  shop.put('c', toJson({ title: 'lamp' }));
  equal(shop.find('*'), 'd');
  deepEqual(shop.index.failures, {
    count: 2,
    last: { key: 'b', reason: 'Could not add vector with blob size 12 (expected size 8)' },
  });
});

test('expired keys are neither returned nor counted', () => {
  const shop = createShop();
  shop.put('e', toHash({ at: toBlob(0, 0) }), 100);
  equal(finish(shop.index.count(99)), 5);
  equal(finish(shop.index.count(100)), 4);
  shop.options = { nowMs: 100 };
  equal(shop.search('*', 'LIMIT 0 0').total, 4);
  equal(shop.list('*=>[KNN 2 @at $v]', 'PARAMS 2 v', toBlob(0, 0), DIALECT_2), 'a c');
});

test('forbidden keys are neither returned nor counted', () => {
  const shop = createShop();
  shop.options = { nowMs: 100, mayRead: (key) => key !== 'a' };
  equal(shop.search('*', 'LIMIT 0 0').total, 3);
  equal(shop.list('*=>[KNN 1 @at $v]', 'PARAMS 2 v', toBlob(0, 0), DIALECT_2), 'c');
});

test('a forbidden key cannot make a query too costly, which would reveal its words', () => {
  const shop = createShop();
  shop.put('secret', toHash({ body: 'echo '.repeat(20_000) }));
  const phrase = `"${'echo '.repeat(200)}"`;
  throws(() => shop.search(phrase), /too costly/);
  shop.options = { nowMs: 0, mayRead: (key) => key !== 'secret' };
  equal(shop.search(phrase).total, 0);
});

test('a document that has changed since it was indexed is tested again', () => {
  const shop = createShop();
  shop.stored.delete('c');
  shop.stored.set('a', toHash({ price: 2_000, at: toBlob(9, 9) }));
  const page = shop.search('@price:[-inf 1000]', 'SORTBY price LIMIT 0 1');
  deepEqual([page.total, page.listRows().map(({ key }) => key)], [1, ['b']]);
  equal(shop.list('@price:[0 inf]', 'SORTBY price'), 'b a');
  const nearest = shop.read(
    '*=>[KNN 2 @at $v AS far]',
    'RETURN 2 far unindexed PARAMS 2 v',
    toBlob(0, 0),
    DIALECT_2,
  );
  deepEqual(nearest, [{ far: '25' }, { far: '162' }]);
});

test('long words and tags are compared whole', () => {
  for (const length of [5_000, 20_000]) {
    const start = 'Я'.repeat(length);
    const fixture = new SearchFixture('SCHEMA tag TAG text TEXT');
    for (const key of ['ab', 'cd'])
      fixture.put(key, toHash({ tag: start + key, text: start + key }));
    fixture.reload();
    const parameter = [DIALECT_2, 'PARAMS 2 p', `${start.toLowerCase()}cd`];
    for (const query of ['@tag:{$p}', '@text:$p', '@tag:{*cd}', `@tag:{${start}c*}`]) {
      equal(fixture.find(query, ...parameter), 'cd', query.slice(0, 20));
    }
    fixture.delete('cd');
    equal(fixture.find('@tag:{$p}', ...parameter), '');
    equal(fixture.index.wordCount, 1);
  }
});

test('RETURN shows the key as __key', () => {
  const json = new SearchFixture('ON JSON SCHEMA $.n AS n NUMERIC', { j: toJson({ n: 1 }) });
  deepEqual(json.read('*', 'RETURN 4 __key AS id n'), [{ id: 'j', n: '1' }]);
  deepEqual(createShop().read('@price:[80 80]', 'RETURN 1 __key'), [{ __key: 'a' }]);
});
