// Reads this node's copy of a key for a batch or a check. An unreadable copy is not a missing key.

import { KvorumError } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { KeyAt, SlotAt } from '../../../dynamo/protocol/addressing.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { KeySpan, StoredSpan } from '../../../parts/storage/engine.ts';
import type { Stored } from '../../../parts/storage/engine-key.ts';

/** A larger copy is read with Engine.get(), whose callers share it. */
const PEEKED_BYTES_MAX = 64 * 1024;
const wanted = new KeySpan();
const found = new StoredSpan();

export type Copy = Stored | undefined | 'unreadable';

/** Returns a small copy that is in memory. It is valid until the next call to the engine. */
export function peekSpan(
  { engine }: Pick<ReplicationContext, 'engine'>,
  { keyspace, slot }: SlotAt,
  key: Buffer,
): StoredSpan | undefined | 'on-disk' {
  wanted.keyspace = keyspace;
  wanted.slot = slot;
  wanted.pointAt(key);
  const peeked = engine.peek(wanted, found);
  if (peeked === 'absent') return undefined;
  return peeked === 'on-disk' || found.length > PEEKED_BYTES_MAX ? 'on-disk' : found;
}

/** Like peekSpan(), but the result stays valid. */
export function peekCopy(context: Pick<ReplicationContext, 'engine'>, at: KeyAt): Copy | 'on-disk' {
  const span = peekSpan(context, at, at.key);
  if (span === undefined || span === 'on-disk') return span;
  const value = Buffer.allocUnsafe(span.length);
  span.copyTo(value, 0);
  return { value, sequence: span.sequence };
}

export function readCopy(
  { engine }: Pick<ReplicationContext, 'engine'>,
  at: KeyAt,
): MaybePromise<Copy> {
  try {
    const stored = engine.get(at);
    return stored instanceof Promise ? stored.catch(unreadable) : stored;
  } catch (error) {
    return unreadable(error);
  }
}

function unreadable(error: unknown): 'unreadable' {
  if (!(error instanceof KvorumError)) throw error;
  return 'unreadable';
}
