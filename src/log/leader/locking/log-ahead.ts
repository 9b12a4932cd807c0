// Logs a result that is too large for one entry, such as that of ZUNIONSTORE or COPY. Nothing
// refers to the pages of a new collection before its head is written, so they go ahead in entries
// of their own, between the entries of other batches. If the transaction's own entry never follows,
// the sweeper frees them. Until then their locks keep it away.

import { hasCode, KvorumError } from '../../../base/errors.ts';
import { sleep } from '../../../base/host/host.ts';
import { lastOf } from '../../raft/log-state.ts';
import type { Batch } from '../execution/batch.ts';
import { encodeAhead, newPagesOf } from './large-entry.ts';

const POLL_MS = 2;

/**
 * Logs the write set's new pages, each entry when a majority has applied the previous entry.
 * Resolves with false if the transaction has become invalid. Rejects with the errors of
 * Engine.write.
 */
export async function logAhead(
  batch: Batch,
  betweenBatches: (work: () => void) => Promise<void>,
): Promise<boolean> {
  const { context, driver, group, log } = batch.leader;
  const { writeSet } = batch.run;
  for (const pages of newPagesOf(writeSet)) {
    let position = Number.POSITIVE_INFINITY;
    const append = () => {
      // The batch before may have passed a barrier, after which a moved slot gets no entry.
      if (!batch.isValid()) return;
      const next = lastOf(group.log) + 1;
      try {
        log.append({ position: next, items: encodeAhead(writeSet, pages, next) }, 'data');
        position = next;
        driver.requestCommit(group);
      } catch (error) {
        if (!(error instanceof KvorumError && hasCode(error, 'OVERLOADED'))) throw error;
      }
    };
    while (Math.min(log.visible, group.raft.applied) < position) {
      if (!batch.isValid()) return false;
      if (position === Number.POSITIVE_INFINITY) await betweenBatches(append);
      await sleep(context.clock, POLL_MS);
    }
    for (const page of pages) writeSet.forget(page);
  }
  return true;
}
