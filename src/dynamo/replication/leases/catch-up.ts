// Finds the slots in which a new leaseholder has every earlier write, and no write that the
// grantors lack. From the grants on, it gets each write first, so such a slot stays complete.
//
// On a healthy cluster the hash trees are equal, except for the slots with writes in flight, which
// a comparison of baselines decides. Hints and anti-entropy bring the writes that the leaseholder
// has really missed, and a later pass notices that.

import { messageOf } from '../../../base/errors.ts';
import { sleep } from '../../../base/host/host.ts';
import type { Slot } from '../../../base/ids.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { Comparison } from '../repair/comparison.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { GroupLease } from '../replica/leases/group-lease.ts';
import type { HeldLease } from '../replica/leases/held-lease.ts';

export interface NewLease {
  readonly group: GroupLease;
  readonly lease: HeldLease;
  readonly grantors: readonly MemberIndex[];
}

/** The pause between two passes doubles from the first value to the second. */
const PAUSE_MS = { first: 100, max: 5_000 };
/** If more slots differ, writes in flight do not explain it, and a pass examines only so many. */
const BUSY_SLOTS_MAX = 1_024;

/** Resolves when all slots are complete, or the lease has ended. Never rejects. */
export async function catchUp(
  context: ReplicationContext,
  comparison: Comparison,
  task: NewLease,
): Promise<void> {
  const { lease } = task;
  let pauseMs = PAUSE_MS.first;
  while (!lease.hasEnded) {
    try {
      await runPass(context, comparison, task);
    } catch (error) {
      context.log.warn('not compared', { why: messageOf(error) });
    }
    if (lease.incomplete?.size === 0) return;
    await sleep(context.clock, pauseMs);
    pauseMs = Math.min(2 * pauseMs, PAUSE_MS.max);
  }
}

async function runPass(
  { replica, view }: ReplicationContext,
  comparison: Comparison,
  { grantors, group, lease }: NewLease,
): Promise<void> {
  const keyspace = view.keyspace(group.id.keyspace);
  const results = await Promise.all(
    grantors.map((member) => comparison.listDifferingSlots(member, keyspace)),
  );
  const differing = new Set<Slot>();
  for (const slots of results) {
    if (slots === undefined || lease.hasEnded) return;
    for (const slot of slots) {
      const isOfGroup = replica.leases.covers(group, { keyspace: keyspace.number, slot });
      if (isOfGroup && !lease.isComplete(slot)) differing.add(slot);
    }
  }
  lease.incomplete = differing;
  const busy = [...differing].slice(0, BUSY_SLOTS_MAX).sort((a, b) => a - b);
  lease.incomplete = differing.difference(await comparison.findAgreed(keyspace, grantors, busy));
}
