// Turns what Redis tells about an index, in FT.INFO or in a snapshot, into arguments of FT.CREATE.
// They are in the order that Redis needs, so that an export can bring them back.

import { joinDefinition } from '../../../parts/search/definition.ts';

export interface RedisField {
  readonly identifier: string;
  readonly name: string;
  /** The type, followed by the options that have values. */
  readonly words: readonly string[];
  readonly flags: readonly string[];
}

/** The options that Redis has filled in. An option without a value is left out. */
export interface RedisDefinition {
  readonly name: string;
  readonly keyType: string;
  readonly prefixes: readonly string[];
  readonly filter: string | undefined;
  readonly language: string | undefined;
  readonly languageField: string | undefined;
  readonly score: number;
  readonly scoreField: string | undefined;
  readonly payloadField: string | undefined;
  /** Undefined for the default list. */
  readonly stopWords: readonly string[] | undefined;
  readonly flags: readonly string[];
  readonly fields: readonly RedisField[];
}

/** Redis ends the options of a field with these flags. */
const LAST_FLAGS = ['SORTABLE', 'UNF', 'NOINDEX'];

export function listArguments(definition: RedisDefinition): string[] {
  const { language, prefixes, score, stopWords } = definition;
  const options = {
    FILTER: definition.filter,
    LANGUAGE: language?.toLowerCase() === 'english' ? undefined : language,
    LANGUAGE_FIELD: definition.languageField,
    SCORE: score === 1 ? undefined : String(score),
    SCORE_FIELD: definition.scoreField,
    PAYLOAD_FIELD: definition.payloadField,
  };
  const head = [
    definition.name,
    'ON',
    definition.keyType,
    ...(prefixes.every((prefix) => prefix === '') ? [] : ['PREFIX', ...withCount(prefixes)]),
    ...Object.entries(options).flatMap(([name, value]) =>
      value === undefined ? [] : [name, value],
    ),
    ...definition.flags,
    ...(stopWords === undefined ? [] : ['STOPWORDS', ...withCount(stopWords)]),
    'SCHEMA',
  ];
  return joinDefinition({ head, fields: definition.fields.map(listFieldArguments) });
}

/** Returns the words of a vector field. An attribute without a value is left out. */
export function listVectorWords(
  algorithm: string,
  attributes: Readonly<Record<string, string | number | undefined>>,
): string[] {
  const given = Object.entries(attributes).filter(([, value]) => value !== undefined);
  return ['VECTOR', algorithm, ...withCount(given.flat().map(String))];
}

function listFieldArguments({ flags, identifier, name, words }: RedisField): string[] {
  const ordered = flags.toSorted((a, b) => LAST_FLAGS.indexOf(a) - LAST_FLAGS.indexOf(b));
  return [identifier, ...(name === identifier ? [] : ['AS', name]), ...words, ...ordered];
}

function withCount(words: readonly string[]): string[] {
  return [String(words.length), ...words];
}
