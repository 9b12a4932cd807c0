// Loads the keys of a snapshot into an empty keyspace as tables.
//
// A batch is no transaction, so the fence cannot guard it. Instead the fence names the load, and
// the next snapshot, also that of another importer, ends that load before it changes a key.
//
// The schedule drops the row of a key that it does not find. So an expiry that is stored as it is
// gets its row only when its batch is durable, and all expiries that may come near before then are
// postponed.

import { setTimeout as sleep } from 'node:timers/promises';
import { COLLECTION_TRAITS } from '../../../../base/data-types.ts';
import { fieldPart } from '../../../../parts/datatypes/collection-part.ts';
import { fieldExpiriesOf } from '../../../../parts/datatypes/envelope.ts';
import {
  type Entry,
  isEntry,
  type MovedValue,
  type StagedCollection,
} from '../../entries/entry.ts';
import { excerpt } from '../../entries/omissions.ts';
import { type StagedValue, StagingBuilder, stagedParts } from '../../entries/staged-collections.ts';
import type { TableLoad } from '../../load/table-load.ts';
import type { Outcome } from '../target/entry-writer.ts';
import type { SourceSize } from '../target/keyspace-loads.ts';
import { TableWriter } from '../target/table-writer.ts';
import type { Copy } from './copy.ts';
import type { ExpiringItem } from './expiry-schedule.ts';
import { FENCE_KEY, readFence } from './fenced-target.ts';
import { SnapshotNeeded, tooLargeError } from './interruptions.ts';

/** The time for which a batch may be on its way. A longer delay may need a new snapshot. */
const BATCH_DELAY_MS = 120_000;
/** While it waits for a batch, the importer looks this often for expiries that have come near. */
const REVIEW_MS = 100;

/** A key that is not durable yet, and has an expiry or expiring fields. */
interface PendingKey {
  readonly expiresAt: number;
  readonly hash: StagedValue | undefined;
  /** The expiries up to this time were postponed. */
  readonly horizonMs: number;
}

export class SnapshotTables {
  readonly #copy: Copy;
  readonly #keyspace: string;
  readonly #writer: TableWriter;
  /** Maps the number of keys that were added before a key to that key. */
  readonly #pending = new Map<number, PendingKey>();
  #added = 0;
  #done = 0;

  /** Returns undefined if the keyspace cannot be loaded. Rejects with DISK_FULL. */
  static async begin(copy: Copy, keyspace: string, size: SourceSize) {
    const { loads, target } = copy;
    const load = await loads.begin(keyspace, size);
    if (load === undefined) return undefined;
    await target.commit(keyspace, [['HSET', FENCE_KEY, 'load', load.time]]);
    await target.retry(() => load.checkRoom(size.bytes));
    return new SnapshotTables(copy, keyspace, load);
  }

  private constructor(copy: Copy, keyspace: string, load: TableLoad) {
    const { content, target } = copy;
    this.#copy = copy;
    this.#keyspace = keyspace;
    this.#writer = new TableWriter({
      load: { fromSlot: 0, acceptsStoredFormats: load.acceptsStoredFormats },
      staging: content.keys,
      send: (batch) =>
        target.retry(async () => {
          await target.commit(keyspace, []);
          return await load.send(batch);
        }),
      onDone: (key, outcome) => this.#finishKey(key, outcome),
    });
  }

  get isFull(): boolean {
    return this.#writer.isFull;
  }

  /** Adds a key, and returns true. Returns false if the key must be written with commands. */
  tryAdd(found: Entry | StagedCollection): boolean {
    const { key } = found;
    const { expiresAt } = isEntry(found) ? (found.values[0] as MovedValue) : found;
    const hash = !isEntry(found) && hasExpiringFields(found) ? found : undefined;
    if (expiresAt === 0 && hash === undefined) return this.#count(this.#writer.tryAdd(found));
    const horizonMs = this.#copy.schedule.horizonMs + BATCH_DELAY_MS;
    const storedMs = this.#postponeIfNear({ keyspace: this.#keyspace, key }, expiresAt, horizonMs);
    const stored = isEntry(found)
      ? { ...found, values: [{ ...(found.values[0] as MovedValue), expiresAt: storedMs }] }
      : { ...found, ...(hash && this.#postponeFields(found, horizonMs)), expiresAt: storedMs };
    const index = this.#added;
    if (!this.#count(this.#writer.tryAdd(stored))) return false;
    this.#pending.set(index, { expiresAt, hash, horizonMs });
    return true;
  }

  flush(): Promise<void> {
    return this.#reviewDuring(this.#writer.flush());
  }

  /** Resolves when all keys are durable, and their expiries are in the schedule. */
  settle(): Promise<void> {
    return this.#reviewDuring(this.#writer.settle());
  }

  /** Waits for the batches in flight, and ends the load if the cluster is available. */
  async end(): Promise<void> {
    await this.#writer.abandon();
    await this.#copy.loads.end(this.#keyspace);
  }

  #count(isAdded: boolean): boolean {
    if (isAdded) this.#added += 1;
    return isAdded;
  }

  #postponeIfNear(item: ExpiringItem, expiresAt: number, horizonMs: number): number {
    const isNear = expiresAt !== 0 && expiresAt <= horizonMs;
    return isNear ? this.#copy.schedule.postpone(item, expiresAt) : expiresAt;
  }

  /** Returns the hash with the times to store for its fields. */
  #postponeFields(hash: StagedCollection, horizonMs: number): StagedValue {
    const { keys } = this.#copy.content;
    const builder = new StagingBuilder(keys, hash.type);
    for (const part of stagedParts(keys, hash)) {
      if (part.kind !== 'field' || part.expiresAt === undefined) builder.add(part);
      else {
        const { field, value, expiresAt } = part;
        const item = { keyspace: this.#keyspace, key: hash.key, field };
        builder.add(fieldPart(field, value, this.#postponeIfNear(item, expiresAt, horizonMs)));
      }
    }
    return builder.finish() as StagedValue;
  }

  #finishKey(key: Buffer, outcome: Outcome): void {
    if (typeof outcome === 'object')
      throw tooLargeError(`${excerpt(key)} has a ${outcome.leftOut}`);
    if (outcome !== 'written') {
      throw new SnapshotNeeded(`${excerpt(key)} has changed or expired while it was being loaded`);
    }
    const pending = this.#pending.get(this.#done);
    this.#pending.delete(this.#done++);
    if (pending === undefined) return;
    const { content, schedule } = this.#copy;
    const { expiresAt, hash, horizonMs } = pending;
    const keyspace = this.#keyspace;
    if (expiresAt > horizonMs) schedule.watch({ keyspace, key }, expiresAt);
    for (const part of hash === undefined ? [] : stagedParts(content.keys, hash)) {
      if (part.kind !== 'field' || (part.expiresAt ?? 0) <= horizonMs) continue;
      schedule.watch({ keyspace, key, field: part.field }, part.expiresAt as number);
    }
  }

  async #reviewDuring(work: Promise<void>): Promise<void> {
    const ended = Promise.allSettled([work]);
    do await this.#copy.writer.flush();
    while (!(await Promise.race([ended, sleep(REVIEW_MS, undefined, { ref: false })])));
    await work;
  }
}

/** Makes sure that no batch of an earlier snapshot is stored any more. */
export async function endRecordedLoad({ loads, target }: Copy, keyspace: string): Promise<void> {
  const { load } = await target.retry(() => readFence(target.clients, keyspace));
  if (load === undefined) return;
  await target.retry(() => loads.endEarlier(keyspace, Number(load)));
  await target.commit(keyspace, [['HDEL', FENCE_KEY, 'load']]);
}

function hasExpiringFields({ type, envelope }: StagedCollection): boolean {
  if (!COLLECTION_TRAITS[type].hasFieldExpiry) return false;
  return fieldExpiriesOf({ value: envelope, isCollection: true }) !== undefined;
}
