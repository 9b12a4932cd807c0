// The search indexes of a node. docs/internals/search.md explains the design.
//
//   definitions   in the topology (index-definitions.ts)
//   documents     in the memory of each node (held-index.ts), and in a file
//   changes       from the change feed, once for each database (database-indexes.ts)
//
// Every node builds every index, at the latest in its next upkeep, and keeps it current from then
// on. No write waits for any index.

import { KvorumError, messageOf } from '../../../base/errors.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import type { Steps } from '../../../parts/datatypes/steps.ts';
import { type IndexDefinition, parseRecordedDefinition } from '../../../parts/search/definition.ts';
import type { Field } from '../../../parts/search/schema-field.ts';
import type { SearchIndex } from '../../../parts/search/search-index.ts';
import { formatIndexRecord, type IndexRecord } from '../../topology/index-records.ts';
import { DatabaseIndexes } from './database-indexes.ts';
import { listDocumentKeys } from './document-keys.ts';
import { CLOSED, HeldIndex } from './held-index.ts';
import { acknowledgeOldest, findOwnConsumers, listAbandonedConsumers } from './index-consumers.ts';
import { IndexDefinitions, type IndexName } from './index-definitions.ts';
import { nameOfIndexFile, parseIndexFileName } from './index-file.ts';
import { IndexMemory } from './index-memory.ts';
import { BUILD_INDEX, type BuildState, surveyBuilds } from './index-survey.ts';
import {
  createTimeSlices,
  type SearchContext,
  type SearchCounters,
  type SearchDependencies,
} from './search-context.ts';
import { extendsDefinition } from './used-fields.ts';
import { waitWhileActive } from './waiters.ts';

export { CUT_EXPIRED } from '../feed/cut-finder.ts';
export type { IndexSnapshot } from './held-index.ts';

/** Without queries, the indexes read the changes this often, so that no query finds a backlog. */
const UPKEEP_INTERVAL_MS = 5_000;
/** A dropped index stays this long, because some programs drop and create theirs at each start. */
const LINGER_MS = 60_000;
/** Copying this many documents takes a fraction of a second. */
const SAVED_CHANGES_MIN = 1_000;

export interface SearchOptions {
  /** The part of the JavaScript heap that the indexes may take. */
  readonly heapBytesMax?: number | undefined;
  /** The simulator lowers this, so that its few documents are saved. See HeldIndexOptions. */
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
export interface OpenedIndex<Prepared> extends Pick<HeldIndex, 'openSnapshot' | 'readDocuments'> {
  readonly index: SearchIndex;
  readonly prepared: Prepared;
}

export interface OpenOptions<Prepared> {
  /** Called regularly during each wait. It throws if the query has been given up. */
  readonly checkActive?: () => void;
  /** Returns the fields that the query needs. By default, it needs all fields. */
  readonly listFields?: ((prepared: Prepared) => Iterable<Field>) | undefined;
}

interface IndexUse<Prepared> extends OpenOptions<Prepared> {
  readonly prepare: (definition: IndexDefinition) => Prepared;
  readonly checkActive: () => void;
}

/** What this node holds of an index. */
export interface IndexState {
  readonly record: IndexRecord;
  readonly state: 'building' | 'ready' | 'overflowed';
  readonly documents: number;
  readonly memoryBytes: number;
  /** The error of the queries of an index that has overflowed. */
  readonly overflow: KvorumError | undefined;
}

export class SearchIndexes {
  readonly definitions: IndexDefinitions;
  readonly #context: SearchContext;
  readonly #options: SearchOptions;
  readonly #memory: IndexMemory;
  /** The indexes of this node, by their formatted records. */
  readonly #held = new Map<string, HeldIndex>();
  /** The indexes that a client has used through this node. They are given up after the others. */
  readonly #used = new WeakSet<HeldIndex>();
  readonly #databases = new Map<number, DatabaseIndexes>();
  readonly #startedMs: number;
  #nextUpkeepMs = 0;
  /** The running calls of listDocumentKeys(), which need their consumers. */
  #listingCount = 0;
  #hasListedFiles = false;
  #isClosed = false;

  constructor(dependencies: SearchDependencies, options: SearchOptions = {}) {
    this.#context = {
      ...dependencies,
      counters: { passes: 0, copies: 0, loads: 0, saves: 0, changes: 0, overflows: 0 },
      steps: createTimeSlices(dependencies, 'search'),
      awaitedSteps: createTimeSlices(dependencies, 'search-catch-up'),
      checkOpen: () => {
        if (this.#isClosed) throw CLOSED;
      },
      onIndexBuilt: () => this.#retireDropped(),
    };
    this.#options = options;
    this.#memory = new IndexMemory(dependencies, options.heapBytesMax);
    this.#startedMs = dependencies.clock.monotonicMs();
    this.definitions = new IndexDefinitions(dependencies);
    dependencies.servers.handle(BUILD_INDEX, (text) => this.#buildForPeer(text));
  }

  get figures(): SearchFigures {
    const held = [...this.#held.values()];
    return {
      ...this.#context.counters,
      indexes: held.filter(({ overflow }) => overflow === undefined).length,
      documents: sumOf(held, ({ documents }) => documents.index.size),
      memoryBytes: sumOf(held, ({ documents }) => documents.memoryBytes),
      memoryBytesMax: this.#memory.bytesMax,
    };
  }

  /** The share of their memory that the indexes use, or of their heap if that is greater. */
  get usedShare(): number {
    return this.#memory.usedShare;
  }

  /**
   * Brings an index up to date, or resolves with undefined if it does not exist. `prepare` is
   * called first, so that a bad or forbidden query fails early and builds no index. It is called
   * again for each other definition that the query meets. Rejects with the errors of `prepare` and
   * `checkActive`, and with OUT_OF_MEMORY, OVERLOADED and NO_ANSWER.
   */
  async open<Prepared>(
    name: IndexName,
    prepare: (definition: IndexDefinition) => Prepared,
    options: OpenOptions<Prepared> = {},
  ): Promise<OpenedIndex<Prepared> | undefined> {
    const { checkActive = () => {} } = options;
    const use = { ...options, prepare, checkActive };
    let record =
      this.definitions.findKnown(name) ??
      (await waitWhileActive(this.#context.clock, this.definitions.find(name), checkActive));
    while (record !== undefined) {
      const outcome = await this.#openRecord(record, use).catch((error: Error) => error);
      const latest = this.definitions.findKnown(name);
      const isSame =
        latest === record || (latest && formatIndexRecord(latest) === formatIndexRecord(record));
      // An index may be dropped and defined again, or give way to its successor, during the wait.
      if (isSame && (outcome !== CLOSED || this.#isClosed)) {
        if (outcome instanceof Error) throw outcome;
        return outcome;
      }
      checkActive();
      record = latest;
    }
    return undefined;
  }

  /** Returns the states of the defined indexes that this node holds. */
  listStates(): IndexState[] {
    return this.definitions.known.flatMap((record) => this.stateOf(record) ?? []);
  }

  /** Returns undefined if this node has not begun to build the index. */
  stateOf(record: IndexRecord): IndexState | undefined {
    const held = this.#held.get(formatIndexRecord(record));
    if (held === undefined) return undefined;
    const progress = this.#isReady(held) ? 'ready' : 'building';
    return {
      record,
      state: held.overflow === undefined ? progress : 'overflowed',
      documents: held.documents.index.size,
      memoryBytes: held.documents.memoryBytes,
      overflow: held.overflow?.error,
    };
  }

  /** Lists the keys that an index covers, without that index. See document-keys.ts. */
  async *listDocumentKeys(record: IndexRecord, checkActive = () => {}): AsyncGenerator<string[]> {
    this.#listingCount += 1;
    try {
      yield* listDocumentKeys(this.#context, record, checkActive);
    } finally {
      this.#listingCount -= 1;
    }
  }

  /** Waits until the other live nodes have built the index, or until the monotonic time `endMs`. */
  surveyBuilds(name: IndexName, endMs: number): Promise<BuildState> {
    const findRecord = () => this.definitions.findKnown(name);
    return surveyBuilds(this.#context, { findRecord, endMs });
  }

  /** Begins to build an index without waiting for the upkeep. */
  build(name: IndexName): void {
    const record = this.definitions.findKnown(name);
    if (record !== undefined) this.#databaseOf(record).build(this.#hold(record));
  }

  /** Runs a computation on an index in time slices. See TimeSlices.run(). */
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
    this.definitions.reportDrops();
    if (this.#held.size === 0) return;
    const defined = new Set(this.definitions.known.map(formatIndexRecord));
    for (const [text, held] of this.#held) {
      if (defined.has(text)) held.droppedMs = undefined;
      else if (held.droppedMs === undefined) {
        held.droppedMs = this.#context.clock.monotonicMs();
        this.#buildSuccessor(held);
        this.#endOverflowRests();
      }
    }
    this.#retireDropped();
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    const closing = Array.from(this.#held.values(), (held) => {
      return held.close(this.#databaseOf(held.record).findCursorToSave(held));
    });
    await Promise.all(closing);
  }

  /** An unknown definition counts as being built, because this node is about to learn of it. */
  #buildForPeer(text: string): BuildState {
    const record = this.definitions.known.find((each) => formatIndexRecord(each) === text);
    if (record === undefined) return { isBuilding: true, overflow: undefined };
    const held = this.#hold(record);
    this.#databaseOf(record).build(held);
    const overflow = held.overflow?.error.message;
    return { isBuilding: overflow === undefined && !this.#isReady(held), overflow };
  }

  /** Shows this node the latest topology, in which the index may have another definition. */
  async #openRecord<Prepared>(
    record: IndexRecord,
    use: IndexUse<Prepared>,
  ): Promise<OpenedIndex<Prepared>> {
    const known = this.#held.get(formatIndexRecord(record));
    const definition = known?.definition ?? parseRecordedDefinition(record.words);
    let prepared: Prepared;
    try {
      prepared = use.prepare(definition);
    } catch (error) {
      // The query may name a field that was added while this node was away.
      await waitWhileActive(this.#context.clock, this.definitions.list(), use.checkActive);
      throw error;
    }
    const latest = known ?? this.#hold(record, definition);
    // An index that has given way to the used indexes may fit in the place of an unused index.
    if (!this.#used.has(latest)) latest.overflow = undefined;
    this.#used.add(latest);
    const database = this.#databaseOf(record);
    const earlier = this.#isReady(latest) ? undefined : this.#findStandIn(latest, prepared, use);
    if (earlier !== undefined) {
      database.build(latest);
      prepared = use.prepare(earlier.definition);
    }
    const held = earlier ?? latest;
    const index = await database.catchUp(held, use.checkActive);
    this.#memory.update(held);
    return { index, prepared, openSnapshot: held.openSnapshot, readDocuments: held.readDocuments };
  }

  /** Returns a complete index from before FT.ALTER, if it has all fields that the query needs. */
  #findStandIn<Prepared>(
    latest: HeldIndex,
    prepared: Prepared,
    { listFields }: IndexUse<Prepared>,
  ): HeldIndex | undefined {
    if (listFields === undefined) return undefined;
    const needed = [...listFields(prepared)];
    return this.#listDropped().find((earlier) => {
      const hasFields = needed.every(({ ordinal }) => ordinal < earlier.definition.fields.length);
      return hasFields && this.#isReady(earlier) && isSuccessor(latest, earlier);
    });
  }

  #hold(record: IndexRecord, definition?: IndexDefinition): HeldIndex {
    const text = formatIndexRecord(record);
    const known = this.#held.get(text);
    if (known !== undefined) return known;
    const held = new HeldIndex(this.#context, {
      record,
      definition: definition ?? parseRecordedDefinition(record.words),
      savedChangesMin: this.#options.savedChangesMin ?? SAVED_CHANGES_MIN,
      onResized: (index) => this.#keepWithinMemory(index),
      measureUsedShare: () => this.#memory.usedShare,
    });
    if (this.#isClosed) void held.close();
    this.#held.set(text, held);
    this.#memory.add(held);
    return held;
  }

  #databaseOf({ database }: Pick<IndexRecord, 'database'>): DatabaseIndexes {
    const indexes = this.#databases.get(database) ?? new DatabaseIndexes(this.#context, database);
    this.#databases.set(database, indexes);
    return indexes;
  }

  #isReady(held: HeldIndex): boolean {
    return this.#databaseOf(held.record).isReady(held);
  }

  #listDropped(): HeldIndex[] {
    return [...this.#held.values()].filter(({ droppedMs }) => droppedMs !== undefined);
  }

  /** A node that holds an index also builds the index that FT.ALTER has made of it. */
  #buildSuccessor({ definition, record: { database } }: HeldIndex): void {
    this.build({ database, name: definition.name });
  }

  /** A dropped index is set aside. An altered index is followed until its successor is complete. */
  #retireDropped(): void {
    for (const dropped of this.#listDropped()) {
      const successor = this.#findSuccessor(dropped);
      if (successor === undefined) this.#databaseOf(dropped.record).setAside(dropped);
      else if (this.#isReady(successor) || !this.#isReady(dropped)) this.#discard(dropped);
    }
  }

  #findSuccessor(dropped: HeldIndex): HeldIndex | undefined {
    const { definition, record } = dropped;
    const latest = this.definitions.findKnown({ database: record.database, name: definition.name });
    const held = latest && this.#held.get(formatIndexRecord(latest));
    return held && isSuccessor(held, dropped) ? held : undefined;
  }

  #discard(held: HeldIndex): void {
    if (this.#isClosed) return;
    this.#held.delete(formatIndexRecord(held.record));
    this.#databaseOf(held.record).remove(held);
    this.#memory.remove(held);
    void held.discard();
  }

  /** Lets the indexes that have overflowed be built at once, because memory can be freed. */
  #endOverflowRests(indexes: Iterable<HeldIndex> = this.#held.values()): void {
    for (const held of indexes) {
      held.overflow &&= { ...held.overflow, atMs: Number.NEGATIVE_INFINITY };
    }
  }

  /**
   * Gives up indexes until the others fit: first the dropped indexes, then the indexes that no
   * client has used through this node, then the largest index that is being built, and only then
   * the index that has grown.
   */
  #keepWithinMemory(grown: HeldIndex): void {
    const memory = this.#memory;
    memory.update(grown);
    if (memory.usedShare <= 1 || grown.documents.memoryBytes === grown.emptyBytes) return;
    for (const held of this.#held.values()) memory.update(held);
    // An altered index that still answers queries goes last.
    const dropped = this.#listDropped();
    dropped.sort((a, b) => Number(this.#isReady(a)) - Number(this.#isReady(b)));
    for (const held of dropped) if (memory.usedShare > 1) this.#discard(held);
    const all = [...this.#held.values()];
    all.sort((a, b) => b.documents.memoryBytes - a.documents.memoryBytes);
    const building = all.filter((held) => !this.#isReady(held));
    // An index that has overflowed before will probably fail again, so it displaces no other.
    const mayDisplace = this.#used.has(grown) && grown.overflow === undefined;
    const unused = (mayDisplace ? all : [...building, grown]).filter(
      (held) => !this.#used.has(held),
    );
    for (const held of new Set([...unused, ...building, grown])) {
      if (memory.usedShare > 1 && held.documents.memoryBytes > held.emptyBytes) this.#giveUp(held);
    }
    // If they have given way in vain, the next upkeep builds them again.
    if (mayDisplace && grown.overflow !== undefined) this.#endOverflowRests(unused);
  }

  #giveUp(held: HeldIndex): void {
    const { clock, counters, log } = this.#context;
    const error = this.#memory.describeOverflow(held);
    if (held.overflow === undefined) {
      log.warn('index-too-large', { why: error.message, fix: error.fix });
    }
    counters.overflows += 1;
    held.overflow = { error, atMs: clock.monotonicMs() };
    this.#databaseOf(held.record).remove(held);
    held.clear();
  }

  async #runUpkeep(nowMs: number): Promise<void> {
    const { clock, log, map } = this.#context;
    try {
      if (!this.#hasListedFiles && !this.#isClosed) await this.#removeStaleFiles();
      if (map.isPresent(map.self)) for (const record of this.definitions.known) this.#hold(record);
      for (const held of this.#held.values()) {
        this.#memory.update(held);
        if (held.droppedMs === undefined) this.#databaseOf(held.record).build(held);
        else if (nowMs - held.droppedMs >= LINGER_MS && !this.#isReady(held)) this.#discard(held);
      }
      this.#retireDropped();
      for (const database of this.#databases.values()) void database.maintain();
      if (!this.#isClosed) await this.#updateConsumers(nowMs);
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      log.debug('upkeep of indexes not finished', { why: messageOf(error) });
    }
    this.#nextUpkeepMs = clock.monotonicMs() + UPKEEP_INTERVAL_MS;
  }

  /** Removes the files of the indexes that were dropped while this node was down. */
  async #removeStaleFiles(): Promise<void> {
    const { disk } = this.#context;
    for (const name of await disk.list()) {
      const fileName = parseIndexFileName(name);
      if (fileName === undefined) continue;
      const isDefined = this.definitions.known.some((each) => nameOfIndexFile(each) === fileName);
      if (!isDefined) await disk.remove(name);
    }
    this.#hasListedFiles = true;
  }

  /** After a start, the consumers wait a while for the queries that will need them again. */
  async #updateConsumers(nowMs: number): Promise<void> {
    const { controller, feed, map } = this.#context;
    if (controller.isController) {
      for (const id of listAbandonedConsumers(map)) await feed.consumers.remove(id);
    }
    for (const [database, id] of findOwnConsumers(map)) {
      const held = [...this.#held.values()].filter(({ record }) => record.database === database);
      const progress = this.#databaseOf({ database }).listProgress(held);
      const isNeeded = this.#listingCount > 0 || nowMs - this.#startedMs < LINGER_MS;
      if (progress.length > 0) await acknowledgeOldest(this.#context, id, progress);
      else if (!isNeeded) await feed.consumers.remove(id);
    }
  }
}

function isSuccessor(later: HeldIndex, earlier: HeldIndex): boolean {
  const isSameDatabase = later.record.database === earlier.record.database;
  return isSameDatabase && extendsDefinition(later.definition, earlier.definition);
}
