// The leases that this node holds or has granted (register/lease-rules.ts). Reads, writes and the
// log consult this table, and replication/leases/ exchanges the messages that fill it.
//
// A lease belongs to one topology. A grant of an earlier topology is being revoked, and until it
// has ended it counts for all slots of its keyspace, because the slots may have changed groups.

import type { KeyspaceNumber, Slot } from '../../../../base/ids.ts';
import type { SlotSet } from '../../../../base/slot-set.ts';
import type { MemberIndex, SlotAt } from '../../../protocol/addressing.ts';
import { areLocal } from '../../../protocol/cluster-view.ts';
import type { LeaseCounters } from '../../../protocol/fast-path-counters.ts';
import type { GroupId } from '../../../protocol/group-id.ts';
import { haveSameMembers } from '../../../ring/preference-list.ts';
import { type ChangeSource, keepsLease } from '../../register/change-source.ts';
import { allowsLeases } from '../../register/lease-rules.ts';
import type { BaseContext } from '../base-context.ts';
import { GroupLease } from './group-lease.ts';

/** With a shorter timeout, readers would stop waiting for a put before its leaseholder has it. */
const REQUEST_MS_MIN = 1_000;

export class LeaseTable {
  readonly counters: LeaseCounters = {
    localReads: 0,
    events: { acquired: 0, revoked: 0, late: 0 },
  };
  /** Called when a group's reads would gain from a lease. */
  onDemand: (group: GroupLease) => void = () => undefined;
  readonly #context: BaseContext;
  /** The groups of the current topology, by their keyspace and members. */
  readonly #groups = new Map<string, GroupLease>();
  /** The groups with a lease or a grant. The array is replaced, so that loops may end leases. */
  #active: readonly GroupLease[] = [];

  constructor(context: BaseContext) {
    this.#context = context;
  }

  get active(): readonly GroupLease[] {
    return this.#active;
  }

  /** Returns undefined if the group can have no lease, or this node is not a member. */
  groupOf(keyspace: KeyspaceNumber, primaries: readonly MemberIndex[]): GroupLease | undefined {
    const { clock, requestMs, view } = this.#context;
    const members = primaries.toSorted((a, b) => a - b);
    const name = `${keyspace}:${members}`;
    const known = this.#groups.get(name);
    if (known !== undefined) return known;
    if (view.isMigrating || requestMs < REQUEST_MS_MIN) return undefined;
    if (!members.includes(view.self) || !areLocal(view, members)) return undefined;
    if (!allowsLeases(view.keyspace(keyspace), view.dataCenterOf(view.self))) return undefined;
    const start = { epoch: view.epoch, nowMs: clock.monotonicMs() };
    const group = new GroupLease({ keyspace, members }, start);
    this.#groups.set(name, group);
    return group;
  }

  /** Call this after the lease or the grant of a group has begun or ended. */
  update(group: GroupLease): void {
    const others = this.#active.filter((each) => each !== group);
    this.#active = (group.held ?? group.grant) === undefined ? others : [...others, group];
  }

  /** Returns the group with this name, if it has a lease or a grant. */
  findActive({ keyspace, members }: GroupId): GroupLease | undefined {
    for (const group of this.#active) {
      const { id } = group;
      if (id.keyspace === keyspace && haveSameMembers(id.members, members)) return group;
    }
    return undefined;
  }

  /** Returns the group of the slot, if it has a lease or a grant. */
  findActiveAt(at: SlotAt): GroupLease | undefined {
    for (const group of this.#active) if (this.covers(group, at)) return group;
    return undefined;
  }

  covers({ epoch, id }: GroupLease, { keyspace, slot }: SlotAt): boolean {
    const { view } = this.#context;
    if (id.keyspace !== keyspace) return false;
    if (epoch !== view.epoch) return true;
    return haveSameMembers(id.members, view.primaries(view.keyspace(keyspace), slot));
  }

  /** Call this in the step that changes a local copy. */
  noteChange(at: SlotAt, source: ChangeSource): void {
    for (const group of this.#active) {
      if (!keepsLease(source, group.id.members) && this.covers(group, at)) withhold(group);
    }
  }

  /** Like noteChange(), for a change of any keys in these slots. */
  noteChangeOfSlots(keyspace: KeyspaceNumber, slots: SlotSet, source: ChangeSource): void {
    for (const slot of slots) {
      if (this.#active.length === 0) return;
      this.noteChange({ keyspace, slot }, source);
    }
  }

  /** Ends this node's lease of the group, because its copies may lack a logged write. */
  noteMissedEntry(id: GroupId): void {
    this.findActive(id)?.held?.end();
  }

  /** Ends the leases and the grants of a keyspace. */
  endAllIn(keyspace: KeyspaceNumber): void {
    for (const group of this.#active) if (group.id.keyspace === keyspace) end(group);
  }

  /** Ends all leases and grants. Call this in the step that adopts a topology. */
  reset(): void {
    this.#groups.clear();
    for (const group of this.#active) end(group);
  }

  /** Whether no client may see a copy of the slot yet, because the leaseholder may lack it. */
  isWithheld(at: SlotAt): boolean {
    for (const group of this.#active) {
      if (group.grant?.isWithholding && this.covers(group, at)) return true;
    }
    return false;
  }

  /**
   * Resolves when no leaseholder can miss a change that this node has made so far in the keyspace,
   * or in the group of `slot`, apart from its tentative puts. Returns undefined if that is so
   * already.
   */
  whenRevoked(keyspace: KeyspaceNumber, slot: Slot | undefined): Promise<undefined> | undefined {
    let endings: Promise<void>[] | undefined;
    for (const group of this.#active) {
      const { grant, id } = group;
      if (!grant?.isWithholding || id.keyspace !== keyspace) continue;
      if (slot !== undefined && !this.covers(group, { keyspace, slot })) continue;
      (endings ??= []).push(grant.ended);
    }
    return endings && Promise.all(endings).then(() => undefined);
  }
}

function end({ grant, held }: GroupLease): void {
  held?.end();
  grant?.revoke();
}

function withhold({ grant, held }: GroupLease): void {
  held?.end();
  grant?.withhold();
}
