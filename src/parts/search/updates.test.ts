// What the index repeats when a document changes, and when it loads the file of an earlier release.

import { deepEqual, equal, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { SearchFixture, toBlob, toHash, toJson } from '../../../test/support/search-fixture.ts';
import { finish } from '../datatypes/steps.ts';
import { DocumentStore } from './document-store.ts';

const WORDS = 1_000;
const TEXT = Array.from({ length: WORDS }, (_, at) => `w${at}`).join(' ');

for (const [schema, toSource] of [
  ['SCHEMA text TEXT likes NUMERIC', toHash],
  ['ON JSON SCHEMA $.text AS text TEXT $.likes AS likes NUMERIC', toJson],
] as const) {
  test(`a counter does not split the text beside it again, in ${schema}`, (t) => {
    const articles = new SearchFixture(`STOPWORDS 1 the ${schema}`);
    // Each word that is split off is looked up in the stop words.
    const lookups = t.mock.method(articles.index.definition.stopWords, 'has').mock;
    const additions = t.mock.method(DocumentStore.prototype, 'add').mock;
    const write = (fields: Record<string, string | number>, expiresAtMs?: number) => {
      lookups.resetCalls();
      additions.resetCalls();
      articles.put('a', toSource(fields), expiresAtMs);
      return { split: lookups.callCount(), added: additions.callCount() };
    };
    deepEqual(write({ text: TEXT, likes: 0, views: 0 }), { split: WORDS, added: 1 });
    deepEqual(write({ text: TEXT, likes: 0, views: 1 }), { split: 0, added: 0 });
    equal(articles.find('w7'), 'a');
    equal(additions.callCount(), 0, 'the result is not tested again');
    deepEqual(write({ text: TEXT, likes: 1, views: 1 }), { split: 0, added: 1 });
    equal(articles.find('"w7 w8" @likes:[1 1]'), 'a');
    deepEqual(write({ text: TEXT, likes: 1, views: 1 }, 100), { split: 0, added: 1 });
    equal(finish(articles.index.count(100)), 0);
    deepEqual(write({ text: TEXT.replace('w7 ', 'x7 '), likes: 1 }), { split: WORDS, added: 1 });
    deepEqual([articles.find('w7'), articles.find('x7')], ['', 'a']);
  });
}

test('after changes, an index holds what it would hold for the last version alone', async () => {
  const definition =
    'ON JSON SCORE_FIELD $.score SCHEMA $.text TEXT INDEXMISSING $.tag TAG ' +
    '$.rank NUMERIC NOINDEX $.at GEO $.vector VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2';
  const long = TEXT.slice(0, 600);
  const choices = Object.entries({
    text: [undefined, null, '', 'cat', 'Cat', long, `${long}s`, [long], [long, 'a'], `${long} a`],
    tag: [undefined, 'true', true, ['true'], 'True', long],
    rank: [undefined, 1, 2],
    at: ['1,2', '1, 2', '1,3'],
    vector: [undefined, [1, 2], [1, 3]],
    score: [undefined, 0.5],
    other: [1, 2],
  });
  const change = fc.constantFrom(
    ...choices.flatMap(([name, values]) => values.map((value) => ({ [name]: value }))),
  );
  await fc.assert(
    fc.property(fc.array(change, { minLength: 20, maxLength: 40 }), (changes) => {
      const changed = new SearchFixture(definition);
      const document = {};
      for (const each of changes) {
        const source = toJson(Object.assign(document, each));
        changed.put('a', source);
        const fresh = new SearchFixture(definition, { a: source });
        deepEqual([...changed.index.save()], [...fresh.index.save()]);
      }
    }),
    { numRuns: 30 },
  );
});

/** Release 0.6.0 saved these chunks, each for one document with the key `a`. */
const FORMAT_1 = {
  'SCHEMA t TEXT n NUMERIC SORTABLE v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2':
    '010161017ff0000000000000013ff0000000000000a3ec5a6902020463617473020443617473' +
    '000201401c00000000000000000100080000803f00000040',
  'SCHEMA t TEXT':
    '010161017ff0000000000000013ff000000000000066911cc70202' +
    '08cebfceb4cebfcf820208ce9fce94ce9fcea300',
  'ON JSON SCHEMA $.t TEXT SORTABLE':
    '010161017ff0000000000000013ff0000000000000eb7027b70202036361740000',
  'ON JSON SCHEMA $.t[?(@=~"[[:^digit:]]")] TAG':
    '010161017ff0000000000000013ff00000000000009bca12d5010000',
} as const;

test('a saved index of format 1 is loaded, unless its values would be indexed differently', () => {
  const load = (definition: keyof typeof FORMAT_1) => {
    const fixture = new SearchFixture(definition);
    finish(fixture.index.load(Buffer.from(FORMAT_1[definition], 'hex')));
    return fixture;
  };
  const [current, ...outdated] = Object.keys(FORMAT_1) as (keyof typeof FORMAT_1)[];
  const options = ['LIMIT 0 0 DIALECT 2 PARAMS 2 v', toBlob(1, 2)];
  equal(load(current!).search('cat @n:[7 7] @v:[VECTOR_RANGE 0 $v]', ...options).total, 1);
  for (const definition of outdated) throws(() => load(definition), /indexed differently/);
});

test('a saved index of format 2 is loaded, unless it may have a value that was cut', () => {
  const load = (tag: string) => {
    const fixture = new SearchFixture('SCHEMA t TAG', { a: toHash({ t: tag }) });
    const [chunk] = fixture.index.save();
    const loaded = new SearchFixture('SCHEMA t TAG');
    // The formats 2 and 3 have the same layout.
    finish(loaded.index.load(Buffer.from(chunk!).fill(2, 0, 1)));
    return loaded;
  };
  equal(load('cat').find('@t:{cat}', 'NOCONTENT'), 'a');
  throws(() => load('x'.repeat(4_096)), /indexed differently/);
});
