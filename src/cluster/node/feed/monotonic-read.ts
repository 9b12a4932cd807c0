// Reads keys so that no later read of the feed returns an older state. A quorum read does not
// promise that: it may see a write that only one replica has, and the next quorum may miss it. So
// the merged state is written back until a majority has it, before it is returned.
//
// Source: Attiya, Bar-Noy, Dolev: "Sharing Memory Robustly in Message-Passing Systems" (JACM 1995).

import { decodeObject, encodeObject } from '../../../dynamo/causality/object-format.ts';
import { EMPTY_OBJECT, isBehind } from '../../../dynamo/causality/siblings.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { mergeCopies } from '../../../dynamo/protocol/keyspace.ts';
import type { ReplicaState } from '../../../dynamo/protocol/messages/feed-messages.ts';
import type { ChangedKey } from './change-listing.ts';
import { OBJECTS_BYTES } from './feed-member.ts';
import type { Participants } from './participants.ts';

export interface KeyState extends ChangedKey {
  readonly object: StoredObject;
}

/** The read of one key. */
interface KeyRead {
  readonly changed: ChangedKey;
  readonly holders: readonly MemberIndex[];
  /** The holders, and the other members that have reported a change. */
  readonly sources: readonly MemberIndex[];
  readonly copies: Map<MemberIndex, ReplicaState>;
  merged: StoredObject;
  /** The members that are known to have `merged`. */
  readonly current: Set<MemberIndex>;
}

/**
 * Returns the states of the first keys: at least one, and about a megabyte. Rejects with NO_ANSWER.
 */
export async function readMonotonically(
  participants: Participants,
  keys: readonly ChangedKey[],
): Promise<KeyState[]> {
  const { view } = participants.context;
  const keyspace = view.keyspace(participants.scope.keyspace);
  participants.checkEpoch();
  const all = keys.map((changed): KeyRead => {
    const holders = view.holders(keyspace, changed.slot);
    const sources = [...holders, ...changed.reporters];
    return {
      changed,
      holders,
      sources,
      copies: new Map(),
      merged: EMPTY_OBJECT,
      current: new Set(),
    };
  });
  const reads = await fetchCopies(participants, all);
  participants.checkEpoch();
  for (const read of reads) merge(participants, read);
  const unstable = reads.filter((read) => !isOnMajority(participants, read));
  if (unstable.length > 0) await writeBack(participants, unstable);
  participants.checkEpoch();
  const failed = unstable.find((read) => !isOnMajority(participants, read));
  if (failed !== undefined) throw participants.noMajority(failed.changed.slot);
  return reads.map(({ changed, merged }) => ({ ...changed, object: merged }));
}

/** Returns the first reads, with their copies. */
async function fetchCopies(participants: Participants, all: readonly KeyRead[]) {
  const responders = new Set<MemberIndex>();
  const listReadsOf = (member: MemberIndex) => all.filter((read) => read.sources.includes(member));
  const hasMajority = ({ changed, copies }: KeyRead) =>
    participants.hasMajority(changed.slot, (member) => copies.get(member)?.isComplete === true);
  await participants.askAll({
    expected: 'feed-states',
    createRequest: (member) => {
      const keys = listReadsOf(member).map(({ changed }) => changed);
      return keys.length === 0 ? undefined : { ...participants.scope, kind: 'feed-read', keys };
    },
    takeReply: (member, { states }) => {
      const reads = listReadsOf(member);
      for (const [index, state] of states.entries()) reads[index]?.copies.set(member, state);
      responders.add(member);
    },
    isEnough: () => takeAnswered(responders, all).every(hasMajority),
  });
  return takeAnswered(responders, all);
}

/** Returns the reads before the first key that a reply had no room for. */
function takeAnswered(responders: ReadonlySet<MemberIndex>, all: readonly KeyRead[]): KeyRead[] {
  const reads: KeyRead[] = [];
  let bytes = 0;
  for (const read of all) {
    const { copies, sources } = read;
    if (sources.some((member) => responders.has(member) && !copies.has(member))) break;
    reads.push(read);
    // The limit also lets the objects that are written back fit into one message.
    bytes += copies.values().reduce((most, { object }) => Math.max(most, object.length), 0);
    if (bytes >= OBJECTS_BYTES) break;
  }
  return reads;
}

function merge(participants: Participants, read: KeyRead): void {
  const { changed, copies } = read;
  const isComplete = (member: MemberIndex) => copies.get(member)?.isComplete === true;
  if (!participants.hasReadQuorum(changed.slot, copies, isComplete))
    throw participants.noMajority(changed.slot);
  const keyspace = participants.context.view.keyspace(participants.scope.keyspace);
  const decoded = Array.from(copies, ([member, { object }]) => ({
    member,
    copy: decodeObject(object),
  }));
  for (const { copy } of decoded) read.merged = mergeCopies(keyspace, read.merged, copy);
  for (const { member, copy } of decoded)
    if (!isBehind(copy, read.merged)) read.current.add(member);
}

function isOnMajority(participants: Participants, { changed, current }: KeyRead): boolean {
  return participants.hasMajority(changed.slot, (member) => current.has(member));
}

function writeBack(participants: Participants, unstable: readonly KeyRead[]): Promise<void> {
  const listStaleIn = (member: MemberIndex) =>
    unstable.filter(({ holders, current }) => holders.includes(member) && !current.has(member));
  return participants.askAll({
    expected: 'feed-stored',
    isOptional: true,
    createRequest: (member) => {
      const objects = listStaleIn(member).map(({ changed: { slot, key }, merged }) => {
        return { slot, key, object: encodeObject(merged) };
      });
      if (objects.length === 0) return undefined;
      return { ...participants.scope, kind: 'feed-store', objects };
    },
    takeReply: (member) => {
      for (const { current } of listStaleIn(member)) current.add(member);
    },
    isEnough: () => unstable.every((read) => isOnMajority(participants, read)),
  });
}
