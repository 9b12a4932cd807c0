// What the commands of sorted sets share: access to their keys, and the replies with scores.

import { formatScore } from '../../../parts/datatypes/sorted-sets/score-text.ts';
import {
  memberOf,
  type Scored,
  SortedSet,
} from '../../../parts/datatypes/sorted-sets/sorted-sets.ts';
import type { MaybeSteps, Steps } from '../../../parts/datatypes/steps.ts';
import type { CollectionKeys } from '../access/collection-keys.ts';
import type { Call } from '../call.ts';
import { oneKey } from '../key-specs.ts';
import type { EventName } from '../keyspace-events.ts';
import { elementsReply } from '../replies/elements-reply.ts';
import type { Reply } from '../replies/reply.ts';

export const PER_MEMBER = 'O(log N) for each member';
export const PER_RANGE = 'O(log N + M) for M members';

/** The common parts of the rows. */
export const FAST_READ = {
  flags: 'readonly fast',
  keys: oneKey('RO access'),
  complexity: 'O(log N)',
};
export const SLOW_READ = {
  flags: 'readonly',
  keys: oneKey('RO access'),
  complexity: PER_RANGE,
};
export const FAST_WRITE = {
  flags: 'write fast',
  complexity: PER_MEMBER,
};
export const SLOW_WRITE = {
  flags: 'write',
  complexity: PER_MEMBER,
};

export function readSortedSet(keys: CollectionKeys, key: Buffer): SortedSet | undefined {
  const collection = keys.read(key, 'zset');
  return collection && new SortedSet(collection);
}

/** Returns a sorted set from which the command may remove members. */
export function updateSortedSet(keys: CollectionKeys, key: Buffer): SortedSet | undefined {
  const collection = keys.update(key, 'zset');
  return collection && new SortedSet(collection);
}

/** Replaces a key with elements in ascending order, and returns their number. */
export function* storeScored(
  { environment }: Call,
  keys: CollectionKeys,
  { key, elements, event }: { key: Buffer; elements: readonly Scored[]; event: EventName },
): Steps<number> {
  if (elements.length > 0) {
    yield* new SortedSet(keys.replace(key, 'zset'), environment.settings.encodingLimits).fill(
      elements,
    );
    keys.publish(event, key);
  } else if (keys.delete(key)) {
    keys.publish('del', key);
  }
  return elements.length;
}

export function scoreReply(score: number | undefined): Reply {
  return score === undefined ? null : { kind: 'double', text: formatScore(score) };
}

export function pairOf({ member, score }: Scored): Reply[] {
  return [member, scoreReply(score)];
}

/** Elements in memory, or a range that is read piece by piece. */
export interface ScoredList {
  readonly length: number;
  slice(start: number, end: number): Scored[];
}

/** Returns members, or members with scores: as pairs in RESP3, and in one array in RESP2. */
export function scoredReply(call: Call, list: ScoredList, withScores: boolean): MaybeSteps<Reply> {
  return elementsReply(call, {
    shape: withScores ? 'pairs' : 'array',
    count: list.length,
    slice: (start, end) => list.slice(start, end).map<Reply>(withScores ? pairOf : memberOf),
  });
}
