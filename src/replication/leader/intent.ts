// An intent describes the writes of a transaction. It is sent to the slot's leader, which stores it
// before changing any key. Each slot has one reserved key for its intent, and the value of that key
// is written as already expired. As a result clients never see the key, key counts exclude it, and
// purging removes it once all primaries have it.
//
//   intent  u8 format, 1 │ varint hybrid time │ items
//   items   varint count │ (bytes key │ vector context │ change)*
//   change  u8: 0 none │ 1 put: varint expiry, 0 never │ bytes value │ 2 delete
//
// An item that names the intent key itself and has no change marks a transaction that has already
// written other keys: the intent's items are the remaining writes. This marker occurs only in
// keyspaces that are not linearizable.

import { ByteReader, ByteWriter, badBytes } from '../../base/bytes.ts';
import { SLOT_COUNT, type Slot } from '../../base/ids.ts';
import { isSeen } from '../../causality/counter.ts';
import type { Dot } from '../../causality/dot.ts';
import type { HybridTime } from '../../causality/hybrid-clock.ts';
import { isLive, latestOf } from '../../causality/siblings.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import { covers, EMPTY_VECTOR } from '../../causality/version-vector.ts';
import { readItems, writeItems } from '../../protocol/field-codec.ts';
import type { TransactionItem } from '../../protocol/request.ts';
import { bytesWithCrc, CLOSING_BRACE, slotOf } from '../../ring/slot.ts';
import { isUnchanged } from '../replica/change.ts';

/** The expiry time of intent values, which is earlier than any write. */
export const INTENT_EXPIRY = 1;

const FORMAT = 1;
const KEY_PREFIX = '\0kvorum:intent:';

export interface Intent {
  /** The timestamp of all writes of the transaction. */
  readonly time: HybridTime;
  readonly items: readonly TransactionItem[];
}

/**
 * Whether all objects are unchanged since the transaction read them. `objects` is in the order of
 * `items`.
 */
export function areUnchangedSinceRead(
  objects: readonly StoredObject[],
  items: readonly TransactionItem[],
): boolean {
  return items.every(({ context }, index) => isUnchanged(objects[index] as StoredObject, context));
}

/**
 * Like areUnchangedSinceRead(), for a transaction that was validated before its intent was stored.
 * Ignores purge rounds since then, because they must not prevent the transaction from completing.
 */
export function haveNoOtherWrites(
  objects: readonly StoredObject[],
  items: readonly TransactionItem[],
): boolean {
  return items.every(({ context }, index) => {
    return (objects[index] as StoredObject).siblings.every((each) => isSeen(each, context));
  });
}

/** The state of an intent as found by a slot's new leader. */
export interface RemainingWrites {
  /** Whether all keys have the transaction's writes or later writes. */
  readonly isDone: boolean;
  /**
   * The changes that complete the transaction, in item order. Undefined if the transaction has not
   * started and never will, because of a conflicting write.
   */
  readonly changes: readonly TransactionItem['change'][] | undefined;
}

/**
 * Compares the keys with an intent, in a slot that only its leaders write to. `intentDot` is the
 * dot of the intent. The intent's author wrote the keys next, unless it failed first, so a copy
 * that covers a later write by that author has seen the transaction. Such a copy may have been
 * replicated on its own, in which case the other keys must be written too.
 */
export function findRemainingWrites(
  { items, intentDot }: { readonly items: readonly TransactionItem[]; readonly intentDot: Dot },
  objects: readonly StoredObject[],
  nowMs: number,
): RemainingWrites {
  const next = { actor: intentDot.actor, counter: intentDot.counter + 1 };
  const written = items.flatMap(({ change }, index) => {
    return change === undefined ? [] : [covers((objects[index] as StoredObject).context, next)];
  });
  const hasBegun = written.includes(true);
  const isDone = !written.includes(false);
  if (!hasBegun && !haveNoOtherWrites(objects, items)) return { isDone, changes: undefined };
  const changes = items.map((item, index) => {
    const object = objects[index] as StoredObject;
    const isOpen = !covers(object.context, next) && haveNoOtherWrites([object], [item]);
    return isOpen || item.change === undefined ? item.change : toRewriteChange(object, nowMs);
  });
  return { isDone, changes };
}

/** Returns a change that rewrites a key with its current state. */
export function toRewriteChange(
  object: StoredObject,
  nowMs: number,
): NonNullable<TransactionItem['change']> {
  const latest = latestOf(object);
  if (latest === undefined || !isLive(latest, nowMs)) return { kind: 'delete' };
  const { expiresAt, value } = latest;
  return { kind: 'put', expiresAt, value };
}

/** Returns the intent item that marks a transaction as having already written other keys. */
export function createStartedMarker(slot: Slot): TransactionItem {
  return { key: intentKeyOf(slot), context: EMPTY_VECTOR, change: undefined };
}

export function encodeIntent({ time, items }: Intent): Buffer {
  const w = new ByteWriter();
  w.u8(FORMAT);
  w.varint(time);
  writeItems(w, items);
  return w.copy();
}

/** Decodes a stored intent. Throws BAD_BYTES if it is malformed. */
export function decodeIntent(bytes: Buffer): Intent {
  const r = new ByteReader(bytes);
  const format = r.u8();
  if (format !== FORMAT) throw badBytes(`the intent has format ${format}, expected ${FORMAT}`);
  const intent = { time: r.varint(), items: readItems(r) };
  r.end();
  return intent;
}

const intentKeys: Buffer[] = [];

/**
 * Returns the key that stores a slot's intent. Its hash tag is the lowest two-byte number that maps
 * to the slot.
 */
export function intentKeyOf(slot: Slot): Buffer {
  const known = intentKeys[slot];
  if (known !== undefined) return known;
  unusualTags ??= tagsWithBrace();
  let first = unusualTags.get(slot) ?? 2 ** 16;
  for (let crc: number = slot; crc < 2 ** 16; crc += SLOT_COUNT) {
    const tag = bytesWithCrc(crc);
    if (tag < first && !hasBrace(tag)) first = tag;
  }
  const key = intentKeyWith(first);
  intentKeys[slot] = key;
  return key;
}

function intentKeyWith(tag: number): Buffer {
  const text = `${KEY_PREFIX}{..}`;
  // Buffer.from() is avoided because a cached key would keep its buffer pool of 64 KiB in memory.
  const key = Buffer.alloc(Buffer.byteLength(text), text);
  key.writeUInt16BE(tag, key.length - 3);
  return key;
}

/**
 * Whether the tag contains a closing brace, which ends the hash tag early so that different bytes
 * determine the slot.
 */
function hasBrace(tag: number): boolean {
  return tag >>> 8 === CLOSING_BRACE || (tag & 0xff) === CLOSING_BRACE;
}

/** Maps a slot to the lowest tag that contains a closing brace and hashes to that slot. */
let unusualTags: ReadonlyMap<number, number> | undefined;

function tagsWithBrace(): ReadonlyMap<number, number> {
  const tags = new Map<number, number>();
  for (let tag = 0; tag < 2 ** 16; tag++) {
    if (!hasBrace(tag)) continue;
    const slot = slotOf(intentKeyWith(tag));
    if (!tags.has(slot)) tags.set(slot, tag);
  }
  return tags;
}
