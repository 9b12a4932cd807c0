// The leader's part of expiring the fields of a hash. It runs before a transaction reads a key, and
// for the hashes that nobody reads (field-expirer.ts). The expiry is a write of the log, so all
// commands agree on it, and a later leader with a slower clock cannot undo it.

import type { Slot } from '../../../base/ids.ts';
import { expiringHeadOf } from '../../../dynamo/objects/expiring-head.ts';
import type { FieldExpiry } from '../../../dynamo/protocol/execution.ts';
import { Collection } from '../../../parts/datatypes/collection.ts';
import {
  decodeValue,
  encodeValue,
  hasOnlyExpiredFields,
} from '../../../parts/datatypes/envelope.ts';
import { ExpiringFields } from '../../../parts/datatypes/expiring-fields.ts';
import type { BatchKeys } from '../write-set/batch-keys.ts';
import { WriteSetPages } from '../write-set/write-set-pages.ts';

/**
 * The number of expired fields that are removed at a time. Each may cost a page. A transaction
 * removes a few, and only if it has to write the head anyway.
 */
const FREED_FIELDS_MAX = { transaction: 16, background: 512 } as const;

export function expireFields(
  keys: BatchKeys,
  at: { readonly slot: Slot; readonly key: Buffer },
  cause: keyof typeof FREED_FIELDS_MAX,
): FieldExpiry {
  const { key, slot } = at;
  const { nowMs } = keys.writeSet;
  const object = keys.objectOf(slot, key);
  const head = expiringHeadOf(object, nowMs);
  if (head === undefined) return 'unchanged';
  const { expiredCount, nextMs } = head.expiries;
  const isDue = nextMs <= nowMs || (cause === 'background' && expiredCount > 0);
  if (!isDue || keys.pages.isFlushed(slot, object)) return 'unchanged';
  if (hasOnlyExpiredFields(head.sibling, nowMs)) {
    keys.expire(slot, key, undefined);
    keys.noteFieldExpiry(slot, key, 'deleted');
    return 'deleted';
  }
  const decoded = decodeValue(head.sibling.value);
  const pages = new WriteSetPages(keys.pages, at, decoded.id);
  const collection = new Collection(decoded.head, pages);
  const fields = new ExpiringFields(collection);
  let hasExpired: boolean;
  try {
    hasExpired = fields.expire(nowMs);
    fields.free(FREED_FIELDS_MAX[cause]);
  } catch (error) {
    collection.discard();
    throw error;
  }
  const saved = collection.savePages();
  const value = encodeValue({ id: pages.id, head: saved });
  keys.expire(slot, key, { ...head.sibling, value });
  if (hasExpired) keys.noteFieldExpiry(slot, key, 'expired');
  return hasExpired ? 'expired' : 'freed';
}
