// Answers which members serve a slot in one epoch. During a migration, the stage of the slot
// (topology.ts) selects the old layout, the next layout or both. Every request asks, so the answers
// are computed once for each epoch, and slots with the same replicas get the same arrays.

import { KvorumError } from '../../base/errors.ts';
import { type ClusterId, type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import { UNNUMBERED_RELEASE } from '../../base/release.ts';
import { commonSpans, SlotSet, type SlotSpan, uniformSpans } from '../../base/slot-set.ts';
import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import type { OtherSide } from '../../dynamo/protocol/cluster-view.ts';
import { haveSameLevels, type Keyspace } from '../../dynamo/protocol/keyspace.ts';
import { haveSameMembers } from '../../dynamo/ring/preference-list.ts';
import { listKeysOf, ownersIn } from '../../dynamo/ring/ring.ts';
import type { UserRecord } from '../../parts/access/user.ts';
import type { ConsumerRecord } from './consumer-records.ts';
import type { IndexRecord } from './index-records.ts';
import { copiesOf, type KeyspaceCopies } from './keyspace-copies.ts';
import { applyRecords, type KeyspaceRecord, listDatabases } from './keyspace-records.ts';
import { assignInitialOwners, Layout } from './layout.ts';
import { canMigrateWithout } from './missing-replicas.ts';
import {
  type AgreedTopology,
  type Closing,
  type ClusterMember,
  FILLING,
  isPresent,
  numberOf,
  type PartitionChoice,
  type Placement,
  RESTING,
  SWITCHING,
  type Topology,
  toleratesMissingReplicas,
  type Voter,
} from './topology.ts';
import { chooseVoters } from './voters.ts';

type Members = readonly MemberIndex[];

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
  readonly indexes: readonly IndexRecord[] | undefined;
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
  readonly slotOwners: readonly MemberIndex[];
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
  /** Cache for replicas(). Slots with the same old and next primaries share one array. */
  readonly #replicas = new Map<Members, Map<Members, Members>>();
  /** Cache for replicas() of slots that keep their primaries but change R or W. */
  readonly #sameReplicas = new Map<Members, Members>();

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
    this.indexes = topology.indexes;
    this.libraries = topology.libraries ?? [];
    this.release = topology.release ?? UNNUMBERED_RELEASE;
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
    const slotOwners = ownersIn(owners);
    const slotCounts = this.members.map(() => 0);
    for (const { fromSlot, toSlot } of this.spans) {
      const owner = this.#ringLayout(fromSlot).owners[fromSlot] as number;
      slotCounts[owner] = (slotCounts[owner] as number) + toSlot + 1 - fromSlot;
      if (moving !== undefined) slotOwners.add(moving.owners[fromSlot] as number);
    }
    this.slotOwners = [...slotOwners];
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
    for (const { fromSlot: from, toSlot } of commonSpans(before.spans, this.spans)) {
      const end = toSlot + 1;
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
      return isSame || !this.isHeldUp(keyspace, slot) ? [] : sides.flat();
    });
    return this.#downMembers.filter((member) => involved.includes(member));
  }

  /** Whether the slot has a replica that is marked as down, and cannot migrate without it. */
  isHeldUp(keyspace: Keyspace, slot: Slot): boolean {
    const isInvolved = this.layouts.some((layout) => {
      const primaries = layout.tableOf(keyspace).primaries(slot);
      return this.#downMembers.some((member) => primaries.includes(member));
    });
    return isInvolved && !this.migratesWithout(NO_MEMBERS, keyspace, slot);
  }

  /** Whether the slot migrates without these members, and those that are down or lost. */
  migratesWithout(members: Members, keyspace: Keyspace, slot: Slot): boolean {
    if (!toleratesMissingReplicas(this)) return false;
    const memberAt = (index: MemberIndex) => this.members[index] as ClusterMember;
    const isMissing = (index: MemberIndex) => {
      return members.includes(index) || this.isUnreachable(index) || !isPresent(memberAt(index));
    };
    const sides = this.layouts.map((layout) => layout.sideOf(keyspace, slot));
    const locations = { dataCenterOf: (index: MemberIndex) => memberAt(index).dataCenter };
    return canMigrateWithout(isMissing, sides, locations);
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
  replicas(keyspace: Keyspace, slot: Slot): readonly MemberIndex[] {
    const primaries = this.primaries(keyspace, slot);
    const others = this.#otherLayout(keyspace.number, slot)?.tableOf(keyspace).primaries(slot);
    if (others === undefined) return primaries;
    let known = this.#replicas.get(primaries);
    if (known === undefined) {
      known = new Map();
      this.#replicas.set(primaries, known);
    }
    let replicas = known.get(others);
    if (replicas === undefined) {
      const added = others.filter((member) => !primaries.includes(member));
      const areSame = added.length === 0 && others.length === primaries.length;
      replicas = areSame ? primaries : [...primaries, ...added];
      known.set(others, replicas);
    }
    if (replicas !== primaries || !this.changesLevels(keyspace.number)) return replicas;
    return this.#sameReplicas.getOrInsertComputed(primaries, () => [...primaries]);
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
    held[member] ??= this.slotsWhere((slot) => this.replicas(keyspace, slot).includes(member));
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
