// The values that a result shows of its document, formatted as Redis formats them.

import { encodeUtf8 } from '../../base/byte-text.ts';
import { asBuffer } from '../../base/bytes.ts';
import { printInSteps } from '../datatypes/json/printer.ts';
import { type Json, JsonError } from '../datatypes/json/value.ts';
import type { Steps } from '../datatypes/steps.ts';
import { isCut, type Value } from './analysis.ts';
import type { Document, DocumentStore } from './document-store.ts';
import { parseNumber, refuse } from './option-reader.ts';
import type { Field } from './schema-field.ts';
import type { Column, SearchRequest } from './search-request.ts';
import type { SourceReader } from './source.ts';

/** From this dialect on, a JSON value is the array of all matches of its path. */
export const MULTI_VALUE_DIALECT = 3;
/** The name under which a result shows its key. */
export const KEY_NAME = '__key';
const DISTANCE_DIGITS = 12;

/** A name as a byte string, and its value. */
export type NamedValue = readonly [string, Buffer];

/** What the index knows of a result. */
export interface KnownValues {
  readonly key: string;
  /** One distance for each probe of the request. */
  readonly distances: readonly (number | undefined)[];
  /** The value of each field among the columns. Undefined if the document must be read. */
  readonly fieldValues: readonly (Value | undefined)[] | undefined;
}

const NO_VALUES: readonly Value[] = [];

interface DocumentAccess {
  readonly reader: SourceReader;
  checkBytes(bytes: number): void;
}

export function formatNumber(value: number): string {
  if (Number.isNaN(value)) return 'nan';
  return Number.isFinite(value) ? `${value}` : value > 0 ? 'inf' : '-inf';
}

/** `checkBytes` gets the size of the values while they grow, and throws if that is too large. */
export function* listValues(
  { columns, content, dialect }: SearchRequest,
  hit: KnownValues,
  { reader, checkBytes }: DocumentAccess,
): Steps<NamedValue[]> {
  if (content === 'none') return [];
  const values = new Map<string, Buffer>();
  const isMultiValue = dialect >= MULTI_VALUE_DIALECT;
  let bytes = 0;
  const access = { reader, checkBytes: (more: number) => checkBytes(bytes + more) };
  for (const column of columns) {
    const value =
      column.kind === 'distance'
        ? formatDistance(hit.distances[column.probe])
        : ((yield* readColumn(access, column, isMultiValue)) ?? formatKey(column, hit));
    if (value !== undefined) values.set(column.name, value);
    bytes += value?.length ?? 0;
    checkBytes(bytes);
    if (reader.source.type === 'json') yield;
  }
  if (content === 'columns') return [...values];
  const { source } = reader;
  if (source.type === 'hash') {
    for (const [name, value] of source.fields) if (!values.has(name)) values.set(name, value);
  } else if (isMultiValue) {
    values.set('$', Buffer.concat([Buffer.from('['), source.text, Buffer.from(']')]));
  } else values.set('$', asBuffer(source.text));
  return [...values];
}

/** Returns the fields that the results show, or undefined if they show what no index holds. */
export function listShownFields({ columns, content }: SearchRequest): Field[] | undefined {
  if (content !== 'columns') return content === 'none' ? [] : undefined;
  const fields: Field[] = [];
  for (const column of columns) {
    if (column.kind === 'distance') continue;
    if (column.kind === 'unindexed' || column.field.kind === 'VECTOR') return undefined;
    fields.push(column.field);
  }
  return fields;
}

/** Returns the values of some fields, or undefined unless the index holds all of them exactly. */
export function readIndexedValues(
  store: DocumentStore,
  document: Document,
  { fields, dialect }: { readonly fields: readonly Field[]; readonly dialect: number },
): KnownValues['fieldValues'] {
  if (fields.length === 0) return NO_VALUES;
  const isJson = store.definition.keyType === 'json';
  const values: (Value | undefined)[] = [];
  for (const field of fields) {
    const value = store.getSortValue(document, field.ordinal);
    if (document.inexactFields.includes(field.ordinal)) return undefined;
    if (isJson && value !== undefined && dialect >= MULTI_VALUE_DIALECT) return undefined;
    // The index rounds a larger integer, which a JSON document keeps.
    const isRounded = typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER;
    if (typeof value === 'string' ? !isWholeText(field, value) : isJson && isRounded) {
      return undefined;
    }
    values.push(value);
  }
  return values;
}

/** Whether the text by which a field is sorted is neither cut nor normalized. */
export function isWholeText(field: Field, sortValue: string): boolean {
  return field.flags.has('SORTABLE') ? field.flags.has('UNF') : !isCut(field, sortValue);
}

/** Like listValues(), without the document. Returns undefined if the document must be read. */
export function listIndexedValues(
  { columns, content }: SearchRequest,
  { distances, fieldValues }: KnownValues,
): NamedValue[] | undefined {
  if (fieldValues === undefined) return undefined;
  const values = new Map<string, Buffer>();
  const remaining = fieldValues.values();
  for (const column of content === 'none' ? [] : columns) {
    const value =
      column.kind === 'distance'
        ? formatDistance(distances[column.probe])
        : formatIndexedValue(remaining.next().value);
    if (value !== undefined) values.set(column.name, value);
  }
  return [...values];
}

function formatIndexedValue(value: Value | undefined): Buffer | undefined {
  if (value === undefined) return undefined;
  return Buffer.from(typeof value === 'number' ? formatNumber(value) : value, 'latin1');
}

/** As in Redis, a hash with a field of this name shows that field instead. */
function formatKey(column: Column, { key }: KnownValues): Buffer | undefined {
  const isKey = column.kind === 'unindexed' && column.location.identifier === KEY_NAME;
  return isKey ? Buffer.from(key, 'latin1') : undefined;
}

function formatDistance(distance: number | undefined): Buffer | undefined {
  if (distance === undefined) return undefined;
  return Buffer.from(formatNumber(Number(distance.toPrecision(DISTANCE_DIGITS))));
}

function* readColumn(
  { reader, checkBytes }: DocumentAccess,
  column: Exclude<Column, { kind: 'distance' }>,
  isMultiValue: boolean,
): Steps<Buffer | undefined> {
  try {
    const selection = yield* reader.select(
      column.kind === 'field' ? column.field : column.location,
    );
    if (selection === undefined) return undefined;
    if (!Buffer.isBuffer(selection)) {
      return yield* formatJson(isMultiValue ? [...selection] : (selection[0] as Json), checkBytes);
    }
    const isNumeric = column.kind === 'field' && column.field.kind === 'NUMERIC';
    const number = isNumeric ? parseNumber(selection.toString('latin1')) : undefined;
    return number === undefined ? selection : Buffer.from(formatNumber(number));
  } catch (error) {
    if (error instanceof JsonError) refuse(encodeUtf8(error.message));
    throw error;
  }
}

function* formatJson(value: Json, checkBytes: (bytes: number) => void): Steps<Buffer | undefined> {
  if (value === null) return undefined;
  if (typeof value === 'string') return Buffer.from(value);
  if (typeof value === 'boolean' || typeof value === 'number') {
    return Buffer.from(formatNumber(Number(value)));
  }
  return yield* printInSteps(value, { checkBytes });
}
