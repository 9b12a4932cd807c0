// The marks of stored objects, by which background work finds its few entries among all others
// without reading those (ScanLimits.marks). Tables contain these bits, so they must never change.

import { ByteReader, type ByteSpan } from '../../base/bytes.ts';
import { hasCode } from '../../base/errors.ts';
import type { Slot } from '../../base/ids.ts';
import { hasExpiriesAt } from '../../parts/datatypes/envelope.ts';
import type { ScanLimits } from '../../parts/storage/engine.ts';
import { KeySpan } from '../../parts/storage/engine-key.ts';
import { decodeObject, readVersion } from '../causality/object-format.ts';
import { PlainObject } from '../causality/plain-object.ts';
import { deadFrom } from '../causality/siblings.ts';
import { hasExpiringHead } from '../objects/expiring-head.ts';
import { isPageSpan, PAGE_KEY_BYTES } from '../protocol/page-keys.ts';

/** An object that is deleted, has expired or will expire. */
export const DYING_MARK = 1;
/** The head of a hash with expiring fields. */
export const EXPIRING_FIELDS_MARK = 2;
/** A page of a collection. */
export const PAGE_MARK = 4;

/** The limits of a scan for the versions of dying objects. */
export const DYING_SCAN_LIMITS: ScanLimits = {
  entriesMax: 500,
  bytesMax: 1024 * 1024,
  marks: DYING_MARK,
  isPrefixEnough: true,
};

const plain = new PlainObject();
const key = new KeySpan();

export function marksOfKey(slot: Slot, bytes: Buffer, from: number): number {
  if (bytes.length - from !== PAGE_KEY_BYTES) return 0;
  key.pointAt(bytes, from, PAGE_KEY_BYTES);
  key.slot = slot;
  return isPageSpan(key) ? PAGE_MARK : 0;
}

/**
 * `isPrefix` means that `value` is the version of an object that is not a collection, or empty. An
 * object that is unknown or invalid gets both marks, so that the scans still come across it.
 */
export function marksOfObject(span: ByteSpan, isPrefix: boolean): number {
  // Every entry of every flush and compaction passes here, so typical entries are not decoded.
  const isPlain = !isPrefix && plain.readAnyType(span.bytes, span.from, span.length);
  if (isPlain && !mayHaveExpiringFields(plain)) {
    return plain.isTombstone || plain.expiresAt !== 0 ? DYING_MARK : 0;
  }
  const value = span.view();
  try {
    const object = isPrefix ? undefined : decodeObject(value);
    const isDying =
      deadFrom(object ?? readVersion(new ByteReader(value))) < Number.POSITIVE_INFINITY;
    const hasFields = object !== undefined && hasExpiringHead(object);
    return (isDying ? DYING_MARK : 0) | (hasFields ? EXPIRING_FIELDS_MARK : 0);
  } catch (error) {
    if (!hasCode(error, 'BAD_BYTES')) throw error;
    return DYING_MARK | EXPIRING_FIELDS_MARK;
  }
}

export function mayHaveExpiringFields({ bytes, isCollection, valueFrom }: PlainObject): boolean {
  return isCollection && hasExpiriesAt(bytes, valueFrom);
}
