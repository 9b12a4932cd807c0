// Tells whether the disks of a group can store its writes, and whether a leader's own disk hangs.

import type { KvorumError } from '../../../base/errors.ts';
import { transferMs } from '../../../dynamo/admission/admission.ts';
import { DISK_FULL } from '../../../dynamo/protocol/full-disks.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { bytesOf, lastOf } from '../../raft/log-state.ts';
import type { Group } from '../log/group.ts';
import type { Batch } from './batch.ts';
import type { LeaderState } from './leader-state.ts';

/** Returns the error for writes that need space, or `only-here` if another leader would do. */
export function diskFullErrorOf({ context, group }: LeaderState) {
  const { live, roomy } = countOthers(context, group);
  const isFull = context.engine.state !== 'open';
  if (roomy >= group.majority) return isFull ? 'only-here' : undefined;
  if (isFull) return DISK_FULL;
  if (roomy + 1 >= group.majority || roomy === live) return undefined;
  // The others may only share a fault that lets this node store writes, such as few descriptors.
  return context.engine.condition().diskFault === undefined ? DISK_FULL : undefined;
}

/**
 * Returns the error of this node's disk if it stores no entries, and the other members cannot do
 * without it. A command that has found no leader would then wait for one in vain.
 */
export function findRefusalOfEntries(
  context: ReplicationContext,
  group: Group,
): KvorumError | undefined {
  const refusal = context.engine.refusalFor('upkeep');
  if (refusal === undefined || refusal.code === 'CLOSED') return undefined;
  return countOthers(context, group).roomy < group.majority ? refusal : undefined;
}

/** Whether an entry cannot be committed, because the disks of too many followers refuse it. */
export function isHeldUpByDisks({ context, group }: LeaderState): boolean {
  const { committed, leader, log } = group.raft;
  if (leader === undefined || committed >= lastOf(log)) return false;
  let able = 1;
  let refusing = 0;
  for (const { isFailing, member } of leader.followers) {
    if (!group.view.isAlive(member)) continue;
    if (isFailing && context.view.rejectsWrites(member)) refusing += 1;
    else able += 1;
  }
  return refusing > 0 && able < group.majority;
}

/** Counts the other members that are alive, and those of them that accept writes. */
function countOthers({ view }: Pick<ReplicationContext, 'view'>, group: Group) {
  let live = 0;
  let roomy = 0;
  for (const member of group.id.members) {
    if (member === view.self || !group.view.isAlive(member)) continue;
    live += 1;
    if (!view.rejectsWrites(member)) roomy += 1;
  }
  return { live, roomy };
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
