// The keys of clients, as one run of a batch reads and writes them: with the writes of the earlier
// commands, after expiries and flushes, and through the keyspace's merge function.

import { KvorumError } from '../../../base/errors.ts';
import type { Slot } from '../../../base/ids.ts';
import { fromMillis } from '../../../dynamo/causality/hybrid-clock.ts';
import { encodeObject } from '../../../dynamo/causality/object-format.ts';
import { LOG, positionIn } from '../../../dynamo/causality/position.ts';
import { type Rank, rankOf } from '../../../dynamo/causality/rank.ts';
import {
  deadFrom,
  EMPTY_OBJECT,
  isLive,
  latestOf,
  liveSiblings,
  newestLive,
} from '../../../dynamo/causality/siblings.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import type { WriteOrder } from '../../../dynamo/causality/successor.ts';
import { descends } from '../../../dynamo/causality/version-vector.ts';
import type { Merger } from '../../../dynamo/merge/merger.ts';
import {
  decide,
  decideOnStaleCopy,
  orderOf,
  type ReadCoverage,
  usesPreviousValue,
} from '../../../dynamo/objects/change.ts';
import { expiringHeadOf } from '../../../dynamo/objects/expiring-head.ts';
import {
  type MergedValues,
  mergedValues,
  mergeFailed,
} from '../../../dynamo/objects/merged-values.ts';
import {
  type Author,
  type DecidedWrite,
  encodeChecked,
  mayOrder,
  nextObject,
  replacement,
} from '../../../dynamo/objects/next-object.ts';
import type { SlotKey } from '../../../dynamo/protocol/addressing.ts';
import type { FieldExpiry } from '../../../dynamo/protocol/execution.ts';
import { pageAt } from '../../../dynamo/protocol/page-keys.ts';
import type {
  GetOutcome,
  LiveValue,
  NoResponse,
  Receipt,
  WriteOutcome,
  WriteReceipt,
  WriteRequest,
} from '../../../dynamo/protocol/request.ts';
import { readString } from '../../../dynamo/protocol/string-values.ts';
import {
  hasOnlyExpiredFields,
  isPagedString,
  sizeOfValue,
} from '../../../parts/datatypes/envelope.ts';
import type { BatchPages } from './batch-pages.ts';
import { type BatchRecord, KeyRecord, nameOfKey } from './batch-record.ts';
import { BatchStrings } from './batch-strings.ts';
import { encodedBytesMax } from './object-size.ts';
import type { WriteSet } from './write-set.ts';

/** The maximum key size that the format allows. The servers enforce a lower limit. */
export const KEY_BYTES_MAX = 2 ** 16 - 1;

interface Quorums {
  /** Which acknowledged writes the check is certain to find. */
  readonly coverage: ReadCoverage;
  readonly receipts: { readonly read: Receipt; readonly write: WriteReceipt };
}

export class BatchKeys {
  readonly writeSet: WriteSet;
  readonly pages: BatchPages;
  readonly strings: BatchStrings;
  readonly #merger: Merger;
  readonly #quorums: Quorums;
  /** Caches the last key looked up: a command usually reads and then writes the same key buffer. */
  #lastKey: Buffer | undefined;
  #last: KeyRecord | undefined;

  constructor(pages: BatchPages, merger: Merger, quorums: Quorums) {
    this.writeSet = pages.writeSet;
    this.pages = pages;
    this.strings = new BatchStrings(pages);
    this.#merger = merger;
    this.#quorums = quorums;
  }

  get writeReceipt(): WriteReceipt {
    return this.#quorums.receipts.write;
  }

  /** Records that the current command has written the expiry of fields. */
  noteFieldExpiry(slot: Slot, key: Buffer, expiry: FieldExpiry): void {
    const record = this.#read(slot, key);
    this.writeSet.noteFieldExpiry(record.at, expiry, this.#rankOf(record, 'write'));
  }

  /** Returns the record of a key or page, without claiming or reading it. */
  recordAt(at: SlotKey): BatchRecord {
    const page = pageAt(at);
    return page === undefined ? this.#recordOf(at.slot, at.key) : this.pages.recordAt(page);
  }

  /** Starts to read a key without claiming it, and returns whether it is known already. */
  prefetch(slot: Slot, key: Buffer): boolean {
    const record = this.#recordOf(slot, key);
    if (record.state === 'unread') this.writeSet.reads.read(record, key);
    if (record.state !== 'read') return false;
    // Only a command may read the pages that a merge function needs.
    return record.object?.siblings.some(isPagedString) || this.#mergedOf(record) !== undefined;
  }

  /** Returns the current object of a key. */
  objectOf(slot: Slot, key: Buffer): StoredObject {
    return this.#current(this.#read(slot, key));
  }

  /** Returns the object of a key before this write set. */
  objectBefore(slot: Slot, key: Buffer): StoredObject {
    return this.#read(slot, key).object ?? EMPTY_OBJECT;
  }

  get(slot: Slot, key: Buffer): Exclude<GetOutcome, NoResponse> {
    const readReceipt = this.#quorums.receipts.read;
    const { keyspace } = this.writeSet;
    const record = this.#read(slot, key);
    const object = this.#settled(record);
    const { context } = object;
    const token = keyspace.isLinearizable ? latestOf(object)?.time : undefined;
    const receipt = token === undefined ? readReceipt : { ...readReceipt, token };
    const { merge, values } = this.#shown(record, object);
    if (values.length === 0) return { kind: 'missing', context, receipt };
    if (merge === undefined) return { kind: 'found', context, receipt, values };
    return { kind: 'found', context, receipt, values, merge };
  }

  /**
   * Applies a write. The writes of a transaction depend on everything that it has read, so none of
   * them is blind. A `command` has not read the key before its write. The value of a `request` is
   * not copied. Throws STALE_WRITE and the errors of decide() and nextObject(), and has then
   * changed nothing.
   */
  write(
    slot: Slot,
    request: WriteRequest,
    source: 'request' | 'command' | 'transaction',
  ): Extract<WriteOutcome, { kind: 'ok' | 'condition-failed' }> {
    // The read comes first, because it stops a transaction that its batch has given up.
    const record = this.#read(slot, request.key);
    const { coverage } = this.#quorums;
    const { writeReceipt } = this;
    const { keyspace } = this.writeSet;
    const isInTransaction = source === 'transaction';
    const known = this.#settled(record);
    const isExact = coverage === 'all' || (isInTransaction && coverage === 'all-but-sloppy');
    // In an active-active keyspace, a delete that finds nothing must erase no concurrent write.
    const decideOn = isExact || keyspace.isActiveActive ? decide : decideOnStaleCopy;
    const shown = this.#asDecidedOn(record, known, request);
    const paged = this.strings.editPages(shown, request);
    const whole = paged ? shown : this.strings.withNeededBytes(shown, request);
    const decision = paged ?? decideOn(keyspace, whole, request, this.writeSet.nowMs);
    if (decision.kind === 'condition-failed') return decision;
    const author = this.#authorOf(record, request, isInTransaction);
    const { previous } = decision;
    const isMiss = request.change.kind === 'delete' && previous === undefined;
    // A conditional write must also replace a version that only its client has seen.
    const { condition, context: seen } = request;
    const isBehind = condition === 'unchanged' && seen && !descends(known.context, seen);
    const ownOrder = isBehind ? 'blind' : orderOf(request, previous, coverage);
    const order = isInTransaction && !isMiss ? 'derived' : ownOrder;
    // The merged value replaces all siblings, so none of them is rewritten with a new expiry.
    const effect = shown === known ? decision.effect : undefined;
    const isCollection =
      request.change.kind === 'put' ? request.change.isCollection : paged && true;
    // GETEX returns the bytes of a paged string, but rewrites only its head.
    const head =
      effect === 'expire' && whole !== shown ? newestLive(known, this.writeSet.nowMs) : undefined;
    // A string may be a view of a buffer that its caller reuses.
    const isReused = request.change.kind === 'put' && !isCollection && source !== 'request';
    const value = isReused ? Buffer.from(decision.value) : (head ?? decision).value;
    if (isCollection) this.#checkCollectionsAllowed(value);
    const { expiresAt, isTombstone, kind } = decision;
    const { dot, object } = this.#store(
      record,
      {
        kind,
        seen: decision.seen,
        isTombstone,
        value,
        expiresAt,
        previous: head ?? previous,
        effect,
        changes: decision.changes,
        isCollection,
      },
      order,
      author,
    );
    // A delete that found no value has deleted nothing, even if it has written a tombstone.
    if (isMiss) return { kind: 'condition-failed', previous };
    const receipt = keyspace.isLinearizable
      ? { ...writeReceipt, token: dot.counter }
      : writeReceipt;
    // A transaction asks for the ranks of its keys at its end, and only if it has published.
    const isRanked = source === 'request' && this.writeSet.context.view.ranksWrites;
    const rank = isRanked ? this.#rankOf(record, 'write') : undefined;
    return { kind: 'ok', dot, context: object.context, previous, receipt, rank };
  }

  /** A transaction with a stale write fails as a whole, even if a script catches the error. */
  #authorOf(record: KeyRecord, request: WriteRequest, isInTransaction: boolean): Author {
    const { writeSet } = this;
    const { context, issuer, keyspace, onlyAdds, reads } = writeSet;
    if (issuer.cutoff === undefined || writeSet.isIncomplete) return writeSet;
    const known = this.#current(record);
    const erasedTime = reads.erasedTimeOf(record, writeSet);
    try {
      const write = { keyspace, request, issuer, known, onlyAdds, erasedTime, positions: writeSet };
      return context.replica.guard.admit(write, writeSet);
    } catch (error) {
      if (isInTransaction && error instanceof KvorumError) writeSet.failure ??= error;
      throw error;
    }
  }

  /** Returns the rank of a key for the command that has begun at `startPosition`. */
  rankOf(slot: Slot, key: Buffer, startPosition: number): Rank {
    const record = this.#recordOf(slot, key);
    const { written } = record;
    const isWritten = written !== undefined && positionIn(written.context) > startPosition;
    return this.#rankOf(record, isWritten ? 'write' : 'read');
  }

  #rankOf(record: KeyRecord, access: 'read' | 'write'): Rank {
    const rank = rankOf(this.#current(record), access);
    if (!this.writeSet.keyspace.isLinearizable) return rank;
    // The times are positions here, and those of this write set may be provisional. They still
    // order its own writes, which all follow the version before the write set.
    const originTime = latestOf(record.object ?? EMPTY_OBJECT)?.time ?? 0;
    return { ...rank, originTime, originNode: 0 };
  }

  #checkCollectionsAllowed(value: Buffer): void {
    const { keyspace } = this.writeSet;
    if (keyspace.merge !== undefined && !isPagedString({ value, isCollection: true })) {
      const why = `keyspace "${keyspace.name}" has a merge function, so it holds only strings`;
      throw (this.writeSet.failure = new KvorumError('BAD_OPTION', why, 'Use another keyspace.'));
    }
  }

  /** Replaces the value of a key, or deletes it if `put` is undefined. */
  replace(
    slot: Slot,
    key: Buffer,
    put: { readonly value: Buffer; readonly expiresAt: number } | undefined,
    order: WriteOrder,
  ): void {
    const record = this.#read(slot, key);
    this.#store(record, replacement(this.#current(record), put), order);
  }

  /**
   * Records an expiry. `head` is what remains of the collection, or undefined if nothing remains. A
   * full disk does not reject that. No client has made this change, so the new version gets the
   * smallest time after the old version, and a restore does not take it for a client's write.
   */
  expire(slot: Slot, key: Buffer, head: LiveValue | undefined): void {
    this.#storeExpiry(this.#read(slot, key), head);
  }

  #storeExpiry(record: KeyRecord, head: LiveValue | undefined): void {
    const { writeSet } = this;
    const known = this.#current(record);
    const author = {
      nextDot: () => writeSet.nextDotAt(writeSet.timeOf(latestOf(known)?.time ?? 0) ?? 0),
      nextTime() {
        // The clock must advance in either case, so that it is not behind the new version.
        const time = writeSet.nextTime();
        // nextObject() raises a time until it follows the times of all siblings.
        return writeSet.keyspace.isLinearizable ? time : 0;
      },
    };
    this.#store(record, { ...replacement(known, head), previous: head }, 'derived', author);
  }

  /** Adds a key to the entry as it is, so that a majority gets it. */
  replicate(slot: Slot, key: Buffer): void {
    const record = this.#read(slot, key);
    const object = this.#current(record);
    if (object.siblings.length > 0) this.writeSet.put(record, object, encodeObject(object).length);
  }

  #recordOf(slot: Slot, key: Buffer): KeyRecord {
    if (key === this.#lastKey) return this.#last as KeyRecord;
    if (key.length > KEY_BYTES_MAX) {
      throw new KvorumError('KEY_TOO_LONG', `a key has ${key.length} bytes`, 'Use a shorter key.');
    }
    const { keyspace, records } = this.writeSet.reads;
    const name = nameOfKey(key);
    this.#lastKey = key;
    this.#last = records.get(name) as KeyRecord | undefined;
    if (this.#last === undefined) {
      this.#last = new KeyRecord(keyspace.number, slot, name);
      records.set(name, this.#last);
    }
    return this.#last;
  }

  #read(slot: Slot, key: Buffer): KeyRecord {
    const { writeSet } = this;
    const record = this.#recordOf(slot, key);
    writeSet.claim(record.name);
    writeSet.usedKeys?.add(record);
    // The batch may have loaded its bytes for later commands, so a known key is never refused.
    if (record.state === 'unread') {
      writeSet.checkReadBytes();
      writeSet.reads.read(record, key);
    }
    if (record.state !== 'read' || writeSet.isOutranked) writeSet.isIncomplete = true;
    return record;
  }

  #current({ object, written }: KeyRecord): StoredObject {
    return written ?? (this.writeSet.isOutranked ? undefined : object) ?? EMPTY_OBJECT;
  }

  /**
   * Returns the current object. In a linearizable keyspace, what a client learns must never be
   * undone, so two kinds of state are first written to the log: an expiry, because the next
   * leader's clock may be slower, and a version from before the log, which only a minority may
   * have.
   */
  #settled(record: KeyRecord): StoredObject {
    const object = this.#current(record);
    const hash = expiringHeadOf(object, this.writeSet.nowMs)?.sibling;
    const isFlushed = this.pages.isFlushed(record.slot, object);
    if (isFlushed || (hash && hasOnlyExpiredFields(hash, this.writeSet.nowMs))) {
      this.#storeExpiry(record, undefined);
      if (!isFlushed)
        this.writeSet.noteFieldExpiry(record.at, 'deleted', this.#rankOf(record, 'write'));
      return this.#current(record);
    }
    const latest = this.writeSet.keyspace.isLinearizable ? latestOf(object) : undefined;
    if (latest === undefined) return object;
    const isAlive = isLive(latest, this.writeSet.nowMs);
    if (latest.dot.actor === LOG && (isAlive || latest.isTombstone)) return object;
    this.#store(record, replacement(object, isAlive ? latest : undefined), 'blind');
    return this.#current(record);
  }

  /**
   * Returns the values that clients see: the live siblings, after the keyspace's merge function.
   */
  #shown(record: KeyRecord, object: StoredObject): MergedValues {
    if (this.writeSet.keyspace.merge !== undefined && object === record.object) {
      const merged = this.#mergedOf(record);
      if (merged !== undefined) return merged;
      this.writeSet.isIncomplete = true;
    }
    return { values: liveSiblings(object, this.writeSet.nowMs) };
  }

  /** Returns undefined while the merge function runs on another thread. */
  #mergedOf(record: KeyRecord): MergedValues | undefined {
    const { keyspace, nowMs, reads } = this.writeSet;
    const { object = EMPTY_OBJECT } = record;
    if (record.merged?.object === object) return record.merged.result;
    const values = liveSiblings(object, nowMs);
    if (values.length === 0 || keyspace.merge === undefined) return { values };
    const strings = values.map((live) => readString(live, record.at, this.strings));
    const merging = mergedValues(this.#merger, keyspace, record.at, strings);
    if (merging instanceof Promise) {
      reads.waitFor(merging.then((result) => (record.merged = { object, result })));
      return undefined;
    }
    record.merged = { object, result: merging };
    return merging;
  }

  /** Returns the object on which a write is decided. Throws MERGE_FAILED. */
  #asDecidedOn(record: KeyRecord, known: StoredObject, request: WriteRequest): StoredObject {
    if (this.writeSet.keyspace.merge === undefined || !usesPreviousValue(request)) return known;
    if (request.condition === 'unchanged') return known;
    const { values, merge } = this.#shown(record, known);
    if (merge?.kind === 'unmerged') throw mergeFailed(merge.why);
    // A head that this batch has written has not passed through #mergedOf().
    const strings = values.map((live) => readString(live, record.at, this.strings));
    const siblings = strings.map((value) => ({ ...value, isTombstone: false }));
    return siblings.length === 0 ? known : { context: known.context, siblings };
  }

  #store(record: KeyRecord, decision: DecidedWrite, order: WriteOrder, author?: Author) {
    const { keyspace, reads } = this.writeSet;
    const isDiskFull = this.writeSet.isDiskFullIn(record.slot);
    if (isDiskFull && needsSpace(decision)) this.writeSet.checkSpace(record.slot);
    const known = this.#current(record);
    if (this.writeSet.context.view.ranksWrites) this.#followExpiry(known);
    const hasOrder = !keyspace.isLinearizable && mayOrder(keyspace, known, true);
    const next = nextObject(keyspace, known, decision, {
      author: author ?? this.writeSet,
      order: hasOrder ? order : undefined,
      mayCount: !keyspace.isLinearizable,
      isExclusive: this.#isExclusive(known, decision),
      purgedTime: reads.purgedTimeOf(record),
      loads: reads.context.replica.loads,
      nowMs: this.writeSet.nowMs,
    });
    try {
      this.writeSet.put(record, next.object, this.#measure(record, known, next.object));
    } catch (error) {
      // The pages are written already, and must not be logged without their head.
      const { effect, isCollection, previous } = decision;
      const isHead = isCollection || (effect === 'expire' && previous?.isCollection);
      if (isHead && error instanceof KvorumError) this.writeSet.failure ??= error;
      throw error;
    }
    return next;
  }

  /**
   * Makes a write over an expired value later than the expiry, even if this node's clock is behind.
   * The replicas see from its time that the key has expired (expiry/expiry-notifier.ts).
   */
  #followExpiry(known: StoredObject): void {
    const { context, nowMs } = this.writeSet;
    const expiredAtMs = deadFrom(known);
    if (expiredAtMs <= nowMs) context.replica.hybridClock.observe(fromMillis(expiredAtMs));
  }

  /** A logged write has a majority, so it is exclusive if it replaces all siblings. */
  #isExclusive(known: StoredObject, { seen }: DecidedWrite): boolean {
    return this.writeSet.keyspace.conflictRule === 'siblings' && descends(seen, known.context);
  }

  /**
   * Returns at least the size of a new object. It is encoded for that only near a limit. Throws the
   * errors of checkObjectGrowth().
   */
  #measure(record: KeyRecord, known: StoredObject, object: StoredObject): number {
    const { keyspace, mayEstimate } = this.writeSet;
    const { objectBytesMax, siblingsMax } = keyspace.limits;
    const bytesMax = encodedBytesMax(object);
    if (bytesMax <= objectBytesMax && object.siblings.length <= siblingsMax) {
      const isRewritten = record.written !== undefined;
      return mayEstimate || isRewritten ? bytesMax : encodeObject(object).length;
    }
    const before = { siblings: known.siblings.length, bytes: encodeObject(known).length };
    return encodeChecked(keyspace, object, before).length;
  }
}

/**
 * Whether a full disk rejects the write. Deletes and writes that do not grow a collection are
 * allowed, so that a queue can still be drained.
 */
function needsSpace(write: DecidedWrite): boolean {
  const { isCollection, isTombstone, previous } = write;
  if (!isCollection || previous === undefined) return !isTombstone;
  return sizeOfValue(write) > sizeOfValue(previous);
}
