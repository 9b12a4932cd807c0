// Spares the look-ups in a hot collection the reads and the confirmations of its pages.
//
// Every change of a collection gives its head a new version. So a page that a majority has
// confirmed together with a head belongs to that version for good, and so does a listing of such
// pages. Both are current whenever that version is. This proof does not depend on how the replica
// got its objects, or on which entries it has skipped.

import { ByteSpan } from '../../../base/bytes.ts';
import type { PlainObject } from '../../../dynamo/causality/plain-object.ts';
import type { KeptReplies } from '../../../dynamo/protocol/replica-reads.ts';
import {
  type HotKey,
  type HotKeyCache,
  KeptParts,
} from '../../../dynamo/replication/hot-keys/hot-key-cache.ts';
import type { PageNumber } from '../../../parts/datatypes/tree/pages.ts';
import type { KeySpan } from '../../../parts/storage/engine.ts';

/** A restored disk can confirm old pages until it is noticed, so no proof is kept for long. */
export const PROOF_MS_MAX = 10_000;
/** Listings of ever new ranges must not take the room of the pages. */
export const REPLIES_MAX = 16;

interface Candidate {
  readonly hot: HotKey;
  readonly parts: KeptParts;
  readonly name: PageNumber | string;
  readonly bytes: Uint8Array;
}

/** A scratch object that is reused for each head. */
const object = new ByteSpan();

/** The proven pages and replies that one look uses and adds. */
export class ProvenParts implements KeptReplies {
  readonly #hotKeys: HotKeyCache;
  readonly #startMs: number;
  /** The current key, and its parts. */
  #hot: HotKey | undefined;
  #parts: KeptParts | undefined;
  #candidates: Candidate[] | undefined;

  /** `startMs` is the monotonic time of the look. */
  constructor(hotKeys: HotKeyCache, startMs: number) {
    this.#hotKeys = hotKeys;
    this.#startMs = startMs;
  }

  /** Makes a key the current key. The look must confirm `head`. */
  open(key: KeySpan, head: PlainObject): void {
    const hotKeys = this.#hotKeys;
    const hot = hotKeys.recordRead(key);
    if (hot === undefined) return;
    if (hot.parts && this.#startMs - hot.parts.sinceMs > PROOF_MS_MAX) hotKeys.dropCopy(hot);
    const previous = hot.copy;
    object.pointAt(head.bytes, head.from, head.length);
    hotKeys.keep(hot, object, head.versionEnd - head.from);
    // A version that only one look finds is not worth the copies of its pages.
    if (previous === undefined || hot.copy !== previous) return;
    this.#hot = hot;
    this.#parts = hot.parts ??= new KeptParts(this.#startMs);
  }

  close(): void {
    this.#parts = undefined;
  }

  get isHot(): boolean {
    return this.#parts !== undefined;
  }

  get hasRoomForReply(): boolean {
    return this.#parts !== undefined && this.#parts.replyCount < REPLIES_MAX;
  }

  find(name: PageNumber | string): Buffer | undefined {
    return this.#parts?.byName.get(name);
  }

  /** Notes a part of the current key that the look will confirm. */
  offer(name: PageNumber | string, bytes: Uint8Array): void {
    const parts = this.#parts;
    if (parts === undefined) return;
    (this.#candidates ??= []).push({ hot: this.#hot as HotKey, parts, name, bytes });
  }

  /** Call this when the whole look is confirmed. */
  keepOffered(): void {
    if (this.#candidates === undefined) return;
    for (const part of this.#candidates) {
      // Further replies may have been kept since the offer.
      if (typeof part.name === 'string' && part.parts.replyCount >= REPLIES_MAX) continue;
      this.#hotKeys.keepPart(part.hot, part.parts, part);
    }
  }
}
