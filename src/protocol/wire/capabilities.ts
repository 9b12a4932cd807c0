// The optional parts of the protocol that a node supports. Every frame carries the capabilities of
// its sender (protocol/wire/wire.ts), so nodes of different releases send each other only what the
// receiver understands, and a node that restarts with another release corrects its peers with its
// first frame.
//
// The encoding is a bit set of any length. Capability n is bit n mod 8 of byte n / 8. A reader
// ignores unknown bits and treats missing bytes as zero.

/**
 * Maps each capability to its number. To add a capability, add a line with the next number here and
 * a row in docs/internals/wire-protocol.md. A number is never reused.
 */
export const CAPABILITIES = {
  /** Cursors of SCAN with 14 digits (keyspace/listing/cursor-numbers.ts). */
  'short-cursors': 43,
  /** Topologies with copysets (topology/topology-codec.ts). */
  copysets: 48,
  /** Leases on the subscriptions of a node (server/resp/notify/subscription-leases.ts). */
  'subscription-leases': 50,
  /** The keyspace option `order`, and MGET as a transaction of its own. */
  'keyspace-order': 52,
  /** Strings in pages, and reads of ranges (protocol/messages/string-messages.ts). */
  'paged-strings': 57,
  /** The nomination of a successor by a leader (raft/transfer.ts). */
  'leadership-transfer': 49,
  /** The optional fields of commit-messages.ts, and checks without a term (term-check.ts). */
  'parallel-commit': 53,
  /** The blocked commands of a locked key (leader/cross-group/reserved-keys.ts). */
  'reserved-keys': 55,
  /** Responses to batched reads that count as votes (replication/fast-path/majority-reads.ts). */
  'replica-reads': 56,
  /** Reads that want a value only if it has changed (protocol/messages/read-items.ts). */
  'conditional-reads': 58,
} as const;

export type Capability = keyof typeof CAPABILITIES;

/**
 * The capabilities of release 0.2.0, the oldest that can share a cluster with this release:
 * numbers 0 to 12, 14 to 16, 19, 21, 23 to 26, 28, 30 to 42 and 45 to 47. Every frame announces
 * them, because that release checks for them. Frames without them are rejected, so no other code
 * checks for them.
 */
const REQUIRED_BITS = Buffer.of(0xff, 0xdf, 0xa9, 0xd7, 0xff, 0xe7);

/** Length of an encoded set: enough bytes for the capabilities of this release. */
export const CAPABILITY_BYTES = (Math.max(...Object.values(CAPABILITIES)) >> 3) + 1;

/** An immutable set of capabilities. */
export class CapabilitySet {
  /** The encoded set, CAPABILITY_BYTES long. */
  readonly bits: Buffer;
  /** Whether the set includes all required capabilities. */
  readonly isSupportedRelease: boolean;

  private constructor(bits: Buffer) {
    this.bits = bits;
    this.isSupportedRelease = REQUIRED_BITS.every((byte, at) => ((bits[at] ?? 0) & byte) === byte);
  }

  /** Returns the set of the required capabilities and the given capabilities. */
  static of(capabilities: Iterable<Capability>): CapabilitySet {
    const bits = Buffer.alloc(CAPABILITY_BYTES);
    REQUIRED_BITS.copy(bits);
    for (const capability of capabilities) {
      const number = CAPABILITIES[capability];
      bits[number >> 3] = (bits[number >> 3] as number) | (1 << (number & 7));
    }
    return new CapabilitySet(bits);
  }

  /** Decodes a capability set. Accepts any bytes, and keeps no reference to them. */
  static decode(bytes: Buffer): CapabilitySet {
    // Shortcut for this release's own capabilities, because decoding runs for every frame and most
    // frames come from the same release.
    if (bytes.equals(OWN_CAPABILITIES.bits)) return OWN_CAPABILITIES;
    const bits = Buffer.alloc(CAPABILITY_BYTES);
    bytes.copy(bits);
    return new CapabilitySet(bits);
  }

  has(capability: Capability): boolean {
    const number = CAPABILITIES[capability];
    return ((this.bits[number >> 3] as number) & (1 << (number & 7))) !== 0;
  }
}

/** Everything that this release supports. */
export const OWN_CAPABILITIES = CapabilitySet.of(Object.keys(CAPABILITIES) as Capability[]);

/**
 * Combines the support of several members: false if any value is false, otherwise undefined if any
 * is undefined, otherwise true.
 */
export function combineSupport(replies: readonly (boolean | undefined)[]): boolean | undefined {
  if (replies.includes(false)) return false;
  return replies.includes(undefined) ? undefined : true;
}
