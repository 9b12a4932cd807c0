// Decides whether the local copy of a key counts toward the R copies that confirm a read. The
// coordinator of a read and the primaries that respond to it all ask here.

import type { ByteSpan } from '../../../../base/bytes.ts';
import type { KeySpan } from '../../../../parts/storage/engine.ts';
import { mayVouch } from '../../register/read-rules.ts';
import type { ReplicationContext } from '../../replica/context.ts';

/** A scratch object that is reused for each copy. */
const state = { isTrusted: false, isMarked: false, isExpiryUndecided: false };

/** `copy` begins with the version, and is undefined for an absent key. Throws BAD_BYTES. */
export function mayVouchFor(
  { contacts, primarySwitch, rebuild, replica }: ReplicationContext,
  key: KeySpan,
  copy: ByteSpan | undefined,
): boolean {
  if (primarySwitch.isPending(key)) return false;
  state.isTrusted = contacts.hasHeardPrimariesOf(key) && !rebuild.isRebuilding(key);
  state.isMarked = replica.marks.isMarked(key);
  state.isExpiryUndecided = copy !== undefined && replica.expiryMarks.isUndecided(key, copy);
  return mayVouch(state);
}
