// Lets the same command continue an interrupted restore. A restore has the cluster record its
// source until it ends (cluster/keyspace/bulk-load/unfinished-restores.ts). With `--missing` or
// `--replace`, which decide on each key, the record only serves the status, and tells whether the
// keyspace was empty, so that a continuation writes the same definitions (definition-choice.ts).

import { createHash } from 'node:crypto';
import { RESTORE_EXTENTS, type RestoreExtent } from '../../../cluster/keyspace/restore/restorer.ts';
import type { Manifest, SavedKeyspace } from '../backup/backup-directory.ts';
import type { ClusterCopies } from '../backup/cluster-copies.ts';

/** See RestoreRequest. */
interface RecordedRequest {
  readonly manifest: Manifest;
  readonly cluster: ClusterCopies;
  readonly extent: RestoreExtent | undefined;
  readonly match?: string | undefined;
  readonly isDryRun?: boolean | undefined;
}

export interface RestoreRecords {
  /** The keyspaces in which this restore continues an interrupted run of the same command. */
  readonly interrupted: readonly string[];
  /** The sources to record before the first key is written, by the names of their keyspaces. */
  readonly toBegin: ReadonlyMap<string, string>;
  /** The keyspaces whose records end with this restore. */
  readonly toEnd: readonly string[];
}

export async function planRecords(
  request: RecordedRequest,
  keyspaces: readonly SavedKeyspace[],
  hasKeys: (keyspace: string) => Promise<boolean>,
): Promise<RestoreRecords> {
  const { cluster, extent, isDryRun, match } = request;
  const unfinished = await cluster.unfinishedRestores();
  const interrupted: string[] = [];
  const toBegin = new Map<string, string>();
  const toEnd: string[] = [];
  for (const saved of keyspaces) {
    const { name } = saved;
    const wasEmpty = extent !== undefined && match === undefined && !(await hasKeys(name));
    const source = identifySource(request, saved, wasEmpty);
    const recorded = unfinished.get(name);
    const isContinued = extent === undefined && recorded === source;
    if (isContinued) interrupted.push(name);
    // A restore of some keys does not take the place of another restore.
    const ownSources = [undefined, ...RESTORE_EXTENTS].map((each) =>
      identifySource({ ...request, extent: each }, saved),
    );
    const isBesideOther =
      match !== undefined && recorded !== undefined && !ownSources.includes(recorded);
    if (isDryRun || isBesideOther) continue;
    // A continuation keeps the record, because the deletes since the first run still count.
    if (!isContinued && saved.keys > 0) toBegin.set(name, source);
    if (toBegin.has(name) || recorded !== undefined) toEnd.push(name);
  }
  return { interrupted, toBegin, toEnd };
}

/**
 * Returns the keyspaces that an interrupted restore has found empty. A restore without options gets
 * all keyspaces with a record, because it refuses the keys of any other restore.
 */
export async function listContinued(request: RecordedRequest): Promise<Set<string>> {
  const { cluster, extent, manifest, match } = request;
  if (match !== undefined) return new Set();
  const unfinished = await cluster.unfinishedRestores();
  if (extent === undefined) return new Set(unfinished.keys());
  const sources = manifest.keyspaces.flatMap((saved) => [
    identifySource({ ...request, extent: undefined }, saved),
    ...RESTORE_EXTENTS.map((each) => identifySource({ ...request, extent: each }, saved, true)),
  ]);
  const continued = [...unfinished].filter(([, source]) => sources.includes(source));
  return new Set(continued.map(([name]) => name));
}

/** The result is the same for a copy of the backup in another location. */
function identifySource(
  { extent, manifest, match }: RecordedRequest,
  saved: SavedKeyspace,
  wasEmpty = false,
): string {
  const { begunAt, clusterId, clusterUuid, number } = manifest;
  const identity = [clusterUuid ?? clusterId, number, begunAt, saved.number, match];
  if (extent !== undefined) identity.push(extent);
  if (wasEmpty) identity.push('empty');
  return createHash('sha256').update(JSON.stringify(identity)).digest('hex');
}
