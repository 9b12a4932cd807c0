// The dependencies that all replication components on one node share. Startup builds them in three
// steps. Each interface lists what exists after one step, and no step depends on a later step.

import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import type { SlotSet } from '../../../base/slot-set.ts';
import type { Admission } from '../../admission/admission.ts';
import type { SlotTraffic } from '../../admission/slot-traffic.ts';
import type { WriteStalls } from '../../admission/write-stalls.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { Partitioning } from '../../protocol/partitioning.ts';
import type { Peers } from '../../protocol/peers.ts';
import type { PrimarySwitch } from './primary-switch.ts';
import type { FirstContacts } from './recovery/first-contacts.ts';
import type { TransferRoom } from './recovery/transfer-room.ts';
import type { Replica } from './replica.ts';
import type { ReplicaContext } from './replica-context.ts';

/** Startup step 3: adds the local replica and the connections to the other nodes. */
export interface ReplicationContext extends ReplicaContext {
  readonly replica: Replica;
  readonly peers: Peers;
  readonly contacts: FirstContacts;
  readonly primarySwitch: PrimarySwitch;
  readonly transferRoom: TransferRoom;
  readonly intents: PendingIntents;
  readonly admission: Admission;
  readonly partitioning: Partitioning;
  readonly stalls: WriteStalls;
  readonly traffic: SlotTraffic;
}

/** The slots that may have an unfinished transaction of 967a4e78 (node/intent-upgrade.ts). */
export interface PendingIntents {
  isPending(keyspace: KeyspaceNumber, slot: Slot): boolean;
  /**
   * Resolves when the candidate knows the pending slots, if there are any. Rejects with NO_ANSWER.
   */
  reportTo(candidate: MemberIndex, keyspace: KeyspaceNumber): Promise<void> | undefined;
}

/** Slots that this node is rebuilding, and in which it has all keys of the member. */
export interface RebuiltSlots {
  readonly member: MemberIndex;
  readonly keyspace: KeyspaceNumber;
  readonly slots: SlotSet;
}
