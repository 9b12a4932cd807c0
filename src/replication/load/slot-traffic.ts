// Counts the requests that this node coordinates, by slot, so that a node with a hot slot gives
// away others and not that one (topology/relief.ts). It costs each request one addition.

import { SLOT_COUNT, type Slot } from '../../base/ids.ts';
import { SlotSet } from '../../base/slot-set.ts';

export class SlotTraffic {
  readonly #counts = new Uint32Array(SLOT_COUNT);

  note(slot: Slot): void {
    this.#counts[slot] = (this.#counts[slot] as number) + 1;
  }

  /** To be called regularly, so that the past counts less and less. */
  halve(): void {
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      this.#counts[slot] = (this.#counts[slot] as number) >>> 1;
    }
  }

  /** The slots with more than `share` of all requests, the hottest first. */
  above(share: number): Slot[] {
    const least = share * this.#sumOf(SlotSet.ALL);
    const hot = [...this.#counts.keys()].filter((slot) => (this.#counts[slot] as number) > least);
    return hot.sort((a, b) => this.#at(b) - this.#at(a)) as Slot[];
  }

  /** Which share of all requests was for these slots; 1 if there were none. */
  shareOf(slots: SlotSet): number {
    const all = this.#sumOf(SlotSet.ALL);
    return all === 0 ? 1 : this.#sumOf(slots) / all;
  }

  #sumOf(slots: SlotSet): number {
    let sum = 0;
    for (const { fromSlot, toSlot } of slots.spans()) {
      for (let slot = fromSlot; slot <= toSlot; slot++) sum += this.#at(slot);
    }
    return sum;
  }

  #at(slot: number): number {
    return this.#counts[slot] as number;
  }
}
