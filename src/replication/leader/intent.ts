// What a transaction does, as it travels to the leader of its slot, and as the leader stores it
// before it changes any key: its intent. Every slot has one place for that, a key of its own whose
// value has expired from the beginning. So clients never see it, it counts as no key, and purging
// removes it when all primaries have it.
//
//   intent  u8 format, 1 │ varint hybrid time │ items
//   items   varint count │ (bytes key │ vector context │ change)*
//   change  u8: 0 none │ 1 put: varint expiry, 0 never │ bytes value │ 2 delete
//
// An item without a change that names the key of the intent itself says that the transaction had
// written other keys before: these are what is left of it. Only keyspaces that are not linearizable
// have that.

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

/** The values of intents expire at this time, long before anything was written. */
export const EXPIRED_FROM_THE_START = 1;

const FORMAT = 1;
const KEY_PREFIX = '\0kvorum:intent:';

export interface Intent {
  /** The time of all its writes. */
  readonly time: HybridTime;
  readonly items: readonly TransactionItem[];
}

/** Whether none of the objects, given in the order of the items, was written since it was read. */
export function areAsRead(
  objects: readonly StoredObject[],
  items: readonly TransactionItem[],
): boolean {
  return items.every(({ context }, index) => isUnchanged(objects[index] as StoredObject, context));
}

/**
 * The same for a transaction that was checked before its intent was stored. A purge round since
 * then is no reason to leave it unfinished.
 */
export function haveNoOtherWrites(
  objects: readonly StoredObject[],
  items: readonly TransactionItem[],
): boolean {
  return items.every(({ context }, index) => {
    return (objects[index] as StoredObject).siblings.every((each) => isSeen(each, context));
  });
}

/** What a new leader of a slot finds of an intent. */
export interface Rest {
  /** All keys have the writes of the transaction, or later ones. */
  readonly isDone: boolean;
  /**
   * What makes all keys those after the transaction, in the order of the items. Undefined: it has
   * not begun, and never will, because another writer came first.
   */
  readonly changes: readonly TransactionItem['change'][] | undefined;
}

/**
 * Compares the keys with an intent in a slot that only its leaders write to. `told` is the dot of
 * the intent. Its node wrote the keys next, if it came that far: so a copy that knows a later write
 * of it has seen the transaction. Such a copy may have travelled alone, and the others must follow.
 */
export function restOf(
  { items, told }: { readonly items: readonly TransactionItem[]; readonly told: Dot },
  objects: readonly StoredObject[],
  nowMs: number,
): Rest {
  const next = { actor: told.actor, counter: told.counter + 1 };
  const written = items.flatMap(({ change }, place) => {
    return change === undefined ? [] : [covers((objects[place] as StoredObject).context, next)];
  });
  const hasBegun = written.includes(true);
  const isDone = !written.includes(false);
  if (!hasBegun && !haveNoOtherWrites(objects, items)) return { isDone, changes: undefined };
  const changes = items.map((item, place) => {
    const object = objects[place] as StoredObject;
    const isOpen = !covers(object.context, next) && haveNoOtherWrites([object], [item]);
    return isOpen || item.change === undefined ? item.change : asItIs(object, nowMs);
  });
  return { isDone, changes };
}

/** The change that writes a key anew as it is. */
export function asItIs(
  object: StoredObject,
  nowMs: number,
): NonNullable<TransactionItem['change']> {
  const latest = latestOf(object);
  if (latest === undefined || !isLive(latest, nowMs)) return { kind: 'delete' };
  const { expiresAt, value } = latest;
  return { kind: 'put', expiresAt, value };
}

/** Says in an intent that the transaction has written other keys already. */
export function begunItem(slot: Slot): TransactionItem {
  return { key: intentKeyOf(slot), context: EMPTY_VECTOR, change: undefined };
}

export function encodeIntent({ time, items }: Intent): Buffer {
  const w = new ByteWriter();
  w.u8(FORMAT);
  w.varint(time);
  writeItems(w, items);
  return w.copy();
}

/** Throws BAD_BYTES. */
export function decodeIntent(bytes: Buffer): Intent {
  const r = new ByteReader(bytes);
  const format = r.u8();
  if (format !== FORMAT) throw badBytes(`an intent has format ${format}, not ${FORMAT}`);
  const intent = { time: r.varint(), items: readItems(r) };
  r.end();
  return intent;
}

const intentKeys: Buffer[] = [];

/**
 * The key of this slot under which its intents are stored. In its braces stands the first number of
 * two bytes that leads to the slot.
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
  const key = Buffer.from(`${KEY_PREFIX}{..}`);
  key.writeUInt16BE(tag, key.length - 3);
  return key;
}

/** Whether a byte of the tag closes the braces too early, so that other bytes decide the slot. */
function hasBrace(tag: number): boolean {
  return tag >>> 8 === CLOSING_BRACE || (tag & 0xff) === CLOSING_BRACE;
}

/** By slot the first number with such a byte that leads there. */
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
