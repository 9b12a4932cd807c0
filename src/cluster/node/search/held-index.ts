// One index that this node holds: its documents, its file, and whether it has overflowed. A
// follower keeps the documents current (index-follower.ts).

import { KvorumError, messageOf } from '../../../base/errors.ts';
import type { Steps } from '../../../parts/datatypes/steps.ts';
import type { IndexDefinition } from '../../../parts/search/definition.ts';
import type { Snapshot } from '../../../parts/search/document-store.ts';
import type { SearchIndex } from '../../../parts/search/search-index.ts';
import type { Source } from '../../../parts/search/source.ts';
import type { IndexRecord } from '../../topology/index-records.ts';
import type { Cursor } from '../feed/cursor.ts';
import type { Cut } from '../feed/cut-finder.ts';
import { readDocuments } from './document-reads.ts';
import { isDocument, type KeyContent } from './documents.ts';
import { IndexFile } from './index-file.ts';
import { IndexRoutes } from './index-routes.ts';
import { IndexedDocuments } from './indexed-documents.ts';
import type { SearchContext } from './search-context.ts';
import { waitWhileActive } from './waiters.ts';

/** The file is written again when this share of the documents has changed. */
const UNSAVED_SHARE_MAX = 1 / 4;
/** Under many writes, the next save waits for this multiple of the time that a save has taken. */
const SAVE_REST_FACTOR = 20;
/** All nodes retain the removals since the saved cursor, so it must not become older than this. */
const SAVE_INTERVAL_MS = 10 * 60_000;
/** A stopping node saves for at most this long. `kvorum dev` kills a node after ten seconds. */
const CLOSING_SAVE_MS = 6_000;

export const CLOSED = new KvorumError('CLOSED', 'the index was closed on this node', 'Try again.');
const SAVE_TOO_COSTLY = new KvorumError(
  'OUT_OF_MEMORY',
  'the replaced documents that a save keeps would fill the memory for indexes',
  'The index is saved later.',
);

export interface HeldIndexOptions {
  readonly record: IndexRecord;
  readonly definition: IndexDefinition;
  /** Fewer changes are read again so quickly that they are not worth a file. */
  readonly savedChangesMin: number;
  /** Called when the index has changed its size. It may give up this index or another index. */
  readonly onResized: (index: HeldIndex) => void;
  /** Returns the share of their memory that the indexes of the node use. */
  readonly measureUsedShare: () => number;
}

/** One state of an index, and of the documents behind it. */
export interface IndexSnapshot {
  /** The caller must close it. */
  readonly snapshot: Snapshot;
  /** Like HeldIndex.readDocuments. It also rejects with CUT_EXPIRED. */
  readonly readDocuments: HeldIndex['readDocuments'];
}

export interface Overflow {
  readonly error: KvorumError;
  /** The monotonic time at which the index was given up. */
  readonly atMs: number;
}

export class HeldIndex {
  readonly record: IndexRecord;
  readonly definition: IndexDefinition;
  /** The memory that the index takes without any document. */
  readonly emptyBytes: number;
  /** The monotonic time at which this node has noticed that the index is dropped or altered. */
  droppedMs: number | undefined;
  /** Defined from an overflow until the index is complete again. */
  overflow: Overflow | undefined;
  /** The time that the latest build has taken, whether or not it has succeeded. */
  buildMs = 0;
  /**
   * Defined from the end of a pass at a cut until the next change of the documents. Before
   * CUT_RELEASE, every pass settles the index without a cut.
   */
  settled: { readonly cut: Cut | undefined } | undefined;
  readonly #context: SearchContext;
  readonly #options: HeldIndexOptions;
  readonly #routes: IndexRoutes<HeldIndex>;
  readonly #file: IndexFile;
  #documents: IndexedDocuments;
  #saved: { readonly cursor: Cursor; readonly atMs: number } | undefined;
  #nextSaveMs = 0;
  #unsavedCount = 0;
  #hasTriedFile = false;
  #isClosed = false;
  /** The monotonic time at which a save is given up. */
  #savesEndMs = Number.POSITIVE_INFINITY;

  constructor(context: SearchContext, options: HeldIndexOptions) {
    this.record = options.record;
    this.definition = options.definition;
    this.#context = context;
    this.#options = options;
    this.#routes = new IndexRoutes(context.map, this.record.database, [this]);
    this.#file = new IndexFile(context, this.record);
    this.#documents = new IndexedDocuments(this.definition);
    this.emptyBytes = this.#documents.memoryBytes;
  }

  get documents(): IndexedDocuments {
    return this.#documents;
  }

  /** The cursor to which the index returns after a restart. */
  get savedCursor(): Cursor | undefined {
    return this.#saved?.cursor;
  }

  readonly checkOpen = (): void => {
    if (this.#isClosed) throw CLOSED;
  };

  /**
   * Reads the documents of some keys, at a cut or else as they are now. Rejects with the errors of
   * the feed, and with those of `checkActive`, which is called regularly. No document is visited
   * after that.
   */
  readonly readDocuments = async (
    keys: readonly string[],
    visit: (key: string, source?: Source) => Promise<void>,
    checkActive: () => void,
    cut?: Cut,
  ): Promise<void> => {
    const { checkOpen, clock, view } = this.#context;
    let state: 'reading' | 'visiting' | 'ended' = 'reading';
    const checkWanted = () => {
      if (state === 'ended') throw CLOSED;
      checkOpen();
    };
    const reading = readDocuments(this.#context, {
      routes: this.#routes,
      keys,
      cut,
      checkActive: checkWanted,
      visit: async (key, content) => {
        checkWanted();
        const isLive = isDocument(content) && content.expiresAtMs > view.wallMs();
        state = 'visiting';
        await visit(key, isLive ? content.source : undefined);
        state = 'reading';
      },
    });
    try {
      await waitWhileActive(clock, reading, () => {
        if (state === 'reading') checkActive();
      });
    } finally {
      state = 'ended';
    }
  };

  /** Returns undefined unless the index is settled, and still has these documents. */
  readonly openSnapshot = (index: SearchIndex): IndexSnapshot | undefined => {
    if (this.settled === undefined || index !== this.#documents.index) return undefined;
    const { cut } = this.settled;
    return {
      snapshot: index.openSnapshot(),
      readDocuments: (keys, visit, checkActive) =>
        this.readDocuments(keys, visit, checkActive, cut),
    };
  };

  /** Replaces or removes a document. Only one call may run at a time. */
  *apply(key: string, content: KeyContent): Steps<void> {
    const { counters } = this.#context;
    const documents = this.#documents;
    this.settled = undefined;
    const steps = documents.apply(
      key,
      content?.type === this.definition.keyType ? content : undefined,
    );
    let step = steps.next();
    for (; !step.done; step = steps.next()) {
      yield;
      // The terms of one document can take twenty times its size.
      if (!this.#isKept(documents)) return;
    }
    if (!step.value) return;
    counters.changes += 1;
    this.#unsavedCount += 1;
    this.#options.onResized(this);
  }

  /** Frees the expired documents, if that is due. It must not run beside apply(). */
  async removeExpired(): Promise<void> {
    const { steps, view } = this.#context;
    await steps.run(this.#documents.removeExpired(view.erasableMs()));
    this.#options.onResized(this);
  }

  /** Running queries keep the earlier documents, which are complete. */
  clear(): void {
    this.settled = undefined;
    this.#documents = new IndexedDocuments(this.definition);
    this.#unsavedCount = 0;
    if (this.#saved !== undefined) void this.#removeFile();
    this.#options.onResized(this);
  }

  /** Fills the index from its file, the first time only. Returns the cursor of the file. */
  async load(): Promise<Cursor | undefined> {
    const { clock, counters, log } = this.#context;
    if (this.#hasTriedFile) return undefined;
    this.#hasTriedFile = true;
    const documents = this.#documents;
    try {
      const cursor = await this.#file.load(documents, () => this.#checkKept(documents));
      if (cursor === undefined) return undefined;
      this.#checkKept(documents);
      this.#saved = { cursor, atMs: clock.monotonicMs() };
      // The file may end with a torn cursor, behind which no other cursor could be read.
      this.#unsavedCount = 1;
      counters.loads += 1;
      return cursor;
    } catch (error) {
      if (!(error instanceof KvorumError) || this.#isClosed) throw error;
      const why = (this.overflow?.error ?? error).message;
      log.info('saved index not used', { index: this.definition.name, why });
      this.clear();
      await this.#removeFile();
      return undefined;
    }
  }

  /** The documents must be at least as new as the cursor. Rejects with the errors of the disk. */
  async saveIfDue(cursor: Cursor): Promise<void> {
    if (!this.#isClosed) await this.#saveIfDue(cursor);
  }

  async #saveIfDue(cursor: Cursor): Promise<void> {
    const { clock, counters } = this.#context;
    const documents = this.#documents;
    if (!this.#isSaveDue()) return;
    const isUnchanged = this.#unsavedCount === 0 && this.#saved !== undefined;
    const saved = { cursor, atMs: clock.monotonicMs() };
    this.#saved ??= saved;
    this.#unsavedCount = 0;
    try {
      if (isUnchanged) await this.#file.appendCursor(cursor);
      else await this.#file.save(documents, cursor, this.#watchSave(documents));
    } catch (error) {
      if (!this.#isClosed) await this.#removeFile();
      this.#unsavedCount = this.#documents.index.size;
      throw error;
    } finally {
      this.#nextSaveMs = saved.atMs + SAVE_REST_FACTOR * (clock.monotonicMs() - saved.atMs);
    }
    if (documents === this.#documents) this.#saved = saved;
    if (!isUnchanged) counters.saves += 1;
  }

  /**
   * Stops all work, except for a save that is running or due, which spares the next start a copy.
   * `cursor` is undefined unless the index is complete. Never rejects.
   */
  async close(cursor?: Cursor): Promise<void> {
    const { clock, log } = this.#context;
    this.#isClosed = true;
    this.#savesEndMs = Math.min(this.#savesEndMs, clock.monotonicMs() + CLOSING_SAVE_MS);
    this.#nextSaveMs = 0;
    if (cursor !== undefined) {
      await this.#saveIfDue(cursor).catch((error) => {
        log.info('index not saved', { index: this.definition.name, why: messageOf(error) });
      });
    }
    await this.#file.drained;
  }

  /** Stops all work, and removes the file. Never rejects. */
  async discard(): Promise<void> {
    this.#isClosed = true;
    this.#savesEndMs = Number.NEGATIVE_INFINITY;
    await this.#removeFile();
  }

  /** Counts the memory of the documents, and returns false if they have been given up. */
  #isKept(documents: IndexedDocuments): boolean {
    this.#options.onResized(this);
    return !this.#isClosed && documents === this.#documents;
  }

  #checkKept(documents: IndexedDocuments): void {
    if (!this.#isKept(documents)) throw CLOSED;
  }

  /** A save keeps the documents that writes replace meanwhile. They may take half of the room. */
  #watchSave(documents: IndexedDocuments): () => void {
    const { measureUsedShare } = this.#options;
    const shareMax = (1 + measureUsedShare()) / 2;
    return () => {
      const isLate = this.#context.clock.monotonicMs() >= this.#savesEndMs;
      if (isLate || documents !== this.#documents) throw CLOSED;
      if (measureUsedShare() > shareMax) throw SAVE_TOO_COSTLY;
    };
  }

  #isSaveDue(): boolean {
    const { savedChangesMin } = this.#options;
    const { size } = this.#documents.index;
    const nowMs = this.#context.clock.monotonicMs();
    if (this.#saved !== undefined && nowMs - this.#saved.atMs >= SAVE_INTERVAL_MS) return true;
    if (nowMs < this.#nextSaveMs) return false;
    if (this.#saved === undefined) return size >= savedChangesMin;
    return this.#unsavedCount >= Math.max(savedChangesMin, UNSAVED_SHARE_MAX * size);
  }

  /** A file that stays is harmless, because the feed refuses a cursor that it cannot continue. */
  async #removeFile(): Promise<void> {
    this.#saved = undefined;
    await this.#file.remove().catch((error) => {
      this.#context.log.debug('saved index not removed', { why: messageOf(error) });
    });
  }
}
