// The message by which nodes enforce size limits together (eviction/usage-exchange.ts), with the
// encoding of its fields. message-codec.ts encodes the kinds.

import { SLOT_COUNT } from '../../../base/ids.ts';
import {
  BYTES,
  type Codec,
  checked,
  enumCodec,
  list,
  optional,
  record,
  U8,
  U32,
  VARINT,
} from '../field-codec.ts';
import { EVICTION_POLICIES, SAMPLES_MAX } from '../size-limit.ts';

/** The fields of a SizeLimit. The index of a field is stored and sent. */
export const LIMIT_FIELDS = ['bytes', 'policy', 'samples'] as const;

/** A setting of the limit as a number (keyspace/eviction/limit-settings.ts). */
export interface LimitRegister {
  readonly field: (typeof LIMIT_FIELDS)[number];
  /**
   * The value of the limit field. An eviction policy is given by its index in EVICTION_POLICIES.
   */
  readonly value: number;
  /**
   * Cluster time of the change in milliseconds; always later than the time of the replaced value.
   */
  readonly timeMs: number;
}

/** The size of the keys that a limit covers, in the slots that one node leads. */
export interface Usage {
  /** Number of the keyspace that has the limit, or SHARED_SCOPE. */
  readonly scope: number;
  /** Number of slots that the node leads, which determines its fair share of the limit. */
  readonly slots: number;
  readonly bytes: number;
  /** The part of `bytes` in keys with an expiry. */
  readonly volatileBytes: number;
}

/** The scope of the limit that the Redis databases share. No keyspace has this number. */
export const SHARED_SCOPE = 255;

/** A node's access statistics for a key. */
export interface KeyAccesses {
  readonly idleMs: number;
  /** The logarithmic counter of Redis' LFU, from 0 to 255. */
  readonly frequency: number;
}

interface SharedUsageFields {
  /** For each access to a key that the receiver holds, the u32 hash of the key. */
  readonly accesses: Buffer;
}

/** Sends key accesses for the receiver to merge, and requests its usage. Reply: `usage`. */
export interface UsageRequest extends SharedUsageFields {
  readonly kind: 'exchange-usage';
  /** Hash of a key whose accesses the sender wants to know; 0 for none. */
  readonly probe: number;
}

export interface UsageReply extends SharedUsageFields {
  readonly kind: 'usage';
  /** The settings of the limit that CONFIG SET has changed. */
  readonly registers: readonly LimitRegister[];
  readonly usages: readonly Usage[];
  /**
   * The access statistics of the probed key; undefined if no key was probed, or if no access to it
   * is recorded.
   */
  readonly probed: KeyAccesses | undefined;
}

export const LIMIT_REGISTERS = list(
  checked(
    record<LimitRegister>({
      field: enumCodec(LIMIT_FIELDS, 'limit'),
      value: VARINT,
      timeMs: VARINT,
    }),
    isValidRegister,
    'a setting of the size limit is not valid',
  ),
);

const USAGE = checked(
  record<Usage>({ scope: U8, slots: VARINT, bytes: VARINT, volatileBytes: VARINT }),
  ({ slots, bytes, volatileBytes }) => slots <= SLOT_COUNT && volatileBytes <= bytes,
  'the values in a usage report are inconsistent',
);

const HASHES = checked(BYTES, ({ length }) => length % 4 === 0, 'the hash of a key is truncated');

/** A request begins with a list of registers, which is sent empty and ignored. */
const ACCESSES: Codec<Buffer> = {
  write(w, accesses) {
    LIMIT_REGISTERS.write(w, []);
    HASHES.write(w, accesses);
  },
  read(r) {
    LIMIT_REGISTERS.read(r);
    return HASHES.read(r);
  },
};

export const USAGE_REQUEST = record<Omit<UsageRequest, 'kind'>>({ accesses: ACCESSES, probe: U32 });

export const USAGE_REPLY = record<Omit<UsageReply, 'kind'>>({
  registers: LIMIT_REGISTERS,
  accesses: HASHES,
  usages: list(USAGE),
  probed: optional(record<KeyAccesses>({ idleMs: VARINT, frequency: U8 })),
});

function isValidRegister({ field, value }: LimitRegister): boolean {
  if (field === 'policy') return value < EVICTION_POLICIES.length;
  return field === 'bytes' || (value >= 1 && value <= SAMPLES_MAX);
}
