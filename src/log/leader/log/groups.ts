// Finds the replica group of a slot, and the group on the other side of its migration.

import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { ClusterView } from '../../../dynamo/protocol/cluster-view.ts';
import type { GroupId } from '../../../dynamo/protocol/messages/log-messages.ts';
import type { Group } from './group.ts';
import { nameOfGroup } from './log-store.ts';

export class Groups {
  readonly #create: (id: GroupId) => Group;
  readonly #view: ClusterView;
  readonly #byName = new Map<string, Group>();
  /** By keyspace number and the array of primaries, which many slots share. */
  readonly #byPrimaries: WeakMap<readonly MemberIndex[], Group>[] = [];

  constructor(view: ClusterView, create: (id: GroupId) => Group) {
    this.#view = view;
    this.#create = create;
  }

  /** The groups that this node has used since it started. */
  get all(): Iterable<Group> {
    return this.#byName.values();
  }

  /** Whether this node has the group's keyspace, and a topology that lists all its members. */
  isKnown({ keyspace, members }: GroupId): boolean {
    const view = this.#view;
    const isConfigured = view.keyspaces.some(({ number }) => number === keyspace);
    return isConfigured && members.every((member) => member < view.memberCount);
  }

  named(id: GroupId): Group {
    const name = nameOfGroup(id);
    let group = this.#byName.get(name);
    if (group === undefined) {
      group = this.#create(id);
      this.#byName.set(name, group);
    }
    return group;
  }

  /**
   * Returns the group that executes the commands of the slot: the primaries that serve its reads.
   */
  ofSlot(keyspace: KeyspaceNumber, slot: Slot): Group {
    return this.#withPrimaries(keyspace, this.#view.primaries(this.#view.keyspace(keyspace), slot));
  }

  /** Returns the group on the other side of the slot's migration, if that is another group. */
  otherSideOf(keyspace: KeyspaceNumber, slot: Slot): Group | undefined {
    const side = this.#view.otherSide(this.#view.keyspace(keyspace), slot);
    const other = side && this.#withPrimaries(keyspace, side.primaries);
    return other === undefined || other === this.ofSlot(keyspace, slot) ? undefined : other;
  }

  /** Returns the slots of the groups whose logs this node has yet to get back. */
  findSlotsWithLostLog(keyspace: KeyspaceNumber): SlotSet {
    const lost = [...this.all].filter(
      (group) => group.id.keyspace === keyspace && group.hasLostLog,
    );
    if (lost.length === 0) return SlotSet.NONE;
    return this.#view.slotsWhere((slot) => lost.includes(this.ofSlot(keyspace, slot)));
  }

  #withPrimaries(keyspace: KeyspaceNumber, primaries: readonly MemberIndex[]): Group {
    const known = (this.#byPrimaries[keyspace] ??= new WeakMap());
    let group = known.get(primaries);
    if (group === undefined) {
      group = this.named({ keyspace, members: primaries.toSorted((a, b) => a - b) });
      known.set(primaries, group);
    }
    return group;
  }
}
