// Limits how many blocking commands of a node make their first attempt at the same time. Thousands
// of workers block at once when they start or reconnect. Without a limit they would take all
// permits, and fill the queue of their leader until they and other clients' commands time out.
// They have come to wait anyway, so they wait here, without a permit or a deadline.
//
// The slots take turns, so the workers of one queue do not hold up those of another queue.
// A command that finds an element is as cheap as any other command, so it widens the window.

import type { Clock, Timer } from '../../base/host/host.ts';
import type { Slot } from '../../base/ids.ts';
import { LinkedList } from '../../base/lists/linked-list.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';

const WINDOW_MIN = 128;
const WINDOW_MAX = 1_024;
/** While commands wait, the open attempts are forgotten this often. They may wait for a lock. */
const PERIOD_MS = 500;

/** Counts the open attempts that have begun in one period. */
export interface Period {
  openCount: number;
}

export class BlockingWindow {
  readonly #clock: Clock;
  /** The commands by the slots of their first keys. No list is empty. */
  readonly #waiting = new Map<Slot, LinkedList<(period: Period) => void>>();
  #size = WINDOW_MIN;
  #period: Period = { openCount: 0 };
  #timer: Timer | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns a promise if the command must wait. Pass the result to leave() after the attempt. */
  enter(findSlot: () => Slot): MaybePromise<Period> {
    if (this.#period.openCount < this.#size) return this.#open();
    this.#timer ??= this.#clock.after(PERIOD_MS, this.#beginPeriod);
    const slot = findSlot();
    const waiting = this.#waiting.getOrInsertComputed(slot, () => new LinkedList());
    return new Promise((resolve) => void waiting.add(resolve));
  }

  leave(period: Period, isServed: boolean): void {
    period.openCount -= 1;
    this.#size = isServed ? Math.min(this.#size + 1, WINDOW_MAX) : WINDOW_MIN;
    this.#admit();
  }

  #open(): Period {
    this.#period.openCount += 1;
    return this.#period;
  }

  #admit(): void {
    for (const [slot, waiting] of this.#waiting) {
      if (this.#period.openCount >= this.#size) return;
      waiting.shift()?.(this.#open());
      this.#waiting.delete(slot);
      if (!waiting.isEmpty) this.#waiting.set(slot, waiting);
    }
  }

  readonly #beginPeriod = (): void => {
    this.#period = { openCount: 0 };
    this.#timer = undefined;
    this.#admit();
    if (this.#waiting.size > 0) this.#timer = this.#clock.after(PERIOD_MS, this.#beginPeriod);
  };
}
