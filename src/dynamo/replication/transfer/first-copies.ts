// Divides the first copy of a data center among its nodes, so that the data crosses the link once.
// A slot's _fetcher_ is the first of its next primaries there. It fetches the slot from afar, and
// its neighbours fetch the slot from it:
//
//   east: n1 n2 n3  ══ link ══►  n4  ──►  n5, n6
//
// Nodes may disagree about who is alive. But each waits only for a node that comes earlier in the
// slot's list, so no nodes wait for each other.

import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import type { SlotSet } from '../../../base/slot-set.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';

/** Maps each fetcher to its slots, among those that this node fills without a near primary. */
export function divideFirstCopy(
  view: ClusterView,
  keyspace: KeyspaceNumber,
): Map<MemberIndex, SlotSet> {
  const shares = new Map<MemberIndex, SlotSet>();
  if (!view.isMigrating) return shares;
  const near = Array.from({ length: view.memberCount }, (_, at) => at).filter((member) => {
    return view.dataCenterOf(member) === view.dataCenterOf(view.self);
  });
  if (near.length === view.memberCount) return shares;
  const findFetcher = (slot: Slot) => {
    const served = view.keyspace(keyspace, slot);
    if (!view.isFilling(served, slot)) return undefined;
    if (view.primaries(served, slot).some((member) => near.includes(member))) return undefined;
    const next = view.otherSide(served, slot)?.primaries ?? [];
    if (!next.includes(view.self)) return undefined;
    return next.find((member) => {
      if (member === view.self) return true;
      return near.includes(member) && view.isAlive(member) && !view.rejectsWrites(member);
    });
  };
  for (const member of near) {
    const slots = view.slotsWhere((slot) => findFetcher(slot) === member);
    if (slots.size > 0) shares.set(member, slots);
  }
  return shares;
}
