// Counts the requests that this node coordinates, per slot, so that hot-node rebalancing moves
// other slots away from a node rather than its hot slot (topology/load-shedding.ts). With
// autoscaling, the last seconds are also counted by keyspace (node/control/scaling/hotspot.ts).
// Each count costs one addition per request.

import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import { SlotSet } from '../../base/slot-set.ts';
import { KeyspaceCounts } from './keyspace-counts.ts';

/** The recent requests that one node has seen for one keyspace. */
export interface KeyspaceTraffic {
  readonly keyspace: KeyspaceNumber;
  readonly requests: number;
  readonly hottestSlot: Slot;
  readonly hottestRequests: number;
}

/** The share of a count that remains after a report, so that a report covers about five. */
const REPORT_DECAY = 0.8;
/** Smaller counts are dropped, so that a keyspace without requests leaves the reports. */
const COUNT_MIN = 0.01;

export class SlotTraffic {
  readonly keyspaces = new KeyspaceCounts();
  readonly #counts = new Uint32Array(SLOT_COUNT);
  /** The recent requests by keyspace and slot; undefined until the first report. */
  #recent: (Float32Array | undefined)[] | undefined;

  note(keyspace: KeyspaceNumber, slot: Slot): void {
    this.#counts[slot] = (this.#counts[slot] as number) + 1;
    this.keyspaces.noteRequest(keyspace);
    if (this.#recent === undefined) return;
    const recent = (this.#recent[keyspace] ??= new Float32Array(SLOT_COUNT));
    recent[slot] = (recent[slot] as number) + 1;
  }

  /** Returns the recent requests of each keyspace, and lets them decay. The first call has none. */
  takeReport(): KeyspaceTraffic[] {
    const all = (this.#recent ??= []);
    return all.flatMap((recent, keyspace) => {
      if (recent === undefined) return [];
      let requests = 0;
      let hottestRequests = 0;
      let hottestSlot = 0 as Slot;
      for (let slot = 0 as Slot; slot < SLOT_COUNT; slot++) {
        const count = recent[slot] as number;
        if (count === 0) continue;
        requests += count;
        if (count > hottestRequests) {
          hottestRequests = count;
          hottestSlot = slot;
        }
        recent[slot] = count < COUNT_MIN ? 0 : count * REPORT_DECAY;
      }
      if (requests === 0) all[keyspace] = undefined;
      return { keyspace: keyspace as KeyspaceNumber, requests, hottestSlot, hottestRequests };
    });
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
