// The semantics of a stream's consumer groups. Groups and consumers have numbers of 6 bytes, so
// that the keys of pending entries stay short whatever the names are.
//
//   tree 2   group name → number │ id last delivered │ count entries read, or -1
//   tree 3   group number, consumer name → number │ varint seen time │ varint active time, or 0
//   tree 4   group number, id → varint delivery time │ count deliveries │ owner number │ its name
//   tree 5   consumer number, id → nothing
//            group number, release number → id
//
// The keys of one group or consumer are adjacent, so two ranks count them. An entry that XNACK has
// released has its group as its owner, and its release number in place of the owner's name.

import { ByteReader, ByteWriter, NO_BYTES } from '../../../base/bytes.ts';
import { INT64_MAX } from '../../../base/integer64.ts';
import { forEachRange, type Steps } from '../steps.ts';
import type { Entry } from '../tree/node.ts';
import type { Tree } from '../tree/tree.ts';
import { claimableAt, IdleIndex, type IdlePosition } from './idle-index.ts';
import { idOfKey, keyOfId, MAX_ID, MIN_ID, type StreamId } from './stream-id.ts';
import {
  type IdRange,
  readCount,
  readId,
  type Stream,
  type StreamEntry,
  writeCount,
} from './streams.ts';

const GROUPS = 2;
const CONSUMERS = 3;
const PENDING = 4;
const OWNED = 5;
const NUMBER_BYTES = 6;

/** How far a group has read. */
export interface GroupPosition {
  readonly lastId: StreamId;
  /** How many entries were ever added up to `lastId`; undefined if that is not known. */
  readonly entriesRead: bigint | undefined;
}

export interface Consumer {
  readonly name: Buffer;
  readonly number: Buffer;
  /** When it last tried to read or claim, and when it last got an entry; 0 for never. */
  readonly seenMs: number;
  readonly activeMs: number;
}

type Owner = Pick<Consumer, 'name' | 'number'>;

/** An entry that was delivered and is not acknowledged yet. */
export interface PendingEntry {
  readonly id: StreamId;
  /** Undefined if the entry was released. Its delivery time is then 0. */
  readonly owner: Owner | undefined;
  readonly deliveredMs: number;
  readonly deliveries: bigint;
}

/** Counts one more delivery. The highest count stays, because it marks a fatal failure. */
export function withDelivery(deliveries: bigint): bigint {
  return deliveries < INT64_MAX ? deliveries + 1n : deliveries;
}

export function groupCountOf(stream: Stream): number {
  return stream.collection.tree(GROUPS).count;
}

export function findGroup(stream: Stream, name: Buffer): ConsumerGroup | undefined {
  const value = stream.collection.tree(GROUPS).get(name);
  return value && new ConsumerGroup(stream, { key: name, value });
}

/** Returns the groups in the order of their names. */
export function groupsOf(stream: Stream): ConsumerGroup[] {
  const entries = stream.collection.tree(GROUPS).slice();
  return entries.map((entry) => new ConsumerGroup(stream, entry));
}

/** Returns undefined if a group of this name exists. */
export function createGroup(
  stream: Stream,
  name: Buffer,
  position: GroupPosition,
): ConsumerGroup | undefined {
  if (findGroup(stream, name) !== undefined) return undefined;
  const value = encodeGroup(encodeNumber(stream.takeNumber()), position);
  stream.collection.tree(GROUPS).set(name, value);
  return new ConsumerGroup(stream, { key: name, value });
}

/** Whether a reply has room for one more entry. Once it is false, it must stay false. */
type Fits = (entry: StreamEntry) => boolean;

export class ConsumerGroup {
  readonly stream: Stream;
  readonly name: Buffer;
  readonly idleIndex: IdleIndex;
  readonly #number: Buffer;
  readonly #consumers: Tree;
  readonly #pending: Tree;
  readonly #owned: Tree;
  #position: GroupPosition;

  constructor(stream: Stream, { key, value }: Entry) {
    const r = new ByteReader(value);
    this.stream = stream;
    this.name = key;
    this.#number = r.raw(NUMBER_BYTES);
    const lastId = readId(r);
    const read = readCount(r);
    this.#position = { lastId, entriesRead: read === -1n ? undefined : read };
    this.#consumers = stream.collection.tree(CONSUMERS);
    this.#pending = stream.collection.tree(PENDING);
    this.#owned = stream.collection.tree(OWNED);
    this.idleIndex = new IdleIndex(stream.collection, this.#number);
  }

  get position(): GroupPosition {
    return this.#position;
  }

  moveTo(position: GroupPosition): void {
    this.#position = position;
    this.stream.collection.tree(GROUPS).set(this.name, encodeGroup(this.#number, position));
  }

  /** The number of entries that the group has yet to read, if that can be known. */
  get lag(): bigint | undefined {
    const { entriesRead, lastId } = this.#position;
    const { counters, firstId, length } = this.stream;
    const { entriesAdded, maxDeletedId } = counters;
    if (length === 0) return 0n;
    if (lastId < firstId && maxDeletedId < firstId) return BigInt(length);
    const isExact = entriesRead !== undefined && !this.stream.hasGapFrom(lastId);
    const read = isExact ? entriesRead : this.stream.addedUpTo(lastId);
    return read === undefined ? undefined : entriesAdded - read;
  }

  /** Lowers the group's count of read entries if it exceeds the stream's count of added entries. */
  capEntriesRead(): void {
    const { entriesRead = 0n, lastId } = this.#position;
    const { entriesAdded } = this.stream.counters;
    if (entriesRead > entriesAdded) this.moveTo({ lastId, entriesRead: entriesAdded });
  }

  destroy(): void {
    for (const { number } of this.consumers()) removeAll(this.#owned, number);
    removeAll(this.#owned, this.#number);
    removeAll(this.#consumers, this.#number);
    removeAll(this.#pending, this.#number);
    this.idleIndex.destroy();
    this.stream.collection.tree(GROUPS).delete(this.name);
  }

  get consumerCount(): number {
    return countAll(this.#consumers, this.#number);
  }

  /** Returns the consumers in the order of their names. */
  consumers(): Consumer[] {
    return this.#consumers.slice(...spanOf(this.#consumers, this.#number)).map(({ key, value }) => {
      return decodeConsumer(key.subarray(NUMBER_BYTES), value);
    });
  }

  findConsumer(name: Buffer): Consumer | undefined {
    const value = this.#consumers.get(this.#consumerKey(name));
    return value && decodeConsumer(name, value);
  }

  /** Creates a consumer, which must not exist. */
  createConsumer(name: Buffer, times: Pick<Consumer, 'seenMs' | 'activeMs'>): Consumer {
    const consumer = { name, number: encodeNumber(this.stream.takeNumber()), ...times };
    this.saveConsumer(consumer);
    return consumer;
  }

  saveConsumer({ name, number, seenMs, activeMs }: Consumer): void {
    const w = new ByteWriter(24);
    w.raw(number);
    w.varint(seenMs);
    w.varint(activeMs);
    this.#consumers.set(this.#consumerKey(name), w.view());
  }

  /** Deletes a consumer with its pending entries, and returns their number. */
  *deleteConsumer({ name, number }: Consumer): Steps<number> {
    const keys = this.#owned.slice(...spanOf(this.#owned, number)).map(({ key }) => {
      return keyOfId(idOfKey(key), this.#number);
    });
    yield* forEachRange(keys.length, (start, end) => {
      const batch = keys.slice(start, end);
      for (const key of batch) this.#pending.prefetchKey(key);
      for (const key of batch) this.#reindex(idOfKey(key), this.#pending.delete(key), undefined);
    });
    removeAll(this.#owned, number);
    this.#consumers.delete(this.#consumerKey(name));
    return keys.length;
  }

  /** Counts the pending entries of the group, or of one consumer. */
  pendingCount(owner?: Consumer): number {
    return countAll(owner ? this.#owned : this.#pending, owner?.number ?? this.#number);
  }

  /** Returns the lowest and the highest pending id, or undefined if nothing is pending. */
  pendingBounds(): [StreamId, StreamId] | undefined {
    const [start, end] = spanOf(this.#pending, this.#number);
    if (start === end) return undefined;
    const idAt = (index: number) => idOfKey((this.#pending.at(index) as Entry).key);
    return [idAt(start), idAt(end - 1)];
  }

  findPending(id: StreamId): PendingEntry | undefined {
    const value = this.#pending.get(keyOfId(id, this.#number));
    return value && this.#decodePending(id, value);
  }

  /** Starts to load pending entries that will be used one by one. */
  prefetchPending(ids: readonly StreamId[]): void {
    if (ids.length > 1) for (const id of ids) this.#pending.prefetchKey(keyOfId(id, this.#number));
  }

  /** Returns pending entries of the group, or of one consumer, in the order of their ids. */
  pending({ first, last, count }: IdRange, owner?: Consumer): PendingEntry[] {
    if (first > last) return [];
    const [tree, prefix] = owner ? [this.#owned, owner.number] : [this.#pending, this.#number];
    const start = tree.rank(keyOfId(first, prefix));
    const end = tree.rank(keyAfter(last, prefix));
    const entries = tree.slice(start, Math.min(end, start + count));
    if (!owner) return entries.map(({ key, value }) => this.#decodePending(idOfKey(key), value));
    const ids = entries.map(({ key }) => idOfKey(key));
    this.prefetchPending(ids);
    return ids.map((id) => this.findPending(id) as PendingEntry);
  }

  get releasedCount(): number {
    return countAll(this.#owned, this.#number);
  }

  get isIdleIndexComplete(): boolean {
    return this.idleIndex.lastId >= this.stream.counters.lastId;
  }

  /** Returns false if the idle index shows that a search for idle entries would find nothing. */
  mayHaveClaimable(nowMs: number, idleMsMin: number): boolean {
    if (!this.isIdleIndexComplete) return true;
    return this.idleIndex.slice(0, 1).some(claimableAt(nowMs, idleMsMin));
  }

  /**
   * Adds up to `count` pending entries to the idle index. Returns whether it is complete. An id
   * above the stream's last id is left out until the stream reaches it again.
   */
  extendIdleIndex(count: number): boolean {
    if (this.isIdleIndexComplete) return true;
    const { lastId } = this.idleIndex;
    const topId = this.#hasPendingAboveStream() ? this.stream.counters.lastId : MAX_ID;
    const start = this.#pending.rank(keyOfId(lastId + 1n, this.#number));
    const end = this.#pending.rank(keyAfter(topId, this.#number));
    const entries = this.#pending.slice(start, Math.min(end, start + count));
    const positions = entries.map(({ key, value }) => this.#idlePositionOf(idOfKey(key), value));
    const isComplete = start + count >= end;
    this.idleIndex.extend(positions, isComplete ? topId : (positions.at(-1) as IdlePosition).id);
    return isComplete;
  }

  /** Must follow a decrease of the stream's last id, after which a removed entry may return. */
  noteLowerLastId(): void {
    if (this.idleIndex.lastId >= 0n && this.#hasPendingAboveStream()) this.idleIndex.destroy();
  }

  #hasPendingAboveStream(): boolean {
    return (this.pendingBounds()?.[1] ?? MIN_ID) > this.stream.counters.lastId;
  }

  /** Returns the number of entries that were pending. */
  acknowledgeAll(ids: readonly StreamId[]): number {
    this.prefetchPending(ids);
    return ids.filter((id) => this.acknowledge(id)).length;
  }

  /** Makes an entry pending, or changes its owner and its delivery. */
  setPending({ id, owner: consumer, deliveredMs, deliveries }: PendingEntry): void {
    const owner = consumer ?? {
      number: this.#number,
      name: encodeNumber(this.stream.takeNumber()),
    };
    const w = new ByteWriter(24 + owner.name.length);
    w.varint(deliveredMs);
    writeCount(w, deliveries);
    w.raw(owner.number);
    w.raw(owner.name);
    const replaced = this.#pending.set(keyOfId(id, this.#number), w.view());
    this.#reindex(id, replaced, w.view());
    const previous = replaced && decodePending(id, replaced).owner;
    if (consumer !== undefined && previous?.number.equals(consumer.number)) return;
    if (previous !== undefined) this.#owned.delete(this.#ownedKey(id, previous));
    this.#owned.set(this.#ownedKey(id, owner), consumer === undefined ? keyOfId(id) : NO_BYTES);
  }

  /** Returns whether the entry was pending. */
  acknowledge(id: StreamId): boolean {
    const removed = this.#pending.delete(keyOfId(id, this.#number));
    if (removed === undefined) return false;
    this.#reindex(id, removed, undefined);
    this.#owned.delete(this.#ownedKey(id, decodePending(id, removed).owner));
    return true;
  }

  /** Moves the group over the entries that it has not read yet, and returns them. */
  readNew(count: number, fits: Fits = () => true): StreamEntry[] {
    const { stream } = this;
    let { entriesRead, lastId } = this.#position;
    const entries = stream.range({ first: lastId + 1n, last: MAX_ID, count }).filter(fits);
    const firstId = entries.length > 0 ? stream.firstId : MIN_ID;
    for (const { id } of entries) {
      const isCounted =
        entriesRead !== undefined && lastId >= firstId && !stream.hasGapFrom(lastId);
      entriesRead = isCounted ? (entriesRead as bigint) + 1n : stream.addedUpTo(id);
      lastId = id;
    }
    if (entries.length > 0) this.moveTo({ lastId, entriesRead });
    return entries;
  }

  /**
   * Delivers the pending entries of a consumer again. An entry that has been deleted is returned as
   * its id.
   */
  readHistory(
    owner: Consumer,
    { deliveredMs, fits, ...range }: IdRange & { deliveredMs: number; fits: Fits },
  ): (StreamEntry | StreamId)[] {
    const pending = this.pending(range, owner);
    this.stream.prefetch(pending.map(({ id }) => id));
    const delivered: (StreamEntry | StreamId)[] = [];
    for (const { id, deliveries } of pending) {
      const entry = this.stream.get(id);
      if (entry !== undefined) {
        if (!fits(entry)) break;
        this.setPending({ id, owner, deliveredMs, deliveries: withDelivery(deliveries) });
      }
      delivered.push(entry ?? id);
    }
    return delivered;
  }

  /** Updates the idle index after the value of a pending entry has changed. */
  #reindex(id: StreamId, before: Buffer | undefined, after: Buffer | undefined): void {
    if (id > this.idleIndex.lastId) return;
    if (before !== undefined) this.idleIndex.delete(this.#idlePositionOf(id, before));
    if (after !== undefined) this.idleIndex.add(this.#idlePositionOf(id, after));
  }

  #idlePositionOf(id: StreamId, value: Buffer): IdlePosition {
    const { deliveredMs, owner } = decodePending(id, value);
    const isReleased = owner.number.equals(this.#number);
    const order = isReleased ? owner.name.readUIntBE(0, NUMBER_BYTES) : deliveredMs;
    return { id, isReleased, order };
  }

  #decodePending(id: StreamId, value: Buffer): PendingEntry {
    const entry = decodePending(id, value);
    return entry.owner.number.equals(this.#number) ? { ...entry, owner: undefined } : entry;
  }

  #ownedKey(id: StreamId, { name, number }: Owner): Buffer {
    return number.equals(this.#number) ? Buffer.concat([number, name]) : keyOfId(id, number);
  }

  #consumerKey(name: Buffer): Buffer {
    return Buffer.concat([this.#number, name]);
  }
}

export const ALL_IDS: IdRange = { first: MIN_ID, last: MAX_ID, count: Number.POSITIVE_INFINITY };

function encodeNumber(number: number): Buffer {
  const bytes = Buffer.allocUnsafe(NUMBER_BYTES);
  bytes.writeUIntBE(number, 0, NUMBER_BYTES);
  return bytes;
}

function successorOf(number: Buffer): Buffer {
  return encodeNumber(number.readUIntBE(0, NUMBER_BYTES) + 1);
}

/** Returns the lowest key above an id of a group or consumer. */
function keyAfter(id: StreamId, number: Buffer): Buffer {
  return id === MAX_ID ? successorOf(number) : keyOfId(id + 1n, number);
}

/** Returns the indexes of the keys that begin with a number. */
function spanOf(tree: Tree, number: Buffer): [start: number, end: number] {
  return [tree.rank(number), tree.rank(successorOf(number))];
}

function countAll(tree: Tree, number: Buffer): number {
  const [start, end] = spanOf(tree, number);
  return end - start;
}

function removeAll(tree: Tree, number: Buffer): void {
  tree.removeRange(...spanOf(tree, number));
}

function encodeGroup(number: Buffer, { lastId, entriesRead }: GroupPosition): Buffer {
  const w = new ByteWriter(32);
  w.raw(keyOfId(lastId, number));
  writeCount(w, entriesRead ?? -1n);
  return w.view();
}

function decodeConsumer(name: Buffer, value: Buffer): Consumer {
  const r = new ByteReader(value);
  return { name, number: r.raw(NUMBER_BYTES), seenMs: r.varint(), activeMs: r.varint() };
}

function decodePending(id: StreamId, value: Buffer): PendingEntry & { readonly owner: Owner } {
  const r = new ByteReader(value);
  const deliveredMs = r.varint();
  const deliveries = readCount(r);
  return { id, deliveredMs, deliveries, owner: { number: r.raw(NUMBER_BYTES), name: r.rest() } };
}
