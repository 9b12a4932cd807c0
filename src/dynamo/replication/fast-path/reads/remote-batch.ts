// The items that the remote reads of one tick (remote-read.ts) send to one primary, in one request.
// If that primary fails or is late, each read chooses its own further primary, because the keys
// belong to different replica sets.
//
//   filling ──► sent ──── a response or a loss ────► answered
//                │                                      ▲
//                └── the primary is late ──► hedged ────┘

import { assert } from '../../../../base/assert.ts';
import { KvorumError } from '../../../../base/errors.ts';
import type { Timer } from '../../../../base/host/host.ts';
import type { MemberIndex } from '../../../protocol/addressing.ts';
import { BATCH_BYTES_MAX, BatchItems, ItemReader } from '../../../protocol/messages/batch-items.ts';
import type { Request } from '../../../protocol/messages/messages.ts';
import { EntryReader } from '../../../protocol/messages/read-items.ts';
import type { PeerResponse } from '../../../protocol/peers.ts';
import { ResponseCollector } from '../../quorum/response-collector.ts';
import type { BatchDependencies } from '../batch-dependencies.ts';
import type { Rules } from '../replica-sets.ts';
import { ReadTally } from './read-tally.ts';
import type { RemoteRead, RequestBatch } from './remote-read.ts';

/** How long remote reads wait for a slow primary if no other primary answers in its place. */
const SLOW_MS_MAX = 500;

type State =
  | 'filling'
  /** The reads count against the send window. */
  | 'sent'
  /** The reads have asked other primaries, and have left the send window. */
  | 'hedged'
  | 'answered';

export class RemoteBatch extends ResponseCollector implements RequestBatch {
  readonly items = BatchItems.take();
  readonly reads: RemoteRead[] = [];
  readonly startMs: number;
  readonly askedMs: number;
  /** Set by send(). */
  request!: Request;
  readonly #dependencies: BatchDependencies;
  readonly #rules: Rules;
  #state: State = 'filling';
  /** Number of reads in the sent batch, of which several may share an item. */
  #readCount = 0;
  #timer: Timer | undefined;

  constructor(dependencies: BatchDependencies, rules: Rules, member: MemberIndex) {
    const { clock, view } = dependencies.context;
    super(dependencies.context, dependencies.coordinator.forwarder.hedger, [member]);
    this.#dependencies = dependencies;
    this.#rules = rules;
    this.startMs = clock.monotonicMs();
    this.askedMs = view.wallMs();
  }

  get hasRoom(): boolean {
    return this.#state === 'filling' && this.items.length < BATCH_BYTES_MAX;
  }

  get isFinished(): boolean {
    return this.#state === 'answered';
  }

  send(): void {
    assert(this.#state === 'filling', 'a batch is sent once');
    this.#state = 'sent';
    for (const read of this.reads) {
      read.close();
      this.#readCount += read.readers.length;
    }
    this.#rules.window.getsInFlight += this.#readCount;
    const keyspace = this.#rules.keyspace.number;
    this.request = { kind: 'read-many', keyspace, items: this.items.view() };
    this.askAnother();
    this.watch();
  }

  protected budgetAt(): number {
    return this.context.requestMs;
  }

  protected addResponse(member: MemberIndex, reply: PeerResponse): boolean {
    const previous = this.#state;
    assert(previous === 'sent' || previous === 'hedged', 'a sent batch is answered once');
    this.#state = 'answered';
    this.#timer?.cancel();
    if (previous === 'sent') this.#dependencies.scheduler.endGets(this.#rules, this.#readCount);
    if (reply.kind === 'read-copies') this.#addEntries(member, reply.entries);
    else {
      this.#forEachRead((read, { key }) => {
        if (read.isOpen && !read.askAnother(key)) read.fallBack(key, false);
      });
    }
    this.items.release();
    return reply.kind === 'read-copies';
  }

  override onSlow(): void {
    if (this.isFinished) return;
    this.hedge();
    this.#timer ??= this.context.clock.after(SLOW_MS_MAX, () => {
      this.#forEachRead((read, { key }) => read.isOpen && read.fallBack(key, false));
    });
  }

  override hedge(): boolean {
    if (this.isFinished || this.wasHedged) return false;
    assert(this.#state === 'sent', 'only a sent batch is hedged');
    this.#state = 'hedged';
    this.wasHedged = true;
    // A member that hangs must not hold back the next batches.
    this.#dependencies.scheduler.endGets(this.#rules, this.#readCount);
    this.#forEachRead((read, { key }) => read.isOpen && read.askAnother(key));
    return true;
  }

  /**
   * Passes each entry to its remote read. An open remote read without a usable entry falls back.
   */
  #addEntries(member: MemberIndex, entries: Buffer): void {
    const { context, meters } = this.#dependencies;
    const answeredMs = context.view.wallMs();
    const tally = new ReadTally(meters);
    const needsEntry = this.reads.map((read) => read.isOpen);
    try {
      for (const entry = new EntryReader(entries); entry.next();) {
        const { index } = entry;
        // A malformed response may repeat an index.
        if (!needsEntry[index] || !this.reads[index]!.isOpen) continue;
        needsEntry[index] = !this.reads[index]!.addEntry(member, entry, answeredMs, tally);
      }
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
    }
    tally.flush();
    if (!needsEntry.includes(true) && !this.reads.some((read) => read.lacksVersions)) return;
    this.#forEachRead((read, { index, key }) => {
      if (needsEntry[index]) read.fallBack(key, true);
      else if (read.lacksVersions) read.askForVersions(key);
    });
  }

  #forEachRead(visit: (read: RemoteRead, item: ItemReader) => void): void {
    const item = new ItemReader(this.#rules.keyspace.number, this.items.view());
    while (item.next()) visit(this.reads[item.index] as RemoteRead, item);
  }
}
