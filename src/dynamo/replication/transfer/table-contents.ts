// What the jobs of a transfer must know about objects. They run on the job thread, so their rules
// and results are plain data.

import { ByteReader, ByteSpan } from '../../../base/bytes.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { TABLE_KEY_PREFIX_BYTES } from '../../../parts/storage/engine.ts';
import { type Actor, compareDots, type Dot, isSameDot, nodeNumberOf } from '../../causality/dot.ts';
import type { HybridTime } from '../../causality/hybrid-clock.ts';
import { mergeLinearizable } from '../../causality/linearizable-merge.ts';
import { decodeObject, encodeObject, readVersion } from '../../causality/object-format.ts';
import { isReplacedBy, PlainObject } from '../../causality/plain-object.ts';
import { deadFrom } from '../../causality/siblings.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import { mergeStored } from '../../crdt/active-merge.ts';
import {
  marksOfKey,
  marksOfObject,
  mayHaveExpiringFields,
  PAGE_MARK,
} from '../../local-data/entry-marks.ts';
import { DigestSum } from '../../protocol/key-digest.ts';
import type { SlotWatermark } from '../../protocol/messages/purge-messages.ts';
import { expiryBucketOf, NO_BUCKET, roundToBucket } from '../replica/expiry/expiry-buckets.ts';

const NEVER = Number.POSITIVE_INFINITY;

export interface SendRules {
  readonly watermarks: readonly SlotWatermark[];
  readonly isLinearizable: boolean;
}

/**
 * Returns a function that merges an object into the absent key of the receiver, as the receiver
 * would. It points `object` at the result, or returns false if the watermark covers any of the
 * object's values or elements. They are obsolete if the key is absent, but may be live if the
 * receiver has the key, which the result would then erase. The comparison that follows a transfer
 * brings the rest of such an object.
 */
export function mergeWithAbsent({ isLinearizable, watermarks }: SendRules) {
  const bySlot = new Map(watermarks.map(({ slot, watermark }) => [slot as number, watermark]));
  const merge = isLinearizable ? mergeLinearizable : mergeStored;
  const absent = new PlainObject();
  const plain = new PlainObject();
  let lastSlot = -1;
  let isAbsentPlain = false;
  return (tableKey: Buffer, object: ByteSpan): boolean => {
    const slot = slotOf(tableKey);
    const context = bySlot.get(slot);
    if (context === undefined) return true;
    if (slot !== lastSlot) isAbsentPlain = absent.readAbsent(context);
    lastSlot = slot;
    const isPlain = isAbsentPlain && plain.readAnyType(object.bytes, object.from, object.length);
    if (isPlain && isReplacedBy(absent, plain)) return true;
    const theirs = decodeObject(object.view());
    const merged = merge({ context, siblings: [] }, theirs);
    if (merged.siblings.length === 0 || !hasAllValues(merged, theirs)) return false;
    if (merged !== theirs) object.pointAt(encodeObject(merged));
    return true;
  };
}

function hasAllValues(merged: StoredObject, { siblings }: StoredObject): boolean {
  return siblings.every(({ dot, table, value }) => {
    const kept = merged.siblings.find((each) => isSameDot(each.dot, dot));
    return kept !== undefined && kept.table === table && kept.value.equals(value);
  });
}

export interface ReceiveRules {
  readonly digestSeed: number;
  /** The number of the receiving node. */
  readonly nodeNumber: number;
}

/** The sums over the objects of one slot. */
export interface SlotContents {
  readonly slot: Slot;
  /** The live keys, and the two halves of the digest. */
  count: number;
  high: number;
  low: number;
  /** The objects that are deleted or expire, and the time at which the first is dead. */
  dyingCount: number;
  deadFromMs: number;
  /** The bucket of each key that has an expiry (expiry-buckets.ts). */
  readonly expiries: number[];
  /** Whether the slot has pages, and hashes with expiring fields (entry-marks.ts). */
  marks: number;
}

export interface TableContents {
  readonly slots: readonly SlotContents[];
  /** The time of the latest write. */
  readonly time: HybridTime;
  /** The latest dot of the receiving node in any context. */
  readonly ownDot: Dot | undefined;
}

/** Sums up what the replica would have noted if it had stored the objects one by one. */
export class ContentsCounter {
  readonly #rules: ReceiveRules;
  readonly #slots = new Map<number, SlotContents>();
  readonly #plain = new PlainObject();
  readonly #key = new ByteSpan();
  readonly #object = new ByteSpan();
  readonly #digest = new DigestSum();
  #time: HybridTime = 0;
  #ownDot: Dot | undefined;

  constructor(rules: ReceiveRules) {
    this.#rules = rules;
  }

  get contents(): TableContents {
    return { slots: [...this.#slots.values()], time: this.#time, ownDot: this.#ownDot };
  }

  /** With `isPrefix`, `object` is only the version of an object. Throws BAD_BYTES. */
  add(tableKey: Buffer, object: Buffer, isPrefix: boolean): void {
    const sums = this.#sumsOf(slotOf(tableKey) as Slot);
    const plain = this.#plain;
    const isPlain =
      !isPrefix && plain.readAnyType(object, 0, object.length) && !mayHaveExpiringFields(plain);
    const deadFromMs = isPlain ? this.#notePlain(sums) : this.#noteVersion(sums, object);
    const keyMarks = marksOfKey(sums.slot, tableKey, TABLE_KEY_PREFIX_BYTES);
    this.#object.pointAt(object);
    sums.marks |= keyMarks | (isPlain ? 0 : marksOfObject(this.#object, isPrefix));
    if (deadFromMs > 0 && keyMarks !== PAGE_MARK) sums.count += 1;
    if (deadFromMs !== NEVER) sums.dyingCount += 1;
    sums.deadFromMs = Math.min(sums.deadFromMs, deadFromMs);
    this.#key.pointAt(tableKey, TABLE_KEY_PREFIX_BYTES, tableKey.length - TABLE_KEY_PREFIX_BYTES);
    this.#digest.begin(this.#rules.digestSeed, tableKey[0] as KeyspaceNumber, this.#key);
    this.#digest.add(object, 0);
    sums.high ^= this.#digest.high;
    sums.low ^= this.#digest.low;
  }

  #sumsOf(slot: Slot): SlotContents {
    let sums = this.#slots.get(slot);
    if (sums === undefined) {
      sums = {
        slot,
        count: 0,
        high: 0,
        low: 0,
        dyingCount: 0,
        deadFromMs: NEVER,
        expiries: [],
        marks: 0,
      };
      this.#slots.set(slot, sums);
    }
    return sums;
  }

  /** Notes the time, the context and the expiry of the plain object, and returns its deadFrom(). */
  #notePlain(sums: SlotContents): number {
    const { actors, counters, entryCount, expiresAt, isTombstone, time } = this.#plain;
    this.#time = Math.max(this.#time, time);
    for (let at = 0; at < entryCount; at++) this.#noteDot(actors[at] as Actor, counters[at]!);
    const deadFromMs = isTombstone ? 0 : expiresAt || NEVER;
    noteExpiry(sums, roundToBucket(deadFromMs, time));
    return deadFromMs;
  }

  #noteVersion(sums: SlotContents, object: Buffer): number {
    const version = readVersion(new ByteReader(object));
    for (const { time } of version.siblings) this.#time = Math.max(this.#time, time);
    for (const { actor, counter } of version.context) this.#noteDot(actor, counter);
    noteExpiry(sums, expiryBucketOf(version));
    return deadFrom(version);
  }

  #noteDot(actor: Actor, counter: number): void {
    if (nodeNumberOf(actor) !== this.#rules.nodeNumber) return;
    const dot = { actor, counter };
    if (this.#ownDot === undefined || compareDots(dot, this.#ownDot) > 0) this.#ownDot = dot;
  }
}

function noteExpiry({ expiries }: SlotContents, bucket: number): void {
  if (bucket !== NO_BUCKET) expiries.push(bucket);
}

function slotOf(tableKey: Buffer): number {
  return ((tableKey[1] as number) << 8) | (tableKey[2] as number);
}
