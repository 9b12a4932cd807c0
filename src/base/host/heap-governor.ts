// Bounds the garbage of a thread, so that resident memory follows `--memory`. By itself, V8 sizes
// its heap for the machine and hardly counts buffers, whose bytes are outside the heap:
//
//                                       V8 alone     main thread    job thread
//   young generation                    64 MiB       16 MiB         4 MiB
//   dead buffers that are still young   64 MiB       12 MiB         4 MiB
//   old garbage, buffers included       140 MiB      24 MiB         8 MiB
//
// With enough `--memory`, the main thread gets 2, 4 or 8 times these sizes while its traffic is
// heavy, and the budget pays for the difference. A command lives until its commit, so under
// pipelines much of a small young generation survives a collection and must be copied.
//
// malloc keeps most of the memory that was once in use, so these peaks add up. The governor can
// only stop the young generation from growing. Loading the modules would leave it at up to 64 MiB
// for as long as the node is busy, so a node stops its growth before it loads them.
//
// The process starts with the flags of bin/start-settings.js. Without them there is no gc(), so the
// governor can only start markings, and the node takes more memory and processor time.
//
// The governor lets its markings finish by themselves, unless the garbage exceeds its bounds. Any
// call of gc(), even for the young generation, makes V8 mark the rest in one long pause. V8 then
// also drops the hidden classes that have no instance at that moment, and with them the optimized
// code of the requests. The shrinker needs no such care, because the thread is idle.

import { randomInt } from 'node:crypto';
import { constants, PerformanceObserver } from 'node:perf_hooks';
import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8';
import { getEnvironmentData, setEnvironmentData } from 'node:worker_threads';
import { HeapShrinker, startMarking } from './heap-shrinker.ts';

const MIB = 1024 * 1024;

/**
 * Number of heap checks while traffic fills the allowance for young buffers. A check takes 2 µs, a
 * small fraction of the work for the bytes in between.
 */
const CHECKS_PER_ALLOWANCE = 48;
/** Interval of the timer that catches garbage that no socket or file traffic accounts for. */
const CHECK_INTERVAL_MS = 100;
/** The job thread is mostly idle, and nearly all of its garbage comes from files. */
const JOB_CHECK_INTERVAL_MS = 1_000;

/** The fraction of `--memory` that a larger heap may take. */
const HEAP_SHARE_MAX = 1 / 6;
/** The factors by which the heap may grow. V8 doubles a semi-space, up to 64 MiB. */
const HEAP_FACTORS = [8, 4, 2];
/** Traffic is heavy if it has reached this many bytes, about 3,000 small requests, in a second. */
const HEAVY_BYTES_PER_SECOND = MIB;
/** After heavy traffic, old garbage keeps its larger allowance for this long. */
const LULL_MS_MAX = 10_000;
/**
 * Marking starts at a random percentage of the old-garbage allowance, no lower than this, because
 * replicas produce garbage at the same rate and would otherwise pause together.
 */
const MARKING_PERCENT_MIN = 75;
/**
 * Minimum interval between markings. One takes about 25 ms of CPU time, and large values can fill
 * the allowance faster.
 */
const MARKING_INTERVAL_MS = 150;
/** The governor waits this long for a marking, which may be starved or may not have started. */
const MARKING_MS_MAX = 3_000;
/**
 * Marking runs on other threads, which a busy machine may starve. At this multiple of the allowance
 * the thread stops to finish it.
 */
const OVERDUE_FACTOR = 2;

/** The key under which further threads learn that the main thread has a governor. */
const IS_GOVERNED = 'kvorum: the heap is governed';

interface Policy {
  /** Size of a semi-space, which is half of the young generation. */
  readonly semiSpaceBytes: number;
  /** Growth of buffers after which the young generation is collected. */
  readonly youngBytes: number;
  /** Growth of old objects and buffers after which the whole heap is collected. */
  readonly oldBytes: number;
  /** Whether requests would wait for a pause of this thread. */
  readonly servesRequests: boolean;
}

const MAIN_THREAD: Policy = {
  semiSpaceBytes: 8 * MIB,
  youngBytes: 12 * MIB,
  oldBytes: 24 * MIB,
  servesRequests: true,
};
/**
 * A small node keeps its memtables and its cache full, so they leave no room for peaks of garbage.
 * It collects twice as often.
 */
const SMALL_NODE: Policy = { ...MAIN_THREAD, youngBytes: 6 * MIB, oldBytes: 12 * MIB };
const SMALL_NODE_BYTES = 128 * MIB;
const JOB_THREAD: Policy = {
  semiSpaceBytes: 2 * MIB,
  youngBytes: 4 * MIB,
  oldBytes: 8 * MIB,
  servesRequests: false,
};

let governor: HeapGovernor | undefined;
let uncheckedBytes = 0;
let mayYoungGrow = true;

/**
 * Sets the only flag of V8 that changes while a node runs. `--max-semi-space-size` cannot replace
 * it, because that size follows neither the traffic nor the resource limits of other threads.
 *
 * The change is safe. In V8 14.6, only Heap::ExpandNewSpaceSize() acts on the factor. It reads
 * that integer once, during a pause, and grows the space if the product exceeds the present size.
 * Nothing else is derived from the factor, and both values are valid for any thread at any time.
 */
function allowYoungGrowth(mayGrow: boolean): void {
  if (mayGrow === mayYoungGrow) return;
  mayYoungGrow = mayGrow;
  setFlagsFromString(`--semi-space-growth-factor=${mayGrow ? 2 : 1}`);
}

/** Keeps the young generation at its present size until governMainHeap() takes over. */
export function pauseYoungGrowth(): void {
  allowYoungGrowth(false);
}

/** Starts the governor. Call it once on the main thread of a node, before other threads start. */
export function governMainHeap(memoryBytes = SMALL_NODE_BYTES): void {
  setEnvironmentData(IS_GOVERNED, true);
  governor ??= new HeapGovernor(choosePolicy(memoryBytes));
}

/** Whether the process has started with the flags of bin/start-settings.js. */
export function hasHeapFlags(): boolean {
  return globalThis.gc !== undefined;
}

/** Returns the part of `--memory` that the heap of the main thread takes. */
export function chargedHeapBytes(memoryBytes = SMALL_NODE_BYTES): number {
  return Math.max(0, garbageBytesOf(choosePolicy(memoryBytes)) - garbageBytesOf(MAIN_THREAD));
}

function choosePolicy(memoryBytes: number): Policy {
  if (memoryBytes < SMALL_NODE_BYTES) return SMALL_NODE;
  const factorMax = 1 + (HEAP_SHARE_MAX * memoryBytes) / garbageBytesOf(MAIN_THREAD);
  const factor = HEAP_FACTORS.find((each) => each <= factorMax) ?? 1;
  return {
    semiSpaceBytes: factor * MAIN_THREAD.semiSpaceBytes,
    youngBytes: factor * MAIN_THREAD.youngBytes,
    oldBytes: factor * MAIN_THREAD.oldBytes,
    servesRequests: true,
  };
}

function garbageBytesOf({ oldBytes, semiSpaceBytes, youngBytes }: Policy): number {
  return 2 * semiSpaceBytes + youngBytes + oldBytes;
}

/** Begins to shrink the heap of a governed thread, and postpones its next shrinking. */
export function shrinkHeap(): void {
  governor?.shrinker.shrink();
}

/** Starts a marking on a governed thread, unless a marking is recent. Optimized code is kept. */
export function collectGarbage(): void {
  governor?.startMarking();
}

/** Starts the governor on the background job thread. It has no effect without governMainHeap(). */
export function governJobHeap(): void {
  if (getEnvironmentData(IS_GOVERNED)) governor ??= new HeapGovernor(JOB_THREAD);
}

/**
 * Reports bytes that pass through a socket or a file, which is where buffers come from. A timer
 * would not be enough, because one event-loop tick can allocate a hundred megabytes.
 */
export function noteTraffic(bytes: number): void {
  if (governor === undefined) return;
  governor.shrinker.noteOperation();
  uncheckedBytes += bytes;
  if (uncheckedBytes >= governor.checkBytes) governor.check();
}

class HeapGovernor {
  /** The bytes of socket and file traffic after which the heap is checked again. */
  readonly checkBytes: number;
  readonly shrinker = HeapShrinker.start();
  readonly #policy: Policy;
  /** The policy for light traffic. It sizes the young generation and says when marking starts. */
  readonly #lightPolicy: Policy;
  // V8 also collects on its own, so the three fields below are the lowest sizes seen since a
  // collection.
  /** Bytes of buffers that survived the last collection. */
  #survivingBytes = Number.POSITIVE_INFINITY;
  /** Bytes of buffers and old objects that survived the last full collection. */
  #liveBytes = Number.POSITIVE_INFINITY;
  /** The part of these bytes that is in old objects. */
  #liveOldBytes = Number.POSITIVE_INFINITY;
  #nextMarkingMs = 0;
  /** The marking in progress, with the lowest size of the buffers since it started. */
  #marking: { readonly endMs: number; bufferBytes: number } | undefined;
  /** The share of the allowance for old garbage at which marking starts. */
  readonly #markingShare = randomInt(MARKING_PERCENT_MIN, 100) / 100;
  #second = { endMs: 0, trafficBytes: 0 };
  #wasHeavy = false;
  #lullEndMs = 0;
  #totals = getHeapStatistics();
  #spaces = measureSpaces();

  constructor(policy: Policy) {
    this.#policy = policy;
    this.#lightPolicy = policy.oldBytes > MAIN_THREAD.oldBytes ? MAIN_THREAD : policy;
    this.checkBytes = policy.youngBytes / CHECKS_PER_ALLOWANCE;
    const intervalMs = policy.servesRequests ? CHECK_INTERVAL_MS : JOB_CHECK_INTERVAL_MS;
    setInterval(() => this.check(), intervalMs).unref();
    new PerformanceObserver((list) => {
      if (list.getEntries().some(isFullCollection)) this.#noteFullCollection();
    }).observe({ entryTypes: ['gc'] });
  }

  check(): void {
    const { oldBytes, servesRequests } = this.#policy;
    const nowMs = performance.now();
    const isHeavy = this.#isTrafficHeavy(nowMs);
    if (isHeavy) this.#lullEndMs = nowMs + LULL_MS_MAX;
    const current = isHeavy ? this.#policy : this.#lightPolicy;
    this.#measure();
    const bufferBytes = this.#totals.external_memory;
    const heap = this.#spaces;
    // The reported size is a power of two minus the page headers.
    if (servesRequests) allowYoungGrowth(heap.semiSpaceBytes < 0.75 * current.semiSpaceBytes);
    this.#survivingBytes = Math.min(this.#survivingBytes, bufferBytes);
    const retainedBytes = this.#survivingBytes + heap.oldBytes;
    this.#liveBytes = Math.min(this.#liveBytes, retainedBytes);
    this.#liveOldBytes = Math.min(this.#liveOldBytes, heap.oldBytes);
    const isMarking = this.#reviewMarking(bufferBytes, nowMs);
    if (!isMarking && bufferBytes - this.#survivingBytes > current.youngBytes) {
      this.#collectYoung();
      return;
    }
    // A heap with many connections or large indexes takes longer to mark, so it gets more room.
    // Only live objects count for that, or the garbage would raise its own limit.
    const fillOf = (allowedBytes: number) => {
      return (retainedBytes - this.#liveBytes) / Math.max(allowedBytes, this.#liveOldBytes / 3);
    };
    const allowedBytes = nowMs < this.#lullEndMs ? oldBytes : current.oldBytes;
    if (fillOf(oldBytes) > OVERDUE_FACTOR && hasHeapFlags()) this.#collectAll();
    else if (fillOf(allowedBytes) > this.#markingShare) this.startMarking();
  }

  /** Stops waiting for a marking that is out of time or room. Returns whether the wait goes on. */
  #reviewMarking(bufferBytes: number, nowMs: number): boolean {
    const marking = this.#marking;
    if (marking === undefined) return false;
    marking.bufferBytes = Math.min(marking.bufferBytes, bufferBytes);
    const hasRoom = bufferBytes - marking.bufferBytes <= this.#policy.youngBytes;
    if (hasRoom && nowMs < marking.endMs) return true;
    this.#marking = undefined;
    return false;
  }

  /** Adds the traffic since the last check. True if this second or the previous one is heavy. */
  #isTrafficHeavy(nowMs: number): boolean {
    if (nowMs >= this.#second.endMs) {
      this.#wasHeavy = this.#second.trafficBytes >= HEAVY_BYTES_PER_SECOND;
      this.#second = { endMs: nowMs + 1_000, trafficBytes: 0 };
    }
    this.#second.trafficBytes += uncheckedBytes;
    uncheckedBytes = 0;
    return this.#wasHeavy || this.#second.trafficBytes >= HEAVY_BYTES_PER_SECOND;
  }

  /**
   * The spaces take much longer to query than the totals, and hardly change between collections.
   */
  #measure(): void {
    const totals = getHeapStatistics();
    const wasCollected = totals.used_heap_size < this.#totals.used_heap_size;
    const wasResized = totals.total_heap_size !== this.#totals.total_heap_size;
    if (wasCollected || wasResized) this.#spaces = measureSpaces();
    this.#totals = totals;
  }

  #collectYoung(): void {
    globalThis.gc?.({ type: 'minor' });
    this.#survivingBytes = getHeapStatistics().external_memory;
  }

  #collectAll(): void {
    globalThis.gc?.();
    this.#noteFullCollection();
  }

  #noteFullCollection(): void {
    this.#marking = undefined;
    this.#liveBytes = Number.POSITIVE_INFINITY;
    this.#liveOldBytes = Number.POSITIVE_INFINITY;
  }

  startMarking(): void {
    const nowMs = performance.now();
    if (this.#marking !== undefined || nowMs < this.#nextMarkingMs) return;
    this.#nextMarkingMs = nowMs + MARKING_INTERVAL_MS;
    // The governor avoids gc() during the marking, so it frees the young buffers first.
    this.#collectYoung();
    startMarking();
    const bufferBytes = getHeapStatistics().external_memory;
    this.#marking = { endMs: nowMs + MARKING_MS_MAX, bufferBytes };
  }
}

function isFullCollection(entry: object): boolean {
  const { detail } = entry as { readonly detail?: { readonly kind?: number } };
  return detail?.kind === constants.NODE_PERFORMANCE_GC_MAJOR;
}

function measureSpaces(): { readonly semiSpaceBytes: number; readonly oldBytes: number } {
  let semiSpaceBytes = 0;
  let oldBytes = 0;
  for (const space of getHeapSpaceStatistics()) {
    const { space_name: name, space_used_size: used, space_available_size: available } = space;
    if (name === 'new_space') semiSpaceBytes = used + available;
    else if (name !== 'new_large_object_space') oldBytes += used;
  }
  return { semiSpaceBytes, oldBytes };
}
