// Hands slots that move over to their next primaries. A slot may be read from them only when each
// of them has what each old primary had: an acknowledged write may be on any W of those.
//
// A primary has taken a slot over from an old one when a comparison with it found nothing that is
// missing here. The comparison must begin after all nodes write to both sides; a write of a node
// that does not yet could reach the old primary behind it. The purge watermark of the old primary
// is read before the comparison and kept afterwards. It says "what I cover I have, or it is
// obsolete", so only who is level with its node may have it. Without it, a late copy would bring
// back a key that was deleted before the move.
//
// A primary that lost its disk hands nothing over before it has been rebuilt.
//
// What is known here is lost with the process; the comparisons are then made once more.

import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import { SlotSet } from '../../base/slot-set.ts';
import { descends, EMPTY_VECTOR } from '../../causality/version-vector.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { answerOf, type ClusterView } from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { Watermarks } from '../../protocol/messages.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { ComparedSlots } from './shared-slots.ts';

/** The slots of one keyspace that this node is to take over by a topology. */
interface Due {
  readonly filling: SlotSet;
  readonly switching: SlotSet;
  /** Those that are still to be handed over, by old primary. */
  readonly owed: Map<MemberIndex, SlotSet>;
}

const NO_BYTES = Buffer.alloc(0);

/** Who has to take a slot over, and from whom: each taker from all givers. */
interface Sides {
  readonly takers: readonly MemberIndex[];
  readonly givers: readonly MemberIndex[];
}

const NO_SIDES: Sides = { takers: [], givers: [] };

/**
 * A slot is handed over twice: while it is filling, so that the next primaries can answer reads;
 * and once more when they do. By then no node writes to the old side alone, so this brings the last
 * that only an old primary had: a write without an outcome, which a reader may have seen. Nobody
 * has to take over a slot that has the same primaries before and after the move.
 */
function sidesOf(
  view: Pick<ClusterView, 'primaries' | 'otherSide' | 'isFilling'>,
  keyspace: Keyspace,
  slot: Slot,
): Sides {
  const reading = view.primaries(keyspace, slot);
  const others = view.otherSide(keyspace, slot)?.primaries;
  if (others === undefined) return NO_SIDES;
  const areSame =
    others.length === reading.length && others.every((member) => reading.includes(member));
  if (areSame) return NO_SIDES;
  return view.isFilling(slot)
    ? { takers: others, givers: reading }
    : { takers: reading, givers: others };
}

/** The slots that the member has to take over, from `giver` or from anybody. */
export function slotsTakenBy(
  view: ClusterView,
  keyspace: KeyspaceNumber,
  member: MemberIndex,
  giver?: MemberIndex,
): SlotSet {
  return view.slotsWhere((slot) => {
    const { givers, takers } = sidesOf(view, view.keyspace(keyspace, slot), slot);
    return takers.includes(member) && (giver === undefined || givers.includes(giver));
  });
}

export class HandOver {
  readonly #context: ReplicationContext;
  readonly #expected = new Map<KeyspaceNumber, Due>();
  /** Comparisons that begin before this monotonic time do not count. */
  #countsFromMs = Number.POSITIVE_INFINITY;
  /** Names who had left for good, and who was away, when the topology last changed. */
  #absent = '';

  constructor(context: ReplicationContext) {
    this.#context = context;
    this.follow();
  }

  /**
   * Call this when the topology has changed. If a member was declared lost, all begins anew: until
   * a moment ago, some nodes still counted its answers for writes that reached no other node. The
   * same when a member is back for which nobody waited: it may have written to the old side alone.
   */
  follow(): void {
    const { keyspaces, view } = this.#context;
    this.#countsFromMs = Number.POSITIVE_INFINITY;
    let absent = '';
    for (let member = 0; member < view.memberCount; member++) {
      if (!view.isPresent(member)) absent += `${member} left `;
      else if (view.isAway(member)) absent += `${member} away `;
    }
    if (absent !== this.#absent) this.#expected.clear();
    this.#absent = absent;
    // Most keyspaces have the same holders, and all requests wait while this is found out.
    const twins: Due[] = [];
    for (const { number } of keyspaces) {
      const due = (twins[view.twinOf(number)] ??= this.#dueIn(number));
      this.#expected.set(number, stillDue(due, this.#expected.get(number)));
    }
  }

  #dueIn(keyspace: KeyspaceNumber): Due {
    const { view } = this.#context;
    const slots = slotsTakenBy(view, keyspace, view.self);
    const filling = slots.intersection(view.slotsWhere((slot) => view.isFilling(slot)));
    const owed = new Map<MemberIndex, SlotSet>();
    for (let giver = 0; giver < view.memberCount && slots.size > 0; giver++) {
      if (giver !== view.self) owed.set(giver, slotsTakenBy(view, keyspace, view.self, giver));
    }
    return { filling, switching: slots.without(filling), owed };
  }

  /** Call this when all nodes that hold slots have taken the topology. */
  settle(): void {
    this.#countsFromMs = Math.min(this.#countsFromMs, this.#context.clock.monotonicMs());
  }

  /** Whether a comparison with any member would bring a slot nearer to its next primaries. */
  get isWaiting(): boolean {
    const { view } = this.#context;
    for (let member = 0; member < view.memberCount; member++) {
      if (view.isAlive(member) && this.needsMember(member)) return true;
    }
    return false;
  }

  /** Whether a comparison with the member would bring a slot nearer to its next primaries. */
  needsMember(member: MemberIndex): boolean {
    if (this.#countsFromMs > this.#context.clock.monotonicMs()) return false;
    return this.#context.keyspaces.some((keyspace) => this.needsMemberIn(keyspace, member));
  }

  needsMemberIn({ number }: Pick<Keyspace, 'number'>, member: MemberIndex): boolean {
    return (this.#owedBy(member, number)?.size ?? 0) > 0;
  }

  /**
   * The slots that were handed over by all old primaries, one bit each; empty if none is due. The
   * answers of this node must count for them: otherwise the slot would lack a replica for reads.
   */
  handedOver(): Buffer {
    const { rebuild, view } = this.#context;
    let [due, open] = [SlotSet.NONE, SlotSet.NONE];
    for (const [keyspace, { filling, owed, switching }] of this.#expected) {
      const slots = filling.union(switching);
      due = due.union(slots);
      open = open.union(slots.intersection(rebuild.slotsIn(keyspace)));
      for (const [member, of] of owed) if (view.isPresent(member)) open = open.union(of);
    }
    return due.size === 0 ? NO_BYTES : due.without(open).toBits();
  }

  /**
   * Call this before a comparison. Undefined if it would hand nothing over, or if the member does
   * not tell its watermarks.
   */
  async begin({ keyspace, member }: ComparedSlots): Promise<Watermarks | undefined> {
    const { clock, peers, requestMs } = this.#context;
    if (clock.monotonicMs() < this.#countsFromMs) return undefined;
    const due = this.#owedBy(member, keyspace.number);
    if (due === undefined || due.size === 0) return undefined;
    const request = {
      kind: 'read-watermarks',
      keyspace: keyspace.number,
      slots: due.toBits(),
    } as const;
    const answer = await answerOf(peers, member, request, requestMs);
    return answer.kind === 'watermarks' ? answer : undefined;
  }

  /**
   * Call this after the comparison, with the slots in which this node may still lack something.
   * Resolves when all that was taken over is durable: the others will read it from here. Rejects as
   * Engine.write.
   */
  async end(
    { keyspace, member, fromSlot, toSlot }: ComparedSlots,
    { rebuilding, watermarks, whole }: Watermarks,
    lacking: ReadonlySet<Slot>,
  ): Promise<void> {
    const due = this.#owedBy(member, keyspace.number);
    if (due === undefined) return;
    const open = SlotSet.of(lacking).union(SlotSet.of(rebuilding));
    const level = due.within({ fromSlot, toSlot }).without(open);
    const { engine, replica, view, watermarks: own } = this.#context;
    const { epoch } = view;
    const higher = watermarks.filter(({ slot, watermark }) => {
      const known = own.ownOf({ keyspace: keyspace.number, slot }) ?? EMPTY_VECTOR;
      return level.has(slot) && !descends(known, watermark);
    });
    const raising = [own.raise(keyspace.number, higher, replica.time)];
    // What a flush has covered is obsolete everywhere, whoever lacks it.
    if (!descends(own.wholeOf(keyspace.number), whole)) {
      raising.push(own.raiseKeyspace(keyspace.number, whole, replica.time));
    }
    await Promise.all([...raising, engine.whenDurable(engine.lastSequence())]);
    // Meanwhile the plan may have been cancelled, and the slots expected once more.
    if (view.epoch !== epoch) return;
    const left = this.#owedBy(member, keyspace.number) as SlotSet;
    this.#expected.get(keyspace.number)?.owed.set(member, left.without(level));
  }

  #owedBy(member: MemberIndex, keyspace: KeyspaceNumber): SlotSet | undefined {
    return this.#expected.get(keyspace)?.owed.get(member);
  }
}

/** What was handed over stays so while a slot is at the same stage. */
function stillDue(due: Due, before: Due | undefined): Due {
  const owed = new Map(due.owed);
  if (before === undefined) return { ...due, owed };
  const filling = due.filling.intersection(before.filling);
  const same = filling.union(due.switching.intersection(before.switching));
  for (const [member, slots] of owed) {
    const left = before.owed.get(member) ?? SlotSet.NONE;
    owed.set(member, slots.without(same).union(left.intersection(same)));
  }
  return { ...due, owed };
}
