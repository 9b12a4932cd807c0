// What the reports, the metrics and the readiness probe read of a node's process. The daemon
// provides it before the node is ready.

import type { HealthCondition } from '../../cluster/node/conditions/condition.ts';
import type { MemberChanges } from '../../cluster/node/control/members/member-changes.ts';
import type { NodeMetrics } from '../../cluster/node/metrics.ts';
import type { ServedRequests, ServedToClients } from '../../cluster/node/served-requests.ts';
import type { ClusterInfo, DataCenterStatus } from '../../cluster/node/status.ts';
import type { Store } from '../../cluster/node/store.ts';
import type { RespServerInfo } from '../../redis/server-state/server-state.ts';
import type { BackupHistory } from './backup-history.ts';
import type { EventLog } from './events.ts';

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
}

/** The other processes of the machine, for which its first process reports too. */
export interface MachineView {
  /** Whether the first process has to report that some process has not begun to serve. */
  readonly isStarting: boolean;
  /** Resolves with the metrics pages of the other processes that respond. */
  collectOtherMetrics(): Promise<string[]>;
}

export interface ProcessView {
  readonly name: string;
  /** Undefined unless the node is one of several processes of a machine. */
  readonly machine?: MachineView | undefined;
  readonly clusterName: string;
  readonly events: Pick<EventLog, 'list'>;
  readonly backups: BackupHistory;
  readonly security: SecurityView;
  stage(): Stage;
  /** Returns the running node, or undefined while the node is opening its data directory. */
  running(): ObservedNode | undefined;
  /** The store. Its operations reject with UNREACHABLE while the node is opening. */
  readonly store: Store;
  readonly resp: {
    readonly info: RespServerInfo;
    /** Number of connections that the server has closed, by reason. */
    readonly drops: object;
  };
  /** Number of log lines since the start, by result. */
  logLines(): Readonly<Record<'written' | 'dropped' | 'repeated' | 'waiting', number>>;
}

export interface ObservedNode {
  readonly cluster: ClusterInfo;
  metrics(): NodeMetrics;
  served(): ServedRequests;
  servedToClients(): ServedToClients;
  /** Returns the data centers, or none if the cluster has only one. */
  dataCenters(): readonly DataCenterStatus[];
  conditions(): readonly HealthCondition[];
  /** Returns the condition because of which clients should use another machine, if any. */
  findReasonToYield(): HealthCondition | undefined;
  readonly members: MemberChanges;
  readonly addressGuard: { readonly isMeetingMembers: boolean };
}
