// Turns the states of keys into the events of the feed. The pages of a collection are read from its
// leader, which shows them at one position of the log (leader/maintenance/chunks.ts). An urgent
// reader first tries the replicas (replica-pages.ts).

import { printable } from '../../../base/byte-text.ts';
import { ByteReader } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { Sibling } from '../../../dynamo/causality/stored-object.ts';
import { STUB_EXPIRY } from '../../../dynamo/causality/stub.ts';
import { descends } from '../../../dynamo/causality/version-vector.ts';
import { visibleSiblings } from '../../../dynamo/objects/expiring-head.ts';
import { mergedValues } from '../../../dynamo/objects/merged-values.ts';
import {
  CHUNK_BYTES,
  type Chunk,
  type ChunkValue,
  encodeCursor,
  readChunk,
} from '../../../dynamo/protocol/messages/collection-chunks.ts';
import { StringAssembly } from '../../../dynamo/replication/strings/string-assembly.ts';
import { idOf } from '../../../log/leader/pages/anchor.ts';
import { isPagedString, NO_PAGES, sizeOfValue } from '../../../parts/datatypes/envelope.ts';
import {
  type ChunkPortion,
  isPageMissing,
  refuseDamagedKey,
} from '../../keyspace/slot-reads/collection-parts.ts';
import { readPart } from '../../keyspace/slot-reads/slot-part.ts';
import { hasPagedSibling } from '../../keyspace/slot-reads/whole-strings.ts';
import type { ChangedKey } from './change-listing.ts';
import type { CollectionPace } from './collection-pace.ts';
import { CUT_EXPIRED } from './cut-finder.ts';
import type { ReadOptions } from './merged-read.ts';
import { type KeyState, readMonotonically } from './monotonic-read.ts';
import { Participants } from './participants.ts';
import { type PagedHead, readPagesOfReplicas } from './replica-pages.ts';

export type KeyEvent =
  /**
   * The values of a key, newest first; none if it does not exist. A collection is a single value.
   */
  | { readonly kind: 'key'; readonly key: Buffer; readonly values: readonly ChunkValue[] }
  /** Pages of the collection in the next `key` event. */
  | { readonly kind: 'pages'; readonly pages: Chunk['pages'] };

/** Limits the collections that are fetched at once, whole or with their first chunks. */
const FETCHED_AT_ONCE = { count: 256, bytes: 2 * 1024 * 1024 };

const INTERRUPTED = new KvorumError(
  'NO_ANSWER',
  'the leader of a collection changed while the collection was read',
  'Try again with the same cursor.',
);

const NOT_ASSEMBLED = new KvorumError(
  'NO_ANSWER',
  'a large string changed while it was read, or no reachable replica has all its pages',
  'Try again with the same cursor.',
);

export interface ValueSelection {
  readonly hasValues: boolean;
  /** Of a value that fails this test, the consumer gets no pages and no siblings. */
  readonly isWanted?: (newest: ChunkValue, key: Buffer) => boolean;
  /**
   * Set if a client waits for the events. Collections are then read without any pause, and a
   * majority of the members suffices (participants.ts).
   */
  readonly isUrgent?: boolean;
  /** Whether a collection whose pages were lost with a member counts as absent. */
  readonly skipsDamagedKeys?: boolean;
}

export interface EventOptions extends ReadOptions {
  readonly hasDeletes: boolean;
  readonly pace: CollectionPace;
}

interface PagedState extends PagedHead {
  readonly state: KeyState;
}

interface WholeCollection {
  readonly head: Sibling;
  readonly pages: Chunk['pages'];
}

export class KeyEvents {
  /** The size of the keys, values and pages of all events so far. */
  bytes = 0;
  readonly participants: Participants;
  readonly #selection: ValueSelection;
  readonly #options: EventOptions;
  readonly #nowMs: number;
  readonly #firstChunks = new Map<KeyState, ChunkPortion | 'damaged'>();
  readonly #wholeCollections = new Map<KeyState, WholeCollection>();
  readonly #mayAskReplicas: boolean;

  constructor(participants: Participants, selection: ValueSelection, options: EventOptions) {
    this.#selection = selection;
    this.participants = participants;
    this.#options = options;
    this.#mayAskReplicas = selection.isUrgent === true;
    // A wrong expiry would never be corrected, so the clock of one node does not decide it.
    this.#nowMs = Math.max(STUB_EXPIRY + 1, participants.context.view.erasableMs());
  }

  /** Returns the states of the first keys. Rejects with NO_ANSWER. */
  readStates(keys: readonly ChangedKey[]): Promise<KeyState[]> {
    return readMonotonically(this.participants, keys, this.#options);
  }

  /** Yields the events of `states[index]`. Rejects with NO_ANSWER, or the error of a leader. */
  async *of(states: readonly KeyState[], index: number): AsyncGenerator<KeyEvent> {
    const state = states[index] as KeyState;
    if (!this.#needsPages(state)) {
      yield* this.#finish(state.key, await this.#valuesOf(state), 0);
    } else if (!this.#options.pace.defer(state.key)) {
      const isFetched = this.#firstChunks.has(state) || this.#wholeCollections.has(state);
      if (!isFetched) await this.#fetchCollections(states.slice(index));
      if (this.#wholeCollections.has(state)) yield* this.#takeWholeCollection(state);
      else if (this.participants.cut === undefined) yield* this.#readCollection(state);
      else {
        const reading = Array.fromAsync(this.#readCollection(state));
        yield* await reading.finally(() => this.#requireUnchanged(state));
      }
    }
  }

  /** A leader has only the latest pages. Rejects with CUT_EXPIRED if they follow the cut. */
  async #requireUnchanged(state: KeyState): Promise<void> {
    const { context, scope } = this.participants;
    const participants = new Participants(context, scope.keyspace, { isUrgent: true });
    const [latest] = (await readMonotonically(participants, [state], this.#options)) as [KeyState];
    if (!descends(state.object.context, latest.object.context)) throw CUT_EXPIRED;
  }

  #needsPages({ key, object }: KeyState): boolean {
    if (hasPagedSibling(object, this.#nowMs)) return false;
    const [newest] = visibleSiblings(object, this.#nowMs);
    return newest !== undefined && idOf(newest) !== NO_PAGES && this.#needsValue(newest, key);
  }

  #needsValue(newest: ChunkValue, key: Buffer): boolean {
    const { hasValues, isWanted } = this.#selection;
    return hasValues && (isWanted?.(newest, key) ?? true);
  }

  /** Returns the object with the bytes of its paged strings. */
  async #assemble({ slot, key, object }: KeyState) {
    const { context, scope } = this.participants;
    const whole = await new StringAssembly(context, object, {
      keyspace: context.view.keyspace(scope.keyspace, slot),
      at: { keyspace: scope.keyspace, slot, key },
      deadlineMs: context.clock.monotonicMs() + context.requestMs,
    }).run();
    // A newer object may be on one replica only, and the feed must never take a state back.
    if (whole === undefined || !descends(object.context, whole.context)) throw NOT_ASSEMBLED;
    return whole;
  }

  async #valuesOf(state: KeyState): Promise<readonly ChunkValue[]> {
    const { slot, key } = state;
    const { hasValues, isWanted } = this.#selection;
    const [newest] = visibleSiblings(state.object, this.#nowMs);
    if (newest !== undefined && isWanted?.(newest, key) === false) return [newest];
    const needsAssembly = hasValues && hasPagedSibling(state.object, this.#nowMs);
    const object = needsAssembly ? await this.#assemble(state) : state.object;
    const { context, scope } = this.participants;
    const live = visibleSiblings(object, this.#nowMs);
    if (live.length === 0 || live[0]?.isCollection) return live.slice(0, 1);
    const strings = live.filter(({ isCollection }) => !isCollection);
    const at = { keyspace: scope.keyspace, slot, key };
    return (await mergedValues(context.merger, context.view.keyspace(at.keyspace), at, strings))
      .values;
  }

  /** Fetches the first few collections, or else their first chunks. */
  async #fetchCollections(states: readonly KeyState[]): Promise<void> {
    const batch = this.#takeBatch(states);
    const found = this.#mayAskReplicas
      ? await readPagesOfReplicas(this.participants, batch, this.#options)
      : undefined;
    const fetches = batch.map(async (collection) => {
      const { head, state } = collection;
      const pages = found?.get(collection);
      if (pages !== undefined) this.#wholeCollections.set(state, { head, pages });
      else {
        const start = encodeCursor({ key: state.key, token: 0, unread: [] });
        this.#firstChunks.set(state, await this.#fetchChunk(start));
      }
    });
    await Promise.all(fetches);
  }

  #takeBatch(states: readonly KeyState[]): PagedState[] {
    const wanted = states
      .values()
      .filter((state) => this.#needsPages(state) && !this.#options.pace.defer(state.key));
    const batch: PagedState[] = [];
    let bytes = 0;
    for (const state of wanted.take(FETCHED_AT_ONCE.count)) {
      const head = visibleSiblings(state.object, this.#nowMs)[0] as Sibling;
      batch.push({ slot: state.slot, head, state });
      bytes += this.#mayAskReplicas ? sizeOfValue(head) : Math.min(CHUNK_BYTES, sizeOfValue(head));
      if (bytes >= FETCHED_AT_ONCE.bytes) break;
    }
    return batch;
  }

  *#takeWholeCollection(state: KeyState): Generator<KeyEvent> {
    const { head, pages } = this.#wholeCollections.get(state) as WholeCollection;
    this.#wholeCollections.delete(state);
    yield { kind: 'pages', pages };
    const pageBytes = pages.reduce((sum, [, bytes]) => sum + bytes.length, 0);
    yield* this.#finish(state.key, [head], pageBytes);
  }

  async #fetchChunk(cursor: Buffer): Promise<ChunkPortion | 'damaged'> {
    const { context, scope } = this.participants;
    const { backup } = context.node;
    try {
      return await (this.#selection.isUrgent
        ? backup.readChunk(scope.keyspace, cursor)
        : backup.chunk(scope.keyspace, cursor));
    } catch (error) {
      if (isPageMissing(error)) return 'damaged';
      throw error;
    }
  }

  /** Unless a member is gone and all others are up, a repair may still bring the page back. */
  *#skipDamagedKey(key: Buffer): Generator<KeyEvent> {
    const { log, map } = this.participants.context;
    const isFinal = map.present.length < map.memberCount && map.areAllAlive();
    if (!isFinal || !this.#selection.skipsDamagedKeys) refuseDamagedKey(key);
    log.warn('damaged key not indexed', { key: printable(key) });
    yield* this.#finish(key, [], 0);
  }

  async *#readCollection(state: KeyState): AsyncGenerator<KeyEvent> {
    let fetched = this.#firstChunks.get(state) as ChunkPortion | 'damaged';
    this.#firstChunks.delete(state);
    let pageBytes = 0;
    for (;;) {
      if (fetched === 'damaged') return yield* this.#skipDamagedKey(state.key);
      if (fetched.parts.length === 0) throw INTERRUPTED;
      const { pages, value } = readChunk(
        new ByteReader(readPart(new ByteReader(fetched.parts)).items),
      );
      if (pages.length > 0) yield { kind: 'pages', pages };
      pageBytes += fetched.parts.length;
      if (value !== undefined && isPagedString(value)) {
        // Like any string, it never pauses. The consumer also gets the zeros that no page has.
        this.bytes += sizeOfValue(value);
        return yield* this.#finish(state.key, [value], 0);
      }
      if (value?.isCollection) return yield* this.#finish(state.key, [value], pageBytes);
      if (fetched.next === undefined) return yield* this.#readReplaced(state, value);
      fetched = await this.#fetchChunk(fetched.next);
    }
  }

  /**
   * Handles a key in which the leader has found no collection. The leader may have seen a plain
   * write that no majority has, so the key is read again. If it is unchanged, the collection has
   * expired or has lost its pages to a flush.
   */
  async *#readReplaced(before: KeyState, found: ChunkValue | undefined): AsyncGenerator<KeyEvent> {
    const [state] = (await this.readStates([before])) as [KeyState];
    if (!descends(before.object.context, state.object.context)) yield* this.of([state], 0);
    else if (found === undefined) yield* this.#finish(state.key, [], 0);
    else throw INTERRUPTED;
  }

  *#finish(key: Buffer, values: readonly ChunkValue[], pageBytes: number): Generator<KeyEvent> {
    const { hasDeletes, pace } = this.#options;
    this.bytes += values.reduce((sum, { value }) => sum + value.length, key.length + pageBytes);
    if (values.length > 0 || hasDeletes) yield { kind: 'key', key, values };
    if (this.#selection.isUrgent) return;
    pace.noteSent(key, { pageBytes, sentMs: Math.floor(this.participants.context.view.wallMs()) });
  }
}
