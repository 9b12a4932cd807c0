// A layout turns the owners of the slots into the preference lists of each keyspace, and caps N, R
// and W to what those owners can serve. It knows nothing of migrations, during which a topology has
// two layouts (placed-topology.ts).

import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import type { OtherSide } from '../../dynamo/protocol/cluster-view.ts';
import { cappedTo, findKeyspaceByNumber, type Keyspace } from '../../dynamo/protocol/keyspace.ts';
import { defaultRequirement } from '../../dynamo/protocol/quorum-requirement.ts';
import {
  computePreferenceLists,
  type PreferenceList,
  type PreferenceTable,
} from '../../dynamo/ring/preference-list.ts';
import { countHosts, type Replication } from '../../dynamo/ring/replica-rule.ts';
import { isSameAssignment, ownersIn, type SlotAssignment } from '../../dynamo/ring/ring.ts';
import { placeTokens } from '../../dynamo/ring/scattered/placement.ts';
import { applyPins, type PinnedQuorums } from './keyspace-records.ts';
import type { ClusterMember, Homes, Placement } from './topology.ts';

const QUORUM_LETTERS = ['R', 'W'] as const;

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
  const hosts = countHosts(members);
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

/** Returns the owners of the first topology, which every node derives from the member list. */
export function assignInitialOwners(
  members: readonly ClusterMember[],
  keyspaces: readonly Keyspace[],
): Uint16Array {
  const n = balancedCopies(keyspacesFor(members, keyspaces));
  return placeTokens(members, { n }).owners;
}
