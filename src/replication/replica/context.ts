// What all parts of replication share on one node. A start builds it in three steps. Each interface
// has what exists after one step, and what that step builds needs nothing of the later ones.

import type { Peers } from '../../protocol/cluster-view.ts';
import type { Admission } from '../load/admission.ts';
import type { SlotTraffic } from '../load/slot-traffic.ts';
import type { Replica } from './replica.ts';
import type { ReplicaContext } from './replica-context.ts';

/** With the copies of this node, and the way to the other nodes. */
export interface ReplicationContext extends ReplicaContext {
  readonly replica: Replica;
  readonly peers: Peers;
  readonly admission: Admission;
  readonly traffic: SlotTraffic;
}
