// Finds out what an export leaves out: the definitions of search indexes, and the keys that its
// user may not read. A question that the cluster does not answer gets a note as well.

import { text } from 'node:stream/consumers';
import { KvorumError } from '../../../base/errors.ts';
import type { SessionResponse } from '../../../server/api/session.ts';
import { Cluster, type ClusterOptions } from '../../client/cluster.ts';
import { type HttpDestination, HttpTunnel } from '../../client/http-tunnel.ts';
import { describeOmittedIndexes, describeUnlistedIndexes } from '../entries/omitted-indexes.ts';
import { queryOf } from '../http-request.ts';
import { isUnknownCommand } from '../import/target/import-target.ts';

/** FT._LIST needs a majority of the voters. An export does not, so it waits only this long. */
const LISTING_MS_MAX = 5_000;

export interface OmittedIndexes {
  /** The names of the indexes in each keyspace that has any. */
  readonly byKeyspace: ReadonlyMap<string, readonly Buffer[]>;
  readonly notes: readonly string[];
}

/** Returns the names of the indexes in the client's keyspace, or why they are unknown. */
export async function listIndexes(cluster: Pick<Cluster, 'send'>): Promise<Buffer[] | KvorumError> {
  try {
    const names = await cluster.send({ key: undefined, words: ['FT._LIST'], isRead: true });
    return Array.from(names as Iterable<Buffer | string>, (name) => Buffer.from(name));
  } catch (error) {
    if (!(error instanceof KvorumError)) throw error;
    return isUnknownCommand(error) ? [] : error;
  }
}

export async function findOmittedIndexes(
  options: Omit<ClusterOptions, 'keyspace'>,
  keyspaces: readonly string[],
): Promise<OmittedIndexes> {
  const timeoutMs = Math.min(options.timeoutMs, LISTING_MS_MAX);
  const listings = keyspaces.map(async (keyspace) => {
    const cluster = new Cluster({ ...options, keyspace, timeoutMs });
    return [keyspace, await listIndexes(cluster).finally(() => cluster.close())] as const;
  });
  const byKeyspace = new Map<string, Buffer[]>();
  const notes: string[] = [];
  let failure: KvorumError | undefined;
  for (const [keyspace, names] of await Promise.all(listings)) {
    if (names instanceof KvorumError) failure = names;
    else if (names.length > 0) {
      byKeyspace.set(keyspace, names);
      notes.push(describeOmittedIndexes(`Keyspace ${keyspace}`, names));
    }
  }
  if (failure !== undefined) notes.push(describeUnlistedIndexes('The cluster', failure.message));
  return { byKeyspace, notes };
}

/** Whether the user may read all keys of a keyspace, or of the cluster. Rejects like a request. */
export async function mayReadAllKeys(
  destination: HttpDestination,
  keyspace: string | undefined,
): Promise<boolean> {
  const tunnel = new HttpTunnel(destination);
  try {
    const path = `/v1/session${queryOf({ keyspace })}`;
    const response = tunnel.send({ method: 'GET', path, waitMs: 0 });
    const session: SessionResponse = JSON.parse(await text(response));
    return session.mayReadAllKeys ?? session.keyPatterns.includes('*');
  } finally {
    tunnel.disconnect();
  }
}
