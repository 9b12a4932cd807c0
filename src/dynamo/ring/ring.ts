// The ring lets every node find the owner of a key without asking another node. A key is hashed to
// one of 16,384 slots (slot.ts), and the ring records which member owns each slot. The hash does
// not depend on the members, so a new member takes over some slots, and all other keys keep their
// owner:
//
//   slot           0       4096    5461         9557    10923        15019   16383
//   epoch 1        | n1            | n2                 | n3                 |
//   n4 has joined  | n1    | n4    | n2         | n4    | n3         | n4    |
//
// The key "foo" is in slot 12182, so n3 owns it before and after the change. The owner is only the
// first of the N replicas of a slot; preference-list.ts finds the others.
//
// A ring is an immutable value. Each change creates a ring with a higher version number, its epoch,
// and nodes with the same epoch have the same ring.
//
// Source: DeCandia et al.: "Dynamo" (SOSP 2007), section 4.2, and strategy 3 in section 6.2. The
// slots of a member are its tokens, or virtual nodes.
//
// Invariant: every slot has exactly one owner (ring-checks.ts).

import type { NodeId, Slot } from '../../base/ids.ts';
import { uniformSpans } from '../../base/slot-set.ts';

export interface Ring extends SlotAssignment {
  readonly epoch: number;
  readonly members: readonly Member[];
}

export interface Member {
  readonly id: NodeId;
  /** The physical server, which several members may share. */
  readonly host: string;
  /** The rack name, which is unique only within its data center. */
  readonly rack: string;
  readonly dataCenter: string;
  /**
   * The member's relative capacity: any positive number, because only the ratios between members
   * matter.
   */
  readonly capacity: number;
}

/** The owners of all slots, and the members that replicate them. Members are given by index. */
export interface SlotAssignment {
  /** Maps each slot to its owner. */
  readonly owners: Uint16Array;
  /** Undefined in a scattered ring, where the owners of the following runs replicate a slot. */
  readonly copysets?: Copysets | undefined;
}

/**
 * A copyset is a list of members that replicate the same slots. With few copysets, few combinations
 * of failed nodes hold all copies of a key. copysets/plan.ts chooses them.
 */
export interface Copysets {
  /** All owners in the order in which they joined. The cycle is derived from it (cycle.ts). */
  readonly order: readonly number[];
  /** Each copyset is the start of a preference list: an owner, and then its successors. */
  readonly lists: readonly (readonly number[])[];
  /** Maps each slot to the index of its copyset in `lists`. */
  readonly listOf: Uint16Array;
}

/** Consecutive slots `first … last` (inclusive) with one owner: a row of CLUSTER SLOTS. */
export interface Run {
  readonly first: Slot;
  readonly last: Slot;
  /** The owner's index in `members`. */
  readonly owner: number;
}

/** Returns all runs in slot order. No run wraps around slot 16383, as clients expect. */
export function runsOf({ owners }: Pick<Ring, 'owners'>): Run[] {
  return uniformSpans(owners).map(({ fromSlot, toSlot }) => {
    return { first: fromSlot, last: toSlot, owner: owners[fromSlot] as number };
  });
}

/** Returns an array in which neighbouring slots are equal if they share their preference lists. */
export function listKeysOf({ owners, copysets }: SlotAssignment): Uint16Array {
  return copysets?.listOf ?? owners;
}

export function isSameAssignment(one: SlotAssignment, other: SlotAssignment): boolean {
  const describe = ({ copysets }: SlotAssignment) =>
    JSON.stringify([copysets?.order, copysets?.lists]);
  return describe(one) === describe(other) && haveSameSlots(listKeysOf(one), listKeysOf(other));
}

/** Returns whether two arrays have the same value for every slot. */
export function haveSameSlots(one: Uint16Array, other: Uint16Array): boolean {
  return Buffer.compare(bytesOf(one), bytesOf(other)) === 0;
}

function bytesOf({ buffer, byteOffset, byteLength }: Uint16Array): Uint8Array {
  return new Uint8Array(buffer, byteOffset, byteLength);
}

/** Returns the members that own slots, ordered by their first slot. */
export function ownersIn(owners: Uint16Array): Set<number> {
  return new Set(runsOf({ owners }).map(({ owner }) => owner));
}

/** Returns the number of slots that each member owns, in the order of `members`. */
export function slotsOwned(ring: Omit<Ring, 'epoch'>): Uint32Array {
  const owned = new Uint32Array(ring.members.length);
  for (const { first, last, owner } of runsOf(ring)) (owned[owner] as number) += last + 1 - first;
  return owned;
}

/** Returns a name that only the members of one rack share. */
export function nameRack({ dataCenter, rack }: Member): string {
  return `${rack}\n${dataCenter}`;
}
