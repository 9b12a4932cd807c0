// Counts the keys of a keyspace for DBSIZE and INFO. The engine keeps a count for each slot, so no
// key is read.

import { KvorumError } from '../../../base/errors.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { SlotSet } from '../../../base/slot-set.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { callPeer, type PeerResponse } from '../../../dynamo/protocol/cluster-view.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { ExpiryStats } from '../../../dynamo/replication/replica/expiry/expiring-keys.ts';
import { countLocalKeys } from '../../../dynamo/replication/replica/local-keys.ts';

/** Counts the live keys, each slot on its first live primary. Throws NO_ANSWER. */
export async function countKeys(
  context: ReplicationContext,
  keyspace: KeyspaceNumber,
): Promise<number> {
  const { view } = context;
  await context.replica.marks.whenAllApplied(keyspace);
  let total = 0;
  const pending: Promise<PeerResponse>[] = [];
  for (const [primary, slots] of slotsByFirstPrimary(context, keyspace)) {
    if (primary === view.self) total += countLocalKeys(context, keyspace, slots);
    else {
      const request = { kind: 'count-keys', keyspace, slots: slots.toBits() } as const;
      pending.push(callPeer(context.peers, primary, request, context.requestMs));
    }
  }
  for (const response of await Promise.all(pending)) {
    if (response.kind !== 'count') throw countError('a node that seems alive did not respond');
    total += response.count;
  }
  return total;
}

/**
 * Number of live keys, and of keys with an expiry, in the slots of which this node is the first
 * live primary.
 */
export interface LocalKeyCounts {
  readonly number: KeyspaceNumber;
  readonly keys: number;
  /** Number of keys of which this node has a replica, in any slot. */
  readonly storedKeys: number;
  readonly expiring: ExpiryStats;
}

/** The key counts of this node for INFO. Each key counts on one node only. */
export interface KeyStatistics {
  /** Keyspaces to which this node has written anything. */
  readonly keyspaces: readonly LocalKeyCounts[];
  /** Number of keys that have expired since the node started. */
  readonly expired: number;
}

export function keyFigures(context: ReplicationContext): KeyStatistics {
  const own = context.view.keyspaces.flatMap((keyspace) => ownFigures(context, keyspace) ?? []);
  return { keyspaces: own, expired: context.expiring.expired };
}

function ownFigures(context: ReplicationContext, keyspace: Keyspace): LocalKeyCounts | undefined {
  const { engine, expiring, view } = context;
  const { number } = keyspace;
  if (engine.digests(number) === undefined) return undefined;
  const slots = view.slotsWhere((slot) => view.firstLivePrimary(keyspace, slot) === view.self);
  const keys = countLocalKeys(context, number, slots);
  const storedKeys = countLocalKeys(context, number, view.heldBy(keyspace, view.self));
  return { number, keys, storedKeys, expiring: expiring.expiringIn(number) };
}

/** Maps each node to the slots of which it is the first live primary. */
function slotsByFirstPrimary(
  context: ReplicationContext,
  number: KeyspaceNumber,
): Map<MemberIndex, SlotSet> {
  const { view } = context;
  const keyspace = view.keyspace(number);
  const slotsByMember = new Map<MemberIndex, SlotSet>();
  const countedBy = (member?: MemberIndex) =>
    view.slotsWhere((slot) => view.firstLivePrimary(keyspace, slot) === member);
  const [unserved] = countedBy(undefined);
  if (unserved !== undefined) throw countError(`no node that holds slot ${unserved} is alive`);
  for (let member = 0; member < view.memberCount; member++) {
    const slots = countedBy(member);
    if (slots.size > 0) slotsByMember.set(member, slots);
  }
  return slotsByMember;
}

function countError(why: string): KvorumError {
  const fix = 'Try again; "kvorum status" shows which nodes are down or slow.';
  return new KvorumError('NO_ANSWER', `the keys cannot be counted: ${why}`, fix);
}
