// Reads and writes local copies for fast-path requests (fast-path/fast-path.ts), directly on the
// encoded bytes and without allocating an object per key. It handles the common cases: copies with
// one sibling, and absent keys. A write to any other in-memory copy is decoded and applied by
// Replica, but is still part of its batch. The log applies its entries through merge(), which also
// accepts the heads of collections, and objects with tables. Replica.createFastPath() gives each
// user its own instance.

import { ByteSpan, ByteWriter, NO_BYTES } from '../../../base/bytes.ts';
import { type KeySpan, StoredSpan } from '../../../parts/storage/engine.ts';
import type { Excerpt, Stored } from '../../../parts/storage/engine-key.ts';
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
import { EMPTY_OBJECT } from '../../causality/siblings.ts';
import { writeVector } from '../../causality/vector-format.ts';
import type { KeyAt } from '../../protocol/addressing.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { BatchItems } from '../../protocol/messages/batch-items.ts';
import type { Change, FastPathValue, FoundCopy, IssuedWrite } from '../../protocol/request.ts';
import type { Issuer } from '../../protocol/write-guard.ts';
import type { ChangeSource } from '../register/change-source.ts';
import type { CopyWriter, EncodedChange } from './copy-writer.ts';
import type { KeyMarks } from './key-marks.ts';
import type { ReplicaClock } from './replica-clock.ts';
import type { ReplicaContext } from './replica-context.ts';
import type { StaleWriteGuard } from './stale-write-guard.ts';
import type { LocallyAppliedWrite } from './write-builder.ts';

/** A special result of the methods that otherwise return a sequence number. */
export const ON_DISK = -2;

interface PutTarget {
  readonly keyspace: Keyspace;
  /** See isExclusivePut() in register/put-rules.ts. */
  readonly isExclusive: boolean;
}

export interface ImmediatePut extends Pick<IssuedWrite, 'change' | 'issuer'> {
  readonly isExclusive: boolean;
  readonly stored: Stored | undefined;
}

/** The parts of Replica that the fast path uses. */
interface Replica {
  readonly guard: StaleWriteGuard;
  readonly hybridClock: ReplicaClock;
  readonly marks: KeyMarks;
  isFree(key: KeySpan): boolean;
  isAwaitingLog(key: KeySpan): boolean;
  tryPut(keyspace: Keyspace, at: KeyAt, put: ImmediatePut): LocallyAppliedWrite | undefined;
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
  /** Sequence number of the copy found by the last peek(); 0 if there is none. */
  sequence = 0;
  readonly #context: ReplicaContext;
  readonly #replica: Replica;
  readonly #writer: CopyWriter;
  readonly #found = new StoredSpan();
  readonly #incoming = new PlainObject();
  readonly #watermark = new PlainObject();
  readonly #change: EncodedChange = {
    before: undefined,
    after: this.#incoming,
    source: 'put',
    excerpt: undefined,
    durable: undefined,
  };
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

  constructor(context: ReplicaContext, replica: Replica, writer: CopyWriter) {
    this.#context = context;
    this.#replica = replica;
    this.#writer = writer;
  }

  /**
   * A promise that the last put() or merge() must await in addition to its sequence number, because
   * the engine may delay writes.
   */
  get durable(): Promise<void> | undefined {
    return this.#change.durable;
  }

  /**
   * Looks up the local copy without waiting. Returns `other` if the copy is on disk or not in the
   * fast-path format. The copy of a large value lacks the bytes of the value; see addValue().
   */
  peek(key: KeySpan): 'found' | 'absent' | 'other' {
    const peeked = this.#peekAnyFormat(key);
    return peeked === 'found' && (this.copy.isCollection || this.copy.hasTable) ? 'other' : peeked;
  }

  #peekAnyFormat(key: KeySpan): 'found' | 'absent' | 'other' {
    const found = this.#found;
    const peeked = this.#context.engine.peekPrefix(key, found);
    this.sequence = 0;
    this.isOnDisk = peeked === 'on-disk';
    if (peeked === 'absent') return peeked;
    if (peeked === 'on-disk') return 'other';
    this.sequence = found.sequence;
    const { copy } = this;
    return copy.readAnyFormat(found.bytes, found.from, found.length + found.omittedBytes)
      ? 'found'
      : 'other';
  }

  /** The bytes of the copy in memory that peek() has found, in any format. */
  get stored(): StoredSpan {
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
   * the key must be loaded first, or 0 if Replica.write() must handle it. The caller keeps the put
   * tentative (tentative-puts.ts).
   */
  put(
    { isExclusive, keyspace }: PutTarget,
    key: KeySpan,
    value: FastPathValue,
    items: BatchItems,
    issuer: Issuer,
  ): number {
    const replica = this.#replica;
    if (this.#context.actor.isStale || replica.guard.judgeBlind(issuer) !== 'run') return 0;
    if (!replica.isFree(key) || replica.isAwaitingLog(key)) return 0;
    this.#change.durable = undefined;
    this.hasEarlierIncarnations = false;
    const put = this.written;
    put.expiresAt = value.expiresAt;
    put.isExclusive = isExclusive;
    put.value = value.bytes;
    put.valueFrom = value.from;
    put.valueLength = value.length;
    const sequence = this.#putEncoded(keyspace, key, items);
    return sequence !== 0 ? sequence : this.#writeDecoded(keyspace, key, items, issuer);
  }

  #putEncoded(keyspace: Keyspace, key: KeySpan, items: BatchItems): number {
    const { actor } = this.#context;
    const before = this.#plainCopyOf(key);
    if (before === null) return this.isOnDisk ? ON_DISK : 0;
    if (before?.isCollection || before?.hasTable) return 0;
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
    const sequence = this.#store(key, before, 'put', undefined);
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
  #writeDecoded(keyspace: Keyspace, key: KeySpan, items: BatchItems, issuer: Issuer): number {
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
    const applied = this.#replica.tryPut(keyspace, at, { change, isExclusive, issuer, stored });
    if (applied === undefined) return 0;
    const { context, dot, durable, object } = applied;
    const start = items.begin(key, object.length);
    items.end(start, start + object.copy(items.buffer, start));
    put.actor = dot.actor;
    put.counter = dot.counter;
    if (this.#context.view.ranksWrites) put.time = rankOf(decodeObject(object), 'write').time;
    const encodedContext = new ByteWriter(64);
    writeVector(encodedContext, context);
    this.context.pointAt(encodedContext.view());
    this.#change.durable = durable;
    this.hasEarlierIncarnations = hasEarlierIncarnations(context);
    return engine.lastSequence();
  }

  /**
   * Merges an object from another node into the local copy. Returns the sequence number of the
   * write if the object replaces the copy. With nothing changed, it returns ON_DISK if the key must
   * be loaded first, or 0 if Replica.merge() must handle it. `excerpt` says where the engine has
   * the key and the object already.
   */
  merge(key: KeySpan, object: ByteSpan, source: ChangeSource, excerpt?: Excerpt): number {
    const replica = this.#replica;
    const incoming = this.#incoming;
    this.#change.durable = undefined;
    // A put that follows a logged write needs a verdict, and only the log clears the mark.
    if (source !== 'log' && replica.marks.isMarked(key)) return 0;
    if (!incoming.readAnyFormat(object.bytes, object.from, object.length)) return 0;
    if (!replica.isFree(key) || !this.#context.actor.knowsAllOf(incoming)) return 0;
    const before = this.#plainCopyOf(key);
    if (before === null) return this.isOnDisk ? ON_DISK : 0;
    if (before !== undefined && !isReplacedBy(before, incoming)) return 0;
    // A repeated merge must need no room, or an entry larger than the memtables would never apply.
    if (before === this.copy && haveSameVersion(before, incoming)) return 0;
    if (before?.isCollection && this.isValueOmitted) return 0;
    // The observers would take the change of a merged value for a write that they know already.
    if (incoming.hasTable && before !== undefined && haveSameDot(before, incoming)) return 0;
    replica.hybridClock.observeCopy(this.#context.view.keyspace(key.keyspace), incoming.time);
    return this.#store(key, before, source, excerpt);
  }

  /**
   * Returns the local copy, or `#watermark` for an absent key in a purged slot. Returns undefined
   * if nothing is known about the key, and null if the copy is on disk or not in the fast-path
   * format.
   */
  #plainCopyOf(key: KeySpan): PlainObject | undefined | null {
    const peeked = this.#peekAnyFormat(key);
    if (peeked !== 'absent') return peeked === 'found' ? this.copy : null;
    const absent = this.#context.watermarks.objectAt(key);
    if (absent === EMPTY_OBJECT) return undefined;
    return this.#watermark.readAbsent(absent.context) ? this.#watermark : null;
  }

  /** `known` is the result of #plainCopyOf(), and the new object is `#incoming`. */
  #store(
    key: KeySpan,
    known: PlainObject | undefined,
    source: ChangeSource,
    excerpt: Excerpt | undefined,
  ): number {
    const change = this.#change;
    change.before = known === this.#watermark ? undefined : known;
    change.source = source;
    change.excerpt = excerpt;
    return this.#writer.putEncoded(key, change);
  }
}

function haveSameDot(a: PlainObject, b: PlainObject): boolean {
  return a.dotCounter === b.dotCounter && a.dotActor === b.dotActor;
}

function haveSameVersion(a: PlainObject, b: PlainObject): boolean {
  if (a.dotCounter !== b.dotCounter) return false;
  return a.bytes.compare(b.bytes, b.from, b.versionEnd, a.from, a.versionEnd) === 0;
}
