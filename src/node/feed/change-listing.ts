// Asks all reachable members which keys they have changed, for the next part of a pass. Fallbacks
// and former replicas are asked too, so the position of a member does not depend on its slots.

import { SLOT_COUNT, type Slot } from '../../base/ids.ts';
import { SlotSet } from '../../base/slot-set.ts';
import { mergeVectors, type VersionVector } from '../../causality/version-vector.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type {
  ListChanges,
  ListedChanges,
  ScanPosition,
  SlotKey,
} from '../../protocol/messages/feed-messages.ts';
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
  const ends = [...replies.values()].flatMap((reply) => reply.next ?? []);
  if (toSlot < LAST_SLOT) ends.push({ slot: (toSlot + 1) as Slot, after: undefined });
  const [next] = ends.sort(comparePositions);
  const flushed = [...replies.values()].reduce(
    (all, reply) => mergeVectors(all, reply.flushed),
    cursor.flushed,
  );
  return { replies, keys: mergeKeys(replies, next), next, flushed };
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

function mergeKeys(replies: ChangeListing['replies'], end: ScanPosition | undefined): ChangedKey[] {
  const byKey = new Map<string, ChangedKey>();
  for (const [member, { keys }] of replies) {
    for (const { slot, key } of keys) {
      if (end !== undefined && comparePositions({ slot, after: key }, end) > 0) break;
      const name = key.toString('latin1');
      const changed = byKey.get(name) ?? { slot, key, reporters: [] };
      changed.reporters.push(member);
      byKey.set(name, changed);
    }
  }
  return [...byKey.values()].sort((a, b) => a.slot - b.slot || a.key.compare(b.key));
}

function comparePositions(a: ScanPosition, b: ScanPosition): number {
  if (a.slot !== b.slot) return a.slot - b.slot;
  if (a.after !== undefined && b.after !== undefined) return a.after.compare(b.after);
  return Number(a.after !== undefined) - Number(b.after !== undefined);
}
