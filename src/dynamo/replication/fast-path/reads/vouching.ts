// Decides whether the local copy of a key counts toward the R copies that confirm a read. The
// coordinator of a read and the primaries that respond to it all ask here. So does the holder of a
// lease, which may need no other copy.

import type { ByteSpan } from '../../../../base/bytes.ts';
import type { KeySpan } from '../../../../parts/storage/engine.ts';
import { isNearExpiry, mayAnswerAlone } from '../../register/lease-rules.ts';
import { mayVouch } from '../../register/read-rules.ts';
import type { ReplicationContext } from '../../replica/context.ts';
import type { HeldLease } from '../../replica/leases/held-lease.ts';

/** Scratch objects that are reused for each copy. */
const state = { isTrusted: false, isMarked: false, isExpiryUndecided: false };
const held = {
  isLeased: false,
  isComplete: false,
  isTentative: false,
  isDurable: false,
  isNearExpiry: false,
};

/** `copy` begins with the version, and is undefined for an absent key. Throws BAD_BYTES. */
export function mayVouchFor(
  { contacts, primarySwitch, rebuild, replica }: ReplicationContext,
  key: KeySpan,
  copy: ByteSpan | undefined,
): boolean {
  if (primarySwitch.isPending(key) || replica.leases.isWithheld(key)) return false;
  state.isTrusted = contacts.hasHeardPrimariesOf(key) && !rebuild.isRebuilding(key);
  state.isMarked = replica.marks.isMarked(key);
  state.isExpiryUndecided = copy !== undefined && replica.expiryMarks.isUndecided(key, copy);
  return mayVouch(state);
}

/** What a read has found in the local copy of a key. */
export interface FoundState {
  /** The write that must be durable; 0 for an absent key, and for a write of the log. */
  sequence: number;
  /** The earliest expiry that the reply depends on, or 0. */
  expiresAt: number;
  /** Whether the clocks have shown the lease to be running since the read has arrived. */
  isLeaseChecked?: boolean;
}

/** Whether a copy for which this node may vouch needs no confirmation. */
export function mayAnswerAloneFor(
  { engine, replica, view }: ReplicationContext,
  lease: HeldLease,
  key: KeySpan,
  { expiresAt, isLeaseChecked, sequence }: FoundState,
): boolean {
  held.isLeased = isLeaseChecked ? !lease.hasEnded : lease.isRunning;
  held.isComplete = lease.isComplete(key.slot);
  held.isTentative = replica.tentative.mayHaveKey(key);
  held.isDurable =
    sequence <= engine.durableSequence() || view.keyspace(key.keyspace).durability === 'interval';
  held.isNearExpiry = expiresAt !== 0 && isNearExpiry(expiresAt, view.wallMs());
  return mayAnswerAlone(held);
}
