// Asks all reachable members which keys they have changed, for the next part of a pass. Fallbacks
// and former replicas are asked too, so the position of a member does not depend on its slots.

import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import { mergeVectors, type VersionVector } from '../../../dynamo/causality/version-vector.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type {
  ListChanges,
  ListedChanges,
  ScanPosition,
  SlotKey,
} from '../../../dynamo/protocol/messages/feed-messages.ts';
import { mergeChanges } from '../../keyspace/slot-reads/merged-changes.ts';
import type { Cursor } from './cursor.ts';
import type { Participants } from './participants.ts';

const LAST_SLOT = SLOT_COUNT - 1;
export const START: ScanPosition = { slot: 0 as Slot, after: undefined };

export interface ChangedKey extends SlotKey {
  /** The members that have listed the key. */
  readonly reporters: MemberIndex[];
}

export interface ChangeListing {
  readonly replies: ReadonlyMap<MemberIndex, ListedChanges>;
  /** In the order of slots and keys. */
  readonly keys: readonly ChangedKey[];
  /** The position up to which all replies are complete; undefined at the end of the keyspace. */
  readonly next: ScanPosition | undefined;
  /** Covers the flushes that the cursor or any member knows. */
  readonly flushed: VersionVector;
}

/** Rejects with NO_ANSWER. */
export async function listChanges(
  participants: Participants,
  cursor: Cursor,
  { prefix, count }: Pick<ListChanges, 'prefix' | 'count'>,
): Promise<ChangeListing> {
  const { consumer, pass, positions } = cursor;
  const from = pass?.next ?? START;
  const toSlot = Math.min(LAST_SLOT, from.slot + (pass?.slotsAhead ?? LAST_SLOT)) as Slot;
  const range = { ...participants.scope, consumer, from, toSlot, prefix, count };
  const replies = new Map<MemberIndex, ListedChanges>();
  const requests = Array.from(participants.members, async (member) => {
    const request = { ...range, kind: 'feed-list', since: positions.get(member) } as const;
    const reply = await participants.ask(member, request, 'feed-listed');
    if (reply !== undefined) replies.set(member, reply);
  });
  await Promise.all(requests);
  participants.checkEpoch();
  requireMajorities(participants, replies);
  const { keys, next } = mergeReplies(replies);
  const nextRange =
    toSlot < LAST_SLOT ? { slot: (toSlot + 1) as Slot, after: undefined } : undefined;
  const flushed = [...replies.values()].reduce(
    (all, reply) => mergeVectors(all, reply.flushed),
    cursor.flushed,
  );
  return { replies, keys, next: next ?? nextRange, flushed };
}

/** Without this check, a consumer would seem up to date while it cannot see some slots. */
function requireMajorities(participants: Participants, replies: ChangeListing['replies']): void {
  const { map } = participants.context;
  if (replies.size === map.present.length) return;
  const rebuilding = new Map(
    Array.from(replies, ([member, reply]) => [member, SlotSet.ofSpans(reply.rebuilding)]),
  );
  const lacking = map.slotsWhere((slot) => !participants.hasReadQuorum(slot, () => true));
  for (const slot of rebuilding.values().reduce((all, slots) => all.union(slots), lacking)) {
    const isComplete = (member: MemberIndex) => !rebuilding.get(member)?.has(slot);
    if (!participants.hasReadQuorum(slot, isComplete)) throw participants.noMajority(slot);
  }
}

function mergeReplies(replies: ChangeListing['replies']): Pick<ChangeListing, 'keys' | 'next'> {
  const listings = Array.from(replies, ([member, { keys, next }]) => {
    return { items: keys.map(({ slot, key }) => ({ slot, key, member })), next };
  });
  const merged = mergeChanges(listings);
  const keys = merged.keys.map((reports) => {
    const [{ slot, key }] = reports;
    return { slot, key, reporters: reports.map(({ member }) => member) };
  });
  return { keys, next: merged.next };
}
