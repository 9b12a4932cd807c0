// What the parts of the change feed share, and how they reach the members.

import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { Merger } from '../../../dynamo/merge/merger.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { FeedRequest } from '../../../dynamo/protocol/messages/feed-messages.ts';
import type { PeerResponse } from '../../../dynamo/protocol/peers.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { ReplicatedLog } from '../../../log/leader/replicated-log.ts';
import type { FlushMember } from '../../keyspace/flush/flush-keyspace.ts';
import type { ChunkPortion } from '../../keyspace/slot-reads/collection-parts.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { Controller } from '../control/decisions/controller.ts';

export interface FeedDependencies {
  readonly map: ClusterMap;
  readonly merger: Merger;
  readonly flushes: FlushMember;
  /** The node, which is not fully constructed before it opens. */
  readonly node: {
    readonly log: Pick<ReplicatedLog, 'history'>;
    readonly changeTopology: Controller['change'];
    readonly backup: Record<
      'chunk' | 'readChunk',
      (keyspace: KeyspaceNumber, cursor: Buffer) => Promise<ChunkPortion>
    >;
  };
}

/** A request without whose response its step has gone on. */
export interface UnawaitedRequest {
  readonly sentMs: number;
  readonly ended: Promise<void>;
}

export interface FeedContext extends ReplicationContext, FeedDependencies {
  /** The monotonic time at which each member has last let a request time out. */
  readonly timedOutMs: Map<MemberIndex, number>;
  /** The oldest such request of each member that has not ended. */
  readonly unawaited: Map<MemberIndex, UnawaitedRequest>;
  /** Sends a request to any member, including this node. Never rejects. */
  send(member: MemberIndex, request: FeedRequest): Promise<PeerResponse>;
}
