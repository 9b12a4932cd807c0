// A batch of the fast-path reads from one event-loop tick whose keys have the same primaries. This
// node has read its local copies, and asks R − 1 other primaries which of their versions differ.
// Usually none differs, and the reads are confirmed. A read becomes a quorum read if its versions
// differ, if its value has expired meanwhile, or if too few members respond.
//
// Reads that have found the same version of a key share one item, and one quorum read.
//
//   filling ──► sent ─┬─ R have compared, and the local copies are durable ──► confirmed
//                     └─ too few respond, or the local disk is slow ─────────► abandoned

import { assert } from '../../../../base/assert.ts';
import type { ByteSpan } from '../../../../base/bytes.ts';
import type { KeySpan } from '../../../../parts/storage/engine.ts';
import type { Digest } from '../../../../parts/storage/engine-key.ts';
import { DISK_SLOW_MS } from '../../../local-data/key-loads.ts';
import { expiresSoon, isStillLive } from '../../../objects/expiry-rules.ts';
import type { MemberIndex } from '../../../protocol/addressing.ts';
import { BatchItems, ItemReader } from '../../../protocol/messages/batch-items.ts';
import { addCompareItem } from '../../../protocol/messages/compare-items.ts';
import type { Request } from '../../../protocol/messages/messages.ts';
import type { PeerResponse } from '../../../protocol/peers.ts';
import type { PreparedReplies } from '../../../protocol/request.ts';
import type { RepeatedItems } from '../../hot-keys/repeated-items.ts';
import type { PendingWrite } from '../../quorum/deadline-sweep.ts';
import { ResponseCollector } from '../../quorum/response-collector.ts';
import type { BatchDependencies } from '../batch-dependencies.ts';
import type { MergedRequests } from '../merged-requests.ts';
import { ReadReceipt, type ReplicaSet } from '../replica-sets.ts';
import { ClientRead, Fallback, type Reader } from './client-read.ts';

export interface GetBatchDependencies extends BatchDependencies {
  readonly repeatedItems: RepeatedItems;
}

type State =
  | 'filling'
  /** Single reads may fall back while the batch waits. */
  | 'sent'
  /** The remaining reads have their replies. A later response only counts for response times. */
  | 'confirmed'
  /** All reads have fallen back. */
  | 'abandoned';

export class GetBatch extends ResponseCollector implements PendingWrite {
  readonly items = BatchItems.take();
  readonly receipt: ReadReceipt;
  /** Set by send(). */
  request!: Request;
  leavesAtOnce = false;
  readonly startMs: number;
  deadlineMs: number;
  /** Sequence number of the latest copy that was read. It must be durable before clients see it. */
  lastSequence = 0;
  /** Number of primaries that must compare, including this node. */
  r: number;
  readonly #dependencies: GetBatchDependencies;
  readonly #set: ReplicaSet;
  readonly #batchNumber: number;
  /** For each read, its reader and the number by which the reader knows it. */
  readonly #readers: (PreparedReplies | Reader<number>)[] = [];
  readonly #numbers: number[] = [];
  /** The index of each read's item. Undefined while every read has an item of its own. */
  #itemIndexes: number[] | undefined;
  /** The expiry times of the values that expire soon, by the indexes of their reads. */
  #expiries: number[] | undefined;
  /** The permits of the prepared replies that are still in the batch, by their outcomes. */
  readonly #permits = { found: 0, missing: 0, forwarded: 0 };
  #state: State = 'filling';
  #isLocalDurable = true;
  /** Indexes of the items whose reads have fallen back. */
  #unconfirmed: Set<number> | undefined;

  constructor(dependencies: GetBatchDependencies, set: ReplicaSet) {
    const { context, coordinator, sets } = dependencies;
    super(context, coordinator.reader.hedger, sets.readableOf(set));
    this.#dependencies = dependencies;
    this.#set = set;
    this.r = set.r;
    this.#batchNumber = dependencies.repeatedItems.beginBatch();
    this.receipt = new ReadReceipt(context.view, set.rules.keyspace);
    this.startMs = context.clock.monotonicMs();
    this.deadlineMs = this.startMs + DISK_SLOW_MS;
  }

  /** Number of reads in the batch. */
  get count(): number {
    return this.#numbers.length;
  }

  get isFinished(): boolean {
    return this.#state === 'confirmed' || this.#state === 'abandoned';
  }

  /** Begins a read of the copy with this sequence number, whose version has `length` bytes. */
  addVersion(
    key: KeySpan,
    copy: ByteSpan,
    length: number,
    sequence: number,
    slotDigest?: Digest,
  ): void {
    assert(this.#state === 'filling', 'a read joins only an unsent batch');
    addCompareItem(this.items, key, copy, length, slotDigest);
    const item = this.#dependencies.repeatedItems.deduplicateLast(this.#batchNumber, this.items);
    if (item !== this.count) this.#itemIndexes ??= this.#numbers.map((_, index) => index);
    this.#itemIndexes?.push(item);
    if (sequence > this.lastSequence) this.lastSequence = sequence;
  }

  /** Notes that this read has found a value that was live at `askedMs`. */
  watchExpiry(expiresAt: number, askedMs: number): void {
    if (expiresSoon(expiresAt, askedMs)) (this.#expiries ??= [])[this.count] = expiresAt;
  }

  /** Completes the read that addVersion() has begun. */
  addReader(reader: PreparedReplies | Reader<number>, number: number): void {
    this.#readers.push(reader);
    this.#numbers.push(number);
  }

  /** Like addReader(), for a prepared reply. The batch returns its permit. */
  addPrepared(
    replies: PreparedReplies,
    number: number,
    kind: 'found' | 'missing' | 'forwarded',
  ): void {
    if (kind === 'found') this.#permits.found += 1;
    else this.#permits[kind] += 1;
    this.addReader(replies, number);
  }

  /** Sends the batch to other primaries. Called once. */
  send(via: MergedRequests): void {
    assert(this.#state === 'filling', 'a batch is sent once');
    this.#state = 'sent';
    const { keyspace } = this.#set.rules;
    this.request = { kind: 'compare-many', keyspace: keyspace.number, items: this.items.view() };
    const kept = this.context.replica.whenDurable(keyspace, { sequence: this.lastSequence });
    if (kept !== undefined) void this.#awaitLocalDurability(kept);
    for (let i = 1; i < this.r; i++) this.askAnother(via);
    this.watch(this.startMs);
    this.#conclude();
  }

  override onSlow(): void {
    if (this.isFinished || this.askAnother()) return;
    if (this.#set.hasSubstitutes) this.giveUp();
  }

  protected budgetAt(nowMs: number): number {
    return this.startMs + this.context.requestMs - nowMs;
  }

  protected addResponse(member: MemberIndex, reply: PeerResponse): boolean {
    assert(this.#state !== 'filling', 'only a sent batch gets responses');
    if (this.isFinished) return false;
    if (reply.kind !== 'compared-many') {
      if (!this.askAnother()) this.giveUp();
      return false;
    }
    this.receipt.members.push(member);
    if (reply.differing.length > 0) this.#fallBack(reply.differing, { isDiffering: true });
    this.#conclude();
    return this.isFinished;
  }

  /** Has all reads fall back, because the local disk is slow or too few members respond. */
  giveUp(): void {
    if (this.isFinished) return;
    this.#finish('abandoned');
    this.#fallBack(this.#numbers.keys());
    this.items.release();
  }

  async #awaitLocalDurability(durable: Promise<void>): Promise<void> {
    const { ownDisk } = this.#dependencies.coordinator;
    this.#isLocalDurable = false;
    ownDisk.add(this);
    await durable.catch(() => this.giveUp());
    ownDisk.delete(this);
    this.#isLocalDurable = true;
    this.#conclude();
  }

  /**
   * Releases the prepared replies once R primaries, including this node, have compared their
   * versions. The unconfirmed reads are skipped, because they continue as quorum reads.
   */
  #conclude(): void {
    const hasQuorum = this.receipt.members.length >= this.r;
    if (this.isFinished || !this.#isLocalDurable || !hasQuorum) return;
    this.#finish('confirmed');
    if (this.#expiries !== undefined) this.#dropExpired(this.#expiries);
    const unconfirmed = this.#unconfirmed;
    for (let read = 0; read < this.#numbers.length; read++) {
      if (unconfirmed?.has(this.#itemOf(read))) continue;
      this.#readers[read]!.confirm(this.#numbers[read] as number);
    }
    this.items.release();
    const { gets } = this.#dependencies.meters;
    gets.end('missing', this.#permits.missing, 0, this.startMs);
    gets.end('found', this.#permits.found, 0, this.startMs);
    gets.end('forwarded', this.#permits.forwarded, 0, this.startMs);
  }

  #finish(state: 'confirmed' | 'abandoned'): void {
    assert(this.#state === 'sent', 'a sent batch finishes once');
    this.#state = state;
    this.#dependencies.scheduler.endGets(this.#set, this.count);
  }

  #dropExpired(expiries: readonly number[]): void {
    const answeredMs = this.context.view.wallMs();
    const expired: number[] = [];
    expiries.forEach((expiresAt, read) => {
      if (!isStillLive(expiresAt, answeredMs)) expired.push(this.#itemOf(read));
    });
    if (expired.length > 0) this.#fallBack(expired);
  }

  #itemOf(read: number): number {
    return this.#itemIndexes?.[read] ?? read;
  }

  /** Has the reads of these items fall back, unless they have done so. */
  #fallBack(itemIndexes: Iterable<number>, { isDiffering = false } = {}): void {
    const unconfirmed = (this.#unconfirmed ??= new Set<number>());
    const leaving = new Set(itemIndexes).difference(unconfirmed);
    const reads = this.#numbers.keys().filter((read) => leaving.has(this.#itemOf(read)));
    const readsByItem = Map.groupBy(reads, (read) => this.#itemOf(read));
    const item = new ItemReader(this.#set.keyspace.number, this.items.view());
    const sequence = this.lastSequence;
    const options = {
      key: item.key,
      reason: 'replies',
      sequence,
      mayBeLarge: false,
      isDiffering,
    } as const;
    while (item.next()) {
      if (!leaving.has(item.index)) continue;
      unconfirmed.add(item.index);
      const fallback = new Fallback(this.#dependencies, options);
      for (const read of readsByItem.get(item.index) ?? []) {
        this.#detach(read).onUnconfirmed(fallback, this.#numbers[read] as number);
      }
    }
  }

  /** Returns the reader of a read. A prepared reply gets a reader, which takes over its permit. */
  #detach(index: number): Reader<number> {
    const reader = this.#readers[index]!;
    if ('onUnconfirmed' in reader) return reader;
    const permits = this.#permits;
    // Usually few reads fall back, so it does not matter which of their keys were missing.
    permits[reader.isForwarded ? 'forwarded' : permits.found > 0 ? 'found' : 'missing'] -= 1;
    const read = new ClientRead(this.#dependencies.meters, reader, this.startMs);
    read.number = this.#numbers[index] as number;
    return read;
  }
}
