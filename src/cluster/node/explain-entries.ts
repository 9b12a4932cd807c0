// Explains the value of an active-active key by the entries from which it is derived (crdt/).

import { subtractDecimals } from '../../dynamo/causality/decimal.ts';
import { compareDots } from '../../dynamo/causality/dot.ts';
import type { Entry } from '../../dynamo/causality/entry-table.ts';
import type { Sibling } from '../../dynamo/causality/stored-object.ts';
import { withPassedExpiries } from '../../dynamo/crdt/passed-expiries.ts';
import {
  baseOf,
  contentOf,
  groupByName,
  isCounted,
  numberOf,
  ResetIndex,
  typeOfContent,
} from '../../dynamo/crdt/shown-value.ts';
import { tableOf, withShownValues } from '../../dynamo/crdt/sibling-tables.ts';

/**
 * `shown`: reads return this write. `added`: these increments count. `older`: a concurrent write of
 * the element is later, or is no number. `hidden`: a concurrent write has changed the type, or
 * follows an expiry that has ended this write.
 */
export type EntryFate = 'shown' | 'added' | 'older' | 'hidden';

export interface EntryVerdict {
  readonly entry: Entry;
  readonly fate: EntryFate;
  /** The part of a node's increments that no overwrite has seen; undefined for a write. */
  readonly amount: string | undefined;
}

/** Returns the entries by element. The elements with concurrent entries come first. */
export function judgeEntries(sibling: Sibling): EntryVerdict[] {
  const table = tableOf(sibling);
  const all = withShownValues(table.entries, sibling);
  const { entries } = withPassedExpiries({ ...table, entries: all });
  const content = contentOf(entries);
  if (content === 'nothing') return [];
  const resets = new ResetIndex(table.resets);
  const judge = (entry: Entry, fate: EntryFate): EntryVerdict => {
    const amount = entry.run && subtractDecimals(entry.run.sum, resets.find(entry)?.run.sum ?? '0');
    return { entry, fate, amount };
  };
  const type = typeOfContent(content);
  const groups = groupByName(entries, type).sort((a, b) => b.length - a.length);
  const visible = groups.flatMap((group) => {
    const base = baseOf(group);
    return group.map((entry) => {
      if (entry === base) return judge(entry, 'shown');
      const isAdded = isCounted(entry, base) && numberOf(group, resets) !== undefined;
      return judge(entry, isAdded ? 'added' : 'older');
    });
  });
  const shown = new Set(groups.flat());
  const hidden = all.filter((entry) => !shown.has(entry));
  return [...hidden.map((entry) => judge(entry, 'hidden')), ...visible];
}

/** Whether the sibling combines `write` with other writes, none of which has seen it. */
export function isMergedInto(write: Pick<Sibling, 'dot'>, sibling: Sibling): boolean {
  return tableOf(sibling).versions.some((version) => compareDots(version, write.dot) === 0);
}
