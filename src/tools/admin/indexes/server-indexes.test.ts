// Derives definitions from the replies to FT.INFO, which Kvorum gives in the form of Redis.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { parseRecordedDefinition } from '../../../parts/search/definition.ts';
import { SearchIndex } from '../../../parts/search/search-index.ts';
import { RespWriter } from '../../../redis/commands/replies/resp-writer.ts';
import { infoReply } from '../../../redis/commands/search/search-replies.ts';
import { failureOf } from '../../client/failure.ts';
import { ReplyError, ReplyParser, type RespValue } from '../../client/reply-parser.ts';
import { countAddedFields, isMovable, type MovedIndex } from '../entries/moved-index.ts';
import { readIndexes } from './server-indexes.ts';

const DEFINITIONS = [
  'docs SCHEMA title TEXT',
  'docs SCHEMA title TEXT SCHEMA ADD weight NUMERIC SORTABLE SCHEMA ADD SORTABLE AS type GEO',
  'docs PREFIX 2 a: \xfc: SCORE 0 SCORE_FIELD rank NOHL STOPWORDS 0 SCHEMA a TAG SEPARATOR ;',
  'docs SCHEMA NOINDEX TEXT SORTABLE UNF WEIGHT 0.25 NOSTEM INDEXEMPTY b TAG CASESENSITIVE',
  'docs ON JSON SCHEMA $.a AS a TAG $.v AS v VECTOR HNSW 8 DIM 3 M 8 TYPE FLOAT16 ' +
    'DISTANCE_METRIC IP INDEXMISSING',
];

function toIndex(line: string): MovedIndex {
  return { name: 'docs', words: line.split(' '), aliases: [] };
}

/** Reads the indexes of a server that knows only these commands. */
function readFrom(replies: Readonly<Record<string, RespValue>>) {
  return readIndexes(async (command) => {
    const reply = replies[String(command)] ?? new ReplyError('ERR unknown command');
    if (reply instanceof ReplyError) throw failureOf(reply).error;
    return reply;
  });
}

function describeIndex(line: string, protocol: 2 | 3): RespValue {
  const index = new SearchIndex(parseRecordedDefinition(line.split(' ')));
  let reply: RespValue = null;
  const parser = new ReplyParser((parsed) => {
    [reply = null] = parsed as RespValue[];
  });
  parser.push(Buffer.from(RespWriter.encode([infoReply(index, 0, protocol)], protocol)));
  return reply;
}

test('FT.INFO yields the definition of its index, in both protocols', async () => {
  for (const line of DEFINITIONS) {
    for (const protocol of [2, 3] as const) {
      const replies = { 'FT._LIST': ['docs'], 'FT.INFO': describeIndex(line, protocol) };
      const [index] = (await readFrom(replies)).indexes;
      ok(index !== undefined && isMovable(index), line);
      const matching = DEFINITIONS.filter((each) => countAddedFields(toIndex(each), index) === 0);
      deepEqual(matching, [line]);
    }
  }
});

test('aliases are read if the server lists them, and reported as unknown otherwise', async () => {
  const replies = { 'FT._LIST': ['docs'], 'FT.INFO': describeIndex('docs SCHEMA a NUMERIC', 2) };
  equal((await readFrom(replies)).mayLackAliases, true);
  deepEqual(await readFrom({ ...replies, 'FT.ALIASLIST': ['shop'] }), {
    indexes: [{ ...toIndex('docs ON HASH SCHEMA a NUMERIC'), aliases: ['shop'] }],
    hiddenCount: 0,
    mayLackAliases: false,
  });
  deepEqual(await readFrom({}), { indexes: [], hiddenCount: 0, mayLackAliases: false });
});

test('an index that cannot be copied is named with the reason', async () => {
  const describe = (rule: string, field: string) => [
    'index_definition',
    `key_type HASH default_score 1 ${rule}`.split(' '),
    'attributes',
    [`identifier a attribute a type ${field}`.split(' ')],
  ];
  const cases: [Record<string, RespValue>, string][] = [
    [{ 'FT.INFO': describe('filter @a>1', 'NUMERIC') }, 'FILTER'],
    [{ 'FT.INFO': describe('default_language german', 'TEXT') }, 'LANGUAGE GERMAN'],
    [{ 'FT.INFO': describe('indexes_all true', 'TEXT') }, 'INDEXALL'],
    [{ 'FT.INFO': describe('indexes_all false', 'GEOSHAPE coord_system FLAT') }, 'GEOSHAPE'],
    [{ 'FT.INFO': describe('indexes_all false', 'VECTOR') }, 'import an RDB file'],
    [
      { 'FT.INFO': describe('indexes_all false', 'TEXT'), 'FT.SYNDUMP': ['car', ['1']] },
      'synonyms',
    ],
    [{ 'FT.INFO': new ReplyError('NOPERM no rights') }, 'no rights'],
    [{ 'FT.INFO': 7 }, 'does not show'],
  ];
  for (const [replies, reason] of cases) {
    const [index] = (await readFrom({ 'FT._LIST': ['docs'], ...replies })).indexes;
    ok(index?.name === 'docs' && !isMovable(index) && index.obstacle.includes(reason), reason);
  }
});
