// The publications from this node to one other node. Those of one event-loop tick form a numbered
// batch, which is kept until the receiver has accepted it. So a broken connection loses nothing.
//
//   flowing ── a batch fails ──► pausing ──► probing ── the oldest batch is accepted ──► flowing
//                                   ▲───────────┘ it fails again
//
// While the stream does not flow, no publisher waits for it, and its backlog is limited. The
// receiver learns of the batches that were given up, and disconnects the subscribers of their
// channels (sources.ts).

import { ByteWriter } from '../../../base/bytes.ts';
import type { Clock, Timer } from '../../../base/host/host.ts';
import { DELIVER } from './delivery-calls.ts';
import { ATTEMPTS_MAX, type Detours } from './detours.ts';
import { decodePublications, PUBLICATION, type Publication } from './publication.ts';
import { addTopic, addTopics, NO_TOPICS, type Topics, topicOfMessage } from './topics.ts';

/** A batch of this size is sent before the end of the tick. */
const BATCH_BYTES = 64 * 1024;
export const BACKLOG_BYTES_MAX = 4 * 1024 * 1024;
/** The memory of a batch in addition to its publications. */
const BATCH_OVERHEAD_BYTES = 256;
/** When all paths have failed, each further failure lengthens the pause, up to a limit. */
const RETRY_MS = { step: 10, max: 250 };

export interface StreamDependencies {
  readonly clock: Clock;
  readonly detours: Detours;
  readonly run: number;
  getSender(): number;
  getActiveTopics(): Topics;
  isStopping(): boolean;
  /** Asks for a call of flush() at the end of the tick. */
  flushLater(stream: OutgoingStream): void;
  /** Forgets the stream to a node that is no member, and returns whether it has done so. */
  dropIfGone(node: number): boolean;
}

/** Receives the number of receivers on one node, which is 0 if the node does not respond. */
export type CountListener = (count: number) => void;

interface KeptBatch {
  readonly number: number;
  readonly createdMs: number;
  readonly lostTopics: Topics;
  readonly publications: Buffer;
  readonly countListeners: CountListener[];
}

export class OutgoingStream {
  readonly #node: number;
  readonly #dependencies: StreamDependencies;
  #lastNumber = 0;
  #filling: ByteWriter | undefined;
  #lostTopics = NO_TOPICS;
  #countListeners: CountListener[] = [];
  readonly #backlog: KeptBatch[] = [];
  #backlogBytes = 0;
  /** The creation time of the newest dropped batch. It is kept until the receiver is told. */
  #lostCreatedMs: number | undefined;
  #droppedTopics = NO_TOPICS;
  /** The number of attempts in a row that have failed; 0 while the stream flows. */
  #failureCount = 0;
  /** Grows with each failure, so that the other requests in flight do not count as failures too. */
  #attempt = 0;
  #retryTimer: Timer | undefined;
  #isClosed = false;

  constructor(node: number, dependencies: StreamDependencies) {
    this.#node = node;
    this.#dependencies = dependencies;
  }

  /** Whether the receiver is about to accept further batches. */
  get isSending(): boolean {
    const hasWork = this.#filling !== undefined || this.#backlog.length > 0;
    return hasWork && this.#failureCount <= ATTEMPTS_MAX;
  }

  /** The number of the last batch that the receiver may lack, or 0. */
  get unacceptedNumber(): number {
    return this.#backlog.at(-1)?.number ?? 0;
  }

  /** `onCount` is called once if the publication is counted. */
  add(publication: Publication, onCount?: CountListener): void {
    const filling = this.requireBatch();
    PUBLICATION.write(filling, publication);
    if (onCount !== undefined) this.#countListeners.push(onCount);
    if (filling.length >= BATCH_BYTES) this.flush();
  }

  reportLoss(topics: Topics): void {
    this.requireBatch();
    this.#lostTopics = addTopics(this.#lostTopics, topics);
  }

  /** Ensures that a batch leaves in this tick, if only for its header. */
  requireBatch(): ByteWriter {
    if (this.#filling !== undefined) return this.#filling;
    this.#filling = new ByteWriter();
    this.#dependencies.flushLater(this);
    return this.#filling;
  }

  flush(): void {
    if (this.#filling === undefined) return;
    const batch = {
      number: ++this.#lastNumber,
      createdMs: this.#dependencies.clock.monotonicMs(),
      lostTopics: this.#lostTopics,
      publications: this.#filling.view(),
      countListeners: this.#countListeners,
    };
    this.#filling = undefined;
    this.#lostTopics = NO_TOPICS;
    this.#countListeners = [];
    this.#backlog.push(batch);
    this.#backlogBytes += sizeOf(batch);
    if (this.#failureCount === 0) void this.#send(batch);
    else {
      reportCounts(batch, []);
      this.#limitBacklog();
    }
  }

  /** Stops sending unaccepted batches again. */
  close(): void {
    this.#isClosed = true;
    this.#retryTimer?.cancel();
  }

  async #send(batch: KeptBatch): Promise<void> {
    const { clock, detours, getActiveTopics, getSender, isStopping, run } = this.#dependencies;
    const attempt = this.#attempt;
    const nowMs = clock.monotonicMs();
    const lostMs = this.#lostCreatedMs;
    const firstKept = (this.#backlog[0] as KeptBatch).number;
    const request = DELIVER.encode({
      sender: getSender(),
      run,
      number: batch.number,
      firstKept,
      lostAgeMs: lostMs === undefined ? undefined : Math.floor(nowMs - lostMs),
      droppedTopics: this.#droppedTopics,
      ageMs: Math.floor(nowMs - batch.createdMs),
      activeTopics: getActiveTopics(),
      isLast: isStopping() && batch.number === this.#lastNumber,
      lostTopics: batch.lostTopics,
      publications: batch.publications,
    });
    const receipt = await detours.request(this.#node, request);
    reportCounts(batch, receipt?.counts ?? []);
    if (attempt !== this.#attempt) return;
    if (receipt?.isAccepted) {
      if (firstKept === this.#backlog[0]?.number) {
        this.#lostCreatedMs = undefined;
        this.#droppedTopics = NO_TOPICS;
      }
      this.#noteAccepted(batch);
    } else if (this.#isKept(batch) || this.#failureCount > 0) this.#pause();
  }

  /** Whether the batch is still in the backlog. Accepting a later batch also removes it. */
  #isKept({ number }: KeptBatch): boolean {
    return (this.#backlog[0]?.number ?? Number.POSITIVE_INFINITY) <= number;
  }

  #noteAccepted(batch: KeptBatch): void {
    while (this.#isKept(batch)) this.#removeOldest();
    if (this.#failureCount === 0) return;
    this.#failureCount = 0;
    for (const later of this.#backlog) void this.#send(later);
  }

  #pause(): void {
    const { clock, dropIfGone } = this.#dependencies;
    this.#attempt += 1;
    this.#failureCount += 1;
    this.#limitBacklog();
    if (this.#isClosed || dropIfGone(this.#node)) return;
    const steps = Math.max(0, this.#failureCount - ATTEMPTS_MAX + 1);
    this.#retryTimer = clock.after(Math.min(steps * RETRY_MS.step, RETRY_MS.max), () => {
      void this.#send(this.#backlog[0] as KeptBatch);
    });
  }

  /**
   * Drops the oldest batches of an oversized backlog. The newest batch is always kept, because its
   * header tells the receiver about the dropped batches.
   */
  #limitBacklog(): void {
    while (this.#backlogBytes > BACKLOG_BYTES_MAX && this.#backlog.length > 1) {
      const { createdMs, lostTopics, publications } = this.#removeOldest();
      this.#lostCreatedMs = createdMs;
      this.#droppedTopics = addTopics(this.#droppedTopics, lostTopics);
      for (const { message } of decodePublications(publications)) {
        if (message) this.#droppedTopics = addTopic(this.#droppedTopics, topicOfMessage(message));
      }
    }
  }

  #removeOldest(): KeptBatch {
    const oldest = this.#backlog.shift() as KeptBatch;
    this.#backlogBytes -= sizeOf(oldest);
    return oldest;
  }
}

function sizeOf({ publications }: KeptBatch): number {
  return publications.length + BATCH_OVERHEAD_BYTES;
}

function reportCounts({ countListeners }: KeptBatch, counts: readonly number[]): void {
  for (const [index, onCount] of countListeners.splice(0).entries()) onCount(counts[index] ?? 0);
}
