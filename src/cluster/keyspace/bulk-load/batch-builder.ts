// The first job of a load. It validates a batch (load-batch.ts), builds the heads and pages of its
// collections as RESTORE does, and sorts everything into the records of two tables: one for the
// pages, and one for the keys.

import { asBuffer, ByteReader, type ByteSpan, badBytes } from '../../../base/bytes.ts';
import { hasCode, KvorumError } from '../../../base/errors.ts';
import { hasExpired } from '../../../base/expiry.ts';
import type { JobPace } from '../../../base/host/host.ts';
import type { Slot } from '../../../base/ids.ts';
import type { HybridTime } from '../../../dynamo/causality/hybrid-clock.ts';
import { decodeObject } from '../../../dynamo/causality/object-format.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import { checkObjectGrowth, defaultExpiry } from '../../../dynamo/objects/change.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import { ItemReader } from '../../../dynamo/protocol/messages/batch-items.ts';
import {
  type Chunk,
  type ChunkValue,
  readChunk,
} from '../../../dynamo/protocol/messages/collection-chunks.ts';
import { ANCHOR, isPageSpan, pageKey } from '../../../dynamo/protocol/page-keys.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import { idOfLoadedChunk } from '../../../log/leader/maintenance/chunks.ts';
import { encodeAnchor } from '../../../log/leader/pages/anchor.ts';
import { KEY_BYTES_MAX } from '../../../log/leader/write-set/batch-keys.ts';
import type { EncodingLimits } from '../../../parts/datatypes/encoding-limits.ts';
import {
  type CollectionId,
  decodeEnvelope,
  encodeEnvelope,
  NO_PAGES,
} from '../../../parts/datatypes/envelope.ts';
import {
  findInliningObstacle,
  inlineCollection,
  needsInlining,
} from '../../../parts/datatypes/inlining.ts';
import {
  classifyLastChunk,
  classifyObject,
  hasPagedHead,
  readLiveString,
  selectRestoredValues,
} from '../restore/restore-counts.ts';
import {
  BATCH_KEYS_MAX,
  type BatchEntry,
  type BatchResult,
  type DumpPayload,
  type LoadException,
  type LoadedString,
  readEntry,
  readSections,
  type Section,
} from './load-batch.ts';
import { type Records, RecordsWriter } from './load-records.ts';
import {
  type BuiltCollection,
  buildCollection,
  CollectionIds,
  checkTrees,
  type NumberedPage,
} from './loaded-collections.ts';

/** The longest key that the servers accept from a client. A backup may have longer keys. */
const CLIENT_KEY_BYTES_MAX = 16 * 1024;
/** About the size of the version that the object of a loaded value gets. */
const VERSION_BYTES = 32;
/** A batch may grow to this size when its DUMP payloads are decompressed and become trees. */
const BUILT_BYTES_MAX = 160 * 1024 * 1024;
/**
 * The size of the output, as a multiple of the batch. Keys and pages get half of it each, and
 * records that outgrow their half move to memory of their own.
 */
export const OUTPUT_FACTOR = 3;
const BYTES_PER_PACE_CHECK = 64 * 1024;
const NO_OBJECT = { siblings: 0, bytes: 0 };

export interface BuildOrder {
  readonly batch: Uint8Array;
  /** The shared memory to which the job writes the records. */
  readonly output: Uint8Array;
  readonly keyspace: Keyspace;
  /** The time at which the load began. */
  readonly time: HybridTime;
  readonly nowMs: number;
  /** What turns a client's expiry time into cluster time; see ClusterTime.leadMs(). */
  readonly timeLeadMs: number;
  readonly encodingLimits: EncodingLimits;
  /** Until this time, the sweeper keeps the pages even without their heads. */
  readonly keptUntilMs: number;
  /** A random number from which the ids of the collections are drawn. */
  readonly idSeed: number;
}

/** The part of a collection that begins or ends in another batch. */
export interface PartialCollection {
  /** The joined chunks, with the first page if they begin the collection, and no other page. */
  readonly chunk: Chunk;
  readonly index: number;
}

export interface BuiltBatch extends BatchResult {
  readonly pageRecords: Records | undefined;
  readonly keyRecords: Records | undefined;
  /** The most values that any key has. */
  readonly siblingsMax: number;
  readonly partialCollections: readonly PartialCollection[];
}

/** The chunks of one collection so far. */
interface JoinedChunks {
  readonly first: Chunk;
  readonly pages: NumberedPage[];
}

/** Rejects with BAD_BYTES or VALUE_TOO_LARGE, or with CLOSED if the job is cancelled. */
export async function buildBatch(order: BuildOrder, pace: JobPace): Promise<BuiltBatch> {
  const builder = new BatchBuilder(order);
  let pacedBytes = 0;
  for (const section of readSections(asBuffer(order.batch))) {
    for (const _ of builder.addSection(section)) {
      if (builder.bytes - pacedBytes < BYTES_PER_PACE_CHECK) continue;
      await pace.spend(builder.bytes - pacedBytes);
      if (pace.isCancelled) throw new KvorumError('CLOSED', 'the node stops', 'Use another node.');
      pacedBytes = builder.bytes;
    }
  }
  return builder.finish();
}

class BatchBuilder {
  /** The size of the keys and values that have been built. */
  bytes = 0;
  readonly #order: BuildOrder;
  readonly #ids: CollectionIds;
  readonly #keyWriter: RecordsWriter;
  readonly #pageWriter: RecordsWriter;
  readonly #exceptions: [number, LoadException][] = [];
  readonly #partialCollections: PartialCollection[] = [];
  /** The index of the current key. */
  #index = 0;
  #siblingsMax = 1;
  /** The current slot, and its unfinished collections by their tokens. */
  #slot = 0 as Slot;
  readonly #chunks = new Map<number, JoinedChunks>();

  constructor(order: BuildOrder) {
    this.#order = order;
    const output = asBuffer(order.output);
    const half = Math.floor(output.length / 2);
    this.#keyWriter = new RecordsWriter(output.subarray(0, half));
    this.#pageWriter = new RecordsWriter(output.subarray(half));
    this.#ids = new CollectionIds(order.idSeed);
  }

  /** Yields after each key. */
  *addSection({ body, kind, slot }: Section): Generator<void, void> {
    if (slot !== this.#slot) this.#endSlot();
    this.#slot = slot;
    if (kind === 'saved-items') {
      for (const items = new ItemReader(this.#order.keyspace.number, body); items.next();) {
        if (!isPageSpan(items.key)) yield this.#addSaved(items.key.view(), items.value);
      }
      return;
    }
    for (const r = new ByteReader(body); r.left > 0;) {
      yield kind === 'chunk' ? this.#addChunk(readChunk(r)) : this.#addEntry(readEntry(r));
    }
  }

  finish(): BuiltBatch {
    this.#endSlot();
    return {
      keys: this.#index,
      exceptions: this.#exceptions,
      pageRecords: this.#pageWriter.finish(),
      keyRecords: this.#keyWriter.finish(),
      siblingsMax: this.#siblingsMax,
      partialCollections: this.#partialCollections,
    };
  }

  #endSlot(): void {
    for (const joined of this.#chunks.values()) this.#addPartial(joined, undefined);
    this.#chunks.clear();
    this.#keyWriter.endSlot();
    this.#pageWriter.endSlot();
  }

  #checkKey(key: Buffer, bytesMax: number): void {
    if (key.length > bytesMax) throw badBytes(`a key has ${key.length} bytes`);
    if (slotOf(key) !== this.#slot) throw badBytes(`a key does not belong to slot ${this.#slot}`);
  }

  #endKey(exception: LoadException | undefined): void {
    if (exception !== undefined) this.#exceptions.push([this.#index, exception]);
    this.#index += 1;
    if (this.#index > BATCH_KEYS_MAX) throw badBytes(`a batch has over ${BATCH_KEYS_MAX} keys`);
  }

  #addEntry(entry: BatchEntry): void {
    const { key } = entry;
    this.#checkKey(key, CLIENT_KEY_BYTES_MAX);
    const isString = 'strings' in entry;
    this.#endKey(
      isString ? this.#putStrings(key, entry.strings) : this.#putDumpPayload(key, entry),
    );
  }

  #putDumpPayload(key: Buffer, collection: DumpPayload): LoadException | undefined {
    const expiresAt = this.#toClusterTime(collection.expiresAt);
    if (hasExpired(expiresAt, this.#order.nowMs)) return 'expired';
    const built = buildCollection(collection, this.#order);
    return typeof built === 'string' ? built : this.#putCollection(key, built, expiresAt);
  }

  #toClusterTime(expiresAt: number): number {
    return expiresAt && Math.min(expiresAt + this.#order.timeLeadMs, Number.MAX_SAFE_INTEGER);
  }

  #putStrings(key: Buffer, strings: readonly LoadedString[]): LoadException | undefined {
    const { keyspace, nowMs } = this.#order;
    const live: ChunkValue[] = [];
    for (const { value, expiresAt: wanted } of strings) {
      const expiresAt = this.#toClusterTime(wanted) || defaultExpiry(keyspace, nowMs);
      if (!hasExpired(expiresAt, nowMs)) live.push({ value, expiresAt });
    }
    if (live.length === 0) return 'expired';
    if (live.length === 1 || keyspace.conflictRule !== 'latest') return this.#putKey(key, live);
    return this.#putKey(key, live.slice(0, 1)) ?? 'siblings-dropped';
  }

  #addSaved(key: Buffer, object: ByteSpan): void {
    this.#checkKey(key, KEY_BYTES_MAX);
    const string = readLiveString(object, this.#order.nowMs);
    if (string !== undefined) {
      this.#endKey(this.#putKey(key, [string]));
      return;
    }
    const saved = decodeObject(object.view());
    if (!hasPagedHead(saved)) this.#endKey(this.#putSaved(key, saved));
  }

  #putSaved(key: Buffer, saved: StoredObject): LoadException | undefined {
    const { keyspace, nowMs } = this.#order;
    const state = classifyObject(saved, nowMs);
    if (state !== 'live') return state;
    const values = selectRestoredValues(keyspace, saved, nowMs);
    const [only] = values;
    if (!only?.isCollection) return this.#putKey(key, values.reverse());
    const { head } = decodeEnvelope(only.value);
    checkTrees(head, []);
    return this.#putCollection(key, { head, pages: [] }, only.expiresAt);
  }

  #addChunk(chunk: Chunk): void {
    const { key, token } = chunk;
    this.#checkKey(key, KEY_BYTES_MAX);
    const joined = this.#chunks.getOrInsert(token, { first: chunk, pages: [] });
    if (joined.first !== chunk && (chunk.isFirst || !joined.first.key.equals(key))) {
      throw badBytes(`two collections of slot ${this.#slot} have the same token`);
    }
    for (const page of chunk.pages) joined.pages.push(page);
    if (!chunk.isLast) return;
    this.#chunks.delete(token);
    this.#endKey(this.#putChunks(joined, chunk));
  }

  #putChunks(joined: JoinedChunks, last: Chunk): LoadException | undefined {
    const { key, value } = last;
    if (value === undefined) return 'absent';
    if (classifyLastChunk(last, this.#order.nowMs) === 'expired') return 'expired';
    if (!joined.first.isFirst) {
      // A collection that spans batches is far above the limit. The sweeper frees its pages.
      if (value.isCollection && this.#needsInlining(value.value)) return 'unmergeable';
      this.#addPartial(joined, value);
      return undefined;
    }
    if (!value.isCollection) return this.#putKey(key, [value]);
    const built = { head: decodeEnvelope(value.value).head, pages: joined.pages };
    checkTrees(built.head, built.pages);
    return this.#putCollection(key, built, value.expiresAt);
  }

  #addPartial({ first, pages }: JoinedChunks, value: ChunkValue | undefined): void {
    if (first.isFirst && pages.length === 0) throw badBytes('a collection begins without a page');
    const logged = pages.slice(0, first.isFirst ? 1 : 0);
    const chunk = { ...first, isLast: value !== undefined, pages: logged, value };
    this.#putPages(idOfLoadedChunk(chunk, this.#order.time), pages.slice(logged.length));
    this.#partialCollections.push({ chunk: copyChunk(chunk), index: this.#index });
  }

  #putCollection(key: Buffer, { head, pages }: BuiltCollection, expiresAt: number) {
    const id = pages.length === 0 ? NO_PAGES : this.#ids.take(this.#slot);
    const value = encodeEnvelope({ id, head });
    if (this.#needsInlining(value)) {
      if (findInliningObstacle(value) !== undefined) return 'unmergeable';
      const inline = inlineCollection(value, pages);
      return this.#putKey(key, [{ value: inline, expiresAt, isCollection: true }]);
    }
    const exception = this.#putKey(key, [{ value, expiresAt, isCollection: true }]);
    if (exception !== undefined || id === NO_PAGES) return exception;
    const anchor = encodeAnchor({ key, keptUntilMs: this.#order.keptUntilMs, detached: [] });
    this.#putPages(id, [[ANCHOR, anchor], ...pages]);
    return undefined;
  }

  #needsInlining(value: Buffer): boolean {
    return this.#order.keyspace.isActiveActive === true && needsInlining(value);
  }

  #putPages(id: CollectionId, pages: readonly NumberedPage[]): void {
    for (const [page, value] of pages) {
      const key = pageKey({ slot: this.#slot, id, page });
      this.#pageWriter.add(this.#slot, { key, index: 0, values: [{ value, expiresAt: 0 }] });
      this.#count(key.length + value.length);
    }
  }

  #putKey(key: Buffer, values: readonly ChunkValue[]): LoadException | undefined {
    let bytes = 0;
    for (const { value } of values) bytes += VERSION_BYTES + value.length;
    const size = { siblings: values.length, bytes, isExclusive: values.length === 1 };
    try {
      checkObjectGrowth(this.#order.keyspace, NO_OBJECT, size);
    } catch (error) {
      if (hasCode(error, 'TOO_MANY_SIBLINGS')) return 'too-many-siblings';
      if (hasCode(error, 'VALUE_TOO_LARGE')) return 'too-large';
      throw error;
    }
    this.#keyWriter.add(this.#slot, { key, index: this.#index, values });
    this.#siblingsMax = Math.max(this.#siblingsMax, values.length);
    this.#count(key.length + bytes);
    return undefined;
  }

  #count(bytes: number): void {
    this.bytes += bytes;
    if (this.bytes <= BUILT_BYTES_MAX) return;
    const why = `the values of a batch take more than ${BUILT_BYTES_MAX} bytes when they are built`;
    throw new KvorumError('VALUE_TOO_LARGE', why, 'Send smaller batches.');
  }
}

/**
 * Returns a chunk whose buffers have their own memory. The result of a job would otherwise take the
 * whole batch along, and it has arrays of bytes in place of buffers.
 */
export function copyChunk(chunk: Chunk): Chunk {
  const { key, pages, value } = chunk;
  return {
    ...chunk,
    key: Buffer.from(key),
    pages: pages.map(([page, bytes]) => [page, Buffer.from(bytes)]),
    value: value && { ...value, value: Buffer.from(value.value) },
  };
}
