// The requests with which release 967a4e78 runs transactions and linearizable keyspaces. This
// release refuses them, but must skip their bytes, because plain requests share their frames.

import { type ByteReader, badBytes } from '../base/bytes.ts';
import { SLOT_COUNT } from '../base/ids.ts';
import { readVector, type VersionVector } from '../causality/version-vector.ts';
import { oneOf, readMany } from './field-codec.ts';

export interface RetiredRequest {
  readonly kind: 'retired';
}

export const RETIRED: RetiredRequest = { kind: 'retired' };

/**
 * A key of a transaction, in a request or in a stored intent (replication/leader/old-intents.ts).
 */
export interface TransactionItem {
  readonly key: Buffer;
  /** The context with which the transaction read the key. */
  readonly context: VersionVector;
  readonly change: (typeof CHANGES)[number];
  readonly put: { readonly expiresAt: number; readonly value: Buffer } | undefined;
}

const CHANGES = ['none', 'put', 'delete'] as const;

const skipPairs = (r: ByteReader) => readMany(r, () => [r.bytes(), r.bytes()]);
const skipItems = (r: ByteReader) => [r.u8(), r.bytes()];

/** Maps the number of a request to a function that reads its fields. */
const FIELDS: Readonly<Record<number, (r: ByteReader) => unknown>> = {
  25: (r) => [r.raw(7), skipPairs(r)],
  26: (r) => [r.varint(), r.raw(5), r.bytes(), readMany(r, readTransactionItem)],
  27: (r) => [r.raw(2), readMany(r, () => [r.u16(), r.varint()])],
  28: (r) => [r.raw(3), r.varint(), r.bytes()],
  29: (r) => [r.raw(3), r.varint(), skipPairs(r)],
  30: (r) => r.raw(1 + SLOT_COUNT / 8),
  31: skipItems,
  32: skipItems,
  33: (r) => [r.u8(), r.varint(), r.bytes()],
};

/** Skips the fields of a retired request. Throws BAD_BYTES if no request ever had this number. */
export function skipRetired(r: ByteReader, number: number): RetiredRequest {
  const skip = FIELDS[number];
  if (skip === undefined) throw badBytes('unknown request kind');
  skip(r);
  return RETIRED;
}

/** Skips the keys and values of MSETNX in a `coordinate-write`. Throws BAD_BYTES. */
export function skipPutAll(r: ByteReader): undefined {
  r.bytes();
  skipPairs(r);
}

/** Throws BAD_BYTES. */
export function readTransactionItem(r: ByteReader): TransactionItem {
  const [key, context, change] = [r.bytes(), readVector(r), oneOf(CHANGES, r.u8(), 'change')];
  const put = change === 'put' ? { expiresAt: r.varint(), value: r.bytes() } : undefined;
  return { key, context, change, put };
}
