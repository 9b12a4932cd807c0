// Fills the cells of a row from the index, or else from the document.
//
// The index holds the value by which each field is sorted (analysis.ts). That is the value itself,
// unless it is cut, normalized, or the first element of a JSON array.

import { encodeUtf8 } from '../../../base/byte-text.ts';
import { asBuffer } from '../../../base/bytes.ts';
import { isSingular } from '../../datatypes/json/path-parser.ts';
import { printInSteps } from '../../datatypes/json/printer.ts';
import { isContainer, type Json, JsonError } from '../../datatypes/json/value.ts';
import { STEP_ELEMENTS, type Steps } from '../../datatypes/steps.ts';
import type { IndexDefinition } from '../definition.ts';
import type { Document, DocumentStore } from '../document-store.ts';
import type { Hit } from '../hits.ts';
import { parseNumber, refuse } from '../option-reader.ts';
import type { MemoryMeter } from '../result-page.ts';
import { isWholeText, MULTI_VALUE_DIALECT } from '../result-values.ts';
import type { Field, Location } from '../schema-field.ts';
import type { SourceReader } from '../source.ts';
import { foldCase } from '../words.ts';
import { type Cell, FormattedValue, type Scalar, UNREAD } from './values.ts';

export type Origin =
  | { readonly kind: 'key' | 'score' | 'document' }
  | { readonly kind: 'distance'; readonly probe: number }
  /** A SORTABLE field without LOAD has the value by which it is sorted, as in Redis. */
  | { readonly kind: 'field' | 'sort-value'; readonly field: Field }
  | { readonly kind: 'unindexed'; readonly location: Location };

export interface Input {
  readonly slot: number;
  readonly origin: Origin;
}

interface LoaderSettings {
  readonly definition: IndexDefinition;
  readonly inputs: readonly Input[];
  readonly width: number;
  readonly dialect: number;
  /** Whether the reply shows whole hashes, whose numbers then keep their spelling. */
  readonly showsHashes: boolean;
}

export function isAlwaysHeld({ keyType }: IndexDefinition, origin: Origin, dialect: number) {
  if (!('field' in origin)) return origin.kind !== 'document' && origin.kind !== 'unindexed';
  const isFirstValue = origin.kind === 'sort-value' && dialect < MULTI_VALUE_DIALECT;
  return origin.field.kind === 'NUMERIC' && (keyType === 'hash' || isFirstValue);
}

export class RowLoader {
  readonly #settings: LoaderSettings;
  /** Whether a reply shows a JSON value as the array of all matches of its path. */
  readonly #isMultiValue: boolean;

  constructor(settings: LoaderSettings) {
    this.#settings = settings;
    const { definition, dialect } = settings;
    this.#isMultiValue = definition.keyType === 'json' && dialect >= MULTI_VALUE_DIALECT;
  }

  /** Returns the cells of a match, with UNREAD for the values that the index does not hold. */
  takeFromIndex(store: DocumentStore, hit: Hit, document: Document): Cell[] {
    const cells = new Array<Cell>(this.#settings.width);
    for (const { slot, origin } of this.#settings.inputs) {
      if (origin.kind === 'key') cells[slot] = hit.key;
      else if (origin.kind === 'score') cells[slot] = hit.score;
      else if (origin.kind === 'distance') cells[slot] = hit.distances[origin.probe];
      else if (!('field' in origin) || origin.field.kind === 'VECTOR') cells[slot] = UNREAD;
      else {
        const value = store.getSortValue(document, origin.field.ordinal);
        cells[slot] = this.#isExact(origin, document, value) ? value : UNREAD;
      }
    }
    return cells;
  }

  #isExact({ kind, field }: Extract<Origin, { field: Field }>, document: Document, value: Cell) {
    if (kind === 'sort-value' && !this.#isMultiValue) return true;
    if (document.inexactFields.includes(field.ordinal)) return false;
    if (value === undefined) return true;
    if (this.#isMultiValue) return kind === 'sort-value' && field.path!.segments.every(isSingular);
    return typeof value !== 'string' || isWholeText(field, value);
  }

  /** Replaces the distances, after the document has changed. */
  takeDistances(cells: Cell[], { distances }: Hit): void {
    for (const { slot, origin } of this.#settings.inputs) {
      if (origin.kind === 'distance') cells[slot] = distances[origin.probe];
    }
  }

  /** Replaces all values of the document. `memory` counts them only while they are read. */
  *takeFromDocument(cells: Cell[], reader: SourceReader, memory: MemoryMeter): Steps<void> {
    let countedBytes = 0;
    let takenBytes = 0;
    const checkBytes = (bytes: number) => {
      memory.add(takenBytes + bytes - countedBytes);
      countedBytes = takenBytes + bytes;
    };
    try {
      for (const { slot, origin } of this.#settings.inputs) {
        if (origin.kind === 'document') cells[slot] = yield* this.#readWhole(reader);
        else if ('field' in origin || origin.kind === 'unindexed') {
          const cell = yield* this.#readValue(origin, { reader, checkBytes });
          const text = cell instanceof FormattedValue ? cell.text : cell;
          cells[slot] = cell;
          takenBytes += typeof text === 'string' ? text.length : 0;
          checkBytes(0);
          if (reader.source.type === 'json') yield;
        }
      }
    } catch (error) {
      if (error instanceof JsonError) refuse(encodeUtf8(error.message));
      throw error;
    }
    memory.add(-countedBytes);
  }

  /** Returns the text of a JSON document, or the names and values of a hash. */
  *#readWhole({ source }: SourceReader): Steps<Cell> {
    if (source.type === 'json') {
      const text = asBuffer(source.text).toString('latin1');
      return this.#isMultiValue ? `[${text}]` : text;
    }
    const words: string[] = [];
    for (const [name, value] of source.fields) {
      if (words.push(name, value.toString('latin1')) % STEP_ELEMENTS === 0) yield;
    }
    return words;
  }

  *#readValue(
    origin: Extract<Origin, { field: Field } | { location: Location }>,
    { reader, checkBytes }: { reader: SourceReader; checkBytes(bytes: number): void },
  ): Steps<Cell> {
    const selection = yield* reader.select('field' in origin ? origin.field : origin.location);
    if (selection === undefined) return undefined;
    if (Buffer.isBuffer(selection)) return this.#convertText(origin, selection.toString('latin1'));
    const [first] = selection as [Json];
    // As in Redis, the sort value of a single text or number is never shown as an array.
    const showsAll = this.#isMultiValue && (selection.length > 1 || Array.isArray(first));
    if (origin.kind === 'sort-value' && !showsAll) return toSortValue(selection);
    if (!this.#isMultiValue) return yield* convertJson(first, checkBytes);
    const value =
      origin.kind === 'sort-value'
        ? (toSortValue(selection) ?? null)
        : yield* convertJson(Array.isArray(first) ? (first[0] ?? null) : first, checkBytes);
    const text = yield* printInSteps([...selection], { checkBytes });
    return new FormattedValue(value, text.toString('latin1'));
  }

  #convertText(origin: Origin, text: string): Cell {
    if (!('field' in origin)) return text;
    const { kind, flags } = origin.field;
    if (kind === 'NUMERIC') {
      const number = parseNumber(text) ?? Number.NaN;
      return this.#settings.showsHashes ? new FormattedValue(number, text) : number;
    }
    return origin.kind === 'sort-value' && !flags.has('UNF') ? foldCase(text) : text;
  }
}

function toSortValue(selection: readonly Json[]): Scalar | undefined {
  const [first] = selection;
  const value = (Array.isArray(first) ? first : selection).find((each) => each !== null);
  if (value === undefined || isContainer(value)) return undefined;
  return typeof value === 'string' || typeof value === 'boolean'
    ? encodeUtf8(`${value}`)
    : Number(value);
}

function* convertJson(value: Json, checkBytes: (bytes: number) => void): Steps<Scalar> {
  if (isContainer(value)) return (yield* printInSteps(value, { checkBytes })).toString('latin1');
  if (typeof value === 'string') return encodeUtf8(value);
  return value === null ? null : Number(value);
}
