// Sends single reads and writes in the same batches as other clients' fast-path requests, for
// callers that need an outcome per request. Each request costs a promise, but still only a tenth as
// much as an unbatched request.

import { ByteReader, ByteSpan } from '../../base/bytes.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { Dot } from '../../causality/dot.ts';
import { readVector, type VersionVector } from '../../causality/version-vector.ts';
import {
  type Change,
  type ExpectedAnswers,
  type Failure,
  type FoundCopy,
  type GetOutcome,
  type PlainRequests,
  PlainValue,
  type Receipt,
  type WriteOutcome,
  type WriteReceipt,
} from '../../protocol/request.ts';

interface Waiting {
  readonly expected: GetOutcome | WriteOutcome;
  readonly promise: PromiseWithResolvers<GetOutcome | WriteOutcome>;
}

/** Longer keys and values are sent unbatched, because they would fill a batch. */
const PART_BYTES_MAX = 16 * 1024;

/** Reusable spans for the arguments of the current request. No callee retains them. */
const keySpan = new ByteSpan();
const valueSpan = new PlainValue();

export class BatchedRequests implements ExpectedAnswers {
  readonly mayForward = true;
  readonly isForwarded = false;
  /** Remaining byte budget for the values that are read. */
  valueBytesMax: number;
  readonly #plain: PlainRequests;
  readonly #keyspace: KeyspaceNumber;
  readonly #waiting = new Map<number, Waiting>();
  #count = 0;
  /** The outcome of the most recent request. */
  #last: MaybePromise<GetOutcome | WriteOutcome> | undefined;

  constructor(
    plain: PlainRequests,
    keyspace: KeyspaceNumber,
    valueBytesMax = Number.POSITIVE_INFINITY,
  ) {
    this.valueBytesMax = valueBytesMax;
    this.#plain = plain;
    this.#keyspace = keyspace;
  }

  /**
   * Reads a key in a batch. Returns undefined if no batch accepts the request. Throws and rejects
   * like Coordinator.get.
   */
  get(key: Buffer): MaybePromise<GetOutcome> | undefined {
    if (key.length > PART_BYTES_MAX) return undefined;
    keySpan.pointAt(key);
    if (!this.#plain.get(this.#keyspace, keySpan, this)) return undefined;
    return this.#last as MaybePromise<GetOutcome>;
  }

  /**
   * Writes a value in a batch, with the default expiry unless `expiresAt` is given. Returns
   * undefined if no batch accepts the request.
   */
  put(key: Buffer, value: Buffer, expiresAt = 0): Promise<WriteOutcome> | undefined {
    if (Math.max(key.length, value.length) > PART_BYTES_MAX) return undefined;
    keySpan.pointAt(key);
    valueSpan.pointAt(value);
    valueSpan.expiresAt = expiresAt;
    if (!this.#plain.put(this.#keyspace, keySpan, valueSpan, this)) return undefined;
    return this.#last as Promise<WriteOutcome>;
  }

  /** Deletes a key in a batch. Returns undefined if no batch accepts the request. */
  delete(key: Buffer): Promise<WriteOutcome> | undefined {
    if (key.length > PART_BYTES_MAX) return undefined;
    keySpan.pointAt(key);
    if (!this.#plain.delete(this.#keyspace, keySpan, this)) return undefined;
    return this.#last as Promise<WriteOutcome>;
  }

  /** Reads in a batch, after loading the key from disk if necessary. Falls back to `unbatched`. */
  getOr(key: Buffer, alone: () => MaybePromise<GetOutcome>): MaybePromise<GetOutcome> {
    return this.get(key) ?? this.#retryAfterLoad(key, () => this.get(key), alone);
  }

  /**
   * Applies an unconditional change in a batch, or falls back to `unbatched`. Batches support only
   * puts and deletes.
   */
  writeOr(
    key: Buffer,
    change: Change,
    alone: () => MaybePromise<WriteOutcome>,
  ): MaybePromise<WriteOutcome> {
    let attempt: () => Promise<WriteOutcome> | undefined;
    if (change.kind === 'delete') attempt = () => this.delete(key);
    else if (change.kind !== 'put' || change.expiresAt === 'keep' || change.expiresAt === 0) {
      return alone();
    } else {
      const expiresAt = change.expiresAt === 'default' ? 0 : change.expiresAt;
      attempt = () => this.put(key, change.value, expiresAt);
    }
    return attempt() ?? this.#retryAfterLoad(key, attempt, alone);
  }

  #retryAfterLoad<Outcome>(
    key: Buffer,
    attempt: () => MaybePromise<Outcome> | undefined,
    alone: () => MaybePromise<Outcome>,
  ): MaybePromise<Outcome> {
    keySpan.pointAt(key);
    const loading = this.#plain.load(this.#keyspace, keySpan);
    return loading === undefined ? alone() : loading.then(() => attempt() ?? alone());
  }

  expectValue(copy: FoundCopy, receipt: Receipt, isFinal: boolean): number {
    const { value, expiresAt, dot, time } = copy;
    this.valueBytesMax -= value.length;
    const found = { value: Buffer.from(value.view()), expiresAt, dot, time };
    const context = vectorOf(copy.context);
    return this.#expect({ kind: 'found', values: [found], context, receipt }, isFinal);
  }

  expectMissing(known: VersionVector | ByteSpan, receipt: Receipt, isFinal: boolean): number {
    return this.#expect({ kind: 'missing', context: vectorOf(known), receipt }, isFinal);
  }

  expectWritten(receipt: WriteReceipt, { actor, counter }: Dot, context: ByteSpan): number {
    const dot = { actor, counter };
    const known = { dot, context: vectorOf(context), previous: undefined };
    return this.#expect({ kind: 'ok', ...known, receipt }, false);
  }

  confirm(answer: number): void {
    const { expected, promise } = this.#take(answer);
    promise.resolve(expected);
  }

  correct(answer: number, outcome: GetOutcome | WriteOutcome | Failure): void {
    const { promise } = this.#take(answer);
    if (outcome.kind === 'failed') promise.reject(outcome.error);
    else promise.resolve(outcome);
  }

  #expect(expected: GetOutcome | WriteOutcome, isFinal: boolean): number {
    this.#count += 1;
    this.#last = expected;
    if (isFinal) return this.#count;
    const promise = Promise.withResolvers<GetOutcome | WriteOutcome>();
    this.#waiting.set(this.#count, { expected, promise });
    this.#last = promise.promise;
    return this.#count;
  }

  #take(answer: number): Waiting {
    const waiting = this.#waiting.get(answer) as Waiting;
    this.#waiting.delete(answer);
    return waiting;
  }
}

function vectorOf(context: VersionVector | ByteSpan): VersionVector {
  return context instanceof ByteSpan ? readVector(new ByteReader(context.view())) : context;
}
