// Applies a committed entry to the local copies. That is an ordinary merge of complete objects, so
// it may be repeated, interrupted, or overtaken by repair. An object that replaces its copy is
// stored as a reference into the stored entry.
//
// Invariant: only committed entries become objects. Whatever repair spreads is therefore final.

import { sleep } from '../../../base/host/host.ts';
import { DeferredItems } from '../../../dynamo/local-data/key-loads.ts';
import { ItemReader } from '../../../dynamo/protocol/messages/batch-items.ts';
import type { LogEntry } from '../../../dynamo/protocol/messages/log-messages.ts';
import { ignoreCorruption } from '../../../parts/storage/engine.ts';
import { CommonSuffix, type Excerpt } from '../../../parts/storage/engine-key.ts';
import type { Group } from './group.ts';
import type { LogContext } from './log-context.ts';
import type { StoredItems } from './log-store.ts';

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
  /** The excerpts of the deferred objects, in their order. */
  readonly excerpts: (Excerpt | undefined)[];
}

export class Applier {
  readonly #context: LogContext;
  readonly #onPause: (group: Group) => void;

  /** `onPause` is called between the steps of a large entry. */
  constructor(context: LogContext, onPause: (group: Group) => void) {
    this.#onPause = onPause;
    this.#context = context;
  }

  /**
   * Returns undefined if all objects were merged at once. They are visible then, but not yet
   * durable. Throws or rejects with the errors of Engine.write.
   */
  apply(group: Group, entry: LogEntry): Promise<void> | undefined {
    return this.#applyRest(group, new ItemReader(group.id.keyspace, entry.items), entry);
  }

  #applyRest(group: Group, reader: ItemReader, entry: LogEntry): Promise<void> | undefined {
    const isLarge = entry.items.length > LARGE_ENTRY_BYTES;
    const countMax = isLarge ? STEP_OBJECTS.large : STEP_OBJECTS.batch;
    const step: Step = { epoch: entry.epoch, merges: [], deferred: undefined, excerpts: [] };
    const items = this.#context.logs.locateItems(entry);
    const excerpts = items && new ItemExcerpts(entry, items);
    for (let count = 0; reader.next(); count++) {
      this.#applyItem(step, reader, excerpts?.locate(reader), true);
      if (count < countMax) continue;
      const pause = sleep(this.#context.clock, 0);
      return Promise.all([pause, this.#finish(step)]).then(() => {
        this.#onPause(group);
        return this.#applyRest(group, reader, entry);
      });
    }
    return this.#finish(step);
  }

  /** With `mayDefer`, an object whose key is on disk is left for #finish(). */
  #applyItem(
    step: Step,
    reader: ItemReader,
    excerpt: Excerpt | undefined,
    mayDefer: boolean,
  ): void {
    const { replica, view } = this.#context;
    const { key, value } = reader;
    // If the slot has moved away since, its new replicas have received the object from the leader.
    const isGone =
      view.epoch > step.epoch &&
      !view.replicas(view.keyspace(key.keyspace), key.slot).includes(view.self);
    if (isGone) return;
    const result = replica.tryMergeLogged(key, value, excerpt);
    if (result === 'merged') return;
    const ownExcerpt = excerpt instanceof CommonSuffix ? excerpt : excerpt && { ...excerpt };
    if (result === 'on-disk' && mayDefer) {
      step.deferred ??= new DeferredItems(this.#context, key.keyspace);
      if (step.deferred.add(reader)) {
        step.excerpts.push(ownExcerpt);
        return;
      }
    }
    const merging = this.#merge(reader, ownExcerpt, step.epoch);
    if (merging !== undefined) step.merges.push(merging);
  }

  /** Returns undefined if all objects of the step are merged already. */
  #finish(step: Step): Promise<void> | undefined {
    const { deferred, merges } = step;
    if (!deferred?.count) return merges.length === 0 ? undefined : whenAll(merges);
    const excerpts = step.excerpts.values();
    const loading = deferred.forEachLoaded((reader) => {
      this.#applyItem(step, reader, excerpts.next().value, false);
    });
    return loading.then(() => whenAll(merges));
  }

  /** A committed entry cannot be refused, so it may use the disk reserve. */
  #merge(
    { key, value }: ItemReader,
    excerpt: Excerpt | undefined,
    epoch: number,
  ): Promise<unknown> | undefined {
    const { replica, view } = this.#context;
    const at = { keyspace: key.keyspace, slot: key.slot, key: key.view() };
    try {
      const options = { use: 'upkeep', excerpt, source: 'log' } as const;
      const known = view.keyspace(at.keyspace);
      // The keyspace may have become linearizable in a topology that this node has yet to learn.
      const keyspace = epoch > view.epoch ? { ...known, isLinearizable: true } : known;
      const merged = replica.merge(keyspace, at, value.view(), options);
      if (!(merged instanceof Promise)) return undefined;
      // The slot of an unreadable copy is rebuilt from the other replicas (corruption-repair.ts).
      const merging = merged.catch(ignoreCorruption);
      // Prevents an unhandled rejection: the promise is not awaited if a later object is rejected.
      merging.catch(() => undefined);
      return merging;
    } catch (error) {
      return ignoreCorruption(error);
    }
  }
}

/** Says where the engine has the objects of an entry, which must be located in their order. */
class ItemExcerpts {
  readonly #repeated: LogEntry['repeated'];
  readonly #items: StoredItems;
  /** The objects share one excerpt, which is copied for those that have to wait. */
  readonly #part: { readonly source: StoredItems['source']; offset: number };
  /** The number and size of the values that the stored entry omits before the current item. */
  #omittedCount = 0;
  #omittedBytes = 0;

  constructor({ repeated }: LogEntry, items: StoredItems) {
    this.#repeated = repeated;
    this.#items = items;
    this.#part = { source: items.source, offset: 0 };
  }

  locate({ key, value }: ItemReader): Excerpt {
    let next = this.#repeated?.[this.#omittedCount];
    while (next !== undefined && next.itemOffset < key.from) {
      this.#omittedBytes += next.length;
      this.#omittedCount += 1;
      next = this.#repeated?.[this.#omittedCount];
    }
    if (next !== undefined && next.itemOffset < value.from + value.length) {
      return new CommonSuffix(
        this.#items.values[this.#omittedCount]!,
        next.itemOffset - value.from,
      );
    }
    this.#part.offset = this.#items.offset + key.from - this.#omittedBytes;
    return this.#part;
  }
}

async function whenAll(merges: readonly Promise<unknown>[]): Promise<void> {
  await Promise.all(merges);
}
