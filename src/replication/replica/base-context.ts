// What all parts of replication can use as soon as the storage engine is open.

import type { Clock, Log, Random } from '../../host/host.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { Engine } from '../../storage/engine.ts';

/** Step 1: the machine, its storage and the cluster view. */
export interface BaseContext {
  readonly clock: Clock;
  readonly log: Log;
  readonly random: Random;
  readonly engine: Engine;
  readonly view: ClusterView;
  readonly keyspaces: readonly Keyspace[];
  /**
   * Request timeout in milliseconds. When it expires, the outcome is decided without the missing
   * responses.
   */
  readonly requestMs: number;
  /** Seed of the digests of keys, the same on all nodes of the cluster. */
  readonly digestSeed: number;
}
