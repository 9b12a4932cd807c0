// How far a purge or a flush raises a watermark, and which objects may then be erased. See
// replica/purge-watermarks.ts for what a watermark claims.

import { compareDots, type Dot } from '../causality/dot.ts';
import { deadFrom, type ObjectVersion } from '../causality/siblings.ts';
import {
  CUT_ACTOR,
  descends,
  mergeVectors,
  type VectorEntry,
  type VersionVector,
} from '../causality/version-vector.ts';

/** The state of a primary at the beginning of a purge. */
export interface PrimaryPosition {
  /** A dot that is not older than the last write of this primary in any slot. */
  readonly last: Dot;
  readonly watermark: VersionVector;
}

/**
 * Returns the watermark that is valid after the primaries have reported these states and then
 * synchronized every key.
 */
export function raisedWatermark(primaries: readonly PrimaryPosition[]): VersionVector {
  const counted = primaries
    .map(({ last }): VectorEntry => ({ ...last, isClosed: true }))
    .sort(compareDots);
  return primaries.reduce<VersionVector>(
    (all, { watermark }) => mergeVectors(all, watermark),
    counted,
  );
}

/** Whether an object may be erased under `watermark` if all primaries agree on the time `nowMs`. */
export function isErasable(
  object: ObjectVersion,
  watermark: VersionVector,
  nowMs: number,
): boolean {
  return deadFrom(object) <= nowMs && isCoveredByWatermark(object.context, watermark);
}

/**
 * Whether the watermark covers the context. A truncated context is missing earlier incarnations of
 * nodes that it still contains. A watermark that covers the later incarnations also covers the
 * earlier incarnations.
 */
export function isCoveredByWatermark(context: VersionVector, watermark: VersionVector): boolean {
  const whole = context[0]?.actor === CUT_ACTOR ? context.slice(1) : context;
  return descends(watermark, whole);
}
