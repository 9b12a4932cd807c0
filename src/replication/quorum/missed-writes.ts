// Decides what a blind put must do about writes that its coordinator lacked and replicas reported.
// Any of them may have been acknowledged before the put began, so none may outlast it. But a put
// that others have already read must not be written a second time: it would undo what they derived
// from it.

import { assert } from '../../base/assert.ts';
import { ByteReader } from '../../base/bytes.ts';
import { type Dot, isSameDot } from '../../causality/dot.ts';
import { readVersion } from '../../causality/object-format.ts';
import { compareOrigins, originOf } from '../../causality/origin.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import { outlasts } from '../../causality/successor.ts';
import type { VersionVector } from '../../causality/version-vector.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { Minted } from '../replica/replica.ts';

export type Repeat =
  | { readonly kind: 'none' }
  /** The put is the newest value already, so it suffices to remove these siblings. */
  | { readonly kind: 'discard'; readonly dots: readonly Dot[] }
  | { readonly kind: 'write-again' };

/** `object` covers the put and the `missed` writes. */
export function planRepeat(
  { conflictRule }: Keyspace,
  object: StoredObject,
  { dot, object: encoded }: Pick<Minted, 'dot' | 'object'>,
  missed: VersionVector,
): Repeat {
  const written = readVersion(new ByteReader(encoded)).siblings;
  const put = written.find((sibling) => isSameDot(sibling.dot, dot));
  assert(put !== undefined, 'the object of a put holds its sibling');
  const origin = originOf(put);
  const obsolete = object.siblings.filter((sibling) => outlasts(sibling, missed, origin));
  if (obsolete.length === 0) return { kind: 'none' };
  // Of two puts that miss each other, only the later may discard: otherwise both would be gone.
  const isNewest = obsolete.every((sibling) => {
    return sibling.isTombstone || compareOrigins(originOf(sibling), origin) < 0;
  });
  if (conflictRule === 'latest' || !isNewest) return { kind: 'write-again' };
  return { kind: 'discard', dots: obsolete.map((sibling) => sibling.dot) };
}
