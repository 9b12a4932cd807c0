// Finds the keys on which two other replicas of a slot disagree. A node that has received the slot
// from one of them inherits these differences with the other, but cannot list them: all transferred
// entries have one sequence. So it asks both for their changes since their own sync point.
//
// The result may be incomplete, because the digests of the slot are compared afterwards.

import type { Slot } from '../../../base/ids.ts';
import { descends } from '../../causality/version-vector.ts';
import type { MemberIndex, SlotAt, SlotKey } from '../../protocol/addressing.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { KeyVersion } from '../../protocol/messages/messages.ts';
import { callPeer } from '../../protocol/peers.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { ALL_BUCKETS, nameOf } from './key-fingerprints.ts';

/** Returns recent keys of the slot in which the member differs from a third replica. */
export async function findDisputedKeys(
  context: ReplicationContext,
  member: MemberIndex,
  keyspace: Keyspace,
  slot: Slot,
): Promise<SlotKey[]> {
  const { peers, requestMs, view } = context;
  const at = { keyspace: keyspace.number, slot };
  const from = view.nodeNumber(member);
  const disputed = new Map<string, SlotKey>();
  for (const third of view.replicas(keyspace, slot)) {
    if (third === view.self || third === member || !view.isAlive(third)) continue;
    const request = {
      kind: 'read-sync-points',
      keyspace: at.keyspace,
      from,
      slots: [slot],
    } as const;
    const response = await callPeer(peers, third, request, requestMs);
    const point = response.kind === 'sync-points' ? response.points[0] : undefined;
    if (point === undefined) continue;
    const [ofThird, ofMember] = await Promise.all([
      listChanges(context, third, at, point.own),
      listChanges(context, member, at, point.peer),
    ]);
    for (const [name, { key }] of [...ofThird, ...ofMember]) {
      const one = ofThird.get(name)?.version.context;
      const other = ofMember.get(name)?.version.context;
      const isEqual =
        one !== undefined && other !== undefined && descends(one, other) && descends(other, one);
      if (!isEqual) disputed.set(name, { slot, key });
    }
  }
  return [...disputed.values()];
}

/** Returns the first few thousand changes of the member's copy, by name. */
async function listChanges(
  context: ReplicationContext,
  member: MemberIndex,
  { keyspace, slot }: SlotAt,
  changedSince: number,
): Promise<Map<string, KeyVersion>> {
  const whole = { slot, after: undefined, last: undefined, buckets: ALL_BUCKETS };
  const ranges = [{ ...whole, fingerprints: Buffer.alloc(0), changedSince }];
  const request = { kind: 'compare-changes', keyspace, salt: 0, ranges } as const;
  const response = await callPeer(context.peers, member, request, context.requestMs);
  const keys = response.kind === 'ranges' ? (response.ranges[0]?.keys ?? []) : [];
  return new Map(keys.map((each) => [nameOf(each), each]));
}
