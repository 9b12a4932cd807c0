// Logs a result that is too large for one entry, such as that of ZUNIONSTORE or COPY. Nothing
// refers to the pages of a new collection before its head is written, so they go ahead in entries
// of their own. If the batch's own entry never follows, the sweeper frees them.

import { hasCode, KvorumError } from '../../base/errors.ts';
import { sleep } from '../../host/host.ts';
import type { Group } from '../leader/group.ts';
import type { LeaderLog } from '../leader/leader-log.ts';
import type { WriteSet } from '../leader/write-set.ts';
import type { ReplicationContext } from '../replica/context.ts';

const POLL_MS = 2;

/**
 * Logs the write set's new pages, each entry when a majority has applied the previous entry.
 * Returns false if that has failed. The term must then end, because the write set's ids must not be
 * used again.
 */
export async function logAhead(
  { clock }: ReplicationContext,
  { group, log, term }: { group: Group; log: LeaderLog; term: number },
  writeSet: WriteSet,
): Promise<boolean> {
  for (const { items, position } of writeSet.takeNewPages()) {
    let isAppended = false;
    while (!isAppended || Math.min(log.visible, group.raft.applied) < position) {
      if (group.leadership?.term !== term) return false;
      try {
        if (!isAppended) log.append({ position, items }, 'data');
        isAppended = true;
      } catch (error) {
        if (!(error instanceof KvorumError)) throw error;
        if (!hasCode(error, 'OVERLOADED')) return false;
      }
      await sleep(clock, POLL_MS);
    }
  }
  return true;
}
