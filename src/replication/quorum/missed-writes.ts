// Decides how a blind put handles writes that replicas reported and its coordinator was missing.
// Any such write may have been acknowledged before the put began, so none may survive the put.
// However, a put that other clients have already read must not be written again, because that would
// undo the writes they derived from it.

import { assert } from '../../base/assert.ts';
import { ByteReader } from '../../base/bytes.ts';
import { type Dot, isSameDot } from '../../causality/dot.ts';
import { readVersion } from '../../causality/object-format.ts';
import { compareOrigins, originOf } from '../../causality/origin.ts';
import { isLive } from '../../causality/siblings.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import { outlasts } from '../../causality/successor.ts';
import type { VersionVector } from '../../causality/version-vector.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { LocallyAppliedWrite } from '../replica/replica.ts';

export type Repeat =
  | { readonly kind: 'none' }
  /** The put is already the newest value, so removing these siblings is sufficient. */
  | { readonly kind: 'discard'; readonly dots: readonly Dot[] }
  | { readonly kind: 'write-again' };

/**
 * Plans how a put handles the writes that it missed. `object` covers the put and the `missed`
 * writes.
 */
export function planRepeat(
  { conflictRule }: Keyspace,
  object: StoredObject,
  { dot, object: encoded }: Pick<LocallyAppliedWrite, 'dot' | 'object'>,
  missed: VersionVector,
  nowMs: number,
): Repeat {
  const written = readVersion(new ByteReader(encoded)).siblings;
  const put = written.find((sibling) => isSameDot(sibling.dot, dot));
  assert(put !== undefined, 'the object written by a put must contain the put as a sibling');
  const origin = originOf(put);
  const obsolete = object.siblings.filter((sibling) => outlasts(sibling, missed, origin));
  if (obsolete.length === 0) return { kind: 'none' };
  // If two puts miss each other, only the later put may discard a live sibling, because otherwise
  // both values would be lost. A deleted or expired sibling does not hide the put, even if it is
  // later.
  const isNewest = obsolete.every((sibling) => {
    return !isLive(sibling, nowMs) || compareOrigins(originOf(sibling), origin) < 0;
  });
  if (conflictRule === 'latest' || !isNewest) return { kind: 'write-again' };
  return { kind: 'discard', dots: obsolete.map((sibling) => sibling.dot) };
}
