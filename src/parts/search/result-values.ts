// The values that a result shows of its document, formatted as Redis formats them.

import { toByteString } from '../../base/byte-text.ts';
import { asBuffer } from '../../base/bytes.ts';
import { printInSteps } from '../datatypes/json/printer.ts';
import { type Json, JsonError } from '../datatypes/json/value.ts';
import type { Steps } from '../datatypes/steps.ts';
import type { Hit } from './hits.ts';
import { parseNumber, refuse } from './option-reader.ts';
import type { Column, SearchRequest } from './search-request.ts';
import type { SourceReader } from './source.ts';

/** From this dialect on, a JSON value is the array of all matches of its path. */
export const MULTI_VALUE_DIALECT = 3;
const DISTANCE_DIGITS = 12;

/** A name as a byte string, and its value. */
export type NamedValue = readonly [string, Buffer];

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
  hit: Hit,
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
        : yield* readColumn(access, column, isMultiValue);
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

/** Returns the values of a result that shows no part of its document. */
export function listDistances({ columns, content }: SearchRequest, hit: Hit): NamedValue[] {
  if (content === 'none') return [];
  return columns.flatMap((column): NamedValue[] => {
    const value = column.kind === 'distance' && formatDistance(hit.distances[column.probe]);
    return value ? [[column.name, value]] : [];
  });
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
    if (error instanceof JsonError) refuse(toByteString(error.message));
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
