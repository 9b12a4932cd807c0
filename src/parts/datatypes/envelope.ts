// The value under the key of a collection: its head, and the id under which its pages are stored.
//
//   u8 format (1) │ varint id, or 0 if there are no pages │ head (head.ts)
//
// The first byte is neither a digit nor a sign, so the value is never taken for a counter. A paged
// string has the same envelope.

import { ByteReader, ByteWriter, badBytes, storeVarint, varintBytes } from '../../base/bytes.ts';
import type { ValueType } from '../../base/data-types.ts';
import {
  decodeHead,
  encodeHead,
  expiriesOfHead,
  type FieldExpiries,
  type Head,
  hasExpiries,
  isStringHead,
  pageBytesOfHead,
  typeOfHead,
} from './head.ts';
import { loadVarint } from './tree/node.ts';

const FORMAT = 1;
const FRONT_BYTES_MAX = 9;

/** Identifies the pages of a collection within its slot. An id is never used again. */
export type CollectionId = number;

export const NO_PAGES: CollectionId = 0;

export interface Envelope {
  readonly id: CollectionId;
  readonly head: Buffer;
}

/** An envelope whose head is decoded too. */
export interface DecodedValue {
  readonly id: CollectionId;
  readonly head: Head;
}

export function encodeEnvelope({ id, head }: Envelope): Buffer {
  const w = new ByteWriter(FRONT_BYTES_MAX + head.length);
  w.u8(FORMAT);
  w.varint(id);
  w.raw(head);
  return w.view();
}

/** Returns an envelope whose head is a view of `value`. Throws BAD_BYTES. */
export function decodeEnvelope(value: Buffer): Envelope {
  return { id: idOfValue(value), head: value.subarray(headOffsetOf(value)) };
}

/** Throws BAD_BYTES. */
export function idOfValue(value: Buffer): CollectionId {
  const format = value[0];
  if (format !== FORMAT) throw badBytes(`a collection has format ${format}; expected ${FORMAT}`);
  return loadVarint(value, 1);
}

function headOffsetOf(value: Buffer, from = 0): number {
  let idEnd = from + 1;
  while (idEnd < value.length && value[idEnd]! >= 0x80) idEnd += 1;
  return idEnd + 1;
}

/** Encodes a head directly into its envelope, so that its bytes are copied only once. */
export function encodeValue({ id, head }: DecodedValue): Buffer {
  const value = encodeHead(head, 1 + varintBytes(id));
  value[0] = FORMAT;
  storeVarint(value, 1, id);
  return value;
}

/** Returns views of `value`. Throws BAD_BYTES. */
export function decodeValue(value: Buffer): DecodedValue {
  return { id: idOfValue(value), head: decodeHead(value, headOffsetOf(value)) };
}

interface Value {
  readonly value: Buffer;
  readonly isCollection?: true | undefined;
  readonly excerpt?: { readonly length: number } | undefined;
}

/** Whether a value is the head of a string that is stored in pages (strings/paged-string.ts). */
export function isPagedString({ value, isCollection }: Value): boolean {
  return isCollection === true && isStringHead(value, headOffsetOf(value));
}

/** Returns the size of a value with its pages. An expired value may have lost its bytes. */
export function sizeOfValue({ excerpt, value, isCollection }: Value): number {
  if (!isCollection || value.length === 0) return (excerpt ?? value).length;
  return value.length + pageBytesOfHead(decodeEnvelope(value).head);
}

export function typeOfValue(live: Value): ValueType {
  if (!live.isCollection || isPagedString(live)) return 'string';
  return typeOfHead(decodeEnvelope(live.value).head);
}

/** Returns the expiries of a hash that has expiring fields. This decodes nothing else. */
export function fieldExpiriesOf({ value, isCollection }: Value): FieldExpiries | undefined {
  return isCollection ? expiriesOfHead(value, headOffsetOf(value)) : undefined;
}

/** Whether the value in `bytes` from `from` on has expiring fields. This allocates nothing. */
export function hasExpiriesAt(bytes: Buffer, from: number): boolean {
  return hasExpiries(bytes, headOffsetOf(bytes, from));
}

/**
 * Returns the id of the collection whose value is in `bytes` from `from` on, or undefined if it has
 * expiring fields. This decodes nothing else. Throws BAD_BYTES.
 */
export function idUnlessFieldsExpire(bytes: Buffer, from: number): CollectionId | undefined {
  const r = new ByteReader(bytes, from + 1);
  const id = r.varint();
  return expiriesOfHead(bytes, r.at) === undefined ? id : undefined;
}

/** Whether a value is a hash whose last field has expired, so that its key counts as missing. */
export function hasOnlyExpiredFields(live: Value, nowMs: number): boolean {
  const expiries = fieldExpiriesOf(live);
  if (expiries === undefined || expiries.lastMs > nowMs) return false;
  return decodeValue(live.value).head.roots[0]?.count === 0;
}
