// The search indexes of a node. docs/internals/data-transfer.md#search-indexes explains the design.
//
//   definitions   in the topology (index-definitions.ts)
//   documents     in the memory of each node that has been asked (index-follower.ts), and in a file
//   changes       from the change feed (documents.ts, index-consumers.ts)
//
// A node builds an index for its first query, and keeps it current from then on. No write knows of
// any index.

import { printable } from '../../../base/byte-text.ts';
import { KvorumError, messageOf } from '../../../base/errors.ts';
import { formatByteSize } from '../../../base/size-text.ts';
import type { Steps } from '../../../parts/datatypes/steps.ts';
import { type IndexDefinition, parseRecordedDefinition } from '../../../parts/search/definition.ts';
import type { SearchIndex } from '../../../parts/search/search-index.ts';
import { formatIndexRecord, type IndexRecord, nameOfIndex } from '../../topology/index-records.ts';
import { acknowledgeOldest, findOwnConsumers, listAbandonedConsumers } from './index-consumers.ts';
import { IndexDefinitions, type IndexName } from './index-definitions.ts';
import { nameOfIndexFile, parseIndexFileName } from './index-file.ts';
import { IndexFollower } from './index-follower.ts';
import {
  type SearchContext,
  type SearchCounters,
  type SearchDependencies,
  StepRunner,
} from './search-context.ts';

/** Below this size, no map of an index can reach the limit of V8, which is 2^24 entries. */
const HEAP_BYTES_MAX = 2.5e9;
/** Without queries, an index reads the changes this often, so that no query finds a backlog. */
const UPKEEP_INTERVAL_MS = 5_000;
/** A dropped index stays this long, because some programs drop and create theirs at each start. */
const LINGER_MS = 60_000;
/** Copying this many documents takes a fraction of a second. */
const SAVED_CHANGES_MIN = 1_000;

export interface SearchOptions {
  /** The part of the JavaScript heap that the indexes may take. */
  readonly heapBytesMax?: number | undefined;
  /** The simulator lowers this, so that its few documents are saved. See FollowerOptions. */
  readonly savedChangesMin?: number | undefined;
}

export interface SearchFigures extends SearchCounters {
  /** The indexes and the documents in the memory of this node. */
  readonly indexes: number;
  readonly documents: number;
  readonly memoryBytes: number;
  readonly memoryBytesMax: number;
}

/** An index that has every write which was acknowledged before it was opened. */
export interface OpenedIndex<Prepared> extends Pick<IndexFollower, 'readDocuments'> {
  readonly index: SearchIndex;
  readonly prepared: Prepared;
}

interface HeldIndex {
  readonly follower: IndexFollower;
  /** The monotonic time at which this node has noticed that the index is dropped. */
  droppedMs: number | undefined;
}

export class SearchIndexes {
  readonly definitions: IndexDefinitions;
  readonly #context: SearchContext;
  readonly #options: SearchOptions;
  /** The indexes of this node, by their formatted records. */
  readonly #held = new Map<string, HeldIndex>();
  readonly #startedMs: number;
  #nextUpkeepMs = 0;
  #hasListedFiles = false;
  #isClosed = false;

  constructor(dependencies: SearchDependencies, options: SearchOptions = {}) {
    const counters = { passes: 0, copies: 0, loads: 0, saves: 0, changes: 0, overflows: 0 };
    this.#context = { ...dependencies, counters, steps: new StepRunner(dependencies) };
    this.#options = options;
    this.#startedMs = dependencies.clock.monotonicMs();
    this.definitions = new IndexDefinitions(dependencies);
  }

  get figures(): SearchFigures {
    return {
      ...this.#context.counters,
      indexes: this.#listFollowers().filter((each) => !each.hasOverflowed).length,
      documents: this.#sumUp(({ index }) => index.size),
      memoryBytes: this.#sumUp(({ memoryBytes }) => memoryBytes),
      memoryBytesMax: this.#memoryBytesMax,
    };
  }

  /**
   * Brings an index up to date, or resolves with undefined if it does not exist. `prepare` is
   * called first, so that a bad or forbidden query fails early and builds no index. Rejects with
   * the errors of `prepare`, with OUT_OF_MEMORY and with NO_ANSWER.
   */
  async open<Prepared>(
    name: IndexName,
    prepare: (definition: IndexDefinition) => Prepared,
  ): Promise<OpenedIndex<Prepared> | undefined> {
    for (let record = await this.definitions.find(name); record !== undefined; ) {
      const outcome = await this.#openRecord(record, prepare).catch((error: Error) => error);
      this.#reportMemory();
      const latest = this.definitions.findKnown(name);
      if (
        latest === record ||
        (latest && formatIndexRecord(latest) === formatIndexRecord(record))
      ) {
        if (outcome instanceof Error) throw outcome;
        return outcome;
      }
      record = latest;
    }
    return undefined;
  }

  /** Begins to build an index, because its first query is likely to come to this node. */
  build(name: IndexName): void {
    const record = this.definitions.findKnown(name);
    if (record !== undefined) void this.#hold(record).maintain();
  }

  /** Runs a computation on an index in time slices. See StepRunner.run(). */
  run<Result>(steps: Steps<Result>, checkActive?: () => void): Promise<Result> {
    return this.#context.steps.run(steps, checkActive);
  }

  /** Call it regularly with the monotonic time. */
  tick(nowMs: number): void {
    if (this.#context.map.topology.indexes === undefined || nowMs < this.#nextUpkeepMs) return;
    this.#nextUpkeepMs = Number.POSITIVE_INFINITY;
    void this.#runUpkeep(nowMs);
  }

  /** Call it when the topology has changed. */
  followTopology(): void {
    if (this.#held.size === 0) return;
    const defined = new Set(this.definitions.known.map(formatIndexRecord));
    for (const [text, held] of this.#held) {
      if (defined.has(text)) held.droppedMs = undefined;
      else if (held.droppedMs === undefined) {
        held.droppedMs = this.#context.clock.monotonicMs();
        for (const follower of this.#listFollowers()) follower.forgetOverflow();
      }
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all(this.#listFollowers().map((follower) => follower.close()));
  }

  /** Shows this node the latest topology, in which the index may have another definition. */
  async #openRecord<Prepared>(
    record: IndexRecord,
    prepare: (definition: IndexDefinition) => Prepared,
  ): Promise<OpenedIndex<Prepared>> {
    const held = this.#held.get(formatIndexRecord(record))?.follower;
    const definition = held?.documents.index.definition ?? parseRecordedDefinition(record.words);
    let prepared: Prepared;
    try {
      prepared = prepare(definition);
    } catch (error) {
      // The query may name a field that was added while this node was away.
      await this.definitions.list();
      throw error;
    }
    const follower = held ?? this.#hold(record, definition);
    const index = await follower.catchUp();
    return { index, prepared, readDocuments: follower.readDocuments.bind(follower) };
  }

  #hold(record: IndexRecord, definition?: IndexDefinition): IndexFollower {
    const text = formatIndexRecord(record);
    const known = this.#held.get(text);
    if (known !== undefined) return known.follower;
    const follower = new IndexFollower(this.#context, {
      record,
      definition: definition ?? parseRecordedDefinition(record.words),
      savedChangesMin: this.#options.savedChangesMin ?? SAVED_CHANGES_MIN,
      checkMemory: () => this.#checkMemory(record),
    });
    if (this.#isClosed) void follower.close();
    this.#held.set(text, { follower, droppedMs: undefined });
    return follower;
  }

  async #runUpkeep(nowMs: number): Promise<void> {
    const { clock, log } = this.#context;
    try {
      if (!this.#hasListedFiles && !this.#isClosed) await this.#holdSavedIndexes();
      this.#discardDropped(nowMs - LINGER_MS);
      for (const { droppedMs, follower } of this.#held.values()) {
        if (droppedMs === undefined) void follower.maintain();
      }
      this.#reportMemory();
      if (!this.#isClosed) await this.#updateConsumers(nowMs);
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      log.debug('upkeep of indexes not finished', { why: messageOf(error) });
    }
    this.#nextUpkeepMs = clock.monotonicMs() + UPKEEP_INTERVAL_MS;
  }

  /** Resumes the indexes that this node has held before its start, and removes stale files. */
  async #holdSavedIndexes(): Promise<void> {
    const { disk } = this.#context;
    for (const name of await disk.list()) {
      const fileName = parseIndexFileName(name);
      if (fileName === undefined) continue;
      const record = this.definitions.known.find((each) => nameOfIndexFile(each) === fileName);
      if (record === undefined) await disk.remove(name);
      else this.#hold(record);
    }
    this.#hasListedFiles = true;
  }

  #discardDropped(beforeMs: number): void {
    if (this.#isClosed) return;
    for (const [text, { droppedMs, follower }] of this.#held) {
      if (droppedMs === undefined || droppedMs > beforeMs) continue;
      this.#held.delete(text);
      void follower.discard();
    }
  }

  /** After a start, the consumers wait a while for the queries that will need them again. */
  async #updateConsumers(nowMs: number): Promise<void> {
    const { controller, feed, map } = this.#context;
    if (controller.isController) {
      for (const id of listAbandonedConsumers(map)) await feed.consumers.remove(id);
    }
    for (const [database, id] of findOwnConsumers(map)) {
      const progress = this.#listFollowers()
        .filter(({ hasOverflowed, record }) => record.database === database && !hasOverflowed)
        .map((follower) => follower.progress);
      if (progress.length > 0) await acknowledgeOldest(this.#context, id, progress);
      else if (nowMs - this.#startedMs >= LINGER_MS) await feed.consumers.remove(id);
    }
  }

  get #memoryBytesMax(): number {
    return this.#context.engine.memory.searchBytesMax;
  }

  /** Throws OUT_OF_MEMORY for the index that has grown. Dropped indexes are given up first. */
  #checkMemory(grown: IndexRecord): void {
    this.#reportMemory();
    if (this.#findExcess() === undefined) return;
    this.#discardDropped(Number.POSITIVE_INFINITY);
    const excess = this.#findExcess();
    if (excess === undefined) return;
    const { map } = this.#context;
    const name = printable(Buffer.from(nameOfIndex(grown), 'latin1'));
    const why =
      `the index ${name} does not fit into node ${map.nameOf(map.self)}, ` +
      `whose indexes may take ${excess.limit}`;
    const fix = `${excess.remedy}, index fewer keys or fields, or drop an index.`;
    throw new KvorumError('OUT_OF_MEMORY', why, fix);
  }

  #findExcess(): { readonly limit: string; readonly remedy: string } | undefined {
    const heapBytesMax = Math.min(HEAP_BYTES_MAX, this.#options.heapBytesMax ?? HEAP_BYTES_MAX);
    if (this.#sumUp(({ memoryBytes }) => memoryBytes) > this.#memoryBytesMax) {
      const limit = `${formatByteSize(this.#memoryBytesMax)}, a third of --memory`;
      return { limit, remedy: 'Raise --memory' };
    }
    if (this.#sumUp(({ heapBytes }) => heapBytes) <= heapBytesMax) return undefined;
    const limit = `${formatByteSize(heapBytesMax)} of the JavaScript heap`;
    const mayGrow = heapBytesMax < HEAP_BYTES_MAX;
    return {
      limit,
      remedy: mayGrow ? 'Raise --max-old-space-size in NODE_OPTIONS' : 'Delete keys',
    };
  }

  #reportMemory(): void {
    const bytes = this.#sumUp(({ memoryBytes }) => memoryBytes);
    this.#context.engine.memory.setSearchUsage(bytes);
  }

  #sumUp(measure: (documents: IndexFollower['documents']) => number): number {
    let sum = 0;
    for (const { follower } of this.#held.values()) sum += measure(follower.documents);
    return sum;
  }

  #listFollowers(): IndexFollower[] {
    return Array.from(this.#held.values(), ({ follower }) => follower);
  }
}
