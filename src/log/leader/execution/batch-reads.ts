// The keys that one batch of the executor has read, as they were before the batch. Each key is read
// once: from the local copy, from the entries that are logged but not applied yet, and from what
// the check (check.ts) has found. A batch that runs again therefore sees the same objects, or newer
// ones that a follower has reported, and needs no second check for them.

import { assert } from '../../../base/assert.ts';
import { ByteWriter } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { Slot } from '../../../base/ids.ts';
import { appendTo } from '../../../base/lists/short-lists.ts';
import { isSameDot } from '../../../dynamo/causality/dot.ts';
import { decodeObject, decodeObjectCopy } from '../../../dynamo/causality/object-format.ts';
import { LOG, positionIn, termOf } from '../../../dynamo/causality/position.ts';
import { EMPTY_OBJECT, latestOf } from '../../../dynamo/causality/siblings.ts';
import { isMerged, type StoredObject } from '../../../dynamo/causality/stored-object.ts';
import { writeVector } from '../../../dynamo/causality/vector-format.ts';
import { needsExpiryMark } from '../../../dynamo/objects/expiry-rules.ts';
import type { KeyAt } from '../../../dynamo/protocol/addressing.ts';
import { type Keyspace, mergeCopies } from '../../../dynamo/protocol/keyspace.ts';
import { ItemReader } from '../../../dynamo/protocol/messages/batch-items.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { commandLimits } from '../../../parts/datatypes/command-memory.ts';
import { HeadCache } from '../../../parts/datatypes/head-cache.ts';
import { StoredSpan } from '../../../parts/storage/engine.ts';
import { type Copy, peekSpan } from '../check/local-copies.ts';
import type { WriteTimes } from '../log/write-times.ts';
import { type BatchRecord, nameOfSlotKey } from '../write-set/batch-record.ts';
import type { LoggedObject, Overlay } from '../write-set/overlay.ts';
import type { Reads } from '../write-set/reads.ts';
import { BatchExpiries } from './batch-expiries.ts';
import { BatchLoads, type SlowReads, type WantedKey } from './batch-loads.ts';

/** A part of a check takes no further key once it has this size. */
const PART_BYTES = 1024 * 1024;
const NO_ITEMS: readonly Buffer[] = [Buffer.alloc(0)];

interface Load extends WantedKey {
  readonly record: BatchRecord;
  /** An entry may leave the overlay while an older copy is being read, so it is looked up first. */
  readonly logged: LoggedObject | undefined;
}

interface ReadOptions {
  readonly keyspace: Keyspace;
  readonly term: number;
  readonly overlay: Overlay;
  /** See LoadOptions. */
  readonly slowReads: SlowReads | undefined;
}

export class BatchReads implements Reads {
  highestPosition = 0;
  /** The position of the last unapplied entry from which the batch has read an object, or 0. */
  overlayPosition = 0;
  /** Whether the local copies of all keys count (raft/majority.ts). */
  isTrusted = true;
  /** Whether a local copy could not be read. It stands as a missing key until the check. */
  hasUnreadable = false;
  /** The local write that must be durable before anybody learns what the batch has read. */
  sequence = 0;
  bytes = 0;
  /** Whether the batch has waited for keys on disk. */
  hasLoaded = false;
  readonly expiries: BatchExpiries;
  readonly heads = new HeadCache();
  readonly records = new Map<string, BatchRecord>();
  readonly context: ReplicationContext;
  readonly keyspace: Keyspace;
  readonly #options: ReadOptions;
  #unchecked: BatchRecord[] = [];
  /** The records whose local copies were tentative. See TentativePuts.whenSettled(). */
  #tentative: { record: BatchRecord; settling: Promise<readonly Buffer[]> }[] | undefined;
  /** Undefined until the batch has to wait for a read. */
  #loads: BatchLoads<Load> | undefined;
  /** The monotonic time since which the batch has waited in whenDurable(). */
  #syncingSinceMs = Number.POSITIVE_INFINITY;

  constructor(context: ReplicationContext, options: ReadOptions) {
    this.context = context;
    this.expiries = new BatchExpiries(context);
    this.keyspace = options.keyspace;
    this.#options = options;
  }

  /** The monotonic time since which the batch has waited for the disk without progress. */
  get waitingSinceMs(): number {
    return Math.min(this.#loads?.waitingSinceMs ?? Number.POSITIVE_INFINITY, this.#syncingSinceMs);
  }

  get isAwaitingSync(): boolean {
    return Number.isFinite(this.#syncingSinceMs);
  }

  get hasUnchecked(): boolean {
    return this.#unchecked.length > 0;
  }

  get unchecked(): readonly BatchRecord[] {
    return this.#unchecked;
  }

  get hasTentative(): boolean {
    return this.#tentative !== undefined;
  }

  get isLoading(): boolean {
    return this.#loads?.isPending === true;
  }

  /** Whether a crash of this node cannot undo a plain write that the batch has read. */
  get isDurable(): boolean {
    if (this.keyspace.durability !== 'fsync') return true;
    return this.sequence <= this.context.engine.durableSequence();
  }

  nowMs(): number {
    return this.context.view.wallMs();
  }

  mayCache(record: BatchRecord): boolean {
    return this.isTrusted && this.isOwnWrite(record);
  }

  purgedTimeOf(record: BatchRecord): number {
    return this.context.watermarks.coveredTime(record);
  }

  erasedTimeOf({ at }: BatchRecord, positions: Pick<WriteTimes, 'timeOf'>): number {
    return this.context.replica.guard.erasedTimeOf(this.keyspace, at, positions);
  }

  flushedPositionIn(_slot: Slot): number {
    return positionIn(this.context.watermarks.keyspaceWatermarkOf(this.keyspace.number));
  }

  read(record: BatchRecord, key: Buffer): void {
    assert(record.state === 'unread', 'a batch reads a key once');
    const { name } = record;
    const logged = this.#options.overlay.find(name);
    const peeked = peekSpan(this.context, record, key);
    record.state = 'loading';
    const copy =
      peeked === 'on-disk'
        ? this.#openLoads().read({ at: record.at, name, record, logged })
        : peeked;
    if (copy !== 'loading') this.#complete(record, copy, logged);
    else this.#watchPuts(record);
  }

  /** A copy from disk may be that of the start or of the end of its read, so both call this. */
  #watchPuts(record: BatchRecord): void {
    const { tentative } = this.context.replica;
    if (record.isPage || !tentative.mayHaveSlot(record)) return;
    const settling = tentative.whenSettled(record.at);
    if (settling !== undefined) (this.#tentative ??= []).push({ record, settling });
  }

  /** Waits for the tentative puts that the batch has read. Returns whether a value has changed. */
  async settlePuts(): Promise<boolean> {
    const tentative = this.#tentative ?? [];
    let hasChanged = false;
    this.#tentative = undefined;
    for (const { record, settling } of tentative) {
      for (const object of await settling) {
        if (!this.#merge(record, object)) continue;
        hasChanged = true;
        // The followers have judged by the expiry of the first attempt whether to mark the key.
        const expiresAt = latestOf(record.object ?? EMPTY_OBJECT)?.expiresAt ?? 0;
        if (needsExpiryMark(expiresAt, this.nowMs()))
          this.#unchecked = appendTo(this.#unchecked, record);
      }
    }
    return hasChanged;
  }

  adopt(record: BatchRecord, object: StoredObject, bytes: number): void {
    assert(record.state !== 'read', 'only a check changes what a batch has read');
    record.state = 'read';
    record.readBytes = bytes;
    this.bytes += record.keyLength + bytes;
    this.#notePosition(positionIn(this.context.watermarks.watermarkOf(record)));
    this.#set(record, object);
  }

  waitFor(work: Promise<unknown>): void {
    this.#openLoads().waitFor(work);
  }

  /** Resolves when `isDurable` holds, or with false if the disk has failed. */
  async whenDurable(): Promise<boolean> {
    const { clock, engine } = this.context;
    this.#syncingSinceMs = clock.monotonicMs();
    const isDurable = await engine.whenDurable(this.sequence).then(
      () => true,
      () => false,
    );
    this.#syncingSinceMs = Number.POSITIVE_INFINITY;
    return isDurable;
  }

  load(bytesMax: number): Promise<void> {
    this.hasLoaded = true;
    return this.#openLoads().finish(() => this.bytes <= bytesMax);
  }

  #openLoads(): BatchLoads<Load> {
    this.#loads ??= new BatchLoads<Load>(this.context, {
      slowReads: this.#options.slowReads,
      onCopy: ({ logged, record }, copy) => {
        if (this.bytes <= commandLimits().heldBytesMax) this.#complete(record, copy, logged);
        else record.state = 'unread';
      },
      onDropped: ({ record }) => {
        record.state = 'unread';
      },
    });
    return this.#loads;
  }

  #complete(record: BatchRecord, copy: Copy | StoredSpan, logged: LoggedObject | undefined): void {
    const { rebuild, replica } = this.context;
    const isUnreadable = copy === 'unreadable';
    const stored = isUnreadable ? undefined : copy;
    const isSpan = stored instanceof StoredSpan;
    const bytes = isSpan ? stored.length : (stored?.value.length ?? 0);
    let object: StoredObject;
    if (isSpan) object = decodeObjectCopy(stored);
    else object = isUnreadable ? EMPTY_OBJECT : replica.objectOf(record, stored?.value);
    const isTrusted = !isUnreadable && !rebuild.isRebuilding(record);
    this.isTrusted &&= isTrusted;
    this.hasUnreadable ||= isUnreadable;
    if (hasPlainWrite(object)) {
      this.sequence = Math.max(this.sequence, stored?.sequence ?? 0);
      this.#watchPuts(record);
    }
    if (logged !== undefined) {
      object = mergeCopies(this.keyspace, logged.object, object);
      this.overlayPosition = Math.max(this.overlayPosition, logged.position);
    }
    this.adopt(record, object, Math.max(bytes, logged?.bytes ?? 0));
    if (!isTrusted || !this.isOwnWrite(record)) this.#unchecked = appendTo(this.#unchecked, record);
  }

  #set(record: BatchRecord, object: StoredObject): void {
    record.object = object;
    this.expiries.add(record);
    this.#notePosition(positionIn(object.context));
    // In a linearizable keyspace, a later write must also get a greater timestamp.
    if (this.keyspace.isLinearizable) this.#notePosition(latestOf(object)?.time ?? 0);
  }

  #notePosition(position: number): void {
    if (position > this.highestPosition) this.highestPosition = position;
  }

  /** Whether this leader wrote the record's object, and nobody else can have replaced it. */
  isOwnWrite({ isPage, object }: BatchRecord): boolean {
    const sibling = object?.siblings[0];
    if (sibling?.dot.actor !== LOG || !(this.keyspace.isLinearizable || isPage)) return false;
    return termOf(sibling.dot.counter) === this.#options.term;
  }

  /** Returns the items of a check for the keys that were read since the last call. */
  takeUnchecked(): readonly Buffer[] {
    const parts = this.encodeUnchecked();
    if (this.hasUnchecked) this.#unchecked = [];
    return parts;
  }

  /** Makes the next check include all keys that the batch has read. Pages keep their state. */
  checkKeysAgain(): void {
    const keys = [...this.records.values()].filter((each) => !each.isPage && each.state === 'read');
    this.#unchecked = [...new Set([...this.#unchecked, ...keys])];
  }

  /** Like takeUnchecked(), but the keys remain unchecked. */
  encodeUnchecked(): readonly Buffer[] {
    if (!this.hasUnchecked) return NO_ITEMS;
    const parts: Buffer[] = [];
    let w = new ByteWriter(64 * Math.min(this.#unchecked.length, 1024));
    for (const record of this.#unchecked) {
      if (w.length >= PART_BYTES) {
        parts.push(w.view());
        w = new ByteWriter();
      }
      record.writeItem(w, (record.object as StoredObject).context, writeVector);
    }
    return appendTo(parts, w.view());
  }

  /** Merges the objects that followers have reported. Returns whether any value has changed. */
  learn(newer: readonly Buffer[]): boolean {
    let hasChanged = false;
    for (const items of newer) {
      for (const reader = new ItemReader(this.keyspace.number, items); reader.next();) {
        const key = reader.key.view();
        const record = this.records.get(nameOfSlotKey({ slot: reader.key.slot, key }));
        const encoded = reader.value.view();
        if (record === undefined || !this.#merge(record, encoded)) continue;
        hasChanged = true;
        void this.#repair(record.at, encoded);
      }
    }
    return hasChanged;
  }

  /** Returns whether the value of the record has changed. */
  #merge(record: BatchRecord, encoded: Buffer): boolean {
    if (record.object === undefined) return false;
    const theirs = decodeObject(encoded);
    const object = mergeCopies(this.keyspace, record.object, theirs);
    this.#notePosition(positionIn(theirs.context));
    if (haveSameValues(record.object, object)) return false;
    this.bytes += encoded.length;
    record.readBytes = Math.max(record.readBytes, encoded.length);
    this.#set(record, object);
    return true;
  }

  /** Updates the local copy, so that the next batch need not run twice. That may fail. */
  async #repair(at: KeyAt, encoded: Buffer): Promise<void> {
    const { replica, view } = this.context;
    try {
      // The copy comes from a member of the group, which has waited for its tentative put.
      await replica.merge(this.keyspace, at, encoded, { source: view.self });
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
    }
  }
}

function hasPlainWrite({ siblings }: StoredObject): boolean {
  for (const { dot } of siblings) if (dot.actor !== LOG) return true;
  return false;
}

/** Whether a merge has at most extended the context, as a follower's later watermark does. */
function haveSameValues(before: StoredObject, after: StoredObject): boolean {
  if (before === after) return true;
  if (isMerged(after) || before.siblings.length !== after.siblings.length) return false;
  return before.siblings.every(({ dot }, index) => isSameDot(dot, after.siblings[index]!.dot));
}
