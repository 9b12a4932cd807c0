// Reads and compares a slot in ranges of keys. The engine stores the keys of a slot in byte order,
// so a message costs a few portions of a scan however large the slot is. The requester ends a range
// where its own portions end. A responder that has far more keys in the range stops earlier.
//
//   requester   ├───── range ─────┤├───── range ─────┤
//   responder   ├─────────────────┤├────────┤ stoppedAt: the next range begins here

import { ByteReader } from '../../../base/bytes.ts';
import { crc32 } from '../../../base/checksum.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { readVersion } from '../../causality/object-format.ts';
import { EMPTY_OBJECT } from '../../causality/siblings.ts';
import type { Reply } from '../../protocol/messages/messages.ts';
import type {
  ChangedRangesRequest,
  ComparedRange,
  KeyRange,
  RangeBucketsRequest,
  RangesReply,
  RangesRequest,
} from '../../protocol/messages/range-messages.ts';
import { hashOfPage, isPage } from '../../protocol/page-keys.ts';
import type { ReplicationContext } from '../replica/context.ts';
import {
  ALL_BUCKETS,
  bucketDigestsOf,
  type DigestedKey,
  differingBuckets,
  digestOfListed,
  KEY_BYTES_MAX,
  KEYS_MAX,
  keysInBuckets,
  respondToFingerprints,
} from './key-fingerprints.ts';

/** One portion takes a millisecond or two, after which other work has its turn. */
const SCAN_LIMITS = { entriesMax: 512, bytesMax: 512 * 1024 };
/** Portions per range. The responder reads more, so that a few more keys do not make it stop. */
export const REQUESTER_PORTIONS = 4;
const RESPONDER_PORTIONS = 8;

export interface RangeAt extends KeyRange {
  readonly keyspace: KeyspaceNumber;
  /** Limits the range to the keys that were written or removed after this sequence. */
  readonly changedSince?: number | undefined;
}

export interface RangeKeys {
  readonly keys: readonly DigestedKey[];
  /** The last key that `keys` covers, or undefined if they cover the whole range. */
  readonly stoppedAt: Buffer | undefined;
}

/** Whether the key is not beyond the upper bound of a range. */
export function isUpTo(key: Buffer, last: Buffer | undefined): boolean {
  return last === undefined || key.compare(last) <= 0;
}

export function groupsOf<T>(items: readonly T[], size: number): T[][] {
  const groups: T[][] = [];
  for (let at = 0; at < items.length; at += size) groups.push(items.slice(at, at + size));
  return groups;
}

/** Reads the first local keys of a range, and pages of collections. Rejects if Engine.scan does. */
export async function readRange(
  { budget, digestSeed, engine }: ReplicationContext,
  range: RangeAt,
  portionsMax = RESPONDER_PORTIONS,
): Promise<RangeKeys> {
  const { changedSince, keyspace, slot, last } = range;
  // A comparison of all keys also shows that their values are readable (restorable-slot.ts).
  const limits =
    changedSince === undefined
      ? SCAN_LIMITS
      : { ...SCAN_LIMITS, changedSince, isPrefixEnough: true };
  const keys: DigestedKey[] = [];
  let { after } = range;
  for (let portions = 1; ; portions++) {
    const rest = { keyspace, fromSlot: slot, toSlot: slot, after };
    await budget.turn('repair');
    const { entries, next } = await engine.scan(rest, limits);
    for (const entry of entries) {
      if (isUpTo(entry.key, last)) keys.push(digestKey(digestSeed, range, entry));
    }
    after = ifBefore(next?.after, last);
    if (after === undefined || portions === portionsMax) return { keys, stoppedAt: after };
  }
}

/** Returns the key if the range that ends at `last` continues after it. */
function ifBefore(key: Buffer | undefined, last: Buffer | undefined): Buffer | undefined {
  return key !== undefined && (last === undefined || key.compare(last) < 0) ? key : undefined;
}

function digestKey(
  seed: number,
  { keyspace, slot }: RangeAt,
  { key, value }: { readonly key: Buffer; readonly value: Buffer },
): DigestedKey {
  const version = value.length === 0 ? EMPTY_OBJECT : readVersion(new ByteReader(value));
  const digest = digestOfListed(seed, { keyspace, slot, key }, version);
  const hash = isPage({ slot, key }) ? hashOfPage(key) : crc32(key);
  return { hash, key, version, digest };
}

/** Reports which buckets of a range differ. Rejects if Engine.scan does. */
export async function respondToRangeBuckets(
  context: ReplicationContext,
  request: RangeBucketsRequest,
): Promise<Reply> {
  const { keys, stoppedAt } = await readRange(context, request);
  if (stoppedAt !== undefined) return { kind: 'buckets', differing: ALL_BUCKETS };
  return { kind: 'buckets', differing: differingBuckets(bucketDigestsOf(keys), request.digests) };
}

/**
 * Responds to the first range of the request, and to further ranges while the work is small.
 * Rejects if Engine.scan fails for the first range.
 */
export async function respondToRanges(
  context: ReplicationContext,
  { keyspace, salt, ranges: requested }: RangesRequest | ChangedRangesRequest,
): Promise<RangesReply> {
  const { clock, rebuild, replica, requestMs } = context;
  // The scans may wait for their budget, and the response must arrive before its timeout.
  const untilMs = clock.monotonicMs() + requestMs / 3;
  const hasDroppedMarks = replica.marks.isAnyDropped(keyspace);
  const ranges: ComparedRange[] = [];
  let count = 0;
  let bytes = 0;
  for (const range of requested) {
    const ours = await readRange(context, { ...range, keyspace }).catch((error) => {
      // The requester sees the failure when this range comes first in its next request.
      if (ranges.length === 0 || !(error instanceof KvorumError)) throw error;
    });
    if (ours === undefined) break;
    const keys = keysInBuckets(ours.keys, range.buckets);
    const match = respondToFingerprints(range.fingerprints, salt, keys);
    ranges.push({ ...match, stoppedAt: ours.stoppedAt });
    count += ours.keys.length;
    for (const { key } of match.keys) bytes += key.length;
    if (ours.stoppedAt !== undefined || count >= KEYS_MAX || bytes >= KEY_BYTES_MAX) break;
    if (clock.monotonicMs() >= untilMs) break;
  }
  const isRebuilding = requested.some(({ slot }) => rebuild.isRebuilding({ keyspace, slot }));
  return { kind: 'ranges', ranges, isRebuilding: isRebuilding || hasDroppedMarks };
}
