// The digest of a key on one node: 64 bits computed from the key and the context of the copy.
// Copies with equal contexts have equal siblings (causality/siblings.ts), so the values do not
// matter. The digest of a slot is the XOR of the digests of its keys.
//
// The digest consists of two 32-bit halves, each mixed and finalized as in MurmurHash3 (Appleby
// 2011, public domain). `seed` differs between clusters, so that a client that can only choose keys
// cannot construct equal digests.

import type { ByteSpan } from '../../base/bytes.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import type { Engine } from '../../parts/storage/engine.ts';
import type { Digest } from '../../parts/storage/engine-key.ts';
import { CLOSED_NODE_OFFSET } from '../causality/vector-format.ts';
import type { VersionVector } from '../causality/version-vector.ts';
import type { KeyAt, SlotAt } from './addressing.ts';

const WORD = 2 ** 32;

/** The digest of a slot without data. */
export const EMPTY_DIGEST: Digest = { high: 0, low: 0 };

/** The digest of everything written to the local slot, whether it is still readable or not. */
export function digestOfSlot(engine: Pick<Engine, 'digests'>, { keyspace, slot }: SlotAt): Digest {
  const words = engine.digests(keyspace)?.words;
  if (words === undefined) return EMPTY_DIGEST;
  return { high: words[2 * slot] as number, low: words[2 * slot + 1] as number };
}

export function isEmptySlot(engine: Pick<Engine, 'digests'>, at: SlotAt): boolean {
  return isSameDigest(digestOfSlot(engine, at), EMPTY_DIGEST);
}

export function isSameDigest(one: Digest, other: Digest): boolean {
  return one.high === other.high && one.low === other.low;
}

/** The change of a slot's digest when the context of a copy changes from `before` to `after`. */
export function digestChange(
  seed: number,
  at: KeyAt,
  before: VersionVector,
  after: VersionVector,
): Digest {
  const key = digestOfKey(seed, at);
  const old = contextDigest(key, before);
  const fresh = contextDigest(key, after);
  return { high: old.high ^ fresh.high, low: old.low ^ fresh.low };
}

/** The digest of a copy with this context; 0 for an empty context. */
export function digestOf(seed: number, at: KeyAt, context: VersionVector): Digest {
  return contextDigest(digestOfKey(seed, at), context);
}

/**
 * The XOR of the digests of several copies of one key, computed from their encoded objects. The sum
 * of the old and the new copy is the change of the slot's digest. One instance is reused for many
 * keys, and its methods create no objects.
 */
export class DigestSum implements Digest {
  high = 0;
  low = 0;
  #keyHigh = 0;
  #keyLow = 0;
  /** Offset of the next byte to read. */
  #at = 0;

  /** Resets the sum to 0 for a new key. */
  begin(seed: number, keyspace: KeyspaceNumber, { bytes, from, length }: ByteSpan): void {
    let high = mixHigh(seed, keyspace);
    let low = mixLow(~seed, length);
    for (let i = from; i < from + length; i++) {
      high = mixHigh(high, bytes[i] as number);
      low = mixLow(low, bytes[i] as number);
    }
    this.#keyHigh = high;
    this.#keyLow = low;
    this.high = 0;
    this.low = 0;
  }

  /**
   * Adds the copy whose encoded object starts at `from`. The encoding is not checked and must be
   * valid.
   */
  add(bytes: Buffer, from: number): void {
    // The first byte is the format of the object.
    this.#at = from + 1;
    const count = this.#varint(bytes);
    if (count === 0) return;
    let high = this.#keyHigh;
    let low = this.#keyLow;
    for (let i = 0; i < count; i++) {
      const first = this.#varint(bytes);
      const node = first < CLOSED_NODE_OFFSET ? first * 2 : (first - CLOSED_NODE_OFFSET) * 2 + 1;
      const incarnation = this.#varint(bytes) | 0;
      const counter = this.#varint(bytes);
      const counterLow = counter | 0;
      const counterHigh = Math.floor(counter / WORD);
      high = mixHigh(mixHigh(mixHigh(mixHigh(high, node), incarnation), counterLow), counterHigh);
      low = mixLow(mixLow(mixLow(mixLow(low, node), incarnation), counterLow), counterHigh);
    }
    this.high ^= finalize(high);
    this.low ^= finalize(low);
  }

  #varint(bytes: Buffer): number {
    let value = 0;
    for (let scale = 1; scale <= 2 ** 49; scale *= 0x80) {
      const byte = bytes[this.#at++] as number;
      if (byte < 0x80) return value + byte * scale;
      value += (byte & 0x7f) * scale;
    }
    return value;
  }
}

/** A hash of the key alone. */
export function digestOfKey(seed: number, { keyspace, key }: KeyAt): Digest {
  let high = mixHigh(seed, keyspace);
  let low = mixLow(~seed, key.length);
  for (let i = 0; i < key.length; i++) {
    high = mixHigh(high, key[i] as number);
    low = mixLow(low, key[i] as number);
  }
  return { high, low };
}

function contextDigest(key: Digest, context: VersionVector): Digest {
  if (context.length === 0) return { high: 0, low: 0 };
  let { high, low } = key;
  for (const { actor, counter, isClosed } of context) {
    const node = Math.floor(actor / WORD) * 2 + (isClosed ? 1 : 0);
    high = mixHigh(mixHigh(high, node), actor | 0);
    low = mixLow(mixLow(low, node), actor | 0);
    high = mixHigh(mixHigh(high, counter | 0), Math.floor(counter / WORD));
    low = mixLow(mixLow(low, counter | 0), Math.floor(counter / WORD));
  }
  return { high: finalize(high), low: finalize(low) };
}

/** Hashes two words and a salt to 32 bits. */
export function hashWords(salt: number, high: number, low: number): number {
  return finalize(mixHigh(mixHigh(salt, high), low)) >>> 0;
}

function mixHigh(state: number, word: number): number {
  const product = Math.imul(state ^ word, 0xcc9e2d51);
  return (product << 15) | (product >>> 17);
}

function mixLow(state: number, word: number): number {
  const product = Math.imul(state + word, 0x1b873593);
  return (product << 13) | (product >>> 19);
}

function finalize(state: number): number {
  let hash = state;
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return hash ^ (hash >>> 16);
}
