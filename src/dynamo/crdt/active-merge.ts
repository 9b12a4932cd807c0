// Merges two copies of an active-active key. An item of their tables (causality/entry-table.ts)
// survives if both copies have it, or if the other copy's context does not cover it. Then the items
// below the floors are dropped, and the value is derived from the rest (shown-value.ts).
//
// The merge is commutative, associative and idempotent, and copies with equal contexts have equal
// tables: the items of a write never change, and a floor is never lowered, because each write
// carries on the floors that it has seen. A purge forgets a floor only when every write that is
// still to come has seen the floor.
//
// The context of a table is never pruned (causality/pruning.ts): a cut would revive elements, and
// closing could lose them. A sibling without a table is its own floor, so pruning is harmless.

import { compareDots, type Dot } from '../causality/dot.ts';
import {
  compareEntries,
  compareResets,
  compareStamps,
  type Entry,
  type EntryTable,
  type Version,
} from '../causality/entry-table.ts';
import { trimmed, withoutCut } from '../causality/pruning.ts';
import { latestOf, mergeObjects } from '../causality/siblings.ts';
import { hasTable, type Sibling, type StoredObject } from '../causality/stored-object.ts';
import { covers, descends, mergeVectors, type VersionVector } from '../causality/version-vector.ts';
import { type Floors, floorsOf, isLogged } from './shown-value.ts';
import { siblingOf, tableOf, withShownValues } from './sibling-tables.ts';

const NO_ITEMS: EntryTable = { versions: [], entries: [], resets: [] };

interface Copy extends EntryTable {
  readonly context: VersionVector;
  readonly sibling: Sibling | undefined;
}

/** Like mergeObjects(), for copies with values, which may have tables. Throws BAD_BYTES. */
export function mergeStored(a: StoredObject, b: StoredObject): StoredObject {
  if (!hasTable(a) && !hasTable(b)) return mergeObjects(a, b);
  const ours = withoutCut(a.context);
  const theirs = withoutCut(b.context);
  // Under equal contexts, a copy without a sibling has purged what the other copy still has.
  if (b.siblings.length === 0 && a.siblings.length > 0 && descends(theirs, ours)) return b;
  if (descends(ours, theirs)) return a;
  if (descends(theirs, ours)) return b;
  const sibling = mergeTables(copyOf(a, ours), copyOf(b, theirs));
  const siblings = sibling === undefined ? [] : [sibling];
  const context = mergeVectors(ours, theirs);
  return { context: sibling?.table ? context : trimmed(context, siblings), siblings };
}

function copyOf({ siblings }: StoredObject, context: VersionVector): Copy {
  // Several siblings have no tables, and the rule `latest` has yet to drop the earlier ones.
  const sibling = latestOf({ context, siblings });
  if (sibling === undefined) return { ...NO_ITEMS, context, sibling };
  const table = tableOf(sibling);
  return { ...table, entries: withShownValues(table.entries, sibling), context, sibling };
}

function mergeTables(a: Copy, b: Copy): Sibling | undefined {
  const contexts = { ours: a.context, theirs: b.context };
  const all = mergeItems<Version>(a.versions, b.versions, { ...contexts, compare: compareDots });
  if (all.length === 0) return undefined;
  const floors = floorsOf(all);
  const versions = all.filter((version) => compareStamps(version, floors.floor) >= 0);
  const entries = mergeItems(a.entries, b.entries, {
    ...contexts,
    compare: compareEntries,
    choose: chooseUnstripped,
  }).filter((entry) => isAboveFloors(entry, floors));
  const resets = mergeItems(a.resets, b.resets, { ...contexts, compare: compareResets });
  const table = { versions, entries, resets };
  return [a, b].find((copy) => hasItems(copy, table))?.sibling ?? siblingOf(table);
}

function isAboveFloors(entry: Entry, { deleteTime, floor }: Floors): boolean {
  return compareStamps(entry, floor) >= 0 && (entry.time >= deleteTime || isLogged(entry));
}

/** One copy may have had only a stub of a value (causality/expired-values.ts). */
function chooseUnstripped(ours: Entry, theirs: Entry): Entry {
  return ours.value?.length === 0 ? theirs : ours;
}

interface ItemRules<Item> {
  readonly ours: VersionVector;
  readonly theirs: VersionVector;
  compare(a: Item, b: Item): number;
  /** Chooses between the two copies of a shared item. */
  choose?(ours: Item, theirs: Item): Item;
}

function mergeItems<Item extends Dot>(
  a: readonly Item[],
  b: readonly Item[],
  { choose, compare, ours, theirs }: ItemRules<Item>,
): Item[] {
  const merged: Item[] = [];
  let i = 0;
  let j = 0;
  while (i < a.length || j < b.length) {
    const order = i === a.length ? 1 : j === b.length ? -1 : compare(a[i]!, b[j]!);
    if (order === 0) merged.push(choose?.(a[i]!, b[j]!) ?? a[i]!);
    else if (order < 0 && !covers(theirs, a[i]!)) merged.push(a[i]!);
    else if (order > 0 && !covers(ours, b[j]!)) merged.push(b[j]!);
    if (order <= 0) i++;
    if (order >= 0) j++;
  }
  return merged;
}

/** Whether the copy has exactly these items, so that its sibling is the result. */
function hasItems(copy: Copy, { entries, resets, versions }: EntryTable): boolean {
  const isSameEntry = (own: Entry, entry: Entry) =>
    compareEntries(own, entry) === 0 && own.value?.length === entry.value?.length;
  return (
    areEqual(copy.versions, versions, (own, version) => compareDots(own, version) === 0) &&
    areEqual(copy.entries, entries, isSameEntry) &&
    areEqual(copy.resets, resets, (own, reset) => compareResets(own, reset) === 0)
  );
}

function areEqual<Item>(
  a: readonly Item[],
  b: readonly Item[],
  isSame: (a: Item, b: Item) => boolean,
): boolean {
  return a.length === b.length && a.every((item, at) => isSame(item, b[at]!));
}
