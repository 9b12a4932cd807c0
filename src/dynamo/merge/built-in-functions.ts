// The built-in merge functions:
//
//   set-union     JSON arrays as sets: every element that any sibling has, once, sorted by its JSON
//                 text. A merge never removes an element.
//   max           numbers: the greatest.
//   json-fields   JSON objects: for each field the value that was written last; see jsonFields.
//
// They satisfy the laws because they are unions, and maxima under total orders.

import { crc32 } from '../../base/checksum.ts';
import type { HybridTime } from '../causality/hybrid-clock.ts';
import { canonicalJson, isRecord, kindOf, parseExactJson } from './canonical-json.ts';
import type { MergeFunction } from './merge-function.ts';

const INTEGER = /^-?\d{1,1000}$/;
const NUMBER = /^-?\d+(\.\d+)?([eE][+-]?\d+)?$/;

/** The elements as canonical JSON. */
type Union = ReadonlySet<string>;

const setUnion: MergeFunction = {
  open({ value }): Union {
    const array = parseExactJson(value);
    if (!Array.isArray(array)) throw new TypeError(`${kindOf(array)} is not a JSON array`);
    return new Set(array.map(canonicalJson));
  },
  merge: (a, b): Union => new Set([...(a as Union), ...(b as Union)]),
  close: (union) => Buffer.from(`[${[...(union as Union)].sort().join(',')}]`),
};

const max: MergeFunction = {
  open({ value }): string {
    const text = Buffer.from(value).toString('latin1').trim();
    if (!NUMBER.test(text)) throw new TypeError('the value is not a number');
    return text;
  },
  merge: (a, b): string => greaterNumber(a as string, b as string),
  close: (text) => Buffer.from(text as string),
};

/**
 * Returns the text of the greater number. If both denote the same number, returns the greater text.
 */
function greaterNumber(a: string, b: string): string {
  const x = parseNumber(a);
  const y = parseNumber(b);
  // `<` and `>` compare numbers and bigints by their values; `===` would also compare their types.
  if (x > y) return a;
  if (x < y) return b;
  return a > b ? a : b;
}

/** Parses a number. Integers become bigints, so that long integers stay exact. */
function parseNumber(text: string): number | bigint {
  return INTEGER.test(text) ? BigInt(text) : Number(text);
}

export const AT = '$at';

interface Field {
  readonly time: HybridTime;
  /** The field's value as canonical JSON; undefined if the field was removed. */
  readonly text: string | undefined;
}

type Fields = Map<string, Field>;

interface Stamp {
  readonly time: HybridTime;
  readonly digest: number | null;
}

/**
 * The merge function `json-fields`, which keeps for each field of a JSON object the value that was
 * written last. Writers send whole objects, so the time of a write does not tell when a field
 * changed. Therefore the object itself records in its field `$at` when each other field last
 * changed, and to what:
 *
 *   {"name":"Ann","town":"Ulm","$at":{"age":[t1,null],"name":[t2,d2],"town":[t3,d3]}}
 *
 *   t   hybrid time of the write that changed the field
 *   d   CRC-32 of the field's canonical JSON; null if that write removed the field
 *
 * Every read returns `$at`, also if there are no siblings, and writers send it back unchanged. A
 * field that does not match its `d` was changed by this write, a missing field was removed by it,
 * and all others keep their times. So two writers who change different fields do not undo each
 * other's changes. In an object without `$at` all fields count as changed by its write.
 *
 * The state of a merge is the object with the times of all fields. Merging takes for each field the
 * maximum in the total order (time, text), in which a removal is less than any text, and so it
 * satisfies the laws. One time for the whole merged value would not do: an old field that was
 * merged with a newer one would win against a write between the two, but only in some orders of
 * merging.
 */
export const jsonFields: MergeFunction = {
  convertsSingleValue: true,
  open: ({ value, time }) => parseFields(value, time),
  merge(a, b): Fields {
    const merged = a as Fields;
    for (const [name, field] of b as Fields) {
      const other = merged.get(name);
      if (other === undefined || isLater(field, other)) merged.set(name, field);
    }
    return merged;
  },
  close: (fields) => serializeFields(fields as Fields),
};

function parseFields(value: Uint8Array, time: HybridTime): Fields {
  const record = parseExactJson(value);
  if (!isRecord(record)) throw new TypeError(`${kindOf(record)} is not a JSON object`);
  const stamps = Object.hasOwn(record, AT) ? parseStamps(record[AT]) : new Map<string, Stamp>();
  const fields: Fields = new Map();
  for (const [name, field] of Object.entries(record)) {
    if (name === AT) continue;
    const text = canonicalJson(field);
    fields.set(name, { time: timeOf(stamps.get(name), digestOf(text), time), text });
  }
  for (const [name, stamp] of stamps) {
    if (fields.has(name)) continue;
    fields.set(name, { time: timeOf(stamp, null, time), text: undefined });
  }
  return fields;
}

/**
 * Returns the time at which a field last changed. It is capped at the time of the write, because a
 * later recorded time cannot be genuine.
 */
function timeOf(stamp: Stamp | undefined, digest: Stamp['digest'], written: HybridTime) {
  const isUnchanged = stamp !== undefined && stamp.digest === digest;
  return isUnchanged ? Math.min(stamp.time, written) : written;
}

function parseStamps(at: unknown): Map<string, Stamp> {
  if (!isRecord(at)) throw new TypeError(`the field ${AT} is ${kindOf(at)}`);
  const stamps = new Map<string, Stamp>();
  for (const [name, entry] of Object.entries(at)) {
    const [time, digest, ...more] = Array.isArray(entry) ? entry : [];
    const isStamp = isCount(time) && (digest === null || isCount(digest)) && more.length === 0;
    if (!isStamp) {
      throw new TypeError(`the field ${AT} has no [time, digest] for ${JSON.stringify(name)}`);
    }
    stamps.set(name, { time, digest });
  }
  return stamps;
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}

function isLater(a: Field, b: Field): boolean {
  if (a.time !== b.time) return a.time > b.time;
  return a.text !== undefined && (b.text === undefined || a.text > b.text);
}

function serializeFields(fields: Fields): Buffer {
  const members: string[] = [];
  const stamps: string[] = [];
  for (const [name, { time, text }] of [...fields].sort(([a], [b]) => (a < b ? -1 : 1))) {
    const quoted = JSON.stringify(name);
    if (text !== undefined) members.push(`${quoted}:${text}`);
    stamps.push(`${quoted}:[${time},${text === undefined ? null : digestOf(text)}]`);
  }
  members.push(`"${AT}":{${stamps.join(',')}}`);
  return Buffer.from(`{${members.join(',')}}`);
}

function digestOf(text: string): number {
  return crc32(Buffer.from(text));
}

export const BUILT_IN_FUNCTIONS: Readonly<Record<string, MergeFunction>> = {
  'set-union': setUnion,
  max,
  'json-fields': jsonFields,
};
