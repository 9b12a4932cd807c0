// The keys that one batch of the executor has read, as they were before the batch. Each key is read
// once: from the local copy, from the entries that are logged but not applied yet, and from what
// the check (check.ts) has found. A batch that runs again therefore sees the same objects, or newer
// ones that a follower has reported, and needs no second check for them. Pages that this leader has
// written come from the page cache (pages/hot-pages.ts) if they are there.

import { ByteWriter } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { Slot } from '../../../base/ids.ts';
import { hasCounter } from '../../../causality/counter.ts';
import { isSameDot } from '../../../causality/dot.ts';
import { decodeObject } from '../../../causality/object-format.ts';
import { LOG, positionIn, termOf } from '../../../causality/position.ts';
import { EMPTY_OBJECT, latestOf } from '../../../causality/siblings.ts';
import type { StoredObject } from '../../../causality/stored-object.ts';
import { writeVector } from '../../../causality/version-vector.ts';
import { commandLimits } from '../../../datatypes/command-memory.ts';
import type { CollectionId } from '../../../datatypes/envelope.ts';
import { HeadCache } from '../../../datatypes/head-cache.ts';
import type { PageNumber } from '../../../datatypes/tree/pages.ts';
import type { KeyAt } from '../../../protocol/addressing.ts';
import { ItemReader } from '../../../protocol/batch-items.ts';
import { type Keyspace, mergeCopies } from '../../../protocol/keyspace.ts';
import { isPage, type PageAt, pageAt, pageKey } from '../../../protocol/page-keys.ts';
import type { LeaderPages } from '../../pages/hot-pages.ts';
import type { MergedValues } from '../../quorum/merged-values.ts';
import type { ReplicationContext } from '../../replica/context.ts';
import { writeItem } from '../log/items.ts';
import { BatchLoads, type Copy, type SlowReads } from './batch-loads.ts';

/** A part of a check takes no further key once it has this size. */
const PART_BYTES = 1024 * 1024;

/** A key with the object that a batch has written. */
export interface Written {
  readonly at: KeyAt;
  readonly object: StoredObject;
  /** Undefined if the key has been written several times, and is encoded only at the end. */
  readonly encoded: Buffer | undefined;
  /** At least the size of the encoded object. */
  readonly bytes: number;
  /** Whether this is a page of a collection that the same large transaction has created. */
  readonly isNew: boolean;
  /** The write set's number of checkpoints at the time of the write. */
  checkpoint: number;
}

/** The writes of one batch, by nameOfKey(). */
export type Writes = ReadonlyMap<string, Written>;

/** The writes of one entry, with their final positions. */
export type LoggedWrites = Pick<Writes, 'get'>;

/** The writes of the entries that are not applied yet, the newest first. It never changes. */
export type Overlay = readonly { readonly position: number; readonly writes: LoggedWrites }[];

export interface KeyRead {
  readonly at: KeyAt;
  readonly name: string;
  /** Undefined while the copy is being read from disk. */
  object: StoredObject | undefined;
  /** Approximate size of the encoded object. */
  bytes: number;
  /** The result of the keyspace's merge function for `object`, once that is known. */
  merged: MergedValues | undefined;
}

interface LocalRead extends KeyRead {
  /** The overlay when the read began. An entry may leave it while an older copy is being read. */
  readonly overlay: Overlay;
}

export function nameOfKey(key: Buffer): string {
  return key.toString('latin1');
}

/** Each character holds 16 bits of a number, which is far cheaper than decimal digits. */
function makePageName(slot: Slot, id: CollectionId, page: PageNumber): string {
  return String.fromCharCode(
    0x100,
    slot,
    id,
    id / 2 ** 16,
    id / 2 ** 32,
    id / 2 ** 48,
    page,
    page / 2 ** 16,
    page / 2 ** 32,
  );
}

interface PageNames {
  readonly slot: Slot;
  readonly byPage: Map<PageNumber, string>;
}

interface ReadSetting {
  readonly keyspace: Keyspace;
  readonly term: number;
  readonly pages: LeaderPages;
  /** See LoadOptions. */
  readonly slowReads: SlowReads | undefined;
}

export class BatchReads {
  /** The highest position that any object or watermark claims to have seen. */
  highestPosition = 0;
  /** Whether the local copies of all keys count (raft/majority.ts). */
  isTrusted = true;
  /** Whether a local copy could not be read. It stands as a missing key until the check. */
  hasUnreadable = false;
  /** The local write that must be durable before anybody learns what the batch has read. */
  sequence = 0;
  bytes = 0;
  /** The latest expiry time that had already passed when its key was read. */
  passedExpiryMs = 0;
  readonly heads = new HeadCache();
  readonly #context: ReplicationContext;
  readonly #keyspace: Keyspace;
  readonly #term: number;
  readonly #pages: LeaderPages;
  readonly #overlay: () => Overlay;
  readonly #keys = new Map<string, KeyRead>();
  /** Making and hashing a name costs more than the rest of an access to a page. */
  readonly #pageNames = new Map<CollectionId, PageNames>();
  #unchecked: KeyRead[] = [];
  readonly #loads: BatchLoads<LocalRead>;
  /** The monotonic time since which the batch has waited in waitForDisk(). */
  #syncingSinceMs = Number.POSITIVE_INFINITY;

  /** `overlay` returns the present overlay, because a large transaction outlasts other batches. */
  constructor(
    context: ReplicationContext,
    { keyspace, term, pages, slowReads }: ReadSetting,
    overlay: () => Overlay,
  ) {
    this.#context = context;
    this.#keyspace = keyspace;
    this.#term = term;
    this.#pages = pages;
    this.#overlay = overlay;
    // A key that is dropped is read again if the next run needs it.
    const onDropped = ({ name }: LocalRead) => void this.#keys.delete(name);
    const onCopy = (read: LocalRead, copy: Copy) => {
      if (this.bytes <= commandLimits().heldBytesMax) this.#complete(read, copy);
      else onDropped(read);
    };
    this.#loads = new BatchLoads(context, { slowReads, onCopy, onDropped });
  }

  /** The monotonic time since which the batch has waited for the disk without progress. */
  get waitingSinceMs(): number {
    return Math.min(this.#loads.waitingSinceMs, this.#syncingSinceMs);
  }

  get hasUnchecked(): boolean {
    return this.#unchecked.length > 0;
  }

  get isFetching(): boolean {
    return this.#loads.isPending;
  }

  /** No key has the name of a page, because its first character is not a byte. */
  nameOfPage({ slot, id, page }: PageAt): string {
    let names = this.#pageNames.get(id);
    if (names?.slot !== slot) this.#pageNames.set(id, (names = { slot, byPage: new Map() }));
    let name = names.byPage.get(page);
    if (name === undefined) names.byPage.set(page, (name = makePageName(slot, id, page)));
    return name;
  }

  /** Returns the key. If it has no object yet, load() completes it. */
  read(name: string, slot: Slot, key: Buffer): KeyRead {
    const known = this.#keys.get(name);
    if (known !== undefined) return known;
    const at = { keyspace: this.#keyspace.number, slot, key: Buffer.from(key) };
    const overlay = this.#overlay();
    const read: LocalRead = { at, name, object: undefined, bytes: 0, merged: undefined, overlay };
    this.#keys.set(name, read);
    const copy = this.#loads.read(read);
    if (copy !== 'loading') this.#complete(read, copy);
    return read;
  }

  /** Like read(), for a page that the batch has not begun to read. */
  readPage(name: string, page: PageAt): KeyRead {
    const cached = this.#pages.get(name);
    if (cached !== undefined) {
      const { at, bytes, object } = cached;
      const read: KeyRead = { at, name, object, bytes, merged: undefined };
      this.#keys.set(name, read);
      this.#count(read, object);
      return read;
    }
    const read = this.read(name, page.slot, pageKey(page));
    const { at, bytes, object } = read;
    // A page that arrives later from the disk is left out, because an entry may have replaced it.
    if (object !== undefined && this.isTrusted && this.#isOwnWrite(at, object)) {
      this.#pages.set(name, { at, object, bytes });
    }
    return read;
  }

  /** Returns the key if the batch has begun to read it. */
  find(name: string): KeyRead | undefined {
    return this.#keys.get(name);
  }

  /** Forgets the keys. A large transaction has many, and is kept until all members apply it. */
  release(): void {
    this.#keys.clear();
  }

  /** Makes load() wait for the promise, which must not reject. */
  waitFor(work: Promise<unknown>): void {
    this.#loads.waitFor(work);
  }

  async waitForDisk<Result>(work: Promise<Result>): Promise<Result> {
    this.#syncingSinceMs = this.#context.clock.monotonicMs();
    const result = await work;
    this.#syncingSinceMs = Number.POSITIVE_INFINITY;
    return result;
  }

  /**
   * Resolves when each key has its object or has been forgotten, because its read is slow or the
   * objects have grown beyond `bytesMax`.
   */
  load(bytesMax: number): Promise<void> {
    return this.#loads.finish(() => this.bytes <= bytesMax);
  }

  #complete(read: LocalRead, found: Copy): void {
    const { rebuild, replica } = this.#context;
    const { at, name, overlay } = read;
    const stored = found === 'unreadable' ? undefined : found;
    let object = found === 'unreadable' ? EMPTY_OBJECT : replica.objectOf(at, stored?.value);
    const isTrusted = found !== 'unreadable' && !rebuild.isRebuilding(at);
    this.isTrusted &&= isTrusted;
    this.hasUnreadable ||= found === 'unreadable';
    const isPlain = object.siblings.some(({ dot }) => dot.actor !== LOG);
    if (isPlain) this.sequence = Math.max(this.sequence, stored?.sequence ?? 0);
    read.bytes = stored?.value.length ?? 0;
    let logged: Written | undefined;
    for (const { writes } of overlay) logged ??= writes.get(name);
    if (logged !== undefined) {
      object = mergeCopies(this.#keyspace, logged.object, object);
      read.bytes = Math.max(read.bytes, logged.bytes);
    }
    this.#count(read, object);
    if (!isTrusted || !this.#isOwnWrite(at, object)) this.#unchecked.push(read);
  }

  /** Gives a key its first object, and counts its size and its positions. */
  #count(read: KeyRead, object: StoredObject): void {
    const watermark = this.#context.watermarks.watermarkOf(read.at);
    this.bytes += read.at.key.length + read.bytes;
    this.highestPosition = Math.max(this.highestPosition, positionIn(watermark));
    this.#set(read, object);
  }

  #set(read: KeyRead, object: StoredObject): void {
    read.object = object;
    read.merged = undefined;
    for (const { expiresAt } of object.siblings) {
      const hasPassed = expiresAt > this.passedExpiryMs && expiresAt <= this.#context.view.wallMs();
      if (hasPassed) this.passedExpiryMs = expiresAt;
    }
    // In a linearizable keyspace, a later write must also get a greater timestamp.
    const time = this.#keyspace.isLinearizable ? (latestOf(object)?.time ?? 0) : 0;
    this.highestPosition = Math.max(this.highestPosition, positionIn(object.context), time);
  }

  /** Whether this leader wrote the object, and is the only one who can have replaced it. */
  #isOwnWrite(at: KeyAt, { siblings }: StoredObject): boolean {
    const sibling = siblings[0];
    if (sibling?.dot.actor !== LOG || !(this.#keyspace.isLinearizable || isPage(at))) return false;
    return termOf(sibling.dot.counter) === this.#term;
  }

  /** Returns the items of a check for the keys that were read since the last call. */
  takeUnchecked(): Buffer[] {
    const parts: Buffer[] = [];
    const context = new ByteWriter(128);
    let w = new ByteWriter(64 * Math.min(this.#unchecked.length, 1024));
    for (const { at, object = EMPTY_OBJECT } of this.#unchecked) {
      if (w.length >= PART_BYTES) {
        parts.push(w.view());
        w = new ByteWriter();
      }
      context.clear();
      writeVector(context, object.context);
      writeItem(w, at.slot, at.key, context.view());
    }
    this.#unchecked = [];
    return [...parts, w.view()];
  }

  /** Merges the objects that followers have reported. Returns whether any value has changed. */
  learn(newer: readonly Buffer[]): boolean {
    let hasChanged = false;
    for (const items of newer) {
      for (const reader = new ItemReader(this.#keyspace.number, items); reader.next(); ) {
        const key = reader.key.view();
        const page = pageAt({ slot: reader.key.slot, key });
        const read = this.#keys.get(page === undefined ? nameOfKey(key) : this.nameOfPage(page));
        if (read?.object === undefined) continue;
        const encoded = reader.value.view();
        const theirs = decodeObject(encoded);
        const object = mergeCopies(this.#keyspace, read.object, theirs);
        this.highestPosition = Math.max(this.highestPosition, positionIn(theirs.context));
        if (haveSameValues(read.object, object)) continue;
        hasChanged = true;
        this.bytes += encoded.length;
        read.bytes = Math.max(read.bytes, encoded.length);
        this.#set(read, object);
        void this.#repair(read.at, encoded);
      }
    }
    return hasChanged;
  }

  /** Updates the local copy, so that the next batch need not run twice. That may fail. */
  async #repair(at: KeyAt, encoded: Buffer): Promise<void> {
    try {
      await this.#context.replica.merge(this.#keyspace, at, encoded);
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
    }
  }
}

/** Whether a merge has at most extended the context, as a follower's later watermark does. */
function haveSameValues(before: StoredObject, after: StoredObject): boolean {
  if (before === after) return true;
  if (hasCounter(after) || before.siblings.length !== after.siblings.length) return false;
  return before.siblings.every(({ dot }, index) => isSameDot(dot, after.siblings[index]!.dot));
}
