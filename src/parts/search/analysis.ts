// Turns a document into what the index keeps of it: the words, tags, numbers, geohashes and
// vectors of its fields. As in Redis, a document with a value that does not suit its field is not
// indexed at all.
//
// A long value gets a fingerprint. While that stays the same, the value is not split again.

import { encodeUtf8 } from '../../base/byte-text.ts';
import { isNumber, JsonError } from '../datatypes/json/value.ts';
import { STEP_ELEMENTS, type Steps } from '../datatypes/steps.ts';
import { xxh3 } from '../datatypes/strings/xxh3.ts';
import type { IndexDefinition } from './definition.ts';
import { encodeLocation } from './locations.ts';
import { abbreviate, parseNumber, refuse, SearchError } from './option-reader.ts';
import type { Field, ScalarField, VectorField } from './schema-field.ts';
import { computeDigest, type Selection, type SourceReader } from './source.ts';
import { countBlobBytes, decodeVector, joinVectors, type Vector } from './vectors.ts';
import { detach, normalize, splitWords } from './words.ts';

/** The index keeps this many bytes of a field that is not SORTABLE. See cut-values.ts. */
const UNSORTABLE_BYTES_MAX = 128;
/** Splitting a shorter text costs less than the rest of an update. */
const FINGERPRINTED_BYTES_MIN = 512;
/** Hashing this many bytes takes less than a millisecond. */
const STEP_HASHED_BYTES = 128 * 1024;

export type Value = string | number;
/** Null separates the texts of a JSON array, so that no phrase spans two of them. */
export type Token = Value | null;

/** The arrays are indexed by the ordinals of the fields. */
export interface Analysis {
  /** Undefined stands for a missing field. */
  readonly tokens: readonly (readonly Token[] | undefined)[];
  readonly vectors: readonly (Vector | undefined)[];
  /** A field is sorted by its first token, unless it has a value here. */
  readonly sortValues: readonly (Value | undefined)[];
  readonly fingerprints: readonly (number | undefined)[];
  /** The ordinals of JSON fields with an array, a boolean or null, which no sort value shows. */
  readonly inexactFields: readonly number[];
  readonly score: number;
  readonly digest: number;
}

export interface Unindexable {
  readonly reason: string;
}

/** What the index holds of the previous version of a document. */
export interface Predecessor {
  readonly fingerprints: Analysis['fingerprints'];
  getTokens(ordinal: number): readonly Token[] | undefined;
}

export function* analyze(
  definition: IndexDefinition,
  reader: SourceReader,
  predecessor?: Predecessor,
): Steps<Analysis | Unindexable> {
  const tokens: (readonly Token[] | undefined)[] = [];
  const vectors: Vector[] = [];
  const sortValues: Value[] = [];
  const fingerprints: number[] = [];
  const inexactFields: number[] = [];
  try {
    for (const field of definition.fields) {
      const { ordinal } = field;
      const selection = yield* reader.select(field);
      tokens.push(selection === undefined ? undefined : []);
      if (selection === undefined) continue;
      if (field.kind === 'VECTOR') {
        const vector = readVector(field, selection);
        if (vector.length > 0) vectors[ordinal] = vector;
        continue;
      }
      const values = readValues(field, selection);
      if (isInexact(selection)) inexactFields.push(ordinal);
      if (!field.flags.has('NOINDEX')) {
        const fingerprint = field.kind === 'NUMERIC' ? undefined : yield* takeFingerprint(values);
        if (fingerprint !== undefined) fingerprints[ordinal] = fingerprint;
        tokens[ordinal] =
          fingerprint !== undefined && fingerprint === predecessor?.fingerprints[ordinal]
            ? predecessor.getTokens(ordinal)
            : yield* tokenize(definition, field, values);
      } else if (field.kind === 'GEO') {
        // A location that is only sorted must be valid too.
        yield* tokenize(definition, field, values);
      }
      const sortValue = values[0] === undefined ? undefined : toSortValue(field, values[0]);
      if (sortValue !== undefined && sortValue !== tokens[ordinal]?.[0]) {
        sortValues[ordinal] = typeof sortValue === 'string' ? detach(sortValue) : sortValue;
      }
      yield;
    }
    const score = yield* readScore(definition, reader);
    const digest = computeDigest(definition, reader.source);
    return { tokens, vectors, sortValues, fingerprints, inexactFields, score, digest };
  } catch (error) {
    if (error instanceof SearchError) return { reason: error.message };
    if (error instanceof JsonError) return { reason: encodeUtf8(error.message) };
    throw error;
  }
}

function isInexact(selection: NonNullable<Selection>): boolean {
  if (Buffer.isBuffer(selection)) return false;
  const [first] = selection;
  return typeof first !== 'string' && !isNumber(first);
}

/** Returns a hash of 53 bits, unless the texts are short. A CRC would collide too often. */
function* takeFingerprint(texts: readonly Value[]): Steps<number | undefined> {
  // UTF-8 has no byte 0xff, so different JSON arrays give different results.
  const joined = texts.join('\xff');
  if (joined.length < FINGERPRINTED_BYTES_MIN) return undefined;
  let hash = 0n;
  for (let from = 0; from < joined.length; from += STEP_HASHED_BYTES) {
    if (from > 0) yield;
    hash = xxh3(Buffer.from(`${hash} ${joined.slice(from, from + STEP_HASHED_BYTES)}`, 'latin1'));
  }
  return Number(BigInt.asUintN(53, hash));
}

function* readScore(
  { scoreLocation, defaultScore }: IndexDefinition,
  reader: SourceReader,
): Steps<number> {
  const selection = scoreLocation && (yield* reader.select(scoreLocation));
  if (selection === undefined) return defaultScore;
  const [value] = Buffer.isBuffer(selection) ? [selection.toString('latin1')] : selection;
  const score = isNumber(value) || typeof value === 'string' ? parseNumber(`${value}`) : undefined;
  return score ?? defaultScore;
}

/** Returns numbers for a NUMERIC field, and strings for the other kinds. */
function readValues(field: ScalarField, selection: NonNullable<Selection>): Value[] {
  if (Buffer.isBuffer(selection)) {
    const text = selection.toString('latin1');
    if (field.kind !== 'NUMERIC') return [text];
    return [parseNumber(text) ?? refuse(`Invalid numeric value: '${abbreviate(text)}'`)];
  }
  const [first] = selection;
  const elements = selection.length === 1 && Array.isArray(first) ? first : selection;
  return elements
    .filter((element) => element !== null)
    .map((element) => {
      if (field.kind === 'NUMERIC') {
        if (isNumber(element)) return Number(element);
      } else if (typeof element === 'string') return encodeUtf8(element);
      else if (field.kind === 'TAG' && typeof element === 'boolean') return `${element}`;
      return refuse(`Invalid JSON type for the ${field.kind} field ${field.name}`);
    });
}

function readVector(field: VectorField, selection: NonNullable<Selection>): Vector {
  if (Buffer.isBuffer(selection)) {
    const vector = decodeVector(field, selection);
    if (vector !== undefined) return vector;
    const sizes = `${selection.length} (expected size ${countBlobBytes(field)})`;
    return refuse(`Could not add vector with blob size ${sizes}`);
  }
  // A path may select the elements of one vector, or several vectors.
  const arrays = selection.every(isNumber) ? [[...selection]] : selection;
  const vectors = arrays
    .filter((array) => array !== null)
    .map((array) =>
      Array.isArray(array) && array.length === field.dimensions && array.every(isNumber)
        ? array.map(Number)
        : refuse(`The field ${field.name} is not an array of ${field.dimensions} numbers`),
    );
  return joinVectors(field, vectors);
}

function* tokenize(
  { stopWords }: IndexDefinition,
  field: ScalarField,
  values: readonly Value[],
): Steps<Token[]> {
  const tokens: Token[] = [];
  const isEmptyIndexed = field.flags.has('INDEXEMPTY');
  let work = 0;
  for (const value of values) {
    if (field.kind === 'TEXT' && tokens.length > 0) tokens.push(null);
    for (const token of splitValue(field, value)) {
      const isStopWord = field.kind === 'TEXT' && stopWords.has(token as string);
      if (token === '' ? isEmptyIndexed : !isStopWord) tokens.push(token);
      if (++work % STEP_ELEMENTS === 0) yield;
    }
  }
  return tokens;
}

function splitValue(field: ScalarField, value: Value): Iterable<Value> {
  if (field.kind === 'GEO') return [encodeLocation(value as string)];
  if (typeof value === 'number' || value === '') return [value];
  return field.kind === 'TEXT' ? splitWords(value) : splitTags(field, value);
}

function* splitTags({ separator, flags }: ScalarField, text: string): Generator<string> {
  const isCaseSensitive = flags.has('CASESENSITIVE');
  if (separator === '') return yield normalize(text, isCaseSensitive);
  for (let from = 0; from <= text.length;) {
    const separatorAt = text.indexOf(separator, from);
    let to = separatorAt < 0 ? text.length : separatorAt;
    const next = to + 1;
    while (from < to && isSpace(text.charCodeAt(from))) from += 1;
    while (from < to && isSpace(text.charCodeAt(to - 1))) to -= 1;
    yield normalize(text.slice(from, to), isCaseSensitive);
    from = next;
  }
}

function isSpace(byte: number): boolean {
  return byte === 0x20 || (byte >= 0x09 && byte <= 0x0d);
}

function toSortValue({ flags }: ScalarField, value: Value): Value {
  if (typeof value === 'number') return value;
  if (!flags.has('SORTABLE')) return value.slice(0, UNSORTABLE_BYTES_MAX);
  return normalize(value, flags.has('UNF'));
}

/** Whether the value that the index sorts by may be only the beginning of the field's value. */
export function isCut({ flags }: Field, sortValue: Value | undefined): boolean {
  const isLongest = typeof sortValue === 'string' && sortValue.length === UNSORTABLE_BYTES_MAX;
  return isLongest && !flags.has('SORTABLE');
}

/** Throws a SearchError or a JsonError if the document does not suit the field. */
export function* readFirstValue(field: Field, reader: SourceReader): Steps<Value | undefined> {
  const selection = yield* reader.select(field);
  return selection && field.kind !== 'VECTOR' ? readValues(field, selection)[0] : undefined;
}
