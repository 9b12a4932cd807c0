// Counts how the fast path handles the plain requests of this node's clients.

/** Why a plain request runs alone, through the coordinator. */
export type UnbatchedReason =
  /** The keyspace has a merge function, or a consistency level that batches do not support. */
  | 'keyspace'
  /** Admission control has no permit for it. */
  | 'overload'
  /** Too few replicas take batches, or the client must be redirected. */
  | 'replicas'
  /** The local copy is unusual or busy, or an earlier write of the key must end first. */
  | 'key'
  /** It left its batch, because the replicas differed or did not answer. */
  | 'replies'
  /** It left its batch, because the node to which it was forwarded did not execute it. */
  | 'forwarding';

export interface FastPathCounters {
  /** Requests that joined a batch: of this node, or one that was forwarded to a primary. */
  readonly batched: Record<'local' | 'forwarded', number>;
  readonly unbatched: Record<UnbatchedReason, number>;
}

export function createFastPathCounters(): FastPathCounters {
  return {
    batched: { local: 0, forwarded: 0 },
    unbatched: { keyspace: 0, overload: 0, replicas: 0, key: 0, replies: 0, forwarding: 0 },
  };
}
