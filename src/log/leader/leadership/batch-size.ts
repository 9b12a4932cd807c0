// Decides how many proposals the next batch takes. It takes few after a batch has run in vain, and
// twice as many after each success. The function is pure.

import type { BatchFailure } from '../execution/batch.ts';

/** Bounds the time for which a batch blocks the event loop. */
export const BATCH_PROPOSALS_MAX = 1_024;

export interface EndedBatch {
  readonly end: 'checked' | BatchFailure;
  /** The number of proposals that have stayed in the batch. */
  readonly keptCount: number;
  /** Whether the batch has loaded keys, and then left proposals to the next batch. */
  readonly hasLoadedInVain: boolean;
}

export function nextBatchSize(size: number, batch: EndedBatch): number {
  const { end, hasLoadedInVain } = batch;
  const keptCount = Math.max(1, batch.keptCount);
  // The proposals before a large transaction do not wait for further large transactions.
  if (end === 'interrupted') return keptCount;
  // The check does not tell which keys are affected, so only a proposal that is alone fails.
  if (end === 'untrusted' || end === 'unreadable') return Math.max(1, keptCount >> 1);
  return Math.min(BATCH_PROPOSALS_MAX, 2 * (hasLoadedInVain ? keptCount : size));
}
