// Reads the definition of an index from the reply to FT.INFO, in RESP2 or RESP3. The reply shows
// neither PHONETIC nor TEMPORARY.

import { encodeUtf8 } from '../../../base/byte-text.ts';
import { refuse } from '../../../parts/search/option-reader.ts';
import type { RespValue } from '../../client/reply-parser.ts';
import { listArguments, listVectorWords, type RedisField } from './redis-definition.ts';

const FLAGS = [
  'CASESENSITIVE',
  'INDEXEMPTY',
  'INDEXMISSING',
  'NOINDEX',
  'NOSTEM',
  'SORTABLE',
  'UNF',
  'WITHSUFFIXTRIE',
];
const INCOMPLETE = 'FT.INFO does not show its whole definition; import an RDB file instead';

type Properties = ReadonlyMap<string, RespValue>;

/** Returns the arguments of FT.CREATE. Throws SearchError if the reply lacks a part of them. */
export function parseIndexInfo(name: string, reply: RespValue): string[] {
  const info = readProperties(reply);
  const rule = readProperties(info.get('index_definition'));
  const stopWords = info.get('stopwords_list');
  const indexesAll = readOptional(rule, 'indexes_all') === 'true';
  return listArguments({
    name,
    keyType: readRequired(rule, 'key_type'),
    prefixes: toWords(rule.get('prefixes')),
    filter: readOptional(rule, 'filter'),
    language: readOptional(rule, 'default_language'),
    languageField: readOptional(rule, 'language_field'),
    // Redis leaves out a score of 0.
    score: Number(readOptional(rule, 'default_score') ?? 0),
    scoreField: readOptional(rule, 'score_field'),
    payloadField: readOptional(rule, 'payload_field'),
    stopWords: stopWords === undefined ? undefined : toWords(stopWords),
    flags: [...toWords(info.get('index_options')), ...(indexesAll ? ['INDEXALL', 'ENABLE'] : [])],
    fields: toItems(info.get('attributes') ?? refuse(INCOMPLETE)).map(readField),
  });
}

/** Returns the name of the index that a reply to FT.INFO describes. */
export function readIndexName(reply: RespValue): string | undefined {
  return readOptional(readProperties(reply), 'index_name');
}

/** Returns the strings in an array or a set, with one character for each byte. */
export function toWords(reply: RespValue | undefined): string[] {
  return toItems(reply).map(toWord);
}

/** Returns the items of an array or a set, or the keys and values of a map. */
export function toItems(reply: RespValue | undefined): RespValue[] {
  if (reply instanceof Map) return [...reply].flat();
  return Array.isArray(reply) || reply instanceof Set ? [...reply] : [];
}

function readField(reply: RespValue): RedisField {
  const properties = new Map<string, RespValue>();
  const flags: string[] = [];
  const items = toItems(reply).values();
  // RESP2 has the flags among the pairs of names and values, and RESP3 has a list of them.
  for (const item of items) {
    const word = toWord(item);
    if (FLAGS.includes(word)) flags.push(word);
    else properties.set(word.toLowerCase(), items.next().value ?? refuse(INCOMPLETE));
  }
  return {
    identifier: readRequired(properties, 'identifier'),
    name: readRequired(properties, 'attribute'),
    words: listTypeWords(properties),
    flags: [...flags, ...toWords(properties.get('flags'))],
  };
}

function listTypeWords(field: Properties): string[] {
  const type = readRequired(field, 'type');
  if (type === 'VECTOR') {
    return listVectorWords(readRequired(field, 'algorithm'), {
      TYPE: readRequired(field, 'data_type'),
      DIM: readRequired(field, 'dim'),
      DISTANCE_METRIC: readRequired(field, 'distance_metric'),
      M: readOptional(field, 'm'),
      EF_CONSTRUCTION: readOptional(field, 'ef_construction'),
    });
  }
  const weight = readOptional(field, 'weight') ?? '1';
  const separator = readOptional(field, 'separator') ?? '';
  if (weight !== '1') return [type, 'WEIGHT', weight];
  return separator === '' ? [type] : [type, 'SEPARATOR', separator];
}

function readProperties(reply: RespValue | undefined): Properties {
  const properties = new Map<string, RespValue>();
  const items = toItems(reply).values();
  for (const name of items) properties.set(toWord(name), items.next().value ?? null);
  return properties;
}

function readOptional(properties: Properties, name: string): string | undefined {
  const value = properties.get(name);
  return value === undefined || value === null ? undefined : toWord(value);
}

function readRequired(properties: Properties, name: string): string {
  return readOptional(properties, name) ?? refuse(INCOMPLETE);
}

function toWord(value: RespValue): string {
  return Buffer.isBuffer(value) ? value.toString('latin1') : encodeUtf8(String(value));
}
