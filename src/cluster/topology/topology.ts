// The topology: the members of the cluster and the owner of each slot. It is a single value,
// numbered by its epoch, and identical on every node that has applied that epoch. This file defines
// the value, and placed-topology.ts derives the replicas of each slot from it.
//
// Members are appended and never removed, so a MemberIndex is stable forever. The first topology is
// derived from the configured member list; each later topology is decided by the voters that the
// previous one names (consensus/).
//
// When members join or leave, each slot migrates from the old layout to the next in three steps. A
// slot advances only after all its replicas have applied the previous step, so the reads of one
// stage only need to overlap with the writes of the same and the adjacent stages:
//
//   stage        reads and coordinates    writes need
//   0 resting    R of the old primaries   W of the old primaries
//   1 filling    R of the old primaries   W of the old and W of the next primaries
//   2 switching  R of the next primaries  W of the old and W of the next primaries
//   3 arrived    R of the next primaries  W of the next primaries
//
// The slots of an unpartitioned keyspace (partitions.ts) all have the stage of slot 0, so they
// never belong to different replicas. A change of N, R or W is a migration too, between layouts
// with the same owners (keyspace-records.ts).
//
// Source: scylladb `docs/dev/topology-over-raft.md`, with one stage fewer.

import { crc32 } from '../../base/checksum.ts';
import type { Address, ClusterId, KeyspaceNumber, NodeId, Slot } from '../../base/ids.ts';
import { NODE_NUMBER_MAX } from '../../dynamo/causality/dot.ts';
import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import type { DiskState } from '../../dynamo/protocol/disk-state.ts';
import type { Keyspace } from '../../dynamo/protocol/keyspace.ts';
import type { Member, SlotAssignment } from '../../dynamo/ring/ring.ts';
import type { UserRecord } from '../../parts/access/user.ts';
import type { ConsumerRecord } from './consumer-records.ts';
import type { IndexRecord } from './index-records.ts';
import type { KeyspaceCopies } from './keyspace-copies.ts';
import type { KeyspaceRecord, PinnedQuorums } from './keyspace-records.ts';

/**
 * The states of a member. `in`: it owns slots, or will. `leaving`: its slots are migrating to other
 * members. `gone`: it has left. `lost`: an operator has declared it dead, and its messages are
 * ignored. `standby`: it has no slots until its data center is added.
 */
export const MEMBERSHIPS = ['in', 'leaving', 'gone', 'lost', 'standby'] as const;

export type Membership = (typeof MEMBERSHIPS)[number];

/** What a node says about itself when it joins, and what reports show of a member. */
export interface MemberDescription extends Member {
  /** The configured name, such as `n1`. */
  readonly name: string;
  readonly clientAddress: Address;
  readonly httpAddress: Address;
  readonly peerAddress: Address;
}

export interface ClusterMember extends MemberDescription {
  /** The node number used in dots and hints. By default it is derived from the id. */
  readonly number?: number | undefined;
  /** The member's state; `in` by default. */
  readonly membership?: Membership | undefined;
  /** For a gone or lost member, the highest incarnation in which it can have written. */
  readonly lastIncarnation?: number | undefined;
  /**
   * The epoch in which the member was marked as down during a migration. Until it has applied this
   * epoch, other nodes neither wait for it nor accept its requests. Its slots do not advance until
   * the mark is removed, except in a cancellation, each of whose steps renews the mark.
   */
  readonly awayIn?: number | undefined;
  /** The start of the disk's history, and the epoch of its last change; see disk-histories.ts. */
  readonly historyStart?: DiskState | undefined;
  readonly historyLostIn?: number | undefined;
  /** The configured capacity at the time an operator overrode it. */
  readonly configuredCapacity?: number | undefined;
  /** The capacity reduction of a member with hot slots; see load-shedding.ts. */
  readonly relief?: CapacityReduction | undefined;
}

/** The network addresses of a node. */
export type Addresses = Pick<ClusterMember, 'clientAddress' | 'httpAddress' | 'peerAddress'>;

export interface CapacityReduction {
  /** The fraction by which the member's capacity is reduced, from 0 to 1. */
  readonly share: number;
  /** The hot slots, which should stay on the member. */
  readonly slots: readonly number[];
}

export const RESTING = 0;
export const FILLING = 1;
export const SWITCHING = 2;
export const ARRIVED = 3;

/** Where the slots of all keyspaces are. */
export interface Placement extends SlotAssignment {
  readonly homes?: Homes | undefined;
  readonly quorums?: PinnedQuorums | undefined;
  /** During a migration, the next owner and the stage of each slot. */
  readonly moving?: Migration | undefined;
}

export interface Migration extends SlotAssignment {
  readonly homes?: Homes | undefined;
  readonly quorums?: PinnedQuorums | undefined;
  readonly stages: Uint8Array;
  /** Set by a plan, but not by a cancellation: no filling slot has been read on its next side. */
  readonly isOriginal?: true;
}

/** Maps the number of each unpartitioned keyspace to the slot whose replicas all its slots use. */
export type Homes = Readonly<Record<number, Slot>>;

/** `request` stands for the cluster itself, which follows the requests of its clients. */
export const PARTITION_CHOOSERS = ['request', 'operator', 'configuration'] as const;

/** `transactions`: a transaction has spanned slots. partition-decision.ts explains the others. */
export const PARTITION_REASONS = [
  'transactions',
  'contention',
  'size',
  'load',
  'disk',
  'standalone',
  'scalable',
] as const;

export type PartitionReason = (typeof PARTITION_REASONS)[number];

/** The decision that a keyspace shall be partitioned by slots, or not at all. */
export interface PartitionChoice {
  readonly keyspace: KeyspaceNumber;
  readonly partition: 'slots' | 'none';
  readonly by: (typeof PARTITION_CHOOSERS)[number];
  /** Why the cluster has chosen. A choice has no reason if it was made beside release 0.1.0. */
  readonly reason?: PartitionReason | undefined;
  /**
   * How often the cluster has changed the mode lately. A gathered keyspace has this count only if
   * it stays gathered at any size.
   */
  readonly changeCount?: number | undefined;
  /** The time of the choice, in milliseconds since 1970. */
  readonly atMs: number;
}

/** The topology as decided by the voters of the previous epoch. */
export interface AgreedTopology {
  readonly clusterId: ClusterId;
  readonly epoch: number;
  readonly members: readonly ClusterMember[];
  readonly placement: Placement;
  /** The members that decide the next topology. */
  readonly voters: readonly Voter[];
  /** The replication factors that were configured when the topology was decided. */
  readonly copies?: readonly KeyspaceCopies[] | undefined;
  /** The wanted node count; undefined if autoscaling is off. */
  readonly wanted?: number | undefined;
  /** The ACL users that the cluster has decided on. */
  readonly users?: readonly UserRecord[] | undefined;
  /** The source code of the function libraries (FUNCTION LOAD), one character per byte. */
  readonly libraries?: readonly string[] | undefined;
  /** The lowest release that all members have run; absent up to 0.3.0. It never falls. */
  readonly release?: number | undefined;
  /** Set in every topology that a release after 0.1.0 decides. */
  readonly hasTwoPhaseCommit?: true | undefined;
  /** The choices that the homes follow. A keyspace without a choice is partitioned. */
  readonly partitions?: readonly PartitionChoice[] | undefined;
  /** The keyspaces that commands have defined. Undefined before the first decision. */
  readonly definitions?: readonly KeyspaceRecord[] | undefined;
  readonly closing?: Closing | undefined;
  readonly consumers?: readonly ConsumerRecord[] | undefined;
  /** The search indexes. Undefined in a cluster that has never had any. */
  readonly indexes?: readonly IndexRecord[] | undefined;
}

/** Two keyspaces in which no command starts, because they are being swapped (database-swap.ts). */
export interface Closing {
  readonly keyspaces: readonly KeyspaceNumber[];
  /** A random number by which the node that runs the swap recognizes its closing. */
  readonly id: number;
  /** The epoch in which the keyspaces were closed. */
  readonly since: number;
}

export interface Voter {
  readonly member: MemberIndex;
  /** The voter's acceptor disk id (consensus/acceptor.ts); 0 in the first epoch. */
  readonly birth: number;
}

/**
 * A topology with the configured keyspaces. The first epoch is derived from the configuration and
 * has no placement or voters yet.
 */
export interface Topology extends Omit<AgreedTopology, 'placement' | 'voters'> {
  /**
   * The keyspaces in this node's configuration. Those without a record must be equal everywhere.
   */
  readonly keyspaces: readonly Keyspace[];
  readonly placement?: Placement | undefined;
  readonly voters?: readonly Voter[] | undefined;
}

/** Whether the migration is a cancellation, which may go on without some replicas of a slot. */
export function toleratesMissingReplicas({ placement }: AgreedTopology): boolean {
  return placement.moving !== undefined && !placement.moving.isOriginal;
}

export function numberOf({ id, number }: ClusterMember): number {
  return number ?? nodeNumberOf(id);
}

/** Returns the 21-bit number that identifies a node in its dots. 0 is reserved for "no node". */
export function nodeNumberOf(id: NodeId): number {
  return crc32(Buffer.from(id, 'latin1')) & NODE_NUMBER_MAX || 1;
}

/** Returns whether the node is a current member: it has neither left nor been declared lost. */
export function isPresent({ membership }: ClusterMember): boolean {
  return membership !== 'gone' && membership !== 'lost';
}

/** Returns whether the member owns slots, or will. */
export function isStaying({ membership = 'in' }: ClusterMember): boolean {
  return membership === 'in';
}

export function isStandby({ membership }: ClusterMember): boolean {
  return membership === 'standby';
}

/**
 * Returns whether a migration waits for the member to apply each topology. `appliedEpoch` is the
 * latest epoch that it has applied.
 */
export function isAwaited(member: ClusterMember, appliedEpoch: number): boolean {
  return isPresent(member) && appliedEpoch >= (member.awayIn ?? 0);
}

/** Returns the sorted names of the data centers that have a present member. */
export function listDataCenters(members: readonly ClusterMember[]): string[] {
  return [...new Set(members.filter(isPresent).map(({ dataCenter }) => dataCenter))].sort();
}

export function hasVoterMajority(
  { voters }: Pick<AgreedTopology, 'voters'>,
  isCounted: (member: MemberIndex) => boolean,
): boolean {
  return 2 * voters.filter(({ member }) => isCounted(member)).length > voters.length;
}
