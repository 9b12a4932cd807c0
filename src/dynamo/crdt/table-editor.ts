// Applies one write to the entries and resets of a table (causality/entry-table.ts).
//
// An actor's increments of one value form a run, whose entry has their sum. Each increment replaces
// that entry. A write that removes the entry cannot know whether the actor continues the run
// meanwhile, so it leaves a reset with the sum that it has seen. Only later increments then count.
//
// An increment is the exact difference between the command's result and the number that the entries
// stand for. So without concurrent writes, a float has the same rounding as in Redis.

import { bisect } from '../../base/lists/bisect.ts';
import { addDecimals, subtractDecimals, toDecimal } from '../causality/decimal.ts';
import {
  compareEntries,
  compareResets,
  type Entry,
  type EntryType,
  type Item,
  type Reset,
} from '../causality/entry-table.ts';
import type { PartialTable, SkippedEntries } from '../causality/entry-table-format.ts';
import { baseOf, isCounted, isLogged, numberOf, ResetIndex } from './shown-value.ts';
import { entryOf, isValueLeftOut, withValue } from './sibling-tables.ts';

/**
 * The number of resets that a key keeps for runs which have no entry. Removed elements would
 * otherwise take space for ever. If a forgotten run continues, its whole sum counts again.
 */
export const RESETS_MAX = 128;

interface Increment {
  readonly type: EntryType;
  readonly name: string;
  /** Returns the value that the old sibling shows. */
  before(): Buffer | undefined;
  readonly after: Buffer;
}

interface EditorOptions {
  readonly item: Item;
  /** Returns all entries of the old table, including the skipped entries. */
  readAll(): readonly Entry[];
}

export class TableEditor {
  /** The dot and the time of the write. */
  readonly item: Item;
  readonly #readAll: EditorOptions['readAll'];
  #entries: Entry[];
  #skipped: SkippedEntries | undefined;
  #resets: ResetIndex | undefined;
  #runCount = 0;

  constructor({ entries, resets, skipped }: PartialTable, { item, readAll }: EditorOptions) {
    this.item = item;
    this.#readAll = readAll;
    this.#skipped = skipped;
    this.#entries = entries.slice();
    this.#resets = resets.length === 0 ? undefined : new ResetIndex(resets);
  }

  removeAll(): void {
    this.replaceAll([]);
  }

  replaceAll(entries: Entry[]): void {
    this.#decodeSkipped();
    for (const entry of this.#entries) this.#noteRemoval(entry);
    this.#entries = entries;
  }

  removeOtherTypes(type: EntryType): void {
    if (this.#skipped?.type === type) return;
    if (this.#entries[0]?.type === type && this.#entries.at(-1)!.type === type) return;
    this.#keep((entry) => entry.type === type);
  }

  keepEntries(entries: ReadonlySet<Entry>): void {
    this.#keep((entry) => entries.has(entry));
  }

  keepNames(names: ReadonlySet<string>): void {
    this.#keep(({ name }) => names.has(name));
  }

  remove(name: string): void {
    const { from, count } = this.#find(name);
    for (const entry of this.#entries.splice(from, count)) this.#noteRemoval(entry);
  }

  write(type: EntryType, name: string): void {
    const { from, count } = this.#find(name);
    const removed = this.#entries.splice(from, count, entryOf(this.item, type, name));
    for (const entry of removed) this.#noteRemoval(entry);
  }

  /** Returns false, and changes nothing, unless the entries can stand for the result exactly. */
  increment({ after, before, name, type }: Increment): boolean {
    const { from, count } = this.#find(name);
    const group = this.#entries
      .slice(from, from + count)
      .map((entry) => (isValueLeftOut(entry) ? withValue(entry, before()) : entry));
    const old = numberOf(group, (this.#resets ??= new ResetIndex([])));
    const text = after.toString('latin1');
    const result = toDecimal(text);
    if (old === undefined || result === undefined) return false;
    if (type !== 'zset' && result !== text) return false;
    const own = group.find(({ actor, run }) => run !== undefined && actor === this.item.actor);
    const continued = own !== undefined && isCounted(own, baseOf(group)) ? own.run : undefined;
    const start = continued ?? { from: this.item.counter, index: this.#runCount++, sum: '0' };
    const sum = addDecimals(start.sum, subtractDecimals(result, old));
    const run = { from: start.from, index: start.index, sum };
    const next = group.filter((entry) => entry !== own);
    next.push({ ...entryOf(this.item, type, name), run });
    this.#entries.splice(from, count, ...next.sort(compareEntries));
    return true;
  }

  /**
   * Gives a logged value the dot of this write, if that is logged too. An extended lock then
   * survives a write that has found it expired. It keeps its time, and so its place among SETs.
   */
  renewLoggedValue(): void {
    const { actor, counter } = this.item;
    this.#entries = this.#entries.map((entry) => {
      return isLogged(entry) && entry.actor === actor ? { ...entry, counter } : entry;
    });
    this.#entries.sort(compareEntries);
  }

  countNames(): number {
    let count = this.#skipped?.nameCount ?? 0;
    let last: string | undefined;
    for (const { name } of this.#entries) {
      if (name !== last) count += 1;
      last = name;
    }
    return count;
  }

  /**
   * Returns the result. Another replica may purge a dead key meanwhile, so the successor of a dead
   * key keeps no item with an old dot.
   */
  finish({ wasDead }: { readonly wasDead: boolean }): Omit<PartialTable, 'versions'> {
    const skipped = this.#skipped;
    const entries = this.#entries;
    const index = this.#resets;
    const all = index?.list() ?? [];
    if (index === undefined || all.length === 0) return { entries, resets: all, skipped };
    const { actor, counter } = this.item;
    const used = new Set(entries.flatMap((entry) => index.find(entry) ?? []));
    // This write's context covers the runs that its own actor has ended.
    const waiting = all.filter((reset) => !used.has(reset) && reset.seen.actor !== actor);
    const kept = [...used, ...waiting.sort((a, b) => b.time - a.time).slice(0, RESETS_MAX)];
    const resets = wasDead ? kept.map((reset) => ({ ...reset, actor, counter })) : kept;
    return { entries, resets: resets.sort(compareResets), skipped };
  }

  #decodeSkipped(): void {
    if (this.#skipped === undefined) return;
    const decoded = new Set(this.#skipped.ranges.map(({ nextName }) => nextName));
    const others = this.#readAll().filter(({ name }) => !decoded.has(name));
    this.#entries = [...others, ...this.#entries].sort(compareEntries);
    this.#skipped = undefined;
  }

  #keep(isKept: (entry: Entry) => boolean): void {
    this.#decodeSkipped();
    for (const entry of this.#entries) if (!isKept(entry)) this.#noteRemoval(entry);
    this.#entries = this.#entries.filter(isKept);
  }

  #noteRemoval({ actor, counter, run }: Entry): void {
    if (run === undefined) return;
    const reset: Reset = { ...this.item, seen: { actor, counter }, run };
    (this.#resets ??= new ResetIndex([])).add(reset);
  }

  /** Returns the place of a name's entries. All entries must have one type. */
  #find(name: string): { readonly from: number; readonly count: number } {
    const entries = this.#entries;
    const from = bisect(entries.length, (at) => entries[at]!.name < name);
    let to = from;
    while (entries[to]?.name === name) to += 1;
    return { from, count: to - from };
  }
}
