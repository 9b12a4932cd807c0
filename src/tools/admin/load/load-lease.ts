// The client's side of the lease of a load (running-loads.ts). While it lasts, purges keep the
// tombstones of clients, whose deletes must win against the keys that are still to be written.

import type { ClusterCopies } from '../backup/cluster-copies.ts';
import { keyspacePath } from '../http-request.ts';

/** A node that has restarted must learn of the load before its first purge, 5 seconds later. */
const RENEWAL_MS = 2_000;
/** Long enough to try each of three nodes. */
export const BRIEF_RETRY_MS = 1_000;

export class LoadLease {
  readonly path: string;
  readonly #cluster: ClusterCopies;
  readonly #renewals: NodeJS.Timeout;

  /** Renews the lease until end() or letExpire(). */
  constructor(cluster: ClusterCopies, keyspace: string, time: number) {
    this.path = pathOfLoad(keyspace, time);
    this.#cluster = cluster;
    // A failure that lasts is reported by the next request with keys.
    this.#renewals = setInterval(() => Promise.allSettled([this.renew()]), RENEWAL_MS).unref();
  }

  /** Rejects like ClusterCopies.request(). */
  async renew(): Promise<void> {
    await this.#cluster.requestJson({ method: 'PUT', path: this.path, retryMs: BRIEF_RETRY_MS });
  }

  /** Stops the renewals, so that the lease ends in a minute. */
  letExpire(): void {
    clearInterval(this.#renewals);
  }

  /** Never rejects, because the lease also ends by itself. */
  async end(): Promise<void> {
    this.letExpire();
    await this.#cluster.tryRequest({ method: 'DELETE', path: this.path, retryMs: BRIEF_RETRY_MS });
  }
}

export function pathOfLoad(keyspace: string, time: number): string {
  return `${keyspacePath(keyspace)}/loads/${time}`;
}
