// Checks after every step that a node which would answer a read alone has the right copy. A history
// shows such a fault only if two reads happen to fall into it.

import { EMPTY_OBJECT, subsumes } from '../../../src/dynamo/causality/siblings.ts';
import type { StoredObject } from '../../../src/dynamo/causality/stored-object.ts';
import type { Cluster } from './cluster.ts';
import { type ModelNode, merge, readValue } from './node.ts';

/** `committed` are the objects of the committed entries. Returns undefined if all is well. */
export function findWrongHolder(
  cluster: Cluster,
  committed: readonly StoredObject[],
): string | undefined {
  for (const holder of cluster.replicas) {
    if (!holder.isUp || !holder.leases.mayAnswerAlone()) continue;
    const { copy, name } = holder;
    const peers = cluster.peersOf(holder);
    const newer = peers.find((peer) => showsCopy(peer) && !subsumes(copy, peer.copy));
    if (newer !== undefined) return `stale holder: ${name} lacks what ${newer.name} shows`;
    if (!committed.every((entry) => subsumes(copy, entry)))
      return `stale holder: ${name} lacks a committed entry`;
    const isExpiredOn = ({ nowMs }: ModelNode) => readValue(copy, nowMs) === null;
    if (!isExpiredOn(holder) && peers.some(isExpiredOn))
      return `stale holder: the value of ${name} has expired on a peer`;
    const elsewhere = [...committed, ...peers.map((peer) => peer.copy)].reduce(merge, EMPTY_OBJECT);
    if (!subsumes(elsewhere, copy)) return `holder ahead: only ${name} has its copy`;
  }
  return undefined;
}

function showsCopy({ isUp, lastPut, leases }: ModelNode): boolean {
  return isUp && lastPut?.state !== 'tentative' && !leases.isWithholding;
}
