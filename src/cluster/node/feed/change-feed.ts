// The change feed of a node. docs/internals/data-transfer.md#the-change-feed explains the design.
//
//   read()  ──► feed-step.ts ──► change-listing.ts ──► feed-member.ts on each member
//                            └─► key-events.ts ──► monotonic-read.ts ──► merged-read.ts
//   consumers.ts ──► retention.ts ──► the engine retains removals ──► removal-copy.ts

import { crc32 } from '../../../base/checksum.ts';
import { badOption, hasCode, KvorumError } from '../../../base/errors.ts';
import { sleep } from '../../../base/host/host.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { FeedRequest } from '../../../dynamo/protocol/messages/feed-messages.ts';
import { refuseAfterFailure } from '../../../dynamo/protocol/messages/refusals.ts';
import { callPeer, type PeerResponse } from '../../../dynamo/protocol/peers.ts';
import type {
  RebuiltSlots,
  ReplicationContext,
} from '../../../dynamo/replication/replica/context.ts';
import { Consumers, type Registration } from './consumers.ts';
import {
  type Cursor,
  createCursor,
  formatCursor,
  listPassedPositions,
  parseCursor,
} from './cursor.ts';
import type { FeedContext, FeedDependencies } from './feed-context.ts';
import { FeedMember, TOPOLOGY_CHANGING } from './feed-member.ts';
import {
  FeedStep,
  type KeysAtCut,
  readStates,
  type Selection,
  type StepEvent,
} from './feed-step.ts';
import type { KeyEvent } from './key-events.ts';
import { copyRemovals } from './removal-copy.ts';
import { Retention } from './retention.ts';

/** The passes of a consumer begin at least this far apart, so that their changes form batches. */
const PASS_INTERVAL_MS = 50;
/** The interval of a waiting request doubles up to this time. */
const IDLE_INTERVAL_MS = 250;
/** A page ends after this time although it is empty, so that the consumer can store its cursor. */
const EMPTY_PAGE_MS = 1_000;
const ACKNOWLEDGEMENT_INTERVAL_MS = 1_000;
/** Each request may hold megabytes. A consumer needs one, beside those that it has abandoned. */
const REQUESTS_PER_CONSUMER_MAX = 4;

const TOO_MANY_REQUESTS = new KvorumError(
  'OVERLOADED',
  `the consumer has ${REQUESTS_PER_CONSUMER_MAX} unfinished requests on this node`,
  'Send one request at a time, and give each reader its own consumer name.',
);

const CANCELLED = new KvorumError(
  'NO_ANSWER',
  'the request has ended before its page was complete',
  'Repeat it on another node.',
);

export interface FeedReader extends Selection, Omit<Registration, 'database'> {}

export interface FeedRead extends FeedReader {
  /** Undefined to make the consumer start over. */
  readonly cursor: string | undefined;
  readonly from: 'copy' | 'now';
  readonly waitMs: number;
  /** Whether the request should end, because its client is gone or the node is stopping. */
  isCancelled(): boolean;
}

export type FeedEvent =
  StepEvent | { readonly kind: 'cursor'; readonly cursor: string; readonly isCaughtUp: boolean };

export interface PositionEvent {
  readonly kind: 'position';
  readonly cursor: Cursor;
  /** Whether the pass has gone on without a reachable member. See participants.ts. */
  readonly hasStragglers?: boolean;
}

interface StepResult {
  readonly cursor: Cursor;
  readonly hasEvents: boolean;
}

export class ChangeFeed {
  readonly consumers: Consumers;
  readonly member: FeedMember;
  readonly retention: Retention;
  readonly #context: FeedContext;
  readonly #running = new Set<FeedRead>();

  constructor(context: ReplicationContext, dependencies: FeedDependencies) {
    this.#context = {
      ...context,
      ...dependencies,
      timedOutMs: new Map(),
      unawaited: new Map(),
      send: (member, request) => this.#send(member, request),
    };
    this.retention = new Retention(this.#context);
    this.consumers = new Consumers(this.#context, this.retention);
    this.member = new FeedMember(this.#context, this.retention);
  }

  /**
   * Yields one result page, whose last event is the next cursor. Rejects with BAD_OPTION,
   * CURSOR_EXPIRED, NO_SUCH_KEYSPACE, NO_ANSWER, OVERLOADED, and like Consumers.register().
   */
  async *read(request: FeedRead): AsyncGenerator<FeedEvent> {
    const own = [...this.#running].filter(
      ({ name, user }) => name === request.name && user === request.user,
    );
    if (own.length >= REQUESTS_PER_CONSUMER_MAX) throw TOO_MANY_REQUESTS;
    this.#running.add(request);
    try {
      const reached = yield* request.cursor === undefined
        ? this.#start(request)
        : this.#resume(request, parseCursor(request.cursor));
      const cursor = yield* this.#passHiddenKeys(request, reached);
      const isCaughtUp = cursor.pass === undefined && !cursor.awaitsCollections;
      yield { kind: 'cursor', cursor: formatCursor(cursor), isCaughtUp };
    } finally {
      this.#running.delete(request);
    }
  }

  /**
   * Runs one step at once, for a reader on this node, which repeats and acknowledges its steps
   * itself. Without a cursor, it begins a copy. The last event has the next cursor. Rejects like
   * read().
   */
  async *step(
    reader: FeedReader,
    cursor: Cursor | undefined,
  ): AsyncGenerator<StepEvent | PositionEvent> {
    const from = cursor ?? createCursor((await this.consumers.register(reader)).id, reader.prefix);
    const step = await this.#createStep(reader, from);
    yield* this.#readmitOnFailure(step.run(cursor === undefined));
    yield { kind: 'position', cursor: step.cursor, hasStragglers: step.hasStragglers };
  }

  /** Yields the state of each key, changed or not. Rejects like read(), and with CUT_EXPIRED. */
  readKeys(selection: Selection, keys: KeysAtCut): AsyncGenerator<KeyEvent> {
    return this.#readmitOnFailure(readStates(this.#context, selection, keys));
  }

  /** See Comparison.beforeRebuilt. */
  copyRemovals(rebuilt: RebuiltSlots): Promise<boolean> | undefined {
    if (this.retention.retainedSince(rebuilt.keyspace) === undefined) return undefined;
    return copyRemovals(this.#context, this.retention, rebuilt);
  }

  async *#start(request: FeedRead): AsyncGenerator<StepEvent, Cursor> {
    const { id } = await this.consumers.register(request);
    const { cursor } = yield* this.#runStep(request, createCursor(id, request.prefix));
    this.#acknowledge(cursor, cursor.atMs);
    return cursor;
  }

  async *#resume(request: FeedRead, presented: Cursor): AsyncGenerator<StepEvent, Cursor> {
    const { clock, view } = this.#context;
    await this.consumers.resume(presented.consumer, request);
    if (presented.prefixChecksum !== crc32(request.prefix)) {
      throw badOption(
        'the cursor belongs to another prefix',
        'Use that prefix, or start without a cursor.',
      );
    }
    const beganMs = clock.monotonicMs();
    let cursor = presented;
    this.#acknowledge(presented, presented.atMs);
    for (
      let intervalMs = PASS_INTERVAL_MS;
      ;
      intervalMs = Math.min(2 * intervalMs, IDLE_INTERVAL_MS)
    ) {
      const pauseMs = Math.min(intervalMs, cursor.atMs + intervalMs - view.wallMs());
      if (cursor.pass === undefined && pauseMs > 0) await sleep(clock, pauseMs);
      const step = yield* this.#runStep(request, cursor);
      cursor = step.cursor;
      // The end of a long pass is news, because the consumer has then caught up.
      const waitMs = presented.pass === undefined ? request.waitMs : 0;
      const isOver = clock.monotonicMs() - beganMs >= (cursor.pass ? EMPTY_PAGE_MS : waitMs);
      if (step.hasEvents || isOver || request.isCancelled()) return cursor;
      const { currentMs } = this.retention.progressOf(cursor.consumer);
      if (cursor.atMs - currentMs >= ACKNOWLEDGEMENT_INTERVAL_MS)
        this.#acknowledge(presented, cursor.atMs);
    }
  }

  /** Runs steps until the cursor has no key that the consumer may not read. */
  async *#passHiddenKeys(request: FeedRead, reached: Cursor): AsyncGenerator<StepEvent, Cursor> {
    for (let cursor = reached; ;) {
      const key = cursor.pass?.next.after;
      if (key === undefined || request.mayRead(key)) return cursor;
      if (request.isCancelled()) throw CANCELLED;
      ({ cursor } = yield* this.#runStep({ ...request, cursor: formatCursor(cursor) }, cursor));
    }
  }

  /** Runs a step. Until its first event, a step that has no majority is tried again. */
  async *#runStep(request: FeedRead, cursor: Cursor): AsyncGenerator<StepEvent, StepResult> {
    const { budget, clock, requestMs } = this.#context;
    await budget.turn('feed');
    const endMs = clock.monotonicMs() + requestMs;
    const isStart = request.cursor === undefined;
    for (let hasEvents = false; ; await sleep(clock, PASS_INTERVAL_MS)) {
      try {
        const step = await this.#createStep({ ...request, showsCursor: true }, cursor);
        if (isStart && request.from === 'now') await step.skipToNow();
        else {
          for await (const event of step.run(isStart)) {
            hasEvents = true;
            yield event;
          }
        }
        return { cursor: step.cursor, hasEvents };
      } catch (error) {
        // The majority may need the members that were left out.
        this.#context.timedOutMs.clear();
        if (hasEvents || !hasCode(error, 'NO_ANSWER') || clock.monotonicMs() >= endMs) throw error;
      }
    }
  }

  /** Rejects with NO_ANSWER, and like Consumers.resume(). */
  async #createStep(reader: FeedReader, cursor: Cursor): Promise<FeedStep> {
    const { view } = this.#context;
    // The members accept only this epoch, so they all retain removals for the consumer.
    const { epoch } = view;
    await this.consumers.resume(cursor.consumer, reader);
    if (view.epoch !== epoch || epoch < cursor.consumer) throw TOPOLOGY_CHANGING;
    return new FeedStep(this.#context, reader, cursor);
  }

  /** After a failure, the majority may need the members that were left out. */
  async *#readmitOnFailure<Event>(events: AsyncIterable<Event>): AsyncGenerator<Event> {
    try {
      yield* events;
    } catch (error) {
      this.#context.timedOutMs.clear();
      throw error;
    }
  }

  #acknowledge(cursor: Cursor, currentMs: number): void {
    const { atMs, consumer } = cursor;
    const positions = listPassedPositions(cursor);
    void this.consumers.acknowledge(consumer, { atMs, currentMs, positions });
  }

  async #send(member: MemberIndex, request: FeedRequest): Promise<PeerResponse> {
    const { clock, log, peers, requestMs, view } = this.#context;
    if (member !== view.self)
      return await callPeer(peers, member, request, requestMs, { endsOnSilence: true });
    const { promise, resolve } = Promise.withResolvers<PeerResponse>();
    // The local disk may hang.
    const timer = clock.after(requestMs, () => resolve({ kind: 'lost', wasSent: true }));
    this.member
      .respond(request, view.nodeNumber(member))
      .then(resolve, (error) => resolve(refuseAfterFailure(error, log)));
    return await promise.finally(() => timer.cancel());
  }
}
