// The dependencies that the components of the replicated log share.

import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { ReplicaContext } from '../../../dynamo/replication/replica/replica-context.ts';
import type { LogStore } from './log-store.ts';

/** What a node has loaded from its data directory, with its stored logs. */
export interface LoadedContext extends ReplicaContext {
  readonly logs: LogStore;
}

export interface LogContext extends ReplicationContext {
  readonly logs: LogStore;
}
