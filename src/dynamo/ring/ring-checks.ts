// Rejects rings and lists of members for which no placement exists, and tells the operator why.

import { KvorumError } from '../../base/errors.ts';
import { type NodeId, SLOT_COUNT } from '../../base/ids.ts';
import { type Member, ownersIn, type Ring, runsOf } from './ring.ts';

/** Throws PLACEMENT_IMPOSSIBLE if a slot has no owner or the owners cannot form a ring. */
export function checkRing(ring: Ring): void {
  const owning = ownersIn(ring.owners);
  checkMembers(ring.members.filter((_, index) => owning.has(index)));
  if (ring.owners.length !== SLOT_COUNT) {
    throw impossible(`the ring has ${ring.owners.length} slots instead of ${SLOT_COUNT}`);
  }
  const stray = runsOf(ring).find(({ owner }) => owner >= ring.members.length);
  if (stray !== undefined) {
    const { first, owner } = stray;
    throw impossible(
      `slot ${first} belongs to member ${owner}, but there are only ` +
        `${ring.members.length} members`,
    );
  }
}

/**
 * Throws PLACEMENT_IMPOSSIBLE if these members cannot form a ring: there are none, two have the
 * same id, a host is in two racks, or a capacity is too small to earn a slot.
 */
export function checkMembers(members: readonly Member[]): void {
  if (members.length === 0) throw impossible('there are no members', 'Specify at least one node.');
  if (members.length > SLOT_COUNT) {
    const why = `there are ${members.length} members but only ${SLOT_COUNT} slots`;
    throw impossible(why, `Use at most ${SLOT_COUNT} nodes, because each node needs a slot.`);
  }
  const ids = new Set<NodeId>();
  const rackOfHost = new Map<string, string>();
  let total = 0;
  for (const { id, host, rack, dataCenter, capacity } of members) {
    if (ids.has(id))
      throw impossible(`two members have the id ${id}`, 'Give each member a unique id.');
    ids.add(id);
    if (!(capacity > 0 && Number.isFinite(capacity))) {
      const why = `node ${id} has capacity ${capacity}`;
      throw impossible(why, 'Set its capacity above 0, or remove the node from the cluster.');
    }
    total += capacity;
    const location = `rack "${rack}" of data center "${dataCenter}"`;
    const other = rackOfHost.getOrInsert(host, location);
    if (other !== location) {
      const why = `host "${host}" is in both ${other} and ${location}`;
      throw impossible(why, 'Give all nodes of one host the same rack and data center.');
    }
  }
  for (const { id, capacity } of members) {
    const share = (SLOT_COUNT * capacity) / total;
    if (share >= 1) continue;
    const why =
      `node ${id} with capacity ${capacity} of ${total} would get only ` +
      `${share.toFixed(2)} slots`;
    throw impossible(why, 'Raise its capacity so that it gets at least one of the 16,384 slots.');
  }
}

export function impossible(why: string, fix = 'Fetch the ring again from another node.') {
  return new KvorumError('PLACEMENT_IMPOSSIBLE', `no placement is possible: ${why}`, fix);
}
