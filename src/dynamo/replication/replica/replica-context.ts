// The base context with the state that a node has loaded from its data directory.

import type { RecordPut } from '../../local-data/node-engine.ts';
import type { BaseContext } from './base-context.ts';
import type { DeadSlots } from './expiry/dead-slots.ts';
import type { ExpiringKeys } from './expiry/expiring-keys.ts';
import type { FieldExpirer } from './expiry/field-expirer.ts';
import type { HintStore } from './hint-store.ts';
import type { LiveIndex } from './live-index/live-index.ts';
import type { OwnActor } from './own-actor.ts';
import type { PurgeWatermarks } from './purge-watermarks.ts';
import type { RebuildState } from './recovery/rebuild-state.ts';
import type { RollbackDetector } from './recovery/rollback-detector.ts';
import type { SyncPoints } from './sync-points.ts';

/** Startup step 2: adds the replication metadata that the node loads from its disk. */
export interface ReplicaContext extends BaseContext {
  readonly hints: HintStore;
  readonly watermarks: PurgeWatermarks;
  readonly dead: DeadSlots;
  readonly liveIndex: LiveIndex;
  readonly expiring: ExpiringKeys;
  readonly fieldExpirer: FieldExpirer;
  readonly rebuild: RebuildState;
  /** The records of the replicated logs, which are rewritten after corruption. */
  readonly logs: { records(): RecordPut[] };
  readonly actor: OwnActor;
  readonly rollback: RollbackDetector;
  readonly syncPoints: SyncPoints;
}
