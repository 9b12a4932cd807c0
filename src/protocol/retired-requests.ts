// A key of a transaction that an earlier release has stored.

import type { ByteReader } from '../base/bytes.ts';
import { readVector, type VersionVector } from '../causality/version-vector.ts';
import { oneOf } from './field-codec.ts';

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

/** Throws BAD_BYTES. */
export function readTransactionItem(r: ByteReader): TransactionItem {
  const [key, context, change] = [r.bytes(), readVector(r), oneOf(CHANGES, r.u8(), 'change')];
  const put = change === 'put' ? { expiresAt: r.varint(), value: r.bytes() } : undefined;
  return { key, context, change, put };
}
