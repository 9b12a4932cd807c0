// Reads the collection that RESTORE or a load is to create: its parts, checked for their size and
// their consistency, and without the fields that have expired.

import { badBytes } from '../../base/bytes.ts';
import { type CollectionType, isSingleValueType } from '../../base/data-types.ts';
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
import { collectionTypeOfPayload, type DumpPayload, parseCollectionPayload } from './dump.ts';

export interface RestoredParts {
  readonly type: CollectionType;
  readonly parts: readonly CollectionPart[];
}

/** `bytesMax` limits the decoded parts together. See DumpFault for the other results. */
export function* readRestoredParts(
  source: DumpPayload,
  { bytesMax, nowMs }: { readonly bytesMax: number; readonly nowMs: number },
): Steps<RestoredParts | 'content' | 'size'> {
  const type = collectionTypeOfPayload(source);
  if (type === undefined) return 'content';
  const parts: CollectionPart[] = [];
  const isConsistent = consistencyCheck(type);
  let bytes = 0;
  const fault = yield* parseCollectionPayload(source, bytesMax, (part) => {
    // A payload may be compressed, and the entries of a stream may share their field names.
    bytes += partBytes(part);
    if (bytes > bytesMax) throw badBytes('the collection is too large');
    if (!isConsistent(part)) throw badBytes('the collection is inconsistent');
    if (isLivePart(part, nowMs)) parts.push(part);
  });
  if (bytes > bytesMax || fault === 'long element') return 'size';
  if (fault !== undefined || bytes === 0) return 'content';
  if (!isSingleValueType(type)) return { type, parts };
  const value = yield* normalizeSingleValue(type, (parts[0] as PartOf<'element'>).value);
  return value === undefined ? 'content' : { type, parts: [elementPart(value)] };
}
