// The order of long texts, and the documents that a query reads to find it.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { SearchFixture, toBlob, toHash, toJson } from '../../../test/support/search-fixture.ts';

const VECTOR = 'VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2';
const STARTS = ['', 'a'.repeat(127), 'a'.repeat(128), 'b'.repeat(200), 'я'.repeat(5_000)];

test('each page of SORTBY has the order of the whole values', async () => {
  const text = fc.tuple(fc.constantFrom(...STARTS), fc.nat(20)).map((parts) => parts.join(''));
  const input = fc.record({
    texts: fc.array(text, { maxLength: 30 }),
    type: fc.constantFrom('TEXT', 'TAG', 'TEXT SORTABLE', 'TAG SORTABLE UNF'),
    isJson: fc.boolean(),
    isNearest: fc.boolean(),
    direction: fc.constantFrom('ASC', 'DESC'),
    content: fc.constantFrom('', 'NOCONTENT', 'NOCONTENT WITHSORTKEYS'),
    offset: fc.nat(8),
    limit: fc.integer({ min: 1, max: 8 }),
  });
  const property = fc.property(input, ({ texts, type, isJson, isNearest, ...options }) => {
    const { content, direction, limit, offset } = options;
    const fixture = new SearchFixture(
      isJson
        ? `ON JSON SCHEMA $.t AS t ${type} $.v AS v ${VECTOR}`
        : `SCHEMA t ${type} v ${VECTOR}`,
    );
    const documents = texts.map((t, at) => ({ key: `${100 + at}`, t, bytes: Buffer.from(t) }));
    for (const { key, t } of documents) {
      fixture.put(key, isJson ? toJson({ t, v: [1] }) : toHash({ t, v: toBlob(1) }));
    }
    documents.sort((one, other) => one.bytes.compare(other.bytes));
    if (direction === 'DESC') documents.reverse();
    const expected = documents.slice(offset, offset + limit);
    const words = [`SORTBY t ${direction} LIMIT ${offset} ${limit} ${content}`];
    const query = isNearest ? '*=>[KNN 30 @v $v]' : '*';
    const page = fixture.search(query, ...words, 'DIALECT 2 PARAMS 2 v', toBlob(1));
    const rows = page.listRows();
    deepEqual(
      [page.total, ...rows.map(({ key }) => key)],
      [texts.length, ...expected.map(({ key }) => key)],
    );
    if (!content.includes('WITHSORTKEYS')) return;
    deepEqual(
      rows.map(({ sortValue }) => sortValue),
      expected.map(({ bytes }) => bytes.toString('latin1')),
    );
  });
  await fc.assert(property, { numRuns: 300, seed: 1 });
});

test('only long texts that begin alike are read, and only those of the page are kept', (t) => {
  const fixture = new SearchFixture('SCHEMA t TAG');
  const padding = '.'.repeat(2_000);
  for (let at = 0; at < 1_000; at++) {
    fixture.put(`distinct${at}`, toHash({ t: `a${1_000 + at}${padding}` }));
    fixture.put(`alike${at}`, toHash({ t: `b${padding}${2_000 - at}` }));
  }
  const memory = {
    bytes: 0,
    peakBytes: 0,
    add(bytes: number) {
      this.bytes += bytes;
      this.peakBytes = Math.max(this.peakBytes, this.bytes);
    },
  };
  fixture.options = { nowMs: 0, memory };
  const reads = t.mock.method(fixture.stored, 'get').mock;
  equal(fixture.list('*', 'SORTBY t LIMIT 5 2 NOCONTENT'), 'distinct5 distinct6');
  equal(reads.callCount(), 0);
  equal(fixture.list('*', 'SORTBY t DESC LIMIT 5 2 NOCONTENT'), 'alike5 alike6');
  equal(reads.callCount(), 1_000);
  ok(memory.peakBytes < 400 * padding.length, `${memory.peakBytes} bytes`);
});

test('a document that has changed or ended since it was indexed keeps the others in order', () => {
  const start = 'x'.repeat(200);
  const fixture = new SearchFixture('SCHEMA t TEXT n NUMERIC');
  for (const at of [1, 2, 3, 4]) fixture.put(`${at}`, toHash({ t: `${start}${9 - at}` }));
  fixture.stored.delete('4');
  fixture.stored.set('2', toHash({ t: `${start}7`, n: 1 }));
  equal(fixture.list('*', 'SORTBY t LIMIT 0 3'), '3 2 1');
});
