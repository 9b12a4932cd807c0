// Reads and writes the copies of this node for plain requests (batch/turn-batches.ts), as bytes and
// without an object for a key. It takes the usual copies, which have one sibling. For all others it
// says so, and Replica does the work.

import { ByteSpan } from '../../base/bytes.ts';
import type { Actor, Dot } from '../../causality/dot.ts';
import type { HybridTime } from '../../causality/hybrid-clock.ts';
import {
  isReplacedBy,
  PlainObject,
  type PlainPut,
  successorBytesMax,
  writeSuccessor,
} from '../../causality/plain-object.ts';
import { EMPTY_OBJECT, type ObjectVersion } from '../../causality/siblings.ts';
import { EMPTY_VECTOR } from '../../causality/version-vector.ts';
import { ChangeView, type KeySpan, StoredSpan, VALUE } from '../../storage/engine.ts';
import type { ReplicaContext } from '../context.ts';
import type { BatchItems } from '../protocol/batch-items.ts';
import { DigestSum } from '../protocol/hash-tree.ts';
import type { Keyspace } from '../protocol/keyspace.ts';
import type { FoundCopy, PlainValue } from '../protocol/request.ts';
import type { Replica } from './replica.ts';

const NOTHING = Buffer.alloc(0);

export class PlainCopies implements FoundCopy {
  /** The copy that peek() has found. It is valid until the engine is used again. */
  readonly copy = new PlainObject();
  /** The value and the context of that copy, after a call of show(). */
  readonly value = new ByteSpan();
  /** After put(), the context that it has written. */
  readonly context = new ByteSpan();
  /** Sequence of that copy; 0 if there is none. */
  sequence = 0;
  readonly #context: ReplicaContext;
  readonly #replica: Replica;
  readonly #digest = new DigestSum();
  readonly #found = new StoredSpan();
  readonly #incoming = new PlainObject();
  readonly #change = new ChangeView();
  /** The last put, with its dot. */
  readonly written: PlainPut = {
    actor: 0 as Actor,
    counter: 0,
    time: 0,
    expiresAt: 0,
    value: NOTHING,
    valueFrom: 0,
    valueLength: 0,
  };

  constructor(context: ReplicaContext, replica: Replica) {
    this.#context = context;
    this.#replica = replica;
  }

  /** `other`: the copy is on the disk or unusual, and only Replica can read it. */
  peek(key: KeySpan): 'found' | 'absent' | 'other' {
    const found = this.#found;
    this.sequence = 0;
    const peeked = this.#context.engine.peek(key, found);
    if (peeked === 'absent') return peeked;
    if (peeked === 'on-disk') return 'other';
    this.sequence = found.sequence;
    const { copy } = this;
    return copy.read(found.bytes, found.from, found.length) ? 'found' : 'other';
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

  /** Fills `value` and `context`. Returns whether there is a value for clients. */
  show(): boolean {
    const { copy } = this;
    const { bytes, expiresAt, isTombstone, valueFrom, valueLength } = copy;
    copy.pointAtContext(this.context);
    if (isTombstone) return false;
    this.value.pointAt(bytes, valueFrom, valueLength);
    return expiresAt === 0 || expiresAt > this.#context.view.wallMs();
  }

  /**
   * Writes a value that replaces everything known of the key. The new object becomes the next of
   * `items`. Returns the sequence of the write, or 0 if Replica.write() must take it; then nothing
   * has changed. The leader of a slot gives the time, which must be later than that of the copy.
   */
  put(
    keyspace: Keyspace,
    key: KeySpan,
    value: PlainValue,
    items: BatchItems,
    time?: HybridTime,
  ): number {
    const { actor } = this.#context;
    const replica = this.#replica;
    if (actor.isStale || !replica.isFree(key)) return 0;
    const before = this.#plainCopyOf(key);
    if (before === null) return 0;
    if (time !== undefined && before !== undefined && before.time >= time) return 0;
    const put = this.written;
    put.actor = actor.current;
    put.counter = actor.nextCounter();
    put.time = time ?? replica.nextTime();
    put.expiresAt = value.expiresAt;
    put.value = value.bytes;
    put.valueFrom = value.from;
    put.valueLength = value.length;
    const at = items.begin(key, successorBytesMax(before, put));
    const end = writeSuccessor(items.buffer, at, before, put);
    if (end === 0 || end - at > keyspace.limits.objectBytesMax) return 0;
    const after = this.#incoming;
    after.read(items.buffer, at, end - at);
    const sequence = this.#store(key, before, after);
    if (sequence === 0) return 0;
    items.end(at, end);
    after.pointAtContext(this.context);
    return sequence;
  }

  /**
   * Merges an object of another node into the copy. Returns the sequence of the write if the copy
   * is that object from now on, or 0 if Replica.merge() must do it; then nothing has changed.
   */
  merge(key: KeySpan, object: ByteSpan): number {
    const replica = this.#replica;
    const incoming = this.#incoming;
    if (!incoming.read(object.bytes, object.from, object.length)) return 0;
    if (incoming.isTombstone || !replica.isFree(key)) return 0;
    if (!this.#context.actor.knowsAllOf(incoming)) return 0;
    const before = this.#plainCopyOf(key);
    if (before === null || (before !== undefined && !isReplacedBy(before, incoming))) return 0;
    replica.observeCopy(this.#context.view.keyspace(key.keyspace), incoming.time);
    return this.#store(key, before, incoming);
  }

  /**
   * Compares the copy with the version of another node, which is empty if that node has none.
   * Returns the sequence of the copy if they are equal, 0 if both nodes have none, and -1 if the
   * versions differ or must be compared by others.
   */
  compare(key: KeySpan, version: ByteSpan): number {
    const peeked = this.peek(key);
    if (peeked === 'absent') return version.length === 0 ? 0 : -1;
    if (peeked === 'other') return -1;
    const { bytes, from, versionEnd } = this.copy;
    if (version.length !== versionEnd - from) return -1;
    for (let i = 0; i < version.length; i++) {
      if (bytes[from + i] !== version.bytes[version.from + i]) return -1;
    }
    return this.sequence;
  }

  /** Undefined if nothing is known of the key; null if the copy, or its absence, is unusual. */
  #plainCopyOf(key: KeySpan): PlainObject | undefined | null {
    const peeked = this.peek(key);
    if (peeked === 'absent') {
      return this.#context.watermarks.objectAt(key) === EMPTY_OBJECT ? undefined : null;
    }
    return peeked === 'found' ? this.copy : null;
  }

  #store(key: KeySpan, before: PlainObject | undefined, after: PlainObject): number {
    const { dead } = this.#context;
    const { expiresAt } = after;
    // The first value of a slot that expires is written together with a mark, by Replica.
    if (expiresAt !== 0 && (dead.isPast(expiresAt) || dead.missingMark(key).length > 0)) return 0;
    const change = this.#change;
    change.kind = VALUE;
    change.growth = before === undefined || before.isTombstone ? 1 : 0;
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
    const sequence = this.#context.engine.put(change, this.#replica.time);
    if (sequence === 0) return 0;
    this.#replica.noteWritten(key, after);
    if (expiresAt !== 0) dead.note(key, expiresAt);
    if (expiresAt !== 0 || (before !== undefined && before.expiresAt !== 0)) {
      this.#context.expiring.note(key, versionOf(before), versionOf(after));
    }
    return sequence;
  }
}

/** What ExpiringKeys needs of a copy. */
function versionOf(copy: PlainObject | undefined): ObjectVersion {
  if (copy === undefined) return EMPTY_OBJECT;
  const { dotActor, dotCounter, time, expiresAt, isTombstone } = copy;
  const dot = { actor: dotActor as Actor, counter: dotCounter };
  return { context: EMPTY_VECTOR, siblings: [{ dot, time, expiresAt, isTombstone }] };
}
