// Rate-limits sweeps: the scans of slots whose dead keys are not all in the index (dead-slots.ts).
// If at least a quarter of the scanned keys are dead, the cost of a sweep is proportional to the
// dead keys, and the next sweep follows immediately. Time spent on additional live keys is followed
// by a pause. So sweeps speed up as dead keys accumulate, and keep up with any rate of deletes and
// expiries.

import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import type { BaseContext } from '../replica/base-context.ts';

const KEYS_PER_DEAD_KEY = 4;
/**
 * The pause after a sweep, as a multiple of the time spent on live keys, with and without clients.
 */
const PAUSE_FACTOR = 20;
const IDLE_PAUSE_FACTOR = 1;
const PAUSE_MS_MAX = 60_000;
/** A purge adds no more slots to its sweep once the sweep has this many keys. */
export const SWEEP_KEYS_MAX = 20_000;

export interface SweepCost {
  readonly ms: number;
  readonly keys: number;
  readonly deadKeys: number;
}

export class SweepPace {
  readonly #context: BaseContext;
  /** The monotonic time until which sweeps are paused. */
  #pausedUntilMs = 0;

  constructor(context: BaseContext) {
    this.#context = context;
  }

  /**
   * Whether sweeps are paused. They never pause while the disk is full, because writes are waiting
   * for space.
   */
  get isPaused(): boolean {
    const { clock, engine } = this.#context;
    return clock.monotonicMs() < this.#pausedUntilMs && engine.condition().state !== 'disk-full';
  }

  /** Returns the longest prefix of `slots` that one purge may currently sweep. */
  choose(keyspace: KeyspaceNumber, slots: Iterable<Slot>): Set<Slot> {
    const chosen = new Set<Slot>();
    let keys = this.isPaused ? SWEEP_KEYS_MAX : 0;
    for (const slot of slots) {
      if (keys >= SWEEP_KEYS_MAX) break;
      chosen.add(slot);
      keys += this.#context.engine.countOf(keyspace, slot);
    }
    return chosen;
  }

  /** Records a sweep on this node, whichever node led its purge. */
  record({ ms, keys, deadKeys }: SweepCost): void {
    const { clock, view } = this.#context;
    const wasted = Math.max(0, 1 - (KEYS_PER_DEAD_KEY * deadKeys) / Math.max(1, keys));
    const pauseMs = ms * wasted * (view.hasClients() ? PAUSE_FACTOR : IDLE_PAUSE_FACTOR);
    const nowMs = clock.monotonicMs();
    const untilMs = Math.max(nowMs, this.#pausedUntilMs) + pauseMs;
    this.#pausedUntilMs = Math.min(untilMs, nowMs + PAUSE_MS_MAX);
  }
}
