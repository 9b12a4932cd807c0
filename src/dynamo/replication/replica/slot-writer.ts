// Changes whole slots of the replica: drops them, adds a table to them, or takes a damaged file out
// of them. The observers do not learn the keys of such a change, only its slots.

import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import type { Engine, KnownDamage, Written } from '../../../parts/storage/engine.ts';
import type { Change } from '../../../parts/storage/engine-key.ts';
import type { IncomingTable, Installation } from '../../../parts/storage/table-transfer.ts';
import { decodeObject } from '../../causality/object-format.ts';
import { EMPTY_OBJECT } from '../../causality/siblings.ts';
import type { ReceivedTable } from '../../local-data/node-engine.ts';
import type { SlotAt } from '../../protocol/addressing.ts';
import type { ChangeSource } from '../register/change-source.ts';
import type { CopyObservers, TableSlot } from './copy-observers.ts';
import { putOf } from './copy-writer.ts';

interface KeptCopy {
  readonly key: Buffer;
  readonly encoded: Buffer;
}

export type TableEntries = Extract<ChangeSource, 'transfer' | 'load' | 'loaded-pages'>;

interface AddedTable extends Omit<Installation, 'onInstalled'> {
  readonly source: TableEntries;
  readonly slots: readonly TableSlot[];
}

interface AbandonedFiles {
  readonly damage: KnownDamage;
  /** See DamageControl.abandon(). */
  readonly corrections: readonly Change[];
}

export class SlotWriter {
  readonly #engine: Engine;
  readonly #observers: CopyObservers;
  readonly #digestSeed: number;

  constructor(engine: Engine, observers: CopyObservers, digestSeed: number) {
    this.#engine = engine;
    this.#observers = observers;
    this.#digestSeed = digestSeed;
  }

  /** Removes all copies in the slots, of which there must be some. Throws like Engine.drop. */
  drop(keyspace: KeyspaceNumber, slots: SlotSet, source: 'flush' | 'release' | 'damage'): Written {
    const ranges = slots.spans().map((span) => ({ keyspace, ...span }));
    const written = this.#engine[source === 'release' ? 'giveUp' : 'drop'](...ranges);
    this.#observers.noteDropped(keyspace, slots, source);
    return written;
  }

  /** Flushes a slot except for these copies, which stay as they are. Throws like Engine.replace. */
  flushAllBut({ keyspace, slot }: SlotAt, kept: readonly KeptCopy[]): Written {
    const puts = kept.map(({ encoded, key }) => {
      const step = { before: EMPTY_OBJECT, after: decodeObject(encoded), encoded };
      return putOf(this.#digestSeed, { keyspace, slot, key }, step);
    });
    const written = this.#engine.replace({ keyspace, fromSlot: slot, toSlot: slot }, puts);
    this.#observers.noteRemovedKeys(keyspace, SlotSet.of([slot]), 'flush');
    return written;
  }

  /** Adds a table below all other data, under the conditions of IncomingTable.install(). */
  install(table: ReceivedTable, { slots, source, ...installation }: AddedTable): Promise<boolean> {
    const { keyspace } = installation.totals;
    const onInstalled = () => this.#observers.noteTable(keyspace, slots, source);
    return (table as IncomingTable).install({ ...installation, onInstalled });
  }

  /** Makes the slots ignore damaged files. Throws like Engine.write. */
  abandon(keyspace: KeyspaceNumber, slots: readonly Slot[], files: AbandonedFiles): void {
    this.#engine.damage.abandon(files.damage, keyspace, slots, files.corrections);
    this.#observers.noteRepaired(keyspace, slots);
  }
}
