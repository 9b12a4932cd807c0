// The saved form of an index: its analyzed documents, in chunks that can each be decoded alone.
// Loading builds the dictionaries and postings again, but parses and splits nothing.
//
//   chunk     format u8 │ document …
//   document  key │ expiry value │ score value │ digest u32 │ inexact │ field …
//   inexact   count │ ordinal …
//   field     token count + 1, or 0 if it is missing │ token value … │ sort value │ vector bytes
//   value     0: none │ 1, f64: a new number │ 2, bytes: a new string │ 3 + n: the n-th new value
//
// Counts, lengths and the codes of values are varints. A vector is the bytes of its typed array.
//
// Format 1 has no inexact fields, and its words, sort values and paths followed other rules.
// Formats 1 and 2 cut words, tags and sort values after 4,096 bytes. They are read only where the
// rules give the same result.

import { encodeUtf8 } from '../../base/byte-text.ts';
import { ByteReader, ByteWriter, badBytes, NO_BYTES, readMany } from '../../base/bytes.ts';
import type { Analysis, Token, Value } from './analysis.ts';
import type { IndexDefinition } from './definition.ts';
import type { Document, DocumentStore } from './document-store.ts';
import type { Field } from './schema-field.ts';
import { allocateVector, type Vector } from './vectors.ts';

/** A change of the rules for words must change it too, so that indexes are built again. */
const FORMAT = 3;
/** No earlier format has cut a shorter value: folding shrinks a letter to a third at most. */
const UNCUT_BYTES_MAX = Math.floor(4_096 / 3);
const FINAL_SIGMA = encodeUtf8('ς');
/** Encoding a chunk of this size takes a few milliseconds. */
const CHUNK_BYTES = 128 * 1024;
const CODES = { none: 0, number: 1, string: 2, firstKnown: 3 } as const;

export interface SavedDocument {
  readonly key: string;
  readonly expiresAtMs: number;
  readonly analysis: Analysis;
}

/** Yields the documents that the store had at the first step. */
export function* encodeChunks(store: DocumentStore): Generator<Buffer, void, void> {
  const snapshot = store.openSnapshot();
  try {
    let chunk = new ChunkWriter();
    const { documents } = snapshot;
    for (let number = documents.findNext(0); number > 0; number = documents.findNext(number)) {
      chunk.writeDocument(store, store.table.getDocument(number));
      if (chunk.writer.length < CHUNK_BYTES) continue;
      yield chunk.writer.view();
      chunk = new ChunkWriter();
    }
    yield chunk.writer.view();
  } finally {
    snapshot.close();
  }
}

class ChunkWriter {
  readonly writer = new ByteWriter();
  readonly #codes = new Map<Token, number>();

  constructor() {
    this.writer.u8(FORMAT);
  }

  writeDocument(store: DocumentStore, document: Document): void {
    const { writer } = this;
    writer.bytes(Buffer.from(document.key, 'latin1'));
    this.#writeValue(document.expiresAtMs);
    this.#writeValue(document.score);
    writer.u32(document.digest >>> 0);
    writer.varint(document.inexactFields.length);
    for (const ordinal of document.inexactFields) writer.varint(ordinal);
    for (const { ordinal } of store.definition.fields) {
      const tokens = store.getTokens(document, ordinal);
      writer.varint(tokens === undefined ? 0 : tokens.length + 1);
      for (const token of tokens ?? []) this.#writeValue(token);
      this.#writeValue(document.sortValues[ordinal] ?? null);
      const vector = document.vectors[ordinal];
      writer.bytes(vector === undefined ? NO_BYTES : new Uint8Array(vector.buffer));
    }
  }

  #writeValue(value: Token): void {
    const { writer } = this;
    const code = value === null ? CODES.none : this.#codes.get(value);
    if (code !== undefined) {
      writer.varint(code);
      return;
    }
    this.#codes.set(value, CODES.firstKnown + this.#codes.size);
    if (typeof value === 'number') {
      const bytes = Buffer.allocUnsafe(8);
      bytes.writeDoubleBE(value);
      writer.varint(CODES.number);
      writer.raw(bytes);
    } else {
      writer.varint(CODES.string);
      writer.bytes(Buffer.from(value as string, 'latin1'));
    }
  }
}

export function* decodeChunk(definition: IndexDefinition, chunk: Buffer): Generator<SavedDocument> {
  const reader = new ByteReader(chunk);
  const format = reader.u8();
  if (format < 1 || format > FORMAT) {
    throw badBytes(`a saved index has the unknown format ${format}`);
  }
  const jsonFields = definition.keyType === 'json' ? [...definition.fields.keys()] : [];
  const known: Value[] = [];
  while (reader.left > 0) {
    const key = reader.bytes().toString('latin1');
    const expiresAtMs = requireNumber(readValue(reader, known));
    const score = requireNumber(readValue(reader, known));
    const digest = reader.u32() | 0;
    const inexactFields = format === 1 ? jsonFields : readMany(reader, () => reader.varint());
    const tokens: (Token[] | undefined)[] = [];
    const sortValues: Value[] = [];
    const vectors: Vector[] = [];
    for (const field of definition.fields) {
      tokens.push(readTokens(reader, known, field));
      const sortValue = readValue(reader, known);
      if (sortValue !== null) sortValues[field.ordinal] = sortValue;
      const bytes = reader.bytes();
      if (bytes.length > 0) vectors[field.ordinal] = restoreVector(field, bytes);
    }
    const contents = { tokens, sortValues, vectors, fingerprints: [], inexactFields };
    yield { key, expiresAtMs, analysis: { ...contents, score, digest } };
  }
  const mayBeCut = (value: Value) => typeof value === 'string' && value.length >= UNCUT_BYTES_MAX;
  if ((format < 3 && known.some(mayBeCut)) || (format === 1 && isOutdated(definition, known))) {
    throw badBytes(
      `a saved index of format ${format} has values that are indexed differently today`,
    );
  }
}

/**
 * Format 1 kept the final sigma, sorted more fields in lower case, and lacked the matches of some
 * regular expressions in the filters of paths.
 */
function isOutdated(definition: IndexDefinition, values: readonly Value[]): boolean {
  return (
    values.some((value) => typeof value === 'string' && value.includes(FINAL_SIGMA)) ||
    definition.fields.some(({ kind, flags }) => kind !== 'NUMERIC' && flags.has('UNF')) ||
    definition.locations.some(({ path, identifier }) => path && identifier.includes('?'))
  );
}

function readValue(reader: ByteReader, known: Value[]): Token {
  const code = reader.varint();
  if (code === CODES.none) return null;
  if (code === CODES.number) known.push(reader.raw(8).readDoubleBE());
  else if (code === CODES.string) known.push(reader.bytes().toString('latin1'));
  const value = code < CODES.firstKnown ? known.at(-1) : known[code - CODES.firstKnown];
  if (value === undefined) throw badBytes('a saved index refers to an unknown value');
  return value;
}

function requireNumber(value: Token): number {
  if (typeof value === 'number' && !Number.isNaN(value)) return value;
  throw badBytes('a saved index lacks a number');
}

function readTokens(reader: ByteReader, known: Value[], { kind }: Field): Token[] | undefined {
  const count = reader.varint() - 1;
  if (count < 0) return undefined;
  const tokens: Token[] = [];
  while (tokens.length < count) {
    const token = readValue(reader, known);
    const isGap = token === null && kind === 'TEXT' && tokens.length > 0;
    if (kind === 'NUMERIC' || kind === 'GEO') requireNumber(token);
    else if (typeof token !== 'string' && !isGap) throw badBytes('a saved index lacks a string');
    tokens.push(token);
  }
  return tokens;
}

function restoreVector(field: Field, bytes: Buffer): Vector {
  if (field.kind === 'VECTOR') {
    const length = bytes.length / allocateVector(field, 0).BYTES_PER_ELEMENT;
    if (length % field.dimensions === 0) {
      const vector = allocateVector(field, length);
      new Uint8Array(vector.buffer).set(bytes);
      return vector;
    }
  }
  throw badBytes('a saved vector does not suit its field');
}
