// Applies a committed entry to the local copies. That is an ordinary merge of complete objects, so
// it may be repeated, interrupted, or overtaken by repair.
//
// Invariant: only committed entries become objects. Whatever repair spreads is therefore final.

import type { KeyspaceNumber } from '../../base/ids.ts';
import { sleep } from '../../host/host.ts';
import { ItemReader } from '../../protocol/messages/batch-items.ts';
import type { LogEntry } from '../../protocol/messages/log-messages.ts';
import { DeferredItems } from '../../replication/fast-path/key-loads.ts';
import type { ReplicationContext } from '../../replication/replica/context.ts';
import { FastPathCopies, ON_DISK } from '../../replication/replica/fast-path-copies.ts';
import { isCorruption } from '../../storage/engine.ts';

/**
 * Number of objects that are merged before other work gets an event-loop tick. A batch usually
 * takes one step. The steps of a large entry are short, because other commands need several ticks.
 */
const STEP_OBJECTS = { batch: 4_096, large: 512 };
/** Only the entries of large commands and transactions exceed this size. */
const LARGE_ENTRY_BYTES = 2 * 1024 * 1024;

/** The objects of one step that wait for the disk. */
interface Step {
  /** The epoch of the entry. */
  readonly epoch: number;
  readonly merges: Promise<unknown>[];
  deferred: DeferredItems | undefined;
}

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
    const isLarge = entry.items.length > LARGE_ENTRY_BYTES;
    const countMax = isLarge ? STEP_OBJECTS.large : STEP_OBJECTS.batch;
    const step: Step = { epoch: entry.epoch, merges: [], deferred: undefined };
    for (let count = 0; reader.next(); count++) {
      this.#applyItem(step, reader, true);
      if (count < countMax) continue;
      const pause = sleep(this.#context.clock, 0);
      return Promise.all([pause, this.#finish(step)]).then(() => {
        onPause();
        return this.#applyRest(reader, entry, onPause);
      });
    }
    return this.#finish(step);
  }

  /** With `mayDefer`, an object whose key is on disk is left for #finish(). */
  #applyItem(step: Step, reader: ItemReader, mayDefer: boolean): void {
    const { view } = this.#context;
    const { key, value } = reader;
    // If the slot has moved away since, its new replicas have received the object from the leader.
    const isGone =
      view.epoch > step.epoch &&
      !view.holders(view.keyspace(key.keyspace), key.slot).includes(view.self);
    if (isGone) return;
    const sequence = this.#copies.merge(key, value);
    if (sequence > 0) return;
    if (sequence === ON_DISK && mayDefer) {
      step.deferred ??= new DeferredItems(this.#context, key.keyspace);
      if (step.deferred.add(reader)) return;
    }
    const merging = this.#merge(reader);
    if (merging !== undefined) step.merges.push(merging);
  }

  /** Returns undefined if all objects of the step are merged already. */
  #finish(step: Step): Promise<void> | undefined {
    const { deferred, merges } = step;
    const whenMerged = () => Promise.all(merges).then(() => undefined);
    if (!deferred?.count) return merges.length === 0 ? undefined : whenMerged();
    const loading = deferred.forEachLoaded((reader) => this.#applyItem(step, reader, false));
    return loading.then(whenMerged);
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
