// Turns a copy into the outcome of a read. The outcome describes a time before any replica was
// asked, and holds if its values are still live after the last response (objects/expiry-rules.ts).

import { ByteReader, ByteSpan } from '../../../../base/bytes.ts';
import { KvorumError } from '../../../../base/errors.ts';
import { hasExpired } from '../../../../base/expiry.ts';
import { fieldExpiriesOf, hasOnlyExpiredFields } from '../../../../parts/datatypes/envelope.ts';
import type { Actor } from '../../../causality/dot.ts';
import { readObject } from '../../../causality/object-format.ts';
import { PlainObject } from '../../../causality/plain-object.ts';
import { liveSiblings } from '../../../causality/siblings.ts';
import { readVector } from '../../../causality/vector-format.ts';
import { earlierExpiry } from '../../../objects/expiry-rules.ts';
import type { GetOutcome, Receipt } from '../../../protocol/request.ts';
import { hasPagedString } from '../../strings/string-assembly.ts';

export type CopyOutcome = Exclude<GetOutcome, { kind: 'no-answer' }>;

/** Scratch objects that are reused for each copy. */
const copy = new PlainObject();
const encodedContext = new ByteSpan();

/**
 * The outcome refers to the bytes of `object`. Returns undefined for a paged string, and if the
 * coordinator must read the key. It reports damage unless other replicas can serve the read.
 */
export function outcomeOf(
  object: ByteSpan,
  receipt: Receipt,
  askedMs: number,
): CopyOutcome | undefined {
  const { bytes, from, length } = object;
  if (!copy.read(bytes, from, length)) return decodeOutcome(object.view(), receipt, askedMs);
  copy.pointAtContext(encodedContext);
  const context = readVector(new ByteReader(bytes, encodedContext.from));
  const { expiresAt, isTombstone, time, valueFrom, valueLength } = copy;
  if (isTombstone || hasExpired(expiresAt, askedMs)) return { kind: 'missing', context, receipt };
  const dot = { actor: copy.dotActor as Actor, counter: copy.dotCounter };
  const value = bytes.subarray(valueFrom, valueFrom + valueLength);
  return { kind: 'found', values: [{ value, expiresAt, dot, time }], context, receipt };
}

/** Like outcomeOf(), for a collection or several siblings. */
function decodeOutcome(bytes: Buffer, receipt: Receipt, askedMs: number): CopyOutcome | undefined {
  try {
    const reader = new ByteReader(bytes);
    const object = readObject(reader);
    if (hasPagedString(object)) return undefined;
    reader.end();
    const { context } = object;
    const values = liveSiblings(object, askedMs);
    if (values[0] === undefined) return { kind: 'missing', context, receipt };
    // Fields get no expiry marks, so the leader decides when a hash ends.
    if (hasOnlyExpiredFields(values[0], askedMs)) return undefined;
    return { kind: 'found', values, context, receipt };
  } catch (error) {
    if (error instanceof KvorumError) return undefined;
    throw error;
  }
}

/** Returns the time at which the first value of the outcome ends, or 0 if no value does. */
export function expiryOf(outcome: CopyOutcome): number {
  if (outcome.kind === 'missing') return 0;
  let expiresAt = 0;
  for (const live of outcome.values) {
    expiresAt = earlierExpiry(expiresAt, live.expiresAt);
    const lastMs = fieldExpiriesOf(live)?.lastMs ?? 0;
    if (hasOnlyExpiredFields(live, lastMs)) expiresAt = earlierExpiry(expiresAt, lastMs);
  }
  return expiresAt;
}
