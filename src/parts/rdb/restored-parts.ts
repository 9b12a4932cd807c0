// Reads the collection that RESTORE or a load is to create: its parts, checked for their size and
// their consistency, and without the fields that have expired.

import { badBytes } from '../../base/bytes.ts';
import type { CollectionType } from '../../base/data-types.ts';
import { hasCode } from '../../base/errors.ts';
import {
  type CollectionPart,
  elementPart,
  isLivePart,
  type PartOf,
  partBytes,
} from '../datatypes/collection-part.ts';
import { consistencyCheck } from '../datatypes/content.ts';
import { normalizeSingleValue } from '../datatypes/single-value.ts';
import type { Steps } from '../datatypes/steps.ts';
import { ByteInput, type Reading } from './byte-input.ts';
import { readModuleType } from './module-data.ts';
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
  const input = new ByteInput();
  input.add(payload.subarray(1));
  const typeByte = payload[0] ?? -1;
  const moduleType = parseComplete(readModuleType(input, typeByte));
  const other = findOtherType({ type: typeByte, version, moduleType });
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
  const value = new ValueInput(input, { bytesMax, onPart });
  try {
    if (!other.read(value).next().done || input.left > 0) return 'content';
  } catch (error) {
    if (!hasCode(error, 'BAD_BYTES')) throw error;
    return bytes > bytesMax ? 'size' : 'content';
  }
  yield;
  if (value.obstacle !== undefined) return 'size';
  if (bytes === 0) return 'content';
  if (moduleType === undefined) return { type: other.type, parts };
  const normal = yield* normalizeSingleValue(moduleType, (parts[0] as PartOf<'element'>).value);
  return normal === undefined ? 'content' : { type: moduleType, parts: [elementPart(normal)] };
}

/** Returns undefined if the input is malformed, or ends too early. */
function parseComplete<Result>(reading: Reading<Result>): Result | undefined {
  try {
    return reading.next().value;
  } catch (error) {
    if (hasCode(error, 'BAD_BYTES')) return undefined;
    throw error;
  }
}
