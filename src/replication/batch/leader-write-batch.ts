// A leader write batch holds the fast-path puts of one event-loop tick for the linearizable slots
// that this node leads. The puts are already in the local log and memtable, and are sent to the
// other primaries in one request. A put succeeds when a majority has stored it durably.
//
// Unlike puts in other keyspaces (put-batch.ts), these puts are never retried. If too few primaries
// store a put, its outcome is unknown and the leadership under which it was written ends.

import type { NodeId } from '../../base/ids.ts';
import type { PlainPut } from '../../causality/plain-object.ts';
import type { Timer } from '../../host/host.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { BatchItems } from '../../protocol/batch-items.ts';
import type { PeerCall, PeerResponse } from '../../protocol/cluster-view.ts';
import { majority } from '../../protocol/consistency-level.ts';
import type { Durability, Keyspace } from '../../protocol/keyspace.ts';
import type { Request } from '../../protocol/messages.ts';
import type { PreparedReplies, WriteOutcome, WriteReceipt } from '../../protocol/request.ts';
import type { KeySpan } from '../../storage/engine.ts';
import type { Leadership, PendingWrite } from '../leader/leadership.ts';
import { bitCount } from '../quorum/write-quorum.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { type BatchMeter, keysIn, type PutListener, type WrittenCopy } from './put-batch.ts';

export interface LeaderWriteBatchDependencies {
  readonly context: ReplicationContext;
  readonly meter: BatchMeter<WriteOutcome['kind']>;
}

export interface LeaderWriteBatchOptions {
  readonly keyspace: Keyspace;
  readonly primaries: readonly MemberIndex[];
}

/** The client request and the leadership that a put belongs to. */
export interface PutOrigin {
  readonly key: KeySpan;
  /** The leadership under which the put is written. */
  readonly leadership: Leadership;
  readonly replies: PreparedReplies;
}

/**
 * A single put, which also serves as its own receipt. Its bit masks have one bit per primary, in
 * preference order.
 */
class LeaderPut implements WriteReceipt, PendingWrite {
  readonly fallbacks: readonly NodeId[] = [];
  readonly token: number;
  readonly valueLength: number;
  /** The client's pending replies, and the index of this put's reply among them. */
  readonly replies: PreparedReplies;
  reply = 0;
  /**
   * Bit masks of the primaries that have stored the put durably, and of the primaries that will not
   * store it in time.
   */
  kept = 0;
  failed = 0;
  isOpen = true;
  readonly leadership: Leadership;
  /** The key as a latin1 string. */
  readonly name: string;
  readonly #batch: LeaderWriteBatch;

  constructor(batch: LeaderWriteBatch, { replies, key, leadership }: PutOrigin, written: PlainPut) {
    this.#batch = batch;
    this.replies = replies;
    this.leadership = leadership;
    this.name = key.view().toString('latin1');
    this.token = written.time;
    this.valueLength = written.valueLength;
  }

  get done(): Promise<boolean> {
    return this.#batch.done;
  }

  get nodes(): readonly NodeId[] {
    return this.#batch.nodesOf(this.kept);
  }

  get durability(): Durability {
    return this.#batch.keyspace.durability;
  }

  get epoch(): number {
    return this.#batch.epoch;
  }

  get settled(): Promise<void> {
    return this.#batch.settled;
  }
}

export class LeaderWriteBatch implements PeerCall {
  /**
   * The first sequence number is infinite, because no read in a linearizable keyspace can have seen
   * a put that has not been sent yet.
   */
  readonly firstSequence = Number.POSITIVE_INFINITY;
  readonly items: BatchItems;
  readonly keyspace: Keyspace;
  readonly epoch: number;
  readonly budgetMs: number;
  request: Request;
  readonly #dependencies: LeaderWriteBatchDependencies;
  readonly #primaries: readonly MemberIndex[];
  readonly #listener: PutListener;
  readonly #startMs: number;
  /** The puts, indexed like the batch items. */
  readonly #puts: LeaderPut[] = [];
  readonly #done = Promise.withResolvers<boolean>();
  readonly #settled = Promise.withResolvers<void>();
  #sequence = 0;
  #pendingCount = 0;
  #haveAllSucceeded = true;
  /** Number of primaries that have not responded yet. */
  #waiting: number;
  #timer: Timer | undefined;

  constructor(
    dependencies: LeaderWriteBatchDependencies,
    options: LeaderWriteBatchOptions,
    items: BatchItems,
    listener: PutListener,
  ) {
    const { clock, requestMs, view } = dependencies.context;
    this.#dependencies = dependencies;
    this.#primaries = options.primaries;
    this.#waiting = options.primaries.length;
    this.#listener = listener;
    this.#startMs = clock.monotonicMs();
    this.keyspace = options.keyspace;
    this.epoch = view.epoch;
    this.budgetMs = requestMs;
    this.items = items;
    this.request = { kind: 'keep-many', keyspace: options.keyspace.number, items: items.view() };
  }

  /** Number of puts in the batch. */
  get count(): number {
    return this.#puts.length;
  }

  /** Resolves when every put has an outcome. The value is true if all puts reached a majority. */
  get done(): Promise<boolean> {
    return this.#done.promise;
  }

  /** Resolves when every primary has responded. */
  get settled(): Promise<void> {
    return this.#settled.promise;
  }

  nodesOf(bits: number): readonly NodeId[] {
    const { view } = this.#dependencies.context;
    const members = this.#primaries.filter((_, index) => (bits & (1 << index)) !== 0);
    return members.map((member) => view.nodeId(member));
  }

  /**
   * Registers the put for the most recently added item, which the engine accepted with the given
   * sequence number.
   */
  add(sequence: number, { written, context }: WrittenCopy, origin: PutOrigin): void {
    const put = new LeaderPut(this, origin, written);
    this.#sequence = sequence;
    this.#pendingCount += 1;
    this.#puts.push(put);
    put.leadership.pendingWrites.set(put.name, put);
    put.reply = put.replies.expectWritten(put, written, context);
  }

  /** Sends the batch to the other primaries. Called once, at the end of the event-loop tick. */
  send(): void {
    const { clock, engine, peers, view } = this.#dependencies.context;
    const others = this.#primaries.filter((member) => member !== view.self);
    this.request = { kind: 'keep-many', keyspace: this.keyspace.number, items: this.items.view() };
    // A timeout is needed because the local disk may hang.
    this.#timer = clock.after(this.budgetMs, () => this.#giveUp());
    if (others.length > 0) peers.sendRequest(others, this);
    const countOwn = (isDurable: boolean) => {
      this.#listener.onLogged();
      this.#count(view.self, isDurable);
    };
    engine.whenDurable(this.#sequence).then(
      () => countOwn(true),
      () => countOwn(false),
    );
  }

  onResponse(member: MemberIndex, reply: PeerResponse): void {
    const { replica, view } = this.#dependencies.context;
    if (reply.kind !== 'kept-many') {
      replica.addHints(view.nodeNumber(member), keysIn(this.keyspace, this.items));
      this.#count(member, false);
      return;
    }
    const refused = new Set(reply.refused);
    if (refused.size > 0) {
      const missing = keysIn(this.keyspace, this.items, (index) => refused.has(index));
      replica.addHints(view.nodeNumber(member), missing);
    }
    // A replica may have ignored the write if it has seen later dots of this node than this node
    // knows of.
    for (const other of reply.others) {
      if (replica.learnContext(other.context)) refused.add(other.index);
    }
    this.#count(member, true, refused);
  }

  #count(member: MemberIndex, isKept: boolean, refused?: ReadonlySet<number>): void {
    const bit = 1 << this.#primaries.indexOf(member);
    for (const [index, put] of this.#puts.entries()) {
      if (isKept && !refused?.has(index)) put.kept |= bit;
      else put.failed |= bit;
    }
    this.#waiting -= 1;
    this.#conclude();
    if (this.#waiting > 0) return;
    this.#timer?.cancel();
    this.#settled.resolve();
    this.items.release();
  }

  /**
   * Completes the puts that have reached a majority, and fails the puts that can no longer reach a
   * majority.
   */
  #conclude(): void {
    if (this.#pendingCount === 0) return;
    const needed = majority(this.#primaries.length);
    const spare = this.#primaries.length - needed;
    const kept = this.#end((put) => bitCount(put.kept) >= needed, true);
    const lost = this.#end((put) => bitCount(put.failed) > spare, false);
    if (this.#pendingCount === 0) {
      this.#done.resolve(this.#haveAllSucceeded);
      this.#listener.onFinished();
    }
    for (const { reply, replies } of kept) replies.confirm(reply);
    for (const { reply, replies, kept: bits } of lost) {
      replies.correct(reply, { kind: 'indeterminate', got: bitCount(bits), needed });
    }
  }

  /** Completes the pending puts that match the predicate, and returns them. */
  #end(isFinished: (put: LeaderPut) => boolean, isDone: boolean): readonly LeaderPut[] {
    const ended = this.#puts.filter((put) => put.isOpen && isFinished(put));
    let bytes = 0;
    for (const put of ended) {
      put.isOpen = false;
      put.leadership.end(put.name, put, isDone);
      bytes += put.valueLength;
    }
    this.#pendingCount -= ended.length;
    if (ended.length > 0) this.#haveAllSucceeded &&= isDone;
    const kind = isDone ? 'ok' : 'indeterminate';
    this.#dependencies.meter.end(kind, ended.length, bytes, this.#startMs);
    return ended;
  }

  #giveUp(): void {
    for (const put of this.#puts) put.failed = -1;
    this.#conclude();
  }
}
