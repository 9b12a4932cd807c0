// Reads the collection that RESTORE or a load is to create: its parts, checked for their size and
// their consistency, and without the fields that have expired.

import { badBytes } from '../../base/bytes.ts';
import type { CollectionType } from '../../base/data-types.ts';
import { hasCode } from '../../base/errors.ts';
import { type CollectionPart, isLivePart, partBytes } from '../datatypes/collection-part.ts';
import { consistencyCheck } from '../datatypes/content.ts';
import type { Steps } from '../datatypes/steps.ts';
import { ByteInput } from './byte-input.ts';
import { findOtherType } from './rdb-types.ts';
import { ValueInput } from './value-input.ts';

export interface RestoredParts {
  readonly type: CollectionType;
  readonly parts: readonly CollectionPart[];
}

interface RestoreOptions {
  /** The RDB version of the payload. */
  readonly version: number;
  /** The limit for the decoded parts together. */
  readonly bytesMax: number;
  readonly nowMs: number;
}

/** `payload` is a dump without its footer. See DumpFault for the other results. */
export function* readRestoredParts(
  payload: Buffer,
  { bytesMax, nowMs, version }: RestoreOptions,
): Steps<RestoredParts | 'content' | 'size'> {
  const other = findOtherType(payload[0] ?? -1, version);
  if (other === undefined || !('type' in other)) return 'content';
  const parts: CollectionPart[] = [];
  const isConsistent = consistencyCheck(other.type);
  let bytes = 0;
  const onPart = (part: CollectionPart) => {
    // A payload may be compressed, and the entries of a stream may share their field names.
    bytes += partBytes(part);
    if (bytes > bytesMax) throw badBytes('the collection is too large');
    if (!isConsistent(part)) throw badBytes('the collection is inconsistent');
    if (isLivePart(part, nowMs)) parts.push(part);
  };
  const input = new ByteInput();
  const value = new ValueInput(input, { bytesMax, onPart });
  input.add(payload.subarray(1));
  try {
    if (!other.read(value).next().done || input.left > 0) return 'content';
  } catch (error) {
    if (!hasCode(error, 'BAD_BYTES')) throw error;
    return bytes > bytesMax ? 'size' : 'content';
  }
  yield;
  if (value.obstacle !== undefined) return 'size';
  return bytes === 0 ? 'content' : { type: other.type, parts };
}
