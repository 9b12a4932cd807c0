// Parses the arguments of FT.CREATE into the definition of an index.
//
// An option of Redis that only saves memory or time there is accepted, and FT.INFO repeats it.
// Every other option is either implemented or refused by name.

import { abbreviate, OptionReader, refuse, refuseUnsupported } from './option-reader.ts';
import { type Field, type Location, parseFieldPath, readField } from './schema-field.ts';
import { DEFAULT_STOP_WORDS, normalize } from './words.ts';

/** Every node keeps the arguments in its topology. */
export const DEFINITION_BYTES_MAX = 64 * 1024;
/** The limit of Redis. */
export const FIELDS_MAX = 1_024;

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
  if (words.reduce((bytes, word) => bytes + word.length + 1, 0) > DEFINITION_BYTES_MAX) {
    refuse(`ERR the definition of an index is limited to ${DEFINITION_BYTES_MAX} bytes`);
  }
  const reader = new OptionReader(words);
  const name = reader.readText('FT.CREATE');
  const { scoreField, prefixes, ...options } = readOptions(reader);
  const fieldsByName = readSchema(reader, options.keyType);
  const fields = [...fieldsByName.values()];
  const scoreLocation = scoreField === undefined ? undefined : locate(scoreField, options.keyType);
  return {
    ...options,
    name,
    prefixes: prefixes.length === 0 ? [''] : prefixes,
    fields,
    fieldsByName,
    locations: scoreLocation === undefined ? fields : [...fields, scoreLocation],
    scoreLocation,
  };
}

/** Like parseDefinition(), for words with one character for each byte, as the topology has them. */
export function parseRecordedDefinition(words: readonly string[]): IndexDefinition {
  return parseDefinition(words.map((word) => Buffer.from(word, 'latin1')));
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

function readSchema(reader: OptionReader, keyType: IndexDefinition['keyType']): Map<string, Field> {
  if (reader.isAtEnd) refuse('Fields arguments are missing');
  const fields = new Map<string, Field>();
  while (!reader.isAtEnd) {
    if (fields.size === FIELDS_MAX) refuse(`Schema is limited to ${FIELDS_MAX} fields`);
    const field = readField(reader, locate(reader.readText('SCHEMA'), keyType), fields.size);
    if (fields.has(field.name)) refuse(`Duplicate field in schema - ${abbreviate(field.name)}`);
    fields.set(field.name, field);
  }
  return fields;
}
