// Single reads and writes that travel in batches with the plain requests of other clients, for
// callers that want an outcome for each. Each costs a promise, which is still a tenth of a request
// of its own.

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

/** Longer keys and values are better off alone: they fill a batch. */
const PART_BYTES_MAX = 16 * 1024;

/** The arguments of the present request. Nobody keeps them. */
const keySpan = new ByteSpan();
const valueSpan = new PlainValue();

export class BatchedRequests implements ExpectedAnswers {
  readonly mayForward = true;
  readonly isForwarded = false;
  /** How many bytes all values that are read may have from here on. */
  valueBytesMax: number;
  readonly #plain: PlainRequests;
  readonly #keyspace: KeyspaceNumber;
  readonly #waiting = new Map<number, Waiting>();
  #count = 0;
  /** The answer to the last request. */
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

  /** Undefined if no batch takes the request. Throws and rejects as Coordinator.get does. */
  get(key: Buffer): MaybePromise<GetOutcome> | undefined {
    if (key.length > PART_BYTES_MAX) return undefined;
    keySpan.pointAt(key);
    if (!this.#plain.get(this.#keyspace, keySpan, this)) return undefined;
    return this.#last as MaybePromise<GetOutcome>;
  }

  /** The same for a write of a value, which gets the default expiry unless a time is given. */
  put(key: Buffer, value: Buffer, expiresAt = 0): Promise<WriteOutcome> | undefined {
    if (Math.max(key.length, value.length) > PART_BYTES_MAX) return undefined;
    keySpan.pointAt(key);
    valueSpan.pointAt(value);
    valueSpan.expiresAt = expiresAt;
    if (!this.#plain.put(this.#keyspace, keySpan, valueSpan, this)) return undefined;
    return this.#last as Promise<WriteOutcome>;
  }

  /** The same for a delete. */
  delete(key: Buffer): Promise<WriteOutcome> | undefined {
    if (key.length > PART_BYTES_MAX) return undefined;
    keySpan.pointAt(key);
    if (!this.#plain.delete(this.#keyspace, keySpan, this)) return undefined;
    return this.#last as Promise<WriteOutcome>;
  }

  /** Reads in a batch, if necessary after waiting for the disk, and otherwise by `alone`. */
  getOr(key: Buffer, alone: () => MaybePromise<GetOutcome>): MaybePromise<GetOutcome> {
    return this.get(key) ?? this.#retryAfterLoad(key, () => this.get(key), alone);
  }

  /** The same for a change without a condition. Batches take puts and deletes. */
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
