// The definition of a search index as exports and imports move it, and its line in an export:
//
//   {"keyspace":"default","index":["bikes","PREFIX","1","bike:","SCHEMA",…],"aliases":["shop"]}
//
// Names and words have one character for each byte.

import { printable, toBytes } from '../../../base/byte-text.ts';
import { badOption } from '../../../base/errors.ts';
import { type IndexDefinition, parseRecordedDefinition } from '../../../parts/search/definition.ts';
import { SearchError } from '../../../parts/search/option-reader.ts';
import type { Field } from '../../../parts/search/schema-field.ts';
import type { JsonBytes } from '../../../server/api/feed.ts';
import { parseBytes, parseJson, parseKeyspace, toJsonBytes } from './json-entries.ts';
import type { RawJsonObject } from './json-splitter.ts';

export interface MovedIndex {
  readonly name: string;
  /** The arguments of FT.CREATE, which Kvorum accepts. */
  readonly words: readonly string[];
  readonly aliases: readonly string[];
}

export interface UnsupportedIndex {
  readonly name: string;
  /** Why the definition cannot be moved, in printable form. */
  readonly obstacle: string;
}

export type FoundIndex = MovedIndex | UnsupportedIndex;
export type PlacedIndex = FoundIndex & { readonly keyspace: string };

export interface JsonIndex {
  readonly index: readonly JsonBytes[];
  readonly aliases?: readonly JsonBytes[];
}

const FIELDS = ['keyspace', 'index', 'aliases'];

export function isMovable<Index extends FoundIndex>(index: Index): index is Index & MovedIndex {
  return 'words' in index;
}

/** Checks a definition. If it is invalid, or `define` throws SearchError, that is the obstacle. */
export function defineIndex(
  name: string,
  define: () => Pick<MovedIndex, 'aliases' | 'words'>,
): FoundIndex {
  try {
    const { aliases, words } = define();
    parseRecordedDefinition(words);
    return { name, words, aliases };
  } catch (error) {
    if (!(error instanceof SearchError)) throw error;
    return { name, obstacle: printable(error.message.replace(/^ERR /, '')) };
  }
}

export function toJsonIndex({ aliases, words }: MovedIndex): JsonIndex {
  const encode = (texts: readonly string[]) => texts.map((text) => toJsonBytes(toBytes(text)));
  return { index: encode(words), ...(aliases.length > 0 && { aliases: encode(aliases) }) };
}

/** Returns undefined if the object is the line of a key. Throws BAD_OPTION. */
export function parseIndexLine({ json }: RawJsonObject, where: string): PlacedIndex | undefined {
  if (!json.includes('"index"')) return undefined;
  const fields = Object(parseJson(json, where));
  if (!Object.keys(fields).every((name) => FIELDS.includes(name)) || !('index' in fields)) {
    return undefined;
  }
  return { ...parseJsonIndex(fields, where), keyspace: parseKeyspace(fields.keyspace, where) };
}

/** Throws BAD_OPTION. */
export function parseJsonIndex(json: unknown, where: string): FoundIndex {
  const { aliases = [], index } = Object(json);
  if (!Array.isArray(index) || index.length === 0 || !Array.isArray(aliases)) {
    const fix = 'Write it like {"index":["bikes","SCHEMA","color","TAG"],"aliases":["shop"]}.';
    throw badOption(
      `${where}: "index" must be a list of words, and "aliases" a list of names`,
      fix,
    );
  }
  const decode = (text: unknown) => parseBytes(text, `${where}: a word`).toString('latin1');
  const words = index.map(decode);
  return defineIndex(words[0] as string, () => ({ words, aliases: aliases.map(decode) }));
}

/**
 * Returns how many fields `wanted` adds to `existing`, or undefined if they differ otherwise.
 * Spelling, defaults and options that only tune performance make no difference.
 */
export function countAddedFields(existing: MovedIndex, wanted: MovedIndex): number | undefined {
  const before = listProperties(parseRecordedDefinition(existing.words));
  const after = listProperties(parseRecordedDefinition(wanted.words));
  return before.every((text, at) => text === after[at]) ? after.length - before.length : undefined;
}

/** Returns a text for the options, followed by a text for each field. */
function listProperties(definition: IndexDefinition): string[] {
  const { defaultScore, fields, keyType, prefixes, scoreLocation, stopWords } = definition;
  const sets = [prefixes, stopWords].map((texts) => [...texts].sort());
  const options = [keyType, defaultScore, scoreLocation?.identifier, sets];
  return [options, ...fields.map(listFieldProperties)].map((each) => JSON.stringify(each));
}

function listFieldProperties(field: Field): unknown[] {
  const { flags, identifier, kind, name, path } = field;
  // Redis sets UNF by itself, except in the words and tags of hashes that ignore the case.
  const isNormalized =
    path === undefined && (kind === 'TEXT' || kind === 'TAG') && !flags.has('CASESENSITIVE');
  const ignored = isNormalized ? ['WITHSUFFIXTRIE'] : ['WITHSUFFIXTRIE', 'UNF'];
  const common = [
    identifier,
    name,
    kind,
    [...flags].filter((flag) => !ignored.includes(flag)).sort(),
  ];
  if (field.kind !== 'VECTOR') return [...common, field.weight, field.separator];
  return [...common, field.algorithm, field.elementType, field.dimensions, field.metric];
}
