// Remembers the keys that a leader has recently checked, and whose lives it may be extending
// (objects/expiry-rules.ts). The marks need no release and take a fixed amount of memory: keys
// share the buckets of a table, and a collision only sends a read of an expired key to the leader.

import { ByteReader, type ByteSpan } from '../../../../base/bytes.ts';
import type { KeySpan } from '../../../../parts/storage/engine.ts';
import { readVersion } from '../../../causality/object-format.ts';
import { PlainObject } from '../../../causality/plain-object.ts';
import { EXPIRY_MARK_MS, mayBeExtended } from '../../../objects/expiry-rules.ts';
import type { BaseContext } from '../base-context.ts';
import { hashOf } from '../key-marks.ts';

/** A power of two. The table takes 512 KiB. */
const BUCKET_COUNT = 2 ** 17;

/** A scratch object that is reused for each copy. */
const plain = new PlainObject();

export class ExpiryMarks {
  readonly #context: Pick<BaseContext, 'clock' | 'view'>;
  /** For each bucket, the monotonic time in seconds at which its mark ends, or 0. */
  #endsS: Uint32Array | undefined;
  #lastEndMs = 0;

  constructor(context: Pick<BaseContext, 'clock' | 'view'>) {
    this.#context = context;
  }

  add(key: KeySpan): void {
    this.#lastEndMs = this.#context.clock.monotonicMs() + EXPIRY_MARK_MS;
    this.#endsS ??= new Uint32Array(BUCKET_COUNT);
    this.#endsS[bucketOf(key)] = Math.ceil(this.#lastEndMs / 1000);
  }

  has(key: KeySpan): boolean {
    if (this.#endsS === undefined) return false;
    const bucket = bucketOf(key);
    const endS = this.#endsS[bucket] as number;
    if (endS === 0) return false;
    const nowMs = this.#context.clock.monotonicMs();
    if (nowMs < endS * 1000) return true;
    if (nowMs < this.#lastEndMs) this.#endsS[bucket] = 0;
    else this.#endsS = undefined;
    return false;
  }

  /** Implements CopyState.isExpiryUndecided for the encoded copy of a key. Throws BAD_BYTES. */
  isUndecided(key: KeySpan, { bytes, from, length }: ByteSpan): boolean {
    if (!this.has(key)) return false;
    if (plain.readAnyType(bytes, from, length) && plain.expiresAt === 0) return false;
    const nowMs = this.#context.view.wallMs();
    const { siblings } = readVersion(new ByteReader(bytes, from));
    return siblings.some(({ expiresAt }) => mayBeExtended(expiresAt, nowMs));
  }
}

function bucketOf(key: KeySpan): number {
  const hash = hashOf(key);
  return (hash ^ (hash >>> 15) ^ key.keyspace) & (BUCKET_COUNT - 1);
}
