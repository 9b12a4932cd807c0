// Reads and writes local copies for fast-path requests (fast-path/fast-path.ts), directly on the
// encoded bytes and without allocating an object per key. It handles the common cases: copies with
// one sibling, and absent keys. A write to any other in-memory copy is decoded and applied by
// Replica, but is still part of its batch. The log applies its entries through merge(), which also
// accepts the heads of collections.

import { ByteSpan, ByteWriter } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import { ChangeView, type KeySpan, StoredSpan, VALUE } from '../../../parts/storage/engine.ts';
import type { Excerpt, Growth, Stored } from '../../../parts/storage/engine-key.ts';
import type { Actor, Dot } from '../../causality/dot.ts';
import type { HybridTime } from '../../causality/hybrid-clock.ts';
import { decodeObject } from '../../causality/object-format.ts';
import {
  isReplacedBy,
  PlainObject,
  type PlainPut,
  successorBytesMax,
  writeSuccessor,
} from '../../causality/plain-object.ts';
import { hasEarlierIncarnations } from '../../causality/pruning.ts';
import { rankOf } from '../../causality/rank.ts';
import { EMPTY_OBJECT, type ObjectVersion } from '../../causality/siblings.ts';
import { writeVector } from '../../causality/vector-format.ts';
import { EMPTY_VECTOR } from '../../causality/version-vector.ts';
import { DigestSum } from '../../protocol/key-digest.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { BatchItems } from '../../protocol/messages/batch-items.ts';
import { isPageSpan } from '../../protocol/page-keys.ts';
import type { Change, FastPathValue, FoundCopy } from '../../protocol/request.ts';
import type { Replica } from './replica.ts';
import type { ReplicaContext } from './replica-context.ts';

const NO_BYTES = Buffer.alloc(0);

/** A special result of the methods that otherwise return a sequence number. */
export const ON_DISK = -2;

interface PutTarget {
  readonly keyspace: Keyspace;
  /** See isExclusivePut() in register/put-rules.ts. */
  readonly isExclusive: boolean;
}

export class FastPathCopies implements FoundCopy {
  /** The copy found by the last peek(). It is valid until the next engine call. */
  readonly copy = new PlainObject();
  /** The value of the copy found by peek(), set by loadValue(). */
  readonly value = new ByteSpan();
  isValueStable = false;
  /** The context of the copy, set by loadValue() and by put(). */
  readonly context = new ByteSpan();
  /**
   * Whether the context written by the last put() has several incarnations of a node (pruning.ts).
   */
  hasEarlierIncarnations = false;
  /**
   * A promise that the last put() or merge() must await in addition to its sequence number, because
   * the engine may delay writes.
   */
  durable: Promise<void> | undefined;
  /** Sequence number of the copy found by the last peek(); 0 if there is none. */
  sequence = 0;
  readonly #context: ReplicaContext;
  readonly #replica: Replica;
  readonly #digest = new DigestSum();
  readonly #found = new StoredSpan();
  readonly #incoming = new PlainObject();
  readonly #watermark = new PlainObject();
  readonly #change = new ChangeView();
  /** Whether the last peek() needed the disk. */
  isOnDisk = false;
  /** The object of the most recent put, including its dot and its time. */
  readonly written: PlainPut = {
    actor: 0 as Actor,
    counter: 0,
    time: 0,
    expiresAt: 0,
    isExclusive: false,
    value: NO_BYTES,
    valueFrom: 0,
    valueLength: 0,
  };

  constructor(context: ReplicaContext, replica: Replica) {
    this.#context = context;
    this.#replica = replica;
  }

  /**
   * Looks up the local copy without waiting. Returns `other` if the copy is on disk or not in the
   * fast-path format. The copy of a large value lacks the bytes of the value; see addValue().
   */
  peek(key: KeySpan): 'found' | 'absent' | 'other' {
    const peeked = this.#peekAnyType(key);
    return peeked === 'found' && this.copy.isCollection ? 'other' : peeked;
  }

  #peekAnyType(key: KeySpan): 'found' | 'absent' | 'other' {
    const found = this.#found;
    const peeked = this.#context.engine.peekPrefix(key, found);
    this.sequence = 0;
    this.isOnDisk = peeked === 'on-disk';
    if (peeked === 'absent') return peeked;
    if (peeked === 'on-disk') return 'other';
    this.sequence = found.sequence;
    const { copy } = this;
    return copy.readAnyType(found.bytes, found.from, found.length + found.omittedBytes)
      ? 'found'
      : 'other';
  }

  /** The bytes of the copy in memory that peek() has found, in any format. */
  get stored(): ByteSpan {
    return this.#found;
  }

  /** Whether the copy found by peek() lacks the bytes of its value. */
  get isValueOmitted(): boolean {
    return this.#found.omittedBytes > 0;
  }

  /**
   * Replaces that copy with the whole object, and calls loadValue(). Returns false if `stored` is
   * the object of another write.
   */
  addValue(stored: Stored | undefined): boolean {
    if (stored?.sequence !== this.sequence) return false;
    // The bytes of peek() were valid only until the engine was asked for the whole object.
    this.#found.pointAt(stored.value);
    this.isValueStable = this.copy.read(stored.value, 0, stored.value.length) && this.loadValue();
    return this.isValueStable;
  }

  get expiresAt(): number {
    return this.copy.expiresAt;
  }

  get dot(): Dot {
    return { actor: this.copy.dotActor as Actor, counter: this.copy.dotCounter };
  }

  get time(): HybridTime {
    return this.copy.time;
  }

  /** Points `value` and `context` at the copy found by peek(). Returns false for a tombstone. */
  loadValue(): boolean {
    const { copy } = this;
    const { bytes, isTombstone, valueFrom, valueLength } = copy;
    this.isValueStable = false;
    copy.pointAtContext(this.context);
    if (!isTombstone) this.value.pointAt(bytes, valueFrom, valueLength);
    return !isTombstone;
  }

  /**
   * Writes a value that replaces all known siblings of the key, and appends the new object to
   * `items`. Returns the sequence number of the write. With nothing changed, it returns ON_DISK if
   * the key must be loaded first, or 0 if Replica.write() must handle it.
   */
  put(
    { isExclusive, keyspace }: PutTarget,
    key: KeySpan,
    value: FastPathValue,
    items: BatchItems,
  ): number {
    const { actor } = this.#context;
    if (actor.isStale || !this.#replica.isFree(key) || this.#replica.isAwaitingLog(key)) return 0;
    this.durable = undefined;
    this.hasEarlierIncarnations = false;
    const put = this.written;
    put.expiresAt = value.expiresAt;
    put.isExclusive = isExclusive;
    put.value = value.bytes;
    put.valueFrom = value.from;
    put.valueLength = value.length;
    const sequence = this.#putEncoded(keyspace, key, items);
    return sequence !== 0 ? sequence : this.#writeDecoded(keyspace, key, items);
  }

  #putEncoded(keyspace: Keyspace, key: KeySpan, items: BatchItems): number {
    const { actor } = this.#context;
    const before = this.#plainCopyOf(key);
    if (before === null) return this.isOnDisk ? ON_DISK : 0;
    if (before?.isCollection) return 0;
    if (before?.isCounted && keyspace.conflictRule !== 'latest') return 0;
    const put = this.written;
    put.actor = actor.current;
    put.counter = actor.last.counter + 1;
    put.time = this.#replica.hybridClock.next();
    const at = items.begin(key, successorBytesMax(before, put));
    const end = writeSuccessor(items.buffer, at, before, put);
    if (end === 0 || end - at > keyspace.limits.objectBytesMax) return 0;
    actor.nextCounter();
    const after = this.#incoming;
    after.read(items.buffer, at, end - at);
    const sequence = this.#store(key, before, after);
    if (sequence === 0) return 0;
    items.end(at, end);
    put.time = after.time;
    after.pointAtContext(this.context);
    return sequence;
  }

  /**
   * The general form of #putEncoded(). It handles counters, siblings, and contexts with several
   * incarnations of a node.
   */
  #writeDecoded(keyspace: Keyspace, key: KeySpan, items: BatchItems): number {
    const { engine } = this.#context;
    const found = this.#found;
    const peeked = engine.peek(key, found);
    if (peeked === 'on-disk') return 0;
    const stored =
      peeked === 'found'
        ? { value: Buffer.from(found.view()), sequence: found.sequence }
        : undefined;
    const put = this.written;
    const at = { keyspace: key.keyspace, slot: key.slot, key: Buffer.from(key.view()) };
    const value = put.value.subarray(put.valueFrom, put.valueFrom + put.valueLength);
    const change: Change = { kind: 'put', value, expiresAt: put.expiresAt };
    const { isExclusive = false } = put;
    const applied = this.#replica.tryWrite(keyspace, at, { change, isExclusive, stored });
    if (applied?.kind !== 'minted') return 0;
    const { context, dot, durable, object } = applied;
    const start = items.begin(key, object.length);
    items.end(start, start + object.copy(items.buffer, start));
    put.actor = dot.actor;
    put.counter = dot.counter;
    if (this.#context.view.ranksWrites) put.time = rankOf(decodeObject(object), 'write').time;
    const encodedContext = new ByteWriter(64);
    writeVector(encodedContext, context);
    this.context.pointAt(encodedContext.view());
    this.durable = durable;
    this.hasEarlierIncarnations = hasEarlierIncarnations(context);
    return engine.lastSequence();
  }

  /**
   * Merges an object from another node into the local copy. Returns the sequence number of the
   * write if the object replaces the copy. With nothing changed, it returns ON_DISK if the key must
   * be loaded first, or 0 if Replica.merge() must handle it. `excerpt` says where the engine has
   * the key and the object already.
   */
  merge(key: KeySpan, object: ByteSpan, excerpt?: Excerpt): number {
    const replica = this.#replica;
    const incoming = this.#incoming;
    this.durable = undefined;
    if (!incoming.readAnyType(object.bytes, object.from, object.length)) return 0;
    if (!replica.isFree(key) || !this.#context.actor.knowsAllOf(incoming)) return 0;
    const before = this.#plainCopyOf(key);
    if (before === null) return this.isOnDisk ? ON_DISK : 0;
    if (before !== undefined && !isReplacedBy(before, incoming)) return 0;
    // A repeated merge must need no room, or an entry larger than the memtables would never apply.
    if (before === this.copy && haveSameVersion(before, incoming)) return 0;
    if (before?.isCollection && this.isValueOmitted) return 0;
    if (replica.observers.needsDecoded(before, incoming)) return 0;
    replica.hybridClock.observeCopy(this.#context.view.keyspace(key.keyspace), incoming.time);
    return this.#store(key, before, incoming, excerpt);
  }

  /**
   * Returns the local copy, or `#watermark` for an absent key in a purged slot. Returns undefined
   * if nothing is known about the key, and null if the copy is on disk or not in the fast-path
   * format.
   */
  #plainCopyOf(key: KeySpan): PlainObject | undefined | null {
    const peeked = this.#peekAnyType(key);
    if (peeked !== 'absent') return peeked === 'found' ? this.copy : null;
    const absent = this.#context.watermarks.objectAt(key);
    if (absent === EMPTY_OBJECT) return undefined;
    return this.#watermark.readAbsent(absent.context) ? this.#watermark : null;
  }

  /**
   * Writes `after` to the engine and returns its sequence number, or 0 if the fast path cannot
   * write it. `known` is the result of #plainCopyOf().
   */
  #store(
    key: KeySpan,
    known: PlainObject | undefined,
    after: PlainObject,
    excerpt?: Excerpt,
  ): number {
    const { dead, expiring } = this.#context;
    const before = known === this.#watermark ? undefined : known;
    const { expiresAt, isTombstone } = after;
    const dies = isTombstone || expiresAt !== 0;
    // Replica must write the first dead or expiring object of a slot, because the slot's flag is
    // written with it.
    if (dies && dead.missingFlag(key).length > 0) return 0;
    if (before?.expiresAt && expiring.ended.needsDecoded(before)) return 0;
    if (dies && expiring.ended.needsDecoded(after)) return 0;
    const change = this.#change;
    change.kind = VALUE;
    change.setExcerpt(excerpt);
    const wasLive = before !== undefined && !before.isTombstone;
    change.growth = isPageSpan(key) ? 0 : ((Number(!isTombstone) - Number(wasLive)) as Growth);
    change.key.keyspace = key.keyspace;
    change.key.slot = key.slot;
    change.key.pointAt(key.bytes, key.from, key.length);
    change.value.pointAt(after.bytes, after.from, after.length);
    const digest = this.#digest;
    digest.begin(this.#context.digestSeed, key.keyspace, key);
    if (before !== undefined) digest.add(before.bytes, before.from);
    digest.add(after.bytes, after.from);
    change.digestHigh = digest.high;
    change.digestLow = digest.low;
    const sequence =
      this.#context.engine.put(change, this.#replica.time) || this.#write(change, excerpt);
    if (sequence === 0) return 0;
    this.#context.liveIndex.noteWrite(key, isTombstone ? 0 : expiresAt || Infinity);
    this.#replica.observers.noteWritten(key, before, after);
    if (dies) dead.note(key, isTombstone ? 0 : expiresAt);
    if (dies || (before !== undefined && before.expiresAt !== 0)) {
      expiring.note(key, versionBefore.read(before), versionAfter.read(after));
    }
    return sequence;
  }

  /**
   * Writes a change for which the engine must seal a memtable or delay the acknowledgement, as it
   * must for many of the large values. Returns 0 if the engine rejects the change.
   */
  #write({ digestHigh, digestLow, growth, key, value }: ChangeView, excerpt?: Excerpt): number {
    const { engine, view } = this.#context;
    if (engine.isStalled) return 0;
    const at = { keyspace: key.keyspace, slot: key.slot, key: key.view() };
    const digest = { high: digestHigh, low: digestLow };
    const put = { kind: 'put', ...at, value: value.view(), growth, digest, excerpt } as const;
    try {
      const { durable, sequence } = engine.write([put], this.#replica.time);
      if (view.keyspace(at.keyspace).durability !== 'interval') this.durable = durable;
      return sequence;
    } catch (error) {
      // Replica stalls the write, uses the disk reserve, or reports the error.
      if (error instanceof KvorumError) return 0;
      throw error;
    }
  }
}

/** The version of a copy for ExpiringKeys, which does not retain it. */
class ReusedVersion {
  readonly #facts = {
    dot: { actor: 0 as Actor, counter: 0 },
    time: 0,
    expiresAt: 0,
    isTombstone: false,
  };
  readonly #version = { context: EMPTY_VECTOR, siblings: [this.#facts] };

  read(copy: PlainObject | undefined): ObjectVersion {
    if (copy === undefined) return EMPTY_OBJECT;
    const facts = this.#facts;
    facts.dot.actor = copy.dotActor as Actor;
    facts.dot.counter = copy.dotCounter;
    facts.time = copy.time;
    facts.expiresAt = copy.expiresAt;
    facts.isTombstone = copy.isTombstone;
    return this.#version;
  }
}

const versionBefore = new ReusedVersion();
const versionAfter = new ReusedVersion();

function haveSameVersion(a: PlainObject, b: PlainObject): boolean {
  if (a.dotCounter !== b.dotCounter) return false;
  return a.bytes.compare(b.bytes, b.from, b.versionEnd, a.from, a.versionEnd) === 0;
}
