// The registered consumers of the change feed. They are part of the topology, so a node knows them
// before it takes part in a purge or receives a slot, even if no consumer ever contacts that node.

export interface ConsumerRecord {
  /**
   * The epoch of the registration. A consumer that is removed and registered again has a new id.
   */
  readonly id: number;
  readonly name: string;
  readonly user: string;
  /** The database number of its keyspace; undefined for all keyspaces. */
  readonly database?: number | undefined;
  /** The lag at which the consumer is removed. */
  readonly retentionMs: number;
  readonly registeredMs: number;
  /** Set if the consumer is a member that keeps its search indexes current. */
  readonly kind?: 'index' | undefined;
}

/** Only a backup consumes the changes of all keyspaces. */
export function isBackup({ database }: Pick<ConsumerRecord, 'database'>): boolean {
  return database === undefined;
}

/** Whether a client reads the feed of a keyspace through the consumer. */
export function isReader(consumer: Pick<ConsumerRecord, 'database' | 'kind'>): boolean {
  return !isBackup(consumer) && consumer.kind !== 'index';
}

/** In an encoded topology, the kind is a flag. */
export type EncodedConsumer = Omit<ConsumerRecord, 'kind'> & { readonly isOfIndexes?: true };

export function encodeConsumer(consumer: ConsumerRecord): EncodedConsumer {
  const { kind, retentionMs, ...rest } = consumer;
  return { ...rest, ...(kind === 'index' && { isOfIndexes: true }), retentionMs };
}

export function decodeConsumer({ isOfIndexes, ...rest }: EncodedConsumer): ConsumerRecord {
  return isOfIndexes ? { ...rest, kind: 'index' } : rest;
}
