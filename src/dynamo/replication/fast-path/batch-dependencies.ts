// The dependencies shared by a node's fast-path reads, writes and deletes.

import type { Meters } from '../../admission/request-meter.ts';
import type { FastPathCounters } from '../../protocol/fast-path-counters.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import type { HotKeyCache } from '../hot-keys/hot-key-cache.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { FastPathCopies } from '../replica/fast-path-copies.ts';
import type { BatchScheduler } from './batch-scheduler.ts';
import type { PendingPuts } from './pending-puts.ts';
import type { ReplicaSets } from './replica-sets.ts';

export interface BatchDependencies {
  readonly context: ReplicationContext;
  readonly coordinator: Coordinator;
  readonly meters: Meters;
  readonly counters: FastPathCounters;
  readonly copies: FastPathCopies;
  readonly hotKeys: HotKeyCache;
  readonly openPuts: PendingPuts;
  readonly sets: ReplicaSets;
  readonly scheduler: BatchScheduler;
}
