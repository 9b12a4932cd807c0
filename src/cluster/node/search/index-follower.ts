// Keeps some indexes of one database current, with one cursor of the change feed.
//
//   no cursor ──► copy all keys ──► pass ──► pass ──► …
//       ▲                             │
//       └─ a reset, an expired cursor ┘
//
// A pass lists what a majority of each slot's replicas has changed. So a pass that begins after a
// query has arrived delivers every write that was acknowledged before the query.
//
// A pass for which queries wait reads all its keys at one cut, so the indexes end with whole
// transactions. If the replicas lack a version for that, it reads the latest states instead, and
// the queries wait for a further pass. Each cut includes all states that were read before its pass.
//
// Invariant: each index has all changes up to the cursor. An index may have later changes too,
// because a key that is delivered again has the same state or a later state.

import { assert } from '../../../base/assert.ts';
import { hasCode } from '../../../base/errors.ts';
import { CUT_RELEASE } from '../../../dynamo/protocol/messages/feed-messages.ts';
import type { Steps } from '../../../parts/datatypes/steps.ts';
import type { FeedReader, PositionEvent } from '../feed/change-feed.ts';
import { type Cursor, takeOlderCursor } from '../feed/cursor.ts';
import { CUT_EXPIRED, CutFinder } from '../feed/cut-finder.ts';
import type { StepEvent } from '../feed/feed-step.ts';
import { Patience } from '../feed/patience.ts';
import { readDocuments } from './document-reads.ts';
import { DocumentDecoder, type KeyContent } from './documents.ts';
import { retryRead } from './feed-retries.ts';
import type { HeldIndex } from './held-index.ts';
import { IndexRoutes } from './index-routes.ts';
import type { SearchContext } from './search-context.ts';

const REREAD_KEYS_MAX = 1_000;

/** The events of one step of the feed, which have a few megabytes. */
interface FetchedStep {
  readonly routes: IndexRoutes<HeldIndex>;
  readonly events: readonly StepEvent[];
  readonly position: PositionEvent;
}

/** The methods that change the cursor or the documents must run one at a time, except remove(). */
export class IndexFollower {
  /** The cluster time of the latest step that has succeeded. */
  steppedMs = 0;
  /** Whether the latest pass has gone on without a reachable member. */
  hasStragglers = false;
  /** The number of queries that wait for a pass. */
  waitingCount = 0;
  /** Grows whenever the cursor goes back. */
  generation = 0;
  readonly #context: SearchContext;
  readonly #database: number;
  readonly #indexes = new Set<HeldIndex>();
  readonly #cuts = new CutFinder();
  #knownRoutes: IndexRoutes<HeldIndex> | undefined;
  #cursor: Cursor | undefined;

  constructor(context: SearchContext, database: number) {
    this.#context = context;
    this.#database = database;
  }

  get indexes(): ReadonlySet<HeldIndex> {
    return this.#indexes;
  }

  get reader(): FeedReader {
    return this.#routes.reader;
  }

  /** Undefined until a step has begun a copy. */
  get cursor(): Cursor | undefined {
    return this.#cursor;
  }

  /** The cursor at the end of the latest pass. Undefined while the indexes are incomplete. */
  get passedCursor(): Cursor | undefined {
    const cursor = this.#cursor;
    if (cursor?.pass === undefined) return cursor;
    return cursor.pass.isCopy ? undefined : { ...cursor, pass: undefined };
  }

  /** Adds an index that has all changes up to a cursor without an unfinished pass. */
  add(index: HeldIndex, cursor: Cursor | undefined): void {
    const own = this.#indexes.size === 0 ? cursor : this.passedCursor;
    this.#cursor = own && cursor && takeOlderCursor(own, cursor);
    this.generation += 1;
    this.#cuts.noteChange();
    this.#indexes.add(index);
    this.#knownRoutes = undefined;
  }

  remove(index: HeldIndex): void {
    if (this.#indexes.delete(index)) this.#knownRoutes = undefined;
  }

  /** Makes the next pass a copy. */
  restart(): void {
    this.#cursor = undefined;
    this.generation += 1;
    for (const index of this.#indexes) index.clear();
  }

  /** Advances the members that have not moved since `from`, and whose keys were read up to `to`. */
  advance(from: Cursor, to: Cursor): void {
    assert(this.#cursor !== undefined, 'a cursor of the same generation is advanced');
    const positions = new Map(this.#cursor.positions);
    for (const [member, state] of to.positions) {
      if (positions.get(member) === from.positions.get(member)) positions.set(member, state);
    }
    this.#cursor = { ...this.#cursor, positions };
  }

  /**
   * Delivers all writes that were acknowledged before the call. Returns the number of steps.
   * Rejects with NO_ANSWER, and with the errors of `checkActive`.
   */
  async runPass(checkActive: () => void, { isAwaited = false } = {}): Promise<number> {
    const { counters, map } = this.#context;
    const cuts = this.#cuts;
    cuts.abandon();
    // A pass that has failed midway began before the waiting queries arrived.
    if (this.#cursor?.pass !== undefined) await this.#runSteps(checkActive);
    counters.passes += 1;
    await this.#rereadOutdated(checkActive);
    const hasCuts = map.hasRelease(CUT_RELEASE);
    cuts.beginPass({ isWanted: isAwaited && hasCuts });
    const stepCount = await this.#runSteps(checkActive);
    const { cut } = cuts;
    for (const index of this.#indexes) index.settled = cut || !hasCuts ? { cut } : undefined;
    return stepCount;
  }

  /** Reads keys whose changes the cursor does not show. Rejects like runPass(). */
  async reread(keys: readonly string[], checkActive: () => void): Promise<void> {
    this.#cuts.noteChange();
    const routes = this.#routes;
    const visit = (key: string, content: KeyContent) =>
      this.#run(this.#apply(routes, key, content));
    for (let from = 0; from < keys.length; from += REREAD_KEYS_MAX) {
      const some = keys.slice(from, from + REREAD_KEYS_MAX);
      await readDocuments(this.#context, { routes, keys: some, visit, checkActive });
    }
  }

  get #routes(): IndexRoutes<HeldIndex> {
    this.#knownRoutes ??= new IndexRoutes(this.#context.map, this.#database, this.#indexes);
    return this.#knownRoutes;
  }

  /** The members work on the next step while this node indexes the documents of a step. */
  async #runSteps(checkActive: () => void): Promise<number> {
    const patience = new Patience(this.#context.clock);
    let ahead: Promise<FetchedStep> | undefined;
    const takeStep = async (): Promise<FetchedStep> => {
      const fetching = ahead ?? this.#fetch(this.#cursor, patience);
      ahead = undefined;
      try {
        return await fetching;
      } catch (error) {
        if (hasCode(error, 'CURSOR_EXPIRED')) this.restart();
        if (error !== CUT_EXPIRED) throw error;
        this.#cuts.abandon();
        return await takeStep();
      }
    };
    let stepCount = 0;
    while (this.#indexes.size > 0 && (stepCount === 0 || this.#cursor?.pass !== undefined)) {
      await this.#removeExpired();
      const step = await retryRead(this.#context, takeStep, checkActive);
      if (step.position.cursor.pass !== undefined) {
        ahead = this.#fetch(step.position.cursor, patience);
        // Its failure is handled when the step is taken.
        void Promise.allSettled([ahead]);
      }
      await this.#run(this.#applyStep(step, checkActive));
      stepCount += 1;
    }
    return stepCount;
  }

  async #fetch(cursor: Cursor | undefined, patience: Patience): Promise<FetchedStep> {
    const routes = this.#routes;
    const events: StepEvent[] = [];
    const reader = { ...routes.reader, patience, cuts: this.#cuts };
    for await (const event of this.#context.feed.step(reader, cursor)) {
      if (event.kind === 'position') return { routes, events, position: event };
      events.push(event);
    }
    assert(false, 'a step ends with its position');
  }

  /** It may be given up only between two keys, because an index cannot undo a part of a change. */
  *#applyStep({ events, position, routes }: FetchedStep, checkActive: () => void): Steps<void> {
    const { counters, view } = this.#context;
    const decoder = new DocumentDecoder(routes);
    for (const event of events) {
      checkActive();
      if (event.kind === 'key') {
        const content = yield* decoder.decode(event, view.wallMs());
        yield* this.#apply(routes, event.key.toString('latin1'), content);
        yield;
      } else if (event.kind === 'pages') {
        decoder.addPages(event);
      } else {
        counters.copies += this.#indexes.size;
        this.restart();
      }
    }
    this.#cursor = position.cursor;
    this.hasStragglers = position.hasStragglers === true;
    this.steppedMs = view.wallMs();
  }

  *#apply(routes: IndexRoutes<HeldIndex>, key: string, content: KeyContent): Steps<void> {
    for (const index of routes.find(key)) {
      if (this.#indexes.has(index)) yield* index.apply(key, content);
    }
  }

  #run(steps: Steps<void>): Promise<void> {
    const context = this.#context;
    return (this.waitingCount > 0 ? context.awaitedSteps : context.steps).run(steps);
  }

  /** The feed reports an expired key only after its purge, which waits for all replicas. */
  async #removeExpired(): Promise<void> {
    const nowMs = this.#context.view.erasableMs();
    for (const index of this.#indexes) {
      if (index.documents.isRemovalDue(nowMs)) await index.removeExpired();
    }
  }

  /** The feed reports an expired field only when the leader has removed it. */
  async #rereadOutdated(checkActive: () => void): Promise<void> {
    const { steps, view } = this.#context;
    const nowMs = view.wallMs();
    for (const { documents } of this.#indexes) {
      if (!documents.mayBeOutdated(nowMs)) continue;
      await this.reread(await steps.run(documents.listOutdated(nowMs)), checkActive);
    }
  }
}
