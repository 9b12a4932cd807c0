// The sweep's cases for search indexes.

import { constant, linear, type SweepCase, upTo } from '../sweep-case.ts';

const INDEX = 'FT.CREATE @index PREFIX 1 @doc SCHEMA text TEXT';
/** The last command builds the index, which is no cost of a query. */
const DOCUMENTS = `each HSET @doc# text %#; ${INDEX}; FT.INFO @index`;

export const SEARCH_CASES: readonly SweepCase[] = [
  ...constant(
    'stored keys',
    `${DOCUMENTS} | FT.SEARCH @index %1 => @doc1`,
    `${DOCUMENTS} | FT.INFO @index => $n`,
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
    `${DOCUMENTS} | FT.DROPINDEX @index DD => OK`,
    `${DOCUMENTS} | FT.DROP @index => OK`,
    `each HSET @doc# text %# | ${INDEX}; FT.INFO @index => $n`,
  ),
  ...upTo(
    1_000,
    linear(
      'arguments',
      'FT.CREATE @index PREFIX 1 @doc SCHEMA {%# TAG} => OK',
      `${INDEX} | FT.ALTER @index SCHEMA ADD {%# TAG} => OK`,
      `HSET @doc text word; ${INDEX} | FT.SEARCH @index word RETURN $n {%#} => @doc`,
    ),
  ),
];
