// Derives what clients see from the table of an active-active key (causality/entry-table.ts).
//
// - An expiry that has passed hides the entries before it (passed-expiries.ts).
// - A logged value hides all other types. Otherwise the type of the latest entry hides the others.
// - An element or a string has its latest value, plus the runs that have grown since that value was
//   written, minus the parts of those runs that a reset has seen. A text hides all runs.
// - The latest setting of the expiry counts, among the versions that belong to the shown value.
//
// Hidden entries stay in the table until a write has seen them. A merge must not drop them, because
// a concurrent write may remove the entry that hides them.

import { badBytes } from '../../base/bytes.ts';
import { addDecimals, subtractDecimals, toDecimal } from '../causality/decimal.ts';
import type { Actor } from '../causality/dot.ts';
import {
  type Content,
  compareStamps,
  type Entry,
  type EntryTable,
  type EntryType,
  NO_FLOOR,
  type Reset,
  type Run,
  type Stamp,
  type Version,
} from '../causality/entry-table.ts';
import { LOG } from '../causality/position.ts';

export type Floors = Pick<Version, 'floor' | 'deleteTime'>;
export type Expiry = Pick<Version, 'expiryTime' | 'firstExpiryTime' | 'expiresAt'>;

export const NO_EXPIRY: Expiry = { expiryTime: 0, firstExpiryTime: 0, expiresAt: 0 };

export function floorsOf(versions: readonly Version[]): Floors {
  let floor = NO_FLOOR;
  let deleteTime = 0;
  for (const version of versions) {
    if (compareStamps(version.floor, floor) > 0) floor = version.floor;
    deleteTime = Math.max(deleteTime, version.deleteTime);
  }
  return { floor, deleteTime };
}

/** Whether the entry is a whole value that only the log may delete, such as a lock or a list. */
export function isLogged({ actor, isHead, run, type }: Entry): boolean {
  return type === 'string' && run === undefined && (actor === LOG || isHead);
}

export function contentOf(entries: readonly Entry[]): Content {
  const [first] = entries;
  if (first === undefined) return 'nothing';
  if (first.type !== 'string' && first.type === entries.at(-1)!.type) return first.type;
  return entries.some(isLogged) ? 'logged' : latestOf(entries)!.type;
}

export function typeOfContent(content: Exclude<Content, 'nothing'>): EntryType {
  return content === 'logged' ? 'string' : content;
}

export function latestOf<Each extends Stamp>(items: readonly Each[]): Each | undefined {
  let latest = items[0];
  for (const item of items) if (compareStamps(item, latest!) > 0) latest = item;
  return latest;
}

/**
 * Returns the versions that may give its expiry to a key that shows `content`. A whole value takes
 * it only from writes that have seen the value. So a stale PEXPIRE cannot change a lock, and
 * nothing revives a stub.
 */
export function versionsOfContent({ entries, versions }: EntryTable, content: Content): Version[] {
  const { deleteTime, floor } = floorsOf(versions);
  const isString = content === 'string' || content === 'logged';
  const isWhole = isString && entries.some(({ run, type }) => type === 'string' && !run);
  return versions.filter((version) => {
    if (version.content !== content) return false;
    if (isWhole && compareStamps(version.floor, floor) !== 0) return false;
    return content === 'logged' || version.time >= deleteTime;
  });
}

export function compareExpiries(a: Expiry, b: Expiry): number {
  return a.expiryTime - b.expiryTime || a.expiresAt - b.expiresAt;
}

/** Returns the expiry of a key that shows `content`. */
export function expiryOf(table: EntryTable, content: Content): Expiry {
  let latest = NO_EXPIRY;
  let first = 0;
  for (const version of versionsOfContent(table, content)) {
    if (compareExpiries(version, latest) > 0) latest = version;
    if (version.firstExpiryTime !== 0) first = Math.min(first || Infinity, version.firstExpiryTime);
  }
  return { expiryTime: latest.expiryTime, firstExpiryTime: first, expiresAt: latest.expiresAt };
}

/** Returns the entries of each name of a type. */
export function groupByName(entries: readonly Entry[], type: EntryType): Entry[][] {
  const groups: Entry[][] = [];
  for (const entry of entries) {
    if (entry.type !== type) continue;
    const group = groups.at(-1);
    if (group?.[0]?.name === entry.name) group.push(entry);
    else groups.push([entry]);
  }
  return groups;
}

/** Finds the resets of a run. */
export class ResetIndex {
  readonly #latest = new Map<string, Reset>();

  constructor(resets: readonly Reset[]) {
    for (const reset of resets) this.add(reset);
  }

  add(reset: Reset): void {
    const key = keyOfRun(reset.seen.actor, reset.run);
    const other = this.#latest.get(key);
    if (other === undefined || other.seen.counter < reset.seen.counter)
      this.#latest.set(key, reset);
  }

  /** Returns the reset that has seen most of the entry's run. */
  find({ actor, run }: Entry): Reset | undefined {
    if (run === undefined || this.#latest.size === 0) return undefined;
    return this.#latest.get(keyOfRun(actor, run));
  }

  /** Returns the resets that find() may return. */
  list(): Reset[] {
    return [...this.#latest.values()];
  }
}

function keyOfRun(actor: Actor, { from, index }: Run): string {
  return `${actor} ${from} ${index}`;
}

/** Returns the latest value among the entries of one name. */
export function baseOf(group: readonly Entry[]): Entry | undefined {
  if (group.length === 1) return group[0]!.run === undefined ? group[0] : undefined;
  return latestOf(group.filter(({ run }) => run === undefined));
}

/** Whether a run adds to the value `base`. An earlier run counts as overwritten. */
export function isCounted(entry: Entry, base: Entry | undefined): boolean {
  return entry.run !== undefined && (base === undefined || compareStamps(entry, base) > 0);
}

/**
 * Returns the exact number that the entries of one name stand for, or undefined if their value is
 * no number. The entries must have their values.
 */
export function numberOf(group: readonly Entry[], resets: ResetIndex): string | undefined {
  const base = baseOf(group);
  if (base?.isHead) return undefined;
  let sum = base === undefined ? '0' : toDecimal(valueOfEntry(base).toString('latin1'));
  if (sum === undefined) return undefined;
  for (const entry of group) {
    if (!isCounted(entry, base)) continue;
    sum = addDecimals(sum, subtractDecimals(entry.run!.sum, resets.find(entry)?.run.sum ?? '0'));
  }
  return sum;
}

/** Returns the value of the entries of one name. It is that of baseOf() if nothing adds to it. */
export function shownValueOf(group: readonly Entry[], resets: ResetIndex): Buffer {
  const base = baseOf(group);
  const sum = group.some((entry) => isCounted(entry, base)) ? numberOf(group, resets) : undefined;
  return sum === undefined ? valueOfEntry(base!) : Buffer.from(sum, 'latin1');
}

function valueOfEntry({ value }: Entry): Buffer {
  if (value === undefined) throw badBytes('an entry in a table has no value');
  return value;
}
