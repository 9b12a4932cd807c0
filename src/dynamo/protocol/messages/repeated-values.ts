// A change of the expiry logs a complete object, whose value repeats that of the previous version.
// If that value is large, the entry is sent and stored _abridged_: without the bytes of the value,
// and with a description of each gap. The replicated log itself sees only complete entries.
//
//   omitted   count │ value*
//   value     u16 slot │ bytes key │ dot │ time │ length │ offset in the items
//             │ count │ offset in the replies*
//
// Numbers without a type are varints. The offsets are those of the complete entry.

import { badBytes, readMany } from '../../../base/bytes.ts';
import type { Slot } from '../../../base/ids.ts';
import type { Dot } from '../../causality/dot.ts';
import type { HybridTime } from '../../causality/hybrid-clock.ts';
import { BYTES, list, readDot, record, SLOT, VARINT, writeDot } from '../field-codec.ts';

export interface RepeatedValue {
  readonly slot: Slot;
  readonly key: Buffer;
  /** The dot and time of the earlier write of the key that has the same value. */
  readonly dot: Dot;
  readonly time: HybridTime;
  readonly length: number;
  /** The value is the end of its item. */
  readonly itemOffset: number;
  /** A reply such as that of GETEX repeats the value too. */
  readonly replyOffsets: number[];
}

export interface EntryContent {
  /** The written keys with their complete objects, in the format of batch-items.ts. */
  readonly items: Buffer;
  /** The replies to its commands, in the format of leader/log/remembered-replies.ts. */
  readonly replies?: Buffer | undefined;
  /** The values that may be omitted, in the order of the items. This field is not encoded. */
  readonly repeated?: readonly RepeatedValue[] | undefined;
  /** Takes the place of `repeated` in an abridged entry. */
  readonly omitted?: readonly RepeatedValue[] | undefined;
}

interface Gap {
  readonly offset: number;
  readonly length: number;
}

export function abridge<Entry extends EntryContent>(entry: Entry): Entry {
  const { repeated } = entry;
  if (repeated === undefined) return entry;
  const items = removeGaps(entry.items, listItemGaps(repeated));
  const replies = entry.replies && removeGaps(entry.replies, listReplyGaps(repeated));
  return { ...entry, items, replies, repeated: undefined, omitted: repeated };
}

/**
 * Reverses abridge(), except that the caller must pass each repeated value to fillIn(). Throws
 * BAD_BYTES.
 */
export function expand<Entry extends EntryContent>(entry: Entry): Entry {
  const { omitted } = entry;
  if (omitted === undefined) return entry;
  const items = insertGaps(entry.items, listItemGaps(omitted));
  const replies = entry.replies && insertGaps(entry.replies, listReplyGaps(omitted));
  return { ...entry, items, replies, repeated: omitted, omitted: undefined };
}

/** Throws BAD_BYTES. */
export function fillIn(entry: EntryContent, value: RepeatedValue, bytes: Buffer): void {
  if (bytes.length !== value.length) throw badBytes('a value does not fit its gap in an entry');
  bytes.copy(entry.items, value.itemOffset);
  if (entry.replies === undefined) return;
  for (const offset of value.replyOffsets) bytes.copy(entry.replies, offset);
}

export function viewValue(items: Buffer, { itemOffset, length }: RepeatedValue): Buffer {
  return items.subarray(itemOffset, itemOffset + length);
}

function listItemGaps(values: readonly RepeatedValue[]): Gap[] {
  return values.map(({ itemOffset, length }) => ({ offset: itemOffset, length }));
}

function listReplyGaps(values: readonly RepeatedValue[]): Gap[] {
  return values
    .flatMap(({ length, replyOffsets }) => replyOffsets.map((offset) => ({ offset, length })))
    .sort((one, other) => one.offset - other.offset);
}

function removeGaps(complete: Buffer, gaps: readonly Gap[]): Buffer {
  const parts: Buffer[] = [];
  let from = 0;
  for (const { length, offset } of gaps) {
    parts.push(complete.subarray(from, offset));
    from = offset + length;
  }
  return Buffer.concat([...parts, complete.subarray(from)]);
}

function insertGaps(abridged: Buffer, gaps: readonly Gap[]): Buffer {
  const complete = Buffer.allocUnsafe(gaps.reduce((sum, gap) => sum + gap.length, abridged.length));
  let from = 0;
  let at = 0;
  for (const { length, offset } of gaps) {
    const to = from + offset - at;
    if (to < from || to > abridged.length) throw badBytes('a gap lies outside of its entry');
    abridged.copy(complete, at, from, to);
    from = to;
    at = offset + length;
  }
  abridged.copy(complete, at, from);
  return complete;
}

export const OMITTED_VALUES = list(
  record<RepeatedValue>({
    slot: SLOT,
    key: BYTES,
    dot: { write: writeDot, read: readDot },
    time: VARINT,
    length: VARINT,
    itemOffset: VARINT,
    replyOffsets: { write: list(VARINT).write, read: (r) => readMany(r, VARINT.read) },
  }),
);
