// Tells a leader whether its group has room for writes, and whether its own disk hangs.

import { KvorumError } from '../../base/errors.ts';
import { bytesOf } from '../../raft/log-state.ts';
import { transferMs } from '../../replication/load/admission.ts';
import type { Batch } from './batch.ts';
import type { LeaderState } from './leader-state.ts';

export const DISK_FULL = new KvorumError(
  'DISK_FULL',
  'too few replicas of the key have free disk space',
  'Nothing was written. Delete keys, or give the nodes more disk space.',
);

/** Returns the error for writes that need space, or `only-here` if another leader would do. */
export function diskFullErrorOf({ context, group }: LeaderState) {
  const isFull = context.engine.state !== 'open';
  let live = 0;
  let roomy = 0;
  for (const member of group.id.members) {
    if (member === context.view.self || !group.view.isAlive(member)) continue;
    live += 1;
    if (!context.view.isDiskFull(member)) roomy += 1;
  }
  if (roomy >= group.majority) return isFull ? 'only-here' : undefined;
  if (!isFull && (roomy + 1 >= group.majority || roomy === live)) return undefined;
  return DISK_FULL;
}

/** Returns what has waited for the disk for longer than a request may take. */
export function findHungWork(
  { context, group, large, slowReads }: LeaderState,
  batch: Batch | undefined,
): 'command' | 'log' | undefined {
  const limitMs = context.clock.monotonicMs() - context.requestMs;
  if (batch !== undefined && batch.reads.waitingSinceMs < limitMs) return 'command';
  if (slowReads.waitingSinceMs < limitMs || large.waitingSinceMs < limitMs) return 'command';
  const { applyingSinceMs, log, syncingSinceMs } = group;
  const isApplyStuck =
    applyingSinceMs < limitMs && applyingSinceMs + transferMs(bytesOf(log.entries)) < limitMs;
  return isApplyStuck || syncingSinceMs < limitMs ? 'log' : undefined;
}
