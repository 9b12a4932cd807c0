// Reads or writes a list of keys, with limited concurrency. The loop is synchronous as long as its
// requests are, as in scripts, and pauses every few milliseconds so that other clients are served.
//
// The command as a whole was admitted, and a client could not tell which keys were rejected. So a
// key that the node rejects because of overload is retried for a while.

import { hasCode } from '../../../base/errors.ts';
import type { TimeSlices } from '../../../base/host/time-slices.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type {
  Change,
  GetOutcome,
  KeyList,
  KeyOutcome,
  KeyRequests,
  WriteOutcome,
} from '../../../dynamo/protocol/request.ts';
import type { Call } from '../call.ts';
import { wantsEventsOf } from '../keyspace-events.ts';
import type { KeyAccess } from './key-access.ts';

const RETRY_MS = 10;

/** What a command does with its keys. */
export interface KeyTask {
  readonly count: number;
  readonly ranges?: KeyList['ranges'];
  keyAt(index: number): Buffer;
  /** Returns the change to write, of one kind for all keys. Without it, the keys are read. */
  changeAt?(index: number): Change;
  /** Whether the key needs a request. For writes it is called once for each key, in order. */
  isWanted(index: number): boolean;
  /**
   * The outcome has no version (KeyList.needsVersions). If this throws, no further request starts
   * and the loop fails with the error.
   */
  onOutcome(index: number, outcome: KeyOutcome): void;
}

export class KeyLoop implements KeyList {
  readonly count: number;
  readonly #call: Call;
  readonly #access: KeyAccess;
  readonly #slices: TimeSlices;
  readonly #task: KeyTask;
  /** Adds the requests to the batches of other clients; undefined if they cannot join them. */
  readonly #batched: KeyRequests | undefined;
  #next = 0;
  #openCount = 0;
  #wake: (() => void) | undefined;
  #failure: { readonly error: unknown } | undefined;
  /** Maps the index of a rejected key to the time at which its retries end. */
  #retryEnds: Map<number, number> | undefined;

  constructor(call: Call, access: KeyAccess, slices: TimeSlices, task: KeyTask) {
    this.count = task.count;
    this.#call = call;
    this.#access = access;
    this.#slices = slices;
    this.#task = task;
    // Events need the rank of a write, and perhaps its previous value, which a list does not get.
    const hasEvents = task.changeAt && wantsEventsOf(call.effects.events, task.changeAt(0));
    this.#batched = hasEvents ? undefined : call.keys.batch?.(call.keyspace, this);
  }

  get ranges(): KeyList['ranges'] {
    return this.#task.ranges;
  }

  get needsVersions(): boolean {
    return this.#call.keys.isTracking === true;
  }

  /** Runs the loop. No request outlasts it, because a transaction may undo and repeat a command. */
  run(): MaybePromise<void> {
    const waiting = this.#advance();
    return waiting === undefined ? undefined : this.#runAfter(waiting);
  }

  async #runAfter(first: Promise<void>): Promise<void> {
    await first;
    for (let waiting = this.#advance(); waiting !== undefined; waiting = this.#advance()) {
      await waiting;
    }
  }

  /** Starts as many requests as it may. Returns what to wait for, or undefined at the end. */
  #advance(): Promise<void> | undefined {
    const { inFlightMax } = this.#call.environment.limits;
    while (this.#next < this.count && this.#failure === undefined) {
      if (this.#openCount >= inFlightMax || this.#batched?.isFull) break;
      // A command with one key must start in the order of its connection.
      const tick = this.count > 1 ? this.#slices.next() : undefined;
      if (tick !== undefined) return tick;
      const index = this.#next++;
      if (!this.#task.isWanted(index)) continue;
      this.#openCount += 1;
      this.#start(index);
    }
    if (this.#openCount > 0) {
      return new Promise((resolve) => {
        this.#wake = resolve;
      });
    }
    if (this.#failure !== undefined) throw this.#failure.error;
    return undefined;
  }

  #start(index: number): void {
    const call = this.#call;
    const change = this.#task.changeAt?.(index);
    if (this.#batched === undefined) this.#startUnbatched(index, change);
    else if (change !== undefined) this.#batched.write(index, change);
    else {
      if (call.isTracked) call.effects.beforeRead(call, this.keyAt(index));
      this.#batched.read(index);
    }
  }

  #startUnbatched(index: number, change: Change | undefined): void {
    const key = this.keyAt(index);
    const options = this.ranges && { ranges: this.ranges };
    let outcome: MaybePromise<KeyOutcome>;
    try {
      outcome =
        change === undefined ? this.#access.read(key, options) : this.#access.write(key, change);
    } catch (error) {
      outcome = { kind: 'failed', error };
    }
    if (outcome instanceof Promise) this.#awaitOutcome(index, outcome);
    else this.onOutcome(index, outcome);
  }

  #awaitOutcome(index: number, outcome: Promise<KeyOutcome>): void {
    outcome.then(
      (each) => this.onOutcome(index, each),
      (error) => this.onOutcome(index, { kind: 'failed', error }),
    );
  }

  keyAt(index: number): Buffer {
    return this.#task.keyAt(index);
  }

  isWanted(index: number): boolean {
    return this.#failure === undefined && this.#task.isWanted(index);
  }

  onOutcome(index: number, outcome: KeyOutcome | undefined): void {
    if (outcome?.kind === 'failed' && this.#retryLater(index, outcome.error)) return;
    try {
      if (outcome !== undefined) this.#report(index, outcome);
    } catch (error) {
      this.#failure ??= { error };
    }
    this.#retryEnds?.delete(index);
    this.#openCount -= 1;
    this.#wake?.();
    this.#wake = undefined;
  }

  #report(index: number, outcome: KeyOutcome): void {
    if (this.#batched !== undefined && outcome.kind !== 'failed') {
      const key = this.keyAt(index);
      const { effects } = this.#call;
      if (this.#task.changeAt === undefined) this.#access.recordRead(key, outcome as GetOutcome);
      else if (effects.events.isOn) {
        this.#access.recordWrite(key, this.#task.changeAt(index), outcome as WriteOutcome);
      } else if (outcome.kind === 'ok') effects.afterWrite(this.#call, key, outcome);
    }
    this.#task.onOutcome(index, outcome);
  }

  /** Schedules the next attempt for a rejected key. Returns false if the error is final. */
  #retryLater(index: number, error: unknown): boolean {
    if (!this.#call.keys.mayRetry || !hasCode(error, 'OVERLOADED')) return false;
    const { clock, limits } = this.#call.environment;
    const nowMs = clock.monotonicMs();
    const endMs = this.#retryEnds?.get(index) ?? nowMs + limits.silentWaitMsMax;
    if (nowMs >= endMs) return false;
    (this.#retryEnds ??= new Map()).set(index, endMs);
    clock.after(RETRY_MS, () => this.#start(index));
    return true;
  }
}
