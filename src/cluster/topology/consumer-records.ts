// The registered consumers of the change feed. They are part of the topology, so a node knows them
// before it takes part in a purge or receives a slot, even if no consumer ever contacts that node.

import { badBytes } from '../../base/bytes.ts';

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

/** In an encoded topology, the kind is a flag. */
type EncodedConsumer = Omit<ConsumerRecord, 'kind'> & { readonly isOfIndexes?: true };

export function encodeConsumer(consumer: ConsumerRecord): EncodedConsumer {
  const { kind, retentionMs, ...rest } = consumer;
  return { ...rest, ...(kind === 'index' && { isOfIndexes: true }), retentionMs };
}

function decodeConsumer({ isOfIndexes, ...rest }: EncodedConsumer): ConsumerRecord {
  return isOfIndexes ? { ...rest, kind: 'index' } : rest;
}

/** Parses the field of an encoded topology. Throws BAD_BYTES. */
export function parseConsumers(json: unknown): { consumers?: readonly ConsumerRecord[] } {
  if (json === undefined) return {};
  if (Array.isArray(json) && json.every(isConsumer)) return { consumers: json.map(decodeConsumer) };
  throw badBytes('a consumer of a topology is invalid');
}

function isConsumer(json: unknown): json is EncodedConsumer {
  const { id, name, user, database = 0, retentionMs, registeredMs } = Object(json);
  const numbers = [id, database, retentionMs, registeredMs];
  const hasNumbers = numbers.every((each) => Number.isSafeInteger(each) && each >= 0);
  return hasNumbers && typeof name === 'string' && typeof user === 'string';
}
