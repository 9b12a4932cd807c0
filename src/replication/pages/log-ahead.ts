// Logs a result that is too large for one entry, such as that of ZUNIONSTORE or COPY. Nothing
// refers to the pages of a new collection before its head is written, so they go ahead in entries
// of their own, between the entries of other batches. If the transaction's own entry never follows,
// the sweeper frees them. Until then their locks keep it away.

import { hasCode, KvorumError } from '../../base/errors.ts';
import { type Clock, sleep } from '../../host/host.ts';
import { lastOf } from '../../raft/log-state.ts';
import type { WriteSet } from '../leader/execution/write-set.ts';
import type { Group } from '../leader/group.ts';
import type { LeaderLog } from '../leader/log/leader-log.ts';

const POLL_MS = 2;

export interface LogAheadDependencies {
  readonly clock: Clock;
  readonly group: Group;
  readonly log: LeaderLog;
  /** Whether the transaction may still be logged. */
  isValid(): boolean;
  /** Calls `work` while no batch runs, unless the leadership ends first. */
  betweenBatches(work: () => void): Promise<void>;
}

/**
 * Logs the write set's new pages, each entry when a majority has applied the previous entry.
 * Resolves with false if the transaction has become invalid. Rejects with the errors of
 * Engine.write.
 */
export async function logAhead(
  { betweenBatches, clock, group, isValid, log }: LogAheadDependencies,
  writeSet: WriteSet,
): Promise<boolean> {
  for (const pages of writeSet.newPages()) {
    let position = Number.POSITIVE_INFINITY;
    const append = () => {
      // The batch before may have passed a barrier, after which a moved slot gets no entry.
      if (!isValid()) return;
      const next = lastOf(group.log) + 1;
      try {
        log.append({ position: next, items: writeSet.encodeAhead(pages, next) }, 'data');
        position = next;
      } catch (error) {
        if (!(error instanceof KvorumError && hasCode(error, 'OVERLOADED'))) throw error;
      }
    };
    while (Math.min(log.visible, group.raft.applied) < position) {
      if (!isValid()) return false;
      if (position === Number.POSITIVE_INFINITY) await betweenBatches(append);
      await sleep(clock, POLL_MS);
    }
    writeSet.forget(pages);
  }
  return true;
}
