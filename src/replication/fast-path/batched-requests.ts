// Sends single reads and writes in the same batches as other clients' fast-path requests, for
// callers that need an outcome per request. Each request costs a promise, but still only a tenth as
// much as an unbatched request.

import { ByteReader, ByteSpan } from '../../base/bytes.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { Dot } from '../../causality/dot.ts';
import { readVector, type VersionVector } from '../../causality/version-vector.ts';
import {
  BATCHED_VALUE_BYTES_MAX,
  type Change,
  type Failure,
  type FastPathRequests,
  FastPathValue,
  type FoundCopy,
  type GetOutcome,
  type PreparedReplies,
  type Receipt,
  SMALL_PART_BYTES_MAX,
  type WriteOutcome,
  type WriteReceipt,
} from '../../protocol/request.ts';

interface PendingRequest {
  readonly expected: GetOutcome | WriteOutcome;
  readonly promise: PromiseWithResolvers<GetOutcome | WriteOutcome>;
}

/** Reusable spans for the arguments of the current request. No callee retains them. */
const keySpan = new ByteSpan();
const valueSpan = new FastPathValue();

export class BatchedRequests implements PreparedReplies {
  readonly mayForward = true;
  readonly isForwarded = false;
  /** A batch copies the value for each request, while unbatched reads of a key share its value. */
  readonly valueBytesMax = 64 * 1024;
  readonly #fastPath: FastPathRequests;
  readonly keyspace: KeyspaceNumber;
  readonly #waiting = new Map<number, PendingRequest>();
  #count = 0;
  /** The outcome of the most recent request. */
  #last: MaybePromise<GetOutcome | WriteOutcome> | undefined;

  constructor(plain: FastPathRequests, keyspace: KeyspaceNumber) {
    this.#fastPath = plain;
    this.keyspace = keyspace;
  }

  /**
   * Reads a key in a batch. Returns undefined if no batch accepts the request. Throws and rejects
   * like Coordinator.get.
   */
  get(key: Buffer): MaybePromise<GetOutcome> | undefined {
    if (key.length > SMALL_PART_BYTES_MAX) return undefined;
    keySpan.pointAt(key);
    if (!this.#fastPath.get(this.keyspace, keySpan, this)) return undefined;
    return this.#last as MaybePromise<GetOutcome>;
  }

  /**
   * Writes a value in a batch, with the default expiry unless `expiresAt` is given. Returns
   * undefined if no batch accepts the request.
   */
  put(key: Buffer, value: Buffer, expiresAt = 0): Promise<WriteOutcome> | undefined {
    if (key.length > SMALL_PART_BYTES_MAX || value.length > BATCHED_VALUE_BYTES_MAX)
      return undefined;
    keySpan.pointAt(key);
    valueSpan.pointAt(value);
    valueSpan.expiresAt = expiresAt;
    if (!this.#fastPath.put(this.keyspace, keySpan, valueSpan, this)) return undefined;
    return this.#last as Promise<WriteOutcome>;
  }

  /** Deletes a key in a batch. Returns undefined if no batch accepts the request. */
  delete(key: Buffer): Promise<WriteOutcome> | undefined {
    if (key.length > SMALL_PART_BYTES_MAX) return undefined;
    keySpan.pointAt(key);
    if (!this.#fastPath.delete(this.keyspace, keySpan, this)) return undefined;
    return this.#last as Promise<WriteOutcome>;
  }

  /** Reads in a batch, or falls back to `unbatched`. */
  getOr(key: Buffer, unbatched: () => MaybePromise<GetOutcome>): MaybePromise<GetOutcome> {
    return this.get(key) ?? unbatched();
  }

  /**
   * Applies an unconditional change in a batch, or falls back to `unbatched`. Batches support only
   * puts and deletes.
   */
  writeOr(
    key: Buffer,
    change: Change,
    unbatched: () => MaybePromise<WriteOutcome>,
  ): MaybePromise<WriteOutcome> {
    let attempt: () => Promise<WriteOutcome> | undefined;
    if (change.kind === 'delete') attempt = () => this.delete(key);
    else if (change.kind !== 'put' || change.expiresAt === 'keep' || change.expiresAt === 0) {
      return unbatched();
    } else {
      const expiresAt = change.expiresAt === 'default' ? 0 : change.expiresAt;
      attempt = () => this.put(key, change.value, expiresAt);
    }
    return attempt() ?? this.#retryAfterLoad(key, attempt, unbatched);
  }

  #retryAfterLoad<Outcome>(
    key: Buffer,
    attempt: () => MaybePromise<Outcome> | undefined,
    unbatched: () => MaybePromise<Outcome>,
  ): MaybePromise<Outcome> {
    keySpan.pointAt(key);
    const loading = this.#fastPath.load(this.keyspace, keySpan);
    return loading === undefined ? unbatched() : loading.then(() => attempt() ?? unbatched());
  }

  expectValue(copy: FoundCopy, receipt: Receipt, isFinal: boolean): number {
    return this.#expect(foundOutcome(copy, receipt), isFinal);
  }

  expectMissing(known: VersionVector | ByteSpan, receipt: Receipt, isFinal: boolean): number {
    return this.#expect(missingOutcome(known, receipt), isFinal);
  }

  expectWritten(receipt: WriteReceipt, { actor, counter }: Dot, context: ByteSpan): number {
    const dot = { actor, counter };
    const known = { dot, context: vectorOf(context), previous: undefined };
    return this.#expect({ kind: 'ok', ...known, receipt }, false);
  }

  confirm(reply: number): void {
    const { expected, promise } = this.#removePending(reply);
    promise.resolve(expected);
  }

  correct(reply: number, outcome: GetOutcome | WriteOutcome | Failure): void {
    const { promise } = this.#removePending(reply);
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

  #removePending(reply: number): PendingRequest {
    const waiting = this.#waiting.get(reply) as PendingRequest;
    this.#waiting.delete(reply);
    return waiting;
  }
}

/** Copies the result of a fast-path read that has found a value. */
export function foundOutcome(copy: FoundCopy, receipt: Receipt): GetOutcome {
  const { value, expiresAt, dot, time } = copy;
  const bytes = copy.isValueStable ? value.view() : Buffer.from(value.view());
  const found = { value: bytes, expiresAt, dot, time };
  return { kind: 'found', values: [found], context: vectorOf(copy.context), receipt };
}

export function missingOutcome(context: VersionVector | ByteSpan, receipt: Receipt): GetOutcome {
  return { kind: 'missing', context: vectorOf(context), receipt };
}

function vectorOf(context: VersionVector | ByteSpan): VersionVector {
  return context instanceof ByteSpan ? readVector(new ByteReader(context.view())) : context;
}
