// The size that a stored key counts towards a limit, and the work of reading it.

import { millisOf } from '../../../dynamo/causality/hybrid-clock.ts';
import { decodeObject } from '../../../dynamo/causality/object-format.ts';
import { PlainObject } from '../../../dynamo/causality/plain-object.ts';
import { unhiddenSiblings } from '../../../dynamo/causality/siblings.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import { KEY_OVERHEAD_BYTES } from '../../../dynamo/protocol/size-limit.ts';
import { sizeOfValue } from '../../../parts/datatypes/envelope.ts';
import type { Entry } from '../../../parts/storage/engine.ts';
import type { KeyMetadata } from './key-lists.ts';

/** Receives each live key of a slot. The key's metadata is valid only during the call. */
export type KeyVisitor = (facts: KeyMetadata) => void;

const NEVER = Number.POSITIVE_INFINITY;
/**
 * Work is measured in units of one key read from a list. These constants give the cost of a scan in
 * that unit.
 */
export const SCAN_WORK = 64;
const ENTRY_WORK = 4;
const BYTES_PER_WORK = 1024;
/** Scratch object of describeStored(). */
const PLAIN = new PlainObject();

export function workOf({ value }: Entry): number {
  return ENTRY_WORK + value.length / BYTES_PER_WORK;
}

export function describeStored(facts: KeyMetadata, { key, value }: Entry): void {
  facts.key.pointAt(key);
  if (PLAIN.read(value, 0, value.length)) describePlain(facts, PLAIN);
  else describeObject(facts, decodeObject(value));
}

/**
 * Fills in `facts` from a stored object. A key with siblings lives as long as any of its siblings.
 */
export function describeObject(facts: KeyMetadata, object: StoredObject): void {
  let bytes = 0;
  let writtenMs = 0;
  let expiresAt = 0;
  for (const sibling of unhiddenSiblings(object)) {
    if (sibling.isTombstone) continue;
    bytes += sizeOfValue(sibling) + (bytes === 0 ? facts.key.length + KEY_OVERHEAD_BYTES : 0);
    writtenMs = Math.max(writtenMs, millisOf(sibling.time));
    expiresAt = Math.max(expiresAt, sibling.expiresAt || NEVER);
  }
  facts.bytes = bytes;
  facts.writtenMs = writtenMs;
  facts.expiresAt = expiresAt === NEVER ? 0 : expiresAt;
}

export function describePlain(facts: KeyMetadata, copy: PlainObject | undefined): void {
  const isLive = copy !== undefined && !copy.isTombstone;
  facts.bytes = isLive ? facts.key.length + copy.valueLength + KEY_OVERHEAD_BYTES : 0;
  facts.writtenMs = isLive ? millisOf(copy.time) : 0;
  facts.expiresAt = isLive ? copy.expiresAt : 0;
}
