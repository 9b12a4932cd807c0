// Moves slots from one replica group to another. The topology decides which group executes the
// commands of a slot: the primaries that serve its reads. Three rules make the change safe:
//
// 1. Both sides. While a slot migrates, the leader sends its committed objects to the group on the
//    other side. Until a majority there has stored them, they are not replied to, the log keeps
//    them (unmigrated-entries.ts), and the group passes no barrier.
// 2. Barrier before use. A leader executes nothing in a slot that it has gained until the former
//    group has passed a barrier in the new topology. That group then has no unsettled write of the
//    slot and will log no more. The leader's term must be later than that of the barrier.
// 3. Barrier before the next stage. A node reports a topology as taken only after its groups with
//    migrating slots have passed a barrier in it. So the copying of a slot begins after all earlier
//    entries are applied, and when the slot has arrived, rule 2 holds without being checked.

import { ByteWriter } from '../../../base/bytes.ts';
import type { KvorumError } from '../../../base/errors.ts';
import type { Slot } from '../../../base/ids.ts';
import { transferMs } from '../../../dynamo/admission/admission.ts';
import { lastPositionOf, termOf } from '../../../dynamo/causality/position.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { DISK_FULL } from '../../../dynamo/protocol/full-disks.ts';
import { ItemReader } from '../../../dynamo/protocol/messages/batch-items.ts';
import type { Barrier } from '../../../dynamo/protocol/messages/log-commands.ts';
import type { LogEntry } from '../../../dynamo/protocol/messages/log-messages.ts';
import {
  countAlive,
  countInClause,
  defaultRequirement,
} from '../../../dynamo/protocol/quorum-requirement.ts';
import { EMPTY_LOG } from '../../raft/log-state.ts';
import type { Group } from './group.ts';
import type { Groups } from './groups.ts';
import { writeItem } from './items.ts';
import type { LogContext } from './log-context.ts';

/** Resolves with the position at which the group passed the barrier, or undefined if it did not. */
export type PassBarrier = (group: Group, barrier: Barrier) => Promise<number | undefined>;

/** The last barrier that a former group of some slots is known to have passed. */
interface Passed {
  readonly epoch: number;
  readonly position: number;
}

export class HandOver {
  readonly #context: LogContext;
  readonly #groups: Groups;
  readonly #pass: PassBarrier;
  readonly #passed = new Map<Group, Passed>();
  readonly #awaited = new Set<Group>();

  constructor(context: LogContext, groups: Groups, pass: PassBarrier) {
    this.#context = context;
    this.#groups = groups;
    this.#pass = pass;
  }

  /**
   * Rule 2. Returns the position above which the slot's group must write, or undefined if it must
   * wait for the former group's barrier, which is then requested.
   */
  positionBefore({ id: { keyspace } }: Group, slot: Slot): number | undefined {
    const { view } = this.#context;
    const former = this.#groups.otherSideOf(keyspace, slot);
    if (former === undefined) return 0;
    const since = view.ledSince(view.keyspace(keyspace), slot);
    if (since === 0 || !former.id.members.some((member) => view.isPresent(member))) return 0;
    const passed = this.#passed.get(former);
    if (passed !== undefined && passed.epoch >= since) return passed.position;
    if (!this.#awaited.has(former)) void this.#await(former, since);
    return undefined;
  }

  async #await(former: Group, epoch: number): Promise<void> {
    this.#awaited.add(former);
    const position = await this.#pass(former, { kind: 'barrier', epoch, above: 0 });
    this.#awaited.delete(former);
    if (position !== undefined) this.#passed.set(former, { epoch, position: endOfTerm(position) });
  }

  /** Rule 3. Resolves with whether all barriers of the current topology were passed. */
  async passBarriers(): Promise<boolean> {
    const { view } = this.#context;
    const { epoch } = view;
    const passing = [...this.#successors()].map(async ([group, successors]) => {
      const above = await this.#pass(group, { kind: 'barrier', epoch, above: 0 });
      if (above === undefined) return false;
      // The new groups continue in a later term even if they get no command, because purging
      // and flushing rely on their positions.
      const barrier = { kind: 'barrier', epoch, above: endOfTerm(above) } as const;
      const next = await Promise.all([...successors].map((each) => this.#pass(each, barrier)));
      return !next.includes(undefined);
    });
    return !(await Promise.all(passing)).includes(false);
  }

  /**
   * Asks for a barrier in each group of this node that has given up slots. Afterwards the new
   * primaries have every entry that a plain read of the old primaries may have seen.
   */
  passFormerBarriers(): Promise<unknown> {
    const barrier = { kind: 'barrier', epoch: this.#context.view.epoch, above: 0 } as const;
    const former = [...this.#successors()].filter(([, successors]) => successors.size > 0);
    return Promise.all(former.map(([group]) => this.#pass(group, barrier)));
  }

  /**
   * Maps each used group of this node with migrating slots to the groups that took slots from it.
   */
  #successors(): Map<Group, Set<Group>> {
    const { logs, view } = this.#context;
    const found = new Map<Group, Set<Group>>();
    if (!view.isMigrating) return found;
    const used = [...logs.logs].filter(({ id, state }) => {
      return state !== EMPTY_LOG && this.#groups.isKnown(id);
    });
    const own = new Set(used.map(({ id }) => this.#groups.named(id)));
    for (const number of new Set(used.map(({ id }) => id.keyspace))) {
      const keyspace = view.keyspace(number);
      // The predicate is called for at least one slot of each pair of groups.
      view.slotsWhere((slot) => {
        const other = this.#groups.otherSideOf(number, slot);
        // A slot that is held up does not advance, and its groups may have no majority.
        if (other === undefined || view.isHeldUp(keyspace, slot)) return false;
        const current = this.#groups.ofSlot(number, slot);
        if (own.has(current) && !found.has(current)) found.set(current, new Set());
        if (own.has(other) && view.ledSince(keyspace, slot) > 0) {
          const successors = found.getOrInsert(other, new Set());
          // A group whose members are all lost passes no barrier, and executes no command.
          if (current.id.members.some((member) => view.isPresent(member))) successors.add(current);
        }
        return false;
      });
    }
    return found;
  }

  /** Whether no slot has moved since the entry was logged, so that it needs no copy(). */
  isAtRest({ epoch }: LogEntry): boolean {
    const { view } = this.#context;
    return view.epoch === epoch && !view.isMigrating;
  }

  /**
   * Rule 1. Sends the objects of a committed entry to the other groups that hold their slots.
   * Returns true if there are none, and false if this node does not have the entry's topology yet.
   * Otherwise resolves with the groups that have not stored the objects.
   */
  copy(group: Group, { epoch, items }: LogEntry): boolean | Promise<Group[]> {
    const { view } = this.#context;
    if (view.epoch < epoch) return false;
    const { keyspace } = group.id;
    const parts = new Map<Group, { readonly slot: Slot; readonly items: ByteWriter }>();
    for (const reader = new ItemReader(keyspace, items); reader.next();) {
      const { slot } = reader.key;
      for (const side of this.sidesOf(group, slot)) {
        const part = parts.getOrInsertComputed(side, () => ({ slot, items: new ByteWriter() }));
        writeItem(part.items, slot, reader.key.view(), reader.value.view());
      }
    }
    if (parts.size === 0) return true;
    const copying = [...parts].map(async ([side, part]) => {
      return (await this.#store(side, part.slot, part.items.view())) ? [] : [side];
    });
    return Promise.all(copying).then((unreached) => unreached.flat());
  }

  /** Returns the error for a write whose objects the other side has no room for. */
  findDiskRefusal(group: Group, slot: Slot): KvorumError | undefined {
    const { view } = this.#context;
    if (!view.isMigrating) return undefined;
    const isFull = (member: MemberIndex) => view.isAlive(member) && view.rejectsWrites(member);
    const lacksRoom = ({ id, majority }: Group) => {
      return id.members.filter((member) => !isFull(member)).length < majority;
    };
    return this.sidesOf(group, slot).some(lacksRoom) ? DISK_FULL : undefined;
  }

  /** Returns the other groups that hold the slot. */
  sidesOf(group: Group, slot: Slot): Group[] {
    const { keyspace } = group.id;
    const sides = [this.#groups.ofSlot(keyspace, slot), this.#groups.otherSideOf(keyspace, slot)];
    return sides.filter((side): side is Group => side !== undefined && side !== group);
  }

  /** Resolves with whether a majority of the group, and W of its live members, has the objects. */
  #store(side: Group, slot: Slot, items: Buffer): Promise<boolean> {
    const { peers, requestMs, view } = this.#context;
    const { keyspace: number } = side.id;
    const members = side.id.members.filter((member) => view.isPresent(member));
    if (members.length === 0) return Promise.resolve(true);
    const isCurrent = side === this.#groups.ofSlot(number, slot);
    const current = view.keyspace(number, slot);
    const keyspace = isCurrent ? current : (view.otherSide(current, slot)?.keyspace ?? current);
    const need = defaultRequirement(keyspace, 'W', view.dataCenterOf(view.self)) ?? [];
    const stored: MemberIndex[] = [];
    let pending = members.length;
    return new Promise((resolve) => {
      peers.sendRequest(members, {
        request: { kind: 'store-many', keyspace: number, items },
        budgetMs: requestMs + transferMs(items.length),
        onResponse: (member, response) => {
          if (response.kind === 'stored-many') stored.push(member);
          pending -= 1;
          const hasW = need.every((clause) => {
            const count = countInClause(view, stored, clause);
            return count >= Math.min(clause.needed, countAlive(view, members, clause));
          });
          const hasMajority = stored.length >= side.majority;
          if (pending === 0 || (hasMajority && hasW)) resolve(hasMajority);
        },
      });
    });
  }
}

function endOfTerm(position: number): number {
  return lastPositionOf(termOf(position));
}
