// Records the slots that do not need a damaged file, because their entries in it were copied,
// replaced or dropped. Readers ignore the file in these slots, and it is deleted once all of its
// slots are abandoned. The record is only in memory, so a restart begins the repair again.
//
// An instance is immutable, because a snapshot lacks the entries that have replaced the file.

import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import { type DropMap, NO_DROPS } from '../drop-map.ts';

/** A sequence greater than that of any entry, so that a drop with it hides all entries. */
const LAST_SEQUENCE = Number.MAX_SAFE_INTEGER;

export class AbandonedSlots {
  /** The abandoned slots of each file number, as drops that apply to this file alone. */
  readonly #byFile: ReadonlyMap<number, DropMap>;
  /** The files may be deleted only when the writes up to this sequence are in tables. */
  readonly sequence: number;
  readonly #combined = new WeakMap<DropMap, Map<number, DropMap>>();

  constructor(byFile: ReadonlyMap<number, DropMap> = new Map(), sequence = 0) {
    this.#byFile = byFile;
    this.sequence = sequence;
  }

  has(file: number, at: { readonly keyspace: KeyspaceNumber; readonly slot: Slot }): boolean {
    return (this.#byFile.get(file)?.sequenceAt(at) ?? 0) > 0;
  }

  /** Returns all that hides entries of the file: the drops, and its abandoned slots. */
  hiding(file: number, drops: DropMap): DropMap {
    const abandoned = this.#byFile.get(file);
    if (abandoned === undefined) return drops;
    const known = this.#combined.getOrInsertComputed(drops, () => new Map());
    return known.getOrInsertComputed(file, () => drops.overlaidWith(abandoned));
  }

  with(
    files: Iterable<number>,
    keyspace: KeyspaceNumber,
    slots: readonly Slot[],
    sequence: number,
  ): AbandonedSlots {
    const spans = SlotSet.of(slots).spans();
    const drops = spans.map((span) => ({ keyspace, ...span, sequence: LAST_SEQUENCE }));
    const byFile = new Map(this.#byFile);
    for (const file of files) byFile.set(file, (byFile.get(file) ?? NO_DROPS).with(drops));
    return new AbandonedSlots(byFile, sequence);
  }

  /** Forgets the files that have been deleted. */
  only(files: ReadonlySet<number>): AbandonedSlots {
    const kept = [...this.#byFile].filter(([file]) => files.has(file));
    return new AbandonedSlots(new Map(kept), this.sequence);
  }
}
