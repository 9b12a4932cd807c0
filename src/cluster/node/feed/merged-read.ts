// Reads the copies of keys from at least a majority of their replicas, and merges them.
//
// Replicas nearly always agree. So in a large read, only one replica sends the object of a key, and
// the others send their versions. If a version differs, or if that replica is late, a second round
// asks all replicas for their objects.

import { decodeObject } from '../../../dynamo/causality/object-format.ts';
import { EMPTY_OBJECT, isBehind } from '../../../dynamo/causality/siblings.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { majority } from '../../../dynamo/protocol/consistency-level.ts';
import { mergeCopies } from '../../../dynamo/protocol/keyspace.ts';
import type { FeedRequest, ReplicaState } from '../../../dynamo/protocol/messages/feed-messages.ts';
import type { ChangedKey } from './change-listing.ts';
import { OBJECTS_BYTES } from './feed-member.ts';
import type { Participants } from './participants.ts';

/** The read of one key. */
export interface KeyRead {
  readonly changed: ChangedKey;
  readonly replicas: readonly MemberIndex[];
  readonly copies: Map<MemberIndex, ReplicaState>;
  /** The only member that is asked for the whole object. If undefined, all members are. */
  supplier: MemberIndex | undefined;
  merged: StoredObject;
  /** The members that are known to have `merged`. */
  readonly current: Set<MemberIndex>;
}

export interface ReadOptions {
  /** Whether the bytes that a single supplier saves are worth the risk of a second round. */
  readonly isBulk: boolean;
}

/**
 * Returns the reads of the first keys: at least one, and about a megabyte. Rejects with NO_ANSWER.
 */
export async function readMerged(
  participants: Participants,
  keys: readonly ChangedKey[],
  { isBulk }: ReadOptions,
): Promise<KeyRead[]> {
  const { view } = participants.context;
  const keyspace = view.keyspace(participants.scope.keyspace);
  participants.checkEpoch();
  const all = keys.map((changed): KeyRead => {
    const replicas = view.replicas(keyspace, changed.slot);
    return {
      changed,
      replicas,
      copies: new Map(),
      supplier: isBulk ? chooseSupplier(participants, replicas, changed) : undefined,
      merged: EMPTY_OBJECT,
      current: new Set(),
    };
  });
  const reads = await fetchObjects(participants, all);
  participants.checkEpoch();
  for (const read of reads) merge(participants, read);
  return reads;
}

/** Whether a majority of the key's replicas has sent copies that lack no acknowledged write. */
export function hasCompleteMajority(participants: Participants, read: KeyRead): boolean {
  return participants.hasMajority(read.changed.slot, (member) => isComplete(read, member));
}

/** Like hasCompleteMajority(), but the other side of a migration does not count. */
export function hasCompletePrimaries({ context, scope }: Participants, read: KeyRead): boolean {
  const { slot } = read.changed;
  const primaries = context.view.primaries(context.view.keyspace(scope.keyspace, slot), slot);
  return (
    primaries.filter((member) => isComplete(read, member)).length >= majority(primaries.length)
  );
}

function isComplete({ copies }: KeyRead, member: MemberIndex): boolean {
  return copies.get(member)?.isComplete === true;
}

/** The replicas are asked, and the other members that have reported a change. */
function isSource({ changed, replicas }: KeyRead, member: MemberIndex): boolean {
  return replicas.includes(member) || changed.reporters.includes(member);
}

/** Prefers this node, and otherwise spreads the slots over the replicas. */
function chooseSupplier(
  participants: Participants,
  replicas: readonly MemberIndex[],
  { slot }: ChangedKey,
): MemberIndex | undefined {
  const { self } = participants.context.view;
  if (replicas.includes(self) && participants.isPrompt(self)) return self;
  const prompt = replicas.filter((member) => participants.isPrompt(member));
  return prompt[slot % prompt.length];
}

/** Returns the first reads, with a whole object in each copy. */
async function fetchObjects(participants: Participants, all: readonly KeyRead[]) {
  const reads = await fetchCopies(participants, all);
  const disputed = reads.filter((read) => !completeVersions(read));
  if (disputed.length === 0) return reads;
  participants.checkEpoch();
  for (const read of disputed) {
    read.supplier = undefined;
    read.copies.clear();
  }
  const { length } = await fetchCopies(participants, disputed);
  const firstUnread = disputed[length];
  return firstUnread === undefined ? reads : reads.slice(0, reads.indexOf(firstUnread));
}

/** Replaces the versions with the supplier's object. Returns false unless it has all of them. */
function completeVersions({ copies, supplier }: KeyRead): boolean {
  if (supplier === undefined) return true;
  const object = copies.get(supplier)?.object;
  if (object === undefined) return false;
  for (const [member, { object: version, isComplete }] of copies) {
    if (member === supplier) continue;
    // A version is the beginning of its object, and no version is the beginning of another.
    if (version.compare(object, 0, Math.min(version.length, object.length)) !== 0) return false;
    copies.set(member, { object, isComplete });
  }
  return true;
}

/** Returns the first reads, with their copies. */
async function fetchCopies(participants: Participants, all: readonly KeyRead[]) {
  const asked = new Map<MemberIndex, readonly KeyRead[]>();
  /** The index of the first key that a reply had no room for. */
  let end = all.length;
  await participants.askAll({
    expected: participants.cut === undefined ? 'feed-states' : 'feed-states-at-cut',
    createRequest: (member) => {
      const reads = all.filter((read) => isSource(read, member));
      asked.set(member, reads);
      return reads.length === 0 ? undefined : createRequest(participants, reads, member);
    },
    takeReply: (member, reply) => {
      const { states } = reply;
      if (reply.kind === 'feed-states-at-cut' && reply.omittedSequence !== undefined) {
        const lowest = participants.omittedSequences.get(member) ?? Number.POSITIVE_INFINITY;
        participants.omittedSequences.set(member, Math.min(lowest, reply.omittedSequence));
      }
      const reads = asked.get(member) as readonly KeyRead[];
      for (const [index, state] of states.entries()) reads[index]?.copies.set(member, state);
      const firstUnread = reads[states.length];
      if (firstUnread !== undefined) end = Math.min(end, all.indexOf(firstUnread));
    },
    isEnough: () => takeFirst(all, end).every((read) => hasCompleteMajority(participants, read)),
  });
  return takeFirst(all, end);
}

function createRequest(
  { context, cut, scope }: Participants,
  reads: readonly KeyRead[],
  member: MemberIndex,
): FeedRequest {
  const needsValue = ({ supplier }: KeyRead) => supplier === undefined || supplier === member;
  if (cut === undefined && reads.every(needsValue)) {
    return { ...scope, kind: 'feed-read', keys: reads.map(({ changed }) => changed) };
  }
  const keys = reads.map((read) => {
    const { slot, key } = read.changed;
    return { slot, key, needsValue: needsValue(read) };
  });
  if (cut === undefined) return { ...scope, kind: 'feed-read-versions', keys };
  // Only during a migration does a member get the writes of other groups.
  const isMigrating = context.map.topology.placement.moving !== undefined;
  const groups = cut.groups.filter(({ members }) => isMigrating || members.includes(member));
  const { flushed, positions } = cut.base;
  const floor = positions.get(member);
  return { ...scope, kind: 'feed-read-at-cut', keys, groups, floor, flushed };
}

/** Returns the reads before `end`, but so few that their objects can be written back at once. */
function takeFirst(all: readonly KeyRead[], end: number): KeyRead[] {
  let count = 0;
  for (let bytes = 0; count < end && bytes < OBJECTS_BYTES; count++) {
    let largest = 0;
    for (const { object } of all[count]!.copies.values())
      largest = Math.max(largest, object.length);
    bytes += largest;
  }
  return all.slice(0, count);
}

function merge(participants: Participants, read: KeyRead): void {
  const { changed, copies } = read;
  if (!participants.hasReadQuorum(changed.slot, copies, (member) => isComplete(read, member)))
    throw participants.noMajority(changed.slot);
  const keyspace = participants.context.view.keyspace(participants.scope.keyspace);
  const distinct: { bytes: Buffer; copy: StoredObject; members: MemberIndex[] }[] = [];
  for (const [member, { object }] of copies) {
    const same = distinct.find(({ bytes }) => bytes.equals(object));
    if (same !== undefined) same.members.push(member);
    else distinct.push({ bytes: object, copy: decodeObject(object), members: [member] });
  }
  for (const { copy } of distinct) read.merged = mergeCopies(keyspace, read.merged, copy);
  for (const { copy, members } of distinct) {
    if (!isBehind(copy, read.merged)) for (const member of members) read.current.add(member);
  }
}
