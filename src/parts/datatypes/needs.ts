// What a blocked command needs from one of its keys, and whether the key has it. The cost of the
// answer does not depend on the other keys of the command.
//
//   list, zset      a collection of this type
//   after ID        a stream entry after this id
//   group NAME      a stream entry that this group has not read
//   claim MS NAME   the same, or a pending entry of the group that has been idle for so long

import type { Collection } from './collection.ts';
import { DEFAULT_ENCODING_LIMITS } from './encoding-limits.ts';
import { type ConsumerGroup, findGroup } from './streams/consumer-groups.ts';
import { MAX_ID, parseId, type StreamId } from './streams/stream-id.ts';
import { Stream } from './streams/streams.ts';

const GROUP_NEED = /^(?:group|claim (\S+)) /;
const ENTRY_NEED = 'after ';
const ALL = Number.POSITIVE_INFINITY;

/**
 * Returns how many commands with this need the key could serve, not counting idle entries.
 * `collection` is undefined if the key is missing or has a string. Only the command itself can
 * judge an unknown need, which therefore counts as met.
 */
export function countServableCommands(collection: Collection | undefined, need: string): number {
  if (need === 'list' || need === 'zset') return collection?.type === need ? collection.count : 0;
  if (GROUP_NEED.test(need)) {
    const group = groupOf(collection, need);
    // All consumers get an error if their stream or group is gone.
    return group === undefined ? ALL : countEntries(group.stream, group.position.lastId);
  }
  const after = need.startsWith(ENTRY_NEED)
    ? parseId(Buffer.from(need.slice(ENTRY_NEED.length)))
    : undefined;
  if (after === undefined) return ALL;
  const stream = streamOf(collection);
  return stream !== undefined && countEntries(stream, after) > 0 ? ALL : 0;
}

/** Whether commands with this need only read, so that they take nothing from each other. */
export function isSharedNeed(need: string): boolean {
  return need.startsWith(ENTRY_NEED);
}

/** Returns false if a command with this need is certain to find nothing in the key. */
export function mayMeetNeed(collection: Collection | undefined, need: string, nowMs: number) {
  if (countServableCommands(collection, need) > 0) return true;
  const idleMsMin = collection && GROUP_NEED.exec(need)?.[1];
  if (idleMsMin === undefined) return false;
  return groupOf(collection, need)?.mayHaveClaimable(nowMs, Number(idleMsMin)) === true;
}

/** The encoding limits matter only for writes. */
function streamOf(collection: Collection | undefined): Stream | undefined {
  if (collection?.type !== 'stream') return undefined;
  return new Stream(collection, DEFAULT_ENCODING_LIMITS);
}

function groupOf(collection: Collection | undefined, need: string): ConsumerGroup | undefined {
  const stream = streamOf(collection);
  return stream && findGroup(stream, Buffer.from(need.replace(GROUP_NEED, ''), 'latin1'));
}

function countEntries(stream: Stream, after: StreamId): number {
  return stream.select({ first: after + 1n, last: MAX_ID, count: ALL }).count;
}
