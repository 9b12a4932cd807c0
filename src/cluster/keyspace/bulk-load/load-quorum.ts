// Which members get the tables of a load, and how many of them must. Fallbacks store no tables, so
// only primaries count. A majority is needed even if W is lower, because leaders read a majority.

import { KvorumError } from '../../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { ClusterView, OtherSide } from '../../../dynamo/protocol/cluster-view.ts';
import { majority } from '../../../dynamo/protocol/consistency-level.ts';
import {
  countsTowardClause,
  defaultRequirement,
  isMetBy,
} from '../../../dynamo/protocol/quorum-requirement.ts';
import type { SlotRange } from '../../../parts/storage/engine-key.ts';

/** Returns the members that hold every slot of the span, the primaries first. */
export function listReplicas(view: ClusterView, span: SlotRange): readonly MemberIndex[] {
  const replicasOf = (slot: Slot) => view.replicas(view.keyspace(span.keyspace, slot), slot);
  let common = replicasOf(span.fromSlot);
  for (let slot = span.fromSlot; slot <= span.toSlot; slot++) {
    const replicas = replicasOf(slot);
    common = common.filter((member) => replicas.includes(member));
  }
  return common;
}

/** Returns a name that is equal for slots with the same primaries and the same other replicas. */
export function nameReplicas(view: ClusterView, keyspace: KeyspaceNumber, slot: Slot): string {
  const sides = listSides(view, keyspace, slot);
  return sides.map(({ primaries }) => primaries.toSorted((a, b) => a - b)).join(' ');
}

/** Returns NOT_ENOUGH_REPLICAS unless the members suffice for every slot of the span. */
export function findMissingCopies(
  view: ClusterView,
  span: SlotRange,
  members: readonly MemberIndex[],
): KvorumError | undefined {
  const home = view.dataCenterOf(view.self);
  const checked = new Set<readonly MemberIndex[]>();
  for (let slot = span.fromSlot; slot <= span.toSlot; slot++) {
    for (const { keyspace, primaries } of listSides(view, span.keyspace, slot)) {
      if (checked.has(primaries)) continue;
      checked.add(primaries);
      const configured = defaultRequirement(keyspace, 'W', home) ?? [];
      for (const clause of [{ needed: majority(primaries.length) }, ...configured]) {
        const reachable = primaries.filter((member) => members.includes(member));
        if (isMetBy([clause], reachable, view)) continue;
        const got = reachable.filter((member) => countsTowardClause(clause, view, member)).length;
        const why = `${got} of the ${clause.needed} primaries that a table needs are reachable`;
        const fix = 'Start the missing nodes, and run the command again.';
        return new KvorumError('NOT_ENOUGH_REPLICAS', why, fix);
      }
    }
  }
  return undefined;
}

/** Returns the primaries of a slot, and during its migration also those of the other side. */
function listSides(view: ClusterView, number: KeyspaceNumber, slot: Slot): OtherSide[] {
  const keyspace = view.keyspace(number, slot);
  const own = { keyspace, primaries: view.primaries(keyspace, slot) };
  const other = view.otherSide(keyspace, slot);
  return other === undefined ? [own] : [own, other];
}
