// A snapshot of a cluster, as a backup or an export uses it. This file takes the snapshot, renews
// its lease, replaces it if the nodes lose it, and releases it.

import { setTimeout as sleep } from 'node:timers/promises';
import type { SnapshotResponse } from '../../api/maintenance.ts';
import { hasCode } from '../../base/errors.ts';
import { queryOf } from '../http-request.ts';
import { MissingRouteError } from '../node-refusal.ts';
import type { ClusterCopies, ClusterKeyspace } from './cluster-copies.ts';
import { SlotReader } from './slot-reader.ts';

/** Number of snapshots that one command takes at most. A rolling restart ends several of them. */
const ATTEMPTS_MAX = 10;
/** The pause before the second attempt. It grows by this time with each further attempt. */
const PAUSE_MS = 1_000;

export interface TakeOptions {
  /** The only keyspace to include. */
  readonly keyspace?: string | undefined;
  /** How long the request is retried; by default as long as any other request. */
  readonly retryMs?: number;
}

export class ClusterSnapshot {
  readonly takenAtMs: number;
  readonly keyspaces: readonly ClusterKeyspace[];
  readonly warnings: readonly string[];
  readonly #cluster: ClusterCopies;
  readonly #path: string;
  readonly #renewal: NodeJS.Timeout;

  /** Rejects like any request. See also lacksSnapshots(). */
  static async take(cluster: ClusterCopies, options: TakeOptions = {}): Promise<ClusterSnapshot> {
    const path = `/v1/snapshots${queryOf({ keyspace: options.keyspace })}`;
    const { retryMs } = options;
    return new ClusterSnapshot(
      cluster,
      await cluster.requestJson({ method: 'POST', path, retryMs }),
    );
  }

  private constructor(cluster: ClusterCopies, taken: SnapshotResponse) {
    this.takenAtMs = taken.takenAtMs;
    this.keyspaces = taken.keyspaces as readonly object[] as readonly ClusterKeyspace[];
    this.warnings = taken.withoutMajority.map((name) => {
      return `"${name}" has no majority of its replicas, so its last transactions may be missing`;
    });
    this.#cluster = cluster;
    this.#path = `/v1/snapshots/${taken.id}`;
    const renew = () => this.#changeLease('PUT', `${this.#path}/lease`);
    this.#renewal = setInterval(renew, taken.renewEveryMs).unref();
  }

  open(keyspace: ClusterKeyspace): SlotReader {
    const path = `${this.#path}/keyspaces/${encodeURIComponent(keyspace.name)}`;
    return new SlotReader(this.#cluster, keyspace, path);
  }

  /** Frees the disk space of the snapshot. Never rejects. */
  async release(): Promise<void> {
    clearInterval(this.#renewal);
    await this.#changeLease('DELETE', this.#path);
  }

  /** A failure is ignored: the next read reports a lost snapshot, and a lease ends by itself. */
  async #changeLease(method: 'PUT' | 'DELETE', path: string): Promise<void> {
    await this.#cluster.requestJson({ method, path, retryMs: 0 }).catch(() => undefined);
  }
}

/** Whether no snapshot could be taken because a node runs an earlier release. */
export function lacksSnapshots(error: unknown): boolean {
  return error instanceof MissingRouteError || hasCode(error, 'NOT_UPGRADED');
}

/** Calls `attempt`, which takes a snapshot and reads it, until its snapshot survives. */
export async function repeatIfSnapshotLost<Result>(
  attempt: (isRepeated: boolean) => Promise<Result>,
): Promise<Result> {
  for (let attempts = 1; ; attempts++) {
    try {
      return await attempt(attempts > 1);
    } catch (error) {
      if (!hasCode(error, 'SNAPSHOT_LOST') || attempts === ATTEMPTS_MAX) throw error;
      await sleep(attempts * PAUSE_MS);
    }
  }
}
