// The HTTP server's view of its node. The server starts before the node is ready, so that clients
// see "starting" instead of a refused connection.

import type { Loads } from '../../cluster/keyspace/bulk-load/loads.ts';
import type { Snapshots } from '../../cluster/keyspace/snapshot/snapshots.ts';
import type { Backup } from '../../cluster/node/backup.ts';
import type { KeyspaceChanges } from '../../cluster/node/control/keyspaces/keyspace-changes.ts';
import type { JoiningNode } from '../../cluster/node/control/members/member-changes.ts';
import type { ScaleReport } from '../../cluster/node/control/scaling/scaler.ts';
import type { ChangeFeed } from '../../cluster/node/feed/change-feed.ts';
import type { RepairScheduler } from '../../dynamo/replication/repair/repair-scheduler.ts';
import type { ObservedNode, ProcessView } from '../reports/process-view.ts';
import type { RespServer } from '../resp/resp-server.ts';
import type { KeyspaceFormat } from './keyspace-format.ts';

export interface NodeView extends ProcessView {
  /** The secret URL at which `kvorum dev` injects faults; undefined for any other node. */
  readonly devControlUrl?: string | undefined;
  readonly keyspaceFormat: KeyspaceFormat;
  /**
   * Rejects if the members could not reach a node that wants to join. `isListening` says whether
   * its peer port is open already.
   */
  checkJoiningNode?(node: JoiningNode, isListening: boolean): Promise<void>;
  running(): RunningNode | undefined;
  readonly resp: Pick<RespServer, 'info' | 'drops' | 'spools' | 'openHttpSession'>;
}

export interface RunningNode extends ObservedNode {
  readonly scale: ScaleReport;
  readonly feed: Pick<ChangeFeed, 'read' | 'consumers'>;
  readonly keyspaceChanges: KeyspaceChanges;
  readonly snapshots: Snapshots;
  readonly backup: Pick<Backup, 'survey' | 'copies' | 'chunk' | 'previewRestore' | 'restore'>;
  readonly loads: Pick<
    Loads,
    'begin' | 'renew' | 'restores' | 'imports' | 'end' | 'load' | 'memory' | 'checkRoom'
  >;
  readonly repairScheduler: Pick<RepairScheduler, 'beginRepair' | 'findRepair' | 'syncedSlots'>;
}
