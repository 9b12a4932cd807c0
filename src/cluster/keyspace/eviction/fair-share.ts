// Divides a size limit among the nodes by max-min fairness. Each node evicts only in the slots that
// it leads, and its fair share is proportional to their number. Capacity that some nodes leave
// unused goes to the other nodes, so nothing is evicted while the cluster as a whole is within its
// limit.
//
// The result does not depend on how far the other nodes are above their shares. So a node that is
// slow to evict, or a report that is out of date, never makes another node evict more.

import { SLOT_COUNT } from '../../../base/ids.ts';
import type { Usage } from '../../../dynamo/protocol/messages/usage-messages.ts';
import type { EvictionPolicy } from '../../../dynamo/protocol/size-limit.ts';

/** Number of bisection steps, enough for an error of less than one byte. */
const BISECTIONS = 60;

/** Returns the number of used bytes that the policy may not evict. */
export function pinnedBytes(policy: EvictionPolicy, { bytes, volatileBytes }: Usage): number {
  if (policy === 'noeviction') return bytes;
  return policy.startsWith('volatile') ? bytes - volatileBytes : 0;
}

/** The number of bytes that the slots of `own` may hold. */
export function allowance(
  { bytes: limit, policy }: { readonly bytes: number; readonly policy: EvictionPolicy },
  own: Usage,
  others: readonly Usage[],
): number {
  // Slots without a report keep their share, and slots with two reports count twice.
  const slots = others.reduce((sum, other) => sum + other.slots, own.slots);
  const budget = (limit * slots) / SLOT_COUNT;
  const ownAt = (perSlot: number) => Math.max(pinnedBytes(policy, own), perSlot * own.slots);
  const totalAt = (perSlot: number) => {
    return others.reduce((sum, other) => {
      const share = Math.max(pinnedBytes(policy, other), perSlot * other.slots);
      return sum + Math.min(other.bytes, share);
    }, ownAt(perSlot));
  };
  let low = 0;
  let high = budget;
  for (let step = 0; step < BISECTIONS; step++) {
    const middle = (low + high) / 2;
    if (totalAt(middle) <= budget) low = middle;
    else high = middle;
  }
  return Math.round(ownAt(low));
}
