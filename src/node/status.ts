// What a node reports about the cluster: its members, their health, the owners of slots, and
// warnings.

import type { Address, ClusterId, ClusterUuid, KeyspaceNumber, NodeId, Slot } from '../base/ids.ts';
import type { MemberState } from '../membership/failure-detector.ts';
import { IDLE, type Load } from '../membership/gossip-message.ts';
import { MEMBERSHIPS } from '../topology/topology.ts';

/** The part of a store that describes the cluster instead of keys. */
export interface ClusterInfo {
  /** The best node for a request on this slot, and whether this node can coordinate it. */
  route(keyspace: KeyspaceNumber, slot: Slot): Route;
  status(): ClusterStatus;
  /** Changes whenever the owners in status() may have changed, and costs less to ask. */
  ownersTag(): string;
  /** The owners in status() once this node is down. */
  ownersWithoutSelf(): readonly OwnedRange[];
  /** The configured name of a node, or its id if it is not a member. */
  nodeName(id: NodeId): string;
  /** The data center of a node; empty if it is not a member. */
  nodeDataCenter(id: NodeId): string;
}

export interface Route {
  /** The first live node of the preference list, in the data center of this node if possible. */
  readonly target: MemberStatus;
  /** Whether this node is on the preference list. */
  readonly isLocal: boolean;
}

export interface ClusterStatus {
  readonly clusterId: ClusterId;
  /** Undefined until all members have once been up together on a release that has UUIDs. */
  readonly clusterUuid?: ClusterUuid | undefined;
  readonly epoch: number;
  readonly self: NodeId;
  readonly members: readonly MemberStatus[];
  /** The whole ring as ranges of slots, each with the node that clients should ask now. */
  readonly owners: readonly OwnedRange[];
  /** Whether every slot has a live coordinator, and at least some reads succeed. */
  readonly isServing: boolean;
}

/** `joining`: it has no slots yet. The others are those of the topology. */
export const STANDINGS = ['joining', ...MEMBERSHIPS] as const;

export type Standing = (typeof STANDINGS)[number];

export interface MemberStatus {
  readonly id: NodeId;
  readonly name: string;
  readonly host: string;
  readonly rack: string;
  readonly dataCenter: string;
  readonly capacity: number;
  readonly clientAddress: Address;
  readonly httpAddress: Address;
  readonly peerAddress: Address;
  /** Whether requests are sent to it: its state is `alive` or `suspect`. */
  readonly isAlive: boolean;
  readonly state: Standing;
  readonly health: MemberHealth;
  /** Number of slots of which this node is the first primary, whether it is alive or not. */
  readonly slots: number;
}

/** This node's view of a member, combined with what the member reports about itself. */
export interface MemberHealth {
  readonly state: MemberState;
  /** Suspicion: -log10 of the chance that a healthy node is silent for so long. Down from 8 on. */
  readonly phi: number;
  /** Milliseconds since its last message; undefined if none arrived since this node started. */
  readonly silentMs: number | undefined;
  /** Its usual answer time to gossip in milliseconds; undefined if it never answered. */
  readonly answerMs: number | undefined;
  /** Whether its answers are late or missing. */
  readonly isSlow: boolean;
  /** Whether it refuses writes because its disk is full. */
  readonly isDiskFull: boolean;
  /**
   * Milliseconds by which its clock is ahead of the cluster's common time; negative if it is
   * behind. Undefined if the member is down or has not been heard yet.
   */
  readonly clockAheadMs: number | undefined;
  /** Numbers of the keyspaces that it configures differently from this node. */
  readonly keyspacesDiffering: readonly number[];
  /** Number of the newest topology that it knows; 0 if it has not been heard yet. */
  readonly epoch: number;
  readonly load: Load;
}

/** The health of this node itself. */
export const HEALTHY: MemberHealth = {
  state: 'alive',
  phi: 0,
  silentMs: 0,
  answerMs: undefined,
  isSlow: false,
  isDiskFull: false,
  clockAheadMs: 0,
  keyspacesDiffering: [],
  epoch: 0,
  load: IDLE,
};

export interface OwnedRange {
  readonly from: Slot;
  /** Inclusive. */
  readonly to: Slot;
  readonly owner: NodeId;
}

/**
 * A problem that an operator should know of although requests are still served. `kvorum status`
 * shows a warning as long as it applies; the log mentions it once.
 */
export interface ClusterWarning {
  readonly kind:
    | 'clock'
    | 'copies'
    | 'copies-given-up'
    | 'keyspace'
    | 'lost-node'
    | 'other-cluster'
    | 'rebuilding'
    | 'security'
    | 'set-aside';
  /** Name of the node or keyspace concerned. */
  readonly name: string;
  readonly message: string;
}
