// A snapshot of a cluster, as a backup or an export uses it. This file takes the snapshot, renews
// its lease, replaces it if the nodes lose it, and releases it.

import { hasCode, KvorumError } from '../../../base/errors.ts';
import {
  BACKUP_PORTION,
  BACKUP_PORTION_REQUEST,
  type BackupCursor,
  KEYSPACE_OUTLINE,
} from '../../../cluster/node/backup-format.ts';
import type { SnapshotResponse } from '../../../server/api/maintenance.ts';
import { queryOf } from '../http-request.ts';
import { retry } from '../retry.ts';
import type { ClusterCopies, ClusterKeyspace } from './cluster-copies.ts';
import { readBody } from './read-body.ts';
import type { PortionSource } from './slot-fetcher.ts';
import { describeUnseenDataCenter, SlotReader } from './slot-reader.ts';

/** Number of snapshots that one command takes at most. A rolling restart ends several of them. */
const ATTEMPTS_MAX = 10;
/** The pause before the second attempt. It grows by this time with each further attempt. */
const PAUSE_MS = 1_000;
const CONSUMERS = '/v1/backup-consumers';
const REGISTRATION_RETRY_MS = 2_000;

export interface TakeOptions {
  /** The only keyspace to include. */
  readonly keyspace?: string | undefined;
  /** How long the request is retried; by default as long as any other request. */
  readonly retryMs?: number;
  readonly consumer?: ConsumerRequest;
}

/** Registers a backup directory as a consumer of the change feed, so that deletes are listed. */
export interface ConsumerRequest {
  readonly name: string;
  readonly retentionMs: number;
  /** The id of the consumer at the previous backup, and the time of that backup. */
  readonly baseId: number | undefined;
  readonly baseAtMs: number | undefined;
}

export interface Consumer {
  readonly name: string;
  readonly id: number;
}

export class ClusterSnapshot {
  readonly takenAtMs: number;
  readonly keyspaces: readonly ClusterKeyspace[];
  readonly warnings: string[];
  /** Undefined if no consumer was requested, or the cluster could not register it. */
  readonly consumer: Consumer | undefined;
  /** Whether the snapshot has all deletes since the previous backup. */
  readonly isBaseRetained: boolean;
  readonly #cluster: ClusterCopies;
  readonly #path: string;
  readonly #renewal: NodeJS.Timeout;

  /** Rejects like any request. */
  static async take(cluster: ClusterCopies, options: TakeOptions = {}): Promise<ClusterSnapshot> {
    const { keyspace, retryMs, consumer: wanted } = options;
    const registration = wanted && (await register(cluster, wanted));
    const base = { consumer: wanted?.baseId?.toString(), baseAtMs: wanted?.baseAtMs?.toString() };
    const path = `/v1/snapshots${queryOf({ keyspace, ...base })}`;
    const taken = await cluster.requestJson<SnapshotResponse>({ method: 'POST', path, retryMs });
    return new ClusterSnapshot(cluster, taken, registration);
  }

  private constructor(
    cluster: ClusterCopies,
    taken: SnapshotResponse,
    registration: Consumer | KvorumError | undefined,
  ) {
    this.consumer = registration instanceof KvorumError ? undefined : registration;
    this.isBaseRetained = taken.isBaseRetained === true;
    this.takenAtMs = taken.takenAtMs;
    this.keyspaces = taken.keyspaces as readonly object[] as readonly ClusterKeyspace[];
    this.warnings = describeMissingMajorities(taken.withoutMajority);
    this.warnings.push(...taken.unseenDataCenters.map(describeUnseenDataCenter));
    if (registration instanceof KvorumError) {
      this.warnings.push(`the next backup will fetch whole slots, because ${registration.message}`);
    }
    this.#cluster = cluster;
    this.#path = `/v1/snapshots/${taken.id}`;
    // If a renewal fails, the next read reports the lost snapshot.
    const renew = () => cluster.tryRequest({ method: 'PUT', path: `${this.#path}/lease` });
    this.#renewal = setInterval(renew, taken.renewEveryMs).unref();
  }

  open(keyspace: ClusterKeyspace): SlotReader {
    return new SlotReader(this.#cluster, keyspace, this.#pathOf(keyspace));
  }

  openPortions(keyspace: ClusterKeyspace): PortionSource {
    const cluster = this.#cluster;
    const prefix = this.#pathOf(keyspace);
    return {
      async readOutline() {
        const path = `${prefix}/outline`;
        return KEYSPACE_OUTLINE.decode(await cluster.request({ method: 'GET', path }, readBody));
      },
      async readPortion(request) {
        const path = `${prefix}/changes`;
        const body = BACKUP_PORTION_REQUEST.encode(request);
        return BACKUP_PORTION.decode(
          await cluster.request({ method: 'POST', path, body, reusesConnection: true }, readBody),
        );
      },
    };
  }

  #pathOf({ name }: ClusterKeyspace): string {
    return `${this.#path}/keyspaces/${encodeURIComponent(name)}`;
  }

  /** Lets the nodes forget the deletes before this snapshot. A failure only delays that. */
  async acknowledge(all: BackupCursor['positions']): Promise<void> {
    if (this.consumer === undefined) return;
    const byMember = new Map(all.map(({ member, position }) => [member, position]));
    const positions = Array.from(byMember, ([member, { run, sequence }]) => ({
      member,
      run,
      sequence,
    }));
    const path = `${CONSUMERS}/${this.consumer.id}/position`;
    const body = { atMs: this.takenAtMs, positions };
    await this.#cluster.tryRequest({ method: 'PUT', path, body });
  }

  /** Frees the disk space of the snapshot. Never rejects, because the lease also ends by itself. */
  async release(): Promise<void> {
    clearInterval(this.#renewal);
    await this.#cluster.tryRequest({ method: 'DELETE', path: this.#path });
  }
}

/** The unnamed databases, whose names are their numbers, share one warning. */
function describeMissingMajorities(keyspaces: readonly string[]): string[] {
  const numbers = keyspaces.filter((name) => /^\d+$/.test(name));
  const named = keyspaces.filter((name) => !numbers.includes(name)).map((name) => `"${name}"`);
  const databases = numbers.length === 0 ? [] : [`each of the databases ${numbers.join(', ')}`];
  return [...named, ...databases].map((subject) => {
    return `${subject} has no majority of its replicas, so its last transactions may be missing`;
  });
}

/** A registration needs a majority of the voters, but a backup must work without it. */
async function register(
  cluster: ClusterCopies,
  { name, retentionMs }: ConsumerRequest,
): Promise<Consumer | KvorumError> {
  try {
    const body = { name, retentionMs };
    return await cluster.requestJson({
      method: 'POST',
      path: CONSUMERS,
      body,
      retryMs: REGISTRATION_RETRY_MS,
    });
  } catch (error) {
    if (!(error instanceof KvorumError)) throw error;
    return error;
  }
}

/** Calls `attempt`, which takes a snapshot and reads it, until its snapshot survives. */
export async function repeatIfSnapshotLost<Result>(
  attempt: (isRepeated: boolean) => Promise<Result>,
): Promise<Result> {
  return await retry(attempt, (error, attempts) => {
    const mayRetry = hasCode(error, 'SNAPSHOT_LOST') && attempts < ATTEMPTS_MAX;
    return mayRetry ? attempts * PAUSE_MS : undefined;
  });
}
