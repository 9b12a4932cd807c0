// Recognizes the keys that this node's clients read often, and keeps a copy of their objects. Such
// a copy is never an answer by itself: a read uses it only in place of the bytes of a version that
// it has found on the replicas. A version determines its values, so nothing has to invalidate a
// copy.
//
// A key becomes hot when several reads in a row hit its bucket in a small table, which costs other
// keys a hash and no allocation. The reads of a hot key are counted, all counts are halved from
// time to time, and a key whose count reaches zero is forgotten. When memory is short, a copy
// displaces only those of far less popular keys, so equally popular keys do not keep displacing
// each other.

import { type ByteSpan, copyUnpooled } from '../../../base/bytes.ts';
import type { Timer } from '../../../base/host/host.ts';
import { KeySpan } from '../../../parts/storage/engine.ts';
import type { BaseContext } from '../replica/base-context.ts';
import { hashOf } from '../replica/key-marks.ts';

/** A power of two. A key becomes hot if it gets about one in this many reads. */
const BUCKET_COUNT = 1024;
/** Number of reads that make a key hot, unless another key takes its bucket in between. */
export const READS_UNTIL_HOT = 4;
/** The counts are halved after this many reads, and at this interval. */
const AGING = { reads: 16 * BUCKET_COUNT, intervalMs: 5_000 };
/** The heap memory of a hot key, beside the bytes of the key and the copy. */
const KEY_OVERHEAD_BYTES = 900;
/** The memory of a kept part, beside its bytes. */
const PART_OVERHEAD_BYTES = 300;
/** The share of the memory that copies leave free, so that a key can always become hot. */
const KEYS_SHARE = 1 / 8;
/** Number of copies that one attempt to make room examines without displacing them. */
const SPARED_COPIES_MAX = 8;

/** An encoded object, whose bytes never change. */
export interface KeptCopy {
  readonly object: Buffer;
  /** The part of `object` that encodes its version. */
  readonly version: Buffer;
}

/** The pages and replies that belong to a kept head (leader/replica-reads/proven-parts.ts). */
export class KeptParts {
  /** A page is named by its number, and a reply by its command. */
  readonly byName = new Map<number | string, Buffer>();
  /** A monotonic time before the first part was confirmed. */
  readonly sinceMs: number;
  bytes = 0;
  replyCount = 0;

  constructor(sinceMs: number) {
    this.sinceMs = sinceMs;
  }
}

export class HotKey {
  readonly key = new KeySpan();
  /** The recent reads, or 0 once the key is forgotten. */
  readCount = 1;
  copy: KeptCopy | undefined;
  /** They belong to the version of `copy`, and are dropped with it. */
  parts: KeptParts | undefined;

  constructor(key: KeySpan) {
    this.key.of({ keyspace: key.keyspace, slot: key.slot, key: copyUnpooled(key.view()) });
  }
}

export class HotKeyCache {
  readonly #context: Pick<BaseContext, 'clock' | 'engine'>;
  /** For each bucket, the hash of the key that was read last, and its number of reads in a row. */
  readonly #hashes = new Int32Array(BUCKET_COUNT);
  readonly #streaks = new Uint8ClampedArray(BUCKET_COUNT);
  readonly #keysByHash = new Map<number, HotKey>();
  /** The keys that have a copy, in the order in which makeRoom() examines them. */
  readonly #keysWithCopy = new Set<HotKey>();
  #keyBytes = 0;
  #copyBytes = 0;
  #readsSinceAging = 0;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(context: Pick<BaseContext, 'clock' | 'engine'>) {
    this.#context = context;
  }

  /** Counts a read. Returns undefined unless the key is hot. */
  recordRead(key: KeySpan): HotKey | undefined {
    if (++this.#readsSinceAging >= AGING.reads) this.#age();
    const hash = hashAddress(key);
    const bucket = (hash ^ (hash >>> 15)) & (BUCKET_COUNT - 1);
    const streak = this.#hashes[bucket] === hash ? (this.#streaks[bucket] as number) + 1 : 1;
    this.#hashes[bucket] = hash;
    this.#streaks[bucket] = streak;
    const hot = this.#keysByHash.get(hash);
    if (hot === undefined) return streak < READS_UNTIL_HOT ? undefined : this.#add(key, hash);
    if (!isSameKey(hot.key, key)) return undefined;
    hot.readCount += 1;
    return hot;
  }

  /** Like recordRead(), but counts nothing. */
  find(key: KeySpan): HotKey | undefined {
    const hot = this.#keysByHash.get(hashAddress(key));
    return hot !== undefined && isSameKey(hot.key, key) ? hot : undefined;
  }

  /** Replaces the copy of the key. The key has no copy afterwards if there is no room. */
  keep(hot: HotKey, object: ByteSpan, versionLength: number): void {
    const { copy } = hot;
    // The complete copy of a paged string replaces its mere head (strings/paged-copy.ts).
    if (copy && hasVersion(object, copy.version) && object.length <= copy.object.length) return;
    this.dropCopy(hot);
    if (!this.makeRoom(hot, object.length)) return;
    this.adopt(hot, copyUnpooled(object.view()), versionLength);
  }

  /** Like keep(), after makeRoom(), for bytes that have their own memory and never change. */
  adopt(hot: HotKey, bytes: Buffer, versionLength: number): void {
    this.dropCopy(hot);
    hot.copy = { object: bytes, version: bytes.subarray(0, versionLength) };
    this.#keysWithCopy.add(hot);
    this.#copyBytes += bytes.length;
    this.#reportUsage();
  }

  /** Adds a part to `parts`, unless the key has lost them or there is no room. */
  keepPart(
    hot: HotKey,
    parts: KeptParts,
    part: { name: number | string; bytes: Uint8Array },
  ): void {
    const bytes = part.bytes.length + PART_OVERHEAD_BYTES;
    if (hot.parts !== parts || parts.byName.has(part.name) || !this.makeRoom(hot, bytes)) return;
    parts.byName.set(part.name, copyUnpooled(part.bytes));
    parts.bytes += bytes;
    if (typeof part.name === 'string') parts.replyCount += 1;
    this.#copyBytes += bytes;
    this.#reportUsage();
  }

  /** Drops copies of less popular keys. Returns whether a further copy of this size fits. */
  makeRoom(hot: HotKey, bytes: number): boolean {
    const othersMax = (1 - KEYS_SHARE) * this.#context.engine.memory.indexBytesMax - bytes;
    if (hot.readCount === 0 || othersMax < 0) return false;
    let sparedCount = 0;
    for (const other of this.#keysWithCopy) {
      if (this.#copyBytes <= othersMax || sparedCount === SPARED_COPIES_MAX) break;
      if (2 * other.readCount + READS_UNTIL_HOT < hot.readCount) this.dropCopy(other);
      else {
        sparedCount += 1;
        this.#keysWithCopy.delete(other);
        this.#keysWithCopy.add(other);
      }
    }
    return this.#copyBytes <= othersMax;
  }

  dropCopy(hot: HotKey): void {
    if (hot.copy === undefined) return;
    this.#copyBytes -= hot.copy.object.length + (hot.parts?.bytes ?? 0);
    this.#keysWithCopy.delete(hot);
    hot.copy = undefined;
    hot.parts = undefined;
    this.#reportUsage();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  #add(key: KeySpan, hash: number): HotKey | undefined {
    const keyBytes = this.#keyBytes + key.length + KEY_OVERHEAD_BYTES;
    if (keyBytes > KEYS_SHARE * this.#context.engine.memory.indexBytesMax) return undefined;
    const hot = new HotKey(key);
    this.#keysByHash.set(hash, hot);
    this.#keyBytes = keyBytes;
    this.#reportUsage();
    this.#ageLater();
    return hot;
  }

  #ageLater(): void {
    if (this.#isClosed || this.#keysByHash.size === 0) return;
    this.#timer ??= this.#context.clock.after(AGING.intervalMs, () => {
      this.#timer = undefined;
      this.#age();
      this.#ageLater();
    });
  }

  #age(): void {
    this.#readsSinceAging = 0;
    this.#streaks.fill(0);
    for (const [hash, hot] of this.#keysByHash) {
      hot.readCount >>>= 1;
      if (hot.readCount > 0) continue;
      this.dropCopy(hot);
      this.#keysByHash.delete(hash);
      this.#keyBytes -= hot.key.length + KEY_OVERHEAD_BYTES;
    }
    this.#reportUsage();
  }

  #reportUsage(): void {
    this.#context.engine.memory.setUsage('hot-keys', this.#keyBytes + this.#copyBytes);
  }
}

/** An object begins with its version, and no version is a prefix of another version. */
export function hasVersion(object: ByteSpan, version: Buffer): boolean {
  return version.length > 0 && object.startsWith(version);
}

function hashAddress(key: KeySpan): number {
  return hashOf(key) ^ key.keyspace ^ (key.slot << 8);
}

function isSameKey(kept: KeySpan, key: KeySpan): boolean {
  if (kept.keyspace !== key.keyspace || kept.slot !== key.slot) return false;
  return kept.length === key.length && key.startsWith(kept.bytes);
}
