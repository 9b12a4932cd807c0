// Finds the keys of a slot that differ between two nodes. The requester sends a fingerprint of each
// of its keys: 24 bits of the key's digest. The responder returns the positions of fingerprints
// that match none of its keys, and the key and version of each of its keys that matches no
// fingerprint.
//
// Two keys may have the same fingerprint by chance, which hides a difference: with 64 keys, one
// difference in 2^18. Fingerprints are therefore mixed with a salt that changes with each message,
// and the response contains the XOR of all the responder's 64-bit digests, from which the requester
// can detect whether it has found every difference.

import { ByteReader } from '../../base/bytes.ts';
import { crc32 } from '../../base/checksum.ts';
import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import { readVersion } from '../../causality/object-format.ts';
import { EMPTY_OBJECT, isBehind, type ObjectVersion } from '../../causality/siblings.ts';
import type { SlotAt } from '../../protocol/addressing.ts';
import {
  BUCKET_HASHES,
  BUCKETS_BYTES,
  digestOf,
  FINGERPRINT_BYTES,
  hashWords,
} from '../../protocol/hash-tree.ts';
import type {
  ComparedPart,
  HashRange,
  KeysReply,
  KeysRequest,
  KeyVersion,
} from '../../protocol/messages.ts';
import { hashOfPage, isPage } from '../../protocol/page-keys.ts';
import type { Engine, ScanRange } from '../../storage/engine.ts';
import type { Digest } from '../../storage/engine-key.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { listLocalKeys } from '../replica/local-keys.ts';
import { listLocalPages } from '../replica/local-pages.ts';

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
): Omit<ComparedPart, 'toHash'> {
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
  /** All local keys in the hash range of the response, in the order in which they were sent. */
  readonly ours: readonly DigestedKey[];
  readonly response: Omit<ComparedPart, 'toHash'>;
  readonly digestOf: (key: KeyVersion) => Digest;
  /** The version that represents a missing key on this node. It may already cover purged writes. */
  readonly absent: ObjectVersion;
}

export interface Differences {
  readonly found: readonly KeyDifference[];
  /** False if fingerprints collided. Another salt then reveals the missing differences. */
  readonly isComplete: boolean;
}

/** Requester side: derives the differences from a response. */
export function findDifferences({
  ours,
  response,
  digestOf,
  absent,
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
  for (const { mine, theirs } of pairs.values()) {
    if (mine !== undefined) left = xor(left, mine.digest);
    if (theirs !== undefined) left = xor(left, digestOf(theirs));
    const known = mine?.version ?? absent;
    const other = theirs?.version ?? EMPTY_OBJECT;
    const [missingLocally, missingRemotely] = [isBehind(known, other), isBehind(other, known)];
    const { key } = (mine ?? theirs) as KeyVersion;
    if (missingLocally || missingRemotely) found.push({ key, missingLocally, missingRemotely });
  }
  return { found, isComplete: left.high === 0 && left.low === 0 };
}

function fingerprintOf({ high, low }: Digest, salt: number): number {
  return hashWords(salt, high, low) >>> 8;
}

function sumOf(keys: readonly DigestedKey[]): Digest {
  return keys.reduce((sum, { digest }) => xor(sum, digest), { high: 0, low: 0 });
}

function xor(a: Digest, b: Digest): Digest {
  return { high: a.high ^ b.high, low: a.low ^ b.low };
}

function nameOf({ key }: KeyVersion): string {
  return key.toString('latin1');
}

// Buckets: the level of the hash tree below the slots. The keys of a slot are divided into 32
// buckets by the highest bits of the hash that also orders listings. Bucket digests are not stored.
// They are computed by reading the slot, and only when it differs, so that only a few of its keys
// have to be listed.

const SCAN_PAGE_OPTIONS = { entriesMax: 1_000, bytesMax: 1024 * 1024 };

/** Returns one digest per bucket: 32 × u64. Rejects if Engine.scan rejects. */
export async function bucketDigests(
  engine: Engine,
  seed: number,
  keyspace: KeyspaceNumber,
  slot: Slot,
): Promise<Buffer> {
  const bytes = Buffer.alloc(BUCKETS_BYTES);
  let range: ScanRange | undefined = { keyspace, fromSlot: slot, toSlot: slot };
  while (range !== undefined) {
    const page = await engine.scan(range, SCAN_PAGE_OPTIONS);
    for (const { key, value } of page.entries) {
      const { context } = readVersion(new ByteReader(value));
      const { high, low } = digestOf(seed, { keyspace, slot, key }, context);
      const at =
        Math.floor((isPage({ slot, key }) ? hashOfPage(key) : crc32(key)) / BUCKET_HASHES) * 8;
      bytes.writeInt32BE(bytes.readInt32BE(at) ^ high, at);
      bytes.writeInt32BE(bytes.readInt32BE(at + 4) ^ low, at + 4);
    }
    range = page.next;
  }
  return bytes;
}

// The local keys in a hash range, and the response to a key comparison request.

export interface SlotKeys {
  /** The keys of the hash range in listing order, which is by hash. */
  readonly keys: readonly DigestedKey[];
  /** The keys are complete up to this hash, inclusive. */
  readonly toHash: number;
}

/**
 * Maximum number of keys in one message: 12 KiB of fingerprints, or a few hundred KiB of keys and
 * versions.
 */
export const KEYS_MAX = 4_096;
/**
 * No more parts are added to a response once it has this many key bytes, so that the last part fits
 * whatever its size.
 */
const KEY_BYTES_MAX = 1024 * 1024;

function byHash(a: { readonly hash: number }, b: { readonly hash: number }): number {
  return a.hash - b.hash;
}

/** Reads at most KEYS_MAX keys of the range, and its pages. Rejects if Engine.scan does. */
export async function readSlotKeys(
  context: ReplicationContext,
  { keyspace, slot }: SlotAt,
  { fromHash, toHash }: HashRange,
): Promise<SlotKeys> {
  const from = { slot, hash: fromHash };
  const requested = { keyspace, from, toSlot: slot, count: KEYS_MAX };
  const { entries, next } = await listLocalKeys(context, { kind: 'list-slots', ...requested });
  const listed = next === undefined ? toHash : Math.min(toHash, next.hash - 1);
  const pages = await listLocalPages(
    context.engine,
    { keyspace, slot },
    { fromHash, toHash: listed },
  );
  const end = pages.toHash;
  const all = pages.entries.length === 0 ? entries : [...entries, ...pages.entries].sort(byHash);
  const keys: DigestedKey[] = [];
  for (const { hash, key, version } of all) {
    if (hash > end) break;
    const digest = digestOf(context.digestSeed, { keyspace, slot, key }, version.context);
    keys.push({ hash, key, version, digest });
  }
  return { keys, toHash: end };
}

/**
 * Responds to at least the first part of the request, and to further parts while the response has
 * room. Rejects if Engine.scan fails for the first part.
 */
export async function respondToKeys(
  context: ReplicationContext,
  { keyspace, salt, parts: requested }: KeysRequest,
): Promise<KeysReply> {
  const compared: ComparedPart[] = [];
  let [count, bytes] = [0, 0];
  for (const { slot, fingerprints, ...hashes } of requested) {
    if (count >= KEYS_MAX || bytes >= KEY_BYTES_MAX) break;
    const ours = await tryReadKeys(
      readSlotKeys(context, { keyspace, slot }, hashes),
      compared.length > 0,
    );
    if (ours === undefined) break;
    const response = respondToFingerprints(fingerprints, salt, ours.keys);
    compared.push({ toHash: ours.toHash, ...response });
    count += response.keys.length;
    for (const { key } of response.keys) bytes += key.length;
  }
  return { kind: 'keys', parts: compared };
}

/**
 * Returns undefined if the keys cannot be read and `mayFail` is set. The response then ends before
 * this part, and the requester sees the failure when this part comes first in its next request.
 */
async function tryReadKeys(
  keys: Promise<SlotKeys>,
  mayFail: boolean,
): Promise<SlotKeys | undefined> {
  try {
    return await keys;
  } catch (error) {
    if (!mayFail) throw error;
    return undefined;
  }
}
