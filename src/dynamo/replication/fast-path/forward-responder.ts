// Coordinates a batch of fast-path requests forwarded by another node (forwarded-batch.ts). The
// requests join the batches of this node's own clients. The reply is sent when every result is
// final.
//
// A request that the fast path declines is reported as not executed, and its sender retries it
// unbatched. If the declined request is a put, all later requests for its slot are reported as not
// executed too, because they must not overtake it. If a request is declined because its copy is on
// disk, the copies of all remaining requests are loaded concurrently, and the batch resumes at that
// request.

import { ByteSpan, ByteWriter } from '../../../base/bytes.ts';
import type { Slot } from '../../../base/ids.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { writeVector } from '../../causality/vector-format.ts';
import type { VersionVector } from '../../causality/version-vector.ts';
import { writeDot } from '../../protocol/field-codec.ts';
import { ItemReader } from '../../protocol/messages/batch-items.ts';
import {
  type Operation,
  RESULTS,
  readOperation,
  readPutItem,
} from '../../protocol/messages/forwarded-items.ts';
import type { CoordinatedMany, ItemsRequest } from '../../protocol/messages/messages.ts';
import type { LocalRequests, WrittenPut } from '../../protocol/request.ts';
import {
  type Failure,
  FastPathValue,
  type FoundCopy,
  type GetOutcome,
  type PreparedReplies,
  type Receipt,
  type WriteOutcome,
} from '../../protocol/request.ts';
import { createPeerIssuer, type Issuer } from '../../protocol/write-guard.ts';
import type { ReplicationContext } from '../replica/context.ts';

/** Maximum reply size. Reads whose values would exceed it are not executed. */
const REPLY_BYTES_MAX = 1024 * 1024;
/** Initial size of the result buffer, small enough for the Node.js buffer pool. */
const INITIAL_BUFFER_BYTES = 2048;

/** Reusable holder for the value of the current put. No request retains it. */
const putValue = new FastPathValue();

/**
 * Coordinates a forwarded batch. Throws BAD_BYTES or OVERLOADED only before executing any request.
 */
export function coordinateMany(
  local: LocalRequests,
  { admission, clock, view }: Pick<ReplicationContext, 'admission' | 'clock' | 'view'>,
  request: ItemsRequest,
): MaybePromise<CoordinatedMany> {
  const bytes = countWrittenBytes(request);
  // The requests cannot be queued, so they are admitted together. Each request then acquires its
  // own permit.
  const kind = bytes > 0 ? 'write' : 'read';
  admission.enter(kind, bytes);
  admission.leave(kind, bytes);
  const issuer = createPeerIssuer(clock.monotonicMs());
  return executeAll(local, request, new ForwardedResults(issuer, view.ranksWrites === true));
}

function executeAll(
  local: LocalRequests,
  { keyspace, items }: ItemsRequest,
  results: ForwardedResults,
): MaybePromise<CoordinatedMany> {
  let blocked: Set<Slot> | undefined;
  const executeFrom = (reader: ItemReader, mayLoad: boolean): MaybePromise<CoordinatedMany> => {
    while (reader.next()) {
      const { key, value } = reader;
      const operation = readOperation(value);
      if (operation !== undefined && !blocked?.has(key.slot)) {
        if (execute(local, operation, reader, results)) continue;
        if (mayLoad && local.load(key) !== undefined) {
          // Copy the remaining items, because the frame buffer is reused during the wait.
          const rest = Buffer.from(reader.fromCurrent());
          const loading = loadAll(local, new ItemReader(keyspace, rest));
          return loading.then(() => executeFrom(new ItemReader(keyspace, rest), false));
        }
      }
      results.addNotExecuted();
      if (operation !== 'get') (blocked ??= new Set()).add(key.slot);
    }
    return results.whenFinal();
  };
  return executeFrom(new ItemReader(keyspace, items), true);
}

function loadAll(local: LocalRequests, reader: ItemReader): Promise<unknown> {
  const loads = [];
  while (reader.next()) loads.push(local.load(reader.key));
  return Promise.all(loads);
}

/** Returns the total size of the batch's write items. Throws BAD_BYTES. */
function countWrittenBytes({ keyspace, items }: ItemsRequest): number {
  const reader = new ItemReader(keyspace, items);
  let bytes = 0;
  while (reader.next()) if (readOperation(reader.value) !== 'get') bytes += reader.value.length;
  return bytes;
}

function execute(
  local: LocalRequests,
  operation: Operation,
  { key, value }: ItemReader,
  results: ForwardedResults,
): boolean {
  const previousCount = results.count;
  try {
    if (operation === 'get') return local.get(key, results);
    return local.put(key, readPutItem(value, putValue), results);
  } catch (error) {
    if (results.count !== previousCount) throw error;
    // The write may fail, for example because the disk is full. The sender retries the request
    // unbatched and then receives the error.
    return false;
  }
}

/**
 * Collects the results of one forwarded batch. Each result is numbered by the index of its item.
 */
class ForwardedResults implements PreparedReplies {
  readonly mayForward = false;
  readonly isForwarded = true;
  readonly issuer: Issuer;
  count = 0;
  readonly #reportsTimes: boolean;
  readonly #results = new ByteWriter(INITIAL_BUFFER_BYTES);
  readonly #receipts: Receipt[] = [];
  /** Whether each request is a write, by item index. */
  readonly #isWrite: boolean[] = [];
  readonly #corrected: number[] = [];
  readonly #corrections: (GetOutcome | WriteOutcome | undefined)[] = [];
  #correctedBytes = 0;
  #pendingCount = 0;
  #resolve: ((reply: CoordinatedMany) => void) | undefined;

  constructor(issuer: Issuer, reportsTimes: boolean) {
    this.issuer = issuer;
    this.#reportsTimes = reportsTimes;
  }

  get valueBytesMax(): number {
    return REPLY_BYTES_MAX - this.#results.length - this.#correctedBytes;
  }

  addNotExecuted(): void {
    this.#results.u8(RESULTS.notExecuted);
    this.#isWrite[this.count++] = false;
  }

  expectValue(found: FoundCopy, receipt: Receipt, isFinal: boolean): number {
    const w = this.#results;
    const number = this.#begin(RESULTS.found, receipt, found.context, isFinal);
    w.varint(found.expiresAt);
    writeDot(w, found.dot);
    w.varint(found.time);
    w.varint(found.value.length);
    appendSpan(w, found.value);
    return number;
  }

  expectMissing(context: VersionVector | ByteSpan, receipt: Receipt, isFinal: boolean): number {
    return this.#begin(RESULTS.missing, receipt, context, isFinal);
  }

  expectWritten(receipt: Receipt, put: WrittenPut, context: ByteSpan): number {
    const time = this.#reportsTimes ? put.time : undefined;
    const result = time === undefined ? RESULTS.written : RESULTS.writtenAt;
    const number = this.#begin(result, receipt, context, false);
    writeDot(this.#results, put);
    if (time !== undefined) this.#results.varint(time);
    return number;
  }

  confirm(): void {
    this.#pendingCount -= 1;
    if (this.#pendingCount === 0) this.#resolve?.(this.#reply());
  }

  correct(reply: number, outcome: GetOutcome | WriteOutcome | Failure): void {
    this.#corrected.push(reply);
    this.#corrections.push(this.#correctionOf(reply, outcome));
    this.confirm();
  }

  /** Returns the reply once every result is final. Call this after the last request. */
  whenFinal(): MaybePromise<CoordinatedMany> {
    if (this.#pendingCount === 0) return this.#reply();
    return new Promise((resolve) => {
      this.#resolve = resolve;
    });
  }

  #correctionOf(reply: number, outcome: GetOutcome | WriteOutcome | Failure) {
    if (outcome.kind === 'failed') {
      // The write is already in the local commit log, so it must not be retried.
      const unknown = { kind: 'indeterminate', got: 0, needed: 1 } as const;
      return this.#isWrite[reply] ? unknown : undefined;
    }
    if (outcome.kind !== 'found') return outcome;
    const bytes = outcome.values.reduce((sum, { value }) => sum + value.length, 0);
    if (bytes > this.valueBytesMax) return undefined;
    this.#correctedBytes += bytes;
    return outcome;
  }

  #begin(
    result: number,
    receipt: Receipt,
    context: VersionVector | ByteSpan,
    isFinal: boolean,
  ): number {
    const w = this.#results;
    const known = this.#receipts.indexOf(receipt);
    w.u8(result);
    w.varint(known < 0 ? this.#receipts.push(receipt) - 1 : known);
    if (context instanceof ByteSpan) appendSpan(w, context);
    else writeVector(w, context);
    if (!isFinal) this.#pendingCount += 1;
    this.#isWrite[this.count] = result === RESULTS.written || result === RESULTS.writtenAt;
    return this.count++;
  }

  #reply(): CoordinatedMany {
    return {
      kind: 'coordinated-many',
      receipts: this.#receipts,
      results: this.#results.view(),
      corrected: this.#corrected,
      corrections: this.#corrections,
    };
  }
}

function appendSpan(w: ByteWriter, span: ByteSpan): void {
  w.advanceTo(span.copyTo(w.reserve(span.length), w.length));
}
