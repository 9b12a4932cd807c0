// The optional parts of the protocol that a node supports. Every frame carries the capabilities of
// its sender (protocol/wire.ts), so nodes of different releases send each other only what the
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
  /** Capability: frames of up to 24 MiB instead of 16 MiB. */
  'long-frames': 0,
  /** Capability: the requests `store-many` and `compare-many`. */
  batches: 1,
  /** Capability: the requests that decide topologies and move slots (consensus-messages.ts). */
  decrees: 2,
  /**
   * Capability: read-modify-write operations (datatypes/strings/edit.ts) in a `coordinate-write`,
   * values with counters, and `ask-server`.
   */
  edits: 3,
  /** Requests 25 and 26, which this release refuses (retired-requests.ts). */
  transactions: 4,
  /** Capability: frames of format 14. */
  'frame-format-14': 5,
  /** Forwarded writes are timed by the monotonic clock of their receiver (leader-clocks.ts). */
  'receiver-clock': 6,
  /** Capability: objects of formats 3 and 4, whose writes have origins (causality/origin.ts). */
  origins: 7,
  /**
   * Capability: request types 7 to 9 and 20 of `ask-server`, for settings, clients and loaded
   * scripts.
   */
  'shared-server-state': 8,
  /** The sender's frames carry its cluster UUID if it has one. */
  'cluster-uuid': 9,
  /** Capability: the request `reserve-stop`. */
  'stop-reservations': 10,
  /**
   * Capability: topologies whose users have database rules, or byte A0 in a pattern
   * (access/user.ts).
   */
  'user-rules': 11,
  /**
   * Capability: the requests `coordinate-many`, `read-many` and `store-hints`, and a `store-many`
   * that is relayed or is for migrating slots.
   */
  'forwarded-batches': 12,
  /** Capability: purge rounds of many slots, and digest snapshots (purge-messages.ts). */
  'group-purge': 14,
  /** Capability: the request `exchange-usage`, for size limits. */
  'size-limits': 15,
  /** Topologies with unpartitioned keyspaces (topology/partitions.ts). */
  'unpartitioned-keyspaces': 24,
  /** The requests of the replicated log (replication/leader/). */
  'replicated-log': 25,
  /** Objects that are heads or pages of collections, and the commands that free pages. */
  collections: 26,
  /** Request 30 of `ask-server`, for the reports that the console and `kvorum status` show. */
  'node-reports': 30,
  /** Topologies with keyspace records and pinned quorums (topology/keyspace-records.ts). */
  'keyspace-records': 28,
  /** Counters whose base is marked as an overwrite (causality/counter-format.ts). */
  'counter-overwrites': 31,
  /** Frame headers with disk states (disk-state.ts). */
  'disk-states': 16,
} as const;

export type Capability = keyof typeof CAPABILITIES;

/**
 * The capabilities of release 967a4e78, the oldest that can share a cluster with this release.
 * Frames from a node without them are rejected, so no other code checks for them.
 */
export const REQUIRED_CAPABILITIES = [
  'long-frames',
  'batches',
  'decrees',
  'edits',
  'transactions',
] as const satisfies readonly Capability[];

/** Length of an encoded set: enough bytes for the capabilities of this release. */
export const CAPABILITY_BYTES = (Math.max(...Object.values(CAPABILITIES)) >> 3) + 1;

/** An immutable set of capabilities. */
export class CapabilitySet {
  /** The encoded set, CAPABILITY_BYTES long. */
  readonly bits: Buffer;
  /** Whether the set includes all REQUIRED_CAPABILITIES. */
  readonly isSupportedRelease: boolean;

  private constructor(bits: Buffer) {
    this.bits = bits;
    this.isSupportedRelease = REQUIRED_CAPABILITIES.every((capability) => this.has(capability));
  }

  static of(capabilities: Iterable<Capability>): CapabilitySet {
    const bits = Buffer.alloc(CAPABILITY_BYTES);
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
 * What a member supports if it has ever reported a disk state. These are the capabilities that a
 * node needs to know of while the member has been down since the node started.
 */
export const IMPLIED_BY_DISK_STATE = CapabilitySet.of([
  'frame-format-14',
  'disk-states',
  'counter-overwrites',
]);

/**
 * Combines the support of several members: false if any value is false, otherwise undefined if any
 * is undefined, otherwise true.
 */
export function combineSupport(replies: readonly (boolean | undefined)[]): boolean | undefined {
  if (replies.includes(false)) return false;
  return replies.includes(undefined) ? undefined : true;
}
