// Asks all reachable members which keys they have changed, for the next part of a pass. Fallbacks
// and former replicas are asked too, so the position of a member does not depend on its slots.

import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import { mergeVectors, type VersionVector } from '../../../dynamo/causality/version-vector.ts';
import type { MemberIndex, SlotKey } from '../../../dynamo/protocol/addressing.ts';
import type {
  ListedChanges,
  ScanPosition,
} from '../../../dynamo/protocol/messages/feed-messages.ts';
import type { LogSample } from '../../../dynamo/protocol/messages/log-samples.ts';
import { mergeChanges } from '../../keyspace/slot-reads/merged-changes.ts';
import type { Cursor, Pass } from './cursor.ts';
import type { CutFinder } from './cut-finder.ts';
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
  /** The samples in the replies, if they were requested. */
  readonly logs: readonly LogSample[];
}

export interface ListedPrefixes {
  readonly prefix: Buffer;
  /** Longer prefixes, of which each wanted key has one. Members may list other keys too. */
  readonly prefixes?: readonly Buffer[] | undefined;
}

export interface ListingOptions extends ListedPrefixes {
  readonly count: number;
  /** If it is defined, the members sample their logs. */
  readonly sampling?: Pick<CutFinder, 'transactionsAfter'> | undefined;
}

type Replies = ChangeListing['replies'];

/** Rejects with NO_ANSWER. */
export async function listChanges(
  participants: Participants,
  cursor: Cursor,
  { prefix, prefixes = [], count, sampling }: ListingOptions,
): Promise<ChangeListing> {
  const { consumer, pass, positions } = cursor;
  const from = pass?.next ?? START;
  const toSlot = Math.min(LAST_SLOT, from.slot + (pass?.slotsAhead ?? LAST_SLOT)) as Slot;
  const { patience, scope } = participants;
  const range = { ...scope, consumer, from, toSlot, count };
  const samplingRequest =
    sampling &&
    ({
      ...range,
      kind: 'feed-list-logs',
      prefixes: prefixes.length > 0 ? prefixes : [prefix],
      transactionsAfter: sampling.transactionsAfter,
    } as const);
  const plainRequest =
    prefixes.length > 1
      ? ({ ...range, kind: 'feed-list-prefixes', prefixes } as const)
      : ({ ...range, kind: 'feed-list', prefix } as const);
  const request = samplingRequest ?? plainRequest;
  const received = new Map<MemberIndex, ListedChanges>();
  const samples = new Map<MemberIndex, readonly LogSample[]>();
  await participants.askAll({
    expected: sampling === undefined ? 'feed-listed' : 'feed-listed-logs',
    createRequest: (member) => ({ ...request, since: positions.get(member) }),
    takeReply: (member, response) => {
      const hasLogs = response.kind === 'feed-listed-logs';
      const reply = hasLogs ? ({ ...response.listed, kind: 'feed-listed' } as const) : response;
      if (hasLogs) samples.set(member, response.logs);
      received.set(member, reply);
      if (patience !== undefined && reply.next !== undefined) patience.isLongPass = true;
    },
    isEnough: () => coversAllSlots(participants, received),
  });
  participants.checkEpoch();
  const replies = participants.mayHurry ? omitBacklogs(participants, received, pass) : received;
  requireMajorities(participants, replies);
  const { keys, next } = mergeReplies(replies);
  const nextRange =
    toSlot < LAST_SLOT ? { slot: (toSlot + 1) as Slot, after: undefined } : undefined;
  const flushed = [...replies.values()].reduce(
    (all, reply) => mergeVectors(all, reply.flushed),
    cursor.flushed,
  );
  const logs = [...replies.keys()].flatMap((member) => samples.get(member) ?? []);
  return { replies, keys, next: next ?? nextRange, flushed, logs };
}

/**
 * Leaves out the members that have more to list than the others need to, as after an absence. They
 * become stragglers.
 */
function omitBacklogs(participants: Participants, all: Replies, pass: Pass | undefined): Replies {
  const kept = new Map(
    [...all].filter(([member, { next }]) => {
      return pass === undefined ? next === undefined : participants.hasKeptUp(member);
    }),
  );
  if (kept.size === all.size || !coversAllSlots(participants, kept)) return all;
  for (const member of all.keys()) if (!kept.has(member)) participants.stragglers.add(member);
  return kept;
}

/**
 * Whether each slot has a majority of intact replicas among the replies. A member that has lost its
 * disk does not count, because only all replies together show whether a majority has.
 */
function coversAllSlots(participants: Participants, replies: Replies): boolean {
  const isIntact = (member: MemberIndex) => {
    const reply = replies.get(member);
    return reply !== undefined && !reply.hasLostDisk && reply.rebuilding.length === 0;
  };
  const { spans } = participants.context.map;
  return spans.every(({ fromSlot }) => participants.hasMajority(fromSlot, isIntact));
}

/** Without this check, a consumer would seem up to date while it cannot see some slots. */
function requireMajorities(participants: Participants, replies: Replies): void {
  const { map } = participants.context;
  if (replies.size === map.present.length) return;
  const rebuilding = new Map(
    Array.from(replies, ([member, reply]) => [member, SlotSet.ofSpans(reply.rebuilding)]),
  );
  const lacking = map.slotsWhere((slot) => !participants.hasReadQuorum(slot, replies, () => true));
  for (const slot of rebuilding.values().reduce((all, slots) => all.union(slots), lacking)) {
    const isComplete = (member: MemberIndex) => !rebuilding.get(member)?.has(slot);
    if (!participants.hasReadQuorum(slot, replies, isComplete)) throw participants.noMajority(slot);
  }
}

function mergeReplies(replies: Replies): Pick<ChangeListing, 'keys' | 'next'> {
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
