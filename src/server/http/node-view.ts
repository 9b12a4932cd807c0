// What the HTTP server can see of its node. The server starts before the node is ready, so that
// clients read "starting" instead of a refused connection.

import type { NodeMetrics } from '../../node/metrics.ts';
import type {
  Backup,
  ClusterInfo,
  ClusterWarning,
  Healing,
  MemberChanges,
  ScaleReport,
  ServedRequests,
  Store,
} from '../../node/store.ts';
import type { RespServer } from '../resp/resp-server.ts';

/**
 * `serving`: client requests are answered, as far as the live replicas allow. `suspended`: they are
 * refused, because another cluster lists this node as a member (node/identity/).
 */
export type Stage = 'starting' | 'serving' | 'suspended' | 'stopping';

/** TLS on the ports of this node. */
export interface SecurityView {
  /** When its certificate ends, in milliseconds since 1970; undefined without one. */
  readonly certificateEndsMs: number | undefined;
  /** Connections of clients since the start; counted only with a certificate. */
  readonly connections: Readonly<Record<'tls' | 'plain' | 'refused', number>>;
  warnings(): readonly string[];
}

export interface NodeView {
  readonly name: string;
  readonly security: SecurityView;
  stage(): Stage;
  /** Warnings about the data directory of this node. */
  directoryWarnings?(): readonly ClusterWarning[];
  /** Undefined while the node opens its data directory. */
  running(): RunningNode | undefined;
  /** Rejects with UNREACHABLE while the node opens. */
  readonly store: Store;
  readonly resp: Pick<RespServer, 'info' | 'drops' | 'waiting' | 'visit' | 'takeMemory'>;
  /** Number of log lines since the start, by result. */
  logLines(): Readonly<Record<'written' | 'dropped' | 'repeated' | 'waiting', number>>;
}

export interface RunningNode {
  readonly cluster: ClusterInfo;
  metrics(): NodeMetrics;
  served(): ServedRequests;
  warnings(): readonly ClusterWarning[];
  readonly scale: ScaleReport;
  readonly members: Pick<
    MemberChanges,
    | 'report'
    | 'recover'
    | 'isKnown'
    | 'join'
    | 'leave'
    | 'setCapacity'
    | 'cancelPlan'
    | 'adviceToStop'
    | 'reserveStop'
    | 'preview'
  >;
  readonly backup: Pick<Backup, 'survey' | 'copies' | 'restore'>;
  readonly healing: Pick<Healing, 'beginRepair' | 'findRepair' | 'syncedSlots'>;
}
