// Tells the data directories of release 0.1.0 from those of 0.2.0. Neither release records its
// version, but 0.2.0 leaves two traces:
//
// - A cluster records in its topology that all members can commit across groups.
// - The node's record of its logs loses a flag that 0.1.0 always sets. Release 0.2.0 writes that
//   record in a new directory, at a flush, and at a start with deleted or expired keys.
//
// A single node can have run both releases without either trace, and then counts as 0.1.0.

import type { NodeEngine } from '../../../dynamo/local-data/node-engine.ts';
import { hasNodeRecordAfterFirstRelease } from '../../../log/leader/log/log-store.ts';
import { isCorruption } from '../../../parts/storage/engine.ts';
import { decodeTopology } from '../../topology/topology-codec.ts';

/**
 * Whether the directory has last run release 0.1.0. This release leaves the same traces as 0.2.0,
 * so the answer is valid only before its first write.
 */
export async function hasLastRunFirstRelease(engine: NodeEngine): Promise<boolean> {
  if (engine.lastSequence() === 0) return false;
  const { topology } = engine.identity;
  if (topology !== undefined && decodeTopology(topology).hasTwoPhaseCommit) return false;
  try {
    return !(await hasNodeRecordAfterFirstRelease(engine));
  } catch (error) {
    if (isCorruption(error)) return true;
    throw error;
  }
}
