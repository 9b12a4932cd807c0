// A large transaction writes under provisional positions (position.ts), because other entries are
// logged while it runs. Its objects get their final positions just before they are logged.
//
// The positions in the log must ascend, because a purge watermark covers all earlier positions.

import type { Dot } from './dot.ts';
import type { EntryTable, Run } from './entry-table.ts';
import { decodeTable, encodeTable } from './entry-table-format.ts';
import { LOG } from './position.ts';
import type { Counter, Sibling, StoredObject } from './stored-object.ts';

export interface Renumbering {
  /** Returns the final position for a provisional position, and any other position unchanged. */
  finalOf(position: number): number;
  /** Whether times are positions too, as in a linearizable keyspace. */
  readonly hasTimes: boolean;
}

export function renumbered(object: StoredObject, { finalOf, hasTimes }: Renumbering): StoredObject {
  const dotOf = (dot: Dot) =>
    dot.actor === LOG ? { actor: LOG, counter: finalOf(dot.counter) } : dot;
  const timeOf = (time: number) => (hasTimes ? finalOf(time) : time);
  const counterOf = (counter: Counter): Counter => ({
    ...counter,
    baseTime: timeOf(counter.baseTime),
    expiryTime: timeOf(counter.expiryTime),
    contributions: counter.contributions.map((contribution) => {
      if (contribution.actor !== LOG) return contribution;
      const { from, last, seen } = contribution;
      return { ...contribution, from: finalOf(from), last: finalOf(last), seen: finalOf(seen) };
    }),
  });
  const siblingOf = (sibling: Sibling): Sibling => {
    const moved = { ...sibling, dot: dotOf(sibling.dot), time: timeOf(sibling.time) };
    if (sibling.table !== undefined) {
      const table = renumberedTable(decodeTable(sibling.table, sibling.time), finalOf);
      return { ...moved, table: encodeTable(table, moved.time) };
    }
    return sibling.counter === undefined
      ? moved
      : { ...moved, counter: counterOf(sibling.counter) };
  };
  return { context: object.context.map(dotOf), siblings: object.siblings.map(siblingOf) };
}

/** The items keep their order, because renumbering keeps the order of positions. */
function renumberedTable(table: EntryTable, finalOf: Renumbering['finalOf']): EntryTable {
  const move = <Item extends Dot>(item: Item): Item =>
    item.actor === LOG ? { ...item, counter: finalOf(item.counter) } : item;
  const runOf = ({ actor }: Dot, run: Run): Run =>
    actor === LOG ? { ...run, from: finalOf(run.from) } : run;
  return {
    versions: table.versions.map(move),
    entries: table.entries.map((entry) => {
      return { ...move(entry), run: entry.run && runOf(entry, entry.run) };
    }),
    resets: table.resets.map((reset) => {
      return { ...move(reset), seen: move(reset.seen), run: runOf(reset.seen, reset.run) };
    }),
  };
}
