// The fields of an index, and their syntax after the word SCHEMA of FT.CREATE:
//
//   identifier [AS name] TEXT | TAG | NUMERIC | GEO [option …]
//   identifier [AS name] VECTOR algorithm count attribute value … [INDEXMISSING]

import { encodeUtf8 } from '../../base/byte-text.ts';
import { type JsonPath, parsePath } from '../datatypes/json/path-parser.ts';
import { JsonError } from '../datatypes/json/value.ts';
import {
  abbreviate,
  OptionReader,
  refuse,
  refuseArgument,
  refuseUnsupported,
} from './option-reader.ts';
import { ELEMENT_TYPES, METRICS, type VectorSpace } from './vectors.ts';

/** The largest embeddings in use have a quarter of this. */
export const DIMENSIONS_MAX = 32_768;

const COMMON_FLAGS = ['SORTABLE', 'UNF', 'NOINDEX', 'INDEXMISSING'] as const;
const FLAGS = {
  TEXT: [...COMMON_FLAGS, 'NOSTEM', 'WITHSUFFIXTRIE', 'INDEXEMPTY'],
  TAG: [...COMMON_FLAGS, 'CASESENSITIVE', 'WITHSUFFIXTRIE', 'INDEXEMPTY'],
  NUMERIC: COMMON_FLAGS,
  GEO: COMMON_FLAGS,
  VECTOR: ['INDEXMISSING'],
} as const;

/** The algorithms and their attributes tune an approximate search, whereas this one is exact. */
const ALGORITHMS = ['FLAT', 'HNSW', 'SVS-VAMANA'];
const TUNING_ATTRIBUTES = [
  'BLOCK_SIZE',
  'COMPRESSION',
  'CONSTRUCTION_WINDOW_SIZE',
  'EF_CONSTRUCTION',
  'EF_RUNTIME',
  'EPSILON',
  'GRAPH_MAX_DEGREE',
  'INITIAL_CAP',
  'M',
  'REDUCE',
  'RERANK',
  'SEARCH_WINDOW_SIZE',
  'TRAINING_THRESHOLD',
];

export type FieldKind = keyof typeof FLAGS;
export type Flag = (typeof FLAGS)[FieldKind][number];

/** Where a value is: in the hash field `identifier`, or at `path` in a JSON document. */
export interface Location {
  readonly identifier: string;
  readonly path: JsonPath | undefined;
}

interface BaseField extends Location {
  /** The name in queries. */
  readonly name: string;
  /** The place in the schema. */
  readonly ordinal: number;
  readonly flags: ReadonlySet<Flag>;
}

export interface ScalarField extends BaseField {
  readonly kind: 'TEXT' | 'TAG' | 'NUMERIC' | 'GEO';
  /** For TEXT, how often a word counts in the rank. */
  readonly weight: number;
  /** For TAG, the character between tags. If it is empty, a value is a single tag. */
  readonly separator: string;
}

export interface VectorField extends BaseField, VectorSpace {
  readonly kind: 'VECTOR';
  readonly algorithm: string;
  readonly tuning: ReadonlyMap<string, string>;
}

export type Field = ScalarField | VectorField;

export function parseFieldPath(identifier: string): JsonPath {
  try {
    return parsePath(Buffer.from(identifier, 'latin1').toString());
  } catch (error) {
    if (!(error instanceof JsonError)) throw error;
    return refuse(`Invalid JSONPath '${abbreviate(identifier)}': ${encodeUtf8(error.message)}`);
  }
}

/** Reads what follows the identifier of a field. */
export function readField(reader: OptionReader, location: Location, ordinal: number): Field {
  const name = reader.skip('AS') ? reader.readText('AS') : location.identifier;
  if (reader.isAtEnd) refuse(`Field \`${abbreviate(name)}\` does not have a type`);
  const kind = reader.readKeyword('SCHEMA');
  const flags = new Set<Flag>();
  const base = { ...location, name, ordinal, flags };
  if (kind === 'VECTOR') {
    const attributes = readVectorAttributes(reader);
    if (reader.skip('INDEXMISSING')) flags.add('INDEXMISSING');
    return { ...base, ...attributes, kind };
  }
  if (kind === 'GEOSHAPE') {
    refuseUnsupported('fields of the type GEOSHAPE', 'Index points in a GEO field.');
  }
  if (kind !== 'TEXT' && kind !== 'TAG' && kind !== 'NUMERIC' && kind !== 'GEO') {
    return refuse(`Invalid field type for field \`${abbreviate(name)}\``);
  }
  let weight = 1;
  let separator = location.path === undefined ? ',' : '';
  for (;;) {
    const flag = FLAGS[kind].find((each) => reader.skip(each));
    if (flag !== undefined) flags.add(flag);
    else if (kind === 'TEXT' && reader.skip('WEIGHT')) weight = readWeight(reader);
    else if (kind === 'TEXT' && reader.skip('PHONETIC')) refuseUnsupported('PHONETIC matching');
    else if (kind === 'TAG' && reader.skip('SEPARATOR')) separator = readSeparator(reader);
    else break;
  }
  // Redis sorts these values as they are, and reports that with the flag.
  const isSortedAsItIs =
    location.path !== undefined || kind === 'NUMERIC' || flags.has('CASESENSITIVE');
  if (flags.has('SORTABLE') && isSortedAsItIs) flags.add('UNF');
  return { ...base, kind, weight, separator };
}

function readWeight(reader: OptionReader): number {
  const weight = reader.readNumber('weight');
  return weight >= 0 && weight < 2 ** 32 ? weight : refuseArgument('weight');
}

function readSeparator(reader: OptionReader): string {
  const separator = reader.readText('SEPARATOR');
  if (separator.length === 1) return separator;
  return refuse(`Tag separator must be a single character. Got \`${abbreviate(separator)}\``);
}

function readVectorAttributes(outer: OptionReader): Omit<VectorField, keyof BaseField | 'kind'> {
  const algorithm = readChoice(outer, 'vector similarity algorithm', ALGORITHMS);
  const subject = `vector similarity ${algorithm} index`;
  const reader = new OptionReader(outer.readList('vector similarity number of parameters'));
  const tuning = new Map<string, string>();
  let elementType: VectorSpace['elementType'] | undefined;
  let metric: VectorSpace['metric'] | undefined;
  let dimensions: number | undefined;
  while (!reader.isAtEnd) {
    const attribute = reader.readKeyword(subject);
    const option = `${subject} ${attribute}`;
    if (attribute === 'TYPE') {
      const types = Object.keys(ELEMENT_TYPES) as VectorSpace['elementType'][];
      elementType = readChoice(reader, option, types);
    } else if (attribute === 'DISTANCE_METRIC') metric = readChoice(reader, option, METRICS);
    else if (attribute === 'DIM') {
      dimensions = reader.readCount(option);
      if (dimensions < 1 || dimensions > DIMENSIONS_MAX) {
        refuseArgument(option, `Expected 1 to ${DIMENSIONS_MAX} dimensions`);
      }
    } else if (TUNING_ATTRIBUTES.includes(attribute)) {
      tuning.set(attribute, reader.readText(option));
    } else refuseArgument(`algorithm ${algorithm}`, attribute);
  }
  const refuseMissing = (attribute: string) =>
    refuse(
      `Missing mandatory parameter: cannot create ${algorithm} index without specifying ` +
        `${attribute} argument`,
    );
  return {
    algorithm,
    tuning,
    elementType: elementType ?? refuseMissing('TYPE'),
    dimensions: dimensions ?? refuseMissing('DIM'),
    metric: metric ?? refuseMissing('DISTANCE_METRIC'),
  };
}

function readChoice<Choice extends string>(
  reader: OptionReader,
  option: string,
  choices: readonly Choice[],
): Choice {
  const keyword = reader.readKeyword(option);
  const choice = choices.find((each) => each === keyword);
  return choice ?? refuseArgument(option, `Expected one of ${choices.join(', ')}, not ${keyword}`);
}
