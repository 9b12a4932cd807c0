// The expiry filter of a node: for flushes and compactions, it finds the expired values in an
// object and replaces them with stubs (causality/expired-values.ts), and marks the entries that
// background work looks for.

import { ByteSpan } from '../../../base/bytes.ts';
import { hasCode } from '../../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { INTEGER_BYTES_MAX } from '../../../dynamo/causality/counter.ts';
import {
  encodePlainStub,
  firstStrippableMs,
  stripExpired,
} from '../../../dynamo/causality/expired-values.ts';
import { decodeObject, encodeObject } from '../../../dynamo/causality/object-format.ts';
import { PlainObject } from '../../../dynamo/causality/plain-object.ts';
import { STUB_EXPIRY } from '../../../dynamo/causality/stub.ts';
import { marksOfKey, marksOfObject } from '../../../dynamo/local-data/entry-marks.ts';
import { HINTS_KEYSPACE } from '../../../dynamo/protocol/keyspace.ts';
import {
  type ExpiryFilter,
  NEVER,
  TABLE_KEY_PREFIX_BYTES,
} from '../../../parts/storage/expiry-filter.ts';

const plain = new PlainObject();
const whole = new ByteSpan();

export const OBJECT_FILTER: ExpiryFilter = {
  expiryOf(keyspace: KeyspaceNumber, value: ByteSpan): number {
    // The hints keyspace and the keyspace after it hold the node's own records, which are not
    // objects.
    if (keyspace >= HINTS_KEYSPACE) return NEVER;
    // Every entry of every flush and compaction passes here, so typical entries are not fully
    // decoded.
    if (plain.read(value.bytes, value.from, value.length)) {
      if (plain.expiresAt <= STUB_EXPIRY || plain.isCounted) return NEVER;
      if (plain.valueLength > INTEGER_BYTES_MAX) return plain.expiresAt;
    }
    try {
      return firstStrippableMs(decodeObject(value.view()));
    } catch (error) {
      // Compaction must continue. A read of the key reports that the object is invalid.
      if (!hasCode(error, 'BAD_BYTES')) throw error;
      return NEVER;
    }
  },

  strip(keyspace: KeyspaceNumber, value: Buffer, horizonMs: number): Buffer {
    whole.pointAt(value);
    if (OBJECT_FILTER.expiryOf(keyspace, whole) > horizonMs) return value;
    if (plain.read(value, 0, value.length) && !plain.hasOrigins) return encodePlainStub(plain);
    return encodeObject(stripExpired(decodeObject(value), horizonMs));
  },

  /** The prefix is all that the fast path needs to replace or compare an object. */
  prefixLengthOf(keyspace: KeyspaceNumber, value: Buffer): number {
    if (keyspace >= HINTS_KEYSPACE || !plain.read(value, 0, value.length)) return 0;
    // The table of a counter follows the value.
    return plain.isCounted ? 0 : plain.valueFrom;
  },

  marksOf(key: Buffer, value: ByteSpan, isPrefix: boolean): number {
    if ((key[0] as number) >= HINTS_KEYSPACE) return 0;
    const slot = (((key[1] as number) << 8) | (key[2] as number)) as Slot;
    return marksOfKey(slot, key, TABLE_KEY_PREFIX_BYTES) | marksOfObject(value, isPrefix);
  },
};
