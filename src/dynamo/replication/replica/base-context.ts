// The dependencies that all replication components can use as soon as the storage engine is open.

import type { Clock, Log, Random } from '../../../base/host/host.ts';
import type { BackgroundBudget } from '../../admission/background-budget.ts';
import type { NodeEngine } from '../../local-data/node-engine.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';

/** Startup step 1: the clock, log, storage engine and cluster view. */
export interface BaseContext {
  readonly clock: Clock;
  readonly log: Log;
  readonly random: Random;
  readonly engine: NodeEngine;
  readonly view: ClusterView;
  readonly budget: BackgroundBudget;
  /**
   * Request timeout in milliseconds. When it expires, the outcome is decided without the missing
   * responses.
   */
  readonly requestMs: number;
  /** Seed for key digests. It is the same on all nodes of the cluster. */
  readonly digestSeed: number;
}
