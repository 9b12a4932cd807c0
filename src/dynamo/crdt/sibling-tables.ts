// Converts between the only sibling of an active-active key and its table. The sibling has the
// value that clients see, so no reader needs the table. The table leaves out each value that the
// sibling shows unchanged.
//
// A write that replaces the whole value needs no table, because its sibling implies it: the write
// is its own floor, and has set the expiry. Two such siblings merge as under the rule `latest`.

import { toByteString } from '../../base/byte-strings.ts';
import { NO_BYTES } from '../../base/bytes.ts';
import {
  elementsOf,
  type MergeableType,
  mergeableTypeOf,
  valueOfElements,
} from '../../parts/datatypes/elements.ts';
import {
  type Content,
  compareEntries,
  compareStamps,
  type Entry,
  type EntryTable,
  type EntryType,
  type Item,
} from '../causality/entry-table.ts';
import { decodeTable, encodeTable, type PartialTable } from '../causality/entry-table-format.ts';
import { mayBeStub } from '../causality/expired-values.ts';
import type { Sibling } from '../causality/stored-object.ts';
import { isStub } from '../causality/stub.ts';
import { withPassedExpiries } from './passed-expiries.ts';
import {
  baseOf,
  contentOf,
  expiryOf,
  groupByName,
  latestOf,
  ResetIndex,
  shownValueOf,
  typeOfContent,
} from './shown-value.ts';

type Value = Pick<Sibling, 'expiresAt' | 'isCollection' | 'isTombstone' | 'value'>;

/** Returns the type of the entries that a value consists of. Throws BAD_BYTES. */
export function entryTypeOf(value: Value): EntryType {
  if (!value.isCollection || isStub(value)) return 'string';
  return mergeableTypeOf(value.value) ?? 'string';
}

/**
 * Returns the table of a sibling, without the values that the sibling shows. For `names`, see
 * decodeTable(). Throws BAD_BYTES.
 */
export function tableOf(sibling: Sibling, names?: readonly string[]): PartialTable {
  const { dot, expiresAt, table, time } = sibling;
  if (table !== undefined) return decodeTable(table, time, names);
  const write = { actor: dot.actor, counter: dot.counter, time };
  const entries = entriesOf(sibling, write);
  const content = contentOf(entries);
  const version = {
    ...write,
    content,
    floor: write,
    deleteTime: 0,
    expiryTime: time,
    firstExpiryTime: time,
    expiresAt,
    mayBeStub: entries[0]?.type === 'string' && mayBeStub(sibling),
  };
  return { versions: [version], entries, resets: [] };
}

/** Returns the entries of a write that has written all of `value`. */
export function entriesOf(value: Value, write: Item): Entry[] {
  if (value.isTombstone) return [];
  const type = entryTypeOf(value);
  if (type === 'string') {
    return [{ ...entryOf(write, type, ''), isHead: value.isCollection === true }];
  }
  const names = elementsOf(value.value).map(({ name }) => toByteString(name));
  return names.map((name) => entryOf(write, type, name)).sort(compareEntries);
}

/** Returns an entry whose value the sibling shows. */
export function entryOf({ actor, counter, time }: Item, type: EntryType, name: string): Entry {
  return { actor, counter, time, type, name, value: undefined, isHead: false, run: undefined };
}

export function withValue(entry: Entry, value: Buffer | undefined): Entry {
  const { actor, counter, isHead, name, run, time, type } = entry;
  return { actor, counter, time, type, name, value, isHead, run };
}

export function isValueLeftOut({ run, value }: Entry): boolean {
  return run === undefined && value === undefined;
}

/** Returns the entries of tableOf() with all their values. Throws BAD_BYTES. */
export function withShownValues(entries: readonly Entry[], sibling: Sibling): readonly Entry[] {
  const values = new Map<string, Buffer>();
  if (entryTypeOf(sibling) === 'string') values.set('', sibling.value);
  else
    for (const { name, value } of elementsOf(sibling.value)) values.set(toByteString(name), value);
  return entries.map((entry) => {
    if (!isValueLeftOut(entry)) return entry;
    const whole = withValue(entry, values.get(entry.name));
    // A reader may have replaced the head of a paged string with its bytes.
    return entry.isHead && !sibling.isCollection ? { ...whole, isHead: false } : whole;
  });
}

/** Builds the sibling of a table whose entries have all their values. Throws BAD_BYTES. */
export function siblingOf(table: EntryTable): Sibling {
  const { actor, counter, time } = latestOf(table.versions)!;
  const current = withPassedExpiries(table);
  const content = contentOf(current.entries);
  const { isCollection, shown, value } = valueOfTable(current, content);
  const entries = table.entries.map((each) =>
    shown.has(each) ? withValue(each, undefined) : each,
  );
  return {
    dot: { actor, counter },
    time,
    expiresAt: content === 'nothing' ? 0 : expiryOf(current, content).expiresAt,
    isTombstone: content === 'nothing',
    value,
    isCollection,
    table: encodeTable({ ...table, entries }, time),
  };
}

interface TableValue extends Pick<Sibling, 'isCollection' | 'value'> {
  /** The entries whose values appear unchanged. */
  readonly shown: ReadonlySet<Entry>;
}

function valueOfTable({ entries, resets }: EntryTable, content: Content): TableValue {
  const shown = new Set<Entry>();
  if (content === 'nothing') return { value: NO_BYTES, shown };
  const type = typeOfContent(content);
  const index = new ResetIndex(resets);
  const elements = groupByName(entries, type).map((group) => {
    const base = baseOf(group);
    const value = shownValueOf(group, index);
    if (value === base?.value) shown.add(base);
    return { first: base ?? group[0]!, value };
  });
  if (type !== 'string') return { value: headOf(type, elements), isCollection: true, shown };
  const { first, value } = elements[0]!;
  return { value, isCollection: first.isHead || undefined, shown };
}

/** The elements appear in the order in which they were written, as far as the type keeps it. */
function headOf(type: MergeableType, elements: { first: Entry; value: Buffer }[]): Buffer {
  elements.sort((a, b) => compareStamps(a.first, b.first));
  return valueOfElements(
    type,
    elements.map(({ first, value }) => ({ name: Buffer.from(first.name, 'latin1'), value })),
  );
}
