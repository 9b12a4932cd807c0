// Turns the stored objects of one look into the values and pages that handlers read. A current copy
// is not enough if the reply also depends on the clock or the memory of the leader.

import { assert } from '../../../base/assert.ts';
import { ByteSpan, NO_BYTES } from '../../../base/bytes.ts';
import { COLLECTION_TRAITS } from '../../../base/data-types.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import type { Actor, Dot } from '../../../dynamo/causality/dot.ts';
import { millisOf } from '../../../dynamo/causality/hybrid-clock.ts';
import { decodeObjectCopy } from '../../../dynamo/causality/object-format.ts';
import { PlainObject } from '../../../dynamo/causality/plain-object.ts';
import { positionIn } from '../../../dynamo/causality/position.ts';
import { EMPTY_OBJECT } from '../../../dynamo/causality/siblings.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import { earlierExpiry, isStillLive } from '../../../dynamo/objects/expiry-rules.ts';
import type { KeyView, StoredPages } from '../../../dynamo/protocol/execution.ts';
import {
  ANCHOR,
  PAGE_KEY_BYTES,
  type PageAt,
  writePageKey,
} from '../../../dynamo/protocol/page-keys.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import {
  type CollectionId,
  type DecodedValue,
  decodeValue,
  isPagedString,
  NO_PAGES,
} from '../../../parts/datatypes/envelope.ts';
import type { Head } from '../../../parts/datatypes/head.ts';
import { PAGE_NOT_LOADED, type PageNumber } from '../../../parts/datatypes/tree/pages.ts';
import { KeySpan } from '../../../parts/storage/engine.ts';
import { isFlushedHead } from '../pages/flushed-heads.ts';
import type { Lookup } from './look-source.ts';
import type { ProvenParts } from './proven-parts.ts';

/** Ends a read that then goes to the leader, so no client sees this error. */
export const NEEDS_LEADER = new KvorumError(
  'NO_ANSWER',
  'the read needs the leader',
  'Retry the request.',
);

/**
 * For this long after a write, the leader may keep a key reserved for its blocked clients. Within a
 * group, the entry of the write serves them, or else the next entries do.
 */
const RESERVED_MS = { withinGroup: 100, acrossGroups: 1_000 };

/** The objects of the current read. */
export interface ReadObjects {
  readonly isRemote: boolean;
  /** A fetched copy may have been current this long before the look, and not since. */
  readonly ageMsMax: number;
  readonly provenParts: ProvenParts;
  /** Counts bytes that the read uses. Throws NEEDS_LEADER if they are too many. */
  countBytes(bytes: number): void;
  /** Like LookSource.find(), but throws NEEDS_LEADER for an unusable object. */
  find(key: KeySpan, copy: PlainObject): Exclude<Lookup, 'unusable'>;
}

/** Scratch objects that are reused for each look-up. */
const copy = new PlainObject();
const span = new ByteSpan();
const pageSpan = new KeySpan();
const pageKeyBytes = Buffer.alloc(PAGE_KEY_BYTES);

/** The value of the current key. Handlers keep only its bytes, so the object is used again. */
class CurrentValue {
  readonly isTombstone = false;
  value = NO_BYTES;
  expiresAt = 0;
  time = 0;
  isCollection: true | undefined;
  readonly dot: { -readonly [Field in keyof Dot]: Dot[Field] } = { actor: 0 as Actor, counter: 0 };
  decoded: DecodedValue | undefined;

  /** This and the next method implement KeyView.heads. */
  get(): DecodedValue | undefined {
    return this.decoded;
  }

  set(): void {}
}

export class LookKeys implements KeyView, StoredPages {
  readonly nowMs: number;
  /** The first expiry among the keys and fields of this look, or 0 if there is none. */
  expiresAt = 0;
  readonly heads = new CurrentValue();
  /** The address of the current page. */
  slot = 0 as Slot;
  id: CollectionId = NO_PAGES;
  page = ANCHOR;
  /** The position of the last flush. */
  readonly position: number;
  readonly #keyspace: KeyspaceNumber;
  readonly #objects: ReadObjects;
  readonly #reservedMs: number;
  #key: Buffer | undefined;
  #isLive = false;
  /** The pages of the current key that have been looked up; null for a pending page. */
  #pages: Map<PageNumber, Buffer | null> | undefined;

  constructor(context: ReplicationContext, keyspace: KeyspaceNumber, objects: ReadObjects) {
    this.nowMs = context.view.wallMs();
    const isSpread = context.partitioning.commitsAcrossGroups(keyspace);
    this.#reservedMs = isSpread ? RESERVED_MS.acrossGroups : RESERVED_MS.withinGroup;
    this.position = positionIn(context.watermarks.keyspaceWatermarkOf(keyspace));
    this.#keyspace = keyspace;
    this.#objects = objects;
  }

  /**
   * Makes a key the current key. Consecutive reads of a key share its head and its pages. Returns
   * false if the head is pending, and throws like a handler.
   */
  open(key: KeySpan): boolean {
    if (key.slot === this.slot && this.#key?.equals(key.bytes)) {
      // This spares peek() the comparison of the bytes.
      this.#key = key.bytes;
      return true;
    }
    this.#key = undefined;
    this.#pages = undefined;
    this.#objects.provenParts.close();
    this.slot = key.slot;
    const lookup = this.#objects.find(key, copy);
    if (lookup === 'pending') return false;
    this.#isLive = lookup === 'found' && !copy.isTombstone;
    if (this.#isLive) this.#openValue(key);
    this.#key = key.bytes;
    return true;
  }

  #openValue(key: KeySpan): void {
    const current = this.heads;
    this.#requireLive(copy.expiresAt);
    current.value = copyValue();
    current.expiresAt = copy.expiresAt;
    current.time = copy.time;
    current.dot.actor = copy.dotActor as Actor;
    current.dot.counter = copy.dotCounter;
    current.isCollection = copy.isCollection || undefined;
    if (!copy.isCollection) return;
    if (isPagedString(current)) throw NEEDS_LEADER;
    current.decoded = decodeValue(current.value);
    const { head, id } = current.decoded;
    this.id = id;
    this.#requireLive(head.expiries?.nextMs ?? 0);
    if (this.#mayBeReserved(head)) throw NEEDS_LEADER;
    if (id !== NO_PAGES && !this.#objects.isRemote) this.#objects.provenParts.open(key, copy);
    if (this.position > 0 && isFlushedHead(current, this.slot, this)) throw NEEDS_LEADER;
    // A node that has never had a replica does not know of the flushes before it joined.
    if (this.position === 0 && id !== NO_PAGES && this.#objects.isRemote) this.prefetch(ANCHOR);
  }

  /** A look leaves every expiry to the leader, which also logs the end of fields. */
  #requireLive(expiresAt: number): void {
    if (!isStillLive(expiresAt, this.nowMs)) throw NEEDS_LEADER;
    this.expiresAt = earlierExpiry(this.expiresAt, expiresAt);
  }

  /** Whether a read might see an element that a blocked client is about to take. */
  #mayBeReserved({ type }: Head): boolean {
    if (!COLLECTION_TRAITS[type].hasBlockingReads) return false;
    const readMs = this.nowMs - this.#objects.ageMsMax;
    return readMs - millisOf(this.heads.time) < this.#reservedMs;
  }

  peek(key: Buffer): CurrentValue | undefined {
    assert(key === this.#key || this.#key?.equals(key) === true, 'a replica read has one key');
    return this.#isLive ? this.heads : undefined;
  }

  pagesOf(): StoredPages {
    return this;
  }

  /** Implements LastFlush.pageOf(). */
  pageOf({ page }: PageAt): StoredObject {
    const lookup = this.#findPage(page);
    if (lookup === 'pending') throw PAGE_NOT_LOADED;
    if (lookup === 'absent') return EMPTY_OBJECT;
    span.pointAt(copy.bytes, copy.from, copy.length);
    return decodeObjectCopy(span);
  }

  read(page: PageNumber): Buffer {
    const bytes = this.#bytesOf(page);
    if (bytes === null) throw PAGE_NOT_LOADED;
    return bytes;
  }

  prefetch(page: PageNumber): boolean {
    return this.#bytesOf(page) !== null;
  }

  #bytesOf(page: PageNumber): Buffer | null {
    const pages = (this.#pages ??= new Map());
    const known = pages.get(page);
    if (known !== undefined) return known;
    const bytes = this.#findProven(page) ?? this.#findStored(page);
    pages.set(page, bytes);
    return bytes;
  }

  #findProven(page: PageNumber): Buffer | undefined {
    const bytes = this.#objects.provenParts.find(page);
    if (bytes !== undefined) this.#objects.countBytes(bytes.length);
    return bytes;
  }

  #findStored(page: PageNumber): Buffer | null {
    const lookup = this.#findPage(page);
    // The replica is stale or damaged.
    if (lookup === 'absent' || (lookup === 'found' && copy.isTombstone)) throw NEEDS_LEADER;
    if (lookup === 'pending') return null;
    const bytes = copyValue();
    this.#objects.provenParts.offer(page, bytes);
    return bytes;
  }

  #findPage(page: PageNumber) {
    this.page = page;
    pageSpan.keyspace = this.#keyspace;
    pageSpan.slot = this.slot;
    pageSpan.pointAt(writePageKey(pageKeyBytes, this));
    return this.#objects.find(pageSpan, copy);
  }

  write(): never {
    throw NEEDS_LEADER;
  }

  free(): never {
    throw NEEDS_LEADER;
  }

  detach(): never {
    throw NEEDS_LEADER;
  }

  moveTo(): never {
    throw NEEDS_LEADER;
  }
}

/** The engine reuses the bytes of a copy, while a reply may keep views of the value. */
function copyValue(): Buffer {
  const value = Buffer.allocUnsafe(copy.valueLength);
  span.pointAt(copy.bytes, copy.valueFrom, copy.valueLength);
  span.copyTo(value, 0);
  return value;
}
