// What a node knows of the wall clocks of the other machines. Every gossip digest contains the wall
// clock of its sender. A clock is kept as its _offset_ from our monotonic clock, so it keeps
// counting while its machine is silent.
//
// A digest that shows less than expected was delayed, or its clock was set back. So each clock has
// two estimates: it has reached the offset of its last digest, and has hardly passed the offset of
// its fastest recent digest.

/** Length of a measurement window. Clocks can be adjusted, so only two windows count. */
const WINDOW_MS = 10_000;

/**
 * A sender's clock counts as set back if, for STEP_PROOF_MS, its digests lag behind the estimate by
 * more than a window and by the same amount (within STEP_SPREAD_MS). Digests that were merely
 * delayed arrive together, and each lags by a different amount.
 */
const STEP_SPREAD_MS = 200;
const STEP_PROOF_MS = 500;

interface Reading {
  lastOffset: number;
  lastReceivedMs: number;
  /** The greatest offset in the current and in the previous measurement window. */
  maxOffset: number;
  previousMaxOffset: number;
  windowStartMs: number;
  /** The first of the recent digests that all suggest the same backward step. */
  stepBack?: { readonly offset: number; readonly receivedMs: number } | undefined;
}

export class ClockReadings {
  /** The names of the other machines. */
  #machines: ReadonlySet<string> = new Set();
  readonly #readings = new Map<string, Reading>();
  /** The latest offset and the estimated offset of each known clock, both in ascending order. */
  #lastOffsets: readonly number[] = [];
  #offsets: readonly number[] = [];

  get isAlone(): boolean {
    return this.#machines.size === 0;
  }

  /** Whether the known clocks, including our own, are a majority. */
  get hasMajority(): boolean {
    return this.#offsets.length >= this.#othersInMajority;
  }

  /** The number of other clocks that form a majority with our own. */
  get #othersInMajority(): number {
    return Math.ceil(this.#machines.size / 2);
  }

  /** Sets the other machines of the cluster, and forgets the machines that have left. */
  setMachines(machines: ReadonlySet<string>): void {
    this.#machines = machines;
    for (const machine of this.#readings.keys()) {
      if (!machines.has(machine)) this.#readings.delete(machine);
    }
    this.#sort();
  }

  /** Records the wall clock in a digest, and the monotonic time of its arrival. */
  record(machine: string, { receivedMs, sentMs }: { sentMs: number; receivedMs: number }): void {
    if (!this.#machines.has(machine)) return;
    const offset = sentMs - receivedMs;
    const reading = this.#readings.get(machine) ?? {
      lastOffset: offset,
      lastReceivedMs: receivedMs,
      maxOffset: offset,
      previousMaxOffset: offset,
      windowStartMs: receivedMs,
    };
    if (receivedMs - reading.windowStartMs > WINDOW_MS) {
      reading.previousMaxOffset = reading.maxOffset;
      reading.maxOffset = offset;
      reading.windowStartMs = receivedMs;
    }
    reading.lastOffset = offset;
    reading.lastReceivedMs = receivedMs;
    reading.maxOffset = Math.max(reading.maxOffset, offset);
    detectStepBack(reading, offset, receivedMs);
    this.#readings.set(machine, reading);
    this.#sort();
  }

  /** Forgets the clocks of the machines that have been silent since this monotonic time. */
  forgetSilent(sinceMs: number): void {
    for (const [machine, { lastReceivedMs }] of this.#readings) {
      if (lastReceivedMs < sinceMs) this.#readings.delete(machine);
    }
    if (this.#readings.size < this.#offsets.length) this.#sort();
  }

  offsetOf(machine: string): number | undefined {
    const reading = this.#readings.get(machine);
    return reading && offsetOf(reading);
  }

  /**
   * Returns the greatest offset that a majority of all clocks has reached, given our own offset. It
   * is -Infinity if too few clocks are known.
   */
  findEarliest(own: number): number {
    return select(this.#lastOffsets, own, this.#offsets.length - this.#othersInMajority);
  }

  /**
   * Returns the smallest offset that a majority of all clocks has not passed, or Infinity. With an
   * odd number of clocks that are all known, this and findEarliest() are the median.
   */
  findLatest(own: number): number {
    return select(this.#offsets, own, this.#othersInMajority);
  }

  /** Returns the median of the known clocks, or the earlier of the two in the middle. */
  findMedian(own: number): number {
    return select(this.#offsets, own, Math.floor(this.#offsets.length / 2));
  }

  /** Whether a majority of all clocks is within `toleranceMs` of our own. */
  confirms(own: number, toleranceMs: number): boolean {
    const close = this.#offsets.filter((offset) => Math.abs(offset - own) <= toleranceMs);
    return close.length >= this.#othersInMajority;
  }

  #sort(): void {
    const readings = [...this.#readings.values()];
    this.#lastOffsets = readings.map(({ lastOffset }) => lastOffset).sort((a, b) => a - b);
    this.#offsets = readings.map(offsetOf).sort((a, b) => a - b);
  }
}

/** Returns the offset that would have this index if `own` were inserted into `sorted`. */
function select(sorted: readonly number[], own: number, index: number): number {
  if (index < 0) return Number.NEGATIVE_INFINITY;
  if (index > sorted.length) return Number.POSITIVE_INFINITY;
  const atLeast = index === 0 ? own : Math.max(own, sorted[index - 1] as number);
  return index === sorted.length ? atLeast : Math.min(atLeast, sorted[index] as number);
}

/** Detects a large, lasting backward step of a clock, and then discards its earlier readings. */
function detectStepBack(reading: Reading, offset: number, receivedMs: number): void {
  const { stepBack } = reading;
  if (offset > offsetOf(reading) - WINDOW_MS) reading.stepBack = undefined;
  else if (stepBack === undefined || Math.abs(offset - stepBack.offset) > STEP_SPREAD_MS) {
    reading.stepBack = { offset, receivedMs };
  } else if (receivedMs - stepBack.receivedMs >= STEP_PROOF_MS) {
    reading.maxOffset = offset;
    reading.previousMaxOffset = offset;
    reading.stepBack = undefined;
  }
}

function offsetOf({ maxOffset, previousMaxOffset }: Reading): number {
  return Math.max(maxOffset, previousMaxOffset);
}
