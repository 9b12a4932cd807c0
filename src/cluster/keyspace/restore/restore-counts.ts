// Counts the keys of a restore by outcome. The command line counts without a node where it knows
// the outcome: in a slot that has not changed, and in a keyspace that a dry run has not created.

import { ByteReader, type ByteSpan } from '../../../base/bytes.ts';
import { hasExpired } from '../../../base/expiry.ts';
import type { Glob } from '../../../base/glob.ts';
import { decodeObject } from '../../../dynamo/causality/object-format.ts';
import { PlainObject } from '../../../dynamo/causality/plain-object.ts';
import { unhiddenSiblings } from '../../../dynamo/causality/siblings.ts';
import type { Sibling, StoredObject } from '../../../dynamo/causality/stored-object.ts';
import { visibleSiblings } from '../../../dynamo/objects/expiring-head.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import {
  type Chunk,
  type ChunkValue,
  readChunk,
} from '../../../dynamo/protocol/messages/collection-chunks.ts';
import { isPage } from '../../../dynamo/protocol/page-keys.ts';
import { idOf } from '../../../log/leader/pages/anchor.ts';
import { hasOnlyExpiredFields, NO_PAGES } from '../../../parts/datatypes/envelope.ts';
import { decodeItems } from '../slot-reads/slot-items.ts';
import { decodeParts } from '../slot-reads/slot-part.ts';

const plain = new PlainObject();

export interface RestoreCounts {
  /** Number of keys restored to their backed-up values. */
  written: number;
  deleted: number;
  /**
   * Number of keys left unchanged: identical to the backup, already present, or written since the
   * restore started.
   */
  left: number;
  /** Number of keys in `left` that have only expired values in the backup. Absent if zero. */
  expired?: number;
}

/** `absent`: neither the backup nor the cluster has more than a tombstone. */
export type KeyOutcome = 'written' | 'deleted' | 'left' | 'expired' | 'absent';

/** What a backup has for a key at the time of the restore. */
export type SavedState = 'live' | 'expired' | 'absent';

export function countOutcome(counts: RestoreCounts, outcome: KeyOutcome): void {
  if (outcome === 'expired') addCounts(counts, { written: 0, deleted: 0, left: 1, expired: 1 });
  else if (outcome !== 'absent') counts[outcome] += 1;
}

export function addCounts(sum: RestoreCounts, counts: Readonly<RestoreCounts>): void {
  sum.written += counts.written;
  sum.deleted += counts.deleted;
  sum.left += counts.left;
  if (counts.expired) sum.expired = (sum.expired ?? 0) + counts.expired;
}

export function classifyObject(saved: StoredObject, nowMs: number): SavedState {
  if (visibleSiblings(saved, nowMs).length > 0) return 'live';
  return unhiddenSiblings(saved).every(({ isTombstone }) => isTombstone) ? 'absent' : 'expired';
}

/** Returns the values of a saved object that a restore writes, oldest first. */
export function selectRestoredValues(
  { conflictRule }: Keyspace,
  saved: StoredObject,
  nowMs: number,
): Sibling[] {
  const newestFirst = visibleSiblings(saved, nowMs);
  // A collection has no siblings after its next change, so it is restored alone or not at all.
  if (conflictRule === 'latest' || newestFirst[0]?.isCollection) return newestFirst.slice(0, 1);
  return newestFirst.filter(({ isCollection }) => !isCollection).reverse();
}

/**
 * Returns the result of selectRestoredValues() for an object with a single live string, without
 * decoding the object. Returns undefined for every other object.
 */
export function readLiveString(saved: ByteSpan, nowMs: number): ChunkValue | undefined {
  const { bytes, from, length } = saved;
  if (!plain.read(bytes, from, length) || plain.isCounted || plain.isTombstone) return undefined;
  const { expiresAt, valueFrom } = plain;
  if (hasExpired(expiresAt, nowMs)) return undefined;
  return { value: bytes.subarray(valueFrom, from + length), expiresAt };
}

export function classifyLastChunk({ value }: Chunk, nowMs: number): SavedState {
  if (value === undefined) return 'absent';
  const isExpired = hasExpired(value.expiresAt, nowMs) || hasOnlyExpiredFields(value, nowMs);
  return isExpired ? 'expired' : 'live';
}

/** Whether the key is restored from chunks, so that its item in a part is ignored. */
export function hasPagedHead({ siblings }: StoredObject): boolean {
  return siblings.some((sibling) => idOf(sibling) !== NO_PAGES);
}

export interface KnownOutcome {
  /** The outcome of each key that has a live value in the backup. */
  readonly outcome: 'written' | 'left';
  readonly match: Glob | undefined;
  readonly nowMs: number;
}

/** Counts the matching keys in the body of a restore request. Throws BAD_BYTES. */
export function countSavedKeys(parts: Buffer, known: KnownOutcome): RestoreCounts {
  const { match, nowMs, outcome } = known;
  const counts = { written: 0, deleted: 0, left: 0 };
  const count = (key: Buffer, state: SavedState) => {
    if (match?.matches(key) ?? true) countOutcome(counts, state === 'live' ? outcome : state);
  };
  for (const { isChunk, items } of decodeParts(parts)) {
    if (isChunk) {
      const chunk = readChunk(new ByteReader(items));
      if (chunk.isLast) count(chunk.key, classifyLastChunk(chunk, nowMs));
      continue;
    }
    for (const item of decodeItems(items)) {
      const saved = decodeObject(item.object);
      if (!isPage(item) && !hasPagedHead(saved)) count(item.key, classifyObject(saved, nowMs));
    }
  }
  return counts;
}
