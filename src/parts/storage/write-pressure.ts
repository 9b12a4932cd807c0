// Decides how writes are slowed down or refused while flushes are behind.

export const DELAY_MS_MAX = 20;

export interface Backlog {
  /** Number of full memtables, including the memtable that is being flushed. */
  readonly sealed: number;
  readonly sealedMax: number;
  /** Fill level of the active memtable, from 0 (empty) to 1 (full). */
  readonly activeFill: number;
}

export type Pressure =
  | { readonly kind: 'none' }
  | { readonly kind: 'slow'; readonly delayMs: number }
  | { readonly kind: 'refuse' };

const NONE: Pressure = { kind: 'none' };
const REFUSE: Pressure = { kind: 'refuse' };

/**
 * Computes the backpressure that slows writes down when flushing cannot keep up. The delay is
 * enough for small values. Large values reach the limit, at which the engine rejects writes and the
 * node holds them until a flush has finished (admission/write-stalls.ts).
 *
 * The backlog is the memory of the memtables that are waiting for the disk. The limit is
 * `sealedMax` full memtables plus the active memtable. With b as the fraction of the limit in use,
 * the delay is
 *
 *   0 while b <= 1/2, then DELAY_MS_MAX * (2b - 1)²
 *
 * The delay starts small, because flushing one memtable is the normal state of a busy node. At the
 * maximum delay, 64 connections write 3,200 keys per second.
 */
export function pressureOf({ sealed, sealedMax, activeFill }: Backlog): Pressure {
  if (sealed === 0) return NONE;
  if (sealed >= sealedMax && activeFill >= 1) return REFUSE;
  const share = Math.min(1, (sealed + Math.min(1, activeFill)) / (sealedMax + 1));
  if (share <= 0.5) return NONE;
  return { kind: 'slow', delayMs: DELAY_MS_MAX * (2 * share - 1) ** 2 };
}
