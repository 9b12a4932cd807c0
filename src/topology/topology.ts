// The topology: the members of the cluster and the owner of each slot. It is a single value,
// numbered by its epoch, and identical on every node that has applied that epoch.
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

import type { UserRecord } from '../access/user.ts';
import { assert } from '../base/assert.ts';
import { crc32 } from '../base/checksum.ts';
import { KvorumError } from '../base/errors.ts';
import {
  type Address,
  type ClusterId,
  type KeyspaceNumber,
  type NodeId,
  SLOT_COUNT,
  type Slot,
} from '../base/ids.ts';
import { countMachines, machineOf } from '../base/process-names.ts';
import { OLDEST_RELEASE } from '../base/release.ts';
import { SlotSet, type SlotSpan, uniformSpans } from '../base/slot-set.ts';
import { NODE_NUMBER_MAX } from '../causality/dot.ts';
import type { MemberIndex } from '../protocol/addressing.ts';
import type { OtherSide } from '../protocol/cluster-view.ts';
import type { DiskState } from '../protocol/disk-state.ts';
import {
  cappedTo,
  findKeyspaceByNumber,
  haveSameLevels,
  type Keyspace,
} from '../protocol/keyspace.ts';
import { defaultRequirement } from '../protocol/quorum-requirement.ts';
import {
  computePreferenceLists,
  haveSameMembers,
  type PreferenceList,
  type PreferenceTable,
} from '../ring/preference-list.ts';
import type { Replication } from '../ring/replica-rule.ts';
import {
  isSameAssignment,
  listKeysOf,
  type Member,
  ownersIn,
  type SlotAssignment,
} from '../ring/ring.ts';
import { placeTokens } from '../ring/scattered/placement.ts';
import type { ConsumerRecord } from './consumer-records.ts';
import { copiesOf, type KeyspaceCopies } from './keyspace-copies.ts';
import {
  applyPins,
  applyRecords,
  type KeyspaceRecord,
  listDatabases,
  type PinnedQuorums,
} from './keyspace-records.ts';

/**
 * The states of a member. `in`: it owns slots, or will. `leaving`: its slots are migrating to other
 * members. `gone`: it has left. `lost`: an operator has declared it dead, and its messages are
 * ignored.
 */
export const MEMBERSHIPS = ['in', 'leaving', 'gone', 'lost'] as const;

export type Membership = (typeof MEMBERSHIPS)[number];

export interface ClusterMember extends Member {
  /** The configured name, such as `n1`. */
  readonly name: string;
  readonly clientAddress: Address;
  readonly httpAddress: Address;
  readonly peerAddress: Address;
  /** The node number used in dots and hints. By default it is derived from the id. */
  readonly number?: number | undefined;
  /** The member's state; `in` by default. */
  readonly membership?: Membership | undefined;
  /** For a gone or lost member, the highest incarnation in which it can have written. */
  readonly lastIncarnation?: number | undefined;
  /**
   * The epoch in which the member was marked as down during a migration. Until it has applied this
   * epoch, other nodes neither wait for it nor accept its requests. Its slots do not advance until
   * the mark is removed.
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
   * it stays gathered at any size. Release 0.3.0 ignores it.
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
  /** The lowest release that all members have run; OLDEST_RELEASE by default. It never falls. */
  readonly release?: number | undefined;
  /** Set in every topology that a release after 0.1.0 decides. */
  readonly hasTwoPhaseCommit?: true | undefined;
  /** The choices that the homes follow. A keyspace without a choice is partitioned. */
  readonly partitions?: readonly PartitionChoice[] | undefined;
  /**
   * The keyspaces that commands have defined. Undefined until all members were known to support
   * such records.
   */
  readonly definitions?: readonly KeyspaceRecord[] | undefined;
  readonly closing?: Closing | undefined;
  readonly consumers?: readonly ConsumerRecord[] | undefined;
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

const QUORUM_LETTERS = ['R', 'W'] as const;

type Members = readonly MemberIndex[];
const VOTERS_MAX = 5;
const NO_MEMBERS: Members = [];

export class PlacedTopology implements AgreedTopology {
  readonly clusterId: ClusterId;
  readonly epoch: number;
  readonly members: readonly ClusterMember[];
  /** The keyspaces in this node's configuration. */
  readonly local: readonly Keyspace[];
  readonly definitions: readonly KeyspaceRecord[] | undefined;
  readonly closing: Closing | undefined;
  readonly consumers: readonly ConsumerRecord[] | undefined;
  /** All keyspaces as they are defined, by a record or else by the configuration. */
  readonly configured: readonly Keyspace[];
  /** All keyspaces with the N, R and W that the current layout serves. */
  readonly keyspaces: readonly Keyspace[];
  /** The same without the dropped keyspaces, ordered by database number. */
  readonly served: readonly Keyspace[];
  readonly placement: Placement;
  readonly voters: readonly Voter[];
  readonly wanted: number | undefined;
  readonly copies: readonly KeyspaceCopies[];
  readonly users: readonly UserRecord[];
  readonly libraries: readonly string[];
  readonly release: number;
  readonly hasTwoPhaseCommit: true | undefined;
  readonly partitions: readonly PartitionChoice[] | undefined;
  /** The members that own slots, before or after the current migration. */
  readonly slotHolders: readonly MemberIndex[];
  /** Number of slots owned by each member, whether it is alive or not. */
  readonly slotCounts: readonly number[];
  /** All slots, grouped into spans with the same stage and the same old and next replicas. */
  readonly spans: readonly SlotSpan[];
  readonly #layout: Layout;
  readonly #next: Layout | undefined;
  readonly #stages: Uint8Array | undefined;
  /** The values of ledSince(), by keyspace number and slot. */
  readonly #ledSince: readonly Uint32Array[] | undefined;
  readonly #downMembers: Members;
  /**
   * Cache for heldBy(), by keyspace and member. Keyspaces with identical placement share an entry.
   */
  readonly #held: SlotSet[][] = [];
  /** Cache for holders(). Slots with the same old and next primaries share one array. */
  readonly #holders = new Map<Members, Map<Members, Members>>();
  /** Cache for holders() of slots that keep their primaries but change R or W. */
  readonly #sameHolders = new Map<Members, Members>();

  /**
   * Computes the placement of a topology. Throws PLACEMENT_IMPOSSIBLE if the members cannot form a
   * ring, and LEVEL_IMPOSSIBLE if the replicas of a keyspace cannot meet its consistency level.
   *
   * `before` is the node's previous topology. Most migration steps change no owner, so its
   * preference lists can be reused.
   */
  constructor(topology: Topology, before?: PlacedTopology) {
    const { clusterId, definitions, epoch, keyspaces: local, placement } = topology;
    const isSame =
      local === before?.local && JSON.stringify(definitions) === JSON.stringify(before.definitions);
    const keyspaces = isSame ? before.configured : applyRecords(local, definitions);
    this.local = local;
    this.definitions = definitions;
    this.closing = topology.closing;
    this.clusterId = clusterId;
    this.epoch = epoch;
    this.configured = keyspaces;
    this.wanted = topology.wanted;
    this.users = topology.users ?? [];
    this.consumers = topology.consumers;
    this.libraries = topology.libraries ?? [];
    this.release = topology.release ?? OLDEST_RELEASE;
    this.hasTwoPhaseCommit = topology.hasTwoPhaseCommit;
    this.partitions = topology.partitions;
    this.copies = topology.copies ?? copiesOf(keyspaces);
    this.members =
      placement === undefined
        ? [...topology.members].sort((a, b) => (a.id < b.id ? -1 : 1))
        : topology.members;
    rejectDuplicateNumbers(this.members);
    this.placement = placement ?? { owners: assignInitialOwners(this.members, keyspaces) };
    const { owners, moving } = this.placement;
    const layoutOf = (each: Placement) => {
      const known = before?.layouts.find((layout) => layout.matches(this.members, each, keyspaces));
      return known ?? new Layout(this.members, each, keyspaces);
    };
    this.#layout = layoutOf(this.placement);
    this.#next = moving && layoutOf(moving);
    this.#stages = moving?.stages;
    const keys = listKeysOf(this.placement);
    this.spans = moving
      ? uniformSpans(keys, listKeysOf(moving), moving.stages)
      : uniformSpans(keys);
    this.#downMembers = [...this.members.keys()].filter((member) => this.isUnreachable(member));
    this.keyspaces = this.#layout.keyspaces;
    this.served = listDatabases(this.keyspaces);
    this.voters =
      topology.voters ?? chooseVoters(this.members).map((member) => ({ member, birth: 0 }));
    const slotHolders = ownersIn(owners);
    const slotCounts = this.members.map(() => 0);
    for (const { fromSlot, toSlot } of this.spans) {
      const owner = this.#ringLayout(fromSlot).owners[fromSlot] as number;
      slotCounts[owner] = (slotCounts[owner] as number) + toSlot + 1 - fromSlot;
      if (moving !== undefined) slotHolders.add(moving.owners[fromSlot] as number);
    }
    this.slotHolders = [...slotHolders];
    this.slotCounts = slotCounts;
    this.#ledSince = moving && this.#computeLedSince(before);
  }

  /**
   * Returns a keyspace with N, R and W capped for the primaries of `slot`. Throws NO_SUCH_KEYSPACE.
   */
  keyspace(number: KeyspaceNumber, slot?: Slot): Keyspace {
    const layout = slot === undefined ? this.#layout : this.#readLayout(number, slot);
    return layout.keyspace(number);
  }

  /** Returns the members that coordinate the slot's requests and serve its reads. */
  primaries(keyspace: Keyspace, slot: Slot): readonly MemberIndex[] {
    return this.#readLayout(keyspace.number, slot).tableOf(keyspace).primaries(slot);
  }

  fallbacks(keyspace: Keyspace, slot: Slot): readonly MemberIndex[] {
    return this.#readLayout(keyspace.number, slot).tableOf(keyspace).fallbacks(slot);
  }

  stageOf(number: KeyspaceNumber, slot: Slot): number {
    if (this.#stages === undefined) return RESTING;
    return this.#stages[this.movesAsOne(number) ? 0 : slot] as number;
  }

  isFilling({ number }: Keyspace, slot: Slot): boolean {
    return this.stageOf(number, slot) === FILLING;
  }

  /**
   * Whether the keyspace is unpartitioned in all layouts, so its slots have the stage of slot 0.
   */
  movesAsOne(number: KeyspaceNumber): boolean {
    if (this.#layout.homes[number] === undefined) return false;
    return this.#next === undefined || this.#next.homes[number] !== undefined;
  }

  /** Whether the current migration changes R or W of the keyspace. */
  changesLevels(number: KeyspaceNumber): boolean {
    const next = this.#next?.keyspace(number);
    return next !== undefined && !haveSameLevels(this.#layout.keyspace(number), next);
  }

  has(number: number): boolean {
    return this.#layout.has(number);
  }

  /**
   * Returns the epoch since which a migrating slot has had its current set of primaries, as far as
   * this node has observed; 0 if it had them before the migration. Cancelling a plan does not
   * change a slot's current primaries.
   */
  ledSince({ number }: Keyspace, slot: Slot): number {
    return this.#ledSince?.[number]?.[slot] ?? 0;
  }

  #computeLedSince(before: PlacedTopology | undefined): Uint32Array[] {
    const byTwins = new Map<string, Uint32Array>();
    const byNumber: Uint32Array[] = [];
    const known = before === undefined ? [] : (before.#ledSince ?? []);
    for (const keyspace of this.keyspaces) {
      const { number } = keyspace;
      const earlier = known[number];
      const history = earlier && known.indexOf(earlier);
      const previous = before?.has(number) ? before : undefined;
      const twins = `${this.twinOf(number)} ${previous?.twinOf(number)} ${history}`;
      const since = byTwins.get(twins) ?? this.#ledSinceIn(keyspace, previous, earlier);
      byTwins.set(twins, since);
      byNumber[number] = since;
    }
    return byNumber;
  }

  #ledSinceIn(
    keyspace: Keyspace,
    before: PlacedTopology | undefined,
    earlier: Uint32Array | undefined,
  ): Uint32Array {
    const since = new Uint32Array(SLOT_COUNT).fill(this.epoch);
    if (before === undefined) return since;
    const firsts = new Set([...before.spans, ...this.spans].map(({ fromSlot }) => fromSlot));
    const starts = [...firsts].sort((a, b) => a - b);
    for (const [at, from] of starts.entries()) {
      const end = starts[at + 1] ?? SLOT_COUNT;
      if (!haveSameMembers(before.primaries(keyspace, from), this.primaries(keyspace, from)))
        continue;
      if (earlier === undefined) since.fill(0, from, end);
      else since.set(earlier.subarray(from, end), from);
    }
    return since;
  }

  /**
   * Returns whether the member is marked as down, so that slots which it does not hold can migrate
   * without it.
   */
  isUnreachable(member: MemberIndex): boolean {
    const known = this.members[member];
    return known?.awayIn !== undefined && isPresent(known);
  }

  /** Returns the members marked as down that block the slot's migration. */
  blockingMembers(slot: Slot): readonly MemberIndex[] {
    if (this.#downMembers.length === 0 || this.#next === undefined) return NO_MEMBERS;
    const involved = this.configured.flatMap((keyspace) => {
      if (slot !== 0 && this.movesAsOne(keyspace.number)) return [];
      const sides = this.layouts.map((layout) => layout.tableOf(keyspace).primaries(slot));
      const isSame = new Set(sides.map(String)).size === 1 && !this.changesLevels(keyspace.number);
      return isSame ? [] : sides.flat();
    });
    return this.#downMembers.filter((member) => involved.includes(member));
  }

  /**
   * Returns the slot's primaries and the capped keyspace on the other side of its migration, if it
   * is migrating.
   */
  otherSide(keyspace: Keyspace, slot: Slot): OtherSide | undefined {
    return this.#otherLayout(keyspace.number, slot)?.sideOf(keyspace, slot);
  }

  /**
   * Returns the natural and pending replicas of the slot, which must all receive its writes. The
   * result is the same array as primaries() only if no other side has different members or quorums.
   */
  holders(keyspace: Keyspace, slot: Slot): readonly MemberIndex[] {
    const primaries = this.primaries(keyspace, slot);
    const others = this.#otherLayout(keyspace.number, slot)?.tableOf(keyspace).primaries(slot);
    if (others === undefined) return primaries;
    let known = this.#holders.get(primaries);
    if (known === undefined) {
      known = new Map();
      this.#holders.set(primaries, known);
    }
    let holders = known.get(others);
    if (holders === undefined) {
      const added = others.filter((member) => !primaries.includes(member));
      const areSame = added.length === 0 && others.length === primaries.length;
      holders = areSame ? primaries : [...primaries, ...added];
      known.set(others, holders);
    }
    if (holders !== primaries || !this.changesLevels(keyspace.number)) return holders;
    if (!this.#sameHolders.has(primaries)) this.#sameHolders.set(primaries, [...primaries]);
    return this.#sameHolders.get(primaries) as Members;
  }

  /** Returns the first keyspace with the same replicas and handovers in every slot. */
  twinOf(number: KeyspaceNumber): KeyspaceNumber {
    const own = this.keyspace(number);
    const twin = this.keyspaces.find((each) => {
      if (this.changesLevels(each.number) !== this.changesLevels(number)) return false;
      return this.layouts.every((layout) => layout.tableOf(each) === layout.tableOf(own));
    });
    return twin?.number ?? number;
  }

  /** Returns the slots that match a predicate; see ClusterView.slotsWhere(). */
  slotsWhere(predicate: (slot: Slot) => boolean): SlotSet {
    return SlotSet.ofSpans(this.spans.filter(({ fromSlot }) => predicate(fromSlot)));
  }

  /** Returns the slots of which the member is a natural or pending replica. */
  heldBy(keyspace: Keyspace, member: MemberIndex): SlotSet {
    const { number } = keyspace;
    if (!this.has(number)) return SlotSet.NONE;
    const held = (this.#held[number] ??= this.#held[this.twinOf(number)] ??= []);
    held[member] ??= this.slotsWhere((slot) => this.holders(keyspace, slot).includes(member));
    return held[member];
  }

  /** The active layouts: one, or two during a migration. */
  get layouts(): readonly Layout[] {
    return this.#next === undefined ? [this.#layout] : [this.#layout, this.#next];
  }

  #otherLayout(number: KeyspaceNumber, slot: Slot): Layout | undefined {
    const stage = this.stageOf(number, slot);
    if (stage === FILLING) return this.#next;
    return stage === SWITCHING ? this.#layout : undefined;
  }

  #readLayout(number: KeyspaceNumber, slot: Slot): Layout {
    return this.stageOf(number, slot) >= SWITCHING ? (this.#next as Layout) : this.#layout;
  }

  /** Returns the layout by which partitioned keyspaces read the slot. */
  #ringLayout(slot: Slot): Layout {
    return (this.#stages?.[slot] ?? RESTING) >= SWITCHING ? (this.#next as Layout) : this.#layout;
  }
}

/** The primaries and fallbacks of all slots, derived from one side of a placement. */
export class Layout implements SlotAssignment {
  readonly owners: Uint16Array;
  readonly copysets: SlotAssignment['copysets'];
  readonly homes: Homes;
  readonly #quorums: PinnedQuorums;
  /** The keyspaces, with N, R and W capped to what these owners can serve. */
  readonly keyspaces: readonly Keyspace[];
  /**
   * Preference tables by keyspace number. Keyspaces with the same replication factor and the same
   * home share a table.
   */
  readonly #tables: PreferenceTable[] = [];
  /** The tables that the keyspaces would have if they were partitioned. */
  readonly #ringTables: PreferenceTable[] = [];
  readonly #byNumber: Keyspace[] = [];
  /**
   * Cache for sideOf(), by keyspace number and primaries, because every write to a migrating slot
   * calls it.
   */
  readonly #sides: Map<readonly MemberIndex[], OtherSide>[] = [];
  readonly #configured: readonly Keyspace[];
  /** The members that own slots, by index. */
  readonly #owning = new Map<MemberIndex, ClusterMember>();

  constructor(
    members: readonly ClusterMember[],
    { owners, copysets, homes = {}, quorums = {} }: Placement,
    keyspaces: readonly Keyspace[],
  ) {
    this.#quorums = quorums;
    this.owners = owners;
    this.copysets = copysets;
    this.homes = homes;
    this.#configured = keyspaces;
    for (const index of [...ownersIn(owners)].sort((a, b) => a - b)) {
      const member = members[index];
      if (member !== undefined) this.#owning.set(index, member);
    }
    const pinned = keyspaces.map((keyspace) => applyPins(keyspace, quorums));
    this.keyspaces = keyspacesFor([...this.#owning.values()], pinned);
    const known = new Map<string, PreferenceTable>();
    for (const keyspace of this.keyspaces) {
      const { number, n, copies = n } = keyspace;
      const name = JSON.stringify(copies);
      const ring =
        known.get(name) ?? computePreferenceLists({ epoch: 1, members, owners, copysets }, copies);
      const home = homes[number];
      const table =
        home === undefined ? ring : (known.get(`${name} ${home}`) ?? ring.gatheredAt(home, this));
      known.set(name, ring).set(`${name} ${home}`, table);
      this.#ringTables[number] = ring;
      this.#tables[number] = table;
      this.#byNumber[number] = keyspace;
      this.#sides[number] = new Map();
    }
  }

  /**
   * Returns whether these members, this placement and these keyspaces would produce this layout.
   */
  matches(
    members: readonly ClusterMember[],
    { owners, copysets, homes = {}, quorums = {} }: Placement,
    keyspaces: readonly Keyspace[],
  ): boolean {
    const own = JSON.stringify([this.homes, this.#quorums]);
    if (JSON.stringify([homes, quorums]) !== own) return false;
    if (keyspaces !== this.#configured || !isSameAssignment({ owners, copysets }, this))
      return false;
    return [...this.#owning].every(([index, member]) => hasSamePlacement(members[index], member));
  }

  has(number: number): boolean {
    return this.#byNumber[number] !== undefined;
  }

  /** Returns the capped keyspace. Throws NO_SUCH_KEYSPACE. */
  keyspace(number: KeyspaceNumber): Keyspace {
    return this.#byNumber[number] ?? findKeyspaceByNumber(this.keyspaces, number);
  }

  /** Returns the capped keyspace and the slot's primaries in this layout. */
  sideOf({ number }: Keyspace, slot: Slot): OtherSide {
    const primaries = (this.#tables[number] as PreferenceTable).primaries(slot);
    const sides = this.#sides[number] as Map<readonly MemberIndex[], OtherSide>;
    let side = sides.get(primaries);
    if (side === undefined) {
      side = { keyspace: this.keyspace(number), primaries };
      sides.set(primaries, side);
    }
    return side;
  }

  tableOf({ number }: Keyspace): PreferenceTable {
    return this.#tables[number] as PreferenceTable;
  }

  ringTableOf({ number }: Keyspace): PreferenceTable {
    return this.#ringTables[number] as PreferenceTable;
  }

  /** Returns the distinct preference lists, which are far fewer than the slots. */
  listsOf(keyspace: Keyspace): readonly PreferenceList[] {
    return this.tableOf(keyspace).lists;
  }
}

/** Returns whether two members have the same id, capacity and location. */
function hasSamePlacement(member: ClusterMember | undefined, other: ClusterMember): boolean {
  if (member?.id !== other.id || member.capacity !== other.capacity) return false;
  const { dataCenter, host, rack } = member;
  return dataCenter === other.dataCenter && host === other.host && rack === other.rack;
}

/** Returns the keyspaces with N, R and W capped to what these members can serve. */
function keyspacesFor(
  members: readonly ClusterMember[],
  configured: readonly Keyspace[],
): readonly Keyspace[] {
  const hosts = new Set(members.map((member) => member.host)).size;
  const dataCenters = [...new Set(members.map((member) => member.dataCenter))];
  const keyspaces = configured.map((each) => cappedTo(each, hosts, dataCenters));
  for (const each of keyspaces) {
    for (const home of dataCenters)
      for (const letter of QUORUM_LETTERS) defaultRequirement(each, letter, home);
  }
  return keyspaces;
}

/**
 * Returns the replication factor for which a scattered ring is balanced: the highest of any
 * keyspace, because it puts the most load on nodes.
 */
export function balancedCopies(keyspaces: readonly Keyspace[]): Replication {
  const most = keyspaces.reduce((a, b) => (b.n > a.n ? b : a));
  return most.copies ?? most.n;
}

function assignInitialOwners(
  members: readonly ClusterMember[],
  keyspaces: readonly Keyspace[],
): Uint16Array {
  const n = balancedCopies(keyspacesFor(members, keyspaces));
  return placeTokens(members, { n }).owners;
}

export function numberOf({ id, number }: ClusterMember): number {
  return number ?? nodeNumberOf(id);
}

/** Returns the 21-bit number that identifies a node in its dots. 0 is reserved for "no node". */
export function nodeNumberOf(id: NodeId): number {
  return crc32(Buffer.from(id, 'latin1')) & NODE_NUMBER_MAX || 1;
}

/** Returns whether the node is a current member: it has neither left nor been declared lost. */
export function isPresent({ membership = 'in' }: ClusterMember): boolean {
  return membership === 'in' || membership === 'leaving';
}

/**
 * Returns whether a migration waits for the member to apply each topology. `appliedEpoch` is the
 * latest epoch that it has applied.
 */
export function isAwaited(member: ClusterMember, appliedEpoch: number): boolean {
  return isPresent(member) && appliedEpoch >= (member.awayIn ?? 0);
}

function rejectDuplicateNumbers(members: readonly ClusterMember[]): void {
  const byNumber = new Map<number, ClusterMember>();
  for (const member of members) {
    const twin = byNumber.get(numberOf(member));
    byNumber.set(numberOf(member), member);
    if (twin === undefined) continue;
    const why =
      `the nodes "${member.name}" and "${twin.name}" have the same node number, which ` +
      'identifies their writes';
    throw new KvorumError('PLACEMENT_IMPOSSIBLE', why, 'Rename one of the two nodes.');
  }
}

/**
 * Chooses the voters for the next topology: an odd number, at most five. They are spread over data
 * centers, racks and hosts as far as possible, so that no single failure takes out a majority.
 * Leaving members are chosen only if too few others are eligible. A machine with several processes
 * has one vote, because its processes fail together.
 */
export function chooseVoters(
  members: readonly ClusterMember[],
  isEligible: (member: MemberIndex) => boolean = () => true,
): readonly MemberIndex[] {
  const able = members.flatMap((member, index) => {
    return isPresent(member) && isEligible(index) ? [{ member, index }] : [];
  });
  const byMachine = Map.groupBy(able, ({ member }) => machineOf(member.name));
  const eligible = [...byMachine.values()].flatMap((processes) => processes.slice(0, 1));
  assert(eligible.length > 0, 'a cluster must have at least one member that can vote');
  const staying = members.filter((member) => !isLeaving(member) && isPresent(member));
  const most = Math.max(1, Math.min(VOTERS_MAX, countMachines(staying), eligible.length));
  const count = most - (most % 2 === 0 ? 1 : 0);
  const voters: MemberIndex[] = [];
  const seen = new Map<string, number>();
  const penalties = (member: ClusterMember) => {
    const { dataCenter, rack, host } = member;
    const locations = [dataCenter, `${dataCenter}\n${rack}`, `${dataCenter}\n${rack}\n${host}`];
    return [isLeaving(member) ? 1 : 0, ...locations.map((location) => seen.get(location) ?? 0)];
  };
  while (voters.length < count) {
    const open = eligible.filter(({ index }) => !voters.includes(index));
    const next = open.reduce((a, b) => {
      return isLess(penalties(b.member), penalties(a.member)) ? b : a;
    });
    voters.push(next.index);
    const { dataCenter, rack, host } = next.member;
    for (const location of [
      dataCenter,
      `${dataCenter}\n${rack}`,
      `${dataCenter}\n${rack}\n${host}`,
    ]) {
      seen.set(location, (seen.get(location) ?? 0) + 1);
    }
  }
  return voters.sort((a, b) => a - b);
}

function isLeaving({ membership }: ClusterMember): boolean {
  return membership === 'leaving';
}

/** Compares lists of numbers by their first difference. */
function isLess(a: readonly number[], b: readonly number[]): boolean {
  const at = a.findIndex((value, index) => value !== b[index]);
  return at >= 0 && (a[at] as number) < (b[at] as number);
}
