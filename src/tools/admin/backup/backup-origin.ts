// Determines whether a backup belongs to the cluster that is being backed up. Only such backups are
// deleted by `--keep` or used as the base of an incremental backup.
//
// The cluster UUID is decisive. Manifests of an early build of 0.1.0, and of clusters without a
// UUID yet, have only the cluster id, which all clusters with the same configuration share. Such a
// backup belongs to the cluster if the cluster still has one of its objects byte for byte, because
// an object records the node, incarnation and millisecond of its write.
//
// Nodes that all get new addresses keep only the origin of their UUID, and may be copies. They may
// add backups to the location, but neither delete nor build on those from before the move.

import { KvorumError } from '../../../base/errors.ts';
import { haveSameOrigin } from '../../../base/ids.ts';
import { decodeParts } from '../../../cluster/keyspace/slot-reads/slot-part.ts';
import { decodeItems, isPage } from '../../../cluster/node/backup-format.ts';
import type { Manifest } from './backup-directory.ts';
import type { BackupStore } from './backup-store.ts';
import type { ClusterCopies, ClusterKeyspace } from './cluster-copies.ts';
import { SavedSlots } from './saved-slots.ts';
import type { StoredPart } from './slot-file.ts';
import { SlotReader } from './slot-reader.ts';

/**
 * Number of slots per keyspace that are searched for an identical object, with one request each.
 */
const SLOTS_SAMPLED = 16;

export type ClusterIdentity = Pick<Manifest, 'clusterId' | 'clusterUuid'>;

export function hasSameUuid({ clusterUuid }: ClusterIdentity, cluster: ClusterCopies): boolean {
  return clusterUuid !== undefined && clusterUuid === cluster.clusterUuid;
}

/** Throws FOREIGN_DIRECTORY if any backup certainly belongs to another cluster. */
export function refuseOtherCluster(
  directory: string,
  manifests: readonly ClusterIdentity[],
  cluster: ClusterCopies,
): void {
  const other = manifests.find((each) => {
    if (each.clusterUuid !== undefined)
      return !haveSameOrigin(each.clusterUuid, cluster.clusterUuid);
    return each.clusterId !== cluster.clusterId;
  });
  if (other === undefined) return;
  const theirs = other.clusterUuid ?? other.clusterId;
  const ours = (other.clusterUuid && cluster.clusterUuid) ?? cluster.clusterId;
  const message = `${directory} has backups of the cluster ${theirs}, not ${ours}`;
  const fix = 'Nothing was changed. Use a separate directory or prefix for each cluster.';
  throw new KvorumError('FOREIGN_DIRECTORY', message, fix);
}

/**
 * Returns whether the backup provably belongs to the cluster. Rejects if a request to the cluster
 * fails.
 */
export async function isOwnBackup(
  store: BackupStore,
  manifest: Manifest,
  cluster: ClusterCopies,
): Promise<boolean> {
  if (hasSameUuid(manifest, cluster)) return true;
  if (haveSameOrigin(manifest.clusterUuid, cluster.clusterUuid)) return false;
  try {
    const names = manifest.files.map(({ name }) => name);
    const saved = await SavedSlots.read(store, names);
    for (const keyspace of await cluster.keyspaces()) {
      // Timestamps in a linearizable keyspace are terms and counters, which may coincide in two
      // clusters.
      if (keyspace.isLinearizable) continue;
      for (const part of await sampleSlots(saved, keyspace, cluster)) {
        const bytes = await store.read(part.file, part.offset, part.length);
        const parts = await new SlotReader(cluster, keyspace).readFirstPortion(part.slot);
        const current = new Set(namesOfCopies(parts));
        if (namesOfCopies(bytes).some((name) => current.has(name))) return true;
      }
    }
  } catch (error) {
    // A corrupt backup proves nothing, and must not prevent a new backup.
    if (!(error instanceof KvorumError && ['CORRUPTION', 'BAD_BYTES'].includes(error.code))) {
      throw error;
    }
  }
  return false;
}

/** Returns the first part of each sampled slot, preferring slots whose digest is unchanged. */
async function sampleSlots(
  saved: SavedSlots,
  { name, number }: ClusterKeyspace,
  cluster: ClusterCopies,
): Promise<StoredPart[]> {
  const firstParts = [...saved.of(number).values()].flatMap((parts) => parts.slice(0, 1));
  const filled = firstParts.filter(({ keys }) => keys > 0);
  if (filled.length === 0) return [];
  const { digests } = await cluster.digests(name);
  const hasChanged = ({ slot }: StoredPart) => {
    return Number(digests.readBigUInt64BE(slot * 8) !== saved.digestOf(number, slot));
  };
  return filled.sort((a, b) => hasChanged(a) - hasChanged(b)).slice(0, SLOTS_SAMPLED);
}

function namesOfCopies(parts: Buffer): string[] {
  return decodeParts(parts)
    .flatMap(({ isChunk, items }) => (isChunk ? [] : decodeItems(items)))
    .filter((item) => !isPage(item))
    .map(({ key, object }) => `${key.toString('base64')} ${object.toString('base64')}`);
}
