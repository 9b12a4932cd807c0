// Gives each document of an index a small number, so that sets of documents can be bitmaps, and
// their values can be columns. A number is used again when its document is reclaimed.
//
// The table has what a query over many documents needs without reading them: the set of the current
// documents, their expiry times, the values of NUMERIC fields, and the codes of vectors.

import { FOOTPRINTS } from '../footprints.ts';
import type { Field, VectorField } from '../schema-field.ts';
import { canEncode, VectorCodes } from '../vector-codes/vector-codes.ts';
import type { Vector } from '../vectors.ts';
import { DocumentBitmap } from './document-bitmap.ts';

/** The number of a document that is incomplete or has been reclaimed. No set contains it. */
export const NO_NUMBER = 0;

interface TabledDocument {
  readonly vectors: readonly (Vector | undefined)[];
  readonly expiresAtMs: number;
}

/** Reads the NUMERIC fields of documents. */
export interface NumberReader<Document> {
  getSortValue(document: Document, ordinal: number): string | number | undefined;
  countTokens(document: Document, ordinal: number): number;
}

/** One value for each document. Reading a document would miss the processor's cache many times. */
export class Column {
  /** The number of documents that have a value. */
  valueCount = 0;
  /** The number of those documents that a range finds by other values too, or not at all. */
  irregularCount = 0;
  readonly #values = [Number.NaN];

  get memoryBytes(): number {
    return FOOTPRINTS.column + this.#values.length * FOOTPRINTS.growingSlot;
  }

  /** Returns NaN if the document has no value. */
  get(number: number): number {
    return number < this.#values.length ? (this.#values[number] as number) : Number.NaN;
  }

  set(number: number, value: number): void {
    const values = this.#values;
    while (values.length <= number) values.push(Number.NaN);
    values[number] = value;
  }
}

/** The key of the column of expiry times. The other columns have the ordinals of their fields. */
const EXPIRY = -1;

export class DocumentTable<Document extends TabledDocument> {
  readonly #fields: readonly Field[];
  readonly #reader: NumberReader<Document>;
  readonly #columns = new Map<number, Column>();
  readonly #codes = new Map<number, VectorCodes>();
  #documents: (Document | undefined)[] = [undefined];
  #freeNumbers: number[] = [];
  #current = new DocumentBitmap();
  /** The number of callers that read `#current`. While there are any, a change must copy it. */
  #readerCount = 0;
  /** The memory of the columns and codes, inside and outside V8's heap. */
  #objectBytes = 0;
  #codeBytes = 0;

  constructor(fields: readonly Field[], reader: NumberReader<Document>) {
    this.#fields = fields.filter(
      (field) => field.kind === 'NUMERIC' || (field.kind === 'VECTOR' && canEncode(field)),
    );
    this.#reader = reader;
  }

  get memoryBytes(): number {
    const slotBytes = (this.#documents.length + this.#freeNumbers.length) * FOOTPRINTS.growingSlot;
    return slotBytes + this.#current.byteLength + this.#objectBytes + this.#codeBytes;
  }

  get codeBytes(): number {
    return this.#codeBytes;
  }

  /** It is undefined if no document expires. */
  get expiries(): Column | undefined {
    return this.#columns.get(EXPIRY);
  }

  getDocument(number: number): Document {
    return this.#documents[number] as Document;
  }

  /** Returns the values by which a NUMERIC field is sorted, unless no document has such a value. */
  getColumn({ ordinal }: Field): Column | undefined {
    return this.#columns.get(ordinal);
  }

  /** Returns undefined if no vector of the field has codes. */
  getCodes({ ordinal }: Field): VectorCodes | undefined {
    return this.#codes.get(ordinal);
  }

  /** Returns the number of the new document, which is current. */
  add(document: Document): number {
    const number = this.#freeNumbers.pop() ?? this.#documents.length;
    this.#documents[number] = document;
    this.#ownCurrent().add(number);
    this.#update(number, 1);
    return number;
  }

  retire(number: number): void {
    this.#ownCurrent().delete(number);
  }

  /** The document must still be complete, and no reader may have a set that contains it. */
  free(number: number): void {
    this.#update(number, -1);
    this.#documents[number] = undefined;
    this.#freeNumbers.push(number);
    if (this.#freeNumbers.length < this.#documents.length - 1) return;
    this.#documents = [undefined];
    this.#freeNumbers = [];
    this.#current = new DocumentBitmap();
    this.#readerCount = 0;
  }

  /** Returns the set of the current documents, which does not change until it is released. */
  readCurrent(): DocumentBitmap {
    this.#readerCount += 1;
    return this.#current;
  }

  release(set: DocumentBitmap): void {
    if (set === this.#current) this.#readerCount -= 1;
  }

  #ownCurrent(): DocumentBitmap {
    if (this.#readerCount > 0) this.#current = this.#current.copy();
    this.#readerCount = 0;
    return this.#current;
  }

  /** Adds the values of a document, or removes them if `sign` is -1. */
  #update(number: number, sign: 1 | -1): void {
    const document = this.getDocument(number);
    const { expiresAtMs, vectors } = document;
    if (expiresAtMs !== Number.POSITIVE_INFINITY) {
      this.#updateColumn(EXPIRY, { number, sign, value: expiresAtMs });
    }
    for (const field of this.#fields) {
      const { ordinal } = field;
      if (field.kind === 'VECTOR') {
        if (vectors[ordinal] !== undefined) this.#updateCodes(field, number, sign);
        continue;
      }
      const value = this.#reader.getSortValue(document, ordinal);
      if (typeof value !== 'number') continue;
      const column = this.#updateColumn(ordinal, { number, sign, value });
      if (this.#reader.countTokens(document, ordinal) !== 1) column.irregularCount += sign;
    }
  }

  #updateColumn(
    key: number,
    { number, sign, value }: { number: number; sign: 1 | -1; value: number },
  ): Column {
    const known = this.#columns.get(key);
    const column = known ?? new Column();
    if (known === undefined) this.#columns.set(key, column);
    else this.#objectBytes -= known.memoryBytes;
    column.set(number, sign > 0 ? value : Number.NaN);
    column.valueCount += sign;
    if (column.valueCount === 0) this.#columns.delete(key);
    else this.#objectBytes += column.memoryBytes;
    return column;
  }

  #updateCodes(field: VectorField, number: number, sign: 1 | -1): void {
    const { ordinal } = field;
    const known = this.#codes.get(ordinal);
    const codes =
      known ?? new VectorCodes(field, (each) => this.#documents[each]?.vectors[ordinal]);
    if (known === undefined) this.#codes.set(ordinal, codes);
    else this.#accountCodes(known, -1);
    if (sign > 0) codes.add(number);
    else codes.delete(number);
    if (codes.isEmpty) this.#codes.delete(ordinal);
    else this.#accountCodes(codes, 1);
  }

  #accountCodes(codes: VectorCodes, sign: 1 | -1): void {
    this.#objectBytes += sign * codes.objectBytes;
    this.#codeBytes += sign * codes.bufferBytes;
  }
}
