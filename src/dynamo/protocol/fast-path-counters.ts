// Counts how the fast path handles the requests of this node's clients.

/** The reason why a fast-path request runs unbatched, through the coordinator. */
export type UnbatchedReason =
  /** The keyspace has a merge function, or a consistency level that batches do not support. */
  | 'keyspace'
  /** Admission control has no permit for the request. */
  | 'overload'
  /** Too few replicas are alive, or the client must be redirected. */
  | 'replicas'
  /** The local copy is unusual or busy, or an earlier write of the key must finish first. */
  | 'key'
  /** The request left its batch because the replicas differed or did not respond. */
  | 'replies'
  /** The request left its batch because the node to which it was forwarded did not execute it. */
  | 'forwarding';

export interface LeaseCounters {
  /** Number of reads that this node has answered alone, as the leaseholder. */
  localReads: number;
  /**
   * The leases that this node has acquired, the grants that it has revoked, and the grants that
   * have ended while a write had waited long for the leaseholder.
   */
  readonly events: Record<'acquired' | 'revoked' | 'late', number>;
}

export interface FastPathCounters {
  /** Number of requests that joined a local batch or a batch forwarded to a primary. */
  readonly batched: Record<'local' | 'forwarded', number>;
  readonly unbatched: Record<UnbatchedReason, number>;
  /** Number of reads of collections that were tried without the leader, by their outcome. */
  readonly replicaReads: Record<'confirmed' | 'abandoned', number>;
  readonly leases: LeaseCounters;
}

export function createFastPathCounters(leases: LeaseCounters): FastPathCounters {
  return {
    batched: { local: 0, forwarded: 0 },
    unbatched: { keyspace: 0, overload: 0, replicas: 0, key: 0, replies: 0, forwarding: 0 },
    replicaReads: { confirmed: 0, abandoned: 0 },
    leases,
  };
}
