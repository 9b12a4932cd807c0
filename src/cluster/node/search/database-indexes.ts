// The indexes of one database on this node. One follower serves all complete indexes, so a change
// is listed and read once, however many indexes there are.
//
//   new index ──► own follower: load or copy ──► catch up ──► joins the shared follower
//
// A build has a follower of its own, so that it delays no query of another index. When the index
// joins, the shared cursor goes back to the older of the two cursors.
//
// The key of an undecided transaction stops the shared follower, but must fail only the queries of
// the indexes that cover it. So meanwhile each query makes a pass for its index alone.

import { KvorumError, messageOf } from '../../../base/errors.ts';
import { SerialQueue } from '../../../base/serial-queue.ts';
import { UNDECIDED_TRANSACTION } from '../../../dynamo/protocol/undecided.ts';
import type { SearchIndex } from '../../../parts/search/search-index.ts';
import type { Cursor } from '../feed/cursor.ts';
import { CLOSED, type HeldIndex } from './held-index.ts';
import type { FollowerProgress } from './index-consumers.ts';
import { IndexFollower } from './index-follower.ts';
import type { SearchContext } from './search-context.ts';
import { StragglerPass } from './straggler-pass.ts';
import { limitWait } from './wait-limit.ts';
import { Waiters } from './waiters.ts';

/** Each build holds a few megabytes of messages. */
const BUILDS_MAX = 4;
/** Under many writes, the passes of a build do not become short. It then joins after this many. */
const BUILD_PASSES_MAX = 3;
/**
 * After an overflow, an index is built again when this multiple of its build's time has passed, and
 * at least this time.
 */
const OVERFLOW_RESTS = {
  query: { factor: 4, leastMs: 100 },
  upkeep: { factor: 20, leastMs: 30_000 },
};

export class DatabaseIndexes {
  readonly #context: SearchContext;
  readonly #database: number;
  readonly #shared: IndexFollower;
  /** Runs all work of the shared follower. */
  readonly #turns = new SerialQueue();
  /** The followers of the indexes that are being built, or have been set aside. */
  readonly #separate = new Map<HeldIndex, IndexFollower>();
  readonly #builds = new Map<HeldIndex, Waiters>();
  /** The functions that start the builds beyond BUILDS_MAX. */
  readonly #queuedBuilds: (() => void)[] = [];
  /** The queries that wait for a pass which has not begun: of all indexes, or of one index. */
  readonly #nextPasses = new Map<HeldIndex | 'all', Waiters>();
  /** Defined while an undecided transaction stops the shared follower. */
  #alone: Map<HeldIndex, IndexFollower> | undefined;
  #stragglerPass: StragglerPass | undefined;
  #isMaintaining = false;

  constructor(context: SearchContext, database: number) {
    this.#context = context;
    this.#database = database;
    this.#shared = new IndexFollower(context, database);
  }

  /** Whether the index is complete, so that a query needs only a pass. */
  isReady(index: HeldIndex): boolean {
    return this.#shared.indexes.has(index) && this.#shared.passedCursor !== undefined;
  }

  /** Returns the oldest cursors to which the indexes may return, or undefined before a copy. */
  listProgress(indexes: readonly HeldIndex[]): (FollowerProgress | undefined)[] {
    const progress = indexes.flatMap((index) => {
      const follower = this.#shared.indexes.has(index) ? this.#shared : this.#separate.get(index);
      if (follower === undefined && index.overflow !== undefined) return [];
      const currentMs = follower?.steppedMs ?? 0;
      const cursors = [follower?.cursor, index.savedCursor ?? follower?.cursor];
      return cursors.map((cursor) => cursor && { cursor, currentMs });
    });
    const cursor = this.#stragglerPass?.from;
    return cursor ? [...progress, { cursor, currentMs: this.#shared.steppedMs }] : progress;
  }

  /**
   * Resolves with an index that has all writes which were acknowledged before the call, and
   * is settled. Rejects with OUT_OF_MEMORY, OVERLOADED, NO_ANSWER, CLOSED, and the errors of
   * `checkActive`.
   */
  async catchUp(index: HeldIndex, checkActive: () => void): Promise<SearchIndex> {
    const checkWait = limitWait(this.#context, index, {
      checkActive,
      isReady: () => this.isReady(index),
    });
    do {
      index.checkOpen();
      if (!this.#shared.indexes.has(index)) {
        if (index.overflow && this.#isResting(index, 'query')) throw index.overflow.error;
        await this.#startBuild(index).wait(checkWait);
      }
      this.#shared.waitingCount += 1;
      try {
        await this.#waitForPass(index, checkWait);
      } finally {
        this.#shared.waitingCount -= 1;
      }
    } while (!this.isReady(index) || index.settled === undefined);
    return index.documents.index;
  }

  /** Begins to build an index without a query, unless that is needless or too early. */
  build(index: HeldIndex): void {
    if (this.#shared.indexes.has(index) || this.#isResting(index, 'upkeep')) return;
    this.#startBuild(index);
  }

  /** Stops following an index, but keeps its cursor in case it is defined again. */
  setAside(index: HeldIndex): void {
    if (!this.#shared.indexes.has(index)) return;
    void this.#turns.run(async () => {
      if (!this.#shared.indexes.has(index) || index.droppedMs === undefined) return;
      this.#follow(index).add(index, this.#shared.passedCursor);
      this.#shared.remove(index);
      this.#alone?.delete(index);
    });
  }

  /** Stops following an index whose documents are given up. */
  remove(index: HeldIndex): void {
    this.#shared.remove(index);
    for (const followers of [this.#separate, this.#alone]) {
      followers?.get(index)?.remove(index);
      followers?.delete(index);
    }
  }

  /** Catches up without a query, and saves the indexes that are due. Never rejects. */
  async maintain(): Promise<void> {
    if (this.#isMaintaining || this.#shared.indexes.size === 0) return;
    this.#isMaintaining = true;
    await this.#logFailure(async () => {
      await this.#requestPass().wait(this.#context.checkOpen);
      if (this.#shared.hasStragglers) void this.#logFailure(() => this.#readStragglers());
    });
    for (const index of [...this.#shared.indexes]) {
      const cursor = this.findCursorToSave(index);
      if (cursor !== undefined) await this.#logFailure(() => index.saveIfDue(cursor));
    }
    this.#isMaintaining = false;
  }

  /** Returns the cursor of an index that is complete and defined. */
  findCursorToSave(index: HeldIndex): Cursor | undefined {
    const isWorthSaving = this.isReady(index) && index.droppedMs === undefined;
    return isWorthSaving ? this.#shared.passedCursor : undefined;
  }

  async #waitForPass(index: HeldIndex, checkWait: () => void): Promise<void> {
    if (this.#alone === undefined) {
      try {
        return await this.#requestPass().wait(checkWait);
      } catch (error) {
        if (!isUndecided(error) || this.#shared.indexes.size === 1) throw error;
      }
    }
    await this.#requestPass(index).wait(checkWait);
  }

  #requestPass(scope: HeldIndex | 'all' = 'all'): Waiters {
    const known = this.#nextPasses.get(scope);
    if (known !== undefined) return known;
    const waiters = new Waiters(this.#context.clock);
    this.#nextPasses.set(scope, waiters);
    const pass = this.#turns.run(async () => {
      this.#nextPasses.delete(scope);
      const alone = scope === 'all' ? undefined : this.#followAlone(scope);
      const options = { isAwaited: this.#shared.waitingCount > 0 };
      await (alone?.runPass(this.#context.checkOpen, options) ?? this.#runSharedPass(options));
    });
    void waiters.settleWith(pass);
    return waiters;
  }

  async #runSharedPass(options: { readonly isAwaited: boolean }): Promise<void> {
    try {
      await this.#shared.runPass(this.#context.checkOpen, options);
      this.#alone = undefined;
    } catch (error) {
      if (isUndecided(error)) this.#alone ??= new Map();
      throw error;
    }
  }

  /** Returns undefined unless the shared follower is stopped, and the index is complete. */
  #followAlone(index: HeldIndex): IndexFollower | undefined {
    if (this.#alone === undefined || !this.isReady(index)) return undefined;
    const follower = this.#alone.get(index) ?? new IndexFollower(this.#context, this.#database);
    if (follower.indexes.size === 0) follower.add(index, this.#shared.passedCursor);
    this.#alone.set(index, follower);
    return follower;
  }

  async #readStragglers(): Promise<void> {
    if (this.#stragglerPass !== undefined || this.#shared.passedCursor === undefined) return;
    this.#stragglerPass = new StragglerPass(this.#context, this.#shared, this.#turns);
    try {
      await this.#stragglerPass.run();
    } finally {
      this.#stragglerPass = undefined;
    }
  }

  #isResting(index: HeldIndex, asker: keyof typeof OVERFLOW_RESTS): boolean {
    if (index.overflow === undefined || this.#builds.has(index)) return false;
    const { factor, leastMs } = OVERFLOW_RESTS[asker];
    const restedMs = this.#context.clock.monotonicMs() - index.overflow.atMs;
    return restedMs < Math.max(leastMs, factor * index.buildMs);
  }

  #startBuild(index: HeldIndex): Waiters {
    const running = this.#builds.get(index);
    if (running !== undefined) return running;
    const waiters = new Waiters(this.#context.clock);
    const turn = Promise.withResolvers<void>();
    if (this.#builds.size < BUILDS_MAX) turn.resolve();
    else this.#queuedBuilds.push(turn.resolve);
    this.#builds.set(index, waiters);
    const build = turn.promise
      .then(() => this.#build(index))
      .finally(() => {
        this.#builds.delete(index);
        this.#queuedBuilds.shift()?.();
      });
    void waiters.settleWith(build);
    void this.#logFailure(() => build);
    return waiters;
  }

  async #build(index: HeldIndex): Promise<void> {
    const { clock } = this.#context;
    const beganMs = clock.monotonicMs();
    const follower = this.#follow(index);
    const checkActive = () => {
      index.checkOpen();
      if (index.droppedMs !== undefined) throw CLOSED;
      if (this.#separate.get(index) !== follower) throw index.overflow?.error ?? CLOSED;
    };
    try {
      checkActive();
      // The new index would otherwise read the changes since an old shared cursor twice.
      if (this.#shared.indexes.size > 0) this.#requestPass();
      if (follower.indexes.size === 0) follower.add(index, await index.load());
      for (let count = 0; count < BUILD_PASSES_MAX; count++) {
        checkActive();
        if ((await follower.runPass(checkActive)) === 1) break;
      }
    } finally {
      index.buildMs = clock.monotonicMs() - beganMs;
    }
    await this.#turns.run(async () => {
      // If the shared follower is copying, the index would have to copy again too.
      if (this.#shared.passedCursor === undefined) await this.#shared.runPass(checkActive);
      checkActive();
      this.#separate.delete(index);
      this.#shared.add(index, follower.passedCursor);
      index.overflow = undefined;
    });
    this.#context.onIndexBuilt();
  }

  /** Returns the separate follower of the index, which is empty at first. */
  #follow(index: HeldIndex): IndexFollower {
    const follower = this.#separate.get(index) ?? new IndexFollower(this.#context, this.#database);
    this.#separate.set(index, follower);
    return follower;
  }

  async #logFailure(work: () => Promise<void>): Promise<void> {
    const { log } = this.#context;
    try {
      await work();
    } catch (error) {
      const fields = { database: this.#database, why: messageOf(error) };
      if (error instanceof KvorumError) log.debug('index not updated', fields);
      else log.error('index-failed', { ...fields, stack: (error as Error).stack });
    }
  }
}

function isUndecided(error: unknown): boolean {
  return error instanceof KvorumError && error.message.includes(UNDECIDED_TRANSACTION.message);
}
