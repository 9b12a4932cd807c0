// Purge watermarks, which allow tombstones to be erased without a grace period. The purge watermark
// of a slot is a version vector with which a replica claims:
//
//   "I have every write of this slot that the watermark covers, or it is obsolete."
//
// In every merge, an absent key therefore represents an object that has the watermark as its
// context and no siblings. If a stale replica, a late message or a hint delivers an old copy of the
// key, the copy is recognized as superseded, even though no node remembers the superseding write. A
// tombstone covered by the watermark carries no more information than an absent key, so it may be
// erased. The same applies to expired values.
//
// A purge (purge.ts) raises the watermark: each primary of the slot reports its last
// dot, and then the primaries' copies are compared and, if necessary, synchronized. After that, all
// primaries have every write up to the reported dots. Earlier incarnations of a primary cannot
// write again, and at least one primary has each of their acknowledged writes, so the watermark
// covers these incarnations completely.
//
// Based on Gonçalves, Almeida, Baquero, Fonte: "DottedDB: Anti-Entropy without Merkle Trees,
// Deletes without Tombstones" (SRDS 2017). The paper's per-node clock is applied here per slot.
//
// Invariants: the context of a key that exists covers every write under the watermark that any
// primary knew when the watermark was raised. Watermarks only grow, except in lower().

import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import type { Entry } from '../../../parts/storage/engine.ts';
import { nodeNumberOf } from '../../causality/dot.ts';
import type { HybridTime } from '../../causality/hybrid-clock.ts';
import { decodeObject } from '../../causality/object-format.ts';
import { EMPTY_OBJECT } from '../../causality/siblings.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import { readVector, writeVector } from '../../causality/vector-format.ts';
import { EMPTY_VECTOR, mergeVectors, type VersionVector } from '../../causality/version-vector.ts';
import type {
  NodeEngine,
  RecordKey,
  RecordPut,
  RecordRemoval,
} from '../../local-data/node-engine.ts';
import type { SlotAt } from '../../protocol/addressing.ts';
import { PURGE_KEYSPACE } from '../../protocol/keyspace.ts';
import type { SlotWatermark } from '../../protocol/messages/purge-messages.ts';

/**
 * This node's watermarks, stored in the engine and cached in memory for reads of absent keys. A
 * watermark takes effect only once it is durable, because data that it hides must stay hidden after
 * a crash.
 *
 * Purges raise the watermarks of single slots. A flush raises the watermark of a whole
 * keyspace, which covers all members. When that watermark is applied to a slot, the entries of the
 * slot's bystanders (see BystandersOf) are omitted.
 */
export class PurgeWatermarks {
  readonly #engine: NodeEngine;
  readonly #bystandersOf: BystandersOf;
  /** The object that an absent key represents, indexed by keyspace and then by slot. */
  readonly #objects: (StoredObject | undefined)[][] = [];
  /** The watermarks of slots and of keyspaces as written to the engine, durable or not. */
  readonly #slotWatermarks: (Map<Slot, VersionVector> | undefined)[] = [];
  readonly #keyspaceWatermarks: (VersionVector | undefined)[] = [];
  /** The durable keyspace watermarks. */
  readonly #inEffect: (VersionVector | undefined)[] = [];
  readonly #unreadable: ReadonlySet<Slot>;
  /** The latest timestamp of any write before this process started. */
  readonly #startTime: HybridTime;
  /** The latest timestamp passed to raise() since startup, indexed by keyspace and then by slot. */
  readonly #raiseTimes: (Float64Array | undefined)[] = [];
  #lastCover = EMPTY_OBJECT;

  /** `unreadable` lists the slots whose watermark records could not be loaded. */
  constructor(engine: NodeEngine, bystandersOf: BystandersOf, unreadable: ReadonlySet<Slot>) {
    this.#engine = engine;
    this.#bystandersOf = bystandersOf;
    this.#unreadable = unreadable;
    this.#startTime = engine.newestTime();
  }

  /** Returns the object that an absent key of the slot represents. */
  objectAt({ keyspace, slot }: SlotAt): StoredObject {
    return this.#objects[keyspace]?.[slot] ?? EMPTY_OBJECT;
  }

  /** Decodes a stored copy. For an absent key, returns the object that the watermark implies. */
  objectOf(at: SlotAt, stored: Buffer | undefined): StoredObject {
    return stored === undefined ? this.objectAt(at) : decodeObject(stored);
  }

  /** Returns objectAt() of each slot that has a watermark, unaffected by later changes. */
  copyObjects(keyspace: KeyspaceNumber): readonly (StoredObject | undefined)[] {
    return this.#objects[keyspace]?.slice() ?? [];
  }

  watermarkOf(at: SlotAt): VersionVector {
    return this.objectAt(at).context;
  }

  /** Returns an upper bound for the timestamps of the writes that the slot's watermark covers. */
  coveredTime(at: SlotAt): HybridTime {
    if (this.objectAt(at) === EMPTY_OBJECT) return 0;
    return this.#raiseTimes[at.keyspace]?.[at.slot] ?? this.#startTime;
  }

  #raiseTimesOf(keyspace: KeyspaceNumber): Float64Array {
    return (this.#raiseTimes[keyspace] ??= new Float64Array(SLOT_COUNT).fill(this.#startTime));
  }

  /**
   * Returns the watermark that purges have set for the slot, durable or not, or undefined if
   * there is none.
   */
  slotWatermarkOf({ keyspace, slot }: SlotAt): VersionVector | undefined {
    return this.#slotWatermarks[keyspace]?.get(slot);
  }

  /**
   * Returns the watermarks that purges have set for the given slots, in ascending slot order.
   */
  slotWatermarksIn(keyspace: KeyspaceNumber, slots: SlotSet): SlotWatermark[] {
    const known = this.#slotsOf(keyspace);
    const fewer = slots.size < known.size ? [...slots] : [...known.keys()].sort((a, b) => a - b);
    return fewer.flatMap((slot) => {
      const watermark = known.get(slot);
      return watermark !== undefined && slots.has(slot) ? [{ slot, watermark }] : [];
    });
  }

  #slotsOf(keyspace: KeyspaceNumber): Map<Slot, VersionVector> {
    return (this.#slotWatermarks[keyspace] ??= new Map());
  }

  /** Returns the watermark that flushes have set for the whole keyspace, durable or not. */
  keyspaceWatermarkOf(keyspace: KeyspaceNumber): VersionVector {
    return this.#keyspaceWatermarks[keyspace] ?? EMPTY_VECTOR;
  }

  /** Loads a watermark that was stored in the engine before this process started. */
  load(at: SlotAt, watermark: VersionVector): void {
    this.#slotsOf(at.keyspace).set(at.slot, watermark);
    this.#cover(at, watermark);
  }

  loadKeyspace(keyspace: KeyspaceNumber, watermark: VersionVector): void {
    this.#keyspaceWatermarks[keyspace] = watermark;
    this.#coverKeyspace(keyspace, watermark);
  }

  /**
   * Resolves when each slot has a durable watermark that covers the given watermark. `time` must be
   * at least the timestamp of every covered write. The engine stores `time`, because later writes
   * need later timestamps. Rejects with the errors of Engine.write.
   */
  async raise(
    keyspace: KeyspaceNumber,
    slots: readonly SlotWatermark[],
    time: HybridTime,
  ): Promise<void> {
    if (slots.length === 0) return;
    const known = this.#slotsOf(keyspace);
    const raised = slots.map(({ slot, watermark }) => {
      return {
        keyspace,
        slot,
        watermark: mergeVectors(known.get(slot) ?? EMPTY_VECTOR, watermark),
      };
    });
    const changes = raised.map((at) => watermarkPut(at, at.watermark, !known.has(at.slot)));
    const { durable } = this.#engine.write(changes, time, 'drop');
    const times = this.#raiseTimesOf(keyspace);
    for (const { slot, watermark } of raised) {
      known.set(slot, watermark);
      times[slot] = Math.max(times[slot] as number, time);
    }
    await durable;
    // During the wait a watermark may have been lowered, or raised again.
    for (const at of raised) if (known.get(at.slot) === at.watermark) this.#cover(at, at.watermark);
  }

  /** Like raise(), but for all slots of a keyspace. */
  async raiseKeyspace(
    keyspace: KeyspaceNumber,
    by: VersionVector,
    time: HybridTime,
  ): Promise<void> {
    const before = this.#keyspaceWatermarks[keyspace];
    const watermark = mergeVectors(before ?? EMPTY_VECTOR, by);
    const change = keyspaceWatermarkPut(keyspace, watermark, before === undefined);
    const { durable } = this.#engine.write([change], time, 'drop');
    this.#keyspaceWatermarks[keyspace] = watermark;
    this.#raiseTimes[keyspace] = this.#raiseTimesOf(keyspace).map((each) => Math.max(each, time));
    await durable;
    this.#coverKeyspace(keyspace, watermark);
  }

  /** Applies the keyspace's flush watermark to slots that this node has gained. */
  coverGained(keyspace: KeyspaceNumber, gained: SlotSet): void {
    const watermark = this.#inEffect[keyspace];
    if (watermark !== undefined) this.#coverKeyspace(keyspace, watermark, gained);
  }

  /**
   * Resets the watermark of a slot whose data was dropped to the keyspace's flush watermark. A
   * record that could not be loaded is also removed, because if it became readable at a later
   * start, it would declare all dropped keys obsolete.
   */
  lower(at: SlotAt): void {
    const { keyspace, slot } = at;
    const isKnown = this.slotWatermarkOf(at) !== undefined;
    if (!isKnown && !this.#unreadable.has(slot)) return;
    // Only decrement the entry count for a known record, because a count that is too low would hide
    // the slot's other records (readable-entries.ts).
    this.#engine.write([{ ...watermarkRemoval(at), growth: isKnown ? -1 : 0 }], 0, 'drop');
    if (!isKnown) return;
    this.#slotsOf(keyspace).delete(slot);
    put(this.#objects, at, undefined);
    const whole = this.#keyspaceWatermarks[keyspace];
    const bystanders = this.#bystandersOf(at);
    if (whole !== undefined && bystanders !== undefined)
      this.#cover(at, without(whole, bystanders));
  }

  /** Returns the records of all watermarks, so that they can be rewritten. */
  records(): RecordPut[] {
    const puts: RecordPut[] = [];
    for (const number of this.#slotWatermarks.keys()) {
      const keyspace = number as KeyspaceNumber;
      for (const { slot, watermark } of this.slotWatermarksIn(keyspace, SlotSet.ALL)) {
        puts.push(watermarkPut({ keyspace, slot }, watermark, true));
      }
    }
    for (const [keyspace, watermark] of this.#keyspaceWatermarks.entries()) {
      if (watermark === undefined) continue;
      puts.push(keyspaceWatermarkPut(keyspace as KeyspaceNumber, watermark, true));
    }
    return puts;
  }

  #coverKeyspace(keyspace: KeyspaceNumber, watermark: VersionVector, slots = SlotSet.ALL): void {
    this.#inEffect[keyspace] = watermark;
    const parts = new Map<readonly number[], StoredObject>();
    let last: Record<'before' | 'part' | 'after', StoredObject> | undefined;
    for (const slot of slots) {
      const at = { keyspace, slot };
      const bystanders = this.#bystandersOf(at);
      if (bystanders === undefined) continue;
      let part = parts.get(bystanders);
      if (part === undefined) {
        part = { context: without(watermark, bystanders), siblings: [] };
        parts.set(bystanders, part);
      }
      // Most slots have no watermark or that of an earlier flush, and share one object.
      const before = this.objectAt(at);
      if (before === EMPTY_OBJECT) {
        if (part.context.length > 0) put(this.#objects, at, part);
      } else if (last?.before === before && last.part === part) {
        put(this.#objects, at, last.after);
      } else {
        this.#cover(at, part.context);
        last = { before, part, after: this.objectAt(at) };
      }
    }
  }

  #cover(at: SlotAt, watermark: VersionVector): void {
    const before = this.watermarkOf(at);
    const context = mergeVectors(before, watermark);
    if (context === before) return;
    // The slots of a purge share one watermark object.
    if (this.#lastCover.context !== context) this.#lastCover = { context, siblings: [] };
    put(this.#objects, at, this.#lastCover);
  }
}

/**
 * Returns the node numbers of a slot's bystanders: members that cannot have written to the slot
 * because they are neither its primaries nor its fallback coordinators. Members that this node does
 * not know yet are not bystanders. Returns undefined if this node is not a replica of the slot.
 * Slots with the same nodes share one list.
 */
export type BystandersOf = (at: SlotAt) => readonly number[] | undefined;

function without(watermark: VersionVector, bystanders: readonly number[]): VersionVector {
  return watermark.filter(({ actor }) => !bystanders.includes(nodeNumberOf(actor)));
}

function put<T>(table: (T | undefined)[][], { keyspace, slot }: SlotAt, value: T): void {
  const slots = (table[keyspace] ??= new Array<T | undefined>(SLOT_COUNT));
  slots[slot] = value;
}

// The types of purge records in the engine. Each record exists only for the slots that need it.
//
//   keyspace 255, slot;   key: 00 | u8 keyspace   value: vector          watermark of the slot
//                         key: 01 | u8 keyspace   value: varint sinceMs  the slot has dead data
//   keyspace 255, slot 0; key: 02 | u8 keyspace   value: vector          watermark of all slots
//
// The second record type, the flag, is written in the same batch as a slot's first tombstone or
// expiring value. After a restart, the node therefore knows which slots to examine without reading
// any key. The flag is removed when the slot has had no such data for a while.
const WATERMARK = 0;
const FLAG = 1;
const KEYSPACE_WATERMARK = 2;
/** The record type used by rebuild-state.ts, which shares this keyspace, as does consensus/. */
export const REBUILT = 3;

export type PurgeRecord =
  | (SlotAt & { readonly kind: 'watermark'; readonly watermark: VersionVector })
  | (SlotAt & { readonly kind: 'flag'; readonly sinceMs: number })
  | (SlotAt & { readonly kind: 'keyspace-watermark'; readonly watermark: VersionVector });

export function watermarkPut(at: SlotAt, watermark: VersionVector, isFirst: boolean): RecordPut {
  return vectorPut(keyOf(WATERMARK, at), watermark, isFirst);
}

/**
 * Builds the record of a keyspace watermark, which makes the same claim for all members that a slot
 * watermark makes for the slot's primaries.
 */
export function keyspaceWatermarkPut(
  keyspace: KeyspaceNumber,
  watermark: VersionVector,
  isFirst: boolean,
): RecordPut {
  return vectorPut(keyOf(KEYSPACE_WATERMARK, { keyspace, slot: 0 as Slot }), watermark, isFirst);
}

function vectorPut(at: RecordKey, watermark: VersionVector, isFirst: boolean): RecordPut {
  // The encoded bytes are not cached with the watermark, because each cached buffer would keep a
  // buffer pool of 64 KiB in memory.
  const w = new ByteWriter(64);
  writeVector(w, watermark);
  const { keyspace, slot, key } = at;
  return { kind: 'put', keyspace, slot, key, value: w.view(), growth: isFirst ? 1 : 0 };
}

export function watermarkRemoval(at: SlotAt): RecordRemoval {
  return { ...keyOf(WATERMARK, at), kind: 'removal', growth: -1 };
}

/**
 * Builds the record that flags a slot as having dead data. `sinceMs` is the wall clock of this node
 * in milliseconds since 1970.
 */
export function flagPut(at: SlotAt, sinceMs: number): RecordPut {
  const w = new ByteWriter(8);
  w.varint(sinceMs);
  return { ...keyOf(FLAG, at), kind: 'put', value: w.view(), growth: 1 };
}

export function flagRemoval(at: SlotAt): RecordRemoval {
  return { ...keyOf(FLAG, at), kind: 'removal', growth: -1 };
}

/** Decodes a purge record. Returns undefined for other record types. Throws BAD_BYTES. */
export function readPurgeRecord({ slot, key, value }: Entry): PurgeRecord | undefined {
  const r = new ByteReader(key);
  const kind = r.u8();
  if (kind >= REBUILT) return undefined;
  const keyspace = r.u8() as KeyspaceNumber;
  r.end();
  const v = new ByteReader(value);
  if (kind === WATERMARK) return { kind: 'watermark', keyspace, slot, watermark: readVector(v) };
  if (kind === KEYSPACE_WATERMARK) {
    return { kind: 'keyspace-watermark', keyspace, slot, watermark: readVector(v) };
  }
  return { kind: 'flag', keyspace, slot, sinceMs: v.varint() };
}

function keyOf(kind: number, { keyspace, slot }: SlotAt): RecordKey {
  return { keyspace: PURGE_KEYSPACE, slot, key: Buffer.from([kind, keyspace]) };
}
