// Finishes the transactions that build 967a4e78 left unfinished. That build stored the writes
// of a transaction as one value, the intent, before it changed any key. Each slot has one reserved
// key for it, and the value was written as already expired, so that clients never see it.
//
//   intent  u8 format, 1 │ varint hybrid time │ items
//   items   varint count │ (bytes key │ vector context │ change)*
//   change  u8: 0 none │ 1 put: varint expiry, 0 never │ bytes value │ 2 delete
//
// An item that names the intent key itself marks a transaction that has already written other keys.
// node/intent-upgrade.ts finds the intents, and asks the leaders to finish them.

import { ByteReader, badBytes, readMany } from '../../../base/bytes.ts';
import { hasCode } from '../../../base/errors.ts';
import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { isSeen } from '../../../dynamo/causality/counter.ts';
import { isLive, latestOf } from '../../../dynamo/causality/siblings.ts';
import type { Sibling, StoredObject } from '../../../dynamo/causality/stored-object.ts';
import { readVector } from '../../../dynamo/causality/vector-format.ts';
import { covers, type VersionVector } from '../../../dynamo/causality/version-vector.ts';
import { oneOf } from '../../../dynamo/protocol/field-codec.ts';
import { bytesWithCrc, CLOSING_BRACE, slotOf } from '../../../dynamo/ring/slot.ts';
import type { BatchKeys } from '../write-set/batch-keys.ts';

const FORMAT = 1;
const KEY_PREFIX = '\0kvorum:intent:';

/** Returns the intent in the object of an intent key, unless it has been deleted. */
export function findIntent(object: StoredObject): Sibling | undefined {
  const latest = latestOf(object);
  return latest !== undefined && isLive(latest, 0) ? latest : undefined;
}

/**
 * Writes what the slot's transaction has not written yet, and deletes its intent. A transaction
 * that has not begun is dropped if another write came first. `watermark` is that of the slot.
 */
export function finishIntent(batchKeys: BatchKeys, slot: Slot, watermark: VersionVector): void {
  const intentKey = intentKeyOf(slot);
  const intent = findIntent(batchKeys.objectOf(slot, intentKey));
  if (intent === undefined) return;
  // A purged intent means that all replicas had the same keys, and is about to be erased.
  const { time, items } = covers(watermark, intent.dot) ? NO_INTENT : decodeIntent(intent.value);
  // The author of the intent wrote the keys next, or never wrote again under the same actor.
  const next = { actor: intent.dot.actor, counter: intent.dot.counter + 1 };
  const keys = items
    .filter(({ change }) => change !== 'none')
    .map((item) => {
      const object = batchKeys.objectOf(slot, item.key);
      const isDone = covers(object.context, next) || latestOf(object)?.time === time;
      const isUntouched = object.siblings.every((sibling) => isSeen(sibling, item.context));
      return { ...item, isDone, isOpen: !isDone && isUntouched };
    });
  const hasBegun = items.some(({ key }) => key.equals(intentKey));
  const mayFinish =
    hasBegun || keys.some(({ isDone }) => isDone) || keys.every(({ isOpen }) => isOpen);
  for (const { key, put, isDone, isOpen } of mayFinish ? keys : []) {
    // A lost leader may return with the same write, which must not replace what follows this one.
    if (isOpen) batchKeys.replace(slot, key, put, 'repeated');
    else if (isDone) batchKeys.replicate(slot, key);
  }
  batchKeys.replace(slot, intentKey, undefined, 'blind');
}

/** A key of the transaction. */
interface TransactionItem {
  readonly key: Buffer;
  /** The context with which the transaction read the key. */
  readonly context: VersionVector;
  readonly change: (typeof CHANGES)[number];
  readonly put: { readonly expiresAt: number; readonly value: Buffer } | undefined;
}

const CHANGES = ['none', 'put', 'delete'] as const;
const NO_INTENT = { time: 0, items: [] };

/** Returns an empty intent for a value that is none, such as the stub of an expired intent. */
function decodeIntent(bytes: Buffer): { readonly time: number; readonly items: TransactionItem[] } {
  try {
    const r = new ByteReader(bytes);
    if (r.u8() !== FORMAT) throw badBytes('an intent has an unknown format');
    const intent = { time: r.varint(), items: readMany(r, readTransactionItem) };
    r.end();
    return intent;
  } catch (error) {
    if (!hasCode(error, 'BAD_BYTES')) throw error;
    return NO_INTENT;
  }
}

/**
 * Returns the key that stores a slot's intent. Its hash tag is the lowest two-byte number that maps
 * to the slot.
 */
export function intentKeyOf(slot: Slot): Buffer {
  unusualTags ??= tagsWithBrace();
  let first = unusualTags.get(slot) ?? 2 ** 16;
  for (let crc: number = slot; crc < 2 ** 16; crc += SLOT_COUNT) {
    const tag = bytesWithCrc(crc);
    if (tag < first && !hasBrace(tag)) first = tag;
  }
  return intentKeyWith(first);
}

function intentKeyWith(tag: number): Buffer {
  const key = Buffer.from(`${KEY_PREFIX}{..}`);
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

function readTransactionItem(r: ByteReader): TransactionItem {
  const key = r.bytes();
  const context = readVector(r);
  const change = oneOf(CHANGES, r.u8(), 'change');
  const put = change === 'put' ? { expiresAt: r.varint(), value: r.bytes() } : undefined;
  return { key, context, change, put };
}
