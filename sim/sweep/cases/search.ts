// The sweep's cases for search indexes.

import { constant, linear, type SweepCase, upTo } from '../sweep-case.ts';

const INDEX = 'FT.CREATE @index PREFIX 1 @doc SCHEMA text TEXT';
/** The last command builds the index, which is no cost of a query. */
const DOCUMENTS = `each HSET @doc# text %#; ${INDEX}; FT.INFO @index`;
const TAGGED = DOCUMENTS.replace('text %#', 'tag %#').replace('text TEXT', 'tag TAG');
/** The first tag stays short in the derived cases. */
const TAGGED_TWICE = TAGGED.replace('tag %#', 'tag t#,%#');

export const SEARCH_CASES: readonly SweepCase[] = [
  ...constant(
    'stored keys',
    `${DOCUMENTS} | FT.SEARCH @index %1 => @doc1`,
    `${DOCUMENTS} | FT.INFO @index => $n`,
    `${DOCUMENTS} | FT.AGGREGATE @index %1 LOAD 1 __key => @doc1`,
    `${DOCUMENTS} | FT.CURSOR READ @index 1 => Cursor…`,
    `${DOCUMENTS} | FT.CURSOR DEL @index 1 => Cursor…`,
    `${DOCUMENTS} | FT._LIST => @index`,
    `${DOCUMENTS} | KV.INDEXES => @index`,
    `${DOCUMENTS} | FT.ALIASADD @alias @index => OK`,
    `${DOCUMENTS} | FT.ALIASUPDATE @alias @index => OK`,
    `${DOCUMENTS}; FT.ALIASADD @alias @index | FT.ALIASLIST @index => @alias`,
    `${DOCUMENTS}; FT.ALIASADD @alias @index | FT.ALIASDEL @alias => OK`,
    `${DOCUMENTS} | FT.DROPINDEX @index => OK`,
  ),
  ...linear(
    'stored keys',
    `${DOCUMENTS} | FT.SEARCH @index * LIMIT 0 $n => $n`,
    `${TAGGED} | FT.AGGREGATE @index * GROUPBY 0 REDUCE COUNT_DISTINCT 1 tag => $n`,
    `${DOCUMENTS} | FT.AGGREGATE @index * LOAD * WITHCURSOR COUNT $n => $n`,
    `${TAGGED_TWICE} | FT.TAGVALS @index tag => {t#}`,
    `${DOCUMENTS} | FT.DROPINDEX @index DD => OK`,
    `${DOCUMENTS} | FT.DROP @index => OK`,
    `each HSET @doc# text %# | ${INDEX}; FT.INFO @index => $n`,
  ),
  ...linear(
    'bytes',
    `HSET @doc tag $bytes; ${INDEX} tag TAG; FT.INFO @index | FT.TAGVALS @index tag => $bytes`,
  ),
  ...upTo(
    1_000,
    linear(
      'arguments',
      'FT.CREATE @index PREFIX 1 @doc SCHEMA {%# TAG} => OK',
      `${INDEX} | FT.ALTER @index SCHEMA ADD {%# TAG} => OK`,
      `HSET @doc text word; ${INDEX} | FT.SEARCH @index word RETURN $n {%#} => @doc`,
      `HSET @doc text word; ${INDEX} | FT.AGGREGATE @index word LOAD $n {%#} => 1`,
    ),
  ),
];
