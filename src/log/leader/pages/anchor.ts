// The anchor of a collection: its page 0, which is written with its first page. It leads from the
// pages back to the key, so that the sweeper can tell whether they are still needed.
//
//   u8 format (1) │ bytes key │ varint kept until │ varint count │ varint detached page*
//
// Invariant: once a collection has no anchor, no head that refers to it can ever be read again.

import { ByteReader, ByteWriter, badBytes, readMany } from '../../../base/bytes.ts';
import { hasExpired } from '../../../base/expiry.ts';
import { LOG } from '../../../dynamo/causality/position.ts';
import type { Sibling, StoredObject } from '../../../dynamo/causality/stored-object.ts';
import { isStub } from '../../../dynamo/causality/stub.ts';
import { covers } from '../../../dynamo/causality/version-vector.ts';
import { type CollectionId, idOfValue, NO_PAGES } from '../../../parts/datatypes/envelope.ts';
import type { PageNumber } from '../../../parts/datatypes/tree/pages.ts';

const FORMAT = 1;

export interface Anchor {
  readonly key: Buffer;
  /** Until this time in milliseconds since 1970, the pages are kept even without a head. */
  readonly keptUntilMs: number;
  /** Pages that must be freed, together with all pages below them. */
  readonly detached: readonly PageNumber[];
}

export function encodeAnchor({ key, keptUntilMs, detached }: Anchor): Buffer {
  const w = new ByteWriter(16 + key.length + 4 * detached.length);
  w.u8(FORMAT);
  w.bytes(key);
  w.varint(keptUntilMs);
  w.varint(detached.length);
  for (const page of detached) w.varint(page);
  return w.view();
}

/** Throws BAD_BYTES. */
export function decodeAnchor(bytes: Buffer): Anchor {
  const r = new ByteReader(bytes);
  const format = r.u8();
  if (format !== FORMAT) throw badBytes(`an anchor has format ${format}; expected ${FORMAT}`);
  const key = r.bytes();
  const keptUntilMs = r.varint();
  const detached = readMany(r, () => r.varint());
  r.end();
  return { key, keptUntilMs, detached };
}

/** Returns the id of the pages that a sibling refers to, or NO_PAGES. */
export function idOf(sibling: Sibling): CollectionId {
  return sibling.isCollection && !isStub(sibling) ? idOfValue(sibling.value) : NO_PAGES;
}

/** Returns the sibling that refers to the pages, unless it had expired at `erasableMs`. */
export function headOf({ siblings }: StoredObject, id: CollectionId, erasableMs: number) {
  return siblings.find((each) => idOf(each) === id && !hasExpired(each.expiresAt, erasableMs));
}

/**
 * Whether a load has written the anchor, and the object of its key has superseded the head, which
 * has the same dot. The pages then need not be kept for that head.
 */
export function isLoadSuperseded(anchor: StoredObject, { context }: StoredObject): boolean {
  return anchor.siblings.every(({ dot }) => dot.actor !== LOG && covers(context, dot));
}

/** Whether the head may still be written. A load may pause for any time between two batches. */
export function awaitsHead({ keptUntilMs }: Anchor, nowMs: number, isLoading: boolean): boolean {
  return nowMs < keptUntilMs || (isLoading && keptUntilMs > 0);
}

/** Returns the bytes of a page, or undefined if it does not exist or has been freed. */
export function bytesOfPage({ siblings }: StoredObject): Buffer | undefined {
  const only = siblings[0];
  return only === undefined || only.isTombstone ? undefined : only.value;
}
