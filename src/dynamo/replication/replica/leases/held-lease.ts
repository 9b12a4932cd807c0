// A lease of this node, from its first request to its end (register/lease-rules.ts). It serves
// reads once both grantors have granted it, in the slots that a comparison has found complete.
// A lease that has ended never runs again, so late replies to its requests do no harm.

import type { Clock } from '../../../../base/host/host.ts';
import type { Slot } from '../../../../base/ids.ts';
import { type ClockReading, isLeaseRunning } from '../../register/lease-rules.ts';

/** A scratch object that is reused for each read. */
const now = { monotonicMs: 0, wallMs: 0 };

export class HeldLease {
  readonly id: number;
  hasEnded = false;
  /** The time of the latest request that both grantors have granted. */
  granted: ClockReading | undefined;
  /** The slots that may lack earlier writes. Undefined stands for all slots. */
  incomplete: ReadonlySet<Slot> | undefined;
  readonly #clock: Clock;
  readonly #onEnd: () => void;

  constructor(clock: Clock, id: number, onEnd: () => void) {
    this.id = id;
    this.#clock = clock;
    this.#onEnd = onEnd;
  }

  /** This reads the clocks each time, because the process may have been paused at any point. */
  get isRunning(): boolean {
    if (this.granted === undefined || this.hasEnded) return false;
    now.monotonicMs = this.#clock.monotonicMs();
    now.wallMs = this.#clock.wallMs();
    return isLeaseRunning(this.granted, now);
  }

  isComplete(slot: Slot): boolean {
    const { incomplete } = this;
    return incomplete !== undefined && (incomplete.size === 0 || !incomplete.has(slot));
  }

  end(): void {
    if (this.hasEnded) return;
    this.hasEnded = true;
    this.#onEnd();
  }
}
