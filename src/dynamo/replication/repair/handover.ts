// Hands migrating slots over to their new primaries. Reads may switch to the new primaries only
// when each of them has the data of every old primary, because an acknowledged write may be on any
// W of the old primaries.
//
// A new primary has taken over a slot from an old primary once a comparison between them finds
// nothing missing on the new primary. The comparison must start after all nodes write to both
// sides; otherwise a write could reach only the old primary after the comparison has passed its
// key. The old primary's purge watermark is read before the comparison and adopted afterwards. A
// watermark asserts that every write it covers is either stored locally or obsolete, so only a node
// that is in sync with the old primary may adopt it. Without the watermark, a late copy would
// resurrect a key that was deleted before the migration.
//
// A primary that keeps the slot cannot take anything over while its disk is full. It need not, if a
// new primary replaces each that leaves: the new primaries get everything, so no write is missing
// on more primaries than before.
//
// An old primary that is lost or marked as down hands nothing over. The controller decides whether
// the slot may advance without it (topology/missing-replicas.ts).
//
// A primary that lost its disk hands nothing over until it has been rebuilt.
//
// Handover progress is kept only in memory, so the comparisons are repeated after a restart.

import { NO_BYTES } from '../../../base/bytes.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import { descends, EMPTY_VECTOR } from '../../causality/version-vector.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import { haveSameLevels, type Keyspace } from '../../protocol/keyspace.ts';
import type { Watermarks } from '../../protocol/messages/messages.ts';
import { callPeer } from '../../protocol/peers.ts';
import { haveSameMembers } from '../../ring/preference-list.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { ComparedSlots } from './shared-slots.ts';

/** The slots of one keyspace that a topology requires this node to take over. */
interface PendingHandover {
  readonly filling: SlotSet;
  readonly switching: SlotSet;
  /** The slots that advance without this node while its disk is full. */
  readonly optional: SlotSet;
  /** Maps each old primary to the slots that it still has to hand over. */
  readonly owed: Map<MemberIndex, SlotSet>;
}

/** The two sides of a slot's handover: each receiver must take the slot over from every source. */
interface HandoverSides {
  readonly receivers: readonly MemberIndex[];
  readonly sources: readonly MemberIndex[];
}

const NO_SIDES: HandoverSides = { receivers: [], sources: [] };

/**
 * A slot is handed over twice: while it is filling, so that the new primaries can serve reads, and
 * again once they do. By then no node writes to the old side alone, so the second handover
 * transfers the last data that only an old primary had: indeterminate writes, which a reader may
 * have seen. A slot that keeps its primaries, R and W needs no handover. If only R or W changes,
 * the primaries hand over to each other, so that any new read quorum has all earlier writes.
 */
function sidesOf(
  view: Pick<ClusterView, 'primaries' | 'otherSide' | 'isFilling'>,
  keyspace: Keyspace,
  slot: Slot,
): HandoverSides {
  const reading = view.primaries(keyspace, slot);
  const otherSide = view.otherSide(keyspace, slot);
  if (otherSide === undefined) return NO_SIDES;
  const others = otherSide.primaries;
  const areSame = haveSameMembers(others, reading);
  if (areSame && haveSameLevels(otherSide.keyspace, keyspace)) return NO_SIDES;
  return view.isFilling(keyspace, slot)
    ? { receivers: others, sources: reading }
    : { receivers: reading, sources: others };
}

/** Whether this node keeps the slot, and reachable new primaries replace all that leave. */
function isKeptAmongReplacements(view: ClusterView, keyspace: Keyspace, slot: Slot): boolean {
  const { receivers, sources } = sidesOf(view, keyspace, slot);
  const other = view.otherSide(keyspace, slot)?.keyspace;
  if (other === undefined || !haveSameLevels(other, keyspace)) return false;
  if (!sources.includes(view.self)) return false;
  const filled = receivers.filter((each) => sources.includes(each) || !view.isUnreachable(each));
  // A quorum may count the copies of one data center.
  return sources.every((source) => {
    const isNear = (member: MemberIndex) => view.dataCenterOf(member) === view.dataCenterOf(source);
    return filled.filter(isNear).length >= sources.filter(isNear).length;
  });
}

/**
 * Returns the slots that the member has to take over from `source`, or from any member if `source`
 * is omitted.
 */
export function slotsToTakeOver(
  view: ClusterView,
  keyspace: KeyspaceNumber,
  member: MemberIndex,
  source?: MemberIndex,
): SlotSet {
  return view.slotsWhere((slot) => {
    const { sources, receivers } = sidesOf(view, view.keyspace(keyspace, slot), slot);
    return receivers.includes(member) && (source === undefined || sources.includes(source));
  });
}

/**
 * Returns the slots whose next step depends on the handover of these slots of a keyspace. An
 * unpartitioned keyspace takes its steps with slot 0.
 */
export function slotsWaitingFor(
  view: ClusterView,
  keyspace: KeyspaceNumber,
  slots: SlotSet,
): SlotSet {
  return slots.size > 0 && view.movesAsOne(keyspace) ? SlotSet.ALL.first(1) : slots;
}

export class Handover {
  readonly #context: ReplicationContext;
  readonly #expected = new Map<KeyspaceNumber, PendingHandover>();
  /** Comparisons that start before this monotonic time do not count toward the handover. */
  #countsFromMs = Number.POSITIVE_INFINITY;
  /** Encodes which members had left permanently and which were down at the last topology change. */
  #absent = '';

  constructor(context: ReplicationContext) {
    this.#context = context;
    this.follow();
  }

  /**
   * Updates the pending handovers. Call this when the topology has changed. The handover restarts
   * if a member was declared lost, because until just now some nodes still counted its
   * acknowledgements for writes that reached no other node. It also restarts when a member returns
   * that the migration did not wait for, because that member may have written to the old side
   * alone.
   */
  follow(): void {
    const { view } = this.#context;
    this.#countsFromMs = Number.POSITIVE_INFINITY;
    let absent = '';
    for (let member = 0; member < view.memberCount; member++) {
      if (!view.isPresent(member)) absent += `${member} left `;
      else if (view.isUnreachable(member)) absent += `${member} away `;
    }
    if (absent !== this.#absent) this.#expected.clear();
    this.#absent = absent;
    // Share the result between keyspaces with the same replicas (most of them), because this
    // computation blocks all requests.
    const twins: PendingHandover[] = [];
    for (const { number } of view.keyspaces) {
      const due = (twins[view.twinOf(number)] ??= this.#computePending(number));
      this.#expected.set(number, carryOverProgress(due, this.#expected.get(number)));
    }
  }

  #computePending(keyspace: KeyspaceNumber): PendingHandover {
    const { view } = this.#context;
    const slots = slotsToTakeOver(view, keyspace, view.self);
    const isFilling = (slot: Slot) => view.isFilling(view.keyspace(keyspace), slot);
    const filling = slots.intersection(view.slotsWhere(isFilling));
    const owed = new Map<MemberIndex, SlotSet>();
    for (let source = 0; source < view.memberCount && slots.size > 0; source++) {
      if (source !== view.self)
        owed.set(source, slotsToTakeOver(view, keyspace, view.self, source));
    }
    const optional = view.slotsWhere((slot) => {
      return isKeptAmongReplacements(view, view.keyspace(keyspace, slot), slot);
    });
    return { filling, switching: slots.without(filling), optional, owed };
  }

  /**
   * Lets later comparisons count toward the handover. Call this when all nodes that hold slots have
   * adopted the topology.
   */
  settle(): void {
    this.#countsFromMs = Math.min(this.#countsFromMs, this.#context.clock.monotonicMs());
  }

  /** Whether a comparison with any live member would advance a handover. */
  get isWaiting(): boolean {
    const { view } = this.#context;
    for (let member = 0; member < view.memberCount; member++) {
      if (view.isAlive(member) && this.needsMember(member)) return true;
    }
    return false;
  }

  /** Whether a comparison with the member would advance a handover. */
  needsMember(member: MemberIndex): boolean {
    if (this.#countsFromMs > this.#context.clock.monotonicMs()) return false;
    return this.#context.view.keyspaces.some((keyspace) => this.needsMemberIn(keyspace, member));
  }

  needsMemberIn({ number }: Pick<Keyspace, 'number'>, member: MemberIndex): boolean {
    const pending = this.#slotsPendingFrom(member, number);
    if (pending === undefined || pending.size === 0) return false;
    return pending.without(this.#findExcusedSlots(number)).size > 0;
  }

  /** Whether a migration waits for data that the full disk of this node cannot store. */
  get isHeldUpByDisk(): boolean {
    return this.#isDiskFull && this.isWaiting;
  }

  get #isDiskFull(): boolean {
    return this.#context.engine.state === 'disk-full';
  }

  #findExcusedSlots(keyspace: KeyspaceNumber): SlotSet {
    const optional = this.#isDiskFull ? this.#expected.get(keyspace)?.optional : undefined;
    return optional ?? SlotSet.NONE;
  }

  /**
   * Returns a bitmap of the slots that all old primaries have handed over, or an empty buffer if no
   * handover is due. Slots that are being rebuilt are excluded, because this node's responses do
   * not count for them, which would leave reads one replica short.
   */
  handedOver(): Buffer {
    const { rebuild, view } = this.#context;
    let due = SlotSet.NONE;
    let unfinished = SlotSet.NONE;
    for (const [keyspace, { filling, owed, switching }] of this.#expected) {
      const slots = filling.union(switching);
      let open = slots.intersection(rebuild.slotsIn(keyspace));
      const excused = this.#findExcusedSlots(keyspace);
      for (const [member, of] of owed) {
        const isAbsent = !view.isPresent(member) || view.isUnreachable(member);
        if (!isAbsent) open = open.union(of.without(excused));
      }
      due = due.union(slotsWaitingFor(view, keyspace, slots));
      unfinished = unfinished.union(slotsWaitingFor(view, keyspace, open));
    }
    return due.size === 0 ? NO_BYTES : due.without(unfinished).toBits();
  }

  /**
   * Call this before a comparison. Returns the member's watermarks, or undefined if the comparison
   * would hand nothing over or the member does not return them.
   */
  async begin({ keyspace, member }: ComparedSlots): Promise<Watermarks | undefined> {
    const { clock, peers, requestMs } = this.#context;
    if (clock.monotonicMs() < this.#countsFromMs) return undefined;
    const due = this.#slotsPendingFrom(member, keyspace.number);
    if (due === undefined || due.size === 0) return undefined;
    const request = {
      kind: 'read-watermarks',
      keyspace: keyspace.number,
      slots: due.toBits(),
    } as const;
    const response = await callPeer(peers, member, request, requestMs);
    return response.kind === 'watermarks' ? response : undefined;
  }

  /**
   * Call this after the comparison, with the slots in which this node may still be missing data.
   * Resolves when all received data is durable, because other nodes will read it from this node.
   * Rejects under the same conditions as Engine.write.
   */
  async end(
    { keyspace, member, fromSlot, toSlot }: ComparedSlots,
    { rebuilding, watermarks, whole }: Watermarks,
    lacking: ReadonlySet<Slot>,
  ): Promise<void> {
    const due = this.#slotsPendingFrom(member, keyspace.number);
    if (due === undefined) return;
    const unfinished = SlotSet.of(lacking).union(SlotSet.of(rebuilding));
    const inSync = due.within({ fromSlot, toSlot }).without(unfinished);
    const { engine, replica, view, watermarks: own } = this.#context;
    const epoch = view.structureEpoch;
    const higher = watermarks.filter(({ slot, watermark }) => {
      const known = own.slotWatermarkOf({ keyspace: keyspace.number, slot }) ?? EMPTY_VECTOR;
      return inSync.has(slot) && !descends(known, watermark);
    });
    const raising = [own.raise(keyspace.number, higher, replica.time)];
    // Writes covered by a flush are obsolete on every node, whether or not the node has received
    // them.
    if (!descends(own.keyspaceWatermarkOf(keyspace.number), whole)) {
      raising.push(own.raiseKeyspace(keyspace.number, whole, replica.time));
    }
    await Promise.all([...raising, engine.whenDurable(engine.lastSequence())]);
    // Meanwhile the migration plan may have been cancelled and the slots scheduled for handover
    // again.
    if (view.structureEpoch !== epoch) return;
    const left = this.#slotsPendingFrom(member, keyspace.number) as SlotSet;
    this.#expected.get(keyspace.number)?.owed.set(member, left.without(inSync));
  }

  #slotsPendingFrom(member: MemberIndex, keyspace: KeyspaceNumber): SlotSet | undefined {
    return this.#expected.get(keyspace)?.owed.get(member);
  }
}

/** Preserves handover progress for the slots that are still in the same migration stage. */
function carryOverProgress(
  due: PendingHandover,
  previous: PendingHandover | undefined,
): PendingHandover {
  const owed = new Map(due.owed);
  if (previous === undefined) return { ...due, owed };
  const filling = due.filling.intersection(previous.filling);
  const same = filling.union(due.switching.intersection(previous.switching));
  for (const [member, slots] of owed) {
    const left = previous.owed.get(member) ?? SlotSet.NONE;
    owed.set(member, slots.without(same).union(left.intersection(same)));
  }
  return { ...due, owed };
}
