// The topology: the members of the cluster, and which of them own each slot. It is one value with a
// number, its epoch, and the same on every node that has taken that epoch.
//
// Members are appended and never removed, so a MemberIndex means the same for ever. The first
// topology follows from the configured list of members; each later one is decided by the voters
// that the one before names (consensus/).
//
// While members join or leave, slots move from one layout to another, each in three steps. A slot
// takes a step only after all nodes that hold it have taken the step before, so reads of one step
// need to meet only the writes of the same step and of its neighbours:
//
//   stage        reads and coordinates    writes need
//   0 resting    R of the old primaries   W of the old primaries
//   1 filling    R of the old primaries   W of the old and W of the next primaries
//   2 switching  R of the next primaries  W of the old and W of the next primaries
//   3 arrived    R of the next primaries  W of the next primaries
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
import { evenSpans, SlotSet, type SlotSpan } from '../base/slot-set.ts';
import { NODE_NUMBER_MAX } from '../causality/dot.ts';
import type { MemberIndex } from '../protocol/addressing.ts';
import type { OtherSide } from '../protocol/cluster-view.ts';
import { cappedTo, type Keyspace, keyspaceNumbered } from '../protocol/keyspace.ts';
import { usualRequirement } from '../protocol/quorum-requirement.ts';
import { placeTokens } from '../ring/placement.ts';
import {
  type PreferenceList,
  type PreferenceTable,
  preferenceLists,
} from '../ring/preference-list.ts';
import type { Replication } from '../ring/replica-rule.ts';
import { type Member, ownersIn } from '../ring/ring.ts';
import { copiesOf, type KeyspaceCopies } from './keyspace-copies.ts';

/**
 * `in`: it owns slots, or will. `leaving`: its slots move to others. `gone`: it has left. `lost`:
 * an operator has declared it dead, and nobody listens to it any more.
 */
export const MEMBERSHIPS = ['in', 'leaving', 'gone', 'lost'] as const;

export type Membership = (typeof MEMBERSHIPS)[number];

export interface ClusterMember extends Member {
  /** The configured name, such as `n1`. */
  readonly name: string;
  readonly clientAddress: Address;
  readonly httpAddress: Address;
  readonly peerAddress: Address;
  /** Its number in dots and hints; by default it follows from the id. */
  readonly number?: number | undefined;
  /** By default `in`. */
  readonly membership?: Membership | undefined;
  /**
   * Of a member that is gone or lost: all that it has written, it wrote in this incarnation or
   * before.
   */
  readonly lastIncarnation?: number | undefined;
  /**
   * Of a member that was down while slots moved: until it has taken this epoch, nobody waits for
   * it or takes its requests. Slots that it holds do not go on before the mark is removed.
   */
  readonly awayIn?: number | undefined;
  /** What its configuration said when an operator gave it the capacity that it has. */
  readonly configuredCapacity?: number | undefined;
  /** Of a member with hot slots; see relief.ts. */
  readonly relief?: Relief | undefined;
}

/** Where a node can be reached. */
export type Addresses = Pick<ClusterMember, 'clientAddress' | 'httpAddress' | 'peerAddress'>;

export interface Relief {
  /** By how much its capacity counts less, from 0 to 1. */
  readonly share: number;
  /** The hot slots, which it should keep. */
  readonly slots: readonly number[];
}

export const RESTING = 0;
export const FILLING = 1;
export const SWITCHING = 2;
export const ARRIVED = 3;

/** Who owns the slots, as indices in the list of members. */
export interface Placement {
  readonly owners: Uint16Array;
  /** The owners to which slots move, with the stage of each slot, if any do. */
  readonly moving?: Moving | undefined;
}

export interface Moving {
  readonly owners: Uint16Array;
  readonly stages: Uint8Array;
}

/** What the voters of one epoch decide for the next. */
export interface AgreedTopology {
  readonly clusterId: ClusterId;
  readonly epoch: number;
  readonly members: readonly ClusterMember[];
  readonly placement: Placement;
  /** The members that decide the next topology. */
  readonly voters: readonly Voter[];
  /** As configured when the topology was decided. */
  readonly copies?: readonly KeyspaceCopies[] | undefined;
  /** How many nodes there should be; undefined if their number does not follow the traffic. */
  readonly wanted?: number | undefined;
  /** Users of clients, as far as the cluster has decided about them. */
  readonly users?: readonly UserRecord[] | undefined;
  /** Libraries of functions (FUNCTION LOAD) as they were sent, one character for each byte. */
  readonly libraries?: readonly string[] | undefined;
}

export interface Voter {
  readonly member: MemberIndex;
  /** Tells its directory from others (consensus/acceptor.ts); 0 in the first epoch. */
  readonly birth: number;
}

/** Without placement and voters in the first epoch, which follows from the configuration. */
export interface Topology extends Omit<AgreedTopology, 'placement' | 'voters'> {
  /** As configured on this node, which must be the same on every node. */
  readonly keyspaces: readonly Keyspace[];
  readonly placement?: Placement | undefined;
  readonly voters?: readonly Voter[] | undefined;
}

const LETTERS = ['R', 'W'] as const;

type Members = readonly MemberIndex[];
const VOTERS_MAX = 5;
const NOBODY: Members = [];

export class PlacedTopology implements AgreedTopology {
  readonly clusterId: ClusterId;
  readonly epoch: number;
  readonly members: readonly ClusterMember[];
  readonly configured: readonly Keyspace[];
  /** The configured keyspaces, with N, R and W limited to what the present owners can serve. */
  readonly keyspaces: readonly Keyspace[];
  readonly placement: Placement;
  readonly voters: readonly Voter[];
  readonly wanted: number | undefined;
  readonly copies: readonly KeyspaceCopies[];
  readonly users: readonly UserRecord[];
  readonly libraries: readonly string[];
  /** The members that have slots, on either side of a move. */
  readonly slotHolders: readonly MemberIndex[];
  /** Number of slots owned by each member, whether it is alive or not. */
  readonly slotCounts: readonly number[];
  /** All slots, in spans with the same stage and the same owners on both sides of a move. */
  readonly spans: readonly SlotSpan[];
  readonly #layout: Layout;
  readonly #next: Layout | undefined;
  readonly #stages: Uint8Array | undefined;
  /** See ledSince(). */
  readonly #ledSince: Uint32Array | undefined;
  readonly #away: Members;
  /** See heldBy(); by keyspace, then by member. Twins share their list. */
  readonly #held: SlotSet[][] = [];
  /** Slots with the same primaries on both sides share the array of their holders. */
  readonly #holders = new Map<Members, Map<Members, Members>>();

  /**
   * Throws PLACEMENT_IMPOSSIBLE if the members cannot form a ring, and LEVEL_IMPOSSIBLE if the
   * copies of a keyspace cannot meet its consistency level.
   *
   * `before` is one that the node has followed: most steps of a move change no owner, so that the
   * preference lists need not be computed again.
   */
  constructor(topology: Topology, before?: PlacedTopology) {
    const { clusterId, epoch, keyspaces, placement } = topology;
    this.clusterId = clusterId;
    this.epoch = epoch;
    this.configured = keyspaces;
    this.wanted = topology.wanted;
    this.users = topology.users ?? [];
    this.libraries = topology.libraries ?? [];
    this.copies = topology.copies ?? copiesOf(keyspaces);
    this.members =
      placement === undefined
        ? [...topology.members].sort((a, b) => (a.id < b.id ? -1 : 1))
        : topology.members;
    refuseTwins(this.members);
    this.placement = placement ?? { owners: dealtAmong(this.members, keyspaces) };
    const { owners, moving } = this.placement;
    const layoutOf = (each: Uint16Array) => {
      const known = before?.layouts.find((layout) => layout.isOf(this.members, each, keyspaces));
      return known ?? new Layout(this.members, each, keyspaces);
    };
    this.#layout = layoutOf(owners);
    this.#next = moving && layoutOf(moving.owners);
    this.#stages = moving?.stages;
    this.spans = moving ? evenSpans(owners, moving.owners, moving.stages) : evenSpans(owners);
    this.#ledSince = moving && this.#sinceWhen(before);
    this.#away = [...this.members.keys()].filter((member) => this.isAway(member));
    this.keyspaces = this.#layout.keyspaces;
    this.voters =
      topology.voters ?? votersAmong(this.members).map((member) => ({ member, birth: 0 }));
    const slotHolders = ownersIn(owners);
    const slotCounts = this.members.map(() => 0);
    for (const { fromSlot, toSlot } of this.spans) {
      const owner = this.#readLayout(fromSlot).owners[fromSlot] as number;
      slotCounts[owner] = (slotCounts[owner] as number) + toSlot + 1 - fromSlot;
      if (moving !== undefined) slotHolders.add(moving.owners[fromSlot] as number);
    }
    this.slotHolders = [...slotHolders];
    this.slotCounts = slotCounts;
  }

  /** As limited for the primaries of `slot`. Throws NO_SUCH_KEYSPACE. */
  keyspace(number: KeyspaceNumber, slot?: Slot): Keyspace {
    const layout = slot === undefined ? this.#layout : this.#readLayout(slot);
    return layout.keyspace(number);
  }

  /** The members that coordinate requests of the slot and answer its reads. */
  primaries(keyspace: Keyspace, slot: Slot): readonly MemberIndex[] {
    return this.#readLayout(slot).tableOf(keyspace).primaries(slot);
  }

  fallbacks(keyspace: Keyspace, slot: Slot): readonly MemberIndex[] {
    return this.#readLayout(slot).tableOf(keyspace).fallbacks(slot);
  }

  stageOf(slot: Slot): number {
    return this.#stages?.[slot] ?? RESTING;
  }

  isFilling(slot: Slot): boolean {
    return this.stageOf(slot) === FILLING;
  }

  /**
   * The epoch since which a slot that moves has had its primaries, as far as this node has followed
   * the move; 0 if it had them before. A plan that is cancelled leaves each slot with those it has.
   */
  ledSince(slot: Slot): number {
    return this.#ledSince?.[slot] ?? 0;
  }

  #sinceWhen(before: PlacedTopology | undefined): Uint32Array {
    const since = new Uint32Array(SLOT_COUNT).fill(this.epoch);
    if (before === undefined) return since;
    for (const layout of this.layouts) {
      const readBy = (each: PlacedTopology) =>
        each.slotsWhere((slot) => each.#readLayout(slot) === layout);
      for (const { fromSlot, toSlot } of readBy(before).intersection(readBy(this)).spans()) {
        if (before.#ledSince === undefined) since.fill(0, fromSlot, toSlot + 1);
        else since.set(before.#ledSince.subarray(fromSlot, toSlot + 1), fromSlot);
      }
    }
    return since;
  }

  /** Whether others do not wait for the member, so that slots which it does not hold can move. */
  isAway(member: MemberIndex): boolean {
    const known = this.members[member];
    return known?.awayIn !== undefined && isPresent(known);
  }

  /** Members that are away, and without which the slot cannot go on to its next primaries. */
  holdingUp(slot: Slot): readonly MemberIndex[] {
    if (this.#away.length === 0 || this.#next === undefined) return NOBODY;
    const involved = this.configured.flatMap((keyspace) => {
      const sides = this.layouts.map((layout) => layout.tableOf(keyspace).primaries(slot));
      return new Set(sides.map(String)).size === 1 ? [] : sides.flat();
    });
    return this.#away.filter((member) => involved.includes(member));
  }

  /** The other side of a move: the keyspace as limited there, and its primaries of the slot. */
  otherSide(keyspace: Keyspace, slot: Slot): OtherSide | undefined {
    return this.#otherLayout(slot)?.sideOf(keyspace, slot);
  }

  /**
   * The members that must get the writes of the slot: its primaries, on both sides of a move. The
   * list is that of primaries() itself only if both sides have the same members.
   */
  holders(keyspace: Keyspace, slot: Slot): readonly MemberIndex[] {
    const primaries = this.primaries(keyspace, slot);
    const others = this.#otherLayout(slot)?.tableOf(keyspace).primaries(slot);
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
    return holders;
  }

  /** The first keyspace whose copies have the same holders in every slot. */
  twinOf(number: KeyspaceNumber): KeyspaceNumber {
    const own = this.keyspace(number);
    const twin = this.keyspaces.find((each) => {
      return this.layouts.every((layout) => layout.tableOf(each) === layout.tableOf(own));
    });
    return twin?.number ?? number;
  }

  /** As ClusterView.slotsWhere(). */
  slotsWhere(isMeant: (slot: Slot) => boolean): SlotSet {
    return SlotSet.ofSpans(this.spans.filter(({ fromSlot }) => isMeant(fromSlot)));
  }

  /** The slots among whose holders the member is. */
  heldBy(keyspace: Keyspace, member: MemberIndex): SlotSet {
    const { number } = keyspace;
    const held = (this.#held[number] ??= this.#held[this.twinOf(number)] ??= []);
    held[member] ??= this.slotsWhere((slot) => this.holders(keyspace, slot).includes(member));
    return held[member];
  }

  /** By which slots are served at the moment: one, or two while slots move. */
  get layouts(): readonly Layout[] {
    return this.#next === undefined ? [this.#layout] : [this.#layout, this.#next];
  }

  #otherLayout(slot: Slot): Layout | undefined {
    const stage = this.stageOf(slot);
    if (stage === FILLING) return this.#next;
    return stage === SWITCHING ? this.#layout : undefined;
  }

  #readLayout(slot: Slot): Layout {
    return this.stageOf(slot) >= SWITCHING ? (this.#next as Layout) : this.#layout;
  }
}

/** The primaries and fallbacks of all slots that follow from one list of owners. */
export class Layout {
  readonly owners: Uint16Array;
  /** With N, R and W limited to what these owners can serve. */
  readonly keyspaces: readonly Keyspace[];
  /** By keyspace number. Keyspaces with the same number of copies share a table. */
  readonly #tables: PreferenceTable[] = [];
  readonly #byNumber: Keyspace[] = [];
  /** By keyspace number, then by primaries: each write of a slot that moves asks for one. */
  readonly #sides: Map<readonly MemberIndex[], OtherSide>[] = [];
  readonly #configured: readonly Keyspace[];
  /** The members that own slots, by index. */
  readonly #owning = new Map<MemberIndex, ClusterMember>();

  constructor(
    members: readonly ClusterMember[],
    owners: Uint16Array,
    keyspaces: readonly Keyspace[],
  ) {
    this.owners = owners;
    this.#configured = keyspaces;
    for (const index of [...ownersIn(owners)].sort((a, b) => a - b)) {
      const member = members[index];
      if (member !== undefined) this.#owning.set(index, member);
    }
    this.keyspaces = keyspacesFor([...this.#owning.values()], keyspaces);
    const known = new Map<string, PreferenceTable>();
    for (const keyspace of this.keyspaces) {
      const { number, n, copies = n } = keyspace;
      const name = JSON.stringify(copies);
      const table = known.get(name) ?? preferenceLists({ epoch: 1, members, owners }, copies);
      known.set(name, table);
      this.#tables[number] = table;
      this.#byNumber[number] = keyspace;
      this.#sides[number] = new Map();
    }
  }

  /** Whether a layout of these members, owners and keyspaces would be the same. */
  isOf(
    members: readonly ClusterMember[],
    owners: Uint16Array,
    keyspaces: readonly Keyspace[],
  ): boolean {
    if (keyspaces !== this.#configured || !areSameOwners(owners, this.owners)) return false;
    return [...this.#owning].every(([index, member]) => isSamePlace(members[index], member));
  }

  /** Throws NO_SUCH_KEYSPACE. */
  keyspace(number: KeyspaceNumber): Keyspace {
    return this.#byNumber[number] ?? keyspaceNumbered(this.keyspaces, number);
  }

  /** The keyspace as limited here, with the primaries of the slot. */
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

  /** The distinct preference lists, which are far fewer than the slots. */
  listsOf(keyspace: Keyspace): readonly PreferenceList[] {
    return this.tableOf(keyspace).lists;
  }
}

export function areSameOwners(one: Uint16Array, other: Uint16Array): boolean {
  return Buffer.compare(bytesOf(one), bytesOf(other)) === 0;
}

function bytesOf({ buffer, byteOffset, byteLength }: Uint16Array): Uint8Array {
  return new Uint8Array(buffer, byteOffset, byteLength);
}

/** Whether the member has the same place in a ring as the other one. */
function isSamePlace(member: ClusterMember | undefined, other: ClusterMember): boolean {
  if (member?.id !== other.id || member.capacity !== other.capacity) return false;
  const { dataCenter, host, rack } = member;
  return dataCenter === other.dataCenter && host === other.host && rack === other.rack;
}

/** The keyspaces with N, R and W limited to what these members can serve. */
function keyspacesFor(
  members: readonly ClusterMember[],
  configured: readonly Keyspace[],
): readonly Keyspace[] {
  const hosts = new Set(members.map((member) => member.host)).size;
  const dataCenters = [...new Set(members.map((member) => member.dataCenter))];
  const keyspaces = configured.map((each) => cappedTo(each, hosts, dataCenters));
  for (const each of keyspaces) {
    for (const home of dataCenters)
      for (const letter of LETTERS) usualRequirement(each, letter, home);
  }
  return keyspaces;
}

/** The copies for which slots are balanced: of the keyspace that puts the most load on nodes. */
export function balancedCopies(keyspaces: readonly Keyspace[]): Replication {
  const most = keyspaces.reduce((a, b) => (b.n > a.n ? b : a));
  return most.copies ?? most.n;
}

function dealtAmong(
  members: readonly ClusterMember[],
  keyspaces: readonly Keyspace[],
): Uint16Array {
  const n = balancedCopies(keyspacesFor(members, keyspaces));
  return placeTokens(members, { n }).owners;
}

export function numberOf({ id, number }: ClusterMember): number {
  return number ?? nodeNumberOf(id);
}

/** The 21 bits that identify a node in its dots. 0 is reserved for "no node". */
export function nodeNumberOf(id: NodeId): number {
  return crc32(Buffer.from(id, 'latin1')) & NODE_NUMBER_MAX || 1;
}

/** Whether the node takes part: it has neither left nor been declared lost. */
export function isPresent({ membership = 'in' }: ClusterMember): boolean {
  return membership === 'in' || membership === 'leaving';
}

/** Whether slots wait until the member has taken each topology, of which `taken` is its latest. */
export function isAwaited(member: ClusterMember, taken: number): boolean {
  return isPresent(member) && taken >= (member.awayIn ?? 0);
}

function refuseTwins(members: readonly ClusterMember[]): void {
  const byNumber = new Map<number, ClusterMember>();
  for (const member of members) {
    const twin = byNumber.get(numberOf(member));
    byNumber.set(numberOf(member), member);
    if (twin === undefined) continue;
    const why = `the nodes "${member.name}" and "${twin.name}" share the number of their dots`;
    throw new KvorumError('PLACEMENT_IMPOSSIBLE', why, 'Give one of them another name.');
  }
}

/**
 * At most five members that decide the next topology, an odd number: as far as possible each in a
 * data center, a rack and on a host of its own, so that no single failure takes a majority. Members
 * that leave take the places for which too few others are able.
 */
export function votersAmong(
  members: readonly ClusterMember[],
  isAble: (member: MemberIndex) => boolean = () => true,
): readonly MemberIndex[] {
  const able = members.flatMap((member, index) => {
    return isPresent(member) && isAble(index) ? [{ member, index }] : [];
  });
  assert(able.length > 0, 'a cluster has a member that can vote');
  const staying = members.filter((member) => !isLeaving(member) && isPresent(member)).length;
  const most = Math.max(1, Math.min(VOTERS_MAX, staying, able.length));
  const count = most - (most % 2 === 0 ? 1 : 0);
  const voters: MemberIndex[] = [];
  const seen = new Map<string, number>();
  const drawbacks = (member: ClusterMember) => {
    const { dataCenter, rack, host } = member;
    const places = [dataCenter, `${dataCenter}\n${rack}`, `${dataCenter}\n${rack}\n${host}`];
    return [isLeaving(member) ? 1 : 0, ...places.map((place) => seen.get(place) ?? 0)];
  };
  while (voters.length < count) {
    const open = able.filter(({ index }) => !voters.includes(index));
    const next = open.reduce((a, b) => {
      return isLess(drawbacks(b.member), drawbacks(a.member)) ? b : a;
    });
    voters.push(next.index);
    const { dataCenter, rack, host } = next.member;
    for (const place of [dataCenter, `${dataCenter}\n${rack}`, `${dataCenter}\n${rack}\n${host}`]) {
      seen.set(place, (seen.get(place) ?? 0) + 1);
    }
  }
  return voters.sort((a, b) => a - b);
}

function isLeaving({ membership }: ClusterMember): boolean {
  return membership === 'leaving';
}

/** Compares lists of numbers by their first difference. */
function isLess(a: readonly number[], b: readonly number[]): boolean {
  const at = a.findIndex((value, place) => value !== b[place]);
  return at >= 0 && (a[at] as number) < (b[at] as number);
}
