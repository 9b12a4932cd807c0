// Paces all background work of a node. Work on the main thread awaits turn() before each step, work
// that consists of requests to other nodes goes through run(), and a job gets its rate from pace().
//
//   no client is delayed   step step step │ step step step │ step step step │   │ sockets are read
//   clients are delayed    step step step │ pause          │ step step step │ pause
//
// Steps run one at a time, in slices of a millisecond. The pause after a slice is its duration
// times the clients' weight (client-weight.ts), divided by the weight of its kind. The clients'
// weight is zero while nothing delays them, and it has a maximum. So spare capacity is used, and
// each kind keeps a share of an overloaded node. Kinds that wait together share the slices in
// proportion to their weights.

import { type Clock, type Job, sleep } from '../../base/host/host.ts';
import { CLIENT_WEIGHT_MAX, ClientWeight, type Demand } from './client-weight.ts';

/**
 * The weight of each kind of background work. Competing with the clients of an overloaded node,
 * weights of 8, 4 and 2 get 33, 20 and 11 % of the node's time.
 */
const WEIGHTS = {
  /** Moves slots to their new replicas, which may be what ends the overload. */
  transfer: 8,
  /** Erases dead keys, and must keep up with deletes. */
  sweep: 8,
  /** Lists changes for the change feed, and must keep up with writes. */
  feed: 8,
  /** Runs queries, and builds and updates search indexes. */
  search: 8,
  /** Updates the search indexes for which queries wait, and must be faster than the writes. */
  'search-catch-up': 48,
  /** Compares and repairs replicas, and delivers hints. */
  repair: 4,
  /** Finds expired keys and fields, and measures keys for eviction. */
  expiry: 4,
  /** Frees the pages of deleted collections. */
  pages: 4,
  /** Reads and restores backups. */
  backup: 4,
  /** Builds indexes and counts. */
  scan: 2,
  'key-search': 2,
  'page-search': 2,
  flush: 2,
  compaction: 2,
  scrub: 2,
} as const;

export type WorkKind = keyof typeof WEIGHTS;

/**
 * These kinds search among live data for dead keys and unused pages. They would never end, so they
 * take at most a twentieth of the time, even on an idle node.
 */
const SEARCHES: readonly WorkKind[] = ['key-search', 'page-search'];
const SEARCH_REST_FACTOR = 19;
const REST_MS_MAX = 60_000;

/** A request waits about this long for background work. */
const SLICE_MS = 1;
/**
 * If the clients' work prolongs a pause, the next slice grows in proportion, up to this length.
 * Otherwise the share of background work would shrink as the ticks get longer.
 */
const SLICE_MS_MAX = 10;
/** A step during which the process was stopped must not delay the next one until it times out. */
const PAUSE_MS_MAX = 200;
/** Timers count whole milliseconds, so a shorter pause only lets the sockets be read. */
const PAUSE_MS_MIN = 0.5;
/**
 * Each step is charged this time for its messages and system calls, which run outside of it. A
 * slice still has room for the 64 copies that a repair sends in one message.
 */
const UNMEASURED_MS = SLICE_MS / 64;
/** The rate of a job with the same weight as the clients. One thread merges 40 to 100 MiB/s. */
const JOB_BYTES_PER_SECOND = 32 * 1024 * 1024;

/** The totals of one kind of work, in milliseconds. */
export interface WorkTimes {
  /** The time of its steps on the main thread. */
  spentMs: number;
  /** The time in which its next step was held back. */
  waitedMs: number;
  /** The time in which its jobs ran, including their pauses. */
  jobMs: number;
}

class Account implements WorkTimes {
  spentMs = 0;
  waitedMs = 0;
  jobMs = 0;
  /** The time charged, divided by the weight. The waiting kind with the least goes next. */
  virtualMs = 0;
  /** The monotonic time until which the byte rate limit or restAfter() delays this kind. */
  allowedMs = 0;
  readonly waiting: (() => void)[] = [];
  readonly weight: number;

  constructor(weight: number) {
    this.weight = weight;
  }
}

export class BackgroundBudget {
  readonly #clock: Clock;
  readonly #bytesPerSecond: number;
  readonly #clients: ClientWeight;
  readonly #accounts = new Map<WorkKind, Account>();
  /** For each running job, a function that sets its rate. */
  readonly #jobs = new Set<() => void>();
  #isDispatching = false;
  /** The time used of the current slice. It starts below zero if the slice has grown. */
  #usedMs = 0;
  #idleSinceMs = 0;
  /** The virtual time of the latest step. A kind that was idle cannot save up beyond it. */
  #virtualMs = 0;

  /** `bytesPerSecond` limits the bytes that are passed to turn() or charge(). */
  constructor(clock: Clock, bytesPerSecond = Number.POSITIVE_INFINITY) {
    this.#clock = clock;
    this.#bytesPerSecond = bytesPerSecond;
    this.#clients = new ClientWeight(clock, () => {
      for (const setPace of this.#jobs) setPace();
      return this.#jobs.size > 0;
    });
    for (const [kind, weight] of Object.entries(WEIGHTS)) {
      this.#accounts.set(kind as WorkKind, new Account(weight));
    }
  }

  get times(): ReadonlyMap<WorkKind, Readonly<WorkTimes>> {
    return this.#accounts;
  }

  /** How far background work gives way to clients, from 0 to 1. */
  get restraint(): number {
    return this.#clients.current / CLIENT_WEIGHT_MAX;
  }

  /** Until this is called, the node has no clients. */
  protect(demand: () => Demand): void {
    this.#clients.demand = demand;
  }

  /**
   * Resolves when the caller may take a step, which should take about a millisecond or less. The
   * step lasts until the caller waits for a disk, a peer or a timer, or for its next turn.
   */
  async turn(kind: WorkKind, bytes = 0): Promise<void> {
    const account = this.#accountOf(kind);
    if (bytes > 0 && Number.isFinite(this.#bytesPerSecond)) {
      const paying = this.whenPaid(kind);
      this.charge(kind, bytes);
      await paying;
    }
    account.virtualMs = Math.max(account.virtualMs, this.#virtualMs);
    await new Promise<void>((resolve) => {
      account.waiting.push(resolve);
      if (!this.#isDispatching) void this.#dispatch();
    });
  }

  /** Counts bytes toward the rate limit, for work that learns its size only afterwards. */
  charge(kind: WorkKind, bytes: number): void {
    const account = this.#accountOf(kind);
    const fromMs = Math.max(account.allowedMs, this.#clock.monotonicMs());
    account.allowedMs = fromMs + (1_000 * bytes) / this.#bytesPerSecond;
  }

  /** Resolves when the rate limit allows the bytes that have been charged so far. */
  whenPaid(kind: WorkKind): Promise<void> {
    const account = this.#accountOf(kind);
    return this.#wait(account, Math.max(0, account.allowedMs - this.#clock.monotonicMs()));
  }

  /**
   * Runs a step that lasts over several ticks, or mostly on other nodes. Only its duration can be
   * measured, so the pause that follows holds back only its own kind.
   */
  async run<Result>(kind: WorkKind, step: () => Promise<Result>): Promise<Result> {
    await this.#wait(this.#accountOf(kind), Math.min(PAUSE_MS_MAX, this.restMs(kind)));
    await this.turn(kind);
    const fromMs = this.#clock.monotonicMs();
    const result = await step();
    this.restAfter(kind, this.#clock.monotonicMs() - fromMs);
    return result;
  }

  /** Begins the rest that is due after work of this duration. turn() does not wait for it. */
  restAfter(kind: WorkKind, workedMs: number): void {
    const account = this.#accountOf(kind);
    if (workedMs >= SLICE_MS) this.#clients.watch();
    const isSearch = SEARCHES.includes(kind);
    const factor = isSearch ? SEARCH_REST_FACTOR : this.#clients.current / account.weight;
    const nowMs = this.#clock.monotonicMs();
    // The rests of concurrent searches add up.
    const owedMs = isSearch ? Math.max(0, account.allowedMs - nowMs) : 0;
    const untilMs = nowMs + Math.min(REST_MS_MAX, owedMs + factor * workedMs);
    account.allowedMs = Math.max(account.allowedMs, untilMs);
  }

  /** Returns the time that is left of the kind's rest. */
  restMs(kind: WorkKind): number {
    const leftMs = this.#accountOf(kind).allowedMs - this.#clock.monotonicMs();
    return leftMs <= 0 || this.#clients.demand().needsBackgroundWork ? 0 : leftMs;
  }

  /** Sets the rate of a job until it ends. `leastPace` returns the bytes per second it needs. */
  pace(kind: WorkKind, job: Job, leastPace = () => 0): void {
    const account = this.#accountOf(kind);
    let countedMs = this.#clock.monotonicMs();
    const countTime = () => {
      const nowMs = this.#clock.monotonicMs();
      account.jobMs += nowMs - countedMs;
      countedMs = nowMs;
    };
    const setPace = () => {
      const share = (JOB_BYTES_PER_SECOND * account.weight) / this.#clients.current;
      job.setPace(Math.max(share, leastPace()));
      countTime();
    };
    const end = () => {
      this.#jobs.delete(setPace);
      countTime();
    };
    this.#jobs.add(setPace);
    this.#clients.watch();
    setPace();
    job.done.then(end, end);
  }

  #accountOf(kind: WorkKind): Account {
    return this.#accounts.get(kind) as Account;
  }

  async #wait(account: Account, ms: number): Promise<void> {
    account.waitedMs += ms;
    if (ms > 0) await sleep(this.#clock, ms);
  }

  /** Runs the waiting steps one after the other, and measures each. */
  async #dispatch(): Promise<void> {
    this.#isDispatching = true;
    let fromMs = await this.#finishStep();
    // Occasional steps do not add up to a slice, because the time between them serves as a pause.
    const repaidMs = (fromMs - this.#idleSinceMs) / CLIENT_WEIGHT_MAX;
    if (this.#usedMs > 0) this.#usedMs = Math.max(0, this.#usedMs - repaidMs);
    for (let account = this.#findNext(); account !== undefined; account = this.#findNext()) {
      this.#virtualMs = account.virtualMs;
      account.waiting.shift()?.();
      const toMs = await this.#finishStep();
      const chargedMs = toMs - fromMs + UNMEASURED_MS;
      account.spentMs += toMs - fromMs;
      account.virtualMs += Math.min(chargedMs, SLICE_MS_MAX) / account.weight;
      this.#usedMs += chargedMs;
      fromMs = this.#usedMs < SLICE_MS ? toMs : await this.#pause(account, toMs);
    }
    this.#idleSinceMs = fromMs;
    this.#isDispatching = false;
  }

  #findNext(): Account | undefined {
    let next: Account | undefined;
    for (const account of this.#accounts.values()) {
      if (account.waiting.length === 0) continue;
      if (next === undefined || account.virtualMs < next.virtualMs) next = account;
    }
    return next;
  }

  /** Returns the time at which the running code has nothing left to do without waiting. */
  async #finishStep(): Promise<number> {
    await new Promise<void>((resolve) => this.#clock.afterPromiseJobs(resolve));
    return this.#clock.monotonicMs();
  }

  /** Ends a slice whose last step had this weight. Returns the time at which the next begins. */
  async #pause({ weight }: Account, fromMs: number): Promise<number> {
    this.#clients.watch();
    const clientWeight = this.#clients.current;
    const pauseMs = Math.min(PAUSE_MS_MAX, (this.#usedMs * clientWeight) / weight);
    if (pauseMs >= PAUSE_MS_MIN) await sleep(this.#clock, pauseMs);
    else await new Promise<void>((resolve) => this.#clock.atTickEnd(resolve));
    const toMs = await this.#finishStep();
    const lateMs = Math.max(0, toMs - fromMs - pauseMs);
    this.#usedMs = -Math.min(SLICE_MS_MAX - SLICE_MS, (lateMs * weight) / CLIENT_WEIGHT_MAX);
    for (const account of this.#accounts.values()) {
      if (account.waiting.length > 0) account.waitedMs += toMs - fromMs;
    }
    return toMs;
  }
}
