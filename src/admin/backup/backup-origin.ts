// Whether a backup is one of the cluster that is being backed up. `--keep` deletes only such
// backups, and only such a backup is the base of an incremental one.
//
// The UUID of a cluster settles the question. Manifests of release 967a4e78, and of clusters that
// have no UUID yet, have only the cluster id, which all clusters with the same configuration share.
// Such a backup counts as the cluster's own if the cluster still has one of its copies byte for
// byte: a copy names the node, the incarnation and the millisecond of its write.

import { KvorumError } from '../../base/errors.ts';
import { readCopies } from '../../node/store.ts';
import { type Manifest, SavedSlots } from './backup-directory.ts';
import type { ClusterCopies, ClusterKeyspace } from './cluster-copies.ts';
import { readParts, type StoredPart } from './slot-file.ts';

/** How many slots of a keyspace are searched for a common copy, with one request each. */
const SLOTS_SAMPLED = 16;

export function hasSameUuid({ clusterUuid }: Manifest, cluster: ClusterCopies): boolean {
  return clusterUuid !== undefined && clusterUuid === cluster.clusterUuid;
}

/** Throws FOREIGN_DIRECTORY if a backup is certainly one of another cluster. */
export function refuseOtherCluster(
  directory: string,
  manifests: readonly Manifest[],
  cluster: ClusterCopies,
): void {
  const other = manifests.find((each) => {
    if (each.clusterUuid !== undefined) return !hasSameUuid(each, cluster);
    return each.clusterId !== cluster.clusterId;
  });
  if (other === undefined) return;
  const theirs = other.clusterUuid ?? other.clusterId;
  const ours = (other.clusterUuid && cluster.clusterUuid) ?? cluster.clusterId;
  const message = `${directory} has backups of the cluster ${theirs}, not ${ours}`;
  const fix = 'Nothing was changed. Name another directory: each cluster needs its own.';
  throw new KvorumError('FOREIGN_DIRECTORY', message, fix);
}

/** Whether the backup is proven to be the cluster's own. Rejects with the errors of the cluster. */
export async function isOwnBackup(
  directory: string,
  manifest: Manifest,
  cluster: ClusterCopies,
): Promise<boolean> {
  if (hasSameUuid(manifest, cluster)) return true;
  try {
    const names = manifest.files.map(({ name }) => name);
    const saved = await SavedSlots.read(directory, names);
    for (const keyspace of await cluster.keyspaces()) {
      // The times of a linearizable keyspace are terms and counters, which two clusters may share.
      if (keyspace.isLinearizable) continue;
      for (const part of await sampleSlots(saved, keyspace, cluster)) {
        const bytes = await readParts(directory, [part]);
        const { parts } = await cluster.copies(keyspace.name, String(part.slot));
        const present = new Set(namesOfCopies(keyspace, parts));
        if (namesOfCopies(keyspace, bytes).some((name) => present.has(name))) return true;
      }
    }
  } catch (error) {
    // A damaged backup proves nothing, and must not prevent a new one.
    if (!(error instanceof KvorumError && ['CORRUPTION', 'BAD_BYTES'].includes(error.code))) {
      throw error;
    }
  }
  return false;
}

/** The first parts of some slots, those first that seem unchanged. */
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

function namesOfCopies({ number }: ClusterKeyspace, parts: Buffer): string[] {
  return Array.from(readCopies(number, parts), ({ key, object }) => {
    return `${key.toString('base64')} ${object.toString('base64')}`;
  });
}
