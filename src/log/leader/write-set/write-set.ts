// The writes of one run of a batch: their positions, their size, and how to undo them. The versions
// themselves are in the batch's records (batch-record.ts). Commands reach a write set through
// batch-keys.ts and write-set/batch-pages.ts.
//
// Nothing leaves a write set until the executor logs it, so it can be thrown away and made again.

import { assert } from '../../../base/assert.ts';
import { ByteWriter } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { Slot } from '../../../base/ids.ts';
import { appendTo } from '../../../base/lists/short-lists.ts';
import type { Dot } from '../../../dynamo/causality/dot.ts';
import type { HybridTime } from '../../../dynamo/causality/hybrid-clock.ts';
import { writeObject } from '../../../dynamo/causality/object-format.ts';
import { LOG, lastPositionOf, termOf } from '../../../dynamo/causality/position.ts';
import type { Rank } from '../../../dynamo/causality/rank.ts';
import type { Author } from '../../../dynamo/objects/next-object.ts';
import type { KeyAt } from '../../../dynamo/protocol/addressing.ts';
import {
  type FieldExpiry,
  type FieldExpiryListener,
  TRANSACTION_BYTES_MAX,
} from '../../../dynamo/protocol/execution.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import type { RepeatedValue } from '../../../dynamo/protocol/messages/repeated-values.ts';
import { BACKGROUND, type Issuer, UNKNOWN_TIME } from '../../../dynamo/protocol/write-guard.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { commandLimits } from '../../../parts/datatypes/command-memory.ts';
import type { CollectionId } from '../../../parts/datatypes/envelope.ts';
import { DirtyNodes } from '../../../parts/datatypes/tree/dirty-nodes.ts';
import { PAGE_NOT_LOADED } from '../../../parts/datatypes/tree/pages.ts';
import type { WriteTimes } from '../log/write-times.ts';
import type { BatchRecord } from './batch-record.ts';
import type { EncodedWrites } from './overlay.ts';
import type { Reads } from './reads.ts';
import { UndoLog } from './undo-log.ts';

/** Maximum size of the collections that one transaction creates. */
const NEW_PAGE_BYTES_MAX = 256 * 1024 * 1024;
/** Up to this size, a write set counts upper bounds instead of encoding objects to measure them. */
const ESTIMATED_BYTES_MAX = 256 * 1024;
/** Ends a command that the leader runs again later, so no client sees this error. */
const OBSTRUCTED = new KvorumError('OVERLOADED', 'the command has to wait', 'Retry the request.');
/** An entry of an estimated size is encoded here, so that the log keeps no unused memory. */
const scratch = new ByteWriter();

/**
 * Why a command cannot finish in its batch. `large`: it must run as a large transaction. `locked`:
 * it needs a locked key. `slow`: it needs a slow read of the disk. `reserved`: the blocked
 * commands of a key must be served first.
 */
export type Obstacle = 'large' | 'locked' | 'reserved' | 'slow';

/** Decides which keys and pages the commands of a batch may use. */
export interface KeyGuard {
  /** Whether the batch is a single transaction that may take long. */
  readonly isLarge: boolean;
  /** Set if the batch runs beside the log, and gets its final positions later. */
  readonly provisional?: ProvisionalPositions;
  /**
   * Returns undefined if the key or page may be used, and an error if the command must fail. A
   * large transaction thereby locks it.
   */
  claim(name: string): Obstacle | KvorumError | undefined;
  /** Whether the batch can no longer be committed, for example because its locks are lost. */
  readonly isAborted?: boolean;
}

export interface ProvisionalPositions {
  /** The position after which the writes are numbered. */
  readonly start: number;
  /**
   * Returns undefined if Reads.load() must fetch an id first, and an obstacle or error if it
   * cannot.
   */
  takeCollectionId(slot: Slot): CollectionId | Obstacle | KvorumError | undefined;
}

/** The highest id that a leader has given to a collection, also in runs that were not logged. */
export interface CollectionIds {
  last: number;
}

export interface WriteSetOptions {
  readonly reads: Reads;
  readonly guard: KeyGuard;
  /** The last position in the log. */
  readonly start: number;
  readonly ids: CollectionIds;
  /** Absent in a transaction across groups. */
  readonly writeTimes?: WriteTimes;
  /** Returns the error for writes that need disk space, if the slot's group has none. */
  readonly diskFullIn: (slot: Slot) => KvorumError | undefined;
}

export class WriteSet implements Author {
  readonly context: ReplicationContext;
  readonly keyspace: Keyspace;
  readonly reads: Reads;
  readonly nowMs: number;
  /** The position after which the writes are numbered. No object that is used has a later one. */
  readonly base: number;
  /** The position of the last write. */
  position: number;
  /** The records in the order of their first writes. Those whose writes are undone remain. */
  records: BatchRecord[] = [];
  /** At least the size of the entry, and the part of it for the records that are new. */
  bytes = 0;
  newPageBytes = 0;
  /** Whether the write set rests on a key that is not known yet, and must be made again. */
  isIncomplete = false;
  /** The field expiries that the leader reports at the commit. */
  readonly fieldExpiries: Parameters<FieldExpiryListener>[] = [];

  issuer: Issuer = BACKGROUND;
  /** See Execution.onlyAdds. */
  onlyAdds = false;
  /** Why the current command must fail as a whole, even if it goes on. */
  failure: KvorumError | undefined;
  /** Why the current command must run again later, in spite of its failure. */
  obstacle: Obstacle | undefined;
  /** The name of the key or page that has caused the obstacle `locked`. */
  lockedName = '';
  /** Takes the field expiries of the current command, if that command reports them itself. */
  onFieldExpiry: FieldExpiryListener | undefined;
  /** Collects the keys that the current command uses, if it relies on a home check. */
  usedKeys: Set<BatchRecord> | undefined;
  /** The writes of the current command. */
  readonly undo = new UndoLog();
  /** The nodes of collections that this run edits in place. */
  readonly dirtyNodes = new DirtyNodes();
  #bytesBeforeCommand = 0;
  #expiriesBeforeCommand = 0;
  #hasCreatedCollection = false;
  /** The collections of which only some changed pages were written. */
  #halfSaved: Set<CollectionId> | undefined;

  readonly #options: WriteSetOptions;
  /** Defined in a linearizable keyspace, unless the transaction runs across groups. */
  readonly #writeTimes: WriteTimes | undefined;
  /** The writes since the latest savepoint, and the lengths of both undo logs at that time. */
  #savepoint: { readonly undo: UndoLog; undoLength: number; editCount: number } | undefined;
  /** Counts the checkpoints. A record needs only one undo step between two of them. */
  #checkpoint = 1;
  #state: 'open' | 'resolving' | 'encoded' | 'discarded' = 'open';

  constructor(options: WriteSetOptions) {
    const { guard, reads, start, writeTimes } = options;
    this.#options = options;
    this.context = reads.context;
    this.keyspace = reads.keyspace;
    this.reads = reads;
    this.nowMs = reads.nowMs();
    this.base = guard.provisional?.start ?? start;
    this.position = this.base;
    if (writeTimes !== undefined && this.keyspace.isLinearizable) this.#writeTimes = writeTimes;
    this.#writeTimes?.recordAfter(start, this.context.replica.hybridClock.next());
  }

  /** The last position in the log before this write set. */
  get start(): number {
    return this.#options.start;
  }

  get isLarge(): boolean {
    return this.#options.guard.isLarge;
  }

  get isEmpty(): boolean {
    return this.bytes === 0;
  }

  isDiskFullIn(slot: Slot): boolean {
    return this.#options.diskFullIn(slot) !== undefined;
  }

  /** Whether put() may get a generous bound for the size of an object. */
  get mayEstimate(): boolean {
    return this.bytes <= ESTIMATED_BYTES_MAX;
  }

  /** Whether an object has seen a later position, so that it cannot be written in this term. */
  get isOutranked(): boolean {
    return this.reads.highestPosition > this.base;
  }

  /** Whether the current command has written anything. */
  get hasWritten(): boolean {
    return this.undo.length > 0;
  }

  beginCommand(issuer = BACKGROUND): void {
    this.issuer = issuer;
    this.onlyAdds = false;
    // In a complete run, a command that could not save a collection has been undone.
    if (!this.isIncomplete) this.#halfSaved = undefined;
    this.dirtyNodes.keepEdits();
    this.undo.truncate(0);
    this.#checkpoint += 1;
    this.#bytesBeforeCommand = this.bytes - this.newPageBytes;
    this.#expiriesBeforeCommand = this.fieldExpiries.length;
    this.#hasCreatedCollection = false;
    this.#savepoint = undefined;
    this.failure = undefined;
    this.obstacle = undefined;
    this.onFieldExpiry = undefined;
  }

  /**
   * Begins the writes of a transaction across groups. They are committed already, so neither a lock
   * nor a limit stops them.
   */
  beginResolution(): void {
    assert(this.#state === 'open' || this.#state === 'resolving', 'the entry is not encoded yet');
    this.beginCommand();
    this.#state = 'resolving';
  }

  /** Records that the current command has written the expiry of fields. */
  noteFieldExpiry(at: KeyAt, expiry: FieldExpiry, rank: Rank): void {
    if (this.onFieldExpiry !== undefined) this.onFieldExpiry(at, expiry, rank);
    else this.fieldExpiries.push([at, expiry, rank]);
  }

  /**
   * Throws unless the write set belongs to a large transaction. See
   * Execution.requireLargeTransaction().
   */
  requireLarge(): void {
    if (!this.isLarge) throw this.#obstruct('large');
  }

  /** Throws if the key is locked, or its read is slow. Call it before each use of a key or page. */
  claim(name: string): void {
    if (this.#state === 'resolving') return;
    const obstacle = this.#state === 'discarded' ? 'large' : this.#options.guard.claim(name);
    if (obstacle === undefined) return;
    if (this.obstacle === undefined) this.lockedName = name;
    throw this.#stopCommand(obstacle);
  }

  /** Stops the current command at a key that is reserved for its blocked commands. */
  stopAtReservedKey(name: string): never {
    if (this.obstacle === undefined) this.lockedName = name;
    throw this.#obstruct('reserved');
  }

  /** Throws if the result of the current command will not be used. See Execution.checkActive(). */
  checkActive(): void {
    if (this.#state === 'discarded') throw this.#obstruct('large');
    if (this.obstacle !== undefined) throw this.#obstruct(this.obstacle);
    if (this.#options.guard.isAborted) throw this.#obstruct('locked');
  }

  #stopCommand(obstacle: Obstacle | KvorumError): KvorumError {
    return typeof obstacle === 'string' ? this.#obstruct(obstacle) : (this.failure ??= obstacle);
  }

  noteHalfSaved(id: CollectionId): void {
    (this.#halfSaved ??= new Set()).add(id);
  }

  /**
   * Throws if the head and the pages of a collection may not match. A transaction can go on after a
   * failed save, although it will be undone or repeated.
   */
  checkIntact(id: CollectionId): void {
    if (this.failure !== undefined) throw this.failure;
    if (this.#halfSaved?.has(id)) throw PAGE_NOT_LOADED;
  }

  #obstruct(obstacle: Obstacle): KvorumError {
    this.obstacle ??= obstacle;
    return (this.failure ??= OBSTRUCTED);
  }

  /** Throws DISK_FULL if the group has no room for further data. */
  checkSpace(slot: Slot): void {
    const error = this.#options.diskFullIn(slot);
    if (error !== undefined) throw (this.failure = error);
  }

  /** Throws VALUE_TOO_LARGE if the batch has no room for a further read. */
  checkReadBytes(): void {
    const { heldBytesMax } = commandLimits();
    if (this.reads.bytes > heldBytesMax) throw this.fail(`reads more than ${heldBytesMax} bytes`);
  }

  /** Makes the current command fail because it exceeds a limit, and returns its error. */
  fail(what: string): KvorumError {
    const why = `a command, transaction or script ${what}`;
    const fix = 'Nothing was written. Use fewer keys or elements at a time.';
    return (this.failure ??= new KvorumError('VALUE_TOO_LARGE', why, fix));
  }

  nextDot(): Dot {
    if (this.position >= lastPositionOf(termOf(this.base)))
      throw this.fail('makes too many writes');
    this.position += 1;
    return { actor: LOG, counter: this.position };
  }

  nextDotAt(time: HybridTime): Dot {
    const dot = this.nextDot();
    this.#writeTimes?.recordAfter(dot.counter - 1, time);
    this.#writeTimes?.recordAfter(dot.counter, this.context.replica.hybridClock.next());
    return dot;
  }

  timeOf(position: number): HybridTime | undefined {
    // A write with a provisional position has not been acknowledged, and so is no newer value.
    if (position > this.base && this.#options.guard.provisional !== undefined) return 0;
    return this.#writeTimes === undefined ? UNKNOWN_TIME : this.#writeTimes.timeOf(position);
  }

  nextTime(): number {
    return this.keyspace.isLinearizable ? this.position : this.context.replica.hybridClock.next();
  }

  /** An id is a position of the term. It is stored in values, and thus never provisional. */
  nextCollectionId(slot: Slot): CollectionId {
    const { guard, ids } = this.#options;
    this.#hasCreatedCollection = true;
    if (guard.provisional !== undefined) {
      const id = guard.provisional.takeCollectionId(slot);
      if (typeof id === 'number') return id;
      if (id !== undefined) throw this.#stopCommand(id);
      this.isIncomplete = true;
      return this.nextDot().counter;
    }
    this.position = Math.max(this.position, ids.last);
    ids.last = this.nextDot().counter;
    return ids.last;
  }

  /** Sets consecutive ids aside for a transaction across groups, and returns the first id. */
  reserveCollectionIds(count: number): CollectionId {
    const { ids } = this.#options;
    const last = Math.max(this.position, ids.last);
    if (count > 0) ids.last = last + count;
    return last + 1;
  }

  /**
   * Writes a version whose encoded object has at most `bytes`. Throws VALUE_TOO_LARGE, and has then
   * changed nothing.
   */
  put<Version>(record: BatchRecord<Version>, version: Version, bytes: number): void {
    const isOpen = this.#state === 'open';
    assert(isOpen || this.#state === 'resolving', 'only an open write set is written');
    const { isNew } = record;
    const otherBytes = this.bytes - this.newPageBytes;
    const used = isNew ? this.newPageBytes : otherBytes - this.#bytesBeforeCommand;
    const max = isNew ? NEW_PAGE_BYTES_MAX : TRANSACTION_BYTES_MAX;
    if (isOpen && used + record.itemBytes(bytes) - record.entryBytes > max) {
      // Only a large transaction logs the pages of its new collections ahead.
      if (this.#hasCreatedCollection && !this.isLarge) this.obstacle ??= 'large';
      throw this.fail(`writes more than ${max} bytes`);
    }
    if (record.checkpoint === 0) this.records = appendTo(this.records, record);
    if (record.checkpoint !== this.#checkpoint) this.undo.push(record);
    this.#savepoint?.undo.push(record);
    record.checkpoint = this.#checkpoint;
    this.#set(record, version, bytes);
  }

  /** Removes the write of a page that has been logged ahead. */
  forget(record: BatchRecord): void {
    this.#set(record, undefined, 0);
  }

  #set(record: BatchRecord, version: unknown, bytes: number): void {
    const bytesBefore = record.entryBytes;
    record.written = version;
    record.writtenBytes = bytes;
    const growth = record.entryBytes - bytesBefore;
    this.bytes += growth;
    if (record.isNew) this.newPageBytes += growth;
  }

  undoCommand(): void {
    this.fieldExpiries.length = this.#expiriesBeforeCommand;
    this.#undoAll(this.undo, 0);
  }

  #undoAll(log: UndoLog, editCount: number): void {
    this.#checkpoint += 1;
    this.dirtyNodes.undoTo(editCount);
    while (log.length > 0) {
      const { record, written, writtenBytes } = log.pop();
      this.#set(record, written, writtenBytes);
    }
  }

  /** Replaces the savepoint. Unlike checkpoints, earlier savepoints keep no versions in memory. */
  setSavepoint(): void {
    this.#savepoint ??= { undo: new UndoLog(), undoLength: 0, editCount: 0 };
    this.#savepoint.undo.truncate(0);
    this.#savepoint.undoLength = this.undo.length;
    this.#savepoint.editCount = this.dirtyNodes.editCount;
  }

  /**
   * Makes an incomplete write set complete again, by undoing the writes since the savepoint, at
   * which it was complete. Returns false, and does nothing, unless only loads were missing.
   */
  rewind(): boolean {
    if (!this.isIncomplete || this.obstacle !== undefined || this.isOutranked) return false;
    if (this.#savepoint === undefined) return false;
    this.#undoAll(this.#savepoint.undo, this.#savepoint.editCount);
    this.undo.truncate(this.#savepoint.undoLength);
    this.isIncomplete = false;
    this.#halfSaved = undefined;
    this.failure = undefined;
    return true;
  }

  /** Clears the records for another run. A transaction that has paused does not continue. */
  discard(): void {
    assert(this.#state !== 'encoded', 'the records of an entry do not change');
    this.#state = 'discarded';
    this.#savepoint = undefined;
    this.undo.truncate(0);
    // That transaction still holds the latest buffers of its nodes.
    this.dirtyNodes.keepEdits();
    for (const record of this.records) {
      record.written = undefined;
      record.checkpoint = 0;
    }
  }

  /** Returns the entry of a write set whose positions are final. */
  encode(): EncodedWrites {
    const isOpen = this.#state === 'open' || this.#state === 'resolving';
    assert(isOpen && !this.isIncomplete, 'a complete write set is encoded once');
    assert(this.#options.guard.provisional === undefined, 'no provisional position is logged');
    this.#state = 'encoded';
    const w = this.mayEstimate ? scratch : new ByteWriter(this.bytes);
    w.clear();
    let repeated: RepeatedValue[] | undefined;
    for (const record of this.records) {
      if (record.written === undefined) continue;
      const object = record.toObject();
      record.writeItem(w, object, writeObject);
      const value = record.findRepeatedValue(object, w.length);
      if (value !== undefined) (repeated ??= []).push(value);
      record.object = object;
    }
    const items = w === scratch ? w.copy() : w.view();
    const { records } = this.reads;
    return { position: this.position, items, repeated, records, renumbering: undefined };
  }
}
