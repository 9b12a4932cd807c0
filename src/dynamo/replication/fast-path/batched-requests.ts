// Sends the reads and writes of one command in the same batches as the fast-path requests of other
// clients, and reports an outcome for each key. A batched request costs no promise.
//
// A request that no batch serves goes to the coordinator. Batches limit the size of their values,
// but the coordinator does not, so only a few such reads run at once until their sizes are known.

import { ByteReader, ByteSpan } from '../../../base/bytes.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { NO_RANGES } from '../../../parts/datatypes/strings/excerpt.ts';
import type { Gate } from '../../admission/admission.ts';
import { rankOfBlindWrite } from '../../causality/rank.ts';
import { readVector } from '../../causality/vector-format.ts';
import type { VersionVector } from '../../causality/version-vector.ts';
import type { KeyList, KeyOutcome, KeyRequests } from '../../protocol/request.ts';
import {
  BATCHED_VALUE_BYTES_MAX,
  type Change,
  type FastPathRequests,
  FastPathValue,
  type FoundCopy,
  type GetOutcome,
  type GetRequest,
  type IssuedWrite,
  type PreparedReplies,
  type Receipt,
  SMALL_PART_BYTES_MAX,
  type WriteOutcome,
  type WriteReceipt,
  type WrittenPut,
} from '../../protocol/request.ts';
import { type Issuer, WAITING_CLIENT } from '../../protocol/write-guard.ts';
import { NO_VALUE, UnversionedOutcomes } from './unversioned-outcomes.ts';

/** The part of Store that runs requests. */
export interface RequestTarget {
  readonly gate: Pick<Gate, 'resumption'>;
  readonly plain: FastPathRequests;
  get(request: GetRequest): MaybePromise<GetOutcome>;
  write(request: IssuedWrite): MaybePromise<WriteOutcome>;
}

/** A command starts no further read while its unconfirmed copies have this size. */
const COPIED_BYTES_MAX = 1024 * 1024;
/** Number of unbatched reads that run at once while their values are large or of unknown size. */
const UNBATCHED_READS_MIN = 4;
/** More unbatched reads run at once if their values are expected to fit into this size. */
const UNBATCHED_BYTES_MAX = 4 * 1024 * 1024;

/** Reusable spans for the arguments of the current request. No callee retains them. */
const keySpan = new ByteSpan();
const valueSpan = new FastPathValue();

/** The number of a prepared reply is the index of its key. */
export class BatchedRequests implements KeyRequests, PreparedReplies {
  readonly mayForward = true;
  readonly isForwarded = false;
  readonly issuer: Issuer;
  /** A batch copies the value for each request, while unbatched reads of a key share its value. */
  readonly valueBytesMax = 64 * 1024;
  readonly #target: RequestTarget;
  readonly #keyspace: KeyspaceNumber;
  readonly #keys: KeyList;
  /** The outcomes that wait for confirmation, by index. A value stands for an unversioned read. */
  readonly #expected: (KeyOutcome | Buffer | undefined)[];
  readonly #unversioned: UnversionedOutcomes | undefined;
  #copiedBytes = 0;
  /** Number of requests without an outcome. */
  #openCount = 0;
  /** The request that is being offered to the fast path, and whether it needs no confirmation. */
  #index = 0;
  #isFinal = false;
  /**
   * Whether the request being offered to the fast path is the first attempt of a write. Only the
   * first attempt may wait for its key to be read from disk.
   */
  #mayWaitForKey = false;
  /** The indexes of the reads that wait for their turn at the coordinator. */
  #waitingReads: number[] | undefined;
  #unbatchedReadCount = 0;
  #unbatchedReadsMax = UNBATCHED_READS_MIN;

  constructor(target: RequestTarget, keyspace: KeyspaceNumber, keys: KeyList, issuer: Issuer) {
    this.issuer = issuer;
    this.#unversioned = keys.needsVersions ? undefined : new UnversionedOutcomes();
    this.#target = target;
    this.#keyspace = keyspace;
    this.#keys = keys;
    this.#expected = new Array(keys.count);
  }

  get isFull(): boolean {
    return this.#copiedBytes >= COPIED_BYTES_MAX;
  }

  /** The size of the copies that wait for their confirmation. */
  get copiedBytes(): number {
    return this.#copiedBytes;
  }

  get ignoresValue(): boolean {
    return this.#keys.ignoresValues === true || this.#needsOnlyVersion(this.#index);
  }

  #needsOnlyVersion(index: number): boolean {
    return this.#keys.needsOnlyVersion?.(index) === true;
  }

  get isFurtherKey(): boolean {
    return this.#openCount > 1 || this.isAdmitted;
  }

  get isAdmitted(): boolean {
    return this.#keys.isAdmitted === true;
  }

  get ranges(): KeyList['ranges'] {
    return this.#keys.ranges;
  }

  read(index: number): void {
    this.#openCount += 1;
    if (!this.#offer(index, undefined)) this.takeBack(index);
  }

  /** Reads a key through the coordinator. The outcome has a version, and is not confirmed. */
  readUnbatched(index: number): void {
    this.#openCount += 1;
    this.takeBack(index);
  }

  write(index: number, change: Change): void {
    this.#openCount += 1;
    if (!isBatchable(change)) {
      this.#runUnbatched(index, change);
      return;
    }
    this.#mayWaitForKey = true;
    const isAccepted = this.#offer(index, change);
    this.#mayWaitForKey = false;
    if (isAccepted) return;
    const { gate, plain } = this.#target;
    const waiting = gate.resumption ?? plain.load(this.#keyspace, keySpan);
    if (waiting === undefined) this.#runUnbatched(index, change);
    else void this.#writeAfter(waiting, index, change);
  }

  waitForKey(): boolean {
    return this.#mayWaitForKey;
  }

  async #writeAfter(waiting: Promise<void>, index: number, change: Change): Promise<void> {
    await waiting;
    if (!this.#offer(index, change)) this.#runUnbatched(index, change);
  }

  /** Offers a write, or without `change` a read, to the fast path. Returns false if it declines. */
  #offer(index: number, change: Change | undefined): boolean {
    keySpan.pointAt(this.#keys.keyAt(index));
    if (keySpan.length > SMALL_PART_BYTES_MAX) return false;
    this.#index = index;
    this.#isFinal = false;
    try {
      if (!this.#start(change)) return false;
    } catch (error) {
      this.correct(index, { kind: 'failed', error });
      return true;
    }
    if (this.#isFinal) this.confirm(index);
    return true;
  }

  #start(change: Change | undefined): boolean {
    const { plain } = this.#target;
    if (change === undefined) return plain.get(this.#keyspace, keySpan, this);
    if (change.kind !== 'put') return plain.delete(this.#keyspace, keySpan, this);
    valueSpan.pointAt(change.value);
    valueSpan.expiresAt = typeof change.expiresAt === 'number' ? change.expiresAt : 0;
    return plain.put(this.#keyspace, keySpan, valueSpan, this);
  }

  takeBack(index: number): void {
    (this.#waitingReads ??= []).push(index);
    this.#startWaitingReads();
  }

  tryDrop(index: number): boolean {
    if (!this.#keys.dropsDiffering?.(index)) return false;
    this.correct(index, undefined);
    return true;
  }

  rangesOf(index: number): KeyList['ranges'] {
    return this.#needsOnlyVersion(index) ? NO_RANGES : this.#keys.ranges;
  }

  #startWaitingReads(): void {
    while (this.#unbatchedReadCount < this.#unbatchedReadsMax) {
      const index = this.#waitingReads?.shift();
      if (index === undefined) return;
      if (this.#keys.isWanted(index)) this.#runUnbatched(index, undefined);
      else this.correct(index, undefined);
    }
  }

  #runUnbatched(index: number, change: Change | undefined): void {
    const keyspace = this.#keyspace;
    const key = this.#keys.keyAt(index);
    let outcome: MaybePromise<KeyOutcome>;
    try {
      if (change === undefined)
        outcome = this.#target.get({ keyspace, key, ranges: this.rangesOf(index) });
      else outcome = this.#target.write({ keyspace, key, change, issuer: this.issuer });
    } catch (error) {
      outcome = { kind: 'failed', error };
    }
    if (!(outcome instanceof Promise)) {
      this.correct(index, outcome);
      return;
    }
    if (change === undefined) this.#unbatchedReadCount += 1;
    const end = (each: KeyOutcome) => {
      this.correct(index, each);
      if (change === undefined) this.#endUnbatchedRead(valueBytesOf(each));
    };
    outcome.then(end, (error) => end({ kind: 'failed', error }));
  }

  #endUnbatchedRead(bytes: number): void {
    const fitting = Math.floor(UNBATCHED_BYTES_MAX / (bytes + 1));
    const allowed = Math.min(fitting, 2 * this.#unbatchedReadsMax);
    this.#unbatchedReadsMax = Math.max(UNBATCHED_READS_MIN, allowed);
    this.#unbatchedReadCount -= 1;
    this.#startWaitingReads();
  }

  expectValue(copy: FoundCopy, receipt: Receipt, isFinal: boolean): number {
    const value = this.ignoresValue ? NO_VALUE : stableValueOf(copy);
    this.#copiedBytes += value.length;
    if (this.#unversioned === undefined || this.#needsOnlyVersion(this.#index)) {
      return this.#expect(foundOutcome(copy, receipt, value), isFinal);
    }
    this.#unversioned.noteFound(receipt);
    return this.#expect(value, isFinal);
  }

  expectMissing(known: VersionVector | ByteSpan, receipt: Receipt, isFinal: boolean): number {
    const outcome = this.#unversioned?.missingOutcome(receipt) ?? missingOutcome(known, receipt);
    return this.#expect(outcome, isFinal);
  }

  expectWritten(receipt: WriteReceipt, written: WrittenPut, known: ByteSpan): number {
    if (this.#unversioned !== undefined) {
      return this.#expect(this.#unversioned.writtenOutcome(receipt), false);
    }
    const dot = { actor: written.actor, counter: written.counter };
    const context = vectorOf(known);
    const rank = written.time === undefined ? undefined : rankOfBlindWrite(dot, written.time);
    return this.#expect({ kind: 'ok', dot, context, previous: undefined, receipt, rank }, false);
  }

  confirm(index: number): void {
    const expected = this.#expected[index];
    const isValue = expected instanceof Uint8Array;
    this.#report(index, isValue ? this.#unversioned?.foundOutcome(expected) : expected, true);
  }

  correct(index: number, outcome: KeyOutcome | undefined): void {
    this.#report(index, outcome, false);
  }

  #report(index: number, outcome: KeyOutcome | undefined, isConfirmed: boolean): void {
    this.#copiedBytes -= valueBytesOf(this.#expected[index]);
    this.#expected[index] = undefined;
    this.#openCount -= 1;
    this.#keys.onOutcome(index, outcome, isConfirmed);
  }

  #expect(expected: KeyOutcome | Buffer, isFinal: boolean): number {
    this.#expected[this.#index] = expected;
    this.#isFinal = isFinal;
    return this.#index;
  }
}

/** Like Store.get(), but in a batch unless the request has options. */
export function getBatched(target: RequestTarget, request: GetRequest): MaybePromise<GetOutcome> {
  if ((request.r ?? request.after) !== undefined) return target.get(request);
  const single = new SingleKey(request);
  new BatchedRequests(target, request.keyspace, single, WAITING_CLIENT).read(0);
  return single.result() as MaybePromise<GetOutcome>;
}

/** Like Store.write(), but in a batch unless the request has options. */
export function writeBatched(
  target: RequestTarget,
  request: IssuedWrite,
): MaybePromise<WriteOutcome> {
  const { change, condition, context, returnPrevious, w } = request;
  const hasOptions = (condition ?? context ?? returnPrevious ?? w) !== undefined;
  if (hasOptions || !isBatchable(change)) return target.write(request);
  const single = new SingleKey(request);
  new BatchedRequests(target, request.keyspace, single, request.issuer).write(0, change);
  return single.result() as MaybePromise<WriteOutcome>;
}

/** A list of one key, whose outcome becomes the result of a call. */
class SingleKey implements KeyList {
  readonly count = 1;
  readonly needsVersions = true;
  readonly ranges: KeyList['ranges'];
  readonly #key: Buffer;
  #outcome: KeyOutcome | undefined;
  #completion: PromiseWithResolvers<KeyOutcome> | undefined;

  constructor({ key, ranges }: { key: Buffer } & Pick<KeyList, 'ranges'>) {
    this.ranges = ranges;
    this.#key = key;
  }

  keyAt(): Buffer {
    return this.#key;
  }

  isWanted(): boolean {
    return true;
  }

  onOutcome(_: number, outcome: KeyOutcome): void {
    this.#outcome = outcome;
    if (outcome.kind === 'failed') this.#completion?.reject(outcome.error);
    else this.#completion?.resolve(outcome);
  }

  /** Returns the outcome. Throws or rejects if the request has failed. */
  result(): MaybePromise<KeyOutcome> {
    if (this.#outcome?.kind === 'failed') throw this.#outcome.error;
    if (this.#outcome !== undefined) return this.#outcome;
    this.#completion = Promise.withResolvers();
    return this.#completion.promise;
  }
}

/** A batched put without an expiry gets the keyspace's default, so it cannot say "never". */
function isBatchable(change: Change): boolean {
  if (change.kind !== 'put') return change.kind === 'delete';
  const { expiresAt, value } = change;
  return expiresAt !== 'keep' && expiresAt !== 0 && value.length <= BATCHED_VALUE_BYTES_MAX;
}

function valueBytesOf(outcome: KeyOutcome | Buffer | undefined): number {
  if (outcome instanceof Uint8Array) return outcome.length;
  return outcome?.kind === 'found' ? (outcome.values[0]?.value.length ?? 0) : 0;
}

/** Copies the result of a fast-path read that has found a value. */
export function foundOutcome(
  copy: FoundCopy,
  receipt: Receipt,
  value = stableValueOf(copy),
): GetOutcome {
  const { expiresAt, dot, time } = copy;
  const found = { value, expiresAt, dot, time };
  return { kind: 'found', values: [found], context: vectorOf(copy.context), receipt };
}

export function missingOutcome(context: VersionVector | ByteSpan, receipt: Receipt) {
  return { kind: 'missing', context: vectorOf(context), receipt } as const;
}

function stableValueOf({ isValueStable, value }: FoundCopy): Buffer {
  if (isValueStable) return value.view();
  const copy = Buffer.allocUnsafe(value.length);
  value.copyTo(copy, 0);
  return copy;
}

function vectorOf(context: VersionVector | ByteSpan): VersionVector {
  if (!(context instanceof ByteSpan)) return context;
  return readVector(new ByteReader(context.bytes, context.from));
}
