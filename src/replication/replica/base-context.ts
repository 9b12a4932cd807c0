// What all parts of replication can use as soon as the storage engine is open.

import type { Clock, Log, Random } from '../../host/host.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { Engine } from '../../storage/engine.ts';

/** The machine, its storage and the cluster. */
export interface BaseContext {
  readonly clock: Clock;
  readonly log: Log;
  readonly random: Random;
  readonly engine: Engine;
  readonly view: ClusterView;
  readonly keyspaces: readonly Keyspace[];
  /** Time limit of a request, in milliseconds. Then it is decided without the missing answers. */
  readonly requestMs: number;
  /** Seed of the digests of keys, the same on all nodes of the cluster. */
  readonly digestSeed: number;
}
