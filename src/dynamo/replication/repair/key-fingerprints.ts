// Finds the keys of a slot that differ between two nodes. The requester sends a fingerprint of each
// of its keys: 24 bits of the key's digest. The responder returns the positions of fingerprints
// that match none of its keys, and the key and version of each of its keys that matches no
// fingerprint.
//
// Two keys may have the same fingerprint by chance, which hides a difference: with 64 keys, one
// difference in 2^18. Fingerprints are therefore mixed with a salt that changes with each message,
// and the response contains the XOR of all the responder's 64-bit digests, from which the requester
// can detect whether it has found every difference.

import type { Digest } from '../../../parts/storage/engine-key.ts';
import { actorOf } from '../../causality/dot.ts';
import { EMPTY_OBJECT, isBehind, type ObjectVersion } from '../../causality/siblings.ts';
import type { VersionVector } from '../../causality/version-vector.ts';
import type { KeyAt } from '../../protocol/addressing.ts';
import {
  BUCKET_COUNT,
  BUCKET_HASHES,
  BUCKETS_BYTES,
  DIGEST_BYTES,
  FINGERPRINT_BYTES,
  findDifferingIndexes,
} from '../../protocol/hash-tree.ts';
import { digestOf, hashWords } from '../../protocol/key-digest.ts';
import type { KeyVersion } from '../../protocol/messages/messages.ts';
import type { FingerprintMatch } from '../../protocol/messages/range-messages.ts';

/**
 * Maximum number of keys in one message: 12 KiB of fingerprints, or a few hundred KiB of keys and
 * versions.
 */
export const KEYS_MAX = 4_096;
/**
 * No more parts are added to a response once it has this many key bytes, so that the last part fits
 * whatever its size.
 */
export const KEY_BYTES_MAX = 1024 * 1024;

/** A key of one node, with its hash and the digest of its version. */
export interface DigestedKey extends KeyVersion {
  readonly hash: number;
  readonly digest: Digest;
}

/** A key for which at least one side is missing a write. */
export interface KeyDifference {
  readonly key: Buffer;
  readonly missingLocally: boolean;
  readonly missingRemotely: boolean;
}

/** No write has this dot. It gives a removed key a digest, so that equal removals match. */
const REMOVED: VersionVector = [{ actor: actorOf(1, 1), counter: 0 }];

/** Whether a list of changes has the key because it was removed. */
function isRemoved(listed: KeyVersion | undefined): boolean {
  return listed?.version.context.length === 0;
}

export function digestOfListed(seed: number, at: KeyAt, { context }: ObjectVersion): Digest {
  return digestOf(seed, at, context.length === 0 ? REMOVED : context);
}

/** Returns the fingerprints of the keys, in order, three bytes each. */
export function fingerprintsOf(keys: readonly DigestedKey[], salt: number): Buffer {
  const fingerprints = Buffer.allocUnsafe(keys.length * FINGERPRINT_BYTES);
  for (const [i, { digest }] of keys.entries()) {
    fingerprints.writeUIntBE(fingerprintOf(digest, salt), i * FINGERPRINT_BYTES, FINGERPRINT_BYTES);
  }
  return fingerprints;
}

/** Responder side: compares the requester's fingerprints with the local keys. */
export function respondToFingerprints(
  fingerprints: Buffer,
  salt: number,
  ours: readonly DigestedKey[],
): FingerprintMatch {
  const theirs = new Set<number>();
  for (let at = 0; at < fingerprints.length; at += FINGERPRINT_BYTES) {
    theirs.add(fingerprints.readUIntBE(at, FINGERPRINT_BYTES));
  }
  const matched = new Set<number>();
  const keys: KeyVersion[] = [];
  for (const each of ours) {
    const print = fingerprintOf(each.digest, salt);
    if (theirs.has(print)) matched.add(print);
    else keys.push(each);
  }
  const unmatched: number[] = [];
  for (let at = 0; at < fingerprints.length; at += FINGERPRINT_BYTES) {
    if (!matched.has(fingerprints.readUIntBE(at, FINGERPRINT_BYTES)))
      unmatched.push(at / FINGERPRINT_BYTES);
  }
  return { unmatched, keys, digest: sumOf(ours) };
}

export interface FingerprintExchange {
  /** All local keys in the range of the response, in the order in which they were sent. */
  readonly ours: readonly DigestedKey[];
  readonly response: FingerprintMatch;
  readonly digestOf: (key: KeyVersion) => Digest;
  /** The version that represents a missing key on this node. It may already cover purged writes. */
  readonly absent: ObjectVersion;
  /** If `ours` has only changes: the local versions of the other keys in the response, by name. */
  readonly unchanged?: ReadonlyMap<string, ObjectVersion> | undefined;
}

export interface Differences {
  readonly found: readonly KeyDifference[];
  /**
   * The keys whose digests may differ even after an exchange: one side has erased them, or the two
   * contexts express the same.
   */
  readonly unequal: readonly Buffer[];
  /** False if fingerprints collided. Another salt then reveals the missing differences. */
  readonly isComplete: boolean;
}

/** Requester side: derives the differences from a response. */
export function findDifferences({
  ours,
  response,
  digestOf,
  absent,
  unchanged,
}: FingerprintExchange): Differences {
  const pairs = new Map<string, { mine?: DigestedKey | undefined; theirs?: KeyVersion }>();
  for (const index of response.unmatched) {
    const mine = ours[index];
    if (mine !== undefined) pairs.set(nameOf(mine), { mine });
  }
  const own = new Map(response.keys.length === 0 ? [] : ours.map((each) => [nameOf(each), each]));
  for (const theirs of response.keys) {
    pairs.set(nameOf(theirs), { mine: own.get(nameOf(theirs)), theirs });
  }
  // The XOR of all digests of both sides. It becomes zero once every difference is accounted for.
  let left = xor(sumOf(ours), response.digest);
  const found: KeyDifference[] = [];
  const unequal: Buffer[] = [];
  for (const { mine, theirs } of pairs.values()) {
    if (mine !== undefined) left = xor(left, mine.digest);
    if (theirs !== undefined) left = xor(left, digestOf(theirs));
    const listed = (mine ?? theirs) as KeyVersion;
    const { key } = listed;
    const stored = isRemoved(mine) ? undefined : (mine?.version ?? unchanged?.get(nameOf(listed)));
    const known = stored ?? absent;
    const other = theirs?.version ?? EMPTY_OBJECT;
    const missingLocally = isBehind(known, other);
    const missingRemotely = isBehind(other, known);
    const isMissing = missingLocally || missingRemotely;
    if (isMissing) found.push({ key, missingLocally, missingRemotely });
    const isEquivalent = !isMissing && !unchanged?.has(nameOf(listed));
    if (isEquivalent || isRemoved(mine) || isRemoved(theirs)) unequal.push(key);
  }
  return { found, unequal, isComplete: left.high === 0 && left.low === 0 };
}

function fingerprintOf({ high, low }: Digest, salt: number): number {
  return hashWords(salt, high, low) >>> 8;
}

function sumOf(keys: readonly DigestedKey[]): Digest {
  return keys.reduce((sum, { digest }) => xor(sum, digest), { high: 0, low: 0 });
}

export function xor(a: Digest, b: Digest): Digest {
  return { high: a.high ^ b.high, low: a.low ^ b.low };
}

export function nameOf({ key }: Pick<KeyVersion, 'key'>): string {
  return key.toString('latin1');
}

// Buckets are the level of the hash tree between a range and its keys. The highest bits of a key's
// hash select one of 32 buckets. Their digests are not stored, but computed when a slot differs, so
// that only a few of its keys need fingerprints.

/** A set of buckets is a number with one bit for each bucket. */
export const ALL_BUCKETS = 2 ** BUCKET_COUNT - 1;

function bucketOf({ hash }: DigestedKey): number {
  return Math.floor(hash / BUCKET_HASHES);
}

/** Returns one digest per bucket: 32 × u64. */
export function bucketDigestsOf(keys: readonly DigestedKey[]): Buffer {
  const bytes = Buffer.alloc(BUCKETS_BYTES);
  for (const key of keys) {
    const at = bucketOf(key) * DIGEST_BYTES;
    bytes.writeInt32BE(bytes.readInt32BE(at) ^ key.digest.high, at);
    bytes.writeInt32BE(bytes.readInt32BE(at + 4) ^ key.digest.low, at + 4);
  }
  return bytes;
}

export function differingBuckets(ours: Buffer, theirs: Buffer): number {
  let buckets = 0;
  for (const bucket of findDifferingIndexes(ours, theirs)) buckets |= 1 << bucket;
  return buckets >>> 0;
}

export function keysInBuckets(keys: readonly DigestedKey[], buckets: number): DigestedKey[] {
  return keys.filter((key) => ((buckets >>> bucketOf(key)) & 1) === 1);
}
