// Paces sweeps: the scans of slots whose dead keys are not all in the index (dead-slots.ts). A
// sweep in which at least a quarter of the keys are dead costs in proportion to what died, and the
// next sweep follows at once. The time that a sweep spends on further live keys is followed by a
// pause. So sweeps speed up as dead keys accumulate, and keep up with any rate of deaths.

import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import type { BaseContext } from '../replica/base-context.ts';

const KEYS_PER_DEAD_KEY = 4;
/** The pause as a multiple of the time spent on live keys, with and without clients. */
const PAUSE_FACTOR = 20;
const IDLE_PAUSE_FACTOR = 1;
const PAUSE_MS_MAX = 60_000;
/** The sweep of one round takes no further slots when it has this many keys. */
export const SWEEP_KEYS_MAX = 20_000;

export interface SweepCost {
  readonly ms: number;
  readonly keys: number;
  readonly deadKeys: number;
}

export class SweepPace {
  readonly #context: BaseContext;
  /** Monotonic time. */
  #pausedUntilMs = 0;

  constructor(context: BaseContext) {
    this.#context = context;
  }

  /** While the disk is full, writes wait for room, and nothing pauses. */
  get isPaused(): boolean {
    const { clock, engine } = this.#context;
    return clock.monotonicMs() < this.#pausedUntilMs && engine.condition().state !== 'disk-full';
  }

  /** The first of these slots, as many as one round may sweep at the moment. */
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

  /** Records a sweep on this node, whichever node led its round. */
  record({ ms, keys, deadKeys }: SweepCost): void {
    const { clock, view } = this.#context;
    const wasted = Math.max(0, 1 - (KEYS_PER_DEAD_KEY * deadKeys) / Math.max(1, keys));
    const pauseMs = ms * wasted * (view.hasClients() ? PAUSE_FACTOR : IDLE_PAUSE_FACTOR);
    const nowMs = clock.monotonicMs();
    const untilMs = Math.max(nowMs, this.#pausedUntilMs) + pauseMs;
    this.#pausedUntilMs = Math.min(untilMs, nowMs + PAUSE_MS_MAX);
  }
}
