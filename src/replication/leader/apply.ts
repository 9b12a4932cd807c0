// Applies a committed entry to the local copies. That is an ordinary merge of complete objects, so
// it may be repeated, interrupted, or overtaken by repair.
//
// Invariant: only committed entries become objects. Whatever repair spreads is therefore final.

import type { KeyspaceNumber } from '../../base/ids.ts';
import { sleep } from '../../host/host.ts';
import { ItemReader } from '../../protocol/batch-items.ts';
import type { LogEntry } from '../../protocol/log-messages.ts';
import { isCorruption } from '../../storage/engine.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { FastPathCopies } from '../replica/fast-path-copies.ts';

/**
 * Number of objects that are merged before other work gets an event-loop tick. A batch usually
 * takes one step. The steps of a large entry are short, because other commands need several ticks.
 */
const STEP_OBJECTS = { batch: 4_096, large: 512 };
/** Only the entries of large commands and transactions exceed this size. */
const LARGE_ENTRY_BYTES = 2 * 1024 * 1024;

export class Applier {
  readonly #context: ReplicationContext;
  readonly #copies: FastPathCopies;

  constructor(context: ReplicationContext) {
    this.#context = context;
    this.#copies = new FastPathCopies(context, context.replica);
  }

  /**
   * Returns undefined if all objects were merged at once. They are visible then, but not yet
   * durable. Calls `onPause` between the steps of a large entry. Throws or rejects with the errors
   * of Engine.write.
   */
  apply(keyspace: KeyspaceNumber, entry: LogEntry, onPause: () => void): Promise<void> | undefined {
    return this.#applyRest(new ItemReader(keyspace, entry.items), entry, onPause);
  }

  #applyRest(reader: ItemReader, entry: LogEntry, onPause: () => void): Promise<void> | undefined {
    const { clock, view } = this.#context;
    const { key, value } = reader;
    const { epoch, items } = entry;
    const keyspace = view.keyspace(key.keyspace);
    let reads: Promise<unknown>[] | undefined;
    const countMax = items.length > LARGE_ENTRY_BYTES ? STEP_OBJECTS.large : STEP_OBJECTS.batch;
    for (let count = 0; reader.next(); count++) {
      // If the slot has moved away since, its new replicas have received the object from the
      // leader.
      const isGone = view.epoch > epoch && !view.holders(keyspace, key.slot).includes(view.self);
      if (!isGone && this.#copies.merge(key, value) === 0) {
        const merging = this.#merge(reader);
        if (merging !== undefined) (reads ??= []).push(merging);
      }
      if (count < countMax) continue;
      const pause = sleep(clock, 0);
      return Promise.all([pause, ...(reads ?? [])]).then(() => {
        onPause();
        return this.#applyRest(reader, entry, onPause);
      });
    }
    return reads && Promise.all(reads).then(() => undefined);
  }

  /** A committed entry cannot be refused, so it may use the disk reserve. */
  #merge({ key, value }: ItemReader): Promise<unknown> | undefined {
    const { replica, view } = this.#context;
    const at = { keyspace: key.keyspace, slot: key.slot, key: key.view() };
    try {
      const merged = replica.merge(view.keyspace(at.keyspace), at, value.view(), 'upkeep');
      if (!(merged instanceof Promise)) return undefined;
      const merging = merged.catch(ignoreCorruption);
      // Prevents an unhandled rejection: the promise is not awaited if a later object is rejected.
      merging.catch(() => undefined);
      return merging;
    } catch (error) {
      return ignoreCorruption(error);
    }
  }
}

/** The slot of an unreadable copy is rebuilt from the other replicas (corruption-repair.ts). */
function ignoreCorruption(error: unknown): undefined {
  if (!isCorruption(error)) throw error;
}
