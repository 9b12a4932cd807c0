// Admission control keeps a node responsive when clients send more requests than it can handle.
// Each client request holds a permit. The number of permits adapts to the concurrency that keeps
// the node busy (ConcurrencyLimit).
//
//   permits in use           0 ──────── limit ──────────────────── 2 × limit
//   on a connection          admitted  │ waits, is rejected if that takes too long
//   forwarded, or over HTTP  admitted  │ admitted: it cannot wait  │ rejected
//
// A waiting request costs only its bytes, so a burst from a client is served in order. A request
// that has waited too long is rejected before any work is done for it, which costs little more than
// parsing it. Admitted requests therefore complete in time, and the rest fail fast.
//
// Scans may use 60 % of the 2 × limit permits, replica comparisons 70 % and reads 80 %. Writes may
// use all permits, because a read is safe to retry. But writes that wait for the disk hold their
// permits for long, so reads have a reserve that does not depend on other requests.
//
// Internal requests that another node sends for a client request that it has admitted are not
// rejected here, and gossip needs no permit. Background work slows down while requests are being
// rejected (background-budget.ts).
//
// A write can succeed through other replicas before the local commit log has synced it. It then
// holds no permit, but still takes memory. So while that log is behind, only a small allowance of
// unsynced writes is admitted. The writes of other nodes can keep the log behind, and without the
// allowance they would shut out the clients of this node.
//
// While a snapshot of the cluster is being taken, writes wait as if no permit were free, but are
// never rejected for it (snapshot/take-snapshot.ts).

import { assert } from '../../base/assert.ts';
import { KvorumError } from '../../base/errors.ts';
import type { Clock } from '../../base/host/host.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { type EditName, evaluateEdit } from '../../parts/datatypes/strings/edit.ts';
import type { Engine } from '../../parts/storage/engine.ts';
import type { WriteRequest } from '../protocol/request.ts';
import { LatencyQuantile } from './latency-quantile.ts';
import { PauseDetector } from './pause-detector.ts';

export type RequestClass = 'write' | 'read' | 'comparison' | 'scan';

/** Fraction of the permits that each request class may use. */
const SHARES: Readonly<Record<RequestClass, number>> = {
  write: 1,
  read: 0.8,
  comparison: 0.7,
  scan: 0.6,
};
/**
 * Reads are admitted until they hold this fraction of the permits themselves, even beyond the
 * limit. If both reads and writes overload the node, each class therefore gets half.
 */
const READ_RESERVE = 0.5;
/**
 * Fraction of a permit that a batched request holds, because it costs a fraction of the work and
 * memory of an unbatched request. The value is a power of two, so that sums are exact.
 */
const BATCHED_PERMIT = 1 / 8;
/**
 * After a batch that took longer than this threshold, each batched request counts as a whole permit
 * until there has been no slow batch and no rejection for COOLDOWN_MS. Otherwise many connections
 * with small batches would queue for seconds without exhausting the permits.
 */
const SLOW_BATCH_MS = 250;
/** Number of permits for requests that cannot wait, as a multiple of the limit. */
const HARD_LIMIT_FACTOR = 2;
/** No further write is admitted while writes with this many bytes of values are in flight. */
const BYTES_MAX = 64 * 1024 * 1024;
/** Maximum memory of the unsynced writes that are admitted while the commit log is behind. */
const UNSYNCED_BYTES_MAX = 512 * 1024;
/** Memory of an unsynced write in addition to its value. */
const WRITE_BYTES = 1_024;
/** How long the node counts as overloaded after a rejection. */
const COOLDOWN_MS = 1_000;

/** The admission control interface that the servers use. */
export interface Gate {
  /** Defined while no command may start, because the node is resuming from a pause. */
  readonly resumption?: Promise<void> | undefined;
  /** See PauseDetector.pausedMs. */
  readonly pausedMs?: number | undefined;
  /** Whether flushes are behind. If so, a connection should run one write at a time. */
  readonly isBacklogged: boolean;
  /** Whether less than half of the permits are in use, so that one client may take many. */
  readonly hasSparePermits?: boolean;
  /** Defined while writes pause for a snapshot, and resolves when they resume. */
  readonly writePause?: Promise<void> | undefined;
  /**
   * The monotonic time at which the last `writePause` ended. Time spent waiting before then does
   * not count as overload.
   */
  readonly resumedMs?: number;
  /**
   * Whether no permit is free for this request class. If so, requests that can wait should wait.
   */
  isFull(kind: 'read' | 'write'): boolean;
  /**
   * Returns the error for a request that may have waited too long, or undefined if it can still be
   * admitted.
   */
  refusal(kind: 'read' | 'write'): KvorumError | undefined;
  /**
   * Calls `callback` once, when a permit becomes free. A later call replaces the earlier callback.
   */
  whenFree(callback: () => void): void;
}

/**
 * All rejections share this error, because capturing a stack trace for each would cost time under
 * overload.
 */
const OVERLOADED = new KvorumError(
  'OVERLOADED',
  'this node is overloaded and is rejecting requests of this kind',
  'Nothing was done. Retry in 100 ms, and reduce concurrency if the error persists.',
);

/**
 * Requests that began within this margin before a point in time count as later requests, because a
 * start time computed from a duration is not exact.
 */
const SAME_MOMENT_MS = 0.001;

type WatchedEngine = Pick<
  Engine,
  'isBacklogged' | 'isSyncBehind' | 'lastSequence' | 'durableSequence' | 'whenDurable'
>;

export class Admission implements Gate {
  /** Number of rejected requests per class. */
  readonly refused: Record<RequestClass, number> = { write: 0, read: 0, comparison: 0, scan: 0 };
  /** Number of reads and writes that were rejected with OVERLOADED. */
  refusedForLoad = 0;
  readonly pauses: PauseDetector;
  resumedMs = Number.NEGATIVE_INFINITY;
  #writePause: PromiseWithResolvers<void> | undefined;
  readonly #clock: Clock;
  readonly #engine: WatchedEngine | undefined;
  readonly #limit = new ConcurrencyLimit();
  /** Number of permits in use. */
  #inFlight = 0;
  /**
   * Number of batched requests, and the fraction of a permit that each holds beyond BATCHED_PERMIT.
   */
  #batched = 0;
  /** The parts of #inFlight and #batched that belong to reads. */
  #readsInFlight = 0;
  #batchedReads = 0;
  #extraPermitFraction = 0;
  #slowBatchMs = Number.NEGATIVE_INFINITY;
  #bytes = 0;
  #refusedMs = Number.NEGATIVE_INFINITY;
  #onFree: (() => void) | undefined;
  #isAwaitingSync = false;
  /** The part of UNSYNCED_BYTES_MAX that is in use. */
  #unsyncedBytes = 0;
  /** Permits held by requests that began before the last call of countEarlier(). */
  #earlier = 0;
  #earlierMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, engine?: WatchedEngine) {
    this.#clock = clock;
    this.#engine = engine;
    this.pauses = new PauseDetector(clock);
  }

  get isBacklogged(): boolean {
    return this.#engine?.isBacklogged === true;
  }

  get hasSparePermits(): boolean {
    return this.#load < this.#limit.value / 2;
  }

  /** Number of requests in flight. Eight batched requests count as one. */
  get inFlight(): number {
    return Math.ceil(this.#inFlight);
  }

  /** Size of the values of the writes in flight. */
  get inFlightBytes(): number {
    return this.#bytes;
  }

  /**
   * Marks the requests that are currently in flight. `hasEarlier` stays true until they have all
   * finished.
   */
  countEarlier(): void {
    this.#earlier = this.#inFlight;
    this.#earlierMs = this.#clock.monotonicMs() - SAME_MOMENT_MS;
  }

  get hasEarlier(): boolean {
    return this.#earlier > 0;
  }

  #leaveEarlier(permits: number, startMs: number): void {
    if (startMs < this.#earlierMs) this.#earlier -= permits;
  }

  get limit(): number {
    return this.#limit.steady;
  }

  get writePause(): Promise<void> | undefined {
    return this.#writePause?.promise;
  }

  pauseWrites(): void {
    assert(this.#writePause === undefined, 'pauses do not overlap');
    this.#writePause = Promise.withResolvers();
  }

  resumeWrites(): void {
    this.#writePause?.resolve();
    this.#writePause = undefined;
    this.resumedMs = this.#clock.monotonicMs();
    this.#notifyIfFree();
  }

  /** A request that `cannotWait` is tested against the hard limit. */
  isFull(kind: 'read' | 'write', cannotWait = false): boolean {
    if (kind === 'write' && this.#writePause !== undefined) return true;
    return this.#lacksPermit(kind, cannotWait ? HARD_LIMIT_FACTOR : 1);
  }

  #lacksPermit(kind: 'read' | 'write', limitFactor = 1): boolean {
    const limit = this.#limit.value * limitFactor;
    const isShareUsed = this.#load >= limit * SHARES[kind];
    if (kind === 'read') return isShareUsed && this.#readLoad >= limit * READ_RESERVE;
    return isShareUsed || this.#bytes >= BYTES_MAX || this.#isSyncBehind();
  }

  /**
   * Whether the commit log is behind and UNSYNCED_BYTES_MAX is used up. If so, waiting requests are
   * notified after the next sync, as if a permit had become free.
   */
  #isSyncBehind(): boolean {
    const engine = this.#engine;
    if (this.#unsyncedBytes < UNSYNCED_BYTES_MAX || !engine?.isSyncBehind) return false;
    if (this.#isAwaitingSync) return true;
    this.#isAwaitingSync = true;
    const onSync = () => {
      this.#isAwaitingSync = false;
      this.#notifyIfFree();
    };
    engine.whenDurable(engine.durableSequence() + 1).then(onSync, onSync);
    return true;
  }

  /**
   * If the commit log is behind, counts a write against UNSYNCED_BYTES_MAX until the current
   * backlog is synced.
   */
  #countUnsynced(bytes: number): void {
    const engine = this.#engine;
    if (!engine?.isSyncBehind) return;
    this.#unsyncedBytes += WRITE_BYTES + bytes;
    const release = () => {
      this.#unsyncedBytes -= WRITE_BYTES + bytes;
      this.#notifyIfFree();
    };
    engine.whenDurable(engine.lastSequence()).then(release, release);
  }

  get #load(): number {
    return this.#inFlight + this.#batched * this.#extraPermitFraction;
  }

  get #readLoad(): number {
    return this.#readsInFlight + this.#batchedReads * this.#extraPermitFraction;
  }

  #addPermits(kind: RequestClass, permits: number): void {
    this.#inFlight += permits;
    if (kind === 'read') this.#readsInFlight += permits;
  }

  #addBatched(kind: RequestClass, count: number): void {
    this.#addPermits(kind, count * BATCHED_PERMIT);
    this.#batched += count;
    if (kind === 'read') this.#batchedReads += count;
  }

  /** Reads that pass a queue of writes are not measured, because they would hide that queue. */
  #recordLatency(kind: RequestClass, tookMs: number, nowMs: number): void {
    const load = this.#load;
    if (kind === 'read' && this.#readLoad < load * READ_RESERVE) return;
    this.#limit.recordLatency(tookMs, load, nowMs);
  }

  get resumption(): Promise<void> | undefined {
    return this.pauses.resumption;
  }

  get pausedMs(): number | undefined {
    return this.pauses.pausedMs;
  }

  get isRejecting(): boolean {
    return this.#clock.monotonicMs() - this.#refusedMs < COOLDOWN_MS;
  }

  /**
   * Acquires a permit, which leave() or recordCompletion() releases. `bytes` is the size of the
   * value that the request carries. Throws OVERLOADED.
   */
  enter(kind: RequestClass, bytes: number): void {
    this.checkHardLimit(kind, bytes);
    this.#addPermits(kind, 1);
    this.#bytes += bytes;
    if (kind === 'write') this.#countUnsynced(bytes);
  }

  /** Throws OVERLOADED if even a command that has already started must be rejected. */
  checkHardLimit(kind: RequestClass, bytes: number): void {
    const permits = HARD_LIMIT_FACTOR * this.#limit.steady;
    const isReserved = kind === 'read' && this.#readsInFlight < permits * READ_RESERVE;
    const isShareUsed = !isReserved && this.#inFlight >= permits * SHARES[kind];
    const isTooMuch = bytes > 0 && this.#bytes >= BYTES_MAX;
    if (isShareUsed || isTooMuch) throw this.#recordRejection(kind);
  }

  /** Releases a permit. The arguments must be the arguments of enter(). */
  leave(kind: RequestClass, bytes: number): void {
    this.#addPermits(kind, -1);
    this.#bytes -= bytes;
    this.#notifyIfFree();
  }

  #notifyIfFree(): void {
    if (this.#onFree === undefined || (this.isFull('write') && this.isFull('read'))) return;
    const callBack = this.#onFree;
    this.#onFree = undefined;
    callBack();
  }

  refusal(kind: 'read' | 'write'): KvorumError | undefined {
    return this.#lacksPermit(kind) ? this.#recordRejection(kind) : undefined;
  }

  whenFree(callback: () => void): void {
    this.#onFree = callback;
  }

  /**
   * Releases the permit of a request that waited for a disk or another node, and records its
   * latency.
   */
  recordCompletion(kind: RequestClass, bytes: number, tookMs: number, nowMs: number): void {
    this.#recordLatency(kind, tookMs, nowMs);
    this.#leaveEarlier(1, nowMs - tookMs);
    this.leave(kind, bytes);
  }

  /** Admits a request to a batch. Call it only if isFull() is false, or after checkHardLimit(). */
  enterBatch(kind: RequestClass, bytes: number): void {
    this.#addBatched(kind, 1);
    this.#bytes += bytes;
    if (kind === 'write') this.#countUnsynced(bytes);
  }

  /**
   * Releases the permits of `count` batched requests that carried `bytes` in total. Up to `farMs`
   * of their time may have passed on long links, which is no sign of a queue on this node.
   */
  leaveBatch(
    kind: RequestClass,
    count: number,
    bytes: number,
    tookMs: number,
    nowMs: number,
    farMs = 0,
  ): void {
    if (tookMs > SLOW_BATCH_MS + farMs) this.#slowBatchMs = nowMs;
    const isCooledDown = nowMs - Math.max(this.#slowBatchMs, this.#refusedMs) >= COOLDOWN_MS;
    this.#extraPermitFraction = isCooledDown ? 0 : 1 - BATCHED_PERMIT;
    this.#recordLatency(kind, tookMs, nowMs);
    this.#addBatched(kind, -count);
    this.#leaveEarlier(count * BATCHED_PERMIT, nowMs - tookMs);
    this.#bytes -= bytes;
    this.#notifyIfFree();
  }

  /** Runs `work` while holding a permit. Throws OVERLOADED, or any error that `work` throws. */
  run<T>(kind: RequestClass, bytes: number, work: () => MaybePromise<T>): MaybePromise<T> {
    this.enter(kind, bytes);
    let result: MaybePromise<T> | undefined;
    try {
      result = work();
    } finally {
      if (!(result instanceof Promise)) this.leave(kind, bytes);
    }
    if (!(result instanceof Promise)) return result;
    const startMs = this.#clock.monotonicMs();
    return result.finally(() => {
      this.#leaveEarlier(1, startMs);
      this.leave(kind, bytes);
    });
  }

  #recordRejection(kind: RequestClass): KvorumError {
    this.refused[kind] += 1;
    if (kind === 'read' || kind === 'write') this.refusedForLoad += 1;
    this.#refusedMs = this.#clock.monotonicMs();
    return OVERLOADED;
  }
}

/**
 * Upper bound of the concurrency limit. It allows 12,000 requests per second at a round-trip time
 * of a third of a second.
 */
export const IN_FLIGHT_MAX = 4_096;
/**
 * Lower bound of the concurrency limit. This many requests form good batches, yet the queue stays
 * short even if each is slow.
 */
export const IN_FLIGHT_MIN = 256;
const IN_FLIGHT_INITIAL = 512;

const INTERVAL_MS = 100;
/** Tolerated queueing time: batches need a queue, and garbage collections cause one. */
const SLACK_MS = 40;
const SHRINK_FACTOR = 0.8;
const GROWTH_FACTOR = 1.05;
/** A probe of the baseline latency begins after all permits have been in use for this long. */
const PROBE_AFTER_MS = 10_000;
/** Duration of a probe, in intervals. */
const PROBE_INTERVALS = 5;
/**
 * Number of initial probe intervals that are not measured, because earlier requests must finish
 * first.
 */
const DRAIN_INTERVALS = 2;
/** The concurrency limit while the baseline latency is being probed. */
const PROBE_LIMIT = 64;

/**
 * Adapts the concurrency limit of this node to the number of requests that keeps it busy.
 * Additional requests would only queue inside the node and use memory. At four times that number,
 * the node spends half of its time on the excess.
 *
 * The lowest median latency seen so far is the baseline that the node, its disk and its peers need,
 * whether that is a millisecond or a round trip around the world. If all permits are in use and the
 * median exceeds twice the baseline, the excess is queueing time, and the limit is set 20 % below
 * the number of requests in flight. Otherwise the limit grows (additive increase: Chiu and Jain
 * 1989; the excess over the shortest round trip as the sign of a queue: Brakmo and Peterson: "TCP
 * Vegas", SIGCOMM 1994). The baseline changes over time, and a queue hides the change. After ten
 * seconds with all permits in use, a short probe therefore admits very few requests and measures
 * the baseline again (as BBR does: Cardwell et al., ACM Queue 2016).
 *
 * Two other signals were measured and rejected. Timer lag shows how far the event loop is behind,
 * but on a machine with other work, admitting fewer requests does not reduce the lag. The minimum
 * latency per interval (CoDel) requires a FIFO queue, and some requests always take a shorter path.
 * The median also ignores the few requests that wait for a dead replica until their deadline.
 */
export class ConcurrencyLimit {
  #median = new LatencyQuantile(0.5);
  #limit = IN_FLIGHT_INITIAL;
  /** The lowest median latency since the last probe, in milliseconds. */
  #minMedianMs = Number.POSITIVE_INFINITY;
  /** Monotonic time since which all permits have been in use without a probe. */
  #fullSinceMs = 0;
  /** Number of intervals left in the current probe, or 0 if no probe is running. */
  #probeIntervalsLeft = 0;
  #limitAfterProbe = 0;
  #peakInFlight = 0;
  #endsMs = Number.NEGATIVE_INFINITY;

  get value(): number {
    return this.#limit;
  }

  /**
   * The concurrency limit, ignoring any running probe. It applies to requests that cannot wait for
   * the probe to end.
   */
  get steady(): number {
    return this.#probeIntervalsLeft > 0 ? this.#limitAfterProbe : this.#limit;
  }

  /** Records the latency of a finished request that had to wait for a disk or another node. */
  recordLatency(tookMs: number, inFlight: number, nowMs: number): void {
    this.#median.add(tookMs);
    if (inFlight > this.#peakInFlight) this.#peakInFlight = inFlight;
    const medianMs = this.#median.ms;
    if (medianMs !== undefined && nowMs >= this.#endsMs) this.#adapt(medianMs, nowMs);
  }

  #adapt(medianMs: number, nowMs: number): void {
    const wasFull = this.#peakInFlight >= this.#limit;
    const busy = Math.min(this.#limit, this.#peakInFlight);
    this.#endsMs = nowMs + INTERVAL_MS;
    this.#peakInFlight = 0;
    if (this.#probeIntervalsLeft > 0) {
      this.#probe(medianMs, nowMs);
      return;
    }
    this.#minMedianMs = Math.min(medianMs, this.#minMedianMs);
    if (!wasFull) {
      this.#fullSinceMs = nowMs;
      return;
    }
    if (medianMs <= 2 * this.#minMedianMs + SLACK_MS) {
      this.#limit = Math.min(IN_FLIGHT_MAX, Math.ceil(this.#limit * GROWTH_FACTOR));
    } else {
      this.#limit = Math.max(IN_FLIGHT_MIN, Math.floor(busy * SHRINK_FACTOR));
    }
    if (nowMs - this.#fullSinceMs >= PROBE_AFTER_MS) this.#beginProbe();
  }

  #beginProbe(): void {
    this.#probeIntervalsLeft = PROBE_INTERVALS;
    this.#limitAfterProbe = this.#limit;
    this.#limit = PROBE_LIMIT;
  }

  #probe(medianMs: number, nowMs: number): void {
    this.#probeIntervalsLeft -= 1;
    if (this.#probeIntervalsLeft === PROBE_INTERVALS - DRAIN_INTERVALS)
      this.#median = new LatencyQuantile(0.5);
    if (this.#probeIntervalsLeft > 0) return;
    this.#minMedianMs = medianMs;
    this.#limit = this.#limitAfterProbe;
    this.#fullSinceMs = nowMs;
  }
}

/** Assumed throughput of a slow disk or link, in bytes per millisecond. */
const BYTES_PER_MS = 2 * 1024;

/**
 * With a large offset, these read-modify-write operations create a value of megabytes from a
 * request of a few bytes.
 */
const OFFSET_EDITS: readonly EditName[] = ['set-range', 'set-bit', 'bit-field'];

/** Returns the extra timeout for a write with a large value, in milliseconds. */
export function extraMs(request: WriteRequest): number {
  return transferMs(valueBytesOf(request));
}

/** Returns the time that the slowest link or disk may take for so many bytes, in milliseconds. */
export function transferMs(bytes: number): number {
  return Math.floor(bytes / BYTES_PER_MS);
}

/** Size of the value, or part of one, that the write carries. */
export function carriedBytesOf({ change }: WriteRequest): number {
  if (change.kind === 'put') return change.value.length;
  if (change.kind !== 'edit') return 0;
  return change.words.reduce((sum, word) => sum + word.length, 0);
}

/** Size of the value, or part of one, that the write carries or is sure to create. */
export function valueBytesOf(request: WriteRequest): number {
  const { change } = request;
  const carried = carriedBytesOf(request);
  if (change.kind !== 'edit' || !OFFSET_EDITS.includes(change.name)) return carried;
  return Math.max(carried, evaluateEdit(change, undefined).next?.length ?? 0);
}
