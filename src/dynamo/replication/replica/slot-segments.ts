// Divides a large slot into segments of consecutive keys, so that background work can keep state
// for each segment, and read only the segments that need it. A slot begins as one segment. Each
// portion that is read from the start of a segment becomes a segment, so the boundaries follow the
// keys as they come and go:
//
//   before   ├── a ──┼─ b ─┼─────── c ───────┤
//   portion             ├───────────┤
//   after    ├── a ──┼─── new ───┼──── c ────┤

import { copyUnpooled } from '../../../base/bytes.ts';
import type { Engine, ScanLimits } from '../../../parts/storage/engine.ts';
import type { SlotAt } from '../../protocol/addressing.ts';

export interface Segment {
  /** The last key of the previous segment; undefined in the first segment. */
  after: Buffer | undefined;
}

/** Beyond a million keys, the segments grow instead of their number, which bounds their memory. */
const SEGMENTS_PREFERRED = 8_192;
const SEGMENT_KEYS_MIN = 128;
const SEGMENT_KEYS_MAX = 4_096;

/** Returns the limits of a portion that is to become a segment. */
export function segmentLimits(engine: Engine, { keyspace, slot }: SlotAt): ScanLimits {
  const keys = Math.ceil(engine.countOf(keyspace, slot) / SEGMENTS_PREFERRED);
  const entriesMax = Math.min(SEGMENT_KEYS_MAX, Math.max(SEGMENT_KEYS_MIN, keys));
  return { entriesMax, bytesMax: 1024 * 1024 };
}

function indexOfKey(segments: readonly Segment[], key: Buffer): number {
  let low = 0;
  let high = segments.length - 1;
  while (low < high) {
    const middle = (low + high + 1) >>> 1;
    if (key.compare(segments[middle]?.after as Buffer) > 0) low = middle;
    else high = middle - 1;
  }
  return low;
}

export function segmentOf<T extends Segment>(segments: readonly T[], key: Buffer): T {
  return segments[indexOfKey(segments, key)] as T;
}

/**
 * Puts the segment of a portion at `index`. It ends with the key `last`, or with the slot. Returns
 * the segments that it covers completely. The rest of a partly covered segment keeps its state.
 */
export function replaceSegments<T extends Segment>(
  segments: T[],
  index: number,
  { segment, last }: { readonly segment: T; readonly last: Buffer | undefined },
): T[] {
  if (last === undefined) return segments.splice(index, segments.length, segment);
  const end = indexOfKey(segments, last);
  if (segments[end + 1]?.after?.equals(last))
    return segments.splice(index, end + 1 - index, segment);
  (segments[end] as T).after = copyUnpooled(last);
  return segments.splice(index, end - index, segment);
}
