// Reads keys of which this node holds no replica, without a second coordinator. R primaries of a
// key are queried concurrently: one for its copy, the others for their versions
// (read-responder.ts). Each peer receives one request for all keys of a tick, so a read takes one
// round trip and few frames.
//
// If the versions are equal, the copy is the result of a quorum read and no repair is needed.
// Otherwise, or if a response is late, the read is forwarded to a primary, which coordinates it
// (forwarded-batch.ts). The first result wins. The reads of a hot key share this work
// (shared-reads.ts).

import { ByteReader, ByteSpan } from '../../base/bytes.ts';
import { KvorumError } from '../../base/errors.ts';
import { hasExpired } from '../../base/expiry.ts';
import type { Actor } from '../../causality/dot.ts';
import { decodeObject } from '../../causality/object-format.ts';
import { PlainObject } from '../../causality/plain-object.ts';
import { readVector } from '../../causality/vector-format.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { PeerResponse } from '../../protocol/cluster-view.ts';
import { BATCH_BYTES_MAX, BatchItems, ItemReader } from '../../protocol/messages/batch-items.ts';
import type { Request } from '../../protocol/messages/messages.ts';
import { addReadItem, EntryReader } from '../../protocol/messages/read-items.ts';
import type { GetOutcome, Receipt } from '../../protocol/request.ts';
import type { KeySpan } from '../../storage/engine.ts';
import type { ForwardedReads } from '../quorum/forwarder.ts';
import { visibleSiblings } from '../replica/expiry/expiring-head.ts';
import { hasPagedString } from '../strings/string-assembly.ts';
import type { BatchDependencies } from './batch-dependencies.ts';
import type { ForwardedRequest } from './forwarded-batch.ts';
import type { Rules } from './replica-sets.ts';

/**
 * Forwards the read to a primary for coordination, if possible to a primary other than `failed`.
 */
export type Forward = (
  rules: Rules,
  request: ForwardedRequest,
  key: KeySpan,
  failed: MemberIndex,
) => void;

/** The primaries that are queried for a key. The first primary returns the value. */
export interface Readers {
  readonly members: readonly MemberIndex[];
  readonly receipt: Receipt;
}

/** The responses received so far for one item of the batches. */
export abstract class DirectRead {
  readonly readers: Readers;
  /** Number of outstanding responses. */
  missing: number;
  #hasFailed = false;
  /**
   * The reply buffer that holds the entry with the value or, until that arrives, the first entry
   * received.
   */
  bytes: Buffer | undefined;
  from = 0;
  length = 0;
  versionLength = 0;

  constructor(readers: Readers) {
    this.readers = readers;
    this.missing = readers.members.length;
  }

  /** Appends the item for `member`. */
  addItem(items: BatchItems, key: KeySpan, member: MemberIndex): void {
    addReadItem(items, key, member === this.readers.members[0]);
  }

  /** Called when a batch with the item is sent. Returns the number of reads that wait for it. */
  close(): number {
    return 1;
  }

  /**
   * Called when all responses agree, which may happen after fail(). Returns false if the read must
   * fail nevertheless. Throws BAD_BYTES.
   */
  abstract complete(ended: EndedReads, options: DirectBatchOptions): boolean;

  /** Called when the response of a member is of no use or, with `isSilent`, late or lost. */
  fail(options: DirectBatchOptions, key: KeySpan, isSilent = false): void {
    if (this.#hasFailed) return;
    this.#hasFailed = true;
    this.onFailure(options, key, isSilent);
  }

  protected abstract onFailure(options: DirectBatchOptions, key: KeySpan, isSilent: boolean): void;

  /**
   * Adds the response of `member`. Returns false if its version differs from the earlier responses.
   */
  add(member: MemberIndex, { content, versionLength }: EntryReader): boolean {
    const { bytes, from } = this;
    if (bytes !== undefined) {
      if (versionLength !== this.versionLength) return false;
      for (let i = 0; i < versionLength; i++) {
        if (bytes[from + i] !== content.bytes[content.from + i]) return false;
      }
    }
    if (bytes === undefined || member === this.readers.members[0]) {
      this.bytes = content.bytes;
      this.from = content.from;
      this.length = content.length;
      this.versionLength = versionLength;
    }
    this.missing -= 1;
    return true;
  }
}

/** The read of one client. */
export class ClientRead extends DirectRead {
  readonly #request: ForwardedRequest;

  constructor(request: ForwardedRequest, readers: Readers) {
    super(readers);
    this.#request = request;
  }

  complete(ended: EndedReads): boolean {
    return ended.end(this.#request, this);
  }

  protected onFailure({ forward, member, rules }: DirectBatchOptions, key: KeySpan): void {
    if (this.#request.state !== 'ended') forward(rules, this.#request, key, member);
  }
}

/** Ends the reads of one response. Those that started at the same time are metered together. */
export class EndedReads {
  readonly #meter: BatchDependencies['meters']['gets'];
  readonly #wallMs: number;
  readonly #counts = { found: 0, missing: 0 };
  #startMs = 0;

  constructor({ context, meters }: BatchDependencies) {
    this.#meter = meters.gets;
    this.#wallMs = context.view.wallMs();
  }

  /**
   * Gives the request the outcome of `read`, unless it has an outcome. Returns false for a paged
   * string, which a primary must assemble. Throws BAD_BYTES.
   */
  end(request: ForwardedRequest, read: DirectRead): boolean {
    if (request.state === 'ended') return true;
    const outcome = outcomeOf(read, this.#wallMs);
    if (outcome === undefined) return false;
    if (request.startMs !== this.#startMs) this.flush();
    this.#startMs = request.startMs;
    this.#counts[outcome.kind] += 1;
    request.state = 'ended';
    request.replies.correct(request.reply, outcome);
    return true;
  }

  /** Meters the reads that have ended. Must be called after the last read. */
  flush(): void {
    const counts = this.#counts;
    this.#meter.end('found', counts.found, 0, this.#startMs);
    this.#meter.end('missing', counts.missing, 0, this.#startMs);
    counts.found = 0;
    counts.missing = 0;
  }
}

export interface DirectBatchOptions {
  readonly rules: Rules;
  readonly member: MemberIndex;
  readonly forward: Forward;
}

/** Scratch objects, reused for one read at a time. */
const copy = new PlainObject();
const encodedContext = new ByteSpan();

/** The reads of one tick that are sent to one member. */
export class DirectBatch implements ForwardedReads {
  readonly startMs: number;
  readonly budgetMs: number;
  wasHedged = false;
  isFinished = false;
  readonly #dependencies: BatchDependencies;
  readonly #options: DirectBatchOptions;
  readonly #items = BatchItems.take();
  readonly #reads: DirectRead[] = [];
  #isSent = false;
  /** Number of reads in the sent batch, of which several may share an item. */
  #readCount = 0;

  constructor(dependencies: BatchDependencies, options: DirectBatchOptions) {
    const { clock, requestMs } = dependencies.context;
    this.#dependencies = dependencies;
    this.#options = options;
    this.startMs = clock.monotonicMs();
    this.budgetMs = requestMs;
  }

  get hasRoom(): boolean {
    return !this.#isSent && this.#items.length < BATCH_BYTES_MAX;
  }

  add(key: KeySpan, read: DirectRead): void {
    read.addItem(this.#items, key, this.#options.member);
    this.#reads.push(read);
  }

  /** Sends the batch. Must be called only once. */
  send(): void {
    const { member, rules } = this.#options;
    this.#isSent = true;
    for (const read of this.#reads) this.#readCount += read.close();
    rules.window.getsInFlight += this.#readCount;
    this.#dependencies.coordinator.forwarder.sendReads(member, this);
  }

  onResponse(_: MemberIndex, reply: PeerResponse): void {
    const { scheduler } = this.#dependencies;
    this.isFinished = true;
    if (!this.wasHedged) scheduler.endGets(this.#options.rules, this.#readCount);
    const agreed = new Uint8Array(this.#reads.length);
    try {
      if (reply.kind === 'read-copies') this.#addEntries(reply.entries, agreed);
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
    }
    if (agreed.includes(0)) this.#failAll(agreed, reply.kind === 'lost');
    this.#items.release();
  }

  onSlow(): void {
    this.hedge();
  }

  hedge(): boolean {
    if (this.isFinished || this.wasHedged) return false;
    this.wasHedged = true;
    // A member that hangs must not hold back the next batches.
    this.#dependencies.scheduler.endGets(this.#options.rules, this.#readCount);
    this.#failAll(undefined, true);
    return true;
  }

  get request(): Request {
    const keyspace = this.#options.rules.keyspace.number;
    return { kind: 'read-many', keyspace, items: this.#items.view() };
  }

  /**
   * Completes the reads that have all their responses, and marks the items whose versions match.
   * Throws BAD_BYTES.
   */
  #addEntries(entries: Buffer, agreed: Uint8Array): void {
    const entry = new EntryReader(entries);
    const ended = new EndedReads(this.#dependencies);
    try {
      while (entry.next()) {
        const read = this.#reads[entry.index];
        if (read === undefined || agreed[entry.index] === 1) return;
        if (!read.add(this.#options.member, entry)) continue;
        if (read.missing === 0 && !read.complete(ended, this.#options)) continue;
        agreed[entry.index] = 1;
      }
    } finally {
      ended.flush();
    }
  }

  #failAll(except: Uint8Array | undefined, isSilent: boolean): void {
    const reader = new ItemReader(this.#options.rules.keyspace.number, this.#items.view());
    while (reader.next()) {
      if (except?.[reader.index] === 1) continue;
      this.#reads[reader.index]?.fail(this.#options, reader.key, isSilent);
    }
  }
}

/** Returns the outcome of the read, or undefined if it needs pages. Throws BAD_BYTES. */
function outcomeOf(
  read: DirectRead,
  wallMs: number,
): Exclude<GetOutcome, { kind: 'no-answer' }> | undefined {
  const { from, length, versionLength } = read;
  const { receipt } = read.readers;
  const bytes = read.bytes as Buffer;
  if (versionLength === 0) {
    return { kind: 'missing', context: readVector(new ByteReader(bytes, from)), receipt };
  }
  if (!copy.read(bytes, from, length)) {
    // The object is a collection, or has several siblings.
    const object = decodeObject(bytes.subarray(from, from + length));
    if (hasPagedString(object)) return undefined;
    const { context } = object;
    const values = visibleSiblings(object, wallMs);
    if (values.length === 0) return { kind: 'missing', context, receipt };
    return { kind: 'found', values, context, receipt };
  }
  copy.pointAtContext(encodedContext);
  const context = readVector(new ByteReader(bytes, encodedContext.from));
  const { expiresAt, time, valueFrom, valueLength } = copy;
  const isLive = !copy.isTombstone && !hasExpired(expiresAt, wallMs);
  if (!isLive) return { kind: 'missing', context, receipt };
  const dot = { actor: copy.dotActor as Actor, counter: copy.dotCounter };
  const value = bytes.subarray(valueFrom, valueFrom + valueLength);
  return { kind: 'found', values: [{ value, expiresAt, dot, time }], context, receipt };
}
