// Counts the requests that this node coordinates, per slot, so that hot-node rebalancing moves
// other slots away from a node rather than its hot slot (topology/load-shedding.ts). Counting costs
// one addition per request.

import { SLOT_COUNT, type Slot } from '../../base/ids.ts';
import { SlotSet } from '../../base/slot-set.ts';

export class SlotTraffic {
  readonly #counts = new Uint32Array(SLOT_COUNT);

  note(slot: Slot): void {
    this.#counts[slot] = (this.#counts[slot] as number) + 1;
  }

  /** Halves all counts. Call this periodically, so that old traffic decays. */
  halve(): void {
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      this.#counts[slot] = (this.#counts[slot] as number) >>> 1;
    }
  }

  /** Returns the slots that received more than `share` of all requests, hottest first. */
  above(share: number): Slot[] {
    const threshold = share * this.#sumOf(SlotSet.ALL);
    const hot = [...this.#counts.keys()].filter(
      (slot) => (this.#counts[slot] as number) > threshold,
    );
    return hot.sort((a, b) => this.#countOf(b) - this.#countOf(a)) as Slot[];
  }

  /** Returns the fraction of all requests that went to `slots`, or 1 if there were no requests. */
  shareOf(slots: SlotSet): number {
    const all = this.#sumOf(SlotSet.ALL);
    return all === 0 ? 1 : this.#sumOf(slots) / all;
  }

  #sumOf(slots: SlotSet): number {
    let sum = 0;
    for (const { fromSlot, toSlot } of slots.spans()) {
      for (let slot = fromSlot; slot <= toSlot; slot++) sum += this.#countOf(slot);
    }
    return sum;
  }

  #countOf(slot: number): number {
    return this.#counts[slot] as number;
  }
}
