// Counts the keys of a keyspace for DBSIZE and INFO. The engine keeps a count for each slot, so no
// key is read, except for the keys of open intents.

import { KvorumError } from '../../../base/errors.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { sum } from '../../../base/lists/sums.ts';
import type { SlotSet } from '../../../base/slot-set.ts';
import { countLocalKeys } from '../../../dynamo/local-data/local-keys.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { ClusterView } from '../../../dynamo/protocol/cluster-view.ts';
import type { ExpiryStats } from '../../../dynamo/protocol/expiry.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import { callPeer } from '../../../dynamo/protocol/peers.ts';
import { reportsUndecided, UNDECIDED_TRANSACTION } from '../../../dynamo/protocol/undecided.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { hasLiveValue } from './random-key.ts';

/** A count reads this many keys of intents, and waits for the intents of all further keys. */
const EXAMINED_KEYS_MAX = 1_000;

interface CountedSlots {
  readonly keyspace: KeyspaceNumber;
  readonly slots: SlotSet;
  /** The node that has asked for the count, unless it is this node. */
  readonly sender?: MemberIndex | undefined;
}

/**
 * Waits for the logged writes that may be acknowledged and may change the count. An intent does so
 * only if it creates or deletes a key. Rejects like KeyMarks.whenApplied().
 */
export async function whenCountable(
  { engine, replica: { marks }, view }: ReplicationContext,
  { keyspace, sender, slots }: CountedSlots,
): Promise<void> {
  const isLive = (object: Buffer | undefined) => {
    return object !== undefined && hasLiveValue(object, view.wallMs());
  };
  const unapplied = await marks.listUnappliedKeys(keyspace, { sender });
  for (const [index, at] of unapplied.filter(({ slot }) => slots.has(slot)).entries()) {
    const intended = marks.findIntended(at);
    if (intended === undefined) continue;
    const keepsCount =
      index < EXAMINED_KEYS_MAX && isLive(intended) === isLive((await engine.get(at))?.value);
    if (!keepsCount) await marks.whenApplied(at, { sender });
  }
}

/**
 * Counts the live keys, each slot on its first live primary. Throws NO_ANSWER and
 * UNDECIDED_TRANSACTION.
 */
export async function countKeys(
  context: ReplicationContext,
  keyspace: KeyspaceNumber,
): Promise<number> {
  const { view } = context;
  const counting = Array.from(slotsByFirstPrimary(context, keyspace), async ([primary, slots]) => {
    if (primary === view.self) {
      await whenCountable(context, { keyspace, slots });
      return countLocalKeys(context, keyspace, slots);
    }
    const request = { kind: 'count-keys', keyspace, slots: slots.toBits() } as const;
    const response = await callPeer(context.peers, primary, request, context.requestMs);
    if (response.kind === 'count') return response.count;
    if (reportsUndecided(response)) throw UNDECIDED_TRANSACTION;
    throw countError('a node that seems alive did not respond');
  });
  return sum(await Promise.all(counting));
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
  const slots = findLedSlots(view, keyspace, view.self);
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

  const [unserved] = findLedSlots(view, keyspace, undefined);
  if (unserved !== undefined) throw countError(`no node that holds slot ${unserved} is alive`);
  for (let member = 0; member < view.memberCount; member++) {
    const slots = findLedSlots(view, keyspace, member);
    if (slots.size > 0) slotsByMember.set(member, slots);
  }
  return slotsByMember;
}

/** Returns the slots whose first live primary is the member; for undefined, those without any. */
export function findLedSlots(view: ClusterView, keyspace: Keyspace, member?: MemberIndex): SlotSet {
  return view.slotsWhere((slot) => view.firstLivePrimary(keyspace, slot) === member);
}

function countError(why: string): KvorumError {
  const fix = 'Try again; "kvorum status" shows which nodes are down or slow.';
  return new KvorumError('NO_ANSWER', `the keys cannot be counted: ${why}`, fix);
}
