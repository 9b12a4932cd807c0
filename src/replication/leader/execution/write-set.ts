// One run of a batch: the writes of its commands on top of what the batch has read. Nothing leaves
// a write set until the executor logs it, so a write set can be thrown away and made again.

import { ByteWriter } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { Slot } from '../../../base/ids.ts';
import type { Dot } from '../../../causality/dot.ts';
import { encodeObject, hasCollection } from '../../../causality/object-format.ts';
import {
  LOG,
  lastPositionOf,
  positionIn,
  provisionalStartOf,
  termOf,
} from '../../../causality/position.ts';
import { type Renumbering, renumbered } from '../../../causality/renumbering.ts';
import { EMPTY_OBJECT, isLive, latestOf, liveSiblings } from '../../../causality/siblings.ts';
import type { Sibling, StoredObject } from '../../../causality/stored-object.ts';
import type { WriteOrder } from '../../../causality/successor.ts';
import { descends, mergeVectors } from '../../../causality/version-vector.ts';
import { commandLimits } from '../../../datatypes/command-memory.ts';
import {
  type CollectionId,
  hasOnlyExpiredFields,
  sizeOfValue,
} from '../../../datatypes/envelope.ts';
import type { Steps } from '../../../datatypes/steps.ts';
import { PAGE_NOT_LOADED } from '../../../datatypes/tree/pages.ts';
import type { Merger } from '../../../merge/merger.ts';
import type { KeyAt } from '../../../protocol/addressing.ts';
import {
  type FieldExpiry,
  type FieldExpiryListener,
  TRANSACTION_BYTES_MAX,
} from '../../../protocol/execution.ts';
import type { Keyspace } from '../../../protocol/keyspace.ts';
import { ANCHOR, type PageAt, pageKey } from '../../../protocol/page-keys.ts';
import type {
  GetOutcome,
  LiveValue,
  NoResponse,
  Receipt,
  WriteOutcome,
  WriteReceipt,
  WriteRequest,
} from '../../../protocol/request.ts';
import { bytesOfPage } from '../../pages/anchor.ts';
import { expiringHeadOf } from '../../pages/expiring-head.ts';
import { isFlushedHead } from '../../pages/flushed-heads.ts';
import type { Freeze, Freezes } from '../../pages/freezes.ts';
import { type MergedValues, mergedValues, mergeFailed } from '../../quorum/merged-values.ts';
import { decide, decideOnStaleCopy, orderOf, type ReadCoverage } from '../../replica/change.ts';
import type { ReplicationContext } from '../../replica/context.ts';
import {
  type Author,
  type DecidedWrite,
  encodeChecked,
  mayOrder,
  nextObject,
  replacement,
} from '../../replica/next-object.ts';
import type { Obstacle } from '../locking/large-transactions.ts';
import { ITEM_HEAD_BYTES, writeItem, writeObjectItem } from '../log/items.ts';
import {
  type BatchReads,
  type KeyRead,
  type LoggedWrites,
  nameOfKey,
  type Writes,
  type Written,
} from './batch-reads.ts';

/** The servers accept shorter keys. This is the limit of the format. */
const KEY_BYTES_MAX = 2 ** 16 - 1;
/**
 * What further writes of one actor can add to an object: an expiry, origins and a counter share.
 */
const METADATA_GROWTH_MAX = 128;

/** The size of a page's object in addition to its bytes and the context that it had. */
const PAGE_METADATA_BYTES = 40;
const CONTEXT_ENTRY_BYTES_MAX = 17;
/** Maximum size of the collections that one transaction creates, and of each entry with pages. */
const NEW_PAGE_BYTES_MAX = 256 * 1024 * 1024;
const AHEAD_ENTRY_BYTES = 4 * 1024 * 1024;
const NO_BYTES = Buffer.alloc(0);
/** Ends a command that the leader runs again later, so no client sees this error. */
const POSTPONED = new KvorumError('OVERLOADED', 'the command has to wait', 'Retry the request.');
/** Number of objects that are renumbered in one step. */
const STEP_OBJECTS = 1_024;

/** The highest id that a leader has given to a collection, also in runs that were not logged. */
export interface CollectionIds {
  last: number;
}

/** A write set as it is logged. */
export interface EncodedWrites {
  /** The position of the last write. */
  readonly position: number;
  readonly items: Buffer;
  readonly writes: LoggedWrites;
}

export interface WriteSetOptions {
  readonly context: ReplicationContext;
  readonly merger: Merger;
  readonly keyspace: Keyspace;
  readonly reads: BatchReads;
  readonly freezes: Freezes;
  /** The last position in the log. */
  readonly position: number;
  /** Whether this is the write set of a large transaction, whose positions are provisional. */
  readonly isApart: boolean;
  readonly ids: CollectionIds;
  /** Returns whether the key or page may be used. A large transaction thereby locks it. */
  readonly claim: (name: string) => boolean;
  /** Returns whether the current command must wait for a slow read of the key or page. */
  readonly isSlow: (name: string) => boolean;
  /** Which acknowledged writes the check is certain to find. */
  readonly coverage: ReadCoverage;
  /** The error for writes that need disk space, if the group has none. */
  readonly diskFull: KvorumError | undefined;
  /** The receipts are completed when the batch is checked and applied. */
  readonly readReceipt: Receipt;
  readonly writeReceipt: WriteReceipt;
}

interface UndoRecord {
  readonly name: string;
  readonly before: Written | undefined;
}

export class WriteSet implements Author {
  readonly nowMs: number;
  /** The position of the last write. */
  position: number;
  /** Size of the entry. */
  bytes = 0;
  /** Whether the write set rests on a key that is not known yet, and must be made again. */
  isIncomplete = false;
  /** Why the current command must fail as a whole, even if it goes on. */
  failure: KvorumError | undefined;
  /** Why the current command must run again later, in spite of its failure. */
  obstacle: Obstacle | 'slow' | undefined;
  /** Takes the field expiries of the current command, if that command reports them itself. */
  onFieldExpiry: FieldExpiryListener | undefined;
  /** The other field expiries, which the leader reports at the commit. */
  readonly fieldExpiries: Parameters<FieldExpiryListener>[] = [];
  #expiriesBefore = 0;
  readonly #options: WriteSetOptions;
  /** An object that has seen a later position cannot be written in this term. */
  readonly #readableMax: number;
  readonly #writes = new Map<string, Written>();
  /** The writes of the current command, each with what it has replaced. */
  #undo: UndoRecord[] = [];
  /** The writes since the latest savepoint, and the length of `#undo` at that time. */
  #savepoint: { readonly undo: UndoRecord[]; readonly undoLength: number } | undefined;
  /** Counts the checkpoints. A key needs only one undo record between two of them. */
  #checkpoint = 0;
  #bytesBefore = 0;
  /** The collections that a large transaction has created, and their part of `bytes`. */
  #newIds: Set<CollectionId> | undefined;
  #newPageBytes = 0;
  #hasCreatedCollection = false;
  #lastRead: KeyRead | undefined;
  #pageVersion: Pick<Sibling, 'dot' | 'time'> | undefined;

  constructor(options: WriteSetOptions) {
    this.#options = options;
    this.nowMs = options.context.view.wallMs();
    const { isApart, position } = options;
    this.position = isApart ? provisionalStartOf(termOf(position)) : position;
    this.#readableMax = this.position;
  }

  get writes(): Writes {
    return this.#writes;
  }

  get keyspace(): Keyspace {
    return this.#options.keyspace;
  }

  get freezes(): Freezes {
    return this.#options.freezes;
  }

  /** The last position before this write set. */
  get start(): number {
    return this.#options.position;
  }

  /** Whether the pages of new collections must be logged ahead of the entry (newPages). */
  get isOversized(): boolean {
    return this.#newPageBytes > AHEAD_ENTRY_BYTES;
  }

  get writeReceipt(): WriteReceipt {
    return this.#options.writeReceipt;
  }

  /** Whether the current command has written anything. */
  get hasWritten(): boolean {
    return this.#undo.length > 0;
  }

  /** The names of the keys that the current command has written. */
  get writtenNames(): string[] {
    return this.#undo.map(({ name }) => name);
  }

  beginCommand(): void {
    this.#undo = [];
    this.#checkpoint += 1;
    this.#bytesBefore = this.bytes - this.#newPageBytes;
    this.failure = undefined;
    this.obstacle = undefined;
    this.#hasCreatedCollection = false;
    this.onFieldExpiry = undefined;
    this.#expiriesBefore = this.fieldExpiries.length;
  }

  /** Records that the current command has written the expiry of fields. */
  noteFieldExpiry(slot: Slot, key: Buffer, expiry: FieldExpiry): void {
    const { at } = this.#read(slot, key);
    if (this.onFieldExpiry !== undefined) this.onFieldExpiry(at, expiry);
    else this.fieldExpiries.push([at, expiry]);
  }

  /** Throws unless the write set belongs to a large transaction. See Execution.runApart(). */
  runApart(): void {
    if (!this.#options.isApart) throw this.#postpone('large');
  }

  /** Throws if the key is locked, or its read is slow. Every use of a key or page implies this. */
  claim(name: string): void {
    if (!this.#options.claim(name)) throw this.#postpone('locked');
    if (this.#options.isSlow(name)) throw this.#postpone('slow');
  }

  #postpone(obstacle: Obstacle | 'slow'): KvorumError {
    this.obstacle ??= obstacle;
    return (this.failure ??= POSTPONED);
  }

  /** Undoes the writes of the current command after the first `count`. */
  undoTo(count: number): void {
    if (count === 0) this.fieldExpiries.length = this.#expiriesBefore;
    this.#checkpoint += 1;
    for (const { name, before } of this.#undo.splice(count).reverse()) this.#put(name, before);
  }

  checkpoint(): () => void {
    const { length } = this.#undo;
    this.#checkpoint += 1;
    return () => this.undoTo(length);
  }

  /** Replaces the savepoint. Unlike checkpoints, earlier savepoints keep no versions in memory. */
  setSavepoint(): void {
    this.#savepoint = { undo: [], undoLength: this.#undo.length };
  }

  /**
   * Makes an incomplete write set complete again, by undoing the writes since the savepoint, at
   * which it was complete. Returns false, and does nothing, unless only loads were missing.
   */
  rewind(): boolean {
    if (!this.isIncomplete || this.obstacle !== undefined) return false;
    if (this.#options.reads.highestPosition > this.#readableMax) return false;
    const { undo, undoLength } = this.#savepoint!;
    for (const { name, before } of undo.splice(0).reverse()) this.#put(name, before);
    this.#undo.length = undoLength;
    this.isIncomplete = false;
    this.failure = undefined;
    return true;
  }

  nextDot(): Dot {
    if (this.position >= lastPositionOf(termOf(this.#options.position))) {
      throw this.#fail('makes too many writes');
    }
    this.position += 1;
    return { actor: LOG, counter: this.position };
  }

  nextTime(): number {
    const { context, keyspace } = this.#options;
    return keyspace.isLinearizable ? this.position : context.replica.nextTime();
  }

  /** Starts to read a key without claiming it, and returns whether it is known already. */
  prefetch(slot: Slot, key: Buffer): boolean {
    const read = this.#options.reads.read(nameOfKey(key), slot, key);
    return read.object !== undefined && this.#mergedOf(read) !== undefined;
  }

  /** Returns the current object of a key. */
  objectOf(slot: Slot, key: Buffer): StoredObject {
    return this.#current(this.#read(slot, key));
  }

  /** Like objectOf(), but does not claim the key, so the object may be outdated. */
  peek(slot: Slot, key: Buffer): StoredObject {
    return this.#current(this.#read(slot, key, false));
  }

  /** Returns the object of a key before this write set. */
  objectBefore(slot: Slot, key: Buffer): StoredObject {
    return this.#read(slot, key).object ?? EMPTY_OBJECT;
  }

  get(slot: Slot, key: Buffer): Exclude<GetOutcome, NoResponse> {
    const { keyspace, readReceipt } = this.#options;
    const read = this.#read(slot, key);
    const object = this.#settled(read);
    const { context } = object;
    const token = keyspace.isLinearizable ? latestOf(object)?.time : undefined;
    const receipt = token === undefined ? readReceipt : { ...readReceipt, token };
    const { merge, values } = this.#shown(read, object);
    if (values.length === 0) return { kind: 'missing', context, receipt };
    if (merge === undefined) return { kind: 'found', context, receipt, values };
    return { kind: 'found', context, receipt, values, merge };
  }

  /**
   * Applies a write. The writes of a transaction depend on everything that it has read, so none of
   * them is blind. A `command` is the only write of its transaction. The value of a `request` is
   * not copied. Throws the errors of decide() and nextObject(), and has then changed nothing.
   */
  write(
    slot: Slot,
    request: WriteRequest,
    source: 'request' | 'command' | 'transaction',
  ): Extract<WriteOutcome, { kind: 'ok' | 'condition-failed' }> {
    const { coverage, keyspace, writeReceipt } = this.#options;
    const isInTransaction = source === 'transaction';
    const read = this.#read(slot, request.key);
    const known = this.#settled(read);
    const isExact = coverage === 'all' || (isInTransaction && coverage === 'all-but-sloppy');
    const decideOn = isExact ? decide : decideOnStaleCopy;
    const shown = this.#asDecidedOn(read, known, request);
    const decision = decideOn(keyspace, shown, request, this.nowMs);
    if (decision.kind === 'condition-failed') return decision;
    const { previous } = decision;
    const isMiss = request.change.kind === 'delete' && previous === undefined;
    // A conditional write must also replace a version that only its client has seen.
    const { condition, context: seen } = request;
    const isBehind = condition === 'unchanged' && seen && !descends(known.context, seen);
    const ownOrder = isBehind ? 'blind' : orderOf(request, previous, coverage);
    const order = isInTransaction && !isMiss ? 'derived' : ownOrder;
    // The merged value replaces all siblings, so none of them is rewritten with a new expiry.
    const effect = shown === known ? decision.effect : undefined;
    const isCollection = request.change.kind === 'put' ? request.change.isCollection : undefined;
    // A string may be a view of a buffer that its caller reuses.
    const isReused = request.change.kind === 'put' && !isCollection && source !== 'request';
    const value = isReused ? Buffer.from(decision.value) : decision.value;
    if (isCollection) this.#checkCollectionsAllowed();
    const { expiresAt, isTombstone, kind } = decision;
    const { dot, object } = this.#store(
      read,
      { kind, seen: decision.seen, isTombstone, value, expiresAt, previous, effect, isCollection },
      order,
    );
    // A delete that found no value has deleted nothing, even if it has written a tombstone.
    if (isMiss) return { kind: 'condition-failed', previous };
    const receipt = keyspace.isLinearizable
      ? { ...writeReceipt, token: dot.counter }
      : writeReceipt;
    return { kind: 'ok', dot, context: object.context, previous, receipt };
  }

  #checkCollectionsAllowed(): void {
    const { keyspace } = this.#options;
    if (keyspace.merge !== undefined) {
      const why = `keyspace "${keyspace.name}" has a merge function, so it holds only strings`;
      throw (this.failure = new KvorumError('BAD_OPTION', why, 'Use another keyspace.'));
    }
  }

  /** Replaces the value of a key, or deletes it if `put` is undefined. */
  replace(
    slot: Slot,
    key: Buffer,
    put: { readonly value: Buffer; readonly expiresAt: number } | undefined,
    order: WriteOrder,
  ): void {
    const read = this.#read(slot, key);
    this.#store(read, replacement(this.#current(read), put), order);
  }

  /** Replaces a head whose collection has only lost elements. A full disk does not reject that. */
  shrink(slot: Slot, key: Buffer, head: LiveValue): void {
    const read = this.#read(slot, key);
    this.#store(read, { ...replacement(this.#current(read), head), previous: head }, 'derived');
  }

  /** Returns undefined if the page does not exist. Throws if it must be loaded first. */
  readPage(at: PageAt): Buffer | undefined {
    const name = this.#nameOfPage(at);
    return bytesOfPage(this.#writes.get(name)?.object ?? this.pageBefore(at, name));
  }

  /** Returns the object of a page before this write set. Throws if it must be loaded first. */
  pageBefore(at: PageAt, name = this.#nameOfPage(at)): StoredObject {
    const { reads } = this.#options;
    const { object } = this.#readPage(name, at);
    if (object !== undefined && reads.highestPosition <= this.#readableMax) return object;
    this.isIncomplete = true;
    throw PAGE_NOT_LOADED;
  }

  /** Starts to read a page, and returns whether it is known already. */
  prefetchPage(at: PageAt): boolean {
    const name = this.#nameOfPage(at);
    return this.#writes.has(name) || this.#readPage(name, at).object !== undefined;
  }

  /**
   * Writes or frees a page. Only the log writes pages, so a later position replaces any version,
   * whether or not it was read. All pages of a write set share one position.
   */
  writePage(page: PageAt, bytes: Buffer | undefined): void {
    const { context, keyspace, reads } = this.#options;
    const name = reads.nameOfPage(page);
    this.claim(name);
    for (const freeze of this.freezes.of(page.slot, page.id)) this.#keepFrozen(page, freeze);
    const { dot, time } = (this.#pageVersion ??= { dot: this.nextDot(), time: this.nextTime() });
    const written = this.#writes.get(name);
    const known = written ?? reads.find(name);
    const at = known?.at ?? { keyspace: keyspace.number, slot: page.slot, key: pageKey(page) };
    const seen = (known?.object ?? context.replica.objectOf(at, undefined)).context;
    const value = bytes ?? NO_BYTES;
    const siblings = [{ dot, time, expiresAt: 0, isTombstone: bytes === undefined, value }];
    const object = { context: written === undefined ? mergeVectors(seen, [dot]) : seen, siblings };
    const size = value.length + PAGE_METADATA_BYTES + CONTEXT_ENTRY_BYTES_MAX * seen.length;
    if (size > TRANSACTION_BYTES_MAX) throw this.#fail(`writes an element of ${size} bytes`);
    const isNew = this.#newIds?.has(page.id) === true;
    this.#record(name, { at, object, encoded: undefined, bytes: size, isNew, checkpoint: 0 });
  }

  #keepFrozen(at: PageAt, { position, token }: Freeze): void {
    const before = this.pageBefore(at);
    const isFrozen =
      at.page !== ANCHOR && before.siblings.some(({ dot }) => dot.counter <= position);
    if (isFrozen) this.writePage({ ...at, id: token }, bytesOfPage(before));
  }

  /** Whether the newest value is a collection that a flush has ended (flushed-heads.ts). */
  isFlushed(slot: Slot, object: StoredObject): boolean {
    if (!hasCollection(object)) return false;
    const { context, keyspace } = this.#options;
    const position = positionIn(context.watermarks.keyspaceWatermarkOf(keyspace.number));
    if (position === 0) return false;
    const [newest] = liveSiblings(object, this.nowMs);
    const pageOf = (at: PageAt) => {
      return this.#writes.get(this.#nameOfPage(at))?.object ?? this.pageBefore(at);
    };
    return newest !== undefined && isFlushedHead(newest, slot, { position, pageOf });
  }

  /** Throws DISK_FULL if the group has no room for further data. */
  checkSpace(): void {
    if (this.#options.diskFull !== undefined) throw (this.failure = this.#options.diskFull);
  }

  /** Yields the names of the pages of new collections, in parts that each fit into an entry. */
  *newPages(): Generator<string[]> {
    let names: string[] = [];
    let partBytes = 0;
    for (const [name, written] of this.#writes) {
      if (!written.isNew) continue;
      const bytes = sizeOf(written);
      if (partBytes >= AHEAD_ENTRY_BYTES || partBytes + bytes > TRANSACTION_BYTES_MAX) {
        yield names;
        names = [];
        partBytes = 0;
      }
      names.push(name);
      partBytes += bytes;
    }
    yield names;
  }

  /** Returns the items of an entry at `position` with the pages. */
  encodeAhead(names: readonly string[], position: number): Buffer {
    const w = new ByteWriter(AHEAD_ENTRY_BYTES);
    const renumbering = this.#renumbering(() => position);
    for (const name of names) {
      const { at, object } = this.#writes.get(name) as Written;
      writeObjectItem(w, at, renumbered(object, renumbering));
    }
    return w.view();
  }

  /** Removes pages that have been logged ahead. */
  forget(names: readonly string[]): void {
    for (const name of names) this.#put(name, undefined);
  }

  /** The number of positions that other batches may need between the steps of renumber(). */
  get renumberingGap(): number {
    return this.#writes.size - (this.#writes.size % STEP_OBJECTS);
  }

  /**
   * Returns the entry of a large transaction, with the positions after `last` in place of its
   * provisional positions. It keeps no second copy of the objects, because the garbage collection
   * for so many objects would stop the node.
   */
  *renumber(last: number): Steps<EncodedWrites> {
    const distance = this.#readableMax - last;
    const renumbering = this.#renumbering((position) => position - distance);
    const w = new ByteWriter(this.bytes);
    let count = 0;
    for (const { at, object } of this.#writes.values()) {
      writeObjectItem(w, at, renumbered(object, renumbering));
      if (++count % STEP_OBJECTS === 0) yield;
    }
    const writes = renumberedWrites(this.#writes, renumbering);
    return { position: this.position - distance, items: w.view(), writes };
  }

  #renumbering(finalOf: Renumbering['finalOf']): Renumbering {
    // The result outlives the write set, and must not keep it in memory.
    const readableMax = this.#readableMax;
    return {
      finalOf: (position) => (position > readableMax ? finalOf(position) : position),
      hasTimes: this.keyspace.isLinearizable,
    };
  }

  /** An id is a position of the term. It is stored in values, and thus never provisional. */
  newCollectionId(): CollectionId {
    const { ids, isApart } = this.#options;
    this.#hasCreatedCollection = true;
    if (isApart) {
      ids.last = Math.max(ids.last, this.start) + 1;
      (this.#newIds ??= new Set()).add(ids.last);
    } else {
      this.position = Math.max(this.position, ids.last);
      ids.last = this.nextDot().counter;
    }
    return ids.last;
  }

  #nameOfPage(at: PageAt): string {
    return this.#options.reads.nameOfPage(at);
  }

  #readPage(name: string, at: PageAt): KeyRead {
    const { reads } = this.#options;
    this.claim(name);
    const known = reads.find(name);
    if (known !== undefined) return known;
    if (reads.bytes > commandLimits().heldBytesMax) throw this.#failRead();
    return reads.readPage(name, at);
  }

  /** Adds a key to the entry as it is, so that a majority gets it. */
  replicate(slot: Slot, key: Buffer): void {
    const read = this.#read(slot, key);
    const object = this.#current(read);
    if (object.siblings.length === 0) return;
    const encoded = encodeObject(object);
    this.#record(read.name, writtenKey(read.at, object, encoded));
  }

  /** Returns the entry of a write set whose positions are final. */
  encode(): EncodedWrites {
    const w = new ByteWriter(this.bytes);
    for (const { at, encoded, object } of this.#writes.values()) {
      if (encoded === undefined) writeObjectItem(w, at, object);
      else writeItem(w, at.slot, at.key, encoded);
    }
    return { position: this.position, items: w.view(), writes: this.#writes };
  }

  #read(slot: Slot, key: Buffer, isClaimed = true): KeyRead {
    const { reads } = this.#options;
    if (key.length > KEY_BYTES_MAX) {
      throw new KvorumError('KEY_TOO_LONG', `a key has ${key.length} bytes`, 'Use a shorter key.');
    }
    // A command usually reads and then writes one key, and making its name takes long.
    const last = this.#lastRead;
    const name = last !== undefined && isSameKey(last.at.key, key) ? last.name : nameOfKey(key);
    if (isClaimed) this.claim(name);
    // The batch may have loaded those bytes for later commands, so a known key is never refused.
    if (reads.bytes > commandLimits().heldBytesMax && reads.find(name) === undefined) {
      throw this.#failRead();
    }
    const read = reads.read(name, slot, key);
    this.#lastRead = read;
    if (read.object === undefined || reads.highestPosition > this.#readableMax)
      this.isIncomplete = true;
    return read;
  }

  #current({ name, object }: KeyRead): StoredObject {
    const before = this.#options.reads.highestPosition > this.#readableMax ? undefined : object;
    return this.#writes.get(name)?.object ?? before ?? EMPTY_OBJECT;
  }

  /**
   * Returns the current object. In a linearizable keyspace, what a client learns must never be
   * undone, so two kinds of state are first written to the log: an expiry, because the next
   * leader's clock may be slower, and a version from before the log, which only a minority may
   * have.
   */
  #settled(read: KeyRead): StoredObject {
    const object = this.#current(read);
    const hash = expiringHeadOf(object, this.nowMs)?.sibling;
    const isFlushed = this.isFlushed(read.at.slot, object);
    if (isFlushed || (hash && hasOnlyExpiredFields(hash, this.nowMs))) {
      this.replace(read.at.slot, read.at.key, undefined, 'derived');
      if (!isFlushed) this.noteFieldExpiry(read.at.slot, read.at.key, 'deleted');
      return this.#current(read);
    }
    const latest = this.#options.keyspace.isLinearizable ? latestOf(object) : undefined;
    if (latest === undefined) return object;
    const isAlive = isLive(latest, this.nowMs);
    if (latest.dot.actor === LOG && (isAlive || latest.isTombstone)) return object;
    this.replace(read.at.slot, read.at.key, isAlive ? latest : undefined, 'blind');
    return this.#current(read);
  }

  /**
   * Returns the values that clients see: the live siblings, after the keyspace's merge function.
   */
  #shown(read: KeyRead, object: StoredObject): MergedValues {
    if (this.#options.keyspace.merge !== undefined && object === read.object) {
      const merged = this.#mergedOf(read);
      if (merged !== undefined) return merged;
      this.isIncomplete = true;
    }
    return { values: liveSiblings(object, this.nowMs) };
  }

  /** Returns undefined while the merge function runs on another thread. */
  #mergedOf(read: KeyRead): MergedValues | undefined {
    const { keyspace, merger, reads } = this.#options;
    if (read.merged !== undefined) return read.merged;
    const values = liveSiblings(read.object ?? EMPTY_OBJECT, this.nowMs);
    if (values.length === 0 || keyspace.merge === undefined) return { values };
    const merged = mergedValues(merger, keyspace, read.at, values);
    if (merged instanceof Promise) reads.waitFor(merged.then((each) => (read.merged = each)));
    else read.merged = merged;
    return read.merged;
  }

  /** Returns the object on which a write is decided. Throws MERGE_FAILED. */
  #asDecidedOn(read: KeyRead, known: StoredObject, request: WriteRequest): StoredObject {
    const { change, condition, returnPrevious } = request;
    const usesValue = change.kind === 'edit' || change.kind === 'expire' || returnPrevious === true;
    if (this.#options.keyspace.merge === undefined || !usesValue) return known;
    if (condition === 'unchanged') return known;
    const { values, merge } = this.#shown(read, known);
    if (merge?.kind === 'unmerged') throw mergeFailed(merge.why);
    const siblings = values.map((value) => ({ ...value, isTombstone: false }));
    return siblings.length === 0 ? known : { context: known.context, siblings };
  }

  #store(read: KeyRead, decision: DecidedWrite, order: WriteOrder) {
    const { context, diskFull, keyspace } = this.#options;
    const { at, name } = read;
    if (diskFull !== undefined && needsSpace(decision)) throw (this.failure = diskFull);
    const known = this.#current(read);
    const hasOrder = !keyspace.isLinearizable && mayOrder(keyspace, known, true);
    const next = nextObject(keyspace, known, decision, {
      author: this,
      order: hasOrder ? order : undefined,
      mayCount: !keyspace.isLinearizable,
      purgedTime: context.watermarks.coveredTime(at),
      nowMs: this.nowMs,
    });
    try {
      this.#record(name, this.#measure(read, known, next.object));
    } catch (error) {
      // The pages are written already, and must not be logged without their head.
      if (decision.isCollection && error instanceof KvorumError) this.failure ??= error;
      throw error;
    }
    return next;
  }

  /**
   * Checks the size of a new object. Further writes of a small value in the same write set need not
   * be encoded for that, which matters for a key that many clients increment.
   */
  #measure(read: KeyRead, known: StoredObject, object: StoredObject): Written {
    const { keyspace } = this.#options;
    const { at } = read;
    const last = this.#writes.get(read.name);
    if (last !== undefined && known.siblings.length === 1 && object.siblings.length === 1) {
      const growth = object.siblings[0]!.value.length - known.siblings[0]!.value.length;
      const bytes = last.bytes + growth + (last.encoded === undefined ? 0 : METADATA_GROWTH_MAX);
      if (bytes <= keyspace.limits.objectBytesMax) return writtenKey(at, object, undefined, bytes);
    }
    const bytesBefore = last?.encoded?.length ?? (last ? encodeObject(known).length : read.bytes);
    const sizeBefore = { siblings: known.siblings.length, bytes: bytesBefore };
    const encoded = encodeChecked(keyspace, object, sizeBefore);
    return writtenKey(at, object, encoded);
  }

  #record(name: string, written: Written): void {
    const before = this.#writes.get(name);
    const otherBytes = this.bytes - this.#newPageBytes;
    const used = written.isNew ? this.#newPageBytes : otherBytes - this.#bytesBefore;
    const max = written.isNew ? NEW_PAGE_BYTES_MAX : TRANSACTION_BYTES_MAX;
    if (used + sizeOf(written) - sizeOf(before) > max) {
      // Only a large transaction logs the pages of its new collections ahead.
      if (this.#hasCreatedCollection && !this.#options.isApart) this.obstacle ??= 'large';
      throw this.#fail(`writes more than ${max} bytes`);
    }
    written.checkpoint = this.#checkpoint;
    if (before?.checkpoint !== this.#checkpoint) this.#undo.push({ name, before });
    this.#savepoint?.undo.push({ name, before });
    this.#put(name, written, before);
  }

  #put(name: string, written: Written | undefined, before = this.#writes.get(name)): void {
    const growth = sizeOf(written) - sizeOf(before);
    this.bytes += growth;
    if ((written ?? before)?.isNew) this.#newPageBytes += growth;
    if (written === undefined) this.#writes.delete(name);
    else this.#writes.set(name, written);
  }

  #failRead(): KvorumError {
    return this.#fail(`reads more than ${commandLimits().heldBytesMax} bytes`);
  }

  #fail(what: string): KvorumError {
    const fix = 'Nothing was written. Use fewer keys or elements at a time.';
    this.failure ??= new KvorumError(
      'VALUE_TOO_LARGE',
      `a command, transaction or script ${what}`,
      fix,
    );
    return this.failure;
  }
}

/** Whether a full disk rejects the write. A queue can be drained there. */
function needsSpace(write: DecidedWrite): boolean {
  const { isCollection, isTombstone, previous } = write;
  if (!isCollection || previous === undefined) return !isTombstone;
  return sizeOfValue(write) > sizeOfValue(previous);
}

/** Compares from the end, where the keys of one application differ. */
function isSameKey(a: Buffer, b: Buffer): boolean {
  if (a.length !== b.length) return false;
  for (let at = a.length - 1; at >= 0; at--) if (a[at] !== b[at]) return false;
  return true;
}

function writtenKey(
  at: KeyAt,
  object: StoredObject,
  encoded: Buffer | undefined,
  bytes = encoded?.length ?? 0,
): Written {
  return { at, object, encoded, bytes, isNew: false, checkpoint: 0 };
}

/** Renumbers an object only when it is looked up. */
function renumberedWrites(writes: Writes, renumbering: Renumbering): LoggedWrites {
  return {
    get(name) {
      const written = writes.get(name);
      if (written === undefined) return undefined;
      const { at, bytes, object } = written;
      return writtenKey(at, renumbered(object, renumbering), undefined, bytes);
    },
  };
}

function sizeOf(written: Written | undefined): number {
  if (written === undefined) return 0;
  return ITEM_HEAD_BYTES + written.at.key.length + written.bytes;
}
