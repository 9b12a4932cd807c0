// The HTTP server's view of its node. The server starts before the node is ready, so that clients
// see "starting" instead of a refused connection.

import type { NodeMetrics } from '../../node/metrics.ts';
import type {
  Backup,
  ChangeFeed,
  ClusterInfo,
  ClusterWarning,
  JoiningNode,
  KeyspaceChanges,
  MemberChanges,
  RepairScheduler,
  ScaleReport,
  ServedRequests,
  Snapshots,
  Store,
} from '../../node/store.ts';
import type { RespServer } from '../resp/resp-server.ts';
import type { KeyspaceFormat } from './keyspace-format.ts';
import type { BackupHistory } from './reports/backup-history.ts';
import type { EventLog } from './reports/events.ts';

/**
 * `serving`: client requests are served, as far as the live replicas allow. `suspended`: client
 * requests are rejected because another cluster lists this node as a member (node/identity/).
 */
export type Stage = 'starting' | 'serving' | 'suspended' | 'stopping';

/** The TLS status of this node's ports. */
export interface SecurityView {
  /** Expiry time of the certificate in Unix milliseconds; undefined without a certificate. */
  readonly certificateEndsMs: number | undefined;
  /** Number of client connections since startup; counted only if the node has a certificate. */
  readonly connections: Readonly<Record<'tls' | 'plain' | 'refused', number>>;
  warnings(): readonly string[];
}

/** The other processes of the machine, for which its first process reports too. */
export interface MachineView {
  /** Whether the first process has to report that some process has not begun to serve. */
  readonly isStarting: boolean;
  /** Resolves with the metrics pages of the other processes that respond. */
  collectOtherMetrics(): Promise<string[]>;
}

export interface NodeView {
  readonly name: string;
  /** Undefined unless the node is one of several processes of a machine. */
  readonly machine?: MachineView | undefined;
  /** The secret URL at which `kvorum dev` injects faults; undefined for any other node. */
  readonly devControlUrl?: string | undefined;
  readonly clusterName: string;
  readonly events: Pick<EventLog, 'list'>;
  readonly backups: BackupHistory;
  readonly security: SecurityView;
  readonly keyspaceFormat: KeyspaceFormat;
  stage(): Stage;
  /** Warnings about the data directory of this node. */
  directoryWarnings?(): readonly ClusterWarning[];
  /**
   * Rejects if the members could not reach a node that wants to join. `isListening` says whether
   * its peer port is open already.
   */
  checkJoiningNode?(node: JoiningNode, isListening: boolean): Promise<void>;
  /** Returns the running node, or undefined while the node is opening its data directory. */
  running(): RunningNode | undefined;
  /** The store. Its operations reject with UNREACHABLE while the node is opening. */
  readonly store: Store;
  readonly resp: Pick<
    RespServer,
    'info' | 'drops' | 'spools' | 'waiting' | 'openHttpSession' | 'reserveMemory'
  >;
  /** Number of log lines since the start, by result. */
  logLines(): Readonly<Record<'written' | 'dropped' | 'repeated' | 'waiting', number>>;
}

export interface RunningNode {
  readonly cluster: ClusterInfo;
  metrics(): NodeMetrics;
  served(): ServedRequests;
  warnings(): readonly ClusterWarning[];
  readonly scale: ScaleReport;
  readonly feed: Pick<ChangeFeed, 'read' | 'consumers'>;
  readonly members: MemberChanges;
  readonly keyspaceChanges: KeyspaceChanges;
  readonly snapshots: Snapshots;
  readonly backup: Pick<Backup, 'survey' | 'copies' | 'chunk' | 'previewRestore' | 'restore'>;
  readonly repairScheduler: Pick<RepairScheduler, 'beginRepair' | 'findRepair' | 'syncedSlots'>;
}
