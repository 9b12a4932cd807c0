// Keeps one index of this node current, as a consumer of the change feed.
//
//   no cursor ──► load the file, or copy all keys ──► pass ──► pass ──► …
//       ▲                                               │
//       └──── a reset, an expired cursor, no memory ────┘
//
// A pass lists what a majority of each slot's replicas has changed. So a pass that begins after a
// query has arrived delivers every write that was acknowledged before the query.

import { hasCode, KvorumError, messageOf } from '../../../base/errors.ts';
import { sleep } from '../../../base/host/host.ts';
import type { IndexDefinition } from '../../../parts/search/definition.ts';
import type { SearchIndex } from '../../../parts/search/search-index.ts';
import type { Source } from '../../../parts/search/source.ts';
import type { IndexRecord } from '../../topology/index-records.ts';
import type { FeedReader } from '../feed/change-feed.ts';
import type { Cursor } from '../feed/cursor.ts';
import type { KeyEvent } from '../feed/key-events.ts';
import { DocumentDecoder, isDocument, type KeyContent, selectDocuments } from './documents.ts';
import { type FollowerProgress, registrationOf } from './index-consumers.ts';
import { IndexFile } from './index-file.ts';
import { IndexedDocuments } from './indexed-documents.ts';
import type { SearchContext } from './search-context.ts';

const RETRY_PAUSE_MS = 20;
/** These errors would only be repeated. */
const FINAL_CODES = ['CLOSED', 'NO_SUCH_KEYSPACE', 'OUT_OF_MEMORY'] as const;
/** An index that does not fit is copied again after this multiple of the time that it has taken. */
const OVERFLOW_REST_FACTOR = 4;
/** The file is written again when this share of the documents has changed. */
const UNSAVED_SHARE_MAX = 1 / 4;
/** All nodes retain the removals since the saved cursor, so it must not become older than this. */
const SAVE_INTERVAL_MS = 10 * 60_000;
const REREAD_KEYS_MAX = 1_000;

const CLOSED = new KvorumError('CLOSED', 'the index was closed on this node', 'Try again.');

export interface FollowerOptions {
  readonly record: IndexRecord;
  readonly definition: IndexDefinition;
  /** Fewer changes are read again so quickly that they are not worth a file. */
  readonly savedChangesMin: number;
  /** Throws OUT_OF_MEMORY if the indexes of the node are too large. */
  readonly checkMemory: () => void;
}

export class IndexFollower {
  readonly record: IndexRecord;
  readonly #context: SearchContext;
  readonly #options: FollowerOptions;
  readonly #reader: FeedReader;
  readonly #file: IndexFile;
  #documents: IndexedDocuments;
  /** Undefined until a step has begun a copy, or the file has been loaded. */
  #cursor: Cursor | undefined;
  /** The cluster time of the latest step that has succeeded. */
  #steppedMs = 0;
  #saved: { readonly cursor: Cursor; readonly atMs: number } | undefined;
  #unsavedCount = 0;
  #hasTriedFile = false;
  /** The pass that the latest queries wait for. It has not begun. */
  #nextPass: PromiseWithResolvers<SearchIndex> | undefined;
  #isRunning = false;
  #isMaintaining = false;
  #overflow: { readonly error: KvorumError; readonly retryMs: number } | undefined;
  #isClosed = false;

  constructor(context: SearchContext, options: FollowerOptions) {
    const { definition, record } = options;
    this.record = record;
    this.#context = context;
    this.#options = options;
    this.#reader = {
      ...selectDocuments(record.database, definition),
      ...registrationOf(context.map, record.database),
    };
    this.#file = new IndexFile(context, record);
    this.#documents = new IndexedDocuments(definition);
  }

  get documents(): Pick<IndexedDocuments, 'heapBytes' | 'index' | 'memoryBytes'> {
    return this.#documents;
  }

  /** Whether the index is not in memory, because it has been too large. */
  get hasOverflowed(): boolean {
    return this.#overflow !== undefined;
  }

  /** Undefined until the first step. */
  get progress(): FollowerProgress | undefined {
    const cursor = this.#saved?.cursor ?? this.#cursor;
    return cursor && { cursor, currentMs: this.#steppedMs };
  }

  /**
   * Resolves with an index that has all writes which were acknowledged before the call. Rejects
   * with OUT_OF_MEMORY, and with the errors of the feed.
   */
  catchUp(): Promise<SearchIndex> {
    const { promise } = (this.#nextPass ??= Promise.withResolvers());
    if (!this.#isRunning) void this.#runPasses();
    return promise;
  }

  /** Reads the current documents of some keys. Rejects with the errors of the feed. */
  async readDocuments(
    keys: readonly string[],
    visit: (key: string, source?: Source) => Promise<void>,
  ) {
    const { view } = this.#context;
    await this.#readKeys(keys, (key, content) => {
      const isLive = isDocument(content) && content.expiresAtMs > view.wallMs();
      return visit(key, isLive ? content.source : undefined);
    });
  }

  /** Catches up without a query, and saves the index if that is due. Never rejects. */
  async maintain(): Promise<void> {
    if (this.#isMaintaining || this.hasOverflowed) return;
    this.#isMaintaining = true;
    try {
      await this.catchUp();
      await this.#saveIfDue();
    } catch (error) {
      const fields = { index: this.#options.definition.name, why: messageOf(error) };
      if (error instanceof KvorumError) this.#context.log.debug('index not updated', fields);
      else this.#context.log.error('index-failed', { ...fields, stack: (error as Error).stack });
    }
    this.#isMaintaining = false;
  }

  /** Lets the next query copy an index that has been too large, because memory was freed. */
  forgetOverflow(): void {
    this.#overflow &&= { ...this.#overflow, retryMs: 0 };
  }

  /** Stops all work, and resolves when the file is closed. Never rejects. */
  close(): Promise<void> {
    this.#isClosed = true;
    return this.#file.drained;
  }

  /** Like close(), and also removes the file. */
  async discard(): Promise<void> {
    this.#isClosed = true;
    await this.#removeFile();
  }

  readonly #checkActive = (): void => {
    if (this.#isClosed) throw CLOSED;
  };

  async #runPasses(): Promise<void> {
    this.#isRunning = true;
    for (let pass = this.#nextPass; pass !== undefined; pass = this.#nextPass) {
      this.#nextPass = undefined;
      await this.#runPassWithinMemory().then(pass.resolve, pass.reject);
    }
    this.#isRunning = false;
  }

  async #runPassWithinMemory(): Promise<SearchIndex> {
    const { clock, counters, log } = this.#context;
    const beganMs = clock.monotonicMs();
    if (this.#overflow !== undefined && beganMs < this.#overflow.retryMs) {
      throw this.#overflow.error;
    }
    this.#overflow = undefined;
    try {
      return await this.#runPass();
    } catch (error) {
      if (!hasCode(error, 'OUT_OF_MEMORY')) throw error;
      const nowMs = clock.monotonicMs();
      this.#overflow = { error, retryMs: nowMs + OVERFLOW_REST_FACTOR * (nowMs - beganMs) };
      this.#clear();
      counters.overflows += 1;
      log.warn('index-too-large', { why: error.message, fix: error.fix });
      throw error;
    }
  }

  async #runPass(): Promise<SearchIndex> {
    if (!this.#hasTriedFile) await this.#load();
    // A pass that has failed midway began before the waiting queries arrived.
    while (this.#cursor?.pass !== undefined) await this.#retry(() => this.#step());
    this.#context.counters.passes += 1;
    do await this.#retry(() => this.#step());
    while (this.#cursor?.pass !== undefined);
    await this.#rereadOutdated();
    return this.#documents.index;
  }

  async #step(): Promise<void> {
    const { counters, feed, view } = this.#context;
    const decoder = new DocumentDecoder(this.#options.definition);
    try {
      for await (const event of feed.step(this.#reader, this.#cursor)) {
        if (event.kind === 'position') this.#cursor = event.cursor;
        else if (event.kind === 'reset') {
          counters.copies += 1;
          this.#clear();
        } else await this.#decode(decoder, event, this.#apply);
      }
      this.#steppedMs = view.wallMs();
    } catch (error) {
      if (hasCode(error, 'CURSOR_EXPIRED')) this.#clear();
      throw error;
    }
  }

  /** Running queries keep the earlier documents, which are complete. */
  #clear(): void {
    this.#documents = new IndexedDocuments(this.#options.definition);
    this.#cursor = undefined;
    this.#unsavedCount = 0;
    if (this.#saved !== undefined) void this.#removeFile();
  }

  readonly #apply = async (key: string, content: KeyContent): Promise<void> => {
    const { counters, steps } = this.#context;
    const { checkMemory } = this.#options;
    // The terms of one document can take twenty times its size. An overflow discards the index.
    if (!(await steps.run(this.#documents.apply(key, content), checkMemory))) return;
    counters.changes += 1;
    this.#unsavedCount += 1;
    checkMemory();
  };

  /** The feed reports an expired field only when the leader has removed it. */
  async #rereadOutdated(): Promise<void> {
    const { steps, view } = this.#context;
    const keys = await steps.run(this.#documents.listOutdated(view.wallMs()));
    for (let from = 0; from < keys.length; from += REREAD_KEYS_MAX) {
      await this.#readKeys(keys.slice(from, from + REREAD_KEYS_MAX), this.#apply);
    }
  }

  /** Visits each key once, in order. */
  async #readKeys(keys: readonly string[], visit: DocumentVisitor): Promise<void> {
    const unread = keys.map((key) => Buffer.from(key, 'latin1'));
    let readCount = 0;
    await this.#retry(async () => {
      const decoder = new DocumentDecoder(this.#options.definition);
      for await (const event of this.#context.feed.readKeys(
        this.#reader,
        unread.slice(readCount),
      )) {
        await this.#decode(decoder, event, visit);
        if (event.kind === 'key') readCount += 1;
      }
    });
  }

  async #decode(decoder: DocumentDecoder, event: KeyEvent, visit: DocumentVisitor): Promise<void> {
    if (event.kind === 'pages') return decoder.addPages(event);
    const { steps, view } = this.#context;
    const content = await steps.run(decoder.decode(event, view.wallMs()), this.#checkActive);
    await visit(event.key.toString('latin1'), content);
  }

  /**
   * Repeats a read of the feed until it has failed for the time of a request. Every new topology
   * interrupts the feed, so that time begins again with each topology.
   */
  async #retry(read: () => Promise<void>): Promise<void> {
    const { clock, requestMs, view } = this.#context;
    let failing: { readonly epoch: number; readonly endMs: number } | undefined;
    for (; ; await sleep(clock, RETRY_PAUSE_MS)) {
      this.#checkActive();
      try {
        return await read();
      } catch (error) {
        const isTransient =
          error instanceof KvorumError && !FINAL_CODES.some((code) => code === error.code);
        if (!isTransient) throw error;
        const nowMs = clock.monotonicMs();
        if (failing?.epoch !== view.epoch)
          failing = { epoch: view.epoch, endMs: nowMs + requestMs };
        if (nowMs < failing.endMs) continue;
        const why = `the index cannot be brought up to date: ${error.message}`;
        const fix = 'Try again; "kvorum status" shows which nodes are down.';
        throw new KvorumError('NO_ANSWER', why, fix);
      }
    }
  }

  async #load(): Promise<void> {
    const { clock, counters, log } = this.#context;
    this.#hasTriedFile = true;
    try {
      const cursor = await this.#file.load(this.#documents, () => {
        this.#checkActive();
        this.#options.checkMemory();
      });
      if (cursor === undefined) return;
      this.#cursor = cursor;
      this.#saved = { cursor, atMs: clock.monotonicMs() };
      // The file may end with a torn cursor, behind which no other cursor could be read.
      this.#unsavedCount = 1;
      counters.loads += 1;
    } catch (error) {
      if (!(error instanceof KvorumError) || error === CLOSED) throw error;
      const why = error.message;
      log.info('saved index not used', { index: this.#options.definition.name, why });
      this.#clear();
      await this.#removeFile();
    }
  }

  async #saveIfDue(): Promise<void> {
    const { clock, counters } = this.#context;
    const cursor = this.#cursor;
    const documents = this.#documents;
    if (cursor === undefined || cursor.pass !== undefined || !this.#isSaveDue()) return;
    const isUnchanged = this.#unsavedCount === 0;
    const saved = { cursor, atMs: clock.monotonicMs() };
    this.#saved ??= saved;
    this.#unsavedCount = 0;
    try {
      if (isUnchanged) await this.#file.appendCursor(cursor);
      else await this.#file.save(documents, cursor, this.#checkActive);
    } catch (error) {
      if (error !== CLOSED) await this.#removeFile();
      this.#unsavedCount = this.#documents.index.size;
      throw error;
    }
    if (documents === this.#documents) this.#saved = saved;
    if (!isUnchanged) counters.saves += 1;
  }

  #isSaveDue(): boolean {
    const { savedChangesMin } = this.#options;
    const { size } = this.#documents.index;
    if (this.#saved === undefined) return size >= savedChangesMin;
    if (this.#unsavedCount >= Math.max(savedChangesMin, UNSAVED_SHARE_MAX * size)) return true;
    return this.#context.clock.monotonicMs() - this.#saved.atMs >= SAVE_INTERVAL_MS;
  }

  /** A file that stays is harmless, because the feed refuses a cursor that it cannot continue. */
  async #removeFile(): Promise<void> {
    this.#saved = undefined;
    await this.#file.remove().catch((error) => {
      this.#context.log.debug('saved index not removed', { why: messageOf(error) });
    });
  }
}

type DocumentVisitor = (key: string, content: KeyContent) => Promise<void>;
