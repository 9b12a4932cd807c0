// The client's side of a load into one keyspace (cluster/keyspace/bulk-load/). A load is identified
// by the time at which it began, so any node can take any of its requests.

import { hasCode } from '../../../base/errors.ts';
import { SLOT_COUNT } from '../../../base/ids.ts';
import type { BatchResult } from '../../../cluster/keyspace/bulk-load/load-batch.ts';
import type { BegunLoad, LoadResponse } from '../../../server/api/loads.ts';
import { type ClusterCopies, isTransient } from '../backup/cluster-copies.ts';
import { keyspacePath, queryOf } from '../http-request.ts';
import { retry } from '../retry.ts';
import { BRIEF_RETRY_MS, LoadLease, pathOfLoad } from './load-lease.ts';

/** A busy cluster paces a load by answering late. */
const BATCH_TIMEOUT_MS = 300_000;
/** A batch is retried for this long after its first failure. */
const BATCH_RETRY_MS = 60_000;
const RETRY_PAUSE_MS = 500;
/**
 * Empty last slots show an interrupted load if evenly spread keys would have put this many keys
 * there. Chance leaves them empty with a probability of e^-20.
 */
const MISSING_KEYS_MIN = 20;

/** Why the keys must be written one by one, as a clause for the user. */
export interface LoadRefusal {
  readonly refusal: string;
  /** The time for a LoadLease, if the node offers a lease without a load. */
  readonly leaseTime?: number | undefined;
}

export class TableLoad {
  readonly time: number;
  readonly keyspaceName: string;
  /** Whether the keyspace had no keys when the load began. */
  readonly wasEmpty: boolean;
  /**
   * The first slot to load: 0 in an empty keyspace, the slot at which an earlier load was
   * interrupted, and otherwise SLOT_COUNT.
   */
  readonly fromSlot: number;
  /** Whether the user may send pages and the items of backups. */
  readonly acceptsStoredFormats: boolean;
  /** What the size limit of the keyspace leaves. Unlike a command, a batch may exceed it. */
  readonly allowedBytes: number;
  readonly lease: LoadLease;
  readonly #cluster: ClusterCopies;

  /** Rejects like ClusterCopies.request(). The caller must end() the load. */
  static async begin(cluster: ClusterCopies, keyspace: string): Promise<TableLoad | LoadRefusal> {
    const path = `${keyspacePath(keyspace)}/loads`;
    const request = { method: 'POST', path, retryMs: BRIEF_RETRY_MS } as const;
    try {
      const { leaseTime, load, refusal = '' } = await cluster.requestJson<LoadResponse>(request);
      return load === undefined ? { refusal, leaseTime } : new TableLoad(cluster, keyspace, load);
    } catch (error) {
      if (hasCode(error, 'NOT_PERMITTED')) {
        return { refusal: 'the user may not RESTORE all keys of the keyspace' };
      }
      throw error;
    }
  }

  /** Ends a load that another process has begun. */
  static async end(cluster: ClusterCopies, keyspace: string, time: number): Promise<void> {
    const path = pathOfLoad(keyspace, time);
    await cluster.requestJson({ method: 'DELETE', path, retryMs: BRIEF_RETRY_MS });
  }

  private constructor(cluster: ClusterCopies, keyspace: string, begun: BegunLoad) {
    this.time = begun.time;
    this.keyspaceName = begun.name;
    this.wasEmpty = begun.keys === 0;
    this.fromSlot = chooseFirstSlot(begun);
    this.acceptsStoredFormats = begun.acceptsStoredFormats;
    this.allowedBytes = (begun.sizeLimitBytes || Number.POSITIVE_INFINITY) - begun.usedBytes;
    this.#cluster = cluster;
    this.lease = new LoadLease(cluster, keyspace, begun.time);
  }

  /** Rejects with DISK_FULL unless the cluster has room for entries of this total size. */
  async checkRoom(bytes: number): Promise<void> {
    const path = `${this.lease.path}${queryOf({ bytes: Math.ceil(bytes) })}`;
    await this.#cluster.requestJson({ method: 'PUT', path });
  }

  /** Resolves when the keys are durable. A failed attempt is repeated on the next node. */
  send(batch: Buffer): Promise<BatchResult> {
    const request = {
      method: 'POST',
      path: `${this.lease.path}/batches`,
      body: batch,
      timeoutMs: BATCH_TIMEOUT_MS,
      retryMs: 0,
    } as const;
    let endMs: number | undefined;
    return retry(
      () => this.#cluster.requestJson<BatchResult>(request),
      (error) => {
        endMs ??= performance.now() + BATCH_RETRY_MS;
        return isTransient(error) && performance.now() < endMs ? RETRY_PAUSE_MS : undefined;
      },
    );
  }

  /** Never rejects, because the lease also ends by itself. */
  end(): Promise<void> {
    return this.lease.end();
  }
}

export function describeRefusal(reason: string): string {
  return `Writing key by key, which is slower than loading tables: ${reason}.`;
}

/** Batches are sent in the order of their slots, so an interrupted load leaves the last empty. */
export function chooseFirstSlot({ keys, fromSlot }: Pick<BegunLoad, 'keys' | 'fromSlot'>): number {
  if (keys === 0) return 0;
  const missingKeys = (keys * (SLOT_COUNT - fromSlot)) / SLOT_COUNT;
  return missingKeys >= MISSING_KEYS_MIN ? fromSlot : SLOT_COUNT;
}
