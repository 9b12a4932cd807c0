// The pages of collections, as one run of a batch reads and writes them. A written page is only its
// bytes. It becomes a stored object when the entry is encoded.
//
// Only the log writes pages, so a later position replaces any version, whether or not it was read.
// All pages of a write set share one position.

import type { ByteWriter } from '../../../base/bytes.ts';
import type { Slot } from '../../../base/ids.ts';
import type { Dot } from '../../../dynamo/causality/dot.ts';
import { hasCollection } from '../../../dynamo/causality/object-format.ts';
import { liveSiblings } from '../../../dynamo/causality/siblings.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import {
  EMPTY_VECTOR,
  mergeVectors,
  type VersionVector,
} from '../../../dynamo/causality/version-vector.ts';
import type { KeyAt } from '../../../dynamo/protocol/addressing.ts';
import { TRANSACTION_BYTES_MAX } from '../../../dynamo/protocol/execution.ts';
import {
  ANCHOR,
  PAGE_KEY_BYTES,
  type PageAt,
  pageKey,
} from '../../../dynamo/protocol/page-keys.ts';
import type { CollectionId } from '../../../parts/datatypes/envelope.ts';
import { PAGE_NOT_LOADED } from '../../../parts/datatypes/tree/pages.ts';
import { bytesOfPage } from '../pages/anchor.ts';
import { isFlushedHead } from '../pages/flushed-heads.ts';
import type { Freeze, Freezes } from '../pages/freezes.ts';
import type { LeaderPages } from '../pages/hot-pages.ts';
import { BatchRecord, nameOfPage } from './batch-record.ts';
import { type EncodedWrites, loggedObjectOf } from './overlay.ts';
import type { WriteSet } from './write-set.ts';

/** The size of a page's object in addition to its bytes and the context that it had. */
const PAGE_METADATA_BYTES = 40;
const CONTEXT_ENTRY_BYTES_MAX = 17;
/** A command uses most pages twice, so recent pages are found without their names. */
const RECENT_PAGES = 32;
/** The version of a page that is freed. */
const FREED = Buffer.alloc(0);

/** What the pages of one write set share. */
interface PageStamp {
  readonly dot: Dot;
  readonly time: number;
  readonly context: VersionVector;
}

class PageRecord extends BatchRecord<Buffer> {
  readonly isPage = true;
  readonly at: KeyAt;
  readonly id: CollectionId;
  readonly page: number;
  isNew = false;
  /** The stamp of the written version, and the context that it replaces. */
  stamp: PageStamp | undefined;
  seen = EMPTY_VECTOR;

  constructor(at: KeyAt, name: string, { id, page }: PageAt) {
    super(at.keyspace, at.slot, name);
    this.at = at;
    this.id = id;
    this.page = page;
  }

  get keyLength(): number {
    return PAGE_KEY_BYTES;
  }

  toObject(): StoredObject {
    const { context, dot, time } = this.stamp as PageStamp;
    const value = this.written as Buffer;
    const sibling = { dot, time, expiresAt: 0, isTombstone: value === FREED, value };
    return { context: mergeVectors(context, this.seen), siblings: [sibling] };
  }

  protected writeKey(w: ByteWriter): void {
    w.raw(this.at.key);
  }
}

export class BatchPages {
  readonly writeSet: WriteSet;
  readonly freezes: Freezes;
  readonly #hotPages: LeaderPages;
  #recent: (PageRecord | undefined)[] | undefined;
  #stamp: PageStamp | undefined;
  /** The collections that a large transaction has created. Ids are unique only in a slot. */
  #newIds: Set<`${Slot}:${CollectionId}`> | undefined;

  constructor(writeSet: WriteSet, hotPages: LeaderPages, freezes: Freezes) {
    this.writeSet = writeSet;
    this.freezes = freezes;
    this.#hotPages = hotPages;
  }

  /** Returns undefined if the page does not exist. Throws if it must be loaded first. */
  read(at: PageAt): Buffer | undefined {
    const record = this.#recordOf(at);
    if (record.written === undefined) return bytesOfPage(this.#objectBefore(record));
    return record.written === FREED ? undefined : record.written;
  }

  /** Returns the object of a page before this write set. Throws if it must be loaded first. */
  objectBefore(at: PageAt): StoredObject {
    return this.#objectBefore(this.#recordOf(at));
  }

  /** Returns the record of a page, without claiming or reading it. */
  recordAt(at: PageAt): BatchRecord {
    return this.#recordOf(at);
  }

  /** Starts to read a page, and returns whether it is known already. */
  prefetch(at: PageAt): boolean {
    const record = this.#recordOf(at);
    return record.written !== undefined || this.#load(record) !== undefined;
  }

  /** Writes a page, or frees it if `bytes` is undefined. */
  write(at: PageAt, bytes: Buffer | undefined): void {
    const { writeSet } = this;
    const record = this.#recordOf(at);
    const value = bytes ?? FREED;
    writeSet.claim(record.name);
    for (const freeze of this.freezes.of(at.slot, at.id)) this.#keepFrozen(at, freeze);
    if (record.written === undefined) {
      record.stamp = this.#stamp ??= this.#newStamp();
      record.seen = record.object?.context ?? writeSet.context.watermarks.watermarkOf(record);
      record.isNew = this.#newIds?.has(`${at.slot}:${at.id}`) === true;
    }
    const size = value.length + PAGE_METADATA_BYTES + CONTEXT_ENTRY_BYTES_MAX * record.seen.length;
    if (size > TRANSACTION_BYTES_MAX) throw writeSet.fail(`writes an element of ${size} bytes`);
    writeSet.put(record, value, size);
  }

  newCollectionId(slot: Slot): CollectionId {
    const id = this.writeSet.nextCollectionId(slot);
    if (this.writeSet.isLarge) (this.#newIds ??= new Set()).add(`${slot}:${id}`);
    return id;
  }

  /** Whether the newest value is a collection that a flush has ended (flushed-heads.ts). */
  isFlushed(slot: Slot, object: StoredObject): boolean {
    if (!hasCollection(object)) return false;
    const position = this.writeSet.reads.flushedPositionIn(slot);
    if (position === 0) return false;
    const newest = liveSiblings(object, this.writeSet.nowMs)[0];
    return (
      newest !== undefined &&
      isFlushedHead(newest, slot, { position, pageOf: this.#objectOf.bind(this) })
    );
  }

  /** Makes the written pages immutable and hot. Call it in the step that appends their entry. */
  noteLogged(entry: EncodedWrites): void {
    this.writeSet.dirtyNodes.close();
    if (this.#stamp === undefined) return;
    for (const record of this.writeSet.records) {
      if (!(record instanceof PageRecord) || record.written === undefined) continue;
      const object = loggedObjectOf(entry, record);
      this.#hotPages.set(record, object, record.writtenBytes);
    }
  }

  #objectOf(at: PageAt): StoredObject {
    const record = this.#recordOf(at);
    return record.written === undefined ? this.#objectBefore(record) : record.toObject();
  }

  #newStamp(): PageStamp {
    const dot = this.writeSet.nextDot();
    return { dot, time: this.writeSet.nextTime(), context: [dot] };
  }

  #keepFrozen(at: PageAt, { position, token }: Freeze): void {
    const before = this.objectBefore(at);
    const isFrozen =
      at.page !== ANCHOR && before.siblings.some(({ dot }) => dot.counter <= position);
    if (isFrozen) this.write({ slot: at.slot, id: token, page: at.page }, bytesOfPage(before));
  }

  #recordOf(at: PageAt): PageRecord {
    const { id, page, slot } = at;
    const { keyspace, records } = this.writeSet.reads;
    const index = (slot + page) % RECENT_PAGES;
    this.#recent ??= new Array(RECENT_PAGES);
    let record = this.#recent[index];
    if (record?.page === page && record.id === id && record.slot === slot) return record;
    const cached = this.#hotPages.get(at);
    const name = cached?.name ?? nameOfPage(at);
    record = records.get(name) as PageRecord | undefined;
    if (record === undefined) {
      const keyAt = cached?.at ?? { keyspace: keyspace.number, slot, key: pageKey(at) };
      record = new PageRecord(keyAt, name, at);
      records.set(name, record);
    }
    this.#recent[index] = record;
    return record;
  }

  #objectBefore(record: PageRecord): StoredObject {
    const object = this.#load(record);
    if (object !== undefined && !this.writeSet.isOutranked) return object;
    this.writeSet.isIncomplete = true;
    throw PAGE_NOT_LOADED;
  }

  /** Returns undefined while the page is being read from disk. */
  #load(record: PageRecord): StoredObject | undefined {
    const { reads } = this.writeSet;
    const { at, name } = record;
    this.writeSet.claim(name);
    if (record.state !== 'unread') return record.object;
    this.writeSet.checkReadBytes();
    const cached = this.#hotPages.get(record);
    if (cached !== undefined) {
      reads.adopt(record, cached.object, cached.bytes);
      return cached.object;
    }
    reads.read(record, at.key);
    const { object, readBytes } = record;
    // A page that arrives later from the disk is left out, because an entry may have replaced it.
    if (object !== undefined && reads.mayCache(record)) {
      this.#hotPages.set(record, object, readBytes);
    }
    return object;
  }
}
