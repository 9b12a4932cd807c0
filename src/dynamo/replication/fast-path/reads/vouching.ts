// Decides whether the local copy of a key counts toward the R copies that confirm a read. The
// coordinator of a read and the primaries that respond to it all ask here. So does the holder of a
// lease, which may need no other copy.
//
// A replica can confirm a version without reading its own copy from a table. The node that has
// read a copy notes the digest of the key's slot at that instant (protocol/key-digest.ts). A
// replica with the same digest has the same version of every key of the slot, and so of this key.
// Digests differ while a write to the slot is under way, and the replica then reads its copy.
//
// A digest covers what was written, so a node with a damaged file neither offers nor accepts it.

import type { ByteSpan } from '../../../../base/bytes.ts';
import type { KeySpan, StoredSpan } from '../../../../parts/storage/engine.ts';
import type { Digest } from '../../../../parts/storage/engine-key.ts';
import { digestOfSlot, isSameDigest } from '../../../protocol/key-digest.ts';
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

/**
 * Returns the digest that accompanies the version of a copy. Call it in the step that has found
 * the copy. A copy in a memtable needs none, because the other replicas have it in memory too.
 */
export function findDigestFor(
  { engine }: ReplicationContext,
  key: KeySpan,
  { isInTable }: Pick<StoredSpan, 'isInTable'>,
): Digest | undefined {
  return !isInTable || engine.condition().isDamaged ? undefined : digestOfSlot(engine, key);
}

/**
 * Returns the digest by which this node vouches for a copy that is in no memtable, and so is
 * durable. Returns undefined if it must look at the copy, whose expiry may be undecided.
 */
export function findVouchingDigest(context: ReplicationContext, key: KeySpan): Digest | undefined {
  const { engine, replica } = context;
  if (replica.expiryMarks.has(key) || engine.condition().isDamaged) return undefined;
  return mayVouchFor(context, key, undefined) ? digestOfSlot(engine, key) : undefined;
}

/** Whether the digest of another replica proves the local copy of a key that is in no memtable. */
export function isProvenBy(context: ReplicationContext, key: KeySpan, digest: Digest): boolean {
  const own = findVouchingDigest(context, key);
  return own !== undefined && isSameDigest(own, digest);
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
