// Finds the keys whose head has survived the loss of a data center without all its pages. It reads
// a snapshot as an export does, and discards the entries.

import { ClusterCopies } from '../backup/cluster-copies.ts';
import { ClusterSnapshot, repeatIfSnapshotLost } from '../backup/cluster-snapshot.ts';
import type { HttpFlags } from '../http-request.ts';
import { readSnapshotEntries } from './snapshot-entries.ts';

export interface DamagedKey {
  readonly keyspace: string;
  readonly key: Buffer;
}

/** Rejects like any request. */
export async function findDamagedKeys(flags: HttpFlags): Promise<DamagedKey[]> {
  const cluster = await ClusterCopies.open(flags);
  return await repeatIfSnapshotLost(async () => {
    const snapshot = await ClusterSnapshot.take(cluster);
    return await searchSnapshot(snapshot).finally(() => snapshot.release());
  });
}

async function searchSnapshot(snapshot: ClusterSnapshot): Promise<DamagedKey[]> {
  const found: DamagedKey[] = [];
  for (const keyspace of snapshot.keyspaces) {
    const onDamaged = (key: Buffer) =>
      found.push({ keyspace: keyspace.name, key: Buffer.from(key) });
    for await (const entries of readSnapshotEntries(snapshot, keyspace, onDamaged)) {
      // An entry is checked as it is decoded.
      for (const _ of entries);
    }
  }
  return found;
}
