// The shapes of the replies of FT.SEARCH and FT.INFO, in both protocols.

import { deepEqual, notDeepEqual, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { SearchFixture, toHash } from '../../../../test/support/search-fixture.ts';
import { finish } from '../../../parts/datatypes/steps.ts';
import type { ResultPage } from '../../../parts/search/result-page.ts';
import { isArray, isNode, type Reply } from '../replies/reply.ts';
import { RespWriter } from '../replies/resp-writer.ts';
import { infoReply, searchReply } from './search-replies.ts';

/** Returns what a client decodes: a map is an object in RESP3, and a flat array in RESP2. */
function decode(reply: Reply, protocol: 2 | 3): unknown {
  if (isArray(reply)) return reply.map((item) => decode(item, protocol));
  if (!isNode(reply)) return Buffer.isBuffer(reply) ? reply.toString() : reply;
  if (reply.kind !== 'map') return 'text' in reply ? reply.text : reply;
  const entries = decode(reply.entries, protocol) as [string, unknown][];
  return protocol === 3 ? Object.fromEntries(entries) : entries.flat();
}

function decodeResults(page: ResultPage, protocol: 2 | 3): unknown {
  return decode(finish(searchReply(page, { protocol, isHttp: false })), protocol);
}

const cities = new SearchFixture(
  'PREFIX 1 c: STOPWORDS 0 SCHEMA name TEXT NOSTEM SORTABLE n AS size NUMERIC ' +
    'at VECTOR HNSW 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC cosine M 8',
  { 'c:1': toHash({ name: 'Köln', n: 7 }) },
);

test('FT.SEARCH lists keys with their scores, sort keys and fields', () => {
  const page = cities.search('@size:[7 7]', 'WITHSCORES WITHSORTKEYS SORTBY size RETURN 1 name');
  deepEqual(decodeResults(page, 2), [1, 'c:1', '0', '#7', ['name', 'Köln']]);
  deepEqual(decodeResults(page, 3), {
    attributes: [],
    format: 'STRING',
    results: [
      { id: 'c:1', score: '0', sortkey: '#7', extra_attributes: { name: 'Köln' }, values: [] },
    ],
    total_results: 1,
    warning: [],
  });
  deepEqual(decodeResults(cities.search('*', 'NOCONTENT'), 2), [1, 'c:1']);
  const withPayloads = cities.search('*', 'NOCONTENT WITHPAYLOADS PAYLOAD unused');
  deepEqual(decodeResults(withPayloads, 2), [1, 'c:1', null]);
});

test('EXPLAINSCORE pairs a score with the tree of the clauses that match', () => {
  const options = 'NOCONTENT WITHSCORES EXPLAINSCORE SCORER DISMAX DIALECT 2';
  const page = cities.search('(bonn | köln=>{$weight: 3}) @size:[1 9] -mainz', options);
  const union = ['or: 3', [['weight 3: 3', ['word köln: 1']]]];
  const clauses = ['and: 4', [union, 'range @size: 1', 'not: 0']];
  const score = ['4', ['DISMAX (document score 1, length 1): 4', [clauses]]];
  deepEqual(decodeResults(page, 2), [1, 'c:1', score]);
  deepEqual((decodeResults(page, 3) as { results: unknown }).results, [
    { id: 'c:1', score, values: [] },
  ]);
  throws(() => cities.search('*', 'EXPLAINSCORE'), /must be accompanied with WITHSCORES/);
  throws(() => cities.search('köln '.repeat(300), options), /at most 256 clauses/);
});

test('a long reply is encoded in steps, to the same bytes as its values', () => {
  const numbers = new SearchFixture('SCHEMA n NUMERIC');
  for (let n = 0; n < 600; n++) numbers.put(`k${n}`, toHash({ n }));
  const page = numbers.search('*', 'WITHSCORES LIMIT 0 600');
  for (const protocol of [2, 3] as const) {
    const steps = searchReply(page, { protocol, isHttp: false });
    ok(!steps.next().done);
    const encoded = finish(steps);
    const values = finish(searchReply(page, { protocol, isHttp: true }));
    notDeepEqual(encoded, values);
    deepEqual(RespWriter.encode(encoded, protocol), RespWriter.encode(values, protocol));
  }
});

test('FT.INFO has the definition at the positions where libraries read it', () => {
  const flat = decode(infoReply(cities.index, 1, 2), 2) as unknown[];
  deepEqual(flat[5], ['key_type', 'HASH', 'prefixes', ['c:'], 'default_score', '1']);
  deepEqual(
    (flat[7] as unknown[][]).map((field) => field.join(' ')),
    [
      'identifier name attribute name type TEXT WEIGHT 1 SORTABLE NOSTEM',
      'identifier n attribute size type NUMERIC',
      'identifier at attribute at type VECTOR algorithm HNSW data_type FLOAT32 dim 2 ' +
        'distance_metric COSINE M 8 ef_construction 200',
    ],
  );
  deepEqual(
    [8, 38, 40, 44, 46, 48].map((at) => flat[at]),
    [
      'num_docs',
      'hash_indexing_failures',
      'indexing',
      'gc_stats',
      'cursor_stats',
      'stopwords_list',
    ],
  );
  const info = decode(infoReply(cities.index, 1, 3), 3) as Record<string, unknown[]>;
  deepEqual([info.num_docs, info.stopwords_list], [1, []]);
  deepEqual(info.attributes?.[1], {
    identifier: 'n',
    attribute: 'size',
    type: 'NUMERIC',
    flags: [],
  });
});
