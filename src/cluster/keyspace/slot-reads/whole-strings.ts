// Replaces the heads of paged strings with their bytes, for backups, exports and restores.

import { decodeObject, encodeObject } from '../../../dynamo/causality/object-format.ts';
import { PlainObject } from '../../../dynamo/causality/plain-object.ts';
import { liveSiblings } from '../../../dynamo/causality/siblings.ts';
import type { Sibling, StoredObject } from '../../../dynamo/causality/stored-object.ts';
import { decodeEnvelope, isPagedString, typeOfValue } from '../../../parts/datatypes/envelope.ts';
import { PagedString } from '../../../parts/datatypes/strings/paged-string.ts';
import { type Copies, PORTION_BYTES } from './quorum-copies.ts';
import { decodeItems, encodeItems, type SlotItem } from './slot-items.ts';

const plain = new PlainObject();

/** Returns a key's live strings, newest first, if one is paged and no collection hides them. */
export function findPagedStrings(object: StoredObject, nowMs: number): Sibling[] | undefined {
  if (!object.siblings.some(isPagedString)) return undefined;
  const live = liveSiblings(object, nowMs);
  const strings = live.filter((sibling) => typeOfValue(sibling) === 'string');
  return strings[0] === live[0] && strings.some(isPagedString) ? strings : undefined;
}

/** A chunk has only the newest value of its key, so such a key cannot be read in chunks. */
export function hasPagedSibling(object: StoredObject, nowMs: number): boolean {
  return (findPagedStrings(object, nowMs)?.length ?? 0) > 1;
}

/**
 * Replaces the objects that have paged strings with the results of `assemble`. The copies end early
 * once these results fill a portion.
 */
export async function replacePagedStrings(
  copies: Copies,
  nowMs: number,
  assemble: (item: SlotItem, stored: StoredObject) => Promise<StoredObject>,
): Promise<Copies> {
  const items = decodeItems(copies.items);
  let assembledBytes = 0;
  for (const [index, item] of items.entries()) {
    const { key, object, slot } = item;
    if (plain.read(object, 0, object.length)) continue;
    const stored = decodeObject(object);
    if (findPagedStrings(stored, nowMs) === undefined) continue;
    const assembled = await assemble(item, stored);
    if (assembled === stored) continue;
    const whole = encodeObject(assembled);
    items[index] = { slot, key, object: whole };
    assembledBytes += whole.length;
    if (assembledBytes < PORTION_BYTES) continue;
    return { items: encodeItems(items.slice(0, index + 1)), next: { slot, after: key } };
  }
  return assembledBytes === 0 ? copies : { items: encodeItems(items), next: copies.next };
}

/** Returns the object with only its live strings. `read` returns undefined to omit a string. */
export async function withWholeStrings(
  object: StoredObject,
  nowMs: number,
  read: (head: Sibling, string: PagedString) => Promise<Buffer | undefined>,
): Promise<StoredObject> {
  const strings = findPagedStrings(object, nowMs);
  if (strings === undefined) return object;
  const siblings: Sibling[] = [];
  for (const sibling of object.siblings.filter((each) => strings.includes(each))) {
    const value = isPagedString(sibling)
      ? await read(sibling, new PagedString(decodeEnvelope(sibling.value).head))
      : sibling.value;
    if (value !== undefined) siblings.push({ ...sibling, value, isCollection: undefined });
  }
  return { context: object.context, siblings };
}
