// The definitions of search indexes in RDB files. The installed servers have no search module, so
// these files are assembled here, in the format that snapshot-indexes.ts describes.

import { deepEqual, equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants, readOrExpectedError } from '../../../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../../../test/support/inputs/test-repeats.ts';
import { piecesOf, readRedisPieces } from '../../../../../test/support/transfer/test-found.ts';
import { encodeLength, encodeString } from '../../../../parts/rdb/rdb-string.ts';
import { isMovable } from '../../entries/moved-index.ts';

/** An integer, a string, or a double in a list of its own. */
type Saved = bigint | number | string | readonly [number];

/** The position of a field that is not sortable is -1. */
const UNSORTED = 2n ** 64n - 1n;
const TITLE: Saved[] = ['title\0', 0, 1, 0x103, 0, 0, [2.5]];
const WEIGHT: Saved[] = ['weight\0', 1, 'kg\0', 2, 0x200, UNSORTED];
const COLOR: Saved[] = ['color\0', 0, 8, 0, UNSORTED, 3, ';'];
const HASH_RULE: Saved[] = ['HASH\0', 2, 'a:\0', 'b:\0', 0, 0, 1, 'rank\0', 0, [0.5], 0];
const JSON_RULE: Saved[] = ['JSON\0', 1, '\0', 0, 0, 0, 0, [1], 0];

function encodeField(field: Saved): Buffer[] {
  if (typeof field === 'string') return [Buffer.of(5), ...encodeString(Buffer.from(field))];
  if (typeof field !== 'object') return [Buffer.of(2), encodeLength(field)];
  return [Buffer.of(4), Buffer.from(Float64Array.from(field).buffer)];
}

function assembleFile(version: number, ...indexes: readonly Saved[][]): Buffer {
  const id = Buffer.from('ft_index0AA', 'base64url');
  id.writeUInt8(version, 7);
  const fields = [indexes.length, ...indexes.flat()].flatMap(encodeField);
  const start = Buffer.from('REDIS0012\xf7\x81', 'latin1');
  const end = Buffer.from(`\x00\x00\x01k\x01v\xff${'\0'.repeat(8)}`, 'latin1');
  return Buffer.concat([start, id, Buffer.of(2, 1), ...fields, end]);
}

function read(file: Buffer) {
  const { content, listing } = readRedisPieces(piecesOf(file, 7));
  deepEqual(listing, { '0:k': 'v@0' });
  const lines = content.indexes.list().map((index) => {
    return isMovable(index) ? `${index.words.join(' ')} (${index.aliases})` : index.obstacle;
  });
  return [...lines, ...content.notes];
}

const DOCS: Saved[] = ['docs\0', 0x5b, 3, ...TITLE, ...WEIGHT, ...COLOR, ...HASH_RULE];
const DOCS_END: Saved[] = [2, 'der', 'die', 0, 2, 'shop\0', '42\0'];

test('a file yields the options, the fields and the aliases of an index', () => {
  const expected =
    'docs ON HASH PREFIX 2 a: b: SCORE 0.5 SCORE_FIELD rank STOPWORDS 2 der die SCHEMA ' +
    'title TEXT WEIGHT 2.5 NOSTEM INDEXEMPTY SORTABLE kg AS weight NUMERIC INDEXMISSING ' +
    'color TAG SEPARATOR ; CASESENSITIVE (shop,42)';
  deepEqual(read(assembleFile(23, [...DOCS, ...DOCS_END])), [expected]);
  deepEqual(read(assembleFile(25, [...DOCS, 0, ...DOCS_END])), [expected]);
  deepEqual(read(assembleFile(25)), []);
});

test('each version of a vector field is read', () => {
  const attributes = 'TYPE FLOAT64 DIM 4 DISTANCE_METRIC COSINE';
  const graph = `HNSW 10 ${attributes} M 32 EF_CONSTRUCTION 100`;
  const cases: [number, Saved[], string][] = [
    [21, [1, 1, 4, 2, 0, 1_024, 32, 100, 10], graph],
    [23, [2, 1, 0, 1, 4, 2, 0, 1_024, 32, 100, 10], graph],
    [23, [0, 1, 4, 2, 0, 1_024, 1_024], `FLAT 6 ${attributes}`],
    [27, [2, 1, 0, 1, 4, 2, 0, 32, 100, 10, [0.01], 1], graph],
    [27, [2, 3, 9, 1, 4, 2, 0, 0, 32, 200, 0, 10, [0.01]], `SVS-VAMANA 6 ${attributes}`],
  ];
  for (const [version, values, words] of cases) {
    const fields = [
      2,
      'v\0',
      1,
      '$.v\0',
      16,
      0,
      UNSORTED,
      32,
      ...values,
      '$.t\0',
      0,
      8,
      0,
      0,
      2,
      '\0',
    ];
    const end = version < 24 ? [0, 0] : [0, 0, 0];
    deepEqual(read(assembleFile(version, ['vectors\0', 0x53, ...fields, ...JSON_RULE, ...end])), [
      `vectors ON JSON SCHEMA $.v AS v VECTOR ${words} $.t TAG ()`,
    ]);
  }
});

test('an index that Kvorum cannot take has a reason, and the next index is still read', () => {
  const cases: [Saved[], RegExp][] = [
    [[0x53, 1, 'area\0', 0, 32, 0, UNSORTED, 1, ...HASH_RULE, 0], /GEOSHAPE/],
    [[0x53, 1, ...TITLE.with(3, 0x8), ...HASH_RULE, 0], /PHONETIC/],
    [[0x53, 1, ...TITLE, ...HASH_RULE.with(-1, 9), 0], /LANGUAGE/],
    [[0x53, 1, ...TITLE, ...HASH_RULE.toSpliced(4, 1, 1, '@a>1\0'), 0], /FILTER/],
    [[0x253, 1, ...TITLE, ...HASH_RULE, 60_000], /TEMPORARY/],
    [[0x153, 1, ...TITLE, ...HASH_RULE, 1, 'car\0', 1, 'group\0', 0], /synonyms/],
  ];
  for (const [values, reason] of cases) {
    const [first = '', second = ''] = read(
      assembleFile(23, ['odd\0', ...values, 0], [...DOCS, ...DOCS_END]),
    );
    match(first, reason);
    match(second, /^docs /);
  }
});

test('a format that has changed yields a note instead of a wrong definition', () => {
  for (const index of [
    [...DOCS, 0, ...DOCS_END, 7],
    [...DOCS, 0, 0, ...DOCS_END],
  ]) {
    const lines = read(assembleFile(40, index));
    equal(lines.length, 1);
    match(String(lines), /in a format that Kvorum cannot read/);
  }
});

test('a corrupt file is read or rejected', async () => {
  const check = (file: Buffer) => {
    readOrExpectedError(() => readRedisPieces([file]), ['BAD_OPTION', 'NEWER_FORMAT']);
  };
  const files = mutants([assembleFile(23, [...DOCS, ...DOCS_END])]);
  await fc.assert(fc.property(files, check), casesOf(300));
});
