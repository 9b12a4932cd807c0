// A collection as a sequence of parts, which is how DUMP, RESTORE, import and export move one of
// any size with little memory. A stream has its entries first, then its state, and then each group
// followed by its consumers and its pending entries. If it has idempotent producers, their state
// and their messages come last.

import { hasExpired } from '../../base/expiry.ts';
import { FIELD_EXPIRY_MAX } from './expiring-fields.ts';
import type { Message, ProducerState } from './streams/producers.ts';
import type { StreamId } from './streams/stream-id.ts';

export type CollectionPart =
  /** An element of a list or set, or the value of a type that is one value. */
  | { readonly kind: 'element'; readonly value: Buffer }
  | {
      readonly kind: 'field';
      readonly field: Buffer;
      readonly value: Buffer;
      /** In milliseconds since 1970, and possibly in the past. Absent if it never expires. */
      readonly expiresAt?: number;
    }
  | { readonly kind: 'member'; readonly member: Buffer; readonly score: number }
  | StreamPart;

export type StreamPart =
  /** `fields` alternates names and values. */
  | { readonly kind: 'entry'; readonly id: StreamId; readonly fields: readonly Buffer[] }
  | {
      readonly kind: 'state';
      readonly lastId: StreamId;
      readonly maxDeletedId: StreamId;
      readonly entriesAdded: bigint;
    }
  | {
      readonly kind: 'group';
      readonly group: Buffer;
      readonly lastId: StreamId;
      /** -1 if the number is unknown. */
      readonly entriesRead: bigint;
    }
  | {
      readonly kind: 'consumer';
      readonly group: Buffer;
      readonly consumer: Buffer;
      readonly seenAt: number;
    }
  | {
      readonly kind: 'pending';
      readonly group: Buffer;
      readonly consumer: Buffer;
      readonly id: StreamId;
      readonly deliveredAt: number;
      readonly deliveries: number;
    }
  | ({ readonly kind: 'producers' } & ProducerState)
  | ({ readonly kind: 'message'; readonly id: StreamId } & Message);

export type PartOf<Kind extends CollectionPart['kind']> = Extract<CollectionPart, { kind: Kind }>;

export function elementPart(value: Buffer): PartOf<'element'> {
  return { kind: 'element', value };
}

/** Returns the part for a field. A time that a hash cannot store becomes the nearest time. */
export function fieldPart(field: Buffer, value: Buffer, expiresAt?: number): PartOf<'field'> {
  if (expiresAt === undefined) return { kind: 'field', field, value };
  const stored = Math.max(1, Math.min(expiresAt, FIELD_EXPIRY_MAX));
  return { kind: 'field', field, value, expiresAt: stored };
}

/** Returns the expiry of a part, which only a field can have. */
export function expiryOf(part: CollectionPart): number | undefined {
  return part.kind === 'field' ? part.expiresAt : undefined;
}

export function isProducerPart(part: CollectionPart): part is PartOf<'producers' | 'message'> {
  return part.kind === 'producers' || part.kind === 'message';
}

export function isLivePart(part: CollectionPart, nowMs: number): boolean {
  return !hasExpired(expiryOf(part) ?? 0, nowMs);
}

/** The bytes that a part counts beyond its strings, for lengths, ids and scores. */
const PART_OVERHEAD_BYTES = 8;

/** Returns the approximate size of a part, for limits and batches. */
export function partBytes(part: CollectionPart): number {
  return stringsOf(part).reduce((sum, { length }) => sum + length + 1, PART_OVERHEAD_BYTES);
}

export function stringsOf(part: CollectionPart): readonly Buffer[] {
  switch (part.kind) {
    case 'element':
      return [part.value];
    case 'field':
      return [part.field, part.value];
    case 'member':
      return [part.member];
    case 'entry':
      return part.fields;
    case 'state':
    case 'producers':
      return [];
    case 'message':
      return [part.producer, part.name];
    case 'group':
      return [part.group];
    case 'consumer':
    case 'pending':
      return [part.group, part.consumer];
  }
}

/** The parts that travel together: in a reply, in a line of an export, or in a command. */
export const BATCH_LIMITS = { count: 1_000, bytes: 1024 * 1024 } as const;

/** Splits parts into batches. A batch ends with the part that reaches one of the limits. */
export function* batchesOf(
  parts: Iterable<CollectionPart>,
  limits: { readonly count: number; readonly bytes: number },
): Generator<CollectionPart[], void> {
  let batch: CollectionPart[] = [];
  let bytes = 0;
  for (const part of parts) {
    bytes += partBytes(part);
    if (batch.push(part) < limits.count && bytes < limits.bytes) continue;
    yield batch;
    batch = [];
    bytes = 0;
  }
  if (batch.length > 0) yield batch;
}
