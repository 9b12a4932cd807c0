// Parses the arguments of FT.CREATE into the definition of an index.
//
// An option of Redis that only saves memory or time there is accepted, and FT.INFO repeats it.
// Every other option is either implemented or refused by name.
//
// FT.ALTER appends its fields to these arguments. If the name of a field would be read as an option
// of the field before it, as in `title TEXT weight NUMERIC`, the words SCHEMA ADD separate the two.
// No field can begin with these words, because ADD is not a type.

import { toBytes } from '../../base/byte-text.ts';
import { sumOf } from '../../base/lists/sums.ts';
import { SCHEMA_RELEASE, SEARCH_RELEASE } from '../../base/release.ts';
import {
  abbreviate,
  OptionReader,
  refuse,
  refuseUnsupported,
  SearchError,
} from './option-reader.ts';
import { type Field, type Location, parseFieldPath, readField } from './schema-field.ts';
import { DEFAULT_STOP_WORDS, normalize } from './words.ts';

/** Every node keeps the arguments in its topology. */
export const DEFINITION_BYTES_MAX = 64 * 1024;
/** The limit of Redis. */
export const FIELDS_MAX = 1_024;

const SEPARATOR = ['SCHEMA', 'ADD'] as const;
const TUNING_OPTIONS = ['MAXTEXTFIELDS', 'NOOFFSETS', 'NOHL', 'NOFIELDS', 'NOFREQS'];
const UNSUPPORTED_OPTIONS = [
  'FILTER',
  'INDEXALL',
  'LANGUAGE_FIELD',
  'PAYLOAD_FIELD',
  'SKIPINITIALSCAN',
  'TEMPORARY',
];

export interface IndexDefinition {
  readonly name: string;
  readonly keyType: 'hash' | 'json';
  /** An index of all keys has the empty prefix. */
  readonly prefixes: readonly string[];
  readonly fields: readonly Field[];
  readonly fieldsByName: ReadonlyMap<string, Field>;
  /** All that the index reads of a document: its fields, and its score. */
  readonly locations: readonly Location[];
  readonly stopWords: ReadonlySet<string>;
  /** The factor for the rank of a document that has no value at `scoreLocation`. */
  readonly defaultScore: number;
  readonly scoreLocation: Location | undefined;
  readonly tuningOptions: readonly string[];
  /** Where each field begins and ends among the arguments. */
  readonly fieldRanges: readonly (readonly [start: number, end: number])[];
}

/** The arguments of FT.CREATE, with one character for each byte. */
export interface DefinitionWords {
  /** The name and the options, up to and including the word SCHEMA. */
  readonly head: readonly string[];
  readonly fields: readonly (readonly string[])[];
}

interface IndexOptions {
  keyType: IndexDefinition['keyType'];
  prefixes: string[];
  stopWords: ReadonlySet<string>;
  defaultScore: number;
  scoreField: string | undefined;
  tuningOptions: string[];
}

/** `words` are the arguments after FT.CREATE. */
export function parseDefinition(words: readonly Buffer[]): IndexDefinition {
  if (sumOf(words, (word) => word.length + 1) > DEFINITION_BYTES_MAX) {
    refuse(`ERR the definition of an index is limited to ${DEFINITION_BYTES_MAX} bytes`);
  }
  const reader = new OptionReader(words);
  const name = reader.readText('FT.CREATE');
  const { scoreField, prefixes, ...options } = readOptions(reader);
  const { fieldsByName, fieldRanges } = readSchema(reader, options.keyType);
  const fields = [...fieldsByName.values()];
  const scoreLocation = scoreField === undefined ? undefined : locate(scoreField, options.keyType);
  return {
    ...options,
    name,
    prefixes: prefixes.length === 0 ? [''] : prefixes,
    fields,
    fieldsByName,
    fieldRanges,
    locations: scoreLocation === undefined ? fields : [...fields, scoreLocation],
    scoreLocation,
  };
}

/** Like parseDefinition(), for words with one character for each byte, as the topology has them. */
export function parseRecordedDefinition(words: readonly string[]): IndexDefinition {
  return parseDefinition(words.map(toBytes));
}

/** Throws SearchError if the definition is invalid. */
export function splitDefinition(words: readonly string[]): DefinitionWords {
  const { fieldRanges } = parseRecordedDefinition(words);
  return {
    head: words.slice(0, fieldRanges[0]?.[0]),
    fields: fieldRanges.map(([start, end]) => words.slice(start, end)),
  };
}

/** Divides the fields into groups, each of which can be written without a separator. */
export function groupFields(fields: DefinitionWords['fields']): string[][] {
  const groups: string[][] = [[]];
  for (const [at, field] of fields.entries()) {
    const previous = fields[at - 1];
    if (previous !== undefined && isOptionOf(previous, field[0] as string)) groups.push([]);
    groups.at(-1)?.push(...field);
  }
  return groups;
}

export function joinDefinition({ head, fields }: DefinitionWords): string[] {
  const groups = groupFields(fields);
  return [...head, ...groups.flatMap((group, at) => (at === 0 ? group : [...SEPARATOR, ...group]))];
}

/** Returns the words of an index after FT.ALTER. Throws SearchError if `added` is invalid. */
export function addFields(words: readonly string[], added: readonly string[]): string[] {
  return joinDefinition(splitDefinition([...words, ...SEPARATOR, ...added]));
}

/** Returns the earliest release that reads this definition. */
export function findReleaseOfDefinition({ fieldRanges, fields }: IndexDefinition): number {
  const hasSeparator = fieldRanges.some(([, end], at) => end < (fieldRanges[at + 1]?.[0] ?? end));
  const hasLocation = fields.some(({ kind }) => kind === 'GEO');
  return hasSeparator || hasLocation ? SCHEMA_RELEASE : SEARCH_RELEASE;
}

/** Whether a word after the words of this field would be read as a part of that field. */
function isOptionOf([identifier = '', ...rest]: readonly string[], word: string): boolean {
  const reader = new OptionReader([...rest, word].map(toBytes));
  try {
    readField(reader, { identifier, path: undefined }, 0);
    return reader.isAtEnd;
  } catch (error) {
    if (!(error instanceof SearchError)) throw error;
    // The word is an option that lacks its argument.
    return true;
  }
}

export function coversKey(definition: IndexDefinition, key: string): boolean {
  return definition.prefixes.some((prefix) => key.startsWith(prefix));
}

function locate(identifier: string, keyType: IndexDefinition['keyType']): Location {
  return { identifier, path: keyType === 'json' ? parseFieldPath(identifier) : undefined };
}

/** Reads the argument of LANGUAGE, in FT.CREATE or FT.SEARCH. */
export function readLanguage(reader: OptionReader): void {
  const language = reader.readKeyword('LANGUAGE');
  if (language === 'ENGLISH') return;
  refuseUnsupported(`LANGUAGE ${language}`, 'It stems only English; use NOSTEM for other text.');
}

function readOptions(reader: OptionReader): IndexOptions {
  const options: IndexOptions = {
    keyType: 'hash',
    prefixes: [],
    stopWords: DEFAULT_STOP_WORDS,
    defaultScore: 1,
    scoreField: undefined,
    tuningOptions: [],
  };
  while (!reader.skip('SCHEMA')) {
    if (reader.isAtEnd) refuse('No schema found');
    const option = reader.peekKeyword();
    const spelling = reader.readText(option);
    if (option === 'ON') options.keyType = readKeyType(reader);
    else if (option === 'PREFIX') options.prefixes = reader.readTexts(option);
    else if (option === 'LANGUAGE') readLanguage(reader);
    else if (option === 'SCORE') options.defaultScore = reader.readNumber(option);
    else if (option === 'SCORE_FIELD') options.scoreField = reader.readText(option);
    else if (option === 'STOPWORDS') {
      options.stopWords = new Set(reader.readTexts(option).map((word) => normalize(word)));
    } else if (TUNING_OPTIONS.includes(option)) options.tuningOptions.push(option);
    else if (UNSUPPORTED_OPTIONS.includes(option)) refuseUnsupported(`${option} in FT.CREATE`);
    else refuse(`Unknown argument \`${abbreviate(spelling)}\``);
  }
  if (options.defaultScore < 0 || options.defaultScore > 1) refuse('Invalid score');
  return options;
}

function readKeyType(reader: OptionReader): IndexDefinition['keyType'] {
  const type = reader.readKeyword('ON');
  if (type === 'HASH') return 'hash';
  return type === 'JSON' ? 'json' : refuse(`Invalid rule type: ${type}`);
}

function readSchema(
  reader: OptionReader,
  keyType: IndexDefinition['keyType'],
): Pick<IndexDefinition, 'fieldRanges' | 'fieldsByName'> {
  if (reader.isAtEnd) refuse('Fields arguments are missing');
  const fields = new Map<string, Field>();
  const fieldRanges: [number, number][] = [];
  while (!reader.isAtEnd) {
    if (fields.size === FIELDS_MAX) refuse(`Schema is limited to ${FIELDS_MAX} fields`);
    let identifier = reader.readText('SCHEMA');
    if (fields.size > 0 && identifier === SEPARATOR[0] && reader.skip(SEPARATOR[1])) {
      identifier = reader.readText('SCHEMA');
    }
    const start = reader.position - 1;
    const field = readField(reader, locate(identifier, keyType), fields.size);
    if (fields.has(field.name)) refuse(`Duplicate field in schema - ${abbreviate(field.name)}`);
    fields.set(field.name, field);
    fieldRanges.push([start, reader.position]);
  }
  return { fieldsByName: fields, fieldRanges };
}
