// Remembers when and how often keys were used, in a fixed amount of memory. The table is
// set-associative: the hash of a key selects a bucket of eight entries, and a new key replaces the
// least valuable of them. A key without an entry counts as last used when it was written.
//
//   entry   u32 hash of the key, its low byte replaced by the frequency · u32 time of the last use
//
// The low bits of the hash select the bucket, so no part of the hash is lost. Keys with the same
// hash share an entry, which at worst keeps a cold key for longer.
//
// The frequency is the counter of Redis' LFU (redis.io, "Key eviction"), with its default
// parameters: it grows logarithmically, and falls by one for each minute without a use.

import type { ByteSpan } from '../../../base/bytes.ts';
import type { Random } from '../../../base/host/host.ts';
import type { KeyAccesses } from '../../../dynamo/protocol/messages/usage-messages.ts';

const ENTRY_BYTES = 8;
const WAYS = 8;
/** The low byte of a hash must be implied by its bucket. */
const BUCKETS_MIN = 256;

const INITIAL_FREQUENCY = 5;
/**
 * The first access may be the miss before the key is written, so the second access always counts
 * too.
 */
const FIRST_USE_FREQUENCY = INITIAL_FREQUENCY + 1;
const FREQUENCY_MAX = 255;
const LOG_FACTOR = 10;
const DECAY_MS = 60_000;
/** Times are stored modulo this many milliseconds (49 days). */
const TIME_RANGE = 2 ** 32;
const AHEAD_MS_MAX = 600_000;

/** A key within a larger buffer. */
export type KeyBytes = Pick<ByteSpan, 'bytes' | 'from' | 'length'>;

/** Hashes a key with FNV-1a and the finalizer of MurmurHash3. Never returns 0. */
export function hashKey(keyspace: number, { bytes, from, length }: KeyBytes): number {
  let hash = 0x811c9dc5 ^ Math.imul(keyspace, 0x9e3779b1);
  for (let at = from; at < from + length; at++) {
    hash = Math.imul(hash ^ (bytes[at] as number), 0x01000193);
  }
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0 || 1;
}

/** Combines the recorded accesses to a key, if any, with the time since it was written. */
export function withWrite(recorded: KeyAccesses | undefined, ageMs: number): KeyAccesses {
  if (recorded === undefined) return { idleMs: ageMs, frequency: decay(INITIAL_FREQUENCY, ageMs) };
  return { idleMs: Math.min(recorded.idleMs, ageMs), frequency: recorded.frequency };
}

/** Orders keys for LFU: by frequency, then by recency. The lowest rank is evicted first. */
export function frequencyRank({ frequency, idleMs }: KeyAccesses): number {
  return frequency * TIME_RANGE - Math.min(idleMs, TIME_RANGE - 1);
}

export class AccessTable {
  readonly #words: Uint32Array;
  readonly #bucketMask: number;
  readonly #random: Random;
  /** Whether frequencies are counted, and decide which entry is replaced. */
  countsFrequency = false;

  constructor(bytesMax: number, random: Random) {
    const fitting = 2 ** Math.floor(Math.log2(bytesMax / (WAYS * ENTRY_BYTES)));
    const buckets = Math.max(BUCKETS_MIN, fitting);
    this.#words = new Uint32Array(buckets * WAYS * 2);
    this.#bucketMask = buckets - 1;
    this.#random = random;
  }

  get bytes(): number {
    return this.#words.byteLength;
  }

  /** Records an access. `nowMs` is monotonic time. */
  record(hash: number, nowMs: number): void {
    const words = this.#words;
    let at = this.#find(hash);
    let frequency = FIRST_USE_FREQUENCY;
    if (at < 0) at = this.#leastValuable(hash, nowMs);
    else if (this.countsFrequency) frequency = this.#increment(this.#frequencyAt(at, nowMs));
    words[at] = (hash & ~0xff) | frequency;
    words[at + 1] = nowMs;
  }

  lookUp(hash: number, nowMs: number): KeyAccesses | undefined {
    const at = this.#find(hash);
    if (at < 0) return undefined;
    return { idleMs: this.#idleAt(at, nowMs), frequency: this.#frequencyAt(at, nowMs) };
  }

  /** Returns the index of the entry's first word, or -1 if there is no entry. */
  #find(hash: number): number {
    const words = this.#words;
    const first = (hash & this.#bucketMask) * WAYS * 2;
    for (let at = first; at < first + WAYS * 2; at += 2) {
      const word = words[at] as number;
      if (word >>> 8 === hash >>> 8 && word !== 0) return at;
    }
    return -1;
  }

  #leastValuable(hash: number, nowMs: number): number {
    const first = (hash & this.#bucketMask) * WAYS * 2;
    let found = first;
    let lowestRank = Number.POSITIVE_INFINITY;
    for (let at = first; at < first + WAYS * 2; at += 2) {
      if (this.#words[at] === 0) return at;
      const frequency = this.countsFrequency ? this.#frequencyAt(at, nowMs) : 0;
      const rank = frequency * TIME_RANGE - this.#idleAt(at, nowMs);
      if (rank >= lowestRank) continue;
      lowestRank = rank;
      found = at;
    }
    return found;
  }

  /** Returns the idle time of an entry, or 0 if its last access is shortly after `nowMs`. */
  #idleAt(at: number, nowMs: number): number {
    const idleMs = (Math.floor(nowMs) - (this.#words[at + 1] as number)) >>> 0;
    return idleMs > TIME_RANGE - AHEAD_MS_MAX ? 0 : idleMs;
  }

  #frequencyAt(at: number, nowMs: number): number {
    return decay((this.#words[at] as number) & 0xff, this.#idleAt(at, nowMs));
  }

  #increment(frequency: number): number {
    const odds = Math.max(0, frequency - FIRST_USE_FREQUENCY) * LOG_FACTOR + 1;
    const grows = frequency < FREQUENCY_MAX && this.#random.u32() % odds === 0;
    return grows ? frequency + 1 : frequency;
  }
}

function decay(frequency: number, idleMs: number): number {
  return Math.max(0, frequency - Math.floor(Math.max(0, idleMs) / DECAY_MS));
}
