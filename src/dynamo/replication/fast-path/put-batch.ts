// A batch of the fast-path puts from one event-loop tick whose keys have the same replicas. The
// puts are already in the log and the memtable of this node, and are sent to the other replicas in
// one request. For a replica that is known to be down, a fallback receives all of them in one
// request, with hints (quorum/sloppy-quorum-write.ts).
//
// As long as the responses accept every object, the batch is tracked as one write. Other
// responses affect individual puts: a replica may outrank a put, or may fail unexpectedly,
// in which case its fallback depends on the slot. An affected put continues as an individual
// ReplicatedWrite, which receives all past and future responses. If several puts of its key are
// pending, the last of them continues (pending-puts.ts).
//
//   filling ──► sent ──── W copies are durable ────► confirmed
//                │
//                └── all puts have left ──────────► dissolved
//
// Responses keep arriving in the last two states, and lead to hints or shorter contexts.

import { assert } from '../../../base/assert.ts';
import type { Slot } from '../../../base/ids.ts';
import { transferMs } from '../../admission/admission.ts';
import type { Actor, Dot } from '../../causality/dot.ts';
import { decodeObject } from '../../causality/object-format.ts';
import type { Sibling, StoredObject } from '../../causality/stored-object.ts';
import type { KeyAt, MemberIndex } from '../../protocol/addressing.ts';
import { hasFallback } from '../../protocol/fallbacks.ts';
import type { FastPathCounters } from '../../protocol/fast-path-counters.ts';
import type { BatchItems } from '../../protocol/messages/batch-items.ts';
import { ItemReader } from '../../protocol/messages/batch-items.ts';
import type { OtherCopy, StoreManyRequest } from '../../protocol/messages/messages.ts';
import type { PeerResponse } from '../../protocol/peers.ts';
import {
  type Change,
  type Failure,
  type PreparedReplies,
  SMALL_PART_BYTES_MAX,
  type WriteOutcome,
} from '../../protocol/request.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import { type ReplicatedWrite, rankOfWritten } from '../quorum/replicated-write.ts';
import { type SloppyQuorumOptions, SloppyQuorumWrite } from '../quorum/sloppy-quorum-write.ts';
import { splitStoreReplies } from '../quorum/store-batches.ts';
import { decidePut, isSettledByOnePeer } from '../register/put-rules.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { FastPathCopies } from '../replica/fast-path-copies.ts';
import type { PendingPut } from '../replica/tentative-puts.ts';
import type { MergedRequests } from './merged-requests.ts';
import { nameOf, type PendingPuts } from './pending-puts.ts';

export interface PutBatchDependencies {
  readonly context: ReplicationContext;
  readonly coordinator: Coordinator;
  readonly meter: BatchMeter<WriteOutcome['kind']>;
  readonly counters: FastPathCounters;
  readonly openPuts: PendingPuts;
}

/** Counts the requests of a batch for admission control and metrics. */
export interface BatchMeter<Kind> {
  begin(bytes: number): void;
  /**
   * Records that `count` requests with `bytes` in total have finished. Requests that another node
   * has `forwarded` appear only in the metrics of that node. The same kind ends a request that
   * is counted elsewhere on this node.
   */
  end(kind: Kind | 'error' | 'forwarded', count: number, bytes: number, startMs: number): void;
}

/** A put that has left the batch; undefined if a later put of the key is written in its place. */
type UnbatchedPut = ReplicatedWrite | undefined;

/** The copy that FastPathCopies.put() has written. It is valid until the next put. */
export type WrittenCopy = Pick<
  FastPathCopies,
  'written' | 'context' | 'durable' | 'hasEarlierIncarnations'
>;

/** Receives the outcomes of the writes in a batch. */
export interface WriteReplies
  extends Pick<PreparedReplies, 'isForwarded' | 'before' | 'issuer' | 'expectWritten' | 'confirm'> {
  correct(response: number, outcome: WriteOutcome | Failure): void;
}

/** Callbacks for the progress of a batch. Each callback is called once. */
export interface PutListener {
  /** Called when the local log has written the puts, or has failed. */
  onLogged(): void;
  /** Called when the batch has nothing left to wait for before it replies to its clients. */
  onFinished(): void;
}

export interface PutBatchOptions extends SloppyQuorumOptions {
  /** The replicas that serve reads. */
  readonly primaries: readonly MemberIndex[];
  /**
   * Replicas that currently accept no writes. Each has the same fallback for all slots of the
   * batch.
   */
  readonly absent: readonly MemberIndex[];
  /** See isExclusivePut(). */
  readonly isExclusive: boolean;
}

type State =
  /** Puts join the batch. A conflict in an earlier batch can already make a put leave it. */
  | 'filling'
  | 'sent'
  /** Each put gets its outcome from an individual write. */
  | 'dissolved'
  /** The puts that were still in the batch are acknowledged, and are never repeated. */
  | 'confirmed';

interface BatchReport {
  readonly others: readonly OtherCopy[];
}

export class PutBatch extends SloppyQuorumWrite<BatchReport> {
  readonly items: BatchItems;
  /** The batch's monotonic deadline. It and `budgetMs` grow with each large value. */
  deadlineMs: number;
  budgetMs: number;
  request: StoreManyRequest;
  readonly #dependencies: PutBatchDependencies;
  readonly #options: PutBatchOptions;
  readonly #startMs: number;
  /**
   * For each item index, the client's pending replies and the number of the item's reply among
   * them.
   */
  readonly #responses: WriteReplies[] = [];
  readonly #numbers: number[] = [];
  readonly #listener: PutListener;
  /** Number of puts that have not been metered yet, and the size of their values. */
  #uncounted = 0;
  #valueBytes = 0;
  #firstSequence = Number.POSITIVE_INFINITY;
  #firstDot: Dot = NO_DOT;
  #sequence = 0;
  /** Resolves when the puts are locally durable. Undefined before the batch is sent. */
  #durable: Promise<void> | undefined;
  /**
   * Resolves when the engine's throttling delay has passed for the last put that may have been
   * throttled.
   */
  #delayed: Promise<void> | undefined;
  /** Indexes of the items whose contexts can be shortened if all primaries confirm them. */
  #closable: Set<number> | undefined;
  /** Members that have confirmed all objects, except possibly those in #unbatched. */
  readonly #confirmed: MemberIndex[] = [];
  /** Members that will not confirm any object. */
  readonly #lost: MemberIndex[] = [];
  /** The puts that have left the batch, by item index. */
  #unbatched: Map<number, UnbatchedPut> | undefined;
  /** The outcomes of the puts that have left the batch, by item index. */
  #outcomes: Map<number, Promise<WriteOutcome>> | undefined;
  /** The index of each key's last put among the first `count` puts. Few batches need it. */
  #lastPuts: { count: number; readonly indexes: Map<string, number> } | undefined;
  #state: State = 'filling';
  /**
   * The promise of whenFinished(). Allocated on first use, because few callers wait for a batch.
   */
  #finished: PromiseWithResolvers<void> | undefined;

  constructor(
    dependencies: PutBatchDependencies,
    options: PutBatchOptions,
    items: BatchItems,
    listener: PutListener,
  ) {
    super(dependencies.context, options);
    const { clock, requestMs } = dependencies.context;
    this.#dependencies = dependencies;
    this.#options = options;
    this.items = items;
    this.#listener = listener;
    this.#startMs = clock.monotonicMs();
    this.budgetMs = requestMs;
    this.deadlineMs = this.#startMs + requestMs;
    this.request = { kind: 'store-many', keyspace: options.keyspace.number, items: items.view() };
  }

  /** Number of puts in the batch. */
  get count(): number {
    return this.#numbers.length;
  }

  /** Sequence number of the first put in the batch. */
  get firstSequence(): number {
    return this.#firstSequence;
  }

  /** Dot of the first put. */
  get firstDot(): Dot {
    return this.#firstDot;
  }

  get #isConfirmed(): boolean {
    return this.#state === 'confirmed';
  }

  protected isDecided(): boolean {
    return this.#state === 'confirmed' || this.#state === 'dissolved';
  }

  get #isSettledByOnePeer(): boolean {
    const { isExclusive, keyspace, need } = this.#options;
    return isSettledByOnePeer(keyspace, need, isExclusive);
  }

  mayShareKeysWith(other: PutBatch): boolean {
    if (this.receipt.epoch !== other.receipt.epoch) return true;
    const ours = this.#options.replicas;
    const theirs = other.#options.replicas;
    return ours === theirs || ours.every((member) => theirs.includes(member));
  }

  /** Resolves when each put has its outcome, or has left the batch. */
  whenFinished(): Promise<void> {
    this.#finished ??= Promise.withResolvers();
    if (this.isDecided()) this.#finished.resolve();
    return this.#finished.promise;
  }

  /** Resolves when each put has its outcome, even if it has left the batch. */
  async #whenAllEnded(): Promise<void> {
    await this.whenFinished();
    await Promise.allSettled(this.#outcomes?.values() ?? []);
  }

  /** Returns the outcome of the key's last put in this batch, if it makes the copy tentative. */
  findTentative(name: string): PendingPut | undefined {
    if (!this.#isSettledByOnePeer) return undefined;
    const last = (this.#lastPuts ??= { count: 0, indexes: new Map() });
    for (const item = this.#readItems(); last.count < this.count && item.next();) {
      if (item.index === last.count) last.indexes.set(nameOf(item.key), last.count++);
    }
    const index = last.indexes.get(name);
    if (index === undefined) return undefined;
    return this.#outcomes?.get(index) ?? this.whenFinished().then(() => this.#outcomes?.get(index));
  }

  /**
   * Registers the item that was just appended, which the engine has accepted with this sequence
   * number.
   */
  add(sequence: number, copy: WrittenCopy, replies: WriteReplies): void {
    assert(this.#state === 'filling', 'a put joins only an unsent batch');
    const { written, context } = copy;
    const { actor, counter, valueLength } = written;
    if (this.#numbers.length === 0) {
      this.#firstSequence = sequence;
      this.#firstDot = { actor, counter };
      this.#dependencies.openPuts.add(this);
    }
    this.#sequence = sequence;
    if (copy.durable !== undefined) this.#delayed = copy.durable;
    if (copy.hasEarlierIncarnations) (this.#closable ??= new Set()).add(this.#numbers.length);
    this.#uncounted += 1;
    this.#valueBytes += valueLength;
    if (valueLength > SMALL_PART_BYTES_MAX) {
      this.budgetMs += transferMs(valueLength);
      this.deadlineMs = this.#startMs + this.budgetMs;
    }
    this.#responses.push(replies);
    this.#numbers.push(replies.expectWritten(this.receipt, written, context));
  }

  /** Sends the batch to the other replicas. Called once, at the end of the event-loop tick. */
  send(via: MergedRequests): void {
    assert(this.#state === 'filling', 'a batch is sent once');
    this.#state = 'sent';
    const { context } = this;
    const { view } = context;
    const { absent, replicas, keyspace, primaries } = this.#options;
    const down = absent.length === 0 ? absent : absent.filter((member) => !view.isAlive(member));
    const others = replicas.filter((member) => member !== view.self && !down.includes(member));
    this.request = { kind: 'store-many', keyspace: keyspace.number, items: this.items.view() };
    this.sendToPrimaries(others, via);
    // The records that detect a restored disk reach the disk with this batch, at no extra sync.
    context.rollback.shareSync();
    // If the slots are migrating, their new primaries wait for this batch before they serve them.
    if (replicas !== primaries) context.primarySwitch.addWrite(this.#whenAllEnded());
    this.#durable = this.#whenDurable();
    this.awaitLocalCopy(this.#durable);
    // Contact the fallbacks of down replicas immediately, so that these requests share frames with
    // the other requests.
    for (const member of down) this.onResponse(member, { kind: 'lost', wasSent: false });
  }

  /**
   * Continues the last put of each of these keys as an individual write, unless it has already left
   * the batch. Returns the keys that were found. `slots` has the slots of the keys.
   */
  resumeLast(names: ReadonlySet<string>, slots: ReadonlySet<Slot>): Iterable<string> {
    const last = new Map<string, number>();
    for (const item = this.#readItems(); item.next();) {
      const { index, key } = item;
      // One conflict searches all pending batches, so the other puts must not cost a name each.
      if (!slots.has(key.slot)) continue;
      const name = nameOf(key);
      if (names.has(name) && !this.#unbatched?.has(index)) last.set(name, index);
    }
    if (last.size === 0) return [];
    this.#resumeEach(new Set(last.values()));
    return last.keys();
  }

  protected listKeys(): readonly KeyAt[] {
    const keys: KeyAt[] = [];
    for (const item = this.#readItems(); item.next();) {
      const { key } = item;
      keys.push({ keyspace: key.keyspace, slot: key.slot, key: Buffer.from(key.view()) });
    }
    return keys;
  }

  protected readPrimaryReport(primary: MemberIndex, { others }: BatchReport): boolean {
    assert(this.#state !== 'filling', 'only a sent batch gets responses');
    this.#handleOtherWrites(others);
    if (this.#unbatched !== undefined) this.#passToUnbatched(primary, others);
    this.#confirmed.push(primary);
    return true;
  }

  protected readFallbackReport(_: MemberIndex, { others }: BatchReport): boolean {
    this.#handleOtherWrites(others);
    return true;
  }

  #passToUnbatched(member: MemberIndex, others: readonly OtherCopy[]): void {
    const replyTo = splitStoreReplies(others);
    for (const [index, write] of this.#unbatched ?? []) write?.onResponse(member, replyTo(index));
  }

  /** Puts that have left the batch contact their own fallbacks. */
  protected onAbsent(primary: MemberIndex, response: PeerResponse): void {
    const { view } = this.context;
    const { absent, keyspace, slot } = this.#options;
    const isShared = absent.includes(primary) || this.sparesLinkTo(primary);
    const isPerPut = !isShared && hasFallback(view, keyspace, slot, primary);
    if (isPerPut) this.#unbatch(this.#numbers.keys());
    for (const write of this.#unbatched?.values() ?? []) write?.onResponse(primary, response);
    this.#lost.push(primary);
    if (isPerPut) this.quorum.addFailure(primary);
    else this.sendToFallbackFor(primary);
  }

  /** Removes from the batch the puts that are not settled, given a node's other writes. */
  #handleOtherWrites(others: readonly OtherCopy[]): void {
    if (others.length === 0) return;
    const { primaries } = this.#options;
    const progress = {
      isSettledByOnePeer: this.#isSettledByOnePeer,
      isAccepted: this.#confirmed.some((member) => primaries.includes(member)),
      awaitsVerdict: true,
    };
    const leaving: number[] = [];
    for (const { context, index, verdict } of others) {
      const isRolledBack = this.context.replica.learnContext(context);
      if (isRolledBack || decidePut({ ...progress, verdict }) !== 'settled') leaving.push(index);
      this.#closable?.delete(index);
    }
    if (!this.#isConfirmed) this.#unbatch(leaving);
  }

  /** Turns all puts into individual writes and gives up each, so each reports its own progress. */
  giveUp(): void {
    this.#unbatch(this.#numbers.keys());
    for (const write of this.#unbatched?.values() ?? []) write?.giveUp();
  }

  override onOverdue(): void {
    if (!this.#isConfirmed) this.#unbatch(this.#numbers.keys());
    for (const write of this.#unbatched?.values() ?? []) write?.giveUp();
  }

  protected override countLocalCopy(isDurable: boolean): void {
    this.#listener.onLogged();
    if (!isDurable) this.#unbatch(this.#numbers.keys());
    super.countLocalCopy(isDurable);
  }

  /**
   * Called when the batch cannot reach its quorum. The puts continue as individual writes, which
   * may still succeed with the fallbacks of their own slots.
   */
  protected onImpossible(): void {
    this.#unbatch(this.#numbers.keys());
  }

  protected onComplete(): void {
    // An individual write shortens its context once every replica has confirmed it.
    if (this.#closable !== undefined && this.quorum.isEverywhere()) this.#unbatch(this.#closable);
    this.items.release();
  }

  /** Reports that the batch has left the state `sent`. */
  #end(): void {
    this.#dependencies.openPuts.delete(this);
    this.#finished?.resolve();
    this.#listener.onFinished();
  }

  /** Acknowledges all puts that are still in the batch, once W copies of them are durable. */
  protected onReached(): void {
    assert(this.#state === 'sent', 'a sent batch is confirmed once');
    if (this.#options.isExclusive && this.quorum.needsFallbacks) {
      // Each put is written again as an ordinary sibling (register/put-rules.ts).
      this.#unbatch(this.#numbers.keys());
      return;
    }
    this.#state = 'confirmed';
    if (this.#dependencies.openPuts.hasOpenBefore(this)) this.#recordOvertaking();
    this.#end();
    const unbatched = this.#unbatched;
    const count = this.#numbers.length;
    let forwarded = 0;
    for (let index = 0; index < count; index++) {
      if (unbatched?.has(index)) continue;
      const replies = this.#responses[index] as WriteReplies;
      if (replies.isForwarded) forwarded += 1;
      replies.confirm(this.#numbers[index] as number);
    }
    const confirmedCount = count - (unbatched?.size ?? 0) - forwarded;
    if (confirmedCount > 0) this.#count('ok', confirmedCount);
    if (forwarded > 0) this.#count('forwarded', forwarded);
  }

  #recordOvertaking(): void {
    for (const item = this.#readItems(); item.next();) {
      const { index, key, value } = item;
      if (this.#unbatched?.has(index)) continue;
      const object = Buffer.from(value.view());
      const decoded = decodeObject(object);
      const { context } = decoded;
      const rank = rankOfWritten(this.context.view, object);
      const known = { dot: firstSibling(decoded).dot, context, previous: undefined, object, rank };
      const outcome = Promise.resolve({ kind: 'ok', ...known, receipt: this.receipt } as const);
      this.#dependencies.openPuts.recordFinished(nameOf(key), { dot: known.dot, outcome });
    }
  }

  /**
   * Meters finished puts, assuming that all values have the same size. The last puts get the
   * remaining bytes.
   */
  #count(kind: WriteOutcome['kind'] | 'error' | 'forwarded', count: number): void {
    const bytes = Math.round((this.#valueBytes * count) / this.#uncounted);
    this.#uncounted -= count;
    this.#valueBytes -= bytes;
    this.#dependencies.meter.end(kind, count, bytes, this.#startMs);
  }

  /** Removes these puts from the batch, unless they have already left it. */
  #unbatch(indexes: Iterable<number>): void {
    const wanted = new Set(indexes);
    for (const index of this.#unbatched?.keys() ?? []) wanted.delete(index);
    if (wanted.size > 0) this.#resumeAll(wanted);
    if (this.#state === 'sent' && this.#unbatched?.size === this.#numbers.length) {
      this.#state = 'dissolved';
      this.#end();
    }
  }

  #resumeAll(wanted: ReadonlySet<number>): void {
    const { openPuts } = this.#dependencies;
    if (this.#isConfirmed) {
      // The clients already have their replies. All that remains is to store hints for unreachable
      // members.
      this.#resumeEach(wanted);
      return;
    }
    const puts = [];
    for (const item = this.#readItems(); item.next();) {
      const { index, key, value } = item;
      if (!wanted.has(index)) continue;
      const name = nameOf(key);
      const { dot } = firstSibling(decodeObject(value.view()));
      puts.push({ index, name, slot: key.slot, dot, later: openPuts.laterThan(name, dot) });
    }
    openPuts.resume(puts.filter(({ later }) => later === undefined));
    for (const { index, name, dot, later } of puts) {
      if (this.#unbatched?.has(index)) continue;
      this.#addUnbatched(index, undefined);
      const shared = later ?? (openPuts.outcomeOf(name) as Promise<WriteOutcome>);
      this.#correctWith(
        index,
        shared.then((outcome) => (outcome.kind === 'ok' ? { ...outcome, dot } : outcome)),
      );
    }
  }

  #addUnbatched(index: number, stray: UnbatchedPut): void {
    this.#unbatched ??= new Map();
    this.#unbatched.set(index, stray);
  }

  #resumeEach(indexes: ReadonlySet<number>): void {
    for (const item = this.#readItems(); item.next();) {
      if (indexes.has(item.index)) this.#resume(item);
    }
  }

  /** Continues the current item as an individual write. */
  #resume({ index, key, value }: ItemReader): void {
    const object = Buffer.from(value.view());
    const decoded = decodeObject(object);
    const { context } = decoded;
    const { dot, value: put, expiresAt } = firstSibling(decoded);
    const change: Change = { kind: 'put', value: put, expiresAt };
    const { before, issuer } = this.#responses[index] as WriteReplies;
    const blind = { keyspace: key.keyspace, key: Buffer.from(key.view()), change, issuer };
    const request = before === undefined ? blind : { ...blind, before };
    const durable = this.#durable ?? this.#whenDurable();
    const applied = { kind: 'minted', dot, context, object, previous: undefined, durable } as const;
    const { need, replicas, isExclusive, primaries } = this.#options;
    const { deadlineMs } = this;
    const isAcknowledged = this.#isConfirmed;
    const sent = { need, replicas, primaries, deadlineMs, isAcknowledged, isExclusive };
    const { write, outcome } = this.#dependencies.coordinator.resumePut(request, applied, sent);
    this.#addUnbatched(index, write);
    for (const member of this.#confirmed) write.onResponse(member, { kind: 'stored', context });
    for (const member of this.#lost) write.onResponse(member, { kind: 'lost', wasSent: true });
    if (this.#isConfirmed) return;
    const isTentative = this.#isSettledByOnePeer;
    this.#dependencies.openPuts.recordResumed(nameOf(key), { dot, outcome, isTentative });
    this.#correctWith(index, outcome);
  }

  #readItems(): ItemReader {
    return new ItemReader(this.#options.keyspace.number, this.items.view());
  }

  /** Resolves when the local copies of the puts that were added so far count toward W. */
  #whenDurable(): Promise<void> {
    const { replica } = this.context;
    const { keyspace, slot } = this.#options;
    const visible = replica.whenVisible(keyspace, { sequence: this.#sequence }, slot);
    if (this.#delayed === undefined) return Promise.resolve(visible);
    return Promise.all([visible, this.#delayed]).then(() => undefined);
  }

  async #correctWith(index: number, outcome: Promise<WriteOutcome>): Promise<void> {
    const replies = this.#responses[index] as WriteReplies;
    const number = this.#numbers[index] as number;
    this.#dependencies.counters.unbatched.replies += 1;
    (this.#outcomes ??= new Map()).set(index, outcome);
    try {
      const result = await outcome;
      this.#count(replies.isForwarded ? 'forwarded' : result.kind, 1);
      replies.correct(number, result);
    } catch (error) {
      this.#count(replies.isForwarded ? 'forwarded' : 'error', 1);
      replies.correct(number, { kind: 'failed', error });
    }
  }
}

const NO_DOT: Dot = { actor: 0 as Actor, counter: Number.POSITIVE_INFINITY };

function firstSibling({ siblings }: StoredObject): Sibling {
  return siblings[0] as Sibling;
}
