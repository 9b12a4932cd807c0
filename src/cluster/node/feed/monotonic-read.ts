// Reads keys so that no later read of the feed returns an older state. A quorum read does not
// promise that: it may see a write that only one replica has, and the next quorum may miss it. So
// the merged state is written back until a majority has it, before it is returned.
//
// A consumer may then read the key with `local-quorum`, which can miss a majority. So the state is
// also written back to the replicas of this data center, until each such read finds it.
//
// Source: Attiya, Bar-Noy, Dolev: "Sharing Memory Robustly in Message-Passing Systems" (JACM 1995).

import { encodeObject } from '../../../dynamo/causality/object-format.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { findLocalRead } from '../../../dynamo/protocol/quorum-requirement.ts';
import type { ChangedKey } from './change-listing.ts';
import { type KeyRead, type ReadOptions, readMerged } from './merged-read.ts';
import type { Participants } from './participants.ts';

export interface KeyState extends ChangedKey {
  readonly object: StoredObject;
}

/**
 * Returns the states of the first keys: at least one, and about a megabyte. Rejects with NO_ANSWER.
 */
export async function readMonotonically(
  participants: Participants,
  keys: readonly ChangedKey[],
  options: ReadOptions,
): Promise<KeyState[]> {
  const reads = await readMerged(participants, keys, options);
  const { view } = participants.context;
  const keyspace = view.keyspace(participants.scope.keyspace);
  const askedCount = findLocalRead(keyspace, view.dataCenterOf(view.self))?.asked;
  const isStable = (read: KeyRead) => {
    if (!isOnMajority(participants, read)) return false;
    return askedCount === undefined || isReadableHere(participants, read, askedCount);
  };
  const unstable = reads.filter((read) => !isStable(read));
  if (unstable.length > 0) await writeBack(participants, unstable, isStable);
  participants.checkEpoch();
  const failed = unstable.find((read) => !isOnMajority(participants, read));
  if (failed !== undefined) throw participants.noMajority(failed.changed.slot);
  return reads.map(({ changed: { slot, key, reporters }, merged }) => {
    return { slot, key, reporters, object: merged };
  });
}

function isOnMajority(participants: Participants, { changed, current }: KeyRead): boolean {
  return participants.hasMajority(changed.slot, (member) => current.has(member));
}

/** Whether each read here finds the state, or only replicas that are down lack it. */
function isReadableHere(participants: Participants, read: KeyRead, askedCount: number): boolean {
  const { context, members } = participants;
  const stale = read.replicas.filter((each) => !context.map.isFar(each) && !read.current.has(each));
  return stale.length < askedCount || !stale.some((member) => members.has(member));
}

function writeBack(
  participants: Participants,
  unstable: readonly KeyRead[],
  isStable: (read: KeyRead) => boolean,
): Promise<void> {
  const withoutMajority = unstable.filter((read) => !isOnMajority(participants, read));
  const listStaleIn = (member: MemberIndex) => {
    const reads = participants.context.map.isFar(member) ? withoutMajority : unstable;
    return reads.filter(
      ({ replicas, current }) => replicas.includes(member) && !current.has(member),
    );
  };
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
    isEnough: () => unstable.every(isStable),
  });
}
