// Reads the definitions that the search module of Redis saves in an RDB file. Every value has a tag
// (rdb/module-data.ts), so a format that this file does not know is noticed.
//
//   data:     count │ index …
//   index:    name │ flags │ count │ field … │ rule │ [stop words] │ [synonyms] │ timeout │ aliases
//   field:    name │ [identifier] │ type │ flags │ position │ the values of its type
//   rule:     key type │ prefixes │ [filter] │ [language field] │ [score field] │ [payload field] │
//             score │ language │ INDEXALL, from version 24 on
//
// An optional string follows a 0 or a 1, and a list follows its length. Most strings end with \0.

import { badBytes } from '../../../base/bytes.ts';
import { hasCode } from '../../../base/errors.ts';
import type { ModuleField } from '../../../parts/rdb/module-data.ts';
import { defineIndex, type FoundIndex } from '../entries/moved-index.ts';
import {
  listArguments,
  listVectorWords,
  type RedisDefinition,
  type RedisField,
} from './redis-definition.ts';
import { refuseSynonyms } from './server-indexes.ts';

/** The versions of the format that matter here. RediSearch 2.6 writes the first. */
const VERSION = { oldest: 21, withIndexAll: 24, withoutCapacity: 25 };

const INDEX_BITS = { stopWords: 0x8, synonyms: 0x100, temporary: 0x200 };
const FIELD_BITS = {
  SORTABLE: 0x1,
  NOSTEM: 0x2,
  NOINDEX: 0x4,
  PHONETIC: 0x8,
  UNF: 0x20,
  WITHSUFFIXTRIE: 0x40,
  INDEXEMPTY: 0x100,
  INDEXMISSING: 0x200,
};
const CASE_SENSITIVE_BIT = 0x1;
/** The type of a field is the bit with this position. */
const FIELD_TYPES = ['TEXT', 'NUMERIC', 'GEO', 'TAG', 'VECTOR', 'GEOSHAPE'];
/** A tiered index is followed by its actual algorithm, and by a threshold. */
const ALGORITHMS = ['FLAT', 'HNSW', 'tiered', 'SVS-VAMANA'];
const ELEMENT_TYPES = ['FLOAT32', 'FLOAT64', 'BFLOAT16', 'FLOAT16', 'INT8', 'UINT8'];
const METRICS = ['L2', 'IP', 'COSINE'];

const UNKNOWN_FORMAT = badBytes('the definitions of the indexes have an unknown format');

/** Returns undefined if the format is unknown. */
export function parseSnapshotIndexes(
  fields: readonly ModuleField[],
  version: number,
): FoundIndex[] | undefined {
  if (version < VERSION.oldest) return undefined;
  const input = new FieldInput(fields);
  try {
    const indexes = input.readList(() => readIndex(input, version));
    return input.isAtEnd ? indexes : undefined;
  } catch (error) {
    if (hasCode(error, 'BAD_BYTES')) return undefined;
    throw error;
  }
}

function readIndex(input: FieldInput, version: number): FoundIndex {
  const name = input.readText();
  const bits = input.readNumber();
  const fields = input.readList(() => readField(input, version));
  const rule = readRule(input);
  const indexesAll = version >= VERSION.withIndexAll && input.readNumber() !== 0;
  const stopWords = bits & INDEX_BITS.stopWords ? input.readTexts() : undefined;
  const readSynonym = () => [input.readText(), input.readTexts()];
  const synonyms = bits & INDEX_BITS.synonyms ? input.readList(readSynonym) : [];
  const timeout = input.readNumber();
  const aliases = input.readTexts();
  const flags = [
    ...(indexesAll ? ['INDEXALL', 'ENABLE'] : []),
    ...(bits & INDEX_BITS.temporary ? ['TEMPORARY', String(timeout)] : []),
  ];
  return defineIndex(name, () => {
    if (synonyms.length > 0) refuseSynonyms();
    return { words: listArguments({ name, ...rule, stopWords, flags, fields }), aliases };
  });
}

function readRule(
  input: FieldInput,
): Omit<RedisDefinition, 'fields' | 'flags' | 'name' | 'stopWords'> {
  return {
    keyType: input.readText(),
    prefixes: input.readTexts(),
    filter: input.readOptionalText(),
    languageField: input.readOptionalText(),
    scoreField: input.readOptionalText(),
    payloadField: input.readOptionalText(),
    score: input.readNumber(),
    // The numbers of the other languages differ between releases.
    language: input.readNumber() === 0 ? undefined : 'other than English',
  };
}

function readField(input: FieldInput, version: number): RedisField {
  const name = input.readText();
  const identifier = input.readOptionalText() ?? name;
  const type = choose(FIELD_TYPES, Math.log2(input.readNumber()));
  const bits = input.readNumber();
  const flags = Object.entries(FIELD_BITS).flatMap(([flag, bit]) => (bits & bit ? flag : []));
  const field = { identifier, name, flags };
  // A field and a rule begin with a string, so this also skips what later versions have added.
  const [, ...values] = input.readNumbers();
  if (type === 'VECTOR') return { ...field, words: parseVector(values, version) };
  if (type === 'TEXT') {
    const weight = values[1] ?? 1;
    return { ...field, words: weight === 1 ? [type] : [type, 'WEIGHT', String(weight)] };
  }
  if (type !== 'TAG') return { ...field, words: [type] };
  if ((values[0] ?? 0) & CASE_SENSITIVE_BIT) flags.push('CASESENSITIVE');
  const separator = input.readText();
  return { ...field, words: separator === '' ? [type] : [type, 'SEPARATOR', separator] };
}

/** size of a vector │ algorithm │ type │ dimensions │ metric │ multi │ [capacity] │ tuning … */
function parseVector(values: readonly number[], version: number): string[] {
  const isTiered = choose(ALGORITHMS, values[1]) === 'tiered';
  const algorithm = choose(ALGORITHMS, values[isTiered ? 2 : 1]);
  const [type, dimensions, metric, , ...rest] = values.slice(isTiered ? 4 : 2);
  const tuning = algorithm === 'HNSW' ? rest.slice(version < VERSION.withoutCapacity ? 1 : 0) : [];
  return listVectorWords(algorithm, {
    TYPE: choose(ELEMENT_TYPES, type),
    DIM: dimensions,
    DISTANCE_METRIC: choose(METRICS, metric),
    M: tuning[0],
    EF_CONSTRUCTION: tuning[1],
  });
}

function choose(names: readonly string[], position: number | undefined): string {
  const name = names[position ?? -1];
  if (name === undefined) throw UNKNOWN_FORMAT;
  return name;
}

class FieldInput {
  readonly #fields: readonly ModuleField[];
  #at = 0;

  constructor(fields: readonly ModuleField[]) {
    this.#fields = fields;
  }

  get isAtEnd(): boolean {
    return this.#at === this.#fields.length;
  }

  readNumber(): number {
    const field = this.#fields[this.#at++];
    if (typeof field !== 'number') throw UNKNOWN_FORMAT;
    return field;
  }

  /** Reads all numbers up to the next string. */
  readNumbers(): number[] {
    const numbers: number[] = [];
    while (typeof this.#fields[this.#at] === 'number') numbers.push(this.readNumber());
    return numbers;
  }

  readText(): string {
    const field = this.#fields[this.#at++];
    if (typeof field !== 'string') throw UNKNOWN_FORMAT;
    return field.endsWith('\0') ? field.slice(0, -1) : field;
  }

  readOptionalText(): string | undefined {
    return this.readNumber() === 0 ? undefined : this.readText();
  }

  readTexts(): string[] {
    return this.readList(() => this.readText());
  }

  readList<Item>(readItem: () => Item): Item[] {
    const items: Item[] = [];
    for (let left = this.readNumber(); left > 0; left--) items.push(readItem());
    return items;
  }
}
