// Follows a live Redis or Valkey as its replica until a cutover, and keeps a copy in the cluster.
//
//   primary ─► replica-link ─► spool ─► load-snapshot ──► batch-writer ─► fenced-target ─► cluster
//                                   └─► stream-applier ─┘      ▲
//                                                        expiry-schedule
//
// A snapshot for an empty keyspace goes through snapshot-tables instead of the batch writer.
//
// The position in the stream lives only in this process. Whatever breaks the chain, such as a
// restart, is repaired in one way: by a new snapshot. docs/internals/data-transfer.md says why.

import { badOption, messageOf } from '../../../../base/errors.ts';
import type { ListResponse } from '../../../../server/api/keyspaces.ts';
import type { ImportTarget } from '../target/import-target.ts';
import { KeyspaceLoads, type LoadOptions } from '../target/keyspace-loads.ts';
import { ExpirySchedule } from './expiry-schedule.ts';
import { FencedTarget } from './fenced-target.ts';
import { RETRY_PAUSE_MS, SnapshotNeeded } from './interruptions.ts';
import { type ClaimOptions, KeyspaceClaims } from './keyspace-claims.ts';
import { nameOfSource, SourcePrimaries } from './source-primaries.ts';
import { Synchronization, type SynchronizationOptions } from './synchronization.ts';

/** Each snapshot costs the source a fork, so the pause between snapshots doubles up to this. */
const SNAPSHOT_PAUSE_MS_MAX = 60_000;

export interface FollowOptions
  extends Pick<ClaimOptions, 'home' | 'isMirror'>,
    Pick<LoadOptions, 'openCluster'>,
    Pick<SynchronizationOptions, 'source' | 'signal' | 'onNote' | 'onStatus'> {
  readonly expiryMarginMs: number;
  readDefinitions(): Promise<ListResponse>;
}

/** Resolves after a cutover. Rejects if the signal is aborted or the source cannot be followed. */
export async function follow(clients: ImportTarget, options: FollowOptions): Promise<void> {
  const { source, home } = options;
  const primaries = new SourcePrimaries(source);
  await primaries.find();
  await clients.open(home);
  const listed = await clients.listKeyspaces();
  if (listed === undefined) {
    const what = 'following a server needs a Kvorum cluster, and the right to list its keys';
    throw badOption(what, 'Check --url and its user. A Redis server follows with REPLICAOF.');
  }
  const target = new FencedTarget(clients, options);
  const scope = { sourceName: nameOfSource(source), database: source.url.database };
  const { keyspaces: definitions } = await options.readDefinitions();
  const claims = new KeyspaceClaims(target, { ...options, ...scope, definitions });
  await claims.claimFirst(listed);
  const schedule = new ExpirySchedule(options.expiryMarginMs, await readClock(target, home));
  const loads = new KeyspaceLoads(clients, options);
  try {
    await synchronizeUntilCutover({ ...options, primaries, target, claims, schedule, loads });
  } finally {
    await loads.endAll();
    schedule.close();
  }
}

async function synchronizeUntilCutover(options: SynchronizationOptions): Promise<void> {
  const { onNote } = options;
  for (let pauseMs = 0; ;) {
    const synchronization = new Synchronization(options);
    const startMs = performance.now() + pauseMs;
    try {
      return await synchronization.run(pauseMs);
    } catch (error) {
      if (!(error instanceof SnapshotNeeded)) {
        await synchronization.abandon().catch((failure: unknown) => {
          onNote(
            `Some expiries may remain postponed until the next import: ${messageOf(failure)}.`,
          );
        });
        throw error;
      }
      onNote(`Loading a new snapshot: ${error.message}.`);
    }
    const wasStable = performance.now() - startMs > SNAPSHOT_PAUSE_MS_MAX;
    pauseMs = wasStable ? 0 : Math.min(SNAPSHOT_PAUSE_MS_MAX, 2 * pauseMs + RETRY_PAUSE_MS);
  }
}

/** Returns the clock of the cluster, by which its keys expire. It errs on the late side. */
async function readClock(target: FencedTarget, keyspace: string): Promise<() => number> {
  const askedAtMs = Date.now();
  const [seconds, microseconds] = (await target.read(keyspace, ['TIME'])) as readonly Buffer[];
  const clusterMs = 1_000 * Number(String(seconds)) + Number(String(microseconds)) / 1_000;
  const aheadMs = Math.ceil(clusterMs - askedAtMs);
  return () => Date.now() + aheadMs;
}
