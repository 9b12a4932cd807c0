// The keys and options that the requests of the client accept.

import type { CancelSignal, Context } from './kv-reply.ts';

/**
 * A key or a value: bytes, or a string, which is stored as UTF-8. Other types are rejected with
 * BAD_OPTION.
 */
export type Key = string | Uint8Array;

/**
 * The consistency level: how many replicas a request waits for. It is a number of replicas
 * anywhere, or one of these names:
 *
 * - one: one replica
 * - quorum: a majority of all replicas
 * - local-quorum: a majority of the replicas in the coordinator's data center
 * - each-quorum: a majority of the replicas in every data center
 * - all: all replicas
 */
export type Level = number | 'one' | 'quorum' | 'local-quorum' | 'each-quorum' | 'all';

export interface ReadOptions {
  /** The result must be at least as new as this context; see KvorumSession. */
  readonly after?: Context;
  /** Replicas to read from, instead of the keyspace's R. */
  readonly r?: Level;
  readonly signal?: CancelSignal;
}

export type KeysOptions = Pick<ReadOptions, 'signal'>;

export interface WriteOptions {
  /**
   * The context of the read that this write replaces. Without it the write replaces the values that
   * its coordinator knows.
   */
  readonly context?: Context;
  /**
   * Write only if the key has no value (`absent`), has one (`present`), or was not written since
   * `context` was read (`unchanged`).
   */
  readonly condition?: 'absent' | 'present' | 'unchanged';
  /** Replicas that must acknowledge the write, instead of the keyspace's W. */
  readonly w?: Level;
  readonly signal?: CancelSignal;
}

export interface PutOptions extends WriteOptions {
  /** Milliseconds until the value expires. */
  readonly ttlMs?: number;
}

export interface UpdateOptions extends Omit<PutOptions, 'context' | 'condition'> {
  /** Maximum number of attempts if other clients write to the key concurrently. Default: 20. */
  readonly attemptsMax?: number;
}
