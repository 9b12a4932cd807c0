// What a node reports about the cluster: its members, their health, and the owners of slots.

import type { ClusterId, ClusterUuid, KeyspaceNumber, NodeId, Slot } from '../../base/ids.ts';
import type { LinkFault } from '../../base/link-fault.ts';
import type { MemberState } from '../../dynamo/membership/failure-detector.ts';
import { IDLE, type Load } from '../../dynamo/membership/gossip-message.ts';
import { MEMBERSHIPS, type MemberDescription } from '../topology/topology.ts';
import type { ConditionKind } from './conditions/condition.ts';
import type { StoppedCommands } from './data-centers/stopped-commands.ts';
import type { ServedCommands } from './served-requests.ts';

/** The part of a store that describes the cluster instead of keys. */
export interface ClusterInfo {
  /** Returns the best node for a request on this slot, and whether this node can coordinate it. */
  route(keyspace: KeyspaceNumber, slot: Slot): Route;
  status(): ClusterStatus;
  /**
   * Returns a tag that changes whenever the slot owners in status() may have changed. It is cheaper
   * to compute than status().
   */
  ownersTag(): string;
  /** Returns the owners that status() would report once this node is down. */
  ownersWithoutSelf(): readonly OwnedRange[];
  /** Returns the configured name of a node, or its id if it is not a member. */
  nodeName(id: NodeId): string;
  /** Returns the data center of a node; empty if it is not a member. */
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
  /**
   * The cluster UUID; undefined until all members have been up together.
   */
  readonly clusterUuid?: ClusterUuid | undefined;
  readonly epoch: number;
  readonly self: NodeId;
  readonly members: readonly MemberStatus[];
  /** The whole ring as slot ranges, each with the node that clients should currently contact. */
  readonly owners: readonly OwnedRange[];
  /** Whether every slot has a live coordinator, and at least some reads succeed. */
  readonly isServing: boolean;
  /** Whether clients should move to another machine, because the disk of this one is unusable. */
  readonly yieldsClients?: boolean;
}

/** Member states: those of the topology, plus `joining` for a member that has no slots yet. */
export const STANDINGS = ['joining', ...MEMBERSHIPS] as const;

export type Standing = (typeof STANDINGS)[number];

export interface MemberReport extends MemberDescription {
  readonly state: Standing;
  /** Number of slots for which the member is the first primary, whether it is alive or not. */
  readonly slots: number;
}

export interface MemberStatus extends MemberReport {
  /**
   * Whether requests are sent to the member, which means that its health is `alive` or `suspect`.
   */
  readonly isAlive: boolean;
  readonly health: MemberHealth;
  /** Undefined while the member is alive. */
  readonly outage?: Outage | undefined;
}

/** Why a member does not respond. An `unreachable` member may be serving other nodes. */
export interface Outage extends LinkFault {
  readonly state: 'down' | 'unreachable';
}

/** This node's view of a member, combined with what the member reports about itself. */
export interface MemberHealth {
  readonly state: MemberState;
  /**
   * Suspicion: -log10 of the chance that a healthy node is silent this long. 8 or more means down.
   */
  readonly phi: number;
  /**
   * Milliseconds since the member's last message; undefined if none arrived since this node
   * started.
   */
  readonly silentMs: number | undefined;
  /**
   * The member's typical gossip response time in milliseconds; undefined if it has never responded.
   */
  readonly answerMs: number | undefined;
  /** Whether the member's responses are late or missing. */
  readonly isSlow: boolean;
  /** Whether the member rejects writes because its disk is full. */
  readonly isDiskFull: boolean;
  /** The condition because of which the member does not count as a copy, if it reports one. */
  readonly fault?: ConditionKind | undefined;
  /**
   * Milliseconds by which the member's clock is ahead of cluster time; negative if it is behind.
   * Undefined if the member is down or has sent nothing yet.
   */
  readonly clockAheadMs: number | undefined;
  /** Numbers of the keyspaces that the member configures differently from this node. */
  readonly keyspacesDiffering: readonly number[];
  /** The newest topology epoch that the member knows; 0 if it has sent nothing yet. */
  readonly epoch: number;
  readonly load: Omit<Load, 'rejectsWrites' | 'report'> & { readonly isDiskFull: boolean };
}

/** Returns the figures of a heartbeat as operators see them. */
export function showLoad(load: Load, isDiskFull: boolean): MemberHealth['load'] {
  const { rejectsWrites, report, ...figures } = load;
  return { isDiskFull, ...figures };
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
  load: showLoad(IDLE, false),
};

export interface DataCenterStatus {
  readonly name: string;
  /** The number of nodes. The processes of a machine count once. */
  readonly nodes: number;
  readonly nodesUp: number;
  readonly voters: number;
  /** Whether the reporting node reaches none of its nodes. */
  readonly isAway: boolean;
  /** The age of the oldest write that has not reached it; undefined if that is unknown. */
  readonly lagSeconds: number | undefined;
  readonly keyspaces: readonly KeyspaceInDataCenter[];
  /** What its clients can run, in words; undefined while it is away. */
  readonly serves: string | undefined;
  /** What would stop in the other data centers, with the nodes that are up there. */
  readonly loss: StoppedCommands & { readonly summary: string | undefined };
}

/** The commands are those that clients of the data center can run; unknown while it is away. */
export interface KeyspaceInDataCenter extends Partial<ServedCommands> {
  readonly name: string;
  /** The fewest copies that any key has in the data center. */
  readonly copies: number;
  readonly copiesMax: number;
}

export interface OwnedRange {
  readonly from: Slot;
  /** The last slot of the range, inclusive. */
  readonly to: Slot;
  readonly owner: NodeId;
}
