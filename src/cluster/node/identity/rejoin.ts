// Turns the directory of a node that had founded a cluster by mistake into the empty directory of a
// member of its real cluster. Nothing is deleted: the files move into a subdirectory, which is a
// complete data directory itself.
//
//   1. the file `cluster` records the subdirectory and the topology
//   2. all other files move
//   3. a new identity file gets the topology
//   4. the file `cluster` keeps only the UUID
//
// A start repeats steps 2 to 4 if it finds the record of step 1, so a crash at any point is safe.

import type { Host } from '../../../base/host/host.ts';
import type { ClusterUuid, NodeId } from '../../../base/ids.ts';
import {
  isEngineFile,
  writeClusterRecord,
  writeIdentity,
} from '../../../parts/storage/open-engine.ts';
import { decodeTopology } from '../../topology/topology-codec.ts';
import { readIntactRecord } from './cluster-identity.ts';

/** The cluster that a node rejoins. */
export interface Rejoin {
  /** The cluster's UUID; undefined if it has none yet. */
  readonly uuid: ClusterUuid | undefined;
  readonly topology: Buffer;
}

/**
 * Durably moves files into a subdirectory. A file whose name exists there already stays in place:
 * it was written by step 3.
 */
export type MoveFiles = (names: readonly string[], folder: string) => Promise<void>;

/**
 * Runs step 1 of a rejoin, which records it in the file `cluster`. The node must be closed. Rejects
 * with DIRECTORY_LOCKED, DISK_FULL or IO_ERROR.
 */
export async function beginRejoin(
  { disk }: Pick<Host, 'disk'>,
  { uuid, topology }: Rejoin,
  folder: string,
): Promise<void> {
  await using _lock = await disk.lock();
  await writeClusterRecord(disk, { uuid, rejoin: { folder, topology } });
}

/**
 * Runs steps 2 to 4 of a rejoin if step 1 has been recorded. Call it before each start. Rejects
 * like beginRejoin().
 */
export async function finishRejoin(
  host: Pick<Host, 'disk' | 'log'>,
  nodeId: NodeId,
  moveFiles: MoveFiles,
): Promise<void> {
  const { disk } = host;
  if ((await readIntactRecord(host))?.rejoin === undefined) return;
  await using _lock = await disk.lock();
  // Another process may have finished the rejoin before this process got the lock.
  const { uuid, rejoin } = (await readIntactRecord(host)) ?? {};
  if (rejoin === undefined) return;
  const { folder, topology } = rejoin;
  await moveFiles((await disk.list()).filter(isEngineFile), folder);
  const { clusterId } = decodeTopology(topology);
  await writeIdentity(disk, { clusterId, nodeId, topology, incarnation: 0, closedAt: undefined });
  await writeClusterRecord(disk, { uuid });
}
